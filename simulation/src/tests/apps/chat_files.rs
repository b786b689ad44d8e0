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
fn move_to_peer_without_branch_support_keeps_branches() {
    let mut home = Home::flat(Mesh::seed(1).nodes(2), 2);
    for (id, after, text) in [
        (CHAT, 0, "one"),
        (CHAT, 1, "two"),
        (CHAT, 1, "edited"),
        (ChatId(2), 0, "plain"),
    ] {
        assert!(home.write(0, id, after, text));
    }
    home.settle();
    assert_eq!(home.error(1, Request::Pull(vec![CHAT, ChatId(2)])), None);
    home.say(1, CHAT, "more");
    home.heal();
    assert_eq!(
        [0, 1].map(|it| home.texts(it)),
        [["one edited more", "one two"], ["one edited more", "plain"]]
    );
    assert_eq!(home.fact(0, "unsettled"), 0);
}

#[test]
fn pull_via_version_0_4_preserves_settings_and_notes() {
    for last in [0, 2] {
        pull_through_version_0_4(last);
    }
}

/// Node 1 runs version 0.4.
fn pull_through_version_0_4(last: usize) {
    let builder = Mesh::seed(1).nodes(3);
    let mut home = Home::flat(builder.actor([0, 2], chats::Chats::announcement()), 3);
    let turn = messages::Turn {
        role: messages::Speaker::User,
        content: "one".to_owned(),
        by: String::new(),
    };
    let new = chat_store::Messages {
        turns: vec![turn],
        notes: vec!["calls".into()],
        settings: "mine".into(),
        ..chat_store::Messages::default()
    };
    let (name, new) = (FileName::own(CHAT), Change::Messages(new.into()));
    let ticket = home.disks[0].files().store.stage(name, new);
    home.ask(0, Request::Write(Some(CHAT), ticket)).unwrap();
    for (node, text) in [(1, "two"), (last, "three")] {
        home.heal();
        assert_eq!(home.error(node, Request::Pull(vec![CHAT])), None);
        home.say(node, CHAT, text);
    }
    home.heal();
    // A chat lives where it was last written or merged, and only node 0 has anything to merge.
    assert_eq!(home.texts(0), ["one two three"]);
    let chat = home.disks[0].files().chat(chat_store::Area::Chats, CHAT);
    let chat = chat.unwrap();
    assert_eq!(chat.head.settings, "mine");
    assert_eq!(chat.notes(chat.ids()[0]), Some(&"calls".into()));
}

#[test]
fn delete_without_clock_keeps_concurrent_branches() {
    let mut home = Home::flat(Mesh::seed(1).nodes(2), 2);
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
    for (start, is_damaged) in [Home::of, Home::flat]
        .into_iter()
        .flat_map(|it| [(it, false), (it, true)])
    {
        let (mut home, name) = (start(Mesh::seed(1).nodes(2), 2), FileName::own(CHAT));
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

#[test]
fn syncs_missing_branches_after_upgrade() {
    let mut home = Home::flat(Mesh::seed(1).nodes(2), 2);
    home.ask(0, Request::Copies(true)).unwrap();
    home.mesh.kill(1);
    assert!(
        ["first", "edited"]
            .iter()
            .all(|it| home.write(0, CHAT, 0, it))
    );
    home.mesh.start(1);
    home.heal();
    assert_eq!(home.texts(1), ["edited"]);
    home.mesh
        .world
        .plan
        .actors
        .entry(0)
        .or_default()
        .push(chats::Chats::announcement());
    restart_after(&mut home, BackUp);
    assert_eq!(home.texts(1), ["edited", "first"]);
}
