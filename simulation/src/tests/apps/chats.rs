//! Tests of one user's chats across several computers. The last node belongs to another user.

use super::{User, fact, try_ask};
use crate::apps::chat_disk::Disk;
use crate::apps::chat_disk::FolderChange::{BackUp, Restore};
use crate::tests::met;
use crate::{Mesh, MeshBuilder, millis, secs};
use chat_store::Area;
use chats::store::{Operation, Stamp};
use chats::{Answer, CHATS, ChatId, Chats, Error, Location, Message, Progress, Reach, Request};
use std::collections::BTreeMap;

pub(super) const CHAT: ChatId = ChatId(1);

pub(super) struct Home {
    pub(super) mesh: Mesh,
    pub(super) disks: Vec<Disk>,
}

impl Home {
    /// Links the first `linked` nodes, each to the one before it.
    pub(super) fn of(mut builder: MeshBuilder, linked: usize) -> Self {
        let disks = Vec::from_iter((0..builder.nodes).map(|_| Disk::default()));
        for (node, disk) in disks.iter().enumerate() {
            for it in [
                Chats::registration(),
                disk.driver(),
                User::<Chats>::registration(),
            ] {
                builder = builder.actor([node], it);
            }
        }
        let mesh = met(builder);
        let mut home = Self { mesh, disks };
        (1..linked).for_each(|node| home.link(node - 1, node));
        home
    }

    pub(super) fn new(seed: u64, linked: usize) -> Self {
        Self::of(Mesh::seed(seed).nodes(linked + 1), linked)
    }

    pub(super) fn try_ask(
        &mut self,
        node: usize,
        request: Request,
    ) -> Option<Result<Answer, Error>> {
        let to = CHATS.at(self.mesh.id(node));
        try_ask(&mut self.mesh, node, to, Message::User(request))
    }

    pub(super) fn ask(&mut self, node: usize, request: Request) -> Result<Answer, Error> {
        self.try_ask(node, request).unwrap()
    }

    pub(super) fn code(&mut self, node: usize) -> String {
        let Ok(Answer::Code(code)) = self.ask(node, Request::Code) else {
            panic!()
        };
        code
    }

    pub(super) fn link(&mut self, shows: usize, enters: usize) {
        let code = self.code(shows);
        assert_eq!(self.ask(enters, Request::Link(code)), Ok(Answer::Done));
        self.mesh.run_for(secs(1));
    }

    pub(super) fn computers(&mut self, node: usize) -> Vec<(usize, Reach)> {
        let Ok(Answer::Status(status)) = self.ask(node, Request::Status) else {
            panic!()
        };
        let all = status.computers.iter();
        let mut all = Vec::from_iter(all.map(|(id, it)| (self.mesh.index(*id).unwrap(), *it)));
        all.sort_by_key(|(node, _)| *node);
        all
    }

    /// Appends a message to a local chat, as the web UI does.
    pub(super) fn say(&mut self, node: usize, id: ChatId, text: &str) {
        assert!(self.write(node, id, usize::MAX, text), "{text}");
    }

    /// Adds a message after at most `after` others. Returns whether it was stored.
    pub(super) fn write(&mut self, node: usize, id: ChatId, after: usize, text: &str) -> bool {
        let ticket = self.disks[node].files().stage(id, after, text);
        self.try_ask(node, Request::Write(Some(id), ticket));
        matches!(self.disks[node].files().store.collect(ticket), Some(Ok(_)))
    }

    /// Appends a message directly on disk, bypassing the actor.
    pub(super) fn put(&self, node: usize, id: ChatId, text: &str) {
        let mut files = self.disks[node].files();
        let ticket = files.stage(id, usize::MAX, text);
        files
            .operate(Operation::Apply(ticket, Stamp::default()))
            .unwrap();
    }

    /// Returns the messages of the chat fetched for viewing.
    pub(super) fn opened(&self, node: usize) -> Vec<String> {
        let chat = self.disks[node]
            .files()
            .chat(Area::Incoming, CHAT)
            .unwrap_or_default();
        chat.turns().into_iter().map(|it| it.content).collect()
    }

    pub(super) fn run(&mut self, node: usize, request: Request) -> Option<Result<Progress, Error>> {
        let job = match self.try_ask(node, request)? {
            Ok(Answer::Started(job)) => job,
            other => return Some(Err(other.unwrap_err())),
        };
        loop {
            match self.try_ask(node, Request::Progress(job))? {
                Ok(Answer::Progress(it)) if it.has_ended => return Some(Ok(it)),
                Ok(_) => self.mesh.run_for(millis(50)),
                Err(why) => return Some(Err(why)),
            }
        }
    }

    pub(super) fn error(&mut self, node: usize, request: Request) -> Option<Error> {
        (self.run(node, request).unwrap()).map_or_else(Some, |it| it.error)
    }

    /// Returns the text of each branch on a node's disk.
    pub(super) fn texts(&self, node: usize) -> Vec<String> {
        self.disks[node].files().branches()
    }

    /// Maps the title of each remote chat in a node's list to the node that stores it.
    pub(super) fn listed(&self, node: usize) -> BTreeMap<String, usize> {
        let rows = self
            .mesh
            .actor(node, CHATS)
            .unwrap()
            .rows(self.mesh.id(node), None);
        rows.into_iter()
            .map(|it| (it.title, self.mesh.index(it.place).unwrap()))
            .collect()
    }

    pub(super) fn fact(&self, node: usize, name: &str) -> u64 {
        fact(&self.mesh, node, CHATS, name)
    }

    pub(super) fn settle(&mut self) {
        self.mesh.run_for(secs(2));
    }

    /// Heals partitions and waits long enough for reconnection and two ticks.
    pub(super) fn heal(&mut self) {
        self.mesh.heal();
        self.mesh.run_for(secs(100));
    }

    pub(super) fn part(&mut self, one: &[usize], two: &[usize]) {
        self.mesh.cut(one, two);
        self.mesh.run_for(secs(20));
    }
}

fn on(title: &str, node: usize) -> BTreeMap<String, usize> {
    BTreeMap::from([(title.to_owned(), node)])
}

#[test]
fn linked_computers_list_open_and_edit_remote_chat() {
    let mut home = Home::new(1, 3);
    assert_eq!(home.computers(0), [(1, Reach::Online), (2, Reach::Online)]);
    home.say(0, CHAT, "How long do eggs boil?");
    home.settle();
    assert_eq!(
        [home.listed(1), home.listed(2)],
        [(); 2].map(|()| on("How long do eggs boil?", 0))
    );
    assert_eq!(home.error(2, Request::Open(CHAT)), None);
    assert_eq!(home.opened(2), ["How long do eggs boil?"]);
    assert_eq!((home.texts(0).len(), home.texts(2).len()), (1, 0));

    home.ask(2, Request::Rename(CHAT, "Eggs".to_owned()))
        .unwrap();
    home.ask(1, Request::SetFolder(CHAT, "Food".to_owned()))
        .unwrap();
    home.settle();
    let label = home.disks[0].files().saved()[&CHAT].head.clone();
    assert_eq!((&*label.title, &*label.folder), ("Eggs", "Food"));

    home.mesh.kill(0);
    home.mesh.run_for(secs(20));
    assert_eq!(home.listed(1), on("Eggs", 0));
    assert_eq!(
        home.error(1, Request::Open(CHAT)),
        Some(Error::SourceOffline)
    );
    home.ask(1, Request::Delete(CHAT)).unwrap();
    home.settle();
    assert!(home.listed(2).is_empty() && home.opened(2).is_empty());
    home.mesh.start(0);
    home.heal();
    assert_eq!(home.texts(0), [""; 0]);
    assert_eq!(
        (home.fact(3, "records"), home.disks[3].files().operations),
        (0, 0)
    );
    home.mesh.assert_clean();
}

#[test]
fn bulk_move_or_pull_sends_one_announcement() {
    let mut home = Home::new(3, 3);
    let ids = Vec::from_iter((0..20).map(ChatId));
    ids.iter()
        .for_each(|id| home.say(0, *id, &format!("chat {id}")));
    home.settle();
    let (texts, first) = (home.texts(0), home.mesh.id(0));
    for (request, from, to) in [
        (Request::Pull(ids.clone()), 0, 1),
        (Request::Move(ids, first), 1, 0),
    ] {
        let count = |home: &Home| (0..3).map(|it| home.fact(it, "announcements")).sum::<u64>();
        let before = count(&home);
        assert_eq!(home.run(1, request).unwrap().unwrap().arrived, 20);
        home.heal();
        assert_eq!(count(&home) - before, 1);
        assert_eq!((home.texts(to), home.texts(from)), (texts.clone(), vec![]));
        assert_eq!(Vec::from_iter(home.listed(2).into_values()), [to; 20]);
    }
    home.mesh.assert_clean();
}

#[test]
fn late_or_returning_computer_syncs_only_missing_records() {
    let mut home = Home::of(Mesh::seed(4).nodes(2), 1);
    (0..1_000).for_each(|id| home.put(0, ChatId(id), "old"));
    home.link(0, 1);
    home.heal();
    assert_eq!(
        (home.fact(1, "records"), home.fact(1, "records received")),
        (1_000, 1_000)
    );
    home.mesh.kill(1);
    (0..3).for_each(|id| home.say(0, ChatId(id), "new"));
    home.mesh.start(1);
    home.heal();
    assert_eq!(home.fact(1, "records received"), 3);
}

#[test]
fn copies_keep_chat_writable_while_origin_is_offline() {
    let mut home = Home::new(5, 3);
    home.say(0, CHAT, "one");
    home.ask(1, Request::Copies(true)).unwrap();
    home.settle();
    home.mesh.kill(0);
    home.say(1, CHAT, "two");
    home.mesh.start(0);
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.texts(it)), [["one two"]; 3]);

    // A copy is deleted only after the chat's home computer confirms that it has the chat.
    home.mesh.kill(1);
    home.ask(0, Request::Copies(false)).unwrap();
    home.heal();
    assert_eq!([0, 2].map(|it| home.texts(it)), [["one two"]; 2]);
    home.mesh.start(1);
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.texts(it).len()), [0, 1, 0]);
    home.mesh.assert_clean();
}

#[test]
fn concurrent_appends_become_branches() {
    let mut home = Home::new(6, 3);
    home.ask(0, Request::Copies(true)).unwrap();
    home.say(0, CHAT, "root");
    home.settle();
    home.part(&[0], &[1, 2]);
    home.say(0, CHAT, "left");
    home.mesh.run_for(secs(60));
    home.say(1, CHAT, "right");
    home.settle();
    home.heal();
    for node in 0..3 {
        assert_eq!(home.texts(node), ["root left", "root right"]);
        let files = home.disks[node].files().saved();
        assert_eq!(
            (files.len(), &*files[&CHAT].turns()[1].content),
            (1, "right")
        );
    }
    home.mesh.assert_clean();
}

#[test]
fn delete_keeps_only_concurrently_added_messages() {
    let mut home = Home::new(7, 3);
    home.ask(0, Request::Copies(true)).unwrap();
    home.say(0, CHAT, "secret");
    home.settle();
    home.disks[2].files().change(BackUp);
    home.part(&[0], &[1, 2]);
    home.ask(0, Request::Delete(CHAT)).unwrap();
    home.say(1, CHAT, "later");
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.texts(it)), [["later"]; 3]);
    assert_eq!(
        home.ask(2, Request::Locate(CHAT)),
        Ok(Answer::Location(Location::Deleted))
    );
    home.mesh.kill(2);
    home.disks[2].files().change(Restore);
    home.mesh.start(2);
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.texts(it)), [["later"]; 3]);
}

#[test]
fn rollback_to_backup_loses_no_messages() {
    let mut home = Home::new(8, 2);
    home.ask(0, Request::Copies(true)).unwrap();
    home.say(1, CHAT, "one");
    home.settle();
    home.mesh.copy(1);
    home.disks[1].files().change(BackUp);
    home.say(1, CHAT, "two");
    home.say(1, ChatId(2), "other");
    home.settle();
    home.mesh.kill(1);
    home.mesh.restore(1);
    home.disks[1].files().change(Restore);
    home.mesh.cut(&[0], &[1]);
    home.mesh.start(1);
    home.settle();
    home.say(1, CHAT, "again");
    home.heal();
    assert_eq!(
        [0, 1].map(|it| home.texts(it)),
        [["one again", "one two", "other"]; 2]
    );
}

#[test]
fn move_to_full_disk_leaves_chat_at_source() {
    let mut home = Home::new(9, 2);
    home.say(0, CHAT, "one");
    home.disks[1].files().store.folder.is_full = true;
    let (to, full) = (
        home.mesh.id(1),
        Error::Disk(chat_store::Error::Full(chat_store::Full::Disk).to_string()),
    );
    assert_eq!(home.error(0, Request::Move(vec![CHAT], to)), Some(full));
    home.heal();
    assert_eq!((home.texts(0).len(), home.listed(1)), (1, on("one", 0)));
}

#[test]
fn disabling_auto_gossip_isolates_both_directions() {
    let mut home = Home::new(10, 2);
    home.say(0, CHAT, "before");
    home.settle();
    home.mesh.share(1, false);
    home.settle();
    home.say(0, ChatId(2), "from zero");
    home.say(1, ChatId(3), "from one");
    home.heal();
    assert_eq!((home.listed(0).len(), home.listed(1)), (0, on("before", 0)));
    assert_eq!(
        [home.computers(0), home.computers(1)],
        [[(1, Reach::Isolated)], [(0, Reach::Isolated)]]
    );
    let to = home.mesh.id(1);
    assert_eq!(
        home.error(0, Request::Move(vec![CHAT], to)),
        Some(Error::Isolated)
    );
    assert_eq!(home.error(1, Request::Open(CHAT)), Some(Error::Isolated));
    home.mesh.share(1, true);
    home.settle();
    assert_eq!(
        (home.listed(0), home.listed(1).len()),
        (on("from one", 1), 2)
    );
}

#[test]
fn stale_copy_does_not_resurrect_deleted_chat() {
    let mut home = Home::new(16, 3);
    home.ask(0, Request::Copies(true)).unwrap();
    for text in ["first", "second"] {
        home.say(0, CHAT, text);
        home.settle();
    }
    home.mesh.kill(2);
    for turn in 1..=40 {
        home.say(turn % 2, CHAT, "more");
        home.settle();
    }
    home.ask(0, Request::Delete(CHAT)).unwrap();
    home.mesh.start(2);
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.texts(it).len()), [0; 3]);
}

#[test]
fn pull_picks_up_out_of_band_write() {
    let mut home = Home::new(17, 2);
    home.say(0, CHAT, "one");
    home.settle();
    home.put(0, CHAT, "two");
    assert_eq!(home.error(1, Request::Pull(vec![CHAT])), None);
    assert_eq!(home.texts(1), ["one two"]);
}

#[test]
fn chats_sync_over_any_shared_network() {
    let mut builder = Mesh::seed(13).nodes(3);
    builder.networks = vec![vec![0, 1], vec![2, 1], vec![1, 0]];
    let mut home = Home::of(builder, 3);
    home.ask(0, Request::Copies(true)).unwrap();
    home.say(0, CHAT, "far");
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.texts(it)), [["far"]; 3]);
}
