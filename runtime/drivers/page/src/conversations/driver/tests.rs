use super::super::Client;
use super::super::tests::{ID, asked, body, client, kept};
use super::*;
use messages::{NodeId, Wall};

const KEY: &str = "0123456789abcdef";

fn home(name: &str) -> (PathBuf, Conversations) {
    let (home, _) = kept(name);
    (home.clone(), Conversations::new(home.join("conversations")))
}

fn write(kept: &Conversations, text: &str) -> Summary {
    let (browser, share) = (OWNER.to_owned(), Share::Owner);
    let owner = Client { browser, share };
    kept.write(&owner, ID, &body(&asked(text)), Wall(1))
        .unwrap();
    kept.write_picture(&owner, (ID, KEY), &vec![7; CHUNK_BYTES + 1])
        .unwrap();
    kept.chat(ID.parse().unwrap()).unwrap().summary()
}

/// Returns the parts that were sent.
fn send(from: &Conversations, to: &Conversations, digest: Digest) -> Parts {
    let id = ID.parse().unwrap();
    let Ok(Done::Parts(parts)) = from.operate(Operation::Parts(id, digest)) else {
        panic!()
    };
    let Ok(Done::Parts(missing)) = to.operate(Operation::Begin(id, parts)) else {
        panic!()
    };
    for (part, length) in &missing {
        for offset in (0..*length).step_by(CHUNK_BYTES) {
            let Ok(Done::Bytes(bytes)) = from.operate(Operation::Read(id, *part, offset)) else {
                panic!()
            };
            to.operate(Operation::Write(id, *part, offset, bytes))
                .unwrap();
        }
    }
    missing
}

#[test]
fn a_chat_arrives_with_its_pictures_and_replaces_only_the_version_that_is_expected() {
    let ((one, from), (two, to)) = (home("sends"), home("takes"));
    let id = ID.parse().unwrap();
    let finish = |digest, replaces| {
        let (label, origin) = (Label::default(), Some(NodeId([1; 32])));
        let install = Install {
            replaces,
            compares: false,
            label,
            origin,
            branch_of: None,
        };
        to.operate(Operation::Finish(
            id,
            digest,
            vec![(Part::Picture(0x0123_4567_89ab_cdef), 0)],
            Some(install),
        ))
    };
    let first = write(&from, &format!("One ![picture]({KEY})")).digest;
    assert_eq!(send(&from, &to, first).len(), 2);
    assert!(matches!(finish(first, None), Ok(Done::File(Some(it))) if it.digest == first));
    assert_eq!(to.list(Whose::BegunHere).unwrap(), []);
    assert_eq!(
        (
            to.read(Whose::BegunHere, ID),
            to.list(Whose::All).unwrap().len()
        ),
        (None, 1)
    );

    let second = write(&from, &format!("Two ![picture]({KEY})")).digest;
    assert_eq!(send(&from, &to, second).len(), 1, "the picture is there");
    let own = write(&to, "Meanwhile").digest;
    assert_eq!(finish(second, Some(first)), Err(Fault::Changed));
    assert_eq!(
        to.operate(Operation::Remove(id, Some(first))),
        Err(Fault::Changed)
    );
    assert_eq!(to.read(OWN, ID), Some(asked("Meanwhile")));
    assert_eq!(
        to.operate(Operation::Remove(id, Some(own))),
        Ok(Done::File(None))
    );
    assert_eq!(fs::read_dir(to.incoming()).unwrap().count(), 0);
    [one, two]
        .into_iter()
        .try_for_each(fs::remove_dir_all)
        .unwrap();
}

#[test]
fn a_chat_that_changes_on_its_way_is_not_kept() {
    let ((one, from), (two, to)) = (home("changes"), home("notices"));
    let (id, announced) = (ID.parse().unwrap(), write(&from, "One").digest);
    send(&from, &to, write(&from, "Two").digest);
    let finished = to.operate(Operation::Finish(id, announced, Parts::new(), None));
    assert_eq!(finished, Err(Fault::Changed));
    assert_eq!(fs::read_dir(to.incoming()).unwrap().count(), 0);
    for home in [one, two] {
        fs::remove_dir_all(home).unwrap();
    }
}

#[test]
fn pictures_are_deleted_only_after_their_text_and_also_after_a_crash() {
    let (home, kept) = home("removed");
    write(&kept, &format!("![picture]({KEY})"));
    let id = ID.parse().unwrap();
    // A folder cannot be removed like a file.
    let text = kept.own_path(id, Part::Text);
    fs::remove_file(&text).unwrap();
    fs::create_dir(&text).unwrap();
    assert!(kept.operate(Operation::Remove(id, None)).is_err());
    kept.operate(Operation::Sweep(id)).unwrap();
    assert_eq!(kept.pictures().count(), 1);
    fs::remove_dir(&text).unwrap();
    assert_eq!(
        kept.operate(Operation::Scan(None)),
        Ok(Done::Scanned(vec![], None, vec![id]))
    );
    assert_eq!(kept.pictures().count(), 1, "its text may be put back");
    kept.operate(Operation::Sweep(id)).unwrap();
    assert_eq!(kept.pictures().count(), 0);
    fs::remove_dir_all(home).unwrap();
}

#[test]
fn a_scan_pages_through_the_owners_chats_and_sees_no_other_browsers() {
    let (home, kept) = home("scanned");
    kept.write(&client("guest"), ID, &body(&asked("Private")), Wall(1))
        .unwrap();
    let id = ID.parse().unwrap();
    assert_eq!(
        kept.operate(Operation::Read(id, Part::Text, 0)),
        Err(Fault::Changed)
    );
    let text = encode(&Head::default(), &asked("Mine")).unwrap();
    for number in 0..=SCAN_MAX as u64 {
        fs::write(kept.own_path(ChatId(number), Part::Text), &text).unwrap();
    }
    let Ok(Done::Scanned(first, next, _)) = kept.operate(Operation::Scan(None)) else {
        panic!()
    };
    let Ok(Done::Scanned(rest, None, _)) = kept.operate(Operation::Scan(next)) else {
        panic!()
    };
    assert_eq!((first.len(), rest.len()), (SCAN_MAX, 1));
    fs::remove_dir_all(home).unwrap();
}

#[test]
fn a_branch_has_its_own_pictures_and_a_rest_has_nothing_of_the_deleted_messages() {
    let (home, kept) = home("forked");
    let (from, digest) = (
        ID.parse().unwrap(),
        write(&kept, &format!("![picture]({KEY})")).digest,
    );
    let fork = |to, skip| {
        kept.operate(Operation::Fork {
            from,
            digest,
            to: ChatId(to),
            skip,
        })
    };
    let Ok(Done::File(Some(branch))) = fork(1, 0) else {
        panic!()
    };
    assert_eq!((branch.digest, branch.branch_of), (digest, Some(from)));
    assert_eq!(fork(1, 0), Err(Fault::Changed));
    let Ok(Done::File(Some(rest))) = fork(2, 1) else {
        panic!()
    };
    assert_eq!((rest.turns, &*rest.title, rest.branch_of), (0, "", None));
    assert_eq!(kept.pictures().count(), 2);
    fs::remove_dir_all(home).unwrap();
}

/// Fetches a chat in place of a file with an unknown history.
fn merge(from: &Conversations, to: &Conversations) -> Result<Done, Fault> {
    let id = ID.parse().unwrap();
    let digest = from.chat(id).unwrap().digest();
    send(from, to, digest);
    let Ok(Done::Parts(parts)) = from.operate(Operation::Parts(id, digest)) else {
        panic!()
    };
    let replaces = to.chat(id).map(|it| it.digest());
    let install = Install {
        replaces,
        compares: true,
        label: Label::default(),
        origin: None,
        branch_of: None,
    };
    to.operate(Operation::Finish(id, digest, parts, Some(install)))
}

#[test]
fn two_copies_that_each_lack_something_are_merged() {
    let (id, text) = (ID.parse().unwrap(), format!("![picture]({KEY})"));
    for has_more_turns in [true, false] {
        let ((one, older), (two, newer)) = (home("older"), home("newer"));
        write(&older, &text);
        write(&newer, &text);
        let Chat {
            mut head,
            mut turns,
            ..
        } = newer.chat(id).unwrap();
        match has_more_turns {
            true => turns.extend(asked("More")),
            false => (head.system, head.updated) = ("Be brief".to_owned(), Wall(2)),
        }
        fs::write(
            newer.own_path(id, Part::Text),
            encode(&head, &turns).unwrap(),
        )
        .unwrap();
        let whole = newer.chat(id).unwrap().digest();
        let cut = || fs::write(newer.pictures().next().unwrap().path(), "cut").unwrap();
        cut();
        assert_eq!(merge(&older, &newer), Err(Fault::Changed));
        assert_eq!(merge(&older, &newer), Err(Fault::Ahead));
        assert_eq!(newer.chat(id).unwrap().digest(), whole);
        cut();
        merge(&newer, &older).unwrap();
        assert_eq!(older.chat(id).unwrap().digest(), whole);
        for home in [one, two] {
            fs::remove_dir_all(home).unwrap();
        }
    }
}

#[test]
fn a_damaged_file_and_its_pictures_stay_until_the_chat_is_deleted() {
    let ((one, from), (two, to)) = (home("sound"), home("damaged"));
    let (id, digest) = (ID.parse().unwrap(), write(&from, "One").digest);
    write(&to, &format!("![picture]({KEY})"));
    assert_eq!(merge(&from, &to), Err(Fault::Diverged));
    let text = to.own_path(id, Part::Text);
    fs::write(&text, "half a line").unwrap();
    merge(&from, &to).unwrap();
    to.operate(Operation::Remove(id, Some(digest))).unwrap();
    let left = || {
        (
            text.with_extension("damaged").exists(),
            to.pictures().count(),
        )
    };
    assert_eq!(left(), (true, 1));
    to.operate(Operation::Sweep(id)).unwrap();
    assert_eq!(left(), (false, 0));
    for home in [one, two] {
        fs::remove_dir_all(home).unwrap();
    }
}

#[test]
fn only_a_write_that_changes_a_chat_adds_an_ancestor() {
    let ((home, kept), text) = (home("ancestors"), format!("![picture]({KEY})"));
    let mut first = write(&kept, &text);
    assert!(
        !first.ancestors.is_empty(),
        "the version without its picture"
    );
    assert_eq!(write(&kept, &text), first);
    first.ancestors.push(first.digest, 0);
    assert_eq!(write(&kept, "Reworded").ancestors, first.ancestors);
    fs::remove_dir_all(home).unwrap();
}
