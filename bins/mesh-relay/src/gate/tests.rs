use super::*;
use ed25519_dalek::{Signer as _, SigningKey};
use messages::{
    Grant, Kind, Label, List, Record, RecordClass, Right, Signature, SignedGrant, Stamp, Ticket,
};

pub(crate) const SECRET: [u8; 16] = [9; 16];
const NOW: Wall = Wall(1_000);

fn key(of: u8) -> SigningKey {
    SigningKey::from_bytes(&[of; 32])
}

pub(crate) fn node(of: u8) -> NodeId {
    NodeId(key(of).verifying_key().to_bytes())
}

fn sign(by: u8, bytes: &[u8]) -> Signature {
    Signature::from_bytes(&key(by).sign(bytes).to_bytes())
}

fn ticket_key(number: u8) -> TicketKey {
    TicketKey(node(number).0)
}

pub(crate) fn ticket(owner: u8, number: u8, expires: Option<Wall>) -> Ticket {
    let grant = Grant {
        owner: node(owner),
        label: Label::default(),
        ticket: ticket_key(number),
        name: Label::default(),
        issued: Wall(1),
        expires,
    };
    let signature = sign(owner, &grant.signing_bytes());
    Ticket {
        grant: SignedGrant { grant, signature },
        secret: [number; 32],
        issuer: node(owner),
        addrs: List::new(),
        right: Right::Member,
        relays: List::new(),
    }
}

/// A node's credential in the network of an owner.
pub(crate) fn member(owner: u8, number: u8, of: u8, expires: Option<Wall>) -> (NodeId, Credential) {
    let ticket = ticket(owner, number, expires);
    (node(of), membership::join(&ticket, node(of)))
}

pub(crate) fn owner(of: u8) -> (NodeId, Credential) {
    let label = Label::default();
    (node(of), Credential::Owner { label })
}

pub(crate) fn pass(secret: Option<[u8; 16]>, member: (NodeId, Credential)) -> Pass {
    Pass {
        secret,
        members: List::truncated([(member.0, member.1.into())]),
        revocations: List::new(),
    }
}

fn withdrawn(owner: u8, number: u8, by: u8) -> Pass {
    let record = Record {
        network: network_of(node(owner), ""),
        class: RecordClass::Public,
        kind: Kind::REVOCATION,
        author: node(owner),
        id: Label::truncated(&ticket_key(number).to_string()),
        stamp: Stamp(1),
        value: Some(Vec::new().into()),
    };
    let signature = sign(by, &record.signing_bytes());
    Pass {
        revocations: List::truncated([SignedRecord::new(record, signature)]),
        ..Pass::default()
    }
}

/// A relay to which the first node has brought its network.
fn gate() -> Gate {
    let mut gate = Gate::new(SECRET, Networks::default());
    assert!(gate.read(&pass(Some(SECRET), owner(1)), NOW).changed);
    gate
}

#[test]
fn only_the_secret_brings_a_network() {
    let mut gate = Gate::new(SECRET, Networks::default());
    for wrong in [None, Some([8; 16])] {
        assert_eq!(gate.read(&pass(wrong, owner(1)), NOW), Read::default());
        assert!(!gate.serves(node(1), NOW));
    }
    assert!(gate.read(&pass(Some(SECRET), owner(1)), NOW).changed);
    assert!(gate.serves(node(1), NOW));
    assert!(!gate.read(&pass(Some(SECRET), owner(1)), NOW).changed);
}

#[test]
fn members_of_a_known_network_are_served_and_nobody_else() {
    let mut gate = gate();
    gate.read(&pass(None, member(1, 100, 2, None)), NOW);
    assert!(gate.serves(node(2), NOW));
    gate.read(&pass(None, member(3, 100, 4, None)), NOW);
    assert!(!gate.serves(node(4), NOW), "of an unknown network");
    let (_, stolen) = member(1, 100, 2, None);
    gate.read(&pass(None, (node(5), stolen)), NOW);
    assert!(!gate.serves(node(5), NOW), "with another one's proof");
}

#[test]
fn whose_ticket_is_revoked_is_cut_and_stays_out() {
    let mut gate = gate();
    gate.read(&pass(None, member(1, 100, 2, None)), NOW);
    gate.read(&pass(None, member(1, 101, 3, None)), NOW);
    assert_eq!(
        gate.read(&withdrawn(1, 100, 4), NOW),
        Read::default(),
        "it is forged"
    );
    let read = gate.read(&withdrawn(1, 100, 1), NOW);
    assert_eq!((read.changed, read.cut), (true, vec![node(2)]));
    assert_eq!(
        gate.read(&withdrawn(1, 100, 1), NOW),
        Read::default(),
        "it is known"
    );
    let read = gate.read(&pass(None, member(1, 100, 2, None)), NOW);
    assert_eq!(read.denied, [(node(2), NotServed::Denied(Deny::Revoked))]);
    assert!(!gate.serves(node(2), NOW) && gate.serves(node(3), NOW));

    let stored = postcard::to_stdvec(&gate.networks).unwrap();
    let mut next = Gate::new(SECRET, postcard::from_bytes(&stored).unwrap());
    next.read(&pass(None, member(1, 100, 2, None)), NOW);
    next.read(&pass(None, member(1, 101, 3, None)), NOW);
    assert!(!next.serves(node(2), NOW) && next.serves(node(3), NOW));
}

#[test]
fn an_owner_revokes_no_ticket_of_another_network() {
    let mut gate = gate();
    gate.read(&pass(Some(SECRET), owner(3)), NOW);
    let revoked =
        |gate: &Gate| [1, 3].map(|of| gate.has_revoked(&ticket(of, 100, None).grant.grant));
    gate.read(&withdrawn(3, 100, 3), NOW);
    assert_eq!(revoked(&gate), [false, true]);
    gate.read(&withdrawn(1, 100, 1), NOW);
    assert_eq!(revoked(&gate), [true, true]);
}

#[test]
fn networks_are_stored_in_the_form_of_the_first_release() {
    type Stored = BTreeMap<NetworkId, (NodeId, BTreeMap<TicketKey, SignedRecord>)>;
    let mut gate = gate();
    gate.read(&withdrawn(1, 100, 1), NOW);
    let bytes = postcard::to_stdvec(&gate.networks).unwrap();
    let stored: Stored = postcard::from_bytes(&bytes).unwrap();
    let revoked: usize = stored.values().map(|(_, revoked)| revoked.len()).sum();
    assert_eq!((revoked, postcard::to_stdvec(&stored).unwrap()), (1, bytes));
}

#[test]
fn who_has_another_proof_stays() {
    let mut gate = gate();
    gate.read(&pass(Some(SECRET), owner(3)), NOW);
    gate.read(&pass(None, member(1, 100, 2, None)), NOW);
    gate.read(&pass(None, member(3, 101, 2, None)), NOW);
    assert_eq!(gate.read(&withdrawn(1, 100, 1), NOW).cut, []);
    assert_eq!(gate.read(&withdrawn(3, 101, 3), NOW).cut, [node(2)]);
}

#[test]
fn a_membership_ends_at_its_time_unless_it_was_renewed() {
    let mut gate = gate();
    gate.read(&pass(None, member(1, 100, 2, Some(Wall(2_000)))), NOW);
    gate.read(&pass(None, member(1, 100, 3, Some(Wall(2_000)))), NOW);
    gate.read(&pass(None, member(1, 101, 3, Some(Wall(3_000)))), NOW);
    for of in [2, 3] {
        gate.enter(node(of), NOW).unwrap();
    }
    assert_eq!(gate.expire(NOW), []);
    assert!(!gate.serves(node(2), Wall(2_000)));
    assert_eq!(gate.expire(Wall(2_000)), [node(2)]);
    assert!(gate.serves(node(3), Wall(2_000)));
}

#[test]
fn a_node_has_a_few_connections_and_its_proof_outlasts_them() {
    let mut gate = gate();
    assert!(gate.enter(node(2), NOW).is_err());
    gate.read(&pass(None, member(1, 100, 2, None)), NOW);
    for _ in 0..CONNECTIONS_MAX {
        gate.enter(node(2), NOW).unwrap();
    }
    assert_eq!(gate.enter(node(2), NOW), Err(NotServed::ConnectedTooOften));
    for left in (0..CONNECTIONS_MAX).rev() {
        gate.leave(node(2));
        assert_eq!(gate.connected() == 1, left > 0);
    }
    // Its proof outlasts its connections, but not a revocation.
    assert!(gate.serves(node(2), NOW));
    gate.read(&withdrawn(1, 100, 1), NOW);
    assert!(gate.enter(node(2), NOW).is_err());
    gate.leave(node(2));
}

#[test]
fn proofs_of_nodes_that_never_come_take_no_place() {
    let mut gate = gate();
    gate.read(&pass(None, member(1, 100, 2, None)), NOW);
    gate.enter(node(2), NOW).unwrap();
    let (_, proof) = member(1, 100, 2, None);
    for n in 0..NODES_MAX as u64 {
        let mut id = [0; 32];
        id[..8].copy_from_slice(&n.to_le_bytes());
        let network = network_of(node(1), "");
        let proofs = gate.proofs.entry(NodeId(id)).or_default();
        proofs.insert(network, proof.clone());
    }
    gate.read(&pass(None, member(1, 100, 3, None)), NOW);
    assert_eq!(gate.proofs.len(), 2);
    assert!(gate.serves(node(2), NOW) && gate.serves(node(3), NOW));
}

#[test]
fn a_member_that_offers_a_code_is_met_there() {
    let digits = || messages::Label::truncated("48");
    let offer = |(node, credential): (_, Credential)| Meeting::Offer {
        digits: digits(),
        node,
        proof: credential.into(),
    };
    let mut gate = gate();
    let seek = || Meeting::Seek { digits: digits() };
    // The proofs are of an unknown network, of another node, and with a revoked ticket.
    let (_, stolen) = member(1, 100, 2, None);
    gate.read(&withdrawn(1, 101, 1), NOW);
    for wrong in [
        member(3, 100, 4, None),
        (node(5), stolen),
        member(1, 101, 6, None),
    ] {
        assert_eq!(
            gate.meet(node(9), offer(wrong), NOW),
            Err(NotServed::NoMember)
        );
    }
    let why = gate.meet(node(9), seek(), NOW).unwrap_err();
    assert_eq!(why, NotServed::NoSuchCode);
    assert!(Meeting::read_found(&why.to_string()).is_empty(), "{why}");
    assert_eq!(gate.enter(node(9), NOW), Err(NotServed::NoMember));

    let answer = gate.meet(node(8), offer(member(1, 100, 2, None)), NOW);
    assert_eq!(answer, Ok(Some(Pass::read_at(NOW))));
    let answer = gate.meet(node(9), seek(), NOW).unwrap().unwrap();
    assert_eq!(Meeting::read_found(&answer)[..], [node(2)]);
    assert_eq!(
        gate.meet(node(9), seek(), NOW),
        Ok(None),
        "it comes to meet the member"
    );
    assert!(gate.expire(NOW).is_empty(), "it may stay for a moment");
    assert_eq!(gate.expire(Wall(NOW.0 + 60_000_000)), [node(9)]);
}

#[test]
fn refused_nodes_have_a_line_an_hour_with_the_reason() {
    let mut gate = gate();
    assert_eq!(gate.refusals(NOW), None);
    for of in [2, 3] {
        let why = gate.enter(node(of), NOW).unwrap_err();
        gate.refused(node(of), why);
    }
    let (last, no_member) = (node(3).short(), NotServed::NoMember);
    let line = format!("connections refused: 2; the last one, of {last}: {no_member}");
    assert_eq!(gate.refusals(NOW), Some(line));
    gate.refused(node(4), no_member);
    let hour = Micros::from_secs(3_600);
    assert_eq!(gate.refusals(NOW + (hour - Micros(1))), None);
    let line = gate.refusals(NOW + hour).unwrap();
    assert!(line.contains("refused: 1; "), "{line}");
}

#[test]
fn closed_link_serves_only_those_who_joined_in_time() {
    let mut link = ticket(1, 100, None);
    link.grant.grant.name = messages::Mark::InvitedUntil(1).name("ben");
    link.grant.signature = sign(1, &link.grant.grant.signing_bytes());
    let late = Wall(1_000_000);
    let shown = |of| pass(None, (node(of), membership::join(&link, node(of))));
    let mut gate = gate();
    assert_eq!(gate.read(&shown(2), NOW).denied, []);
    gate.enter(node(2), NOW).unwrap();
    gate.leave(node(2));
    assert_eq!(gate.read(&shown(2), late).denied, []);
    assert_eq!(
        gate.read(&shown(3), late).denied,
        [(node(3), NotServed::Denied(Deny::Expired))]
    );

    let (holder, mut proof) = shown(3).members[0].clone();
    let bytes = proof
        .credential
        .countersigned_bytes(link.grant.grant.network(), holder);
    proof.countersignatures = List::truncated([messages::Countersignature {
        signer: node(1),
        credential: owner(1).1,
        signature: sign(1, &bytes),
    }]);
    let members = List::truncated([(holder, proof)]);
    gate.read(
        &Pass {
            members,
            ..Pass::default()
        },
        late,
    );
    assert!(gate.serves(node(3), late));
}

#[test]
fn guest_of_a_closed_link_is_served_once_its_host_is_known() {
    let mut link = ticket(1, 100, None);
    link.grant.grant.name = messages::Mark::InvitedUntil(1).name("ben");
    link.grant.signature = sign(1, &link.grant.grant.controller_bytes());
    link.right = Right::Controller;
    let host = membership::join(&link, node(2));
    let mut invitation = ticket(1, 101, None);
    invitation.grant.signature = sign(2, &invitation.grant.grant.guest_bytes(link.key()));
    let (controller, by) = (node(2), host.joined().unwrap().clone());
    invitation.right = Right::Delegated(messages::Delegate { controller, by }.into());
    let guest = pass(None, (node(3), membership::join(&invitation, node(3))));

    let (mut gate, late) = (gate(), Wall(1_000_000));
    let denied = gate.read(&guest, late).denied;
    assert_eq!(denied, [(node(3), NotServed::NoHost)]);
    gate.read(&pass(None, (controller, host)), NOW);
    assert_eq!(gate.read(&guest, late).denied, []);
}
