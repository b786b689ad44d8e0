//! Which cut is chosen. The tests of the mirror are with the splitter, whose helpers they need.

use crate::{Planner, Shortage, size};
use messages::Micros;
use messages::splitter::{Costs, Layer, Requirements};
use messages::wire::stage::Offer;

const GIB: u64 = 1 << 30;
const WANTED: Requirements = Requirements {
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

/// The helper's layers, and the context.
fn cut(
    costs: &Costs,
    wanted: Requirements,
    owner: Offer,
    helper: Offer,
) -> Result<(u32, u32), Shortage> {
    let plan = Planner(costs).plan(wanted, owner, helper, Micros::ZERO)?;
    assert!(plan.owner <= owner.room && plan.helper <= helper.room);
    Ok((plan.stage.layers, plan.stage.context))
}

#[test]
fn the_longest_context_that_fits_is_taken_unless_the_user_has_chosen_one() {
    let between = |owner, helper| cut(&costs(), WANTED, offer(owner), offer(helper));
    assert_eq!(between(32, 32), Ok((20, 32_768)));
    assert_eq!(between(24, 24), Ok((20, 16_384)));
    assert_eq!(between(11, 31), Ok((30, 4_096)));
    let wanted = Requirements {
        keeps_context: true,
        ..WANTED
    };
    assert!(cut(&costs(), wanted, offer(32), offer(32)).is_err());
    assert_eq!(
        cut(&costs(), wanted, offer(41), offer(41)),
        Ok((20, 131_072))
    );
}

#[test]
fn a_refusal_says_who_lacks_memory_and_what_would_be_enough() {
    let between = |owner, helper| cut(&costs(), WANTED, offer(owner), helper);
    let Err(Shortage::Helper(bytes)) = between(24, offer(8)) else {
        panic!("the helper is too small");
    };
    assert_eq!(size(bytes), "17.4 GiB");
    assert_eq!([1_050 << 20, 2 << 30].map(size), ["1.03 GiB", "2.0 GiB"]);
    let with = |room| between(24, Offer { room, ..offer(0) }).is_ok();
    assert!(with(bytes) && !with(bytes - 1));
    assert!(matches!(between(1, offer(99)), Err(Shortage::Owner(bytes)) if bytes > GIB));
}

#[test]
fn the_faster_computer_gets_more_and_a_file_is_not_fetched_twice() {
    let fast = Offer {
        speed: 1_000 * GIB,
        ..offer(40)
    };
    assert_eq!(cut(&costs(), WANTED, offer(40), fast), Ok((30, 32_768)));
    assert_eq!(cut(&costs(), WANTED, fast, offer(40)), Ok((10, 32_768)));
    let fetched = Some(17);
    let has = Offer { fetched, ..fast };
    assert_eq!(cut(&costs(), WANTED, offer(40), has), Ok((17, 32_768)));
    let plan = Planner(&costs()).plan(WANTED, offer(32), offer(32), Micros(30_000));
    assert_eq!(plan.unwrap().token, Micros(430_000));
}

#[test]
fn a_cut_keeps_the_pattern_of_layers_and_a_window_takes_less() {
    let mut costs = Costs {
        period: 6,
        ..costs()
    };
    assert_eq!(cut(&costs, WANTED, offer(32), offer(32)), Ok((18, 32_768)));
    assert_eq!(cut(&costs, WANTED, offer(24), offer(24)), Ok((18, 8_192)));
    for layer in &mut costs.layers {
        layer.window = Some(128);
    }
    assert_eq!(cut(&costs, WANTED, offer(24), offer(24)), Ok((18, 32_768)));
}

#[test]
fn the_numbers_of_a_header_may_be_anything() {
    let costs = Costs {
        widest: u64::MAX,
        vocabulary: u64::MAX,
        cell: u64::MAX,
        width: u32::MAX,
        ..costs()
    };
    let refused = cut(&costs, WANTED, offer(99), offer(99));
    assert_eq!(refused, Err(Shortage::Owner(u64::MAX)));
}
