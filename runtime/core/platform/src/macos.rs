//! The macOS sandbox. Apple has deprecated `sandbox_init` but offers no alternative for unbundled
//! programs, and browsers use it too.

use std::path::{Path, PathBuf};

/// Builds the profile for a process that runs untrusted models. The only user files it can read are
/// `files`, `program` and the adjacent libraries. It can write only to the user's cache folder,
/// where Metal keeps compiled shaders. It cannot use the network or spawn processes.
#[must_use]
pub fn profile(files: &[PathBuf], program: Option<&Path>) -> String {
    let allow = |filter: &str, path: &Path| {
        let path = path.to_string_lossy();
        let path = path.replace('\\', r"\\").replace('"', "\\\"");
        format!("(allow file-read-data ({filter} \"{path}\"))\n")
    };
    let mut rules = PROFILE.to_owned();
    // Metal looks up the main bundle. The folder may be the user's home, so allow only listing.
    if let Some((program, folder)) = program.zip(program.and_then(Path::parent)) {
        rules += &allow("literal", program);
        rules += &allow("literal", folder);
        rules += &allow("subpath", &folder.join("lib"));
    }
    rules.extend(files.iter().map(|file| allow("literal", file)));
    rules
}

/// A rule for a specific operation overrides a wildcard rule regardless of order. Each exception
/// therefore names the same operation as the preceding denial, where the last match wins.
///
/// Chromium's GPU process profile (`gpu.sb`, `common.sb`) lists Metal's needs: services, IOKit and
/// driver bundles, all allowed by default, and the cache folder `C`.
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

/// Irreversibly applies a sandbox profile to this process.
#[cfg(target_os = "macos")]
#[expect(unsafe_code, reason = "the C API of macOS")]
pub fn confine(profile: &str) -> std::io::Result<()> {
    use std::ffi::{CStr, CString, c_char, c_int};
    use std::io::Error;
    use std::ptr::null_mut;

    unsafe extern "C" {
        fn sandbox_init(profile: *const c_char, flags: u64, error: *mut *mut c_char) -> c_int;
        fn sandbox_free_error(error: *mut c_char);
    }

    let profile = CString::new(profile)?;
    let mut error = null_mut();
    // SAFETY: the profile is NUL-terminated, and both pointers outlive the call.
    if unsafe { sandbox_init(profile.as_ptr(), 0, &raw mut error) } == 0 {
        return Ok(());
    }
    if error.is_null() {
        return Err(Error::other("the system gives no reason"));
    }
    // SAFETY: the string is NUL-terminated and is freed once, after its last use.
    unsafe {
        let why = CStr::from_ptr(error).to_string_lossy().into_owned();
        sandbox_free_error(error);
        Err(Error::other(why))
    }
}

#[cfg(test)]
mod tests {
    use super::profile;

    #[test]
    fn escapes_model_path_in_profile() {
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
    fn exceptions_follow_denial_of_same_operation() {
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
        // A specific denial must not override a wildcard exception.
        for family in allowed.iter().filter_map(|it| it.strip_suffix('*')) {
            let beats = |it: &&&str| it.starts_with(family) && !it.ends_with('*');
            assert_eq!(denied.iter().find(beats), None);
        }
        assert!(rules.contains(r#"(allow file-read-data (literal "/Volumes/a"))"#));
    }
}
