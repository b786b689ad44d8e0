//! Model selection for `auto` requests.

use super::{NETWORK, Rig, advert, gone, load, local, peer, peer_via, query};
use messages::router::{Auto, NoRoute, PeerState, Query, Turn};
use messages::{Lineage, List, MediaKind, ModelAdvert, ModelId, NetworkId};

const COMMUNITY: NetworkId = NetworkId([8; 32]);

/// A model with `billions` billion parameters. That number is also its digest.
fn model(name: &str, billions: u8, context: u32) -> ModelAdvert {
    let mut advert = advert(name, billions, "a");
    advert.context = context;
    advert.details.parameters = u64::from(billions) * 1_000_000_000;
    advert
}

fn auto() -> Query {
    let networks = vec![NETWORK];
    Query {
        auto: Some(Auto {
            networks,
            has_tools: false,
        }),
        ..query(1, "auto")
    }
}

fn of_community(n: u8, models: &[ModelAdvert]) -> PeerState {
    PeerState {
        network: COMMUNITY,
        ..peer(n, models)
    }
}

#[track_caller]
fn name_for(rig: &mut Rig, query: Query) -> String {
    rig.route(query).unwrap().advert.name.to_string()
}

#[test]
fn picks_largest_capable_model() {
    let mut rig = Rig::routing();
    let (mut seeing, mut calling) = (model("seeing", 2, 4_096), model("calling", 4, 4_096));
    seeing.lineage = seeing.lineage.seeing(true);
    calling.details.calls_tools = true;
    let mut hearing = model("hearing", 99, 4_096);
    hearing.lineage = Lineage::new("whisper", Lineage::TRANSCRIPTION);
    rig.tell(local(0, &[seeing, model("long", 3, 65_536)], load(0, 0)));
    rig.report(peer(1, &[calling, model("large", 30, 4_096), hearing]));
    assert_eq!(name_for(&mut rig, auto()), "large");
    let mut with_tools = auto();
    with_tools.auto.as_mut().unwrap().has_tools = true;
    assert_eq!(name_for(&mut rig, with_tools), "calling");
    let media = Some(MediaKind::Picture);
    assert_eq!(name_for(&mut rig, Query { media, ..auto() }), "seeing");
    // If no context is long enough, the model with the longest one rejects the request.
    for prompt in [4_000, 100_000] {
        assert_eq!(name_for(&mut rig, Query { prompt, ..auto() }), "long");
    }
}

#[test]
fn conversation_keeps_its_model_while_available() {
    let turn = |n: u64| Query {
        turn: Turn {
            before: n.checked_sub(1),
            this: Some(n),
        },
        ..auto()
    };
    let mut rig = Rig::routing();
    rig.report(peer(1, &[model("small", 2, 4_096)]));
    assert_eq!(name_for(&mut rig, turn(0)), "small");
    rig.report(peer(2, &[model("large", 30, 4_096)]));
    assert_eq!(name_for(&mut rig, turn(1)), "small");
    assert_eq!(name_for(&mut rig, auto()), "large");
    let refused = Query {
        exclude: List::truncated([peer_via(1)]),
        ..turn(2)
    };
    assert_eq!(rig.route(refused), Err(NoRoute::NoneLeft), "it waits");
    rig.tell(gone(1));
    assert_eq!(name_for(&mut rig, turn(2)), "large");
}

#[test]
fn never_fails_over_to_unselected_network() {
    let mut rig = Rig::routing();
    let shared = model("shared", 2, 4_096);
    let offered = [model("auto", 70, 4_096), shared.clone()];
    rig.report(of_community(9, &offered));
    assert_eq!(rig.route(auto()), Err(NoRoute::UnknownModel));
    rig.report(peer(1, &[shared]));
    assert_eq!(rig.route(auto()).unwrap().via, peer_via(1));
    let resumed = Query {
        pinned: Some(ModelId([2; 32])),
        exclude: List::truncated([peer_via(1)]),
        ..auto()
    };
    assert_eq!(rig.route(resumed), Err(NoRoute::NoneLeft));
}

#[test]
fn only_local_model_can_be_named_auto() {
    let mut rig = Rig::routing();
    rig.report(peer(
        1,
        &[model("auto", 1, 4_096), model("large", 30, 4_096)],
    ));
    assert_eq!(name_for(&mut rig, auto()), "large");
    rig.tell(local(0, &[model("auto", 2, 4_096)], load(0, 0)));
    assert_eq!(name_for(&mut rig, auto()), "auto");
}

#[test]
fn infers_size_from_name_without_details() {
    let mut rig = Rig::routing();
    rig.report(peer(1, &[model("known", 4, 4_096)]));
    for (n, name, wins) in [(5, "gemma3:1b", false), (6, "Qwen3.6-35B-A3B-Q4_K_M", true)] {
        rig.report(peer(n, &[advert(name, n, "a")]));
        assert_eq!(name_for(&mut rig, auto()) == name, wins, "{name}");
    }
}
