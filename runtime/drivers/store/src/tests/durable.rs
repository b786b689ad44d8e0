//! Files on a disk that stops at every operation.

use super::folder;
use crate::export::adopt_on;
use crate::{Home, NodeSigner, create, load_or_create, replace};
use kernel::Signer;
use platform::durable::Disk;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

/// More operations than any of these writes takes.
const OPERATIONS_MAX: usize = 30;

type Files = BTreeMap<PathBuf, Vec<u8>>;

/// A change of names that may not be on the disk yet.
#[derive(Clone)]
enum Naming {
    Add(PathBuf, usize),
    Rename(PathBuf, PathBuf),
    Remove(PathBuf),
}

impl Naming {
    fn carry_out(&self, names: &mut BTreeMap<PathBuf, usize>) -> io::Result<()> {
        let missing = || io::Error::from(ErrorKind::NotFound);
        match self {
            Self::Add(path, _) if names.contains_key(path) => {
                return Err(ErrorKind::AlreadyExists.into());
            }
            Self::Add(path, file) => drop(names.insert(path.clone(), *file)),
            Self::Rename(from, to) => {
                let file = names.remove(from).ok_or_else(missing)?;
                names.insert(to.clone(), file);
            }
            Self::Remove(path) => drop(names.remove(path).ok_or_else(missing)?),
        }
        Ok(())
    }
}

#[derive(Default)]
struct Platter {
    /// Operations until the power goes.
    left: usize,
    /// Bytes of each file, and whether they are durable.
    files: Vec<(Vec<u8>, bool)>,
    names: BTreeMap<PathBuf, usize>,
    durable: BTreeMap<PathBuf, usize>,
    waiting: Vec<Naming>,
}

struct Model(RefCell<Platter>);

impl Model {
    fn new(files: &Files, left: usize) -> Self {
        let names = files.keys().cloned().zip(0..);
        let names: BTreeMap<_, _> = names.collect();
        let files = files.values().map(|bytes| (bytes.clone(), true)).collect();
        Self(RefCell::new(Platter {
            left,
            files,
            durable: names.clone(),
            names,
            waiting: Vec::new(),
        }))
    }

    /// One operation, if there is power for it.
    fn operate(&self, work: impl FnOnce(&mut Platter) -> io::Result<()>) -> io::Result<()> {
        let platter = &mut *self.0.borrow_mut();
        platter.left = platter.left.checked_sub(1).ok_or(ErrorKind::Other)?;
        work(platter)
    }

    fn name(&self, naming: Naming) -> io::Result<()> {
        self.operate(|platter| {
            naming.carry_out(&mut platter.names)?;
            platter.waiting.push(naming);
            Ok(())
        })
    }

    /// All states that the disk may have when the power is back: some of the names that were not
    /// synced, and nothing, half or all of the bytes that were not.
    fn after_the_cut(&self) -> Vec<Files> {
        let platter = self.0.borrow();
        let mut found = Vec::new();
        let mut names = platter.durable.clone();
        let mut waiting = platter.waiting.iter();
        loop {
            for part in 0..=2 {
                let read = |(path, file): (&PathBuf, &usize)| {
                    let (bytes, synced) = &platter.files[*file];
                    let len = if *synced {
                        bytes.len()
                    } else {
                        bytes.len() * part / 2
                    };
                    (path.clone(), bytes[..len].to_vec())
                };
                found.push(names.iter().map(read).collect());
            }
            match waiting.next() {
                Some(naming) => naming.carry_out(&mut names).unwrap(),
                None => return found,
            }
        }
    }
}

impl Disk for Model {
    fn write(&self, path: &Path, bytes: &[u8], _like: &Path) -> io::Result<()> {
        let file = self.0.borrow().files.len();
        self.name(Naming::Add(path.to_owned(), file))?;
        self.0.borrow_mut().files.push((bytes.to_vec(), false));
        Ok(())
    }

    fn sync(&self, path: &Path) -> io::Result<()> {
        self.operate(|platter| {
            if let Some(file) = platter.names.get(path) {
                platter.files[*file].1 = true;
                return Ok(());
            }
            let is_in = |naming: &mut Naming| match naming {
                Naming::Add(at, _) | Naming::Rename(_, at) | Naming::Remove(at) => {
                    at.parent() == Some(path)
                }
            };
            for naming in platter.waiting.extract_if(.., is_in) {
                naming.carry_out(&mut platter.durable)?;
            }
            Ok(())
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.name(Naming::Rename(from.to_owned(), to.to_owned()))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.name(Naming::Remove(path.to_owned()))
    }
}

/// Cuts the power after every operation of a write, and checks all states that may be left. `holds`
/// learns whether the write was reported as done.
fn cut_everywhere(
    files: &Files,
    write: impl Fn(&Model) -> bool,
    holds: impl Fn(bool, &Files) -> bool,
) {
    for cut in 0..OPERATIONS_MAX {
        let disk = Model::new(files, cut);
        let is_done = write(&disk);
        for left in disk.after_the_cut() {
            assert!(holds(is_done, &left), "cut after {cut}: {left:?}");
        }
        if is_done {
            assert!(cut > 2, "it takes more than {cut} operations");
            return;
        }
    }
    panic!("it does not come to an end");
}

#[test]
fn a_replaced_file_is_the_old_or_the_new_one_whole_whenever_the_power_goes() {
    let path = PathBuf::from("/node/config.toml");
    let beside = PathBuf::from("/node/.config.toml.mesh-node-new");
    let old = Files::from([(path.clone(), b"old words".to_vec())]);
    // A temporary file that an earlier attempt left changes nothing.
    let littered = [(beside, b"a half".to_vec())]
        .into_iter()
        .chain(old.clone());
    for files in [littered.collect(), old] {
        cut_everywhere(
            &files,
            |disk| disk.replace(&path, b"new words").is_ok(),
            |is_done, left| match left[&path].as_slice() {
                b"old words" => !is_done,
                found => found == b"new words",
            },
        );
    }
}

#[test]
fn an_export_is_whole_once_it_is_said_to_be_there_whenever_the_power_goes() {
    let path = PathBuf::from("/stick/node.state");
    cut_everywhere(
        &Files::new(),
        |disk| disk.create(&path, b"all of it").is_ok(),
        |is_done, left| match left.get(&path).map(Vec::as_slice) {
            Some(b"all of it") => true,
            None | Some(_) => !is_done,
        },
    );
}

#[test]
fn a_home_has_its_old_key_or_the_new_one_with_the_old_beside_it_whenever_the_power_goes() {
    let home = Home::open(&folder("adopt-cut")).unwrap();
    let key = home.path().join("identity/node.key");
    let new = NodeSigner::of(&[9; 32]);
    let text = |signer: &NodeSigner| signer.to_file().into_bytes();
    // The home has no key yet.
    cut_everywhere(
        &Files::new(),
        |disk| adopt_on(disk, &home, &new, false).is_ok(),
        |is_done, left| match left.get(&key) {
            None => !is_done,
            Some(found) => *found == text(&new),
        },
    );
    let old = load_or_create(&home).unwrap();
    // The same key is written again, because it may not have been durable.
    cut_everywhere(
        &Files::from([(key.clone(), text(&old))]),
        |disk| adopt_on(disk, &home, &old, false).is_ok(),
        |_, left| left[&key] == text(&old),
    );
    let aside = format!("node.key.replaced-{}", old.node().short());
    let aside = key.with_file_name(aside);
    cut_everywhere(
        &Files::from([(key.clone(), text(&old))]),
        |disk| adopt_on(disk, &home, &new, true).is_ok(),
        |is_done, left| match left[&key] == text(&new) {
            true => left[&aside] == text(&old),
            false => left[&key] == text(&old) && !is_done,
        },
    );
}

#[test]
fn a_replaced_file_keeps_its_permissions_and_the_link_to_it() {
    let folder = folder("replace");
    fs::create_dir_all(folder.join("elsewhere")).unwrap();
    let (file, link) = (folder.join("elsewhere/file"), folder.join("link"));
    fs::write(&file, "old").unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o640)).unwrap();
    symlink(&file, &link).unwrap();
    replace(&link, b"new").unwrap();
    assert!(link.is_symlink());
    assert_eq!(fs::read(&file).unwrap(), b"new");
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&file), 0o640);
    // A link to nothing belongs to the user, and is not replaced.
    fs::remove_file(&file).unwrap();
    assert!(replace(&link, b"new").is_err() && link.is_symlink());
    replace(&folder.join("other"), b"new").unwrap();
    assert_eq!(mode(&folder.join("other")), 0o600);
}

#[test]
fn a_new_file_replaces_none_and_no_other_file_of_its_folder_changes() {
    let folder = folder("create");
    fs::create_dir_all(&folder).unwrap();
    let (file, new) = (folder.join("key"), folder.join("key.new"));
    create(&new, b"mine").unwrap();
    create(&file, b"first").unwrap();
    let refused = create(&file, b"second").unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::AlreadyExists);
    assert_eq!(fs::read(&file).unwrap(), b"first");
    replace(&file, b"second").unwrap();
    assert_eq!(fs::read(&new).unwrap(), b"mine");
    assert_eq!(fs::read(&file).unwrap(), b"second");
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 2);
}
