//! What the README's commands say first on a computer whose Rust is missing or too old.

use crate::{Folder, finish};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::process::Command;

/// The first line of `make TARGET` where Rust's programs are these scripts.
fn first_line(target: &str, programs: &[(&str, &str)]) -> String {
    let home = Folder::new();
    // The system's folders may have a Rust of their own.
    for name in ["bash", "sh", "make", "sed", "dirname", "uname", "id"] {
        let mut places = ["/usr/bin", "/bin"]
            .map(|it| Path::new(it).join(name))
            .into_iter();
        symlink(
            places.find(|it| it.exists()).unwrap(),
            home.path().join(name),
        )
        .unwrap();
    }
    for (name, script) in programs {
        let path = home.path().join(name);
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let mut make = Command::new(home.path().join("sh"));
    make.args(["-c", r#"make "$0" 2>&1"#, target])
        .current_dir("..")
        .env_clear();
    let output = finish(make.env("HOME", home.path()).env("PATH", home.path()));
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(!output.status.success(), "{said}");
    said.lines().next().unwrap().to_owned()
}

#[test]
fn the_first_line_says_how_to_get_rust() {
    for target in ["demo", "test", "install"] {
        let missing = first_line(target, &[]);
        assert!(missing.starts_with("Rust is not installed"), "{missing}");
        assert!(missing.contains("https://rustup.rs"), "{missing}");
    }
    let old = [("cargo", "true"), ("rustc", "echo rustc 1.63.0")];
    let line = first_line("demo", &old);
    assert!(line.starts_with("Rust 1.63.0 is too old"), "{line}");
    assert!(line.contains("https://rustup.rs"), "{line}");
    let offline = [
        ("cargo", "true"),
        ("rustup", "true"),
        ("rustc", "echo error: no network >&2; exit 1"),
    ];
    let line = first_line("test", &offline);
    assert!(line.contains("`rustup toolchain install 1."), "{line}");
}

/// The release workflow runs it with sudo, which hides the user's Rust.
#[test]
fn testing_a_finished_package_needs_no_rust() {
    let line = first_line("debian", &[]);
    assert!(line.starts_with("Install g++"), "{line}");
}
