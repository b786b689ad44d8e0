//! Random changes to every setting that affects an actor. A test checks that none is missing.

use super::calm::Theme;
use super::episodes::FILES;
use super::plan::{of, one_of};
use crate::event::NodeIndex;
use crate::mesh::settings::Choice;
use crate::scenario::file::fault::Fault;
use crate::scenario::values::{Span, Who};
use crate::{Mesh, secs};
use kernel::Entropy;
use messages::Accepting;

/// The number of settings.
pub(super) const KINDS: u64 = 29;
/// One setting each for the lender, gossip store, access and roster. None disables serving.
pub(super) const PROBES: [u64; 4] = [11, 17, 19, 23];
/// API key names.
pub(super) const KEYS: [&str; 2] = ["editor", "script"];

/// Draws a new value for setting number `kind`. Most values leave the node serving.
pub(super) fn draw(mesh: &Mesh, draw: &mut Entropy, at: NodeIndex, kind: u64) -> Fault {
    let (node, on, is_strict) = (Who::Node(at), of(draw, 500), of(draw, 400));
    let limit = is_strict.then_some(mesh.stored_requests(at) + 1 + draw.below(4));
    let to = match kind {
        0 if is_strict => return Fault::Pause(node),
        0 => return Fault::Resume(node),
        1 => {
            return Fault::Limit {
                node,
                requests: limit,
            };
        }
        2 => {
            return Fault::AtOnce {
                node,
                requests: one_of(draw, &[None, Some(1), Some(4)]),
            };
        }
        3 => return Fault::Wakeable { node, on },
        4 => return Fault::LocalSearch { node, on },
        5 => {
            return Fault::LendMemory {
                node,
                gib: if is_strict { 0 } else { 6 },
            };
        }
        6 if is_strict => {
            return Fault::Accepting {
                node,
                is: one_of(draw, &[Accepting::Busy, Accepting::Limited]),
            };
        }
        6 => {
            return Fault::Accepting {
                node,
                is: Accepting::Available,
            };
        }
        7 => {
            return Fault::Share {
                node,
                on: !is_strict,
            };
        }
        8 => return Fault::Standby { node, on },
        9 => {
            return Fault::Input {
                node,
                ago: Span(secs(if is_strict { 0 } else { 600 })),
            };
        }
        10 => Choice::WhenIdle(on),
        11 => Choice::Key {
            name: one_of(draw, &KEYS).to_owned(),
            on: on || of(draw, 500),
            requests: if is_strict { 1 + draw.below(8) } else { 0 },
            tokens: one_of(draw, &[0, 0, 0, 0, 0, 40, 500]),
        },
        12 => Choice::ProxyKeys(on),
        13 => Choice::PersonLimit(limit.unwrap_or(0)),
        14 => Choice::ShareFiles(on),
        15 if is_strict => Choice::SharedPrefill(on),
        15 => Choice::Auto(on),
        16 => Choice::TrustsAll(on),
        17 => Choice::OwnPrompts(on),
        _ => draw_further(mesh, draw, at, kind),
    };
    Fault::Set { node, to }
}

/// Draws a value for an access, library or roster setting.
fn draw_further(mesh: &Mesh, draw: &mut Entropy, at: NodeIndex, kind: u64) -> Choice {
    let (on, number) = (of(draw, 500), draw.below(3));
    let phones = mesh.world.nodes[at].disk.access.visitors.phones.iter();
    let phone = one_of(draw, &Vec::from_iter(phones.map(|it| it.id)));
    match (kind, draw.below(4)) {
        (18, _) => Choice::Guests(number),
        (19, _) => Choice::Browser { number, on },
        (20, 0 | 1) => Choice::NewPhone,
        (20, 2) => Choice::Manages(phone),
        (20, _) => Choice::RemovePhone(if on { phone } else { 0 }),
        (21, _) => Choice::KeepLoaded {
            model: one_of(draw, &FILES).0.to_owned(),
            secs: one_of(draw, &[0, 0, 1, 30, 3_600]),
        },
        (22, _) => Choice::IdleUnload(one_of(draw, &[0, 1, 10, 60])),
        (23, _) => Choice::NetworkName(format!("home {number}")),
        (25, 0) => Choice::PersonalKey(one_of(draw, &KEYS).to_owned()),
        (25 | 26, odds) => Choice::Entry(on || odds > 1),
        (28, odds) => Choice::DiskBudget(10 * odds),
        (27, odds) => Choice::NetworkKey {
            number,
            on: odds > 0,
            requests: 0,
        },
        (_, 0 | 1) => Choice::MembersInvite(on),
        (..) => Choice::Relay(number),
    }
}

/// The numbers of the settings that affect a theme.
pub(super) const fn of_theme(theme: Theme) -> &'static [u64] {
    match theme {
        Theme::Answers | Theme::Queues | Theme::Lending => &[0, 1, 2, 6, 9, 10, 11, 13],
        Theme::Waking => &[0, 3, 6, 9, 10],
        Theme::Conversations => &[0, 2, 8],
        Theme::Records | Theme::Members => &[7, 15, 16, 17, 23, 24],
        Theme::Addresses => &[4],
        Theme::Models => &[6, 14, 21, 22],
        Theme::Split => &[0, 5, 6],
        Theme::Apps => &[7, 11, 12, 18, 19, 20, 25, 26, 27, 27],
    }
}

/// Creates a group with the next node as its helper.
pub(super) fn first_group(mesh: &Mesh, at: NodeIndex) -> Fault {
    let to = Choice::Group(vec![(at + 1) % mesh.world.nodes.len()]);
    let node = Who::Node(at);
    Fault::Set { node, to }
}

/// Returns the changes that re-enable serving, sharing and helping on a node.
pub(super) fn reopening(mesh: &Mesh, at: NodeIndex) -> Vec<Fault> {
    let (rules, node) = (mesh.rules(at), || Who::Node(at));
    let (ago, is, to) = (
        Span(secs(600)),
        Accepting::Available,
        Choice::PersonLimit(0),
    );
    let changes = [
        (rules.is_paused, Fault::Resume(node())),
        (rules.when_idle, Fault::Input { node: node(), ago }),
        (
            rules.at_once.is_some(),
            Fault::AtOnce {
                node: node(),
                requests: None,
            },
        ),
        (
            rules.everybody.requests_per_day.is_some(),
            Fault::Limit {
                node: node(),
                requests: None,
            },
        ),
        (!rules.persons.is_empty(), Fault::Set { node: node(), to }),
        (
            mesh.accepting(at) != is,
            Fault::Accepting { node: node(), is },
        ),
        (
            !mesh.gossips(at),
            Fault::Share {
                node: node(),
                on: true,
            },
        ),
        (
            mesh.is_chosen_helper(at),
            Fault::LendMemory {
                node: node(),
                gib: 6,
            },
        ),
        (
            mesh.has_group(at) && mesh.chosen_helpers(at).is_empty(),
            first_group(mesh, at),
        ),
    ];
    let needed = changes.into_iter().filter(|(is_needed, _)| *is_needed);
    needed.map(|(_, fault)| fault).collect()
}
