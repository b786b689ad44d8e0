//! Backups, and the export of the database in them. Each is restored into a temporary folder.

use crate::{pack, unpack};
use driver_store::backup::restore;
use driver_store::{KEY_FILE, NodeSigner, State};
use kernel::Signer;
use messages::{Digest, read_whole};
use std::io::Cursor;
use std::path::Path;
use std::{env, fs, process};

const SECRET: [u8; 32] = [7; 32];

pub(crate) fn run(bytes: &[u8]) -> bool {
    let _ = (NodeSigner::import(bytes), NodeSigner::from_file(bytes));
    let folder = env::temp_dir().join(format!("mesh-fuzz-{}", process::id()));
    // Three levels above the home are watched.
    let home = folder.join("a/b/c");
    let is_restored = [Some(bytes.to_vec()), archive(bytes)]
        .into_iter()
        .flatten()
        .any(|backup| restore(&home, Cursor::new(backup), false).is_ok());
    let count = |it: &Path| fs::read_dir(it).map_or(0, Iterator::count);
    let mut above = home.ancestors().skip(1).take(3);
    assert!(above.all(|it| count(it) <= 1), "a file outside the home");
    // There is none if the backup was refused.
    let _ = fs::remove_dir_all(folder);
    is_restored
}

/// A backup of these files, with a signed state and a true checksum.
fn archive(bytes: &[u8]) -> Option<Vec<u8>> {
    let signer = NodeSigner::of(&SECRET);
    let (mut archive, mut checksum) = (tar::Builder::new(Vec::new()), Digest::default());
    let mut add = |name: &[u8], content: &[u8]| {
        let mut header = tar::Header::new_gnu();
        // The builder would refuse some names.
        let field = &mut header.as_old_mut().name;
        field.get_mut(..name.len())?.copy_from_slice(name);
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, content).ok()
    };
    for (name, content) in unpack(bytes) {
        // If the check of names were broken, these would lead out of the temporary folder.
        let count = |part: &[u8]| name.windows(2).filter(|it| *it == part).count();
        if count(b"..") > 3 || count(b"//") > 0 {
            return None;
        }
        let content = match name {
            b"state" => {
                let state = read_whole::<State>(content)?;
                let sealed = state.seal(&signer).ok()?;
                let opened = State::open(&sealed, signer.node()).expect("its own export");
                assert_eq!(opened.contents(), state.contents());
                sealed
            }
            _ => content.to_vec(),
        };
        add(name, &content)?;
        checksum = Digest::of("mesh-node backup v1", &[&checksum.0, name, &content]);
    }
    add(b"checksum", checksum.to_string().as_bytes())?;
    archive.into_inner().ok()
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let (key_name, key) = (
        format!("home/{KEY_FILE}"),
        NodeSigner::of(&SECRET).to_file(),
    );
    // One boot, no membership, and one row of some network.
    let state = [&[1, 0, 1, 34][..], &[3; 32], &[1, 1, 2, 0, 0]].concat();
    let files = pack([
        ("mesh-node-backup", &b"1\n"[..]),
        ("state", &state),
        (&key_name, key.as_bytes()),
        ("home/rules.json", b"{}"),
        ("home/conversations/1.json", b"{}"),
    ]);
    vec![archive(&files).expect("a backup"), files]
}
