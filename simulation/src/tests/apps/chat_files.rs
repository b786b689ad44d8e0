//! Tests of chat files that are restored, lost or edited while linked computers hold copies.

use super::chats::{CHAT, Home};
use crate::apps::chat_disk::FolderChange::{self, BackUp, Cut, Empty, Lose, Restore};
use crate::{DiskFault, Mesh};
use chat_store::{Change, FileName};
use chats::{Answer, ChatId, Location, Reach, Request};

/// Sets up node 0 with the chat "one two" and a backup containing only "one".
fn linked(computers: usize, copies: bool) -> Home {
    let mut home = Home::new(1, computers);
    home.ask(0, Request::Copies(copies)).unwrap();
    home.say(0, CHAT, "one");
    home.settle();
    home.disks[0].files().change(BackUp);
    home.say(0, CHAT, "two");
    home.settle();
    home
}

fn restart_after(home: &mut Home, change: FolderChange) {
    home.mesh.kill(0);
    home.disks[0].files().change(change);
    home.mesh.start(0);
    home.heal();
}

#[test]
fn restored_folder_recovers_newer_messages_and_title() {
    let mut home = linked(2, true);
    home.ask(1, Request::Rename(CHAT, "New".to_owned()))
        .unwrap();
    home.settle();
    restart_after(&mut home, Restore);
    assert_eq!([0, 1].map(|it| home.texts(it)), [["one two"]; 2]);
    assert_eq!(home.disks[0].files().saved()[&CHAT].head.title, "New");
}

#[test]
fn continuing_restored_file_creates_branch() {
    let mut home = linked(2, true);
    home.disks[0].files().change(Restore);
    home.say(0, CHAT, "other");
    home.heal();
    assert_eq!(
        [0, 1].map(|it| home.texts(it)),
        [["one other", "one two"]; 2]
    );
}

#[test]
fn keeps_copy_when_original_is_lost_or_stale() {
    for change in [Lose(CHAT.0), Empty(CHAT.0), Cut(CHAT.0), Restore] {
        let mut home = linked(2, true);
        home.disks[0].files().change(change);
        home.ask(0, Request::Copies(false)).unwrap();
        home.heal();
        assert_eq!([home.texts(0), home.texts(1)].concat(), ["one two"]);
    }
}

#[test]
fn uses_stale_copy_until_newer_one_is_back_online() {
    let mut home = linked(3, true);
    home.mesh.kill(1);
    home.say(0, CHAT, "three");
    home.settle();
    home.mesh.kill(2);
    home.mesh.start(1);
    restart_after(&mut home, Restore);
    assert_eq!([0, 1].map(|it| home.texts(it)), [["one two"]; 2]);
    home.mesh.start(2);
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.texts(it)), [["one two three"]; 3]);
}

#[test]
fn lost_chat_is_unlisted_until_restored() {
    for (is_newest, turns) in [(true, 2), (false, 1)] {
        let mut home = linked(2, false);
        if is_newest {
            home.disks[0].files().change(BackUp);
        }
        restart_after(&mut home, Lose(CHAT.0));
        assert_eq!(home.listed(1).len(), 0);
        home.disks[0].files().change(Restore);
        home.heal();
        assert_eq!(
            (home.listed(1).len(), home.error(1, Request::Open(CHAT))),
            (1, None)
        );
        assert_eq!(home.opened(1).len(), turns);
    }
}

#[test]
fn concurrent_delete_keeps_edit_and_drops_old_messages() {
    for (deletes, edits) in [(0, 1), (1, 0)] {
        let mut home = linked(2, true);
        for text in ["three", "four"] {
            home.say(0, CHAT, text);
        }
        home.settle();
        home.part(&[0], &[1]);
        home.ask(deletes, Request::Delete(CHAT)).unwrap();
        assert!(home.write(edits, CHAT, 1, "a"));
        for text in ["b", "c"] {
            home.say(edits, CHAT, text);
        }
        home.heal();
        assert_eq!([0, 1].map(|it| home.texts(it)), [["a b c"]; 2]);
    }
}

#[test]
fn delete_wins_over_concurrent_restore() {
    let mut home = linked(2, true);
    home.part(&[0], &[1]);
    home.ask(1, Request::Delete(CHAT)).unwrap();
    restart_after(&mut home, Restore);
    assert_eq!([0, 1].map(|it| home.texts(it).len()), [0; 2]);
}

#[test]
fn restoring_pre_link_backup_shows_as_unlinked() {
    let mut home = Home::of(Mesh::seed(1).nodes(2), 1);
    home.mesh.copy(0);
    home.link(0, 1);
    home.mesh.kill(0);
    home.mesh.restore(0);
    home.mesh.start(0);
    home.heal();
    assert_eq!(home.computers(1), [(0, Reach::Unlinked)]);
    home.link(0, 1);
    assert_eq!(home.computers(1), [(0, Reach::Online)]);
}

#[test]
fn append_to_restored_file_survives_concurrent_delete() {
    let mut home = linked(2, true);
    home.part(&[0], &[1]);
    home.ask(1, Request::Delete(CHAT)).unwrap();
    home.disks[0].files().change(Restore);
    home.say(0, CHAT, "new");
    home.heal();
    assert_eq!([0, 1].map(|it| home.texts(it)), [["new"]; 2]);
}

#[test]
fn chat_edited_while_unlinked_keeps_id_and_folder() {
    let mut home = linked(2, true);
    home.ask(1, Request::Unlink(home.mesh.id(0))).unwrap();
    home.settle();
    (0..20).for_each(|_| home.say(1, CHAT, "more"));
    let ticket = home.disks[1]
        .files()
        .store
        .stage(FileName::own(CHAT), Change::Folder("New".to_owned()));
    home.ask(1, Request::Write(Some(CHAT), ticket)).unwrap();
    home.link(1, 2);
    home.heal();
    let file = home.disks[2].files().saved()[&CHAT].clone();
    assert_eq!((file.turns().len(), &*file.head.folder), (22, "New"));
}

#[test]
fn partitioned_append_survives_many_edits_and_delete() {
    let mut home = linked(2, true);
    home.part(&[0], &[1]);
    home.say(1, CHAT, "unseen");
    assert!((0..40).all(|n| home.write(0, CHAT, 1, &format!("edit {n}"))));
    home.ask(0, Request::Delete(CHAT)).unwrap();
    home.heal();
    assert_eq!([0, 1].map(|it| home.texts(it)), [["unseen"]; 2]);
}

#[test]
fn second_delete_removes_messages_missed_by_first() {
    let mut home = linked(3, true);
    home.part(&[0], &[1, 2]);
    home.ask(0, Request::Delete(CHAT)).unwrap();
    home.say(1, CHAT, "deleted later");
    home.settle();
    home.part(&[1], &[2]);
    home.ask(1, Request::Delete(CHAT)).unwrap();
    home.mesh.kill(1);
    home.say(2, CHAT, "kept");
    home.heal();
    assert_eq!(home.texts(0), ["deleted later kept"]);
    home.mesh.start(1);
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.texts(it)), [["kept"]; 3]);
}

#[test]
fn unlinked_delete_wins_over_restore_but_not_new_chat() {
    let mut home = linked(1, false);
    home.ask(0, Request::Delete(CHAT)).unwrap();
    restart_after(&mut home, Restore);
    assert_eq!(
        home.ask(0, Request::Deleted(vec![CHAT, ChatId(2)])),
        Ok(Answer::Deleted(vec![CHAT]))
    );
    home.settle();
    assert_eq!(home.texts(0), [""; 0]);
    home.disks[0].files().change(Restore);
    assert!(home.write(0, CHAT, 0, "new"));
    assert_eq!(home.texts(0), ["new"]);
}

#[test]
fn delete_and_unlink_on_full_disk_are_persisted_later() {
    let mut home = linked(2, true);
    home.mesh.disk(0, DiskFault::Full);
    home.disks[0].files().store.folder.is_full = true;
    for request in [Request::Delete(CHAT), Request::Unlink(home.mesh.id(1))] {
        assert_eq!(
            [request, Request::IsSaved].map(|it| home.ask(0, it)),
            [Ok(Answer::Done), Ok(Answer::Unsaved)]
        );
        home.settle();
    }
    assert_eq!(
        [0, 1].map(|it| home.texts(it).len() + home.computers(it).len()),
        [0; 2]
    );
    home.mesh.disk(0, DiskFault::None);
    home.mesh.kill(1);
    home.heal();
    restart_after(&mut home, Restore);
    assert_eq!(
        (home.ask(0, Request::Locate(CHAT)), home.computers(0)),
        (Ok(Answer::Location(Location::Deleted)), vec![])
    );
    assert_eq!(home.mesh.crashes(), [""; 0]);
}

#[test]
fn sync_is_incremental_and_pauses_on_full_disk() {
    let mut home = linked(2, true);
    home.say(0, CHAT, &"long ".repeat(2_000));
    home.heal();
    home.disks[0].files().bytes_sent = 0;
    home.say(0, CHAT, "short");
    home.settle();
    assert_eq!(home.texts(0), home.texts(1));
    home.disks[1].files().store.folder.is_full = true;
    (10..110).for_each(|id| home.say(0, ChatId(id), "no room"));
    home.heal();
    home.disks[0].files().operations = 0;
    home.heal();
    let (sent, operations) = {
        let files = home.disks[0].files();
        (files.bytes_sent, files.operations)
    };
    assert!(sent < 500 && operations < 100, "{sent} {operations}");
    home.disks[1].files().store.folder.is_full = false;
    home.heal();
    assert_eq!(home.texts(1).len(), 101);
}

#[test]
fn delete_keeps_concurrent_branches() {
    let mut home = Home::of(Mesh::seed(1).nodes(2), 2);
    home.ask(0, Request::Copies(true)).unwrap();
    ["one", "two"]
        .into_iter()
        .for_each(|it| home.say(0, CHAT, it));
    home.settle();
    home.part(&[0], &[1]);
    home.ask(0, Request::Delete(CHAT)).unwrap();
    for (after, text) in [(2, "three"), (1, "edited"), (1, "two")] {
        assert!(home.write(1, CHAT, after, text));
    }
    home.heal();
    assert_eq!(home.texts(1), ["edited", "three"]);
}

#[test]
fn keeps_copy_when_original_has_corrupt_image() {
    for is_damaged in [false, true] {
        let (mut home, name) = (Home::of(Mesh::seed(1).nodes(2), 2), FileName::own(CHAT));
        home.ask(0, Request::Copies(true)).unwrap();
        home.say(0, CHAT, "![picture](0000000000000007)");
        let ticket = home.disks[0]
            .files()
            .store
            .stage(name, Change::Picture(7, vec![0; 300]));
        home.ask(0, Request::Write(Some(CHAT), ticket)).unwrap();
        home.heal();
        home.disks[0]
            .files()
            .store
            .folder
            .files
            .get_mut(&(chat_store::Area::Pictures, name.picture(7)))
            .unwrap()
            .0[299] = is_damaged.into();
        home.ask(0, Request::Copies(false)).unwrap();
        home.heal();
        assert_eq!(home.texts(1).len(), usize::from(is_damaged));
    }
}

#[test]
fn delete_is_persisted_despite_store_crash_mid_write() {
    let mut home = linked(1, false);
    home.mesh.disk(0, DiskFault::Slow(crate::secs(1)));
    home.mesh
        .tell_actor(
            0,
            chats::CHATS,
            &chats::Message::User(Request::Delete(CHAT)),
        )
        .unwrap();
    home.mesh.run_for(crate::millis(100));
    assert!(home.mesh.kill_actor(0, messages::Address::Store));
    home.heal();
    assert!(home.mesh.crashes().iter().all(|it| !it.contains("chats")));
    restart_after(&mut home, Restore);
    assert_eq!(
        home.ask(0, Request::Locate(CHAT)),
        Ok(Answer::Location(Location::Deleted))
    );
}
