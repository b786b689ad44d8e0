//! Detects table columns. Values are assigned by position rather than by index in the row, so an
//! empty cell does not shift the rest.

use super::layout::Line;
use super::spans::Span;
use super::table::is_number;
use std::ops::Range;

/// Left and right edges.
pub(super) type Extent = (f64, f64);

pub(super) const fn extent_of(span: &Span) -> Extent {
    (span.left, span.right)
}

pub(super) fn overlap(a: Extent, b: Extent) -> f64 {
    a.1.min(b.1) - a.0.max(b.0)
}

impl Line {
    pub(super) fn is_ruled(&self) -> bool {
        !self.walls.is_empty()
    }

    /// The extents of all cells, including empty ones. A lone span fills its bordered cell.
    pub(super) fn cells(&self) -> Vec<Extent> {
        let (mut all, mut spans) = (Vec::new(), &self.spans[..]);
        for (at, wall) in self.walls.iter().enumerate() {
            let inside;
            (inside, spans) = spans.split_at(spans.partition_point(|it| it.left + 1.0 < *wall));
            match at.checked_sub(1).filter(|_| inside.len() < 2) {
                Some(before) => all.push((self.walls[before] + 1.5, wall - 1.5)),
                None => all.extend(inside.iter().map(extent_of)),
            }
        }
        all.extend(spans.iter().map(extent_of));
        all
    }
}

/// The columns that a cell overlaps.
pub(super) fn under(cell: Extent, columns: &[Extent]) -> Range<usize> {
    let from = columns.partition_point(|it| it.1 <= cell.0);
    from..columns.partition_point(|it| it.0 < cell.1).max(from)
}

/// Processes the fullest lines first, so that a spanning cell does not merge columns.
pub(super) fn columns(lines: &[Line]) -> Vec<Extent> {
    let mut cells = Vec::from_iter(lines.iter().map(Line::cells));
    cells.sort_by_key(|it| std::cmp::Reverse(it.len()));
    let mut columns = Vec::<Extent>::new();
    for cell in cells.into_iter().flatten() {
        let found = under(cell, &columns);
        match &mut columns[found.clone()] {
            [] => columns.insert(found.start, cell),
            [it] => *it = (it.0.min(cell.0), it.1.max(cell.1)),
            _ => {}
        }
    }
    if !lines[0].is_ruled() {
        meet_headings(&mut columns, lines);
    }
    columns
}

/// Pairs headings with values that they do not overlap, as in a wide column with mixed alignment.
/// Text lies left of its heading; numbers lie right, unless an earlier column's lay left.
fn meet_headings(columns: &mut Vec<Extent>, lines: &[Line]) {
    // Per column: whether it has a heading, and whether its values (if any) are numeric.
    let mut kinds = vec![(false, None); columns.len()];
    let is_wrapped = |it: &&[Line]| {
        let is_near = it[1].baseline - it[0].baseline < 1.25 * it[0].size;
        is_near
            && !it[1]
                .spans
                .iter()
                .any(|it| it.text().contains(char::is_numeric))
    };
    let wrapped = lines.windows(2).take(3).take_while(is_wrapped).count();
    for (at, line) in lines.iter().enumerate() {
        for span in &line.spans {
            let kind = &mut kinds[column_of(span, columns)];
            match at <= wrapped {
                true => kind.0 = true,
                false => kind.1 = Some(kind.1 != Some(false) && is_number(&span.text())),
            }
        }
    }
    let (mut at, mut are_left) = (0, false);
    while let Some(&[one, next]) = kinds.get(at..at + 2) {
        let is_right_free = kinds.get(at + 2) == Some(&(true, None));
        let is_pair = match (one, next) {
            ((true, None), (false, Some(are_numbers))) => {
                are_numbers && !are_left || !is_right_free
            }
            ((false, Some(_)), (true, None)) => true,
            _ => false,
        };
        if is_pair {
            // Dates and ids in the first column are left-aligned in any table.
            are_left |= at > 0 && one == (false, Some(true));
            columns[at].1 = columns.remove(at + 1).1;
            kinds.remove(at + 1);
        }
        at += 1;
    }
}

pub(super) fn column_of(span: &Span, columns: &[Extent]) -> usize {
    let shared = |at: &usize| overlap(extent_of(span), columns[*at]);
    let found = under(extent_of(span), columns);
    let near = found.start.saturating_sub(1)..columns.len().min(found.end + 1);
    near.max_by(|a, b| shared(a).total_cmp(&shared(b)))
        .unwrap_or(0)
}

/// In a monospaced font, a single space may separate a number from the next column.
pub(super) fn by_column(span: &Span, line: &Line, columns: &[Extent]) -> Vec<Span> {
    if line.is_ruled() || under(extent_of(span), columns).len() < 2 {
        return vec![span.clone()];
    }
    let (mut all, mut follows_number) = (Vec::<Span>::new(), false);
    for word in span.words() {
        let is_figure = is_number(&word.text());
        let is_apart = |last: &Span| column_of(last, columns) != column_of(&word, columns);
        match all.last_mut() {
            Some(last) if !((is_figure || follows_number) && is_apart(last)) => {
                last.append(word, true)
            }
            Some(_) | None => all.push(word),
        }
        follows_number = is_figure;
    }
    all
}
