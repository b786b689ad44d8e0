//! Finds the last line of a table.

use super::columns::{extent_of, overlap};
use super::layout::Line;
use super::rules::Rules;
use super::spans::Span;
use super::table::{LINE_PITCH_MAX, ROW_LINES_MAX, is_heading, is_number};

/// The maximum spacing of borderless rows, in ems. Doubled for aligned rows.
const ROW_PITCH_MAX: f64 = 3.6;

impl Line {
    /// Whether any span overlaps two or more spans of the other line.
    fn bridges(&self, other: &Self) -> bool {
        let under = |it: &Span| {
            let others = other.spans.iter().map(extent_of);
            others
                .filter(|other| overlap(extent_of(it), *other) > 0.0)
                .count()
        };
        self.spans.iter().any(|it| under(it) > 1)
    }
}

/// How many of these lines, at least one, may form a table starting at the first. A table continued
/// from earlier may start with a sparse row.
pub(super) fn extent(lines: &[Line], rules: &Rules, may_continue: bool) -> usize {
    // A multi-line cell may start above its row's first cell, which is still drawn first.
    let is_first = |it: &Line| it.is_ruled() || it.spans.len() > 1;
    let start = lines.iter().take(ROW_LINES_MAX / 2).position(is_first);
    let is_drawn_first = |at: &usize| {
        let is_near = lines[*at].baseline - lines[0].baseline <= *at as f64 * 1.3 * lines[0].size;
        *at == 0 || is_near && lines[*at].spans[0].order < lines[0].spans[0].order
    };
    let Some(start) = start.filter(is_drawn_first) else {
        return 1;
    };
    let (first, mut last_row, mut count) = (&lines[start], &lines[start], start + 1);
    for (at, line) in lines.iter().enumerate().skip(count) {
        let above = &lines[at - 1];
        let pitch = (line.baseline - above.baseline) / above.size.min(line.size);
        let is_end = if let [left, .., right] = first.walls[..] {
            let has_side = |x: f64, y| rules.has_wall(y, (x - 3.5, x + 3.5));
            let is_inside = |y| has_side(left, y) && has_side(right, y);
            // There may be a gap between the borders of two cells.
            let half = above.baseline.midpoint(line.baseline) - 0.3 * line.size;
            !is_inside(line.spans[0].middle()) || ![-3.0, 3.0].iter().any(|it| is_inside(half + it))
        } else {
            let is_crossing = line.bridges(last_row) || line.bridges(first);
            let is_within = line.spans.len() > 1 || line.spans[0].left > first.spans[0].right;
            let is_aligned = (first.spans.len() > 2 || may_continue) && is_within && !is_crossing;
            let pitch_max = ROW_PITCH_MAX * if is_aligned { 2.0 } else { 1.0 };
            let is_wider = line.spans.len() > first.spans.len().max(last_row.spans.len());
            line.is_ruled()
                || pitch > pitch_max
                || pitch > ROW_PITCH_MAX
                    && is_heading(line)
                    && line.spans.len() == first.spans.len()
                || pitch > 1.8 && is_wider && is_heading(line)
                || line.spans.len() < 2 && (is_crossing || line.size > 1.15 * first.size)
                || pitch > 1.8 && line.bridges(last_row) && line.bridges(first) && at > 1
        };
        if is_end {
            break;
        }
        let is_wrapped = count == at && pitch <= LINE_PITCH_MAX;
        if line.spans.len() > 1 || first.is_ruled() || is_wrapped || is_figure(line, first) {
            count = at + 1;
        }
        if line.spans.len() > 1 {
            last_row = line;
        }
    }
    count
}

/// Whether a line is a number past the first column, such as a lone total in the last row.
fn is_figure(line: &Line, first: &Line) -> bool {
    line.spans[0].left > first.spans[0].right && is_number(&line.spans[0].text())
}
