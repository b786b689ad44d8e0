//! Tests of linking and unlinking a user's computers.

use super::chats::{CHAT, Home};
use super::try_ask;
use crate::{Mesh, secs};
use chats::{Answer, CHATS, ChatId, Error, Location, Message, Reach, Request};

impl Home {
    /// Starts these computers, kills the rest and waits for them to reconnect.
    fn only(&mut self, on: &[usize]) {
        let off = (0..self.disks.len()).filter(|it| !on.contains(it));
        off.for_each(|it| self.mesh.kill(it));
        on.iter().for_each(|it| self.mesh.start(*it));
        self.heal();
    }

    fn unlink(&mut self, at: usize, node: usize) {
        let node = self.mesh.id(node);
        self.ask(at, Request::Unlink(node)).unwrap();
        self.settle();
    }

    fn delete(&mut self, at: usize, id: ChatId) {
        self.ask(at, Request::Delete(id)).unwrap();
        self.settle();
    }
}

#[test]
fn rejects_wrong_code_and_unlinked_requests() {
    let mut home = Home::new(2, 2);
    home.say(0, CHAT, "secret");
    let (code, target) = (home.code(0), CHATS.at(home.mesh.id(0)));
    let guess = format!("{}aaaa", &code[..code.len() - 4]);
    assert_eq!(home.ask(2, Request::Link(guess)), Err(Error::WrongCode));
    assert_eq!(home.ask(0, Request::Link(code)), Err(Error::OwnCode));
    for request in [Request::List(None), Request::Code, Request::Delete(CHAT)] {
        let reply = try_ask(&mut home.mesh, 2, target, Message::User(request));
        assert_eq!(reply, Some(Err(Error::NotAllowed)));
    }
    let to = home.mesh.id(2);
    assert_eq!(
        home.error(0, Request::Move(vec![CHAT], to)),
        Some(Error::NotLinked)
    );
    home.heal();
    assert_eq!((home.fact(2, "records"), home.computers(2)), (0, vec![]));
}

#[test]
fn rejects_peer_messages_from_unlinked_member() {
    let mut home = Home::new(19, 2);
    home.say(0, CHAT, "secret");
    home.settle();
    let target = CHATS.at(home.mesh.id(0));
    // Hand-encoded `Sync`, `Delta`, `ReadBack` and `Pull` messages.
    let questions: [&[u8]; 4] = [&[2, 0, 0], &[6, 1, 0], &[7, 1], &[4, 1, 1]];
    for bytes in questions {
        let question = Message::Peer(messages::read_whole(bytes).unwrap());
        let [linked, other] =
            [1, 2].map(|node| try_ask(&mut home.mesh, node, target, question.clone()).unwrap());
        assert!(linked.is_ok(), "{question:?}: {linked:?}");
        assert_eq!(other, Err(Error::NotLinked), "{question:?}");
    }
    // A `Read` of a picture that the chat lacks.
    let read = Message::Peer(messages::read_whole(&[3, 1, 0, 0, 0]).unwrap());
    let [linked, other] = [1, 2].map(|node| try_ask(&mut home.mesh, node, target, read.clone()));
    assert_ne!(linked.unwrap(), Err(Error::NotLinked));
    assert_eq!(other, Some(Err(Error::NotLinked)));
}

#[test]
fn unlinked_computer_neither_receives_nor_leaks_chats() {
    let mut home = Home::new(11, 3);
    home.say(0, CHAT, "before");
    home.settle();
    let laptop = home.mesh.id(2);
    home.ask(1, Request::Unlink(laptop)).unwrap();
    home.settle();
    home.say(0, ChatId(2), "after");
    home.heal();
    assert_eq!(
        (home.computers(0), home.computers(2)),
        (vec![(1, Reach::Online)], vec![])
    );
    assert_eq!((home.fact(2, "records"), home.listed(2).len()), (1, 0));
    home.link(3, 2);
    home.heal();
    assert_eq!(
        (home.computers(3), home.fact(3, "records")),
        (vec![(2, Reach::Online)], 0)
    );

    let me = home.mesh.id(1);
    home.ask(1, Request::Unlink(me)).unwrap();
    home.settle();
    assert_eq!([home.computers(0), home.computers(1)], [[], []]);
    home.link(1, 0);
    assert_eq!(home.listed(1).len(), 2);
}

#[test]
fn removed_computer_stays_unlinked_after_reinvite() {
    let mut builder = Mesh::seed(12).nodes(3);
    builder.steward = true;
    let mut home = Home::of(builder, 3);
    home.ask(0, Request::Copies(true)).unwrap();
    home.say(2, CHAT, "from the laptop");
    home.settle();
    home.mesh.remove(2, &[]);
    home.heal();
    assert_eq!(home.computers(0), [(1, Reach::Online)]);
    home.mesh.kill(2);
    home.mesh.forget(2);
    home.mesh.start(2);
    home.say(0, ChatId(2), "after");
    home.heal();
    assert!(home.mesh.is_active(2, 0));
    assert_eq!(home.computers(1), [(0, Reach::Online)]);
    assert_eq!(home.texts(2), ["from the laptop"]);
    assert_eq!(home.texts(1), ["after", "from the laptop"]);
}

#[test]
fn offline_computer_learns_of_removal_and_reinvite() {
    let mut builder = Mesh::seed(14).nodes(3);
    builder.steward = true;
    let mut home = Home::of(builder, 3);
    home.mesh.run_for(secs(30));
    home.mesh.kill(1);
    home.mesh.remove(2, &[]);
    home.heal();
    home.mesh.kill(2);
    home.mesh.forget(2);
    home.mesh.start(2);
    home.heal();
    home.mesh.start(1);
    home.heal();
    home.say(0, CHAT, "after");
    home.heal();
    assert!(home.mesh.is_active(2, 1));
    assert_eq!(home.computers(1), [(0, Reach::Online)]);
    assert_eq!(home.fact(2, "records"), 0);
}

#[test]
fn new_link_holds_on_a_computer_that_hears_of_it_before_the_removal() {
    for seed in 0..12 {
        let mut builder = Mesh::seed(seed).nodes(3);
        builder.steward = true;
        let mut home = Home::of(builder, 3);
        home.mesh.run_for(secs(30));
        home.mesh.kill(1);
        home.mesh.remove(2, &[]);
        home.heal();
        home.mesh.kill(2);
        home.mesh.forget(2);
        home.mesh.start(2);
        home.heal();
        home.link(0, 2);
        home.mesh.cut(&[1], &[2]);
        home.mesh.start(1);
        home.mesh.run_for(secs(seed % 3 * 10));
        home.heal();
        let both = [(0, Reach::Online), (2, Reach::Online)];
        let mut linked = home.computers(1);
        linked.sort_by_key(|it| it.0);
        assert_eq!(linked, both, "seed {seed}");
    }
}

#[test]
fn can_unlink_computer_after_removal_from_network() {
    let mut builder = Mesh::seed(18).nodes(3);
    builder.steward = true;
    let mut home = Home::of(builder, 3);
    let laptop = home.mesh.id(2);
    home.mesh.remove(2, &[]);
    home.heal();
    assert_eq!(home.ask(0, Request::Unlink(laptop)), Ok(Answer::Done));
    home.heal();
    assert_eq!(home.ask(1, Request::Unlink(laptop)), Err(Error::NotLinked));
    assert_eq!(home.computers(1), [(0, Reach::Online)]);
}

#[test]
fn unlinked_computer_cannot_reuse_code() {
    let mut home = Home::new(15, 1);
    let (code, wrong) = (home.code(0), home.mesh.id(1));
    home.ask(1, Request::Link(code.clone())).unwrap();
    home.ask(0, Request::Unlink(wrong)).unwrap();
    assert_eq!(home.ask(1, Request::Link(code)), Err(Error::WrongCode));
}

#[test]
fn reinvite_ends_link_even_if_peer_missed_removal() {
    let mut builder = Mesh::seed(20).nodes(3);
    builder.steward = true;
    let mut home = Home::of(builder, 1);
    home.link(1, 2);
    home.mesh.run_for(secs(30));
    home.mesh.kill(1);
    home.mesh.remove(2, &[]);
    home.heal();
    home.mesh.kill(2);
    home.mesh.forget(2);
    home.mesh.start(2);
    home.heal();
    // Node 1 sees the reinvited computer before it learns of the removal.
    home.mesh.cut(&[0], &[1]);
    home.mesh.start(1);
    home.mesh.run_for(secs(60));
    assert!(home.mesh.is_active(2, 1));
    home.say(1, CHAT, "after");
    home.heal();
    assert!(home.mesh.is_active(2, 1));
    assert_eq!((home.computers(1), home.fact(2, "records")), (vec![], 0));
}

#[test]
fn removal_from_one_network_keeps_link_without_packet_storm() {
    for seed in 24..32 {
        let mut builder = Mesh::seed(seed).nodes(3);
        (builder.networks, builder.steward) = (vec![vec![0, 2], vec![1, 0, 2]], true);
        let mut home = Home::of(builder, 3);
        home.mesh.remove(2, &[]);
        home.mesh.run_for(secs(10));
        home.mesh.count_packets(2, 0);
        home.mesh.run_for(secs(5));
        let packets = home.mesh.counted_packets(2, 0);
        assert!(packets < 100, "seed {seed}: {packets} packets");
        assert!(!home.mesh.is_active(0, 2));
        assert_eq!(home.computers(0), [(1, Reach::Online), (2, Reach::Online)]);
    }
}

#[test]
fn ticket_under_different_name_ends_link() {
    let mut builder = Mesh::seed(28).nodes(3);
    builder.steward = true;
    let mut home = Home::of(builder, 2);
    // The simulated owner gives kept members a ticket under a different name.
    home.mesh.remove(2, &[1]);
    home.heal();
    assert!(home.mesh.is_active(0, 1));
    assert_eq!([home.computers(0), home.computers(1)], [[], []]);
}

#[test]
fn self_unlink_survives_linking_of_new_computer() {
    for (shows, enters) in [(0, 2), (2, 0)] {
        let mut home = Home::new(21, 2);
        home.mesh.kill(0);
        let old = home.mesh.id(1);
        home.ask(1, Request::Unlink(old)).unwrap();
        home.mesh.kill(1);
        home.mesh.start(0);
        home.heal();
        home.link(shows, enters);
        home.mesh.start(1);
        home.heal();
        assert_eq!(home.computers(0), [(2, Reach::Online)]);
        assert_eq!(home.computers(2), [(0, Reach::Online)]);
    }
}

#[test]
fn concurrent_links_do_not_undo_unlink() {
    let mut home = Home::new(22, 3);
    home.mesh.kill(0);
    for _ in 0..3 {
        home.link(1, 2);
    }
    [1, 2].into_iter().for_each(|it| home.mesh.kill(it));
    home.mesh.start(0);
    home.settle();
    let laptop = home.mesh.id(2);
    home.ask(0, Request::Unlink(laptop)).unwrap();
    [1, 2].into_iter().for_each(|it| home.mesh.start(it));
    home.heal();
    assert_eq!(home.computers(0), [(1, Reach::Online)]);
    assert_eq!(home.computers(1), [(0, Reach::Online)]);
}

#[test]
fn unlink_cascades_to_concurrently_added_computers() {
    let orders: [&[(usize, usize)]; 3] = [
        &[(2, 3), (4, 3)],
        &[(2, 3), (4, 3), (4, 3)],
        &[(4, 3), (2, 3)],
    ];
    for links in orders {
        let mut home = Home::of(Mesh::seed(23).nodes(5), 3);
        home.only(&[0]);
        home.unlink(0, 2);
        home.only(&[1, 2, 3, 4]);
        links
            .iter()
            .for_each(|(shows, enters)| home.link(*shows, *enters));
        home.heal();
        assert_eq!(home.computers(1).len(), 4);
        home.mesh.start(0);
        home.heal();
        home.say(0, CHAT, "after");
        home.heal();
        assert_eq!(home.computers(0), [(1, Reach::Online)], "{links:?}");
        assert_eq!(home.computers(1), [(0, Reach::Online)]);
        assert_eq!([2, 3, 4].map(|it| home.fact(it, "records")), [0; 3]);
    }
}

#[test]
fn unlink_wins_over_concurrent_relink() {
    let mut home = Home::new(29, 3);
    home.only(&[0, 2]);
    home.unlink(0, 2);
    home.link(0, 2);
    home.only(&[1]);
    home.unlink(1, 2);
    home.only(&[0, 1, 2]);
    assert_eq!(home.computers(0), [(1, Reach::Online)]);
    assert_eq!(home.computers(1), [(0, Reach::Online)]);
}

#[test]
fn self_unlink_wins_over_concurrent_link_renewal() {
    let mut home = Home::new(30, 3);
    home.only(&[0, 2]);
    home.link(0, 2);
    home.only(&[1]);
    home.unlink(1, 1);
    home.only(&[0, 1, 2]);
    assert_eq!(home.computers(0), [(2, Reach::Online)]);
    assert_eq!(home.computers(2), [(0, Reach::Online)]);
}

#[test]
fn relinked_computer_can_add_another_while_peer_is_offline() {
    let mut home = Home::new(31, 3);
    home.unlink(0, 2);
    home.only(&[0, 2, 3]);
    home.link(0, 2);
    home.link(2, 3);
    home.only(&[0, 1, 2, 3]);
    assert_eq!([0, 1, 2, 3].map(|it| home.computers(it).len()), [3; 4]);
}

#[test]
fn deletes_made_unaware_of_removal_stay_local() {
    for is_out_of_network in [false, true] {
        let mut builder = Mesh::seed(32).nodes(2);
        builder.steward = true;
        let mut home = Home::of(builder, 2);
        home.ask(0, Request::Copies(true)).unwrap();
        home.say(0, CHAT, "mine");
        home.say(0, ChatId(2), "deleted in time");
        home.settle();
        home.delete(1, ChatId(2));
        if is_out_of_network {
            home.mesh.remove(1, &[]);
            home.heal();
        } else {
            home.only(&[0]);
            home.unlink(0, 1);
            home.only(&[1]);
        }
        home.delete(1, CHAT);
        assert_eq!(home.texts(1), [""; 0]);
        home.mesh.kill(1);
        if is_out_of_network {
            home.mesh.forget(1);
        }
        home.only(&[0, 1]);
        let location = home.ask(1, Request::Locate(ChatId(2)));
        assert_eq!(location, Ok(Answer::Location(Location::Deleted)));
        home.link(0, 1);
        home.heal();
        assert_eq!([0, 1].map(|it| home.texts(it)), [["mine"]; 2]);
    }
}

#[test]
fn relinked_computer_lists_only_remaining_chats() {
    let mut home = Home::new(33, 3);
    home.say(2, CHAT, "deleted");
    home.say(2, ChatId(2), "kept");
    home.settle();
    home.unlink(0, 2);
    home.delete(2, CHAT);
    home.link(0, 2);
    home.heal();
    for node in [0, 1] {
        assert_eq!(Vec::from_iter(home.listed(node).into_keys()), ["kept"]);
    }
    assert_eq!(home.fact(2, "unsettled"), 0);
}

#[test]
fn relinks_through_third_computer_after_self_unlink() {
    let mut home = Home::new(34, 2);
    home.only(&[1, 2]);
    home.unlink(1, 1);
    home.link(1, 2);
    home.only(&[0, 2]);
    home.link(0, 2);
    home.only(&[0, 1]);
    home.only(&[0, 1, 2]);
    assert_eq!([0, 1, 2].map(|it| home.computers(it).len()), [2; 3]);
}

#[test]
fn code_from_linked_computer_takes_precedence() {
    let mut home = Home::new(35, 3);
    home.unlink(0, 2);
    home.link(2, 3);
    home.link(0, 3);
    home.heal();
    assert_eq!(home.computers(1), [(0, Reach::Online), (3, Reach::Online)]);
}

#[test]
fn offline_peer_drops_chat_moved_to_unlinked_computer() {
    let mut home = Home::new(36, 3);
    home.say(0, CHAT, "moved");
    home.settle();
    home.only(&[0, 2]);
    assert_eq!(home.error(2, Request::Pull(vec![CHAT])), None);
    home.settle();
    home.unlink(0, 2);
    home.only(&[0, 1]);
    assert_eq!((home.texts(0).len(), home.listed(1).len()), (0, 0));
}

#[test]
fn offline_delete_then_self_unlink_keeps_other_copies() {
    let mut home = Home::new(37, 2);
    home.ask(0, Request::Copies(true)).unwrap();
    home.say(0, CHAT, "mine");
    home.settle();
    home.only(&[1]);
    home.delete(1, CHAT);
    home.unlink(1, 1);
    home.only(&[0, 1]);
    home.link(0, 1);
    home.heal();
    assert_eq!([0, 1].map(|it| home.texts(it)), [["mine"]; 2]);
}

#[test]
fn unlinked_computer_remembers_synced_deletes() {
    let mut home = Home::new(38, 2);
    home.say(1, CHAT, "secret");
    home.settle();
    home.delete(1, CHAT);
    home.unlink(0, 1);
    assert_eq!(home.computers(1), []);
    let location = home.ask(1, Request::Locate(CHAT));
    assert_eq!(location, Ok(Answer::Location(Location::Deleted)));
}

#[test]
fn relinked_computer_sends_full_list_to_every_peer() {
    let mut home = Home::new(39, 3);
    home.say(2, CHAT, "kept");
    home.settle();
    home.unlink(0, 2);
    let code = home.code(2);
    home.ask(0, Request::Link(code)).unwrap();
    home.only(&[0, 1]);
    assert!(home.listed(0).is_empty(), "it went off before it was asked");
    home.only(&[1, 2]);
    assert_eq!(Vec::from_iter(home.listed(1).into_keys()), ["kept"]);
}

#[test]
fn link_survives_unlinking_of_intermediate_computer() {
    let mut home = Home::new(24, 3);
    let middle = home.mesh.id(1);
    home.ask(0, Request::Unlink(middle)).unwrap();
    home.link(0, 3);
    home.heal();
    assert_eq!(home.computers(3), [(0, Reach::Online), (2, Reach::Online)]);
}

#[test]
fn delete_on_unlinked_computer_does_not_propagate() {
    let mut home = Home::new(25, 2);
    home.ask(0, Request::Copies(true)).unwrap();
    home.say(0, CHAT, "mine");
    home.settle();
    let laptop = home.mesh.id(1);
    home.ask(0, Request::Unlink(laptop)).unwrap();
    home.settle();
    home.ask(1, Request::Delete(CHAT)).unwrap();
    home.settle();
    assert_eq!(home.texts(1), [""; 0]);
    home.link(0, 1);
    home.heal();
    assert_eq!([0, 1].map(|it| home.texts(it)), [["mine"]; 2]);
}

#[test]
fn pre_link_backup_does_not_resurrect_deleted_chat() {
    let mut home = Home::new(26, 2);
    home.say(0, CHAT, "secret");
    let backup = home.disks[0].files().store.folder.clone();
    home.say(0, CHAT, "more");
    home.settle();
    home.ask(0, Request::Delete(CHAT)).unwrap();
    home.settle();
    home.disks[2].files().store.folder = backup;
    home.link(2, 1);
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.texts(it).len()), [0; 3]);
}

#[test]
fn sync_quiesces_between_indirectly_linked_computers() {
    let mut builder = Mesh::seed(27).nodes(3);
    (builder.networks, builder.steward) = (vec![vec![0, 1], vec![1, 2], vec![2, 0]], true);
    let mut home = Home::of(builder, 3);
    home.ask(0, Request::Copies(true)).unwrap();
    home.say(0, CHAT, "one");
    home.settle();
    home.mesh.look_at(2);
    home.mesh.remove(0, &[]);
    home.heal();
    home.heal();
    assert_eq!([0, 1, 2].map(|it| home.computers(it).len()), [1, 2, 1]);
    let before = home.fact(1, "records received");
    home.heal();
    assert_eq!(home.fact(1, "records received"), before);
}
