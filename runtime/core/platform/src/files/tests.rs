use super::*;
use std::io::Write;

/// A folder of a test, which is removed at its end.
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
fn a_part_of_a_file_is_read_whole_or_not_at_all() {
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
fn a_disk_has_free_space_and_a_missing_folder_has_none() {
    let folder = Folder::new("space");
    assert!(free_space(&folder.0).unwrap() > 0);
    assert!(free_space(&folder.0.join("missing")).is_err());
}

#[cfg(unix)]
#[test]
fn what_is_made_private_is_for_its_owner_alone() {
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
