//! Every setting that reaches an actor. A test fails if one is left out.

use super::plan::{of, one_of};
use crate::event::NodeIndex;
use crate::mesh::settings::Choice;
use crate::scenario::file::fault::Fault;
use crate::scenario::values::{Span, Who};
use crate::{Mesh, secs};
use kernel::Entropy;
use messages::Accepting;

/// How many there are.
pub(super) const KINDS: u64 = 19;

/// A new value for the setting with this number. Most values let the node serve.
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
            name: one_of(draw, &["editor", "script"]).to_owned(),
            on,
        },
        12 => Choice::ProxyKeys(on),
        13 => Choice::PersonLimit(limit.unwrap_or(0)),
        14 => Choice::ShareFiles(on),
        15 => Choice::Auto(on),
        16 => Choice::TrustsAll(on),
        17 => Choice::OwnPrompts(on),
        _ => Choice::Guests(draw.below(3)),
    };
    Fault::Set { node, to }
}
