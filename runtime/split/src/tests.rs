//! The plan by itself, and scenarios of an owner with scripted helpers in virtual time.

mod plan;
mod scenarios;
mod world;

use crate::{Costs, Layer, Wish};
use messages::wire::stage::Offer;

const GIB: u64 = 1 << 30;
const WISH: Wish = Wish {
    context: 131_072,
    keeps_context: false,
    slots: 4,
    exact: false,
};

/// Forty layers of a gibibyte, with rows of two numbers.
fn costs() -> Costs {
    let layer = Layer {
        bytes: GIB,
        active: GIB,
        window: None,
    };
    Costs {
        layers: vec![layer; 40],
        period: 1,
        width: 2,
        cell: 8_192,
        ..Costs::default()
    }
}

/// So many gibibytes, of which it computes a hundred a second.
const fn offer(gibibytes: u64) -> Offer {
    Offer {
        room: gibibytes * GIB,
        is_gpu: false,
        speed: 100 * GIB,
        fetched: None,
    }
}
