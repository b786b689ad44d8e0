//! Tests of a household network, with its own owner key, under partitions.

use super::{answered, ask, finish};
use crate::node::HOUSEHOLD_SECRET;
use crate::{Mesh, State, secs};
use lending::{Change, Limit};
use messages::ports::control::Answer;
use messages::request_proxy::Failure;
use messages::roster::{AdminRequest, Contact, Input, Offer, Seed};
use messages::{
    Counted, Credential, Label, List, Message, Neighbourhood, QueryId, Ticket, network_of,
};

mod links;
mod network_wide;

const ANNA: usize = 0;
const BEN: usize = 1;
const DORA: usize = 2;
const CARLAS_LAPTOP: usize = 3;
const CARLAS_DESKTOP: usize = 4;
const EMIL: usize = 5;

/// Builds a mesh in which Anna and Ben have the model. Only Anna's computer is started.
fn begun(seed: u64) -> Mesh {
    built(Mesh::seed(seed))
}

fn built(builder: crate::builder::MeshBuilder) -> Mesh {
    let all = Vec::from_iter(ANNA..=EMIL);
    let builder = builder.nodes(all.len()).engines(&[ANNA, BEN]);
    let mut mesh = builder.absent(&all).untraced().build();
    mesh.hear_reasons();
    let credential = membership::founder(&HOUSEHOLD_SECRET, mesh.id(ANNA), "anna");
    start(&mut mesh, ANNA, credential, None);
    mesh
}

fn start(mesh: &mut Mesh, node: usize, credential: Credential, contact: Option<Contact>) {
    let owner = credential.by_owner().unwrap().grant.grant.owner;
    mesh.network = network_of(owner, "");
    let seed = Seed {
        network: mesh.network,
        me: mesh.id(node),
        boot: 0,
        owner,
        label: Label::default(),
        name: Label::default(),
        credential,
        contacts: Vec::from_iter(contact),
        relays: List::new(),
        neighbourhood: Neighbourhood::DEFAULT,
        nostr: None,
        revokes_unknown: false,
        has_actors: false,
        computer: format!("computer-{node}").as_str().into(),
    };
    mesh.household.insert(node, seed);
    mesh.start(node);
    mesh.run_for(secs(3));
}

fn join(mesh: &mut Mesh, node: usize, ticket: &Ticket) {
    let contact = Contact {
        node: ticket.issuer,
        addrs: ticket.addrs.clone(),
    };
    let credential = membership::join(ticket, mesh.id(node));
    start(mesh, node, credential, Some(contact));
}

fn command(mesh: &mut Mesh, node: usize, request: AdminRequest) -> Answer {
    let printed = |mesh: &Mesh| {
        mesh.world.nodes[node]
            .reasons
            .as_ref()
            .unwrap()
            .printed
            .clone()
    };
    let (before, query) = (printed(mesh).len(), QueryId(1));
    let input = Input::Admin { query, request };
    mesh.tell(node, Message::Roster(mesh.network, input));
    assert!(mesh.run_until(secs(5), |mesh| printed(mesh).len() > before));
    printed(mesh).remove(before)
}

fn invite(mesh: &mut Mesh, node: usize, person: &str, offer: Offer) -> Option<Ticket> {
    let request = AdminRequest::Invite {
        holder: None,
        person: person.into(),
        expires: None,
        offer,
    };
    let Answer::Ticket(text) = command(mesh, node, request) else {
        return None;
    };
    Some(Ticket::parse(&text).unwrap())
}

/// Creates an invitation on `host` and joins `node` with it.
fn let_in(mesh: &mut Mesh, host: usize, person: &str, node: usize) -> Ticket {
    let ticket = invite(mesh, host, person, Offer::Usual).unwrap();
    join(mesh, node, &ticket);
    ticket
}

fn remove(mesh: &mut Mesh, node: usize, ticket: &Ticket) {
    let request = AdminRequest::TicketRevoke {
        ticket: ticket.key(),
    };
    assert_eq!(command(mesh, node, request), Answer::Done);
}

fn pause(mesh: &mut Mesh, node: usize, is_paused: bool) {
    mesh.pause(node, is_paused);
    mesh.run_for(secs(2));
}

/// Completes a request from this node and returns the provider that served it.
#[track_caller]
fn server_of(mesh: &mut Mesh, node: usize) -> usize {
    let server = answered(mesh, node, 7).served_by;
    server.and_then(|it| mesh.index(it)).unwrap()
}

#[track_caller]
fn failure_of(mesh: &mut Mesh, node: usize) -> Failure {
    let client = ask(mesh, node, 7);
    let state = finish(mesh, client).state;
    let State::Failed(why) = state else {
        panic!("node {node} is served: {state:?}")
    };
    why
}

/// Heals the partition and waits for both sides to reconnect.
fn heal(mesh: &mut Mesh) {
    mesh.heal();
    mesh.run_for(secs(120));
}

#[test]
fn guest_cannot_invite_until_it_connects_to_the_owner() {
    for seed in 0..4 {
        let mut mesh = begun(seed);
        let_in(&mut mesh, ANNA, "ben", BEN);
        mesh.cut(&[ANNA], &[BEN, DORA]);
        let_in(&mut mesh, BEN, "dora", DORA);
        assert_eq!(server_of(&mut mesh, DORA), BEN);
        assert!(invite(&mut mesh, DORA, "emil", Offer::Usual).is_none());
        heal(&mut mesh);
        pause(&mut mesh, BEN, true);
        assert_eq!(server_of(&mut mesh, DORA), ANNA);

        // Dora's permission to invite must survive a restart.
        mesh.kill(ANNA);
        mesh.kill(DORA);
        mesh.start(DORA);
        mesh.run_for(secs(30));
        pause(&mut mesh, BEN, false);
        let_in(&mut mesh, DORA, "emil", EMIL);
        mesh.run_for(secs(10));
        assert_eq!(server_of(&mut mesh, EMIL), BEN);
        assert_eq!(mesh.crashes(), Vec::<String>::new());
    }
}

#[test]
fn each_provider_enforces_person_limit_separately() {
    let mut mesh = begun(1);
    let_in(&mut mesh, ANNA, "ben", BEN);
    let_in(&mut mesh, ANNA, "carla", CARLAS_LAPTOP);
    let_in(&mut mesh, ANNA, "Carla", CARLAS_DESKTOP);
    let_in(&mut mesh, ANNA, "dora", DORA);
    let limit = Limit {
        requests_per_day: Some(1),
        tokens_per_day: None,
    };
    for node in [ANNA, BEN] {
        mesh.change_rules(node, vec![Change::Person("carla".into(), Some(limit))]);
    }
    mesh.cut(&[BEN], &[CARLAS_LAPTOP, CARLAS_DESKTOP]);
    mesh.run_for(secs(30));
    assert_eq!(server_of(&mut mesh, CARLAS_LAPTOP), ANNA);
    heal(&mut mesh);
    assert_eq!(server_of(&mut mesh, CARLAS_DESKTOP), BEN);
    let Failure::Limited(limit) = failure_of(&mut mesh, CARLAS_LAPTOP) else {
        panic!("another failure")
    };
    assert_eq!((limit.counted, limit.most), (Counted::Requests, 1));
    server_of(&mut mesh, DORA);
}

#[test]
fn pause_hands_over_only_if_another_provider_accepts() {
    for (seed, is_limited) in (0..6).zip([false, true].into_iter().cycle()) {
        let mut mesh = begun(seed);
        let_in(&mut mesh, ANNA, "ben", BEN);
        let_in(&mut mesh, ANNA, "dora", DORA);
        mesh.limit(BEN, is_limited.then_some(0));
        pause(&mut mesh, BEN, true);
        let client = mesh.ask(DORA, crate::Ask::new(7).max_tokens(2_000));
        mesh.run_for(secs(1));
        pause(&mut mesh, BEN, false);
        pause(&mut mesh, ANNA, true);
        let answer = finish(&mut mesh, client);
        super::check_text(&answer, 7, 2_000);
        mesh.run_for(secs(6));
        let counted = !mesh.world.nodes[BEN].disk.lending.usage.is_empty();
        assert_eq!(counted, !is_limited, "whether the answer moved");
        assert_eq!(mesh.crashes(), Vec::<String>::new());
    }
}

#[test]
fn limit_error_mentions_paused_provider() {
    let mut mesh = begun(1);
    let_in(&mut mesh, ANNA, "ben", BEN);
    pause(&mut mesh, BEN, true);
    mesh.limit(ANNA, Some(0));
    mesh.run_for(secs(1));
    let_in(&mut mesh, ANNA, "dora", DORA);
    let failure = failure_of(&mut mesh, DORA);
    assert!(matches!(failure, Failure::LimitedOrPaused(_)), "{failure}");
}

#[test]
fn when_idle_lending_follows_idle_probe() {
    let mut mesh = begun(1);
    let_in(&mut mesh, ANNA, "dora", DORA);
    mesh.change_rules(ANNA, vec![Change::WhenIdle(true)]);
    for (since_input, is_served) in [(None, false), (Some(600), true), (Some(5), false)] {
        let boot = mesh.world.nodes[ANNA].boot.as_mut().unwrap();
        boot.drivers.lending.sample.since_input = since_input.map(secs);
        assert!(mesh.kill_actor(ANNA, messages::Address::IdleProbe));
        mesh.run_for(secs(5));
        let client = ask(&mut mesh, DORA, 7);
        let state = finish(&mut mesh, client).state;
        assert_eq!(matches!(state, State::Finished { .. }), is_served);
    }
}

#[test]
fn co_owner_can_invite_and_remove_while_owner_is_down() {
    for seed in 0..4 {
        let mut mesh = begun(seed);
        let_in(&mut mesh, ANNA, "ben", BEN);
        let laptop = let_in(&mut mesh, ANNA, "carla", CARLAS_LAPTOP);
        let_in(&mut mesh, ANNA, "carla", CARLAS_DESKTOP);
        let ticket = invite(&mut mesh, ANNA, "ben", Offer::CoOwner).unwrap();
        let (peer, ticket) = (mesh.id(BEN), ticket.to_string());
        let renew = AdminRequest::Renew { peer, ticket };
        assert_eq!(command(&mut mesh, ANNA, renew), Answer::Done);
        mesh.run_for(secs(3));
        mesh.kill(ANNA);

        mesh.cut(&[BEN], &[CARLAS_LAPTOP, CARLAS_DESKTOP]);
        remove(&mut mesh, BEN, &laptop);
        let_in(&mut mesh, BEN, "dora", DORA);
        heal(&mut mesh);
        assert_eq!(server_of(&mut mesh, CARLAS_DESKTOP), BEN);
        failure_of(&mut mesh, CARLAS_LAPTOP);
        assert!(invite(&mut mesh, DORA, "emil", Offer::Usual).is_some());
        assert_eq!(mesh.crashes(), Vec::<String>::new());
    }
}

#[test]
fn removing_guest_during_partition_revokes_successor() {
    for seed in 0..4 {
        let mut mesh = begun(seed);
        let_in(&mut mesh, ANNA, "ben", BEN);
        let dora = let_in(&mut mesh, BEN, "dora", DORA);
        mesh.run_for(secs(10));
        let_in(&mut mesh, DORA, "emil", EMIL);
        mesh.cut(&[BEN], &[ANNA, DORA, EMIL]);
        remove(&mut mesh, BEN, &dora);
        mesh.run_for(secs(30));
        assert_eq!(server_of(&mut mesh, EMIL), ANNA);
        heal(&mut mesh);
        for node in [DORA, EMIL] {
            failure_of(&mut mesh, node);
        }
        assert_eq!(mesh.crashes(), Vec::<String>::new());
    }
}
