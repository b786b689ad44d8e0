//! Test models, members and networks.

use messages::splitter::{Costs, Layer, Model, Requirements};
use messages::wire::stage::{Offer, Sample};
use messages::{
    Basis, List, MemberFact, MembersFact, ModelId, Name, NetworkId, NetworkView, NodeId, Rank,
    Sharing, Standing, TicketKey,
};

pub(crate) const FAMILY: NetworkId = NetworkId([1; 32]);
pub(crate) const CLUB: NetworkId = NetworkId([2; 32]);
const GIB: u64 = 1 << 30;

/// A model with forty 1 GiB layers and a row width of two.
pub(crate) fn model(with: &str) -> Model {
    let layer = Layer {
        bytes: GIB,
        active: GIB,
        cell: 8_192,
        ..Layer::default()
    };
    Model {
        id: ModelId([1; 32]),
        name: "big".to_owned(),
        repo: None,
        with: vec![with.to_owned()],
        costs: Costs {
            layers: vec![layer; 40],
            period: 1,
            width: 2,
            ..Costs::default()
        },
        sample: Sample {
            kind: 0,
            width: 2,
            layers: 1,
        },
        requirements: Requirements {
            context: 131_072,
            keeps_context: false,
            slots: 4,
            exact: false,
            snapshots: 0,
        },
        architecture: String::new(),
        plan: None,
        has_served: false,
    }
}

/// An offer of `gibibytes` GiB at a speed of 100 GiB/s.
pub(crate) const fn offer(gibibytes: u64) -> Offer {
    Offer {
        room: gibibytes * GIB,
        is_gpu: false,
        speed: 100 * GIB,
        holdings: messages::wire::stage::Holdings {
            has_model: false,
            fetched: None,
        },
    }
}

/// A connected member with its own invitation.
pub(crate) fn member(id: u8, person: &str, computer: &str) -> MemberFact {
    MemberFact {
        account: Default::default(),
        inviters: Default::default(),
        predecessors: Vec::new(),
        earlier: Vec::new(),
        since: None,
        node: NodeId([id; 32]),
        person: Name::new(person),
        computer: Name::new(computer),
        rank: Rank::Member,
        basis: Basis {
            own: Some(TicketKey([id; 32])),
            ..Basis::default()
        },
        expires: None,
        is_here: true,
    }
}

/// An open network owned by this node, with `others` as members.
pub(crate) fn network(id: NetworkId, others: &[MemberFact]) -> NetworkView {
    let all = [&[member(0, "anna", "pc")], others].concat();
    NetworkView {
        id,
        all: vec![id],
        members: MembersFact {
            members: List::truncated(all),
            ..MembersFact::default()
        },
        standing: Standing {
            is_own: true,
            ..Standing::default()
        },
        sharing: Sharing {
            suspended: messages::Suspended::Nothing,
            budget: messages::Budget::default(),
            gossips: true,
            is_open: true,
            shares_files: true,
        },
    }
}

pub(crate) fn networks(family: &[MemberFact], club: &[MemberFact]) -> [NetworkView; 2] {
    [network(FAMILY, family), network(CLUB, club)]
}
