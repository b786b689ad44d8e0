//! Chats whose files are restored, lost or edited while linked computers have copies.

use super::chats::{CHAT, Home};
use crate::Mesh;
use crate::apps::chat_disk::FolderChange::{self, BackUp, Lose, Restore};
use chats::{Reach, Request};

/// The tower, node 0, keeps "one two", and its backup has "one".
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
fn an_older_folder_gets_the_newer_messages_and_title_back() {
    let mut home = linked(2, true);
    home.ask(1, Request::Rename(CHAT, "New".to_owned()))
        .unwrap();
    home.settle();
    restart_after(&mut home, Restore);
    assert_eq!([0, 1].map(|it| home.texts(it)), [["one two"]; 2]);
    assert_eq!(
        home.disks[0].files().saved[&CHAT].label.title.as_deref(),
        Some("New")
    );
}

#[test]
fn an_older_file_that_is_continued_becomes_a_branch() {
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
fn a_copy_is_not_deleted_for_a_file_that_is_lost_or_older() {
    for change in [Lose(CHAT.0), Restore] {
        let mut home = linked(2, true);
        home.disks[0].files().change(change);
        home.ask(0, Request::Copies(false)).unwrap();
        home.heal();
        assert_eq!([home.texts(0), home.texts(1)].concat(), ["one two"]);
    }
}

#[test]
fn an_older_file_stands_in_until_a_computer_with_the_newer_one_returns() {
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
fn a_lost_chat_is_not_listed_until_its_file_is_put_back() {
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
        assert_eq!(home.disks[1].files().opened[&CHAT].turns.len(), turns);
    }
}

#[test]
fn an_edit_survives_a_deletion_elsewhere_and_the_deleted_messages_do_not() {
    for (deletes, edits) in [(0, 1), (1, 0)] {
        let mut home = linked(2, true);
        for text in ["three", "four"] {
            home.say(0, CHAT, text);
        }
        home.settle();
        home.part(&[0], &[1]);
        home.ask(deletes, Request::Delete(CHAT)).unwrap();
        home.disks[edits]
            .files()
            .saved
            .entry(CHAT)
            .or_default()
            .edit(1, "a");
        for text in ["b", "c"] {
            home.say(edits, CHAT, text);
        }
        home.heal();
        assert_eq!([0, 1].map(|it| home.texts(it)), [["a b c"]; 2]);
    }
}

#[test]
fn a_deletion_outranks_a_file_that_was_restored_meanwhile() {
    let mut home = linked(2, true);
    home.part(&[0], &[1]);
    home.ask(1, Request::Delete(CHAT)).unwrap();
    restart_after(&mut home, Restore);
    assert_eq!([0, 1].map(|it| home.texts(it).len()), [0; 2]);
}

#[test]
fn a_computer_that_is_restored_from_before_its_link_is_shown_as_unlinked() {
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
fn what_is_added_to_a_restored_file_survives_a_deletion_elsewhere() {
    let mut home = linked(2, true);
    home.part(&[0], &[1]);
    home.ask(1, Request::Delete(CHAT)).unwrap();
    home.disks[0].files().change(Restore);
    home.disks[0].files().saved.entry(CHAT).or_default().updated = 1;
    home.say(0, CHAT, "new");
    home.heal();
    assert_eq!([0, 1].map(|it| home.texts(it)), [["new"]; 2]);
}

#[test]
fn a_chat_that_was_used_between_two_links_keeps_its_id_and_its_folder() {
    let mut home = linked(2, true);
    home.ask(1, Request::Unlink(home.mesh.id(0))).unwrap();
    home.settle();
    (0..20).for_each(|_| home.say(1, CHAT, "more"));
    home.disks[1]
        .files()
        .saved
        .entry(CHAT)
        .and_modify(|it| (it.updated, it.label.folder) = (1, "New".to_owned()));
    home.link(1, 2);
    home.heal();
    let file = home.disks[2].files().saved[&CHAT].clone();
    assert_eq!((file.turns.len(), &*file.label.folder), (22, "New"));
}
