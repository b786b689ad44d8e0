//! The sandbox of macOS, by a profile in its own language. Apple calls the function deprecated, and
//! has no other for programs without a bundle; browsers use it too.

use std::path::{Path, PathBuf};

/// The profile of a process that computes with models of unknown authors. Of its user's files it
/// reads only `files`, its own `program` and the libraries beside it. It writes only to the user's
/// cache folder, where Metal keeps compiled shaders. It reaches nobody and starts nothing.
#[must_use]
pub fn profile(files: &[PathBuf], program: Option<&Path>) -> String {
    let allow = |filter: &str, path: &Path| {
        let path = path.to_string_lossy();
        let path = path.replace('\\', r"\\").replace('"', "\\\"");
        format!("(allow file-read-data ({filter} \"{path}\"))\n")
    };
    let mut rules = PROFILE.to_owned();
    // Metal looks up the main bundle. The folder may be the user's home, so only its list is open.
    if let Some((program, folder)) = program.zip(program.and_then(Path::parent)) {
        rules += &allow("literal", program);
        rules += &allow("literal", folder);
        rules += &allow("subpath", &folder.join("lib"));
    }
    rules.extend(files.iter().map(|file| allow("literal", file)));
    rules
}

/// A rule for a named operation beats one for a wildcard, whatever their order. So each exception
/// names the same operation as the rule that it follows; among those, the last match wins.
///
/// Chromium's profile for its GPU process (`gpu.sb`, `common.sb`) lists what Metal needs: services,
/// IOKit and the drivers' bundles, which the default allows, and the cache folder `C`.
const PROFILE: &str = r##"(version 1)
(allow default)
(deny network*)
(deny process-exec* process-fork)
(deny lsopen appleevent-send job-creation user-preference-write)
(deny signal)
(allow signal (target self))
(deny file-write*)
(allow file-write* (literal "/dev/null") (literal "/dev/dtracehelper"))
(allow file-write* (regex #"^/private/var/folders/[^/]+/[^/]+/C(/|$)"))
(deny file-read-data (subpath "/Users") (subpath "/Volumes") (subpath "/private/var/root"))
(deny file-read-data (subpath "/private/tmp") (subpath "/private/var/tmp"))
(deny file-read-data (subpath "/private/var/folders"))
(allow file-read-data (regex #"^/private/var/folders/[^/]+/[^/]+/C(/|$)"))
(allow file-read-data (regex #"/Library/Preferences/(ByHost/)?[.]GlobalPreferences[^/]*$"))
"##;

/// Holds this process to a profile, for good.
///
/// # Errors
/// The system's sentence on it.
#[cfg(target_os = "macos")]
#[expect(unsafe_code, reason = "the C API of macOS")]
pub fn confine(profile: &str) -> Result<(), String> {
    use std::ffi::{CStr, CString, c_char, c_int};
    use std::ptr::null_mut;

    unsafe extern "C" {
        fn sandbox_init(profile: *const c_char, flags: u64, error: *mut *mut c_char) -> c_int;
        fn sandbox_free_error(error: *mut c_char);
    }

    let profile = CString::new(profile).map_err(|error| error.to_string())?;
    let mut error = null_mut();
    // SAFETY: the text ends with a zero, and both outlive the call.
    if unsafe { sandbox_init(profile.as_ptr(), 0, &raw mut error) } == 0 {
        return Ok(());
    }
    if error.is_null() {
        return Err("the system gives no reason".to_owned());
    }
    // SAFETY: the text ends with a zero, and is freed once, after its last use.
    unsafe {
        let why = CStr::from_ptr(error).to_string_lossy().into_owned();
        sandbox_free_error(error);
        Err(why)
    }
}

#[cfg(test)]
mod tests {
    use super::profile;

    #[test]
    fn a_models_name_stays_a_name() {
        let rules = profile(
            &[r#"/Volumes/a/x")) (allow network*) ("\.gguf"#.into()],
            None,
        );
        let last = rules.lines().last().unwrap();
        let expected =
            r#"(allow file-read-data (literal "/Volumes/a/x\")) (allow network*) (\"\\.gguf"))"#;
        assert_eq!(last, expected);
    }

    #[test]
    fn each_exception_follows_a_denial_of_the_same_operation() {
        let program = std::path::Path::new("/Volumes/a/mesh-node");
        let rules = profile(&["/Volumes/a/x.gguf".into()], Some(program));
        let (mut denied, mut allowed) = (Vec::new(), Vec::new());
        for rule in rules.lines().skip(2) {
            let mut words = rule[1..]
                .split(['(', ')'])
                .next()
                .unwrap()
                .split_whitespace();
            if words.next() == Some("deny") {
                for operation in words {
                    assert!(!allowed.contains(&operation), "{rule} undoes an exception");
                    denied.push(operation);
                }
                continue;
            }
            for operation in words {
                assert!(denied.contains(&operation), "{rule} has no effect");
                allowed.push(operation);
            }
        }
        // No denial by name may beat an exception with a wildcard.
        for family in allowed.iter().filter_map(|it| it.strip_suffix('*')) {
            let beats = |it: &&&str| it.starts_with(family) && !it.ends_with('*');
            assert_eq!(denied.iter().find(beats), None);
        }
        assert!(rules.contains(r#"(allow file-read-data (literal "/Volumes/a"))"#));
    }
}
