//! Which cut is chosen. The tests of the mirror are with the splitter, whose helpers they need.

use crate::{Helper, Planner, Share, Shortage, size};
use messages::Micros;
use messages::splitter::{Costs, Layer, Requirements};
use messages::wire::stage::{Holdings, Offer, Span, Stage};

const GIB: u64 = 1 << 30;
const WANTED: Requirements = Requirements {
    context: 131_072,
    keeps_context: false,
    slots: 4,
    exact: false,
    snapshots: 0,
};

/// Forty layers of a gibibyte, with rows of two numbers.
fn costs() -> Costs {
    let layer = Layer {
        bytes: GIB,
        active: GIB,
        cell: 8_192,
        ..Layer::default()
    };
    Costs {
        layers: vec![layer; 40],
        period: 1,
        width: 2,
        ..Costs::default()
    }
}

/// So many gibibytes, of which it computes a hundred a second.
const fn offer(gibibytes: u64) -> Offer {
    Offer {
        room: gibibytes * GIB,
        is_gpu: false,
        speed: 100 * GIB,
        holdings: Holdings {
            has_model: false,
            fetched: None,
        },
    }
}

/// The helper's layers, and the context.
fn cut(
    costs: &Costs,
    wanted: Requirements,
    owner: Offer,
    helper: Offer,
) -> Result<(u32, u32), Shortage> {
    let only = Helper {
        offer: helper,
        ..Helper::default()
    };
    let (plan, shares) = Planner(costs).plan(wanted, owner, &[only])?;
    assert!(plan.owner <= owner.room && shares[0].bytes <= helper.room);
    Ok((plan.stage.span.layers, plan.stage.context))
}

fn helper(gibibytes: u64) -> Helper {
    Helper {
        offer: offer(gibibytes),
        trip: Micros(500),
    }
}

/// Each helper with its first layer and its end.
fn spans(shares: &[Share]) -> Vec<(usize, u32, u32)> {
    let of = |it: &Share| (it.helper, it.stage.span.first, it.stage.span.end());
    shares.iter().map(of).collect()
}

fn team(owner: u64, helpers: &[Helper]) -> Vec<(usize, u32, u32)> {
    spans(
        &Planner(&costs())
            .plan(WANTED, offer(owner), helpers)
            .unwrap()
            .1,
    )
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
    let Err(Shortage::Helpers(bytes)) = between(24, offer(8)) else {
        panic!("the helper is too small");
    };
    assert_eq!(size(bytes), "17.3 GiB");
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
    let mut has = fast;
    has.holdings.fetched = Some(Span::between(0, 17));
    assert_eq!(cut(&costs(), WANTED, offer(40), has), Ok((17, 32_768)));
    let far = Helper {
        trip: Micros(30_000),
        ..helper(32)
    };
    let plan = Planner(&costs()).plan(WANTED, offer(32), &[far]);
    assert_eq!(plan.unwrap().0.token, Micros(430_000));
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
        layers: vec![
            Layer {
                cell: u64::MAX,
                state: u64::MAX,
                ..Layer::default()
            };
            40
        ],
        width: u32::MAX,
        ..costs()
    };
    let refused = cut(&costs, WANTED, offer(99), offer(99));
    assert_eq!(refused, Err(Shortage::Owner(u64::MAX)));
}

#[test]
fn the_fewest_computers_are_taken_and_of_those_the_fastest() {
    let mut helpers = [16, 16, 16, 16].map(helper);
    assert_eq!(team(16, &helpers).len(), 2);
    helpers[2].offer.speed *= 2;
    helpers[0].trip = Micros(200_000);
    let chosen = Vec::from_iter(team(16, &helpers).iter().map(|it| it.0));
    assert_eq!(chosen, [1, 2]);
    helpers[0].offer.room = 40 * GIB;
    assert_eq!(team(16, &helpers).len(), 1, "however far away it is");
    let seven = team(6, &[helper(6); 9]);
    assert_eq!(
        seven,
        Vec::from_iter((0..7).map(|at| (at as usize, at * 5, at * 5 + 5)))
    );
    let too_many = Planner(&costs()).plan(WANTED, offer(5), &[helper(5); 10]);
    assert!(matches!(too_many, Err(Shortage::Helpers(_))));
}

#[test]
fn helpers_keep_the_stages_that_they_have_and_a_new_one_fills_the_gap() {
    let holding = |first, end| {
        let mut it = helper(12);
        it.offer.holdings.fetched = Some(Span::between(first, end));
        it
    };
    let stage = Stage {
        span: Span::between(0, 30),
        context: 2_048,
        slots: 1,
        ..Stage::default()
    };
    let cover = |helpers: &[Helper], may_fetch| {
        Planner(&costs())
            .cover(stage, helpers, 7, may_fetch)
            .map(|it| spans(&it))
    };
    let (first, last) = (holding(0, 11), holding(19, 30));
    let expected = Some(vec![(2, 0, 11), (1, 11, 19), (0, 19, 30)]);
    assert_eq!(cover(&[last, helper(12), first], true), expected);
    assert_eq!(cover(&[last, helper(12), first], false), None);
    assert_eq!(
        cover(&[last, holding(11, 19), first, helper(40)], false),
        expected
    );
}

#[test]
fn snapshots_are_kept_where_they_cost_no_context_and_excluded_sizes_are_avoided() {
    let mut costs = costs();
    costs.layers.iter_mut().for_each(|it| it.state = GIB / 32);
    let wanted = Requirements {
        snapshots: 3,
        ..WANTED
    };
    let plan = |costs: &Costs, room| {
        let (plan, _) = Planner(costs)
            .plan(wanted, offer(room), &[helper(room)])
            .unwrap();
        (
            plan.stage.span.layers,
            plan.stage.context,
            plan.stage.snapshots,
        )
    };
    assert_eq!(
        [plan(&costs, 36), plan(&costs, 32)],
        [(20, 32_768, 3), (20, 32_768, 0)]
    );
    costs.excluded_sizes = vec![20, 21];
    assert!([18, 22].contains(&plan(&costs, 40).0));
}

#[test]
fn main_memory_is_planned_for_a_piece_of_text_unless_a_whole_batch_can_come() {
    let mut costs = costs();
    costs.widest = 1 << 20;
    let stage = |exact| Stage {
        span: Span::between(0, 0),
        context: 2_048,
        slots: 4,
        exact,
        ..Stage::default()
    };
    // Each token takes three copies of the widest place, which is 12 MiB.
    let tokens = |costs: &Costs, exact| Planner(costs).helper(stage(exact), false) / (12 << 20);
    assert_eq!([tokens(&costs, false), tokens(&costs, true)], [294, 515]);
    costs.projector = 1;
    assert_eq!(tokens(&costs, false), 515);
}
