//! Session lifecycle: start, monitoring, resync and release.

use super::*;
use messages::limits::HANDSHAKES_MAX;

/// The links sent to sessions.
fn links(bench: &Fixture) -> Vec<u64> {
    let sent = &bench.sent;
    kernel::told!(sent, Message::Session(_, _, peer_session::Input::Link { link, .. }) => link.0)
        .collect()
}

#[test]
fn session_seed_contains_link_and_own_credential() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(link_up(PEER, 7));
    let (network, peer) = (network(), node(PEER));
    let seed = messages::Seed::Session(peer_session::Seed {
        network,
        me: node(ME),
        boot: 1,
        peer,
        proof: credential(ME).into(),
        link: LinkId(7),
        dialled: false,
        has_actors: false,
    });
    let child = kernel::Child::new(Address::Session(network, peer), seed);
    assert!(bench.sent.contains(&Effect::Start(child.into())));
}

#[test]
fn defers_new_link_while_session_is_ending() {
    let mut bench = Fixture::with(&[PEER]);
    bench.tell(ended(PEER, LOST));
    assert_eq!(bench.tell(link_up(PEER, 8)), []);
    let steps = bench.tell(link_up(PEER, 9));
    assert_eq!(steps, [Close], "the older of two is closed");
    bench.sent.clear();
    let steps = bench.session_down(PEER, Exit::Normal);
    assert_eq!(steps, [StartChild, TellLink, TellServes, TellLoad, Watch]);
    assert_eq!(links(&bench), [9]);
}

#[test]
fn resends_links_to_restarted_session() {
    let mut bench = Fixture::with(&[PEER]);
    for link in 10..14 {
        bench.tell(link_up(PEER, link));
    }
    bench.sent.clear();
    assert!(bench.session_down(PEER, Exit::Killed).ends_with(&[Watch]));
    assert_eq!(links(&bench), [11, 12, 13], "the last three");
    assert_eq!(bench.on.actor.neighbours.sessions().counts().active, 0);
    bench.tell(active(PEER));
    assert_eq!(bench.on.actor.neighbours.sessions().counts().active, 1);
}

#[test]
fn reserves_handshake_slots_for_members() {
    let mut bench = Fixture::new(seed(ME));
    bench.tell(introduced(OWNER, (200..216).map(|peer| advert(peer, 1))));
    let begins =
        |bench: &mut Fixture, peer| bench.tell(link_up(peer, 1)).starts_with(&[StartChild]);
    let unauthenticated = (10..70).filter(|peer| begins(&mut bench, *peer)).count();
    assert_eq!(unauthenticated, HANDSHAKES_MAX * 3 / 4);
    assert!((200..216).all(|member| begins(&mut bench, member)));
    let steps = bench.tell(link_up(OWNER, 1));
    assert_eq!(steps, [Close], "there is no room for anybody");
    let refused = 60 - HANDSHAKES_MAX * 3 / 4 + 1;
    let shown = format!("{refused}; the last: too many handshakes at once");
    let shown = ("refused for lack of room", shown);
    assert!(bench.on.actor.view().facts.contains(&shown));
    // A handshake slot is freed when a session becomes active or ends.
    bench.tell(active(10));
    assert!(begins(&mut bench, 70));
    bench.tell(ended(11, LOST));
    assert!(begins(&mut bench, 71));
}

#[test]
fn adopts_sessions_from_earlier_incarnation() {
    let mut bench = Fixture::loading(seed(ME));
    bench.tell(judge(PEER, credential(PEER)));
    assert_eq!(bench.tell(active(PEER)), []);
    bench.tell(Input::Loaded(Vec::new()));
    assert_eq!(bench.tell(judge(PEER, credential(PEER))), [Admit]);
    assert_eq!(bench.on.actor.neighbours.sessions().counts().active, 1);
    bench.tell(ended(4, LOST));
    assert_eq!(bench.session_down(4, Exit::NoActor), []);
    assert!(!bench.on.actor.neighbours.sessions().contains(node(4)));
}

#[test]
fn verdict_includes_denial_reason() {
    let mut bench = Fixture::new(seed(ME));
    let end = WALL + Micros::from_secs(60);
    let short = join(&ticket(101, Some(end)), node(PEER));
    let until = Some(end);
    assert_eq!(bench.verdict(PEER, short.clone()), Verdict::Admit { until });
    bench.on.pass(Micros::from_secs(60));
    assert_eq!(bench.verdict(PEER, short), Verdict::Deny(Deny::Expired));
    assert_eq!(bench.verdict(PEER, credential(4)), UNFIT);
    let own = bench.verdict(ME, credential(ME));
    assert_eq!(own, UNFIT, "this node is not its own peer");
    bench.tell(revoked(4, 100));
    bench.commit(true);
    assert_eq!(bench.verdict(PEER, credential(PEER)), REVOKED);
    assert_eq!(bench.verdict(OWNER, credential(OWNER)), ADMITTED);
}
