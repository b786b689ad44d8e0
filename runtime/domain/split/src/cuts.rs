//! Divides a range of layers among computers whose order is given.

use crate::memory::{Sizes, sum};
use messages::wire::stage::{Offer, Span};

/// A computer's place in a chain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seat {
    /// Its index among the helpers; `None` for the owner.
    pub(crate) helper: Option<usize>,
    pub(crate) offer: Offer,
    /// Bytes that it takes besides its layers.
    pub(crate) overhead: u64,
    /// Microseconds that it adds to each token besides its layers.
    pub(crate) delay: u64,
    /// The only layers that it may get.
    pub(crate) pinned: Option<Span>,
}

/// The layers of each seat.
#[derive(Clone, Debug)]
pub(crate) struct Division {
    pub(crate) spans: Vec<Span>,
    /// Microseconds for a token.
    pub(crate) time: u64,
}

/// How the layers before a cut are divided best.
#[derive(Clone, Copy)]
struct Best {
    time: u64,
    /// The index of the cut before.
    from: usize,
}

/// The fastest division in which each seat gets a layer.
pub(crate) fn fastest(sizes: &Sizes<'_>, range: Span, seats: &[Seat]) -> Option<Division> {
    within(sizes, range, seats, WHOLE)
}

/// Of the divisions that are about as fast as this one, that which leaves the fullest computer the
/// most room. Equal computers get equal stages, so none of them holds up a prompt.
pub(crate) fn balanced(
    sizes: &Sizes<'_>,
    range: Span,
    seats: &[Seat],
    fastest: Division,
) -> Division {
    let slowest = sum([fastest.time, fastest.time / ABOUT]);
    let (mut best, mut too_little, mut enough) = (fastest, 0, WHOLE);
    while enough - too_little > 1 {
        let share = too_little.midpoint(enough);
        match within(sizes, range, seats, share).filter(|it| it.time <= slowest) {
            Some(division) => (best, enough) = (division, share),
            None => too_little = share,
        }
    }
    best
}

/// The fastest division that takes at most this share of each seat's room.
fn within(sizes: &Sizes<'_>, range: Span, seats: &[Seat], share: u64) -> Option<Division> {
    let room = |seat: &Seat| {
        let room = u128::from(seat.offer.room) * u128::from(share) / u128::from(WHOLE);
        u64::try_from(room).ok()?.checked_sub(seat.overhead)
    };
    let rooms: Vec<u64> = seats.iter().map(room).collect::<Option<_>>()?;
    if sum(rooms.iter().copied()) < sizes.layers(range) {
        return None;
    }
    let period = sizes.costs.period.max(1) as usize;
    let cuts = (range.first..range.end()).step_by(period);
    let cuts = Vec::from_iter(cuts.chain([range.end()]));
    // For the first 0, 1, 2, … seats, and for each cut.
    let mut table = vec![vec![None::<Best>; cuts.len()]; seats.len() + 1];
    table[0][0] = Some(Best { time: 0, from: 0 });
    for (at, (seat, room)) in seats.iter().zip(rooms).enumerate() {
        for from in 0..cuts.len() {
            let Some(before) = table[at][from] else {
                continue;
            };
            let spans = (from + 1..cuts.len()).map(|to| (to, Span::between(cuts[from], cuts[to])));
            let fitting = spans.take_while(|(_, span)| sizes.layers(*span) <= room);
            for (to, span) in fitting.filter(|(_, span)| takes(sizes, seat, *span)) {
                let own = time(sizes.active(span), seat.offer.speed);
                let time = sum([before.time, own, seat.delay]);
                if table[at + 1][to].is_none_or(|best| time < best.time) {
                    table[at + 1][to] = Some(Best { time, from });
                }
            }
        }
    }
    let (mut to, mut spans) = (cuts.len() - 1, Vec::new());
    let time = table[seats.len()][to]?.time;
    for row in table[1..].iter().rev() {
        let from = row[to]?.from;
        spans.insert(0, Span::between(cuts[from], cuts[to]));
        to = from;
    }
    Some(Division { spans, time })
}

fn takes(sizes: &Sizes<'_>, seat: &Seat, span: Span) -> bool {
    seat.pinned.is_none_or(|pinned| pinned == span)
        && !sizes.costs.excluded_sizes.contains(&span.layers)
}

/// Microseconds for so many bytes of weights.
pub(crate) fn time(bytes: u64, speed: u64) -> u64 {
    let micros = u128::from(bytes) * 1_000_000 / u128::from(speed.max(1));
    u64::try_from(micros).unwrap_or(u64::MAX)
}

/// All of a computer's room, as a share.
const WHOLE: u64 = 4_096;
/// Plans are about as fast if they differ by this part: so much do two measurements.
pub(crate) const ABOUT: u64 = 10;
