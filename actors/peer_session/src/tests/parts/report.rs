use super::ms;
use crate::handshake::Phase;
use crate::report::{Advertised, Report, Status};
use crate::tests::{NETWORK, PEER, introduction};
use messages::router::{Contact, PeerState};
use messages::{Accepting, List, Micros, NetworkId};

fn state(contact: Contact, in_flight: u32) -> PeerState {
    PeerState {
        network: NETWORK,
        peer: PEER,
        contact,
        models: List::new(),
        withheld: Vec::new(),
        paces: List::new(),
        accepting: Accepting::Available,
        load: Default::default(),
        in_flight,
        rtt: Micros(0),
    }
}

#[test]
fn throttles_router_reports_except_contact_changes() {
    let (mut report, peer) = (Report::default(), Advertised::default());
    assert_eq!(
        report.for_router(ms(0), state(Contact::Silent, 0), &peer, false),
        None
    );
    for (millis, contact, jobs, is_told) in [
        (0, Contact::Fresh, 0, true),
        (99, Contact::Fresh, 1, false),
        (100, Contact::Fresh, 1, true),
        (101, Contact::Quiet, 1, true),
        (900, Contact::Quiet, 1, false),
    ] {
        let told = report.for_router(ms(millis), state(contact, jobs), &peer, true);
        assert_eq!(
            told,
            is_told.then(|| state(contact, jobs).into()),
            "{millis}"
        );
    }
}

#[test]
fn resends_to_busy_router_after_hold() {
    let (mut report, peer) = (Report::default(), Advertised::default());
    report.resync_router(Some(ms(200)));
    report.resync_router(None);
    let told =
        [199, 200].map(|at| report.for_router(ms(at), state(Contact::Fresh, 0), &peer, true));
    assert_eq!(told.map(|state| state.is_some()), [false, true]);
}

#[test]
fn shows_model_only_after_reporting_it_to_router() {
    let (mut report, mut peer) = (Report::default(), Advertised::default());
    let status = Status {
        is_introduced: false,
        phase: Phase::Active,
        fresh: true,
        path: Default::default(),
        streams: 0,
        dropped: 0,
    };
    peer.on_own_record(NetworkId([0; 32]), &introduction(PEER, &["m"]));
    assert_eq!(peer.own_record(), None);
    peer.on_own_record(NETWORK, &introduction(PEER, &["m"]));
    let shown = |report: &mut Report| report.fact(ms(0), status, &peer).map(|it| it.models.len());
    assert_eq!((shown(&mut report), shown(&mut report)), (Some(0), None));
    let routed = report.for_router(ms(0), state(Contact::Fresh, 0), &peer, true);
    assert_eq!(routed.map(|state| state.models.len()), Some(1));
    assert_eq!(shown(&mut report), Some(1));
}
