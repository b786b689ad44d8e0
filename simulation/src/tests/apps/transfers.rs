//! Tests of file transfers from node 1 to node 0.

use super::{User, fact, try_ask};
use crate::tests::met;
use crate::{MemoryFiles, Mesh, millis, secs};
use actor::files::Key;
use messages::Address;
use transfers::{Answer, Error, Message, OFFERS_PER_SENDER_MAX, Request, Row, State};
use transfers::{TRANSFERS, TransferId, Transfers};

const PATH: &str = "/photos/holiday.zip";
const RECEIVED: &str = "received/holiday.zip";

struct Pair {
    mesh: Mesh,
    files: MemoryFiles,
    content: Vec<u8>,
}

impl Pair {
    fn new(seed: u64, bytes: usize) -> Self {
        Self::among(3, seed, bytes)
    }

    fn among(nodes: usize, seed: u64, bytes: usize) -> Self {
        let (mut builder, files) = (Mesh::seed(seed).nodes(nodes), MemoryFiles::default());
        builder.steward = true;
        for node in 0..nodes {
            for it in [
                Transfers::registration(),
                files.driver(node),
                User::<Transfers>::registration(),
            ] {
                builder = builder.actor([node], it);
            }
        }
        let (mesh, content) = (met(builder), Vec::from_iter((0..=250).cycle().take(bytes)));
        files.write(&mesh, 1, PATH, &content);
        Self {
            mesh,
            files,
            content,
        }
    }

    fn ask(&mut self, node: usize, request: Request) -> Result<Answer, Error> {
        let to = TRANSFERS.at(self.mesh.id(node));
        try_ask(&mut self.mesh, node, to, Message::User(request)).unwrap()
    }

    fn rows(&self, node: usize) -> Vec<Row> {
        self.mesh.actor(node, TRANSFERS).unwrap().rows()
    }

    /// Sends 40 offers from a node and returns how many were admitted.
    fn flood(&mut self, from: usize, first: u64) -> usize {
        let to = TRANSFERS.at(self.mesh.id(0));
        let offers = (first..first + 40).map(|number| Message::Offer {
            key: Key([number; 4]),
            name: "../../.profile".to_owned(),
            bytes: u64::MAX,
        });
        let replies = offers.map(|it| try_ask(&mut self.mesh, from, to, it).unwrap());
        replies.filter(Result::is_ok).count()
    }

    /// Offers the file and returns the sender's transfer id.
    fn send(&mut self) -> TransferId {
        let request = Request::Send(PATH.to_owned(), self.mesh.id(0));
        let Ok(Answer::Started(id)) = self.ask(1, request) else {
            panic!()
        };
        self.mesh.run_for(millis(100));
        id
    }

    fn accept(&mut self) {
        let id = self.rows(0)[0].id;
        assert_eq!(self.ask(0, Request::Accept(id)), Ok(Answer::Done));
    }

    fn begin(&mut self) -> TransferId {
        let id = self.send();
        self.accept();
        self.mesh.run_for(secs(1));
        assert!(self.files.copied(0).0 > 0);
        id
    }

    /// Asserts that nothing is left behind, and returns the receiver's and sender's final states.
    #[track_caller]
    fn ends(&mut self) -> [State; 2] {
        self.mesh.run_for(secs(90));
        assert_eq!(
            (self.files.copied(0).0, self.files.shared_with(1)),
            (0, vec![])
        );
        [0, 1].map(|node| self.rows(node)[0].state.clone())
    }

    #[track_caller]
    fn has_arrived_once(&mut self) {
        assert_eq!(self.ends(), [State::Done, State::Done]);
        assert!(self.files.files(0) == [(RECEIVED.to_owned(), self.content.clone())].into());
        assert_eq!(
            self.files.copied(0).1,
            self.content.len(),
            "nothing is copied twice"
        );
    }
}

#[test]
fn transfers_nothing_until_receiver_accepts() {
    let mut pair = Pair::new(1, 10_000);
    pair.send();
    pair.mesh.run_for(secs(600));
    let offer = pair.rows(0).remove(0);
    assert_eq!(
        (&*offer.name, offer.bytes, offer.peer),
        ("holiday.zip", 10_000, pair.mesh.id(1))
    );
    assert_eq!(fact(&pair.mesh, 0, TRANSFERS, "bytes saved"), 0);
    assert_eq!(
        (
            pair.files.copied(0),
            pair.files.shared_with(1),
            pair.rows(2)
        ),
        ((0, 0), vec![], vec![])
    );
    let (to, accept) = (
        TRANSFERS.at(pair.mesh.id(0)),
        Message::User(Request::Accept(offer.id)),
    );
    assert_eq!(
        try_ask(&mut pair.mesh, 1, to, accept),
        Some(Err(Error::NotAllowed))
    );
    pair.accept();
    pair.has_arrived_once();
    assert_eq!(pair.rows(0)[0].path.as_deref(), Some(RECEIVED));
    pair.mesh.assert_clean();
}

#[test]
fn offer_waits_for_receiver_and_expires_without_sender() {
    let mut pair = Pair::new(2, 0);
    pair.mesh.kill(0);
    pair.send();
    pair.mesh.run_for(secs(60));
    assert!(pair.rows(1)[0].obstacle.is_some());
    pair.mesh.start(0);
    pair.mesh.run_for(secs(30));
    assert_eq!(pair.rows(0).len(), 1);
    pair.mesh.kill(1);
    pair.mesh.run_for(secs(30));
    assert_eq!(pair.rows(0), []);
    pair.mesh.start(1);
    pair.mesh.run_for(secs(30));
    pair.accept();
    pair.has_arrived_once();
}

#[test]
fn transfer_resumes_after_both_sides_restart() {
    let mut pair = Pair::new(3, 200_000);
    pair.begin();
    for node in [1, 0] {
        let before = pair.files.copied(0).0;
        assert!(
            pair.mesh
                .run_until(secs(90), |_| pair.files.copied(0).0 > before + 5_000)
        );
        pair.mesh.kill(node);
        pair.mesh.run_for(secs(30));
        pair.mesh.start(node);
    }
    pair.has_arrived_once();
}

#[test]
fn crash_at_any_step_never_loses_or_duplicates_file() {
    for (victim, is_node) in [(0, true), (1, true), (0, false), (1, false)] {
        for effects in 0..70 {
            let mut pair = Pair::new(effects, 1_500);
            pair.send();
            pair.accept();
            let actor = Some(Address::App(TRANSFERS.untyped()));
            match is_node {
                true => pair.mesh.kill_after_effects(victim, effects),
                false => pair.mesh.kill_actor_after_effects(victim, effects, actor),
            }
            pair.mesh.run_for(secs(1));
            pair.mesh.disarm();
            pair.mesh.start(victim);
            pair.has_arrived_once();
        }
    }
}

#[test]
fn cancel_from_either_side_cleans_up() {
    let mut pair = Pair::new(4, 200_000);
    pair.send();
    let id = pair.rows(0)[0].id;
    pair.ask(0, Request::Cancel(id)).unwrap();
    pair.mesh.kill(0);
    pair.mesh.start(0);
    assert_eq!(pair.ends(), [State::Declined, State::Declined]);
    assert_eq!(pair.ask(0, Request::Accept(id)), Err(Error::Ended));

    let withdrawn = pair.send();
    pair.ask(1, Request::Cancel(withdrawn)).unwrap();
    pair.mesh.run_for(secs(1));
    assert_eq!(pair.rows(0).len(), 1);
    for node in [0, 1] {
        pair.begin();
        let id = pair.rows(node)[0].id;
        pair.ask(node, Request::Cancel(id)).unwrap();
        assert_eq!(pair.ends(), [State::Cancelled, State::Cancelled]);
    }
    assert!(pair.files.files(0).is_empty());
}

#[test]
fn fails_on_both_sides_if_file_changes_mid_transfer() {
    let mut pair = Pair::new(5, 200_000);
    pair.begin();
    pair.files.write(&pair.mesh, 1, PATH, &pair.content);
    for state in pair.ends() {
        assert!(
            matches!(&state, State::Failed(why) if why.contains("changed")),
            "{state:?}"
        );
    }
}

#[test]
fn waits_ten_minutes_for_missing_file() {
    let mut pair = Pair::new(23, 200_000);
    pair.begin();
    pair.mesh.kill(1);
    pair.files.rename(1, PATH, "/unmounted");
    pair.mesh.start(1);
    pair.mesh.run_for(secs(300));
    for node in [0, 1] {
        assert_eq!(
            pair.rows(node)[0].obstacle,
            Some(Error::Missing.to_string())
        );
    }
    pair.files.rename(1, "/unmounted", PATH);
    pair.has_arrived_once();

    pair.begin();
    pair.files.rename(1, PATH, "/moved");
    pair.mesh.run_for(secs(600));
    for state in pair.ends() {
        assert!(
            matches!(&state, State::Failed(why) if why.contains("moved")),
            "{state:?}"
        );
    }
}

#[test]
fn old_declined_offers_do_not_count_after_restart() {
    let mut pair = Pair::new(24, 10);
    pair.flood(2, 0);
    for row in pair.rows(0) {
        pair.ask(0, Request::Cancel(row.id)).unwrap();
    }
    pair.mesh.run_for(secs(600));
    pair.mesh.kill(0);
    pair.mesh.start(0);
    pair.mesh.run_for(secs(30));
    assert_eq!(pair.flood(2, 100), OFFERS_PER_SENDER_MAX);
}

#[test]
fn member_removal_aborts_transfer() {
    let mut pair = Pair::new(6, 2_000_000);
    pair.begin();
    pair.mesh.remove(1, &[]);
    pair.mesh.run_for(secs(2));
    assert_eq!(pair.files.copied(0).0, 0);
    for state in pair.ends() {
        assert!(
            matches!(&state, State::Failed(why) if why.contains("network")),
            "{state:?}"
        );
    }
}

#[test]
fn per_sender_offer_limit_does_not_block_others() {
    let mut pair = Pair::new(7, 10);
    assert_eq!(pair.flood(2, 0), OFFERS_PER_SENDER_MAX);
    for row in pair.rows(0) {
        assert_eq!(row.name, "profile");
        pair.ask(0, Request::Cancel(row.id)).unwrap();
    }
    assert_eq!(pair.flood(2, 100), 0, "declined offers still count");
    pair.mesh.run_for(secs(2));
    pair.send();
    pair.accept();
    pair.has_arrived_once();
}

#[test]
fn old_transfer_stays_listed_after_many_newer_ones() {
    let mut pair = Pair::new(20, 10);
    let first = pair.send();
    for _ in 0..70 {
        pair.mesh.run_for(secs(1));
        pair.send();
        pair.accept();
        pair.mesh.run_for(secs(3));
    }
    let oldest = pair.rows(0).pop().unwrap();
    assert_eq!(pair.ask(0, Request::Accept(oldest.id)), Ok(Answer::Done));
    pair.mesh.run_for(secs(10));
    for (node, id) in [(0, oldest.id), (1, first)] {
        let row = pair.rows(node).into_iter().find(|it| it.id == id);
        assert_eq!(row.map(|it| it.state), Some(State::Done));
    }
}

#[test]
fn limits_total_offers_across_senders() {
    let mut pair = Pair::among(10, 21, 10);
    let taken = Vec::from_iter((1..10).map(|from| pair.flood(from, 0)));
    assert_eq!(taken, [&[OFFERS_PER_SENDER_MAX; 8][..], &[0]].concat());
}

#[test]
fn unanswered_offer_fails_after_two_weeks() {
    let mut pair = Pair::new(22, 10);
    pair.mesh.kill(0);
    pair.send();
    let mut after = |days: i64| {
        pair.mesh.jump_clock(1, days * 86_400_000_000);
        pair.mesh.run_for(secs(60));
        pair.rows(1).remove(0).state
    };
    assert_eq!(after(13), State::Offered);
    assert!(matches!(after(2), State::Failed(why) if why.contains("14 days")));
}
