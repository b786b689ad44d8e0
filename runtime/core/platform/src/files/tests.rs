use super::*;
use std::io::Write;

/// A temporary folder, removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Self {
        let path =
            std::env::temp_dir().join(format!("mesh-platform-{}-{name}", std::process::id()));
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[test]
fn read_exact_at_fills_buffer_or_fails() {
    let folder = Folder::new("part");
    let path = folder.0.join("file");
    File::create(&path)
        .unwrap()
        .write_all(b"0123456789")
        .unwrap();
    let file = File::open(&path).unwrap();
    let mut bytes = [0; 4];
    read_exact_at(&file, &mut bytes, 6).unwrap();
    assert_eq!(&bytes, b"6789");
    let short = read_exact_at(&file, &mut bytes, 7).unwrap_err();
    assert_eq!(short.kind(), io::ErrorKind::UnexpectedEof);
}

#[test]
fn reports_free_space_unless_folder_is_missing() {
    let folder = Folder::new("space");
    assert!(free_space(&folder.0).unwrap() > 0);
    assert!(free_space(&folder.0.join("missing")).is_err());
}

#[cfg(unix)]
#[test]
fn private_files_and_folders_are_owner_only() {
    use std::os::unix::fs::PermissionsExt;
    let folder = Folder::new("private");
    let (inner, file) = (folder.0.join("a/b"), folder.0.join("key"));
    make_folder(&inner).unwrap();
    open_private(OpenOptions::new().write(true).create(true), &file).unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(&inner), mode(&file)), (0o700, 0o600));
    for path in [&inner, &file] {
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        make_private(path).unwrap();
    }
    assert_eq!((mode(&inner), mode(&file)), (0o700, 0o600));
}
