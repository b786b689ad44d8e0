//! The ruling lines on a page, which mark table cell boundaries.

use hayro_interpret::kurbo::{Affine, Line};

/// Lines within this many points are merged, since each cell may draw its own border.
const MERGE_DISTANCE: f64 = 3.5;

/// An axis-aligned line: its position, start and end.
#[derive(Clone, Copy, Debug)]
struct Rule {
    at: f64,
    from: f64,
    to: f64,
}

/// Both lists are sorted by `at`.
#[derive(Debug, Default)]
pub(super) struct Rules {
    vertical: Vec<Rule>,
    horizontal: Vec<Rule>,
}

impl Rules {
    pub(super) fn new(lines: &[Line], turn: Affine) -> Self {
        let mut all = Self::default();
        for Line { p0: a, p1: b } in lines.iter().map(|it| turn * *it) {
            let rule = |at, a: f64, b: f64| Rule {
                at,
                from: a.min(b),
                to: a.max(b),
            };
            if (a.x - b.x).abs() < 1.0 {
                all.vertical.push(rule(a.x, a.y, b.y));
            } else if (a.y - b.y).abs() < 1.0 {
                all.horizontal.push(rule(a.y, a.x, b.x));
            }
        }
        for rules in [&mut all.vertical, &mut all.horizontal] {
            rules.sort_by(|a, b| a.at.total_cmp(&b.at));
        }
        all
    }

    /// Whether a vertical line crosses `y` within the given x range.
    pub(super) fn has_wall(&self, y: f64, between: (f64, f64)) -> bool {
        crossing(&self.vertical, y, between).next().is_some()
    }

    /// Whether a horizontal line crosses `x` within the given y range.
    pub(super) fn has_floor(&self, x: f64, between: (f64, f64)) -> bool {
        crossing(&self.horizontal, x, between).next().is_some()
    }

    /// The x positions of the cell borders at `y`. Empty for a plain box around text.
    pub(super) fn walls(&self, y: f64) -> Vec<f64> {
        let mut all = Vec::from_iter(crossing(&self.vertical, y, (f64::MIN, f64::MAX)));
        all.dedup_by(|next, kept| *next - *kept < MERGE_DISTANCE);
        if all.len() > 2 { all } else { Vec::new() }
    }
}

fn crossing(rules: &[Rule], place: f64, (from, to): (f64, f64)) -> impl Iterator<Item = f64> {
    let rules = rules[rules.partition_point(|it| it.at < from)..].iter();
    let between = rules.take_while(move |it| it.at <= to);
    between.filter_map(move |it| (it.from..=it.to).contains(&place).then_some(it.at))
}
