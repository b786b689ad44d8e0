//! `make installer` tests whole updates, with real nodes and a local server.

use crate::releases::Signed;
use crate::{Error, Package, TempFolder, Version};
use std::fs;
use std::path::{Path, PathBuf};

const KEY: &str = "RWQB3OxDd2Htp8FtaKWSV8vxjKyi8hCXEUaZr0DYfp11/j0LamxDtOpC";
const OTHER_KEY: &str = "RWROhbC2EVZ/dYCYzos3i9LsxQA3wnwfPGPIMFRkDdPgEPjOtWLDK6q6";
/// Made with `minisign -S`, for the formats 1 and 2.
const SIGNATURE_1: &str = "untrusted comment: c\n\
RUQB3OxDd2HtpwRNlRHXZxV4dk3QAridXjungbLpq1SCfeETB+\
gLXW2lR6rGS3QTQx/wVxir/WPvsNHyJ6iIluVg7DT3yQ15zws=\n\
trusted comment: t\n\
RL5bEiI5AHZ2K5eE6XiwQp0rE+NVOwCCpxGHvBXq44Mok5PkYxPX0r/YQoJd8MpnByUKJVRTwEOpDBLxSFhhBQ==";
const SIGNATURE_2: &str = "untrusted comment: c\n\
RUQB3OxDd2Htpw+2A2BtF9ihVMR9nL3KQ0SUG+2R9UpxZ9H6yE\
E+wvGSTJ8o3OuarGRC/Vvu6MvMAPd6UL9Rg7oLxkMiyWNnLgg=\n\
trusted comment: t\n\
36zsZd5Z5R+3GJTWblyntxx9wn6qSY8M2VLnU/JIGc+t+rMycwWu73nUqPUjk0pibqVjwTrmcIzMX3BdwGjgAw==";

fn signed(format: u32, version: &str, signature: &str) -> Signed {
    let text =
        format!(r#"{{"format":{format},"version":"{version}","next_key":"next","files":{{}}}}"#);
    Signed {
        manifest: text.into(),
        signature: signature.into(),
    }
}

fn folder(name: &str) -> TempFolder {
    let name = format!("mesh-update-{}-{name}", std::process::id());
    TempFolder::new(std::env::temp_dir().join(name)).unwrap()
}

/// Returns the path of the program. `more` adds fields to the description.
fn install(root: &Path, version: &str, more: &str) -> PathBuf {
    let folder = root.join(version);
    fs::create_dir_all(folder.join("lib")).unwrap();
    let about = format!(
        r#"{{"version":"{version}","system":"linux","architecture":"x86_64",
            "url":"https://releases.example","key":"{KEY}"{more}}}"#
    );
    fs::write(folder.join("release.json"), about).unwrap();
    fs::write(folder.join("mesh-node"), "").unwrap();
    folder.join("mesh-node")
}

#[test]
fn manifest_needs_the_right_key_and_content() {
    let manifest = signed(1, "0.6.1", SIGNATURE_1).verify(KEY).unwrap();
    assert_eq!(manifest.version, Version::new(0, 6, 1));
    assert_eq!(manifest.next_key, "next");
    for (forged, key) in [
        (signed(1, "0.6.1", SIGNATURE_1), OTHER_KEY),
        (signed(1, "0.6.2", SIGNATURE_1), KEY),
        (signed(1, "0.6.1", "<html>Log in to this Wi-Fi</html>"), KEY),
    ] {
        assert!(matches!(forged.verify(key), Err(Error::Signature)));
    }
    let later = signed(2, "0.6.1", SIGNATURE_2).verify(KEY);
    assert!(matches!(later, Err(Error::Format)));
}

#[test]
fn program_without_a_description_is_from_source() {
    let root = folder("source");
    let program = install(&root.0, "0.6.0", "");
    fs::remove_file(program.with_file_name("release.json")).unwrap();
    assert!(matches!(Package::of(&program), Err(Error::FromSource)));
}

#[test]
fn advice_names_the_owner_of_the_files_and_each_module() {
    let (root, next) = (folder("advice"), Version::new(0, 7, 0));
    for (manager, command) in [
        (
            "null",
            "curl -fsSL https://releases.example/latest/download/install.sh | sh",
        ),
        (
            "\"container\"",
            "mesh-node-image-0.7.0-x86_64.tar.gz | docker load",
        ),
        (
            "\"apt\"",
            "apt install ./mesh-node_0.7.0_amd64.deb ./mesh-node-cuda_0.7.0_amd64.deb",
        ),
    ] {
        let program = install(&root.0, "0.6.0", &format!(r#","manager":{manager}"#));
        fs::write(program.with_file_name("lib/libggml-cuda.so"), "").unwrap();
        let package = Package::of(&program).unwrap();
        assert_eq!(package.root(), None);
        assert!(package.advice(&next).contains(command), "{manager}");
        let archives = [
            "mesh-node-0.7.0-linux-x86_64",
            "mesh-node-cuda-0.7.0-x86_64",
        ];
        assert_eq!(
            package.archives(&next),
            archives.map(|it| format!("{it}.tar.gz"))
        );
    }
}

#[cfg(unix)]
mod installed {
    use super::*;
    use crate::versions::prune;
    use crate::{Staged, TRIAL_PASSED};
    use std::os::unix::fs::symlink;

    #[test]
    fn pruning_keeps_current_and_running_versions() {
        let (root, trash) = (folder("prune"), folder("trash"));
        let programs = ["0.6.0", "0.6.1", "0.6.2", "notes"].map(|it| install(&root.0, it, ""));
        symlink("0.6.2", root.0.join("current")).unwrap();
        let _running = Package::of(&programs[1]).unwrap();
        prune(&root.0, &trash.0).unwrap();
        assert_eq!(programs.map(|it| it.exists()), [false, true, true, true]);
    }

    #[test]
    fn first_windows_program_runs_the_current_version() {
        let top = folder("windows");
        let install = |root: &Path, version| {
            let program = install(root, version, "").with_extension("exe");
            let about = program.with_file_name("release.json");
            let text = fs::read_to_string(&about).unwrap();
            fs::write(about, text.replace("linux", "windows")).unwrap();
            fs::copy("/bin/sh", &program).unwrap();
            program
        };
        let first = install(&top.0, "0.6.0");
        let (package, root) = (
            Package::of(&first).unwrap(),
            first.with_file_name("updates"),
        );
        let second = install(&root, "0.6.1");
        assert_eq!(package.successor().unwrap(), None);
        let copy = package.copy_to_fixed_path(&first).unwrap().unwrap();
        // A node that starts meanwhile waits for the one that copies.
        let lock = fs::File::create(copy.with_file_name(".lock")).unwrap();
        lock.lock().unwrap();
        fs::remove_file(&copy).unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| package.copy_to_fixed_path(&first).unwrap());
            std::thread::sleep(std::time::Duration::from_millis(100));
            let is_copied = copy.exists();
            drop(lock);
            assert!(!is_copied);
        });
        assert!(copy.exists());
        assert_eq!(crate::original_of(&copy).as_ref(), Some(&first));
        fs::write(&second, "second").unwrap();
        fs::write(second.with_file_name("llama.dll"), "").unwrap();
        Staged::open(&second).unwrap().activate().unwrap();
        assert_eq!(fs::read_to_string(root.join("current")).unwrap(), "0.6.1");
        let later = Package::of(&second).unwrap();
        assert_eq!(later.successor().unwrap(), None);
        assert_eq!(package.copy_to_fixed_path(&first).unwrap(), None);
        assert_eq!(
            later.copy_to_fixed_path(&second).unwrap().as_ref(),
            Some(&copy)
        );
        assert_eq!(fs::read_to_string(&copy).unwrap(), "second");
        assert!(copy.with_file_name("llama.dll").exists());
        assert_eq!(crate::original_of(&copy).as_ref(), Some(&second));
        assert_eq!(later.current_program(), Some(first));

        // Neither a missing program nor a damaged file lets the first version open newer data.
        fs::remove_file(&second).unwrap();
        assert_eq!(package.successor().unwrap(), Some(second));
        fs::write(root.join("current"), "../..").unwrap();
        assert!(package.successor().is_err());
        // The user has unpacked a later version over the first.
        fs::write(root.join("current"), "0.5.9\r\n").unwrap();
        assert_eq!(package.successor().unwrap(), None);
    }

    #[test]
    fn only_a_passed_trial_switches_and_none_changes_the_home() {
        let (root, home) = (folder("trial"), folder("home"));
        let (current, config) = (root.0.join("current"), home.0.join("linked.toml"));
        let program = install(&root.0, "0.6.1", "");
        symlink("0.6.0", &current).unwrap();
        let staged = Staged::open(&program).unwrap();
        fs::remove_file(&program).unwrap();
        symlink("/bin/sh", &program).unwrap();
        fs::write(&config, "mine").unwrap();
        symlink(&config, home.0.join("config.toml")).unwrap();
        let migrate = r#"grep -q mine "$1/config.toml" && echo migrated >"$1/config.toml""#;
        let trial = |end: &str| {
            let script = format!("{migrate} && {end}");
            let trial = crate::Trial::begin(&home.0).unwrap();
            let tried = staged.try_out(&trial, &["-c".into(), script.into()], &["a", "b"]);
            tried.and_then(|output| staged.activate().map(|()| output))
        };
        for (end, reason) in [
            ("kill -KILL $$", "SIGKILL"),
            ("echo no luck >&2 && false", "no luck"),
            ("true", "without giving a reason"),
        ] {
            let error = trial(end).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
            assert_eq!(fs::read_link(&current).unwrap(), Path::new("0.6.0"));
        }
        let output = trial(&format!(r#"echo {TRIAL_PASSED}; cat "$1/trial-models""#));
        assert_eq!(output.unwrap(), "trial passed\na\nb");
        assert_eq!(fs::read_link(&current).unwrap(), Path::new("0.6.1"));
        assert_eq!(fs::read_to_string(&config).unwrap(), "mine");
        assert_eq!(fs::read_dir(home.0.join("exports")).unwrap().count(), 0);

        fs::remove_file(&current).unwrap();
        symlink("0.7.0", &current).unwrap();
        trial(&format!("echo {TRIAL_PASSED}")).unwrap();
        assert_eq!(fs::read_link(&current).unwrap(), Path::new("0.7.0"));
    }
}
