//! Rebuilds a table from lines. A value's column follows from its position, never from its rank in
//! its row, so an empty cell moves nothing.

use super::layout::Line;
use super::rules::Rules;
use super::spans::Span;
use std::ops::Range;

/// Rows without borders are at most so many ems apart.
const ROW_PITCH_MAX: f64 = 3.6;
/// The lines within a cell are at most so many ems apart.
const LINE_PITCH_MAX: f64 = 1.6;
/// More lines in a row without borders mean that the table is drawn column by column.
const ROW_LINES_MAX: usize = 12;

/// From left to right.
type Extent = (f64, f64);

/// The columns of a table and its first row, for its continuation on the next page.
#[derive(Clone, Debug)]
pub(super) struct Headings {
    columns: Vec<Extent>,
    cells: Vec<String>,
    /// The headings themselves, if the page has ended before the first row.
    alone: Option<Line>,
}

/// A span in its table.
#[derive(Debug)]
struct Entry<'a> {
    span: &'a Span,
    text: String,
    line: usize,
    column: usize,
}

const fn extent_of(span: &Span) -> Extent {
    (span.left, span.right)
}

fn overlap(a: Extent, b: Extent) -> f64 {
    a.1.min(b.1) - a.0.max(b.0)
}

fn is_number(text: &str) -> bool {
    text.contains(char::is_numeric) && !text.contains(char::is_alphabetic)
}

impl Line {
    fn is_ruled(&self) -> bool {
        !self.walls.is_empty()
    }

    /// What its cells cover, the empty ones too. A span that is alone between two walls fills them.
    fn cells(&self) -> Vec<Extent> {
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

    /// Whether one of its spans reaches over two of the other line's.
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

/// How many of these lines may form a table that begins with the first. It is at least one.
pub(super) fn extent(lines: &[Line], rules: &Rules) -> usize {
    // A cell of several lines may begin above its row's first cell, which is drawn before it.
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
            // The borders of two cells may leave a gap.
            let half = above.baseline.midpoint(line.baseline) - 0.3 * line.size;
            !is_inside(line.spans[0].middle()) || ![-3.0, 3.0].iter().any(|it| is_inside(half + it))
        } else {
            let is_crossing = line.bridges(last_row) || line.bridges(first);
            line.is_ruled()
                || pitch > ROW_PITCH_MAX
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

/// A total may be alone in the last row.
fn is_figure(line: &Line, first: &Line) -> bool {
    line.spans[0].left > first.spans[0].right && is_number(&line.spans[0].text())
}

/// The table as Markdown, if these lines are one. `earlier` is taken if they are.
pub(super) fn read(
    lines: &[Line],
    rules: &Rules,
    earlier: &mut Option<Headings>,
) -> Option<(String, Headings)> {
    let is_row = |it: &&Line| it.is_ruled() || it.spans.len() > 1;
    let count = lines.iter().filter(is_row).count();
    let has_figures = |it: &Line| it.spans.iter().any(|it| is_number(&it.text()));
    if count > 0
        && let Some(alone) = earlier
            .take_if(|it| it.alone.is_some())
            .and_then(|it| it.alone)
        && (lines.iter().any(has_figures) && alone.spans.len() >= lines[0].spans.len())
        && !is_heading(&lines[0])
    {
        return read(&[&[alone], lines].concat(), rules, earlier);
    }
    let continued = earlier.as_ref().filter(|it| count > 0 && it.fit(lines));
    // A page may end after the headings, or have only the last row.
    let is_last_row = continued.is_some() && lines.iter().any(|it| it.spans.len() > 2);
    if count < 2 && !is_last_row && !lines[0].is_ruled() {
        return None;
    }
    let columns = continued.map_or_else(|| columns(lines), |it| it.columns.clone());
    let mut entries = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        entries.extend(line.spans.iter().map(|span| Entry {
            span,
            text: span.text(),
            line: at,
            column: column_of(span, &columns),
        }));
    }
    let mut table = Vec::new();
    for row in rows(lines, &entries, rules) {
        let mut cells = vec![String::new(); columns.len()];
        for entry in of_lines(&entries, &row) {
            let cell = &mut cells[entry.column];
            let has_blank = !cell.is_empty() && cell != "-";
            cell.extend([if has_blank { " " } else { "" }, &entry.text]);
        }
        table.push(cells);
    }
    // The same columns below other headings are another table.
    let has_values = table[0].iter().any(|it| it.is_empty() || is_number(it));
    if let Some(it) = continued.filter(|it| has_values && it.cells != table[0]) {
        table.insert(0, it.cells.clone());
    }
    *earlier = None;
    let cells = table[0].clone();
    table.insert(1, vec!["---".to_owned(); columns.len()]);
    let line = |row: &Vec<String>| {
        let cells = Vec::from_iter(row.iter().map(|it| it.replace('|', "\\|")));
        format!("| {} |\n", cells.join(" | "))
    };
    let text = table.iter().map(line).collect::<String>() + "\n";
    Some((
        text,
        Headings {
            columns,
            cells,
            alone: None,
        },
    ))
}

/// Whether a line is three or more words apart from each other, without a digit.
fn is_heading(line: &Line) -> bool {
    line.spans.len() > 2
        && line
            .spans
            .iter()
            .all(|it| !it.text().contains(char::is_numeric))
}

impl Headings {
    /// Those that stand at the end of a page, above its footer at most.
    pub(super) fn at_end_of(lines: &[Line]) -> Option<Self> {
        let mut line = lines
            .iter()
            .rev()
            .take(2)
            .find(|it| is_heading(it))?
            .clone();
        // They come before everything on the next page.
        line.spans
            .iter_mut()
            .for_each(|it| (it.order, it.baseline) = (0, f64::MIN));
        Some(Self {
            columns: Vec::new(),
            cells: Vec::new(),
            alone: Some(line),
        })
    }

    /// Whether each cell of these lines has a column of its own here.
    fn fit(&self, lines: &[Line]) -> bool {
        lines.iter().all(|line| {
            let places = line.cells().into_iter().map(|it| under(it, &self.columns));
            let places = Vec::from_iter(places);
            places.iter().all(|it| it.len() == 1) && places.windows(2).all(|it| it[0] != it[1])
        })
    }
}

/// The columns that a cell overlaps.
fn under(cell: Extent, columns: &[Extent]) -> Range<usize> {
    let from = columns.partition_point(|it| it.1 <= cell.0);
    from..columns.partition_point(|it| it.0 < cell.1).max(from)
}

/// The fullest lines come first, so that a cell which spans columns does not merge them.
fn columns(lines: &[Line]) -> Vec<Extent> {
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

/// In a wide column, a heading need not overlap its values if the two are aligned differently.
/// Numbers then are to the right of their heading, and words to the left.
fn meet_headings(columns: &mut Vec<Extent>, lines: &[Line]) {
    // For each column: whether it has a heading, and whether its values are numbers, if it has any.
    let mut kinds = vec![(false, None); columns.len()];
    for (at, line) in lines.iter().enumerate() {
        for span in &line.spans {
            let kind = &mut kinds[column_of(span, columns)];
            match at {
                0 => kind.0 = true,
                _ => kind.1 = Some(kind.1 != Some(false) && is_number(&span.text())),
            }
        }
    }
    let mut at = 0;
    while let Some(&[one, next]) = kinds.get(at..at + 2) {
        let is_right_free = kinds.get(at + 2) == Some(&(true, None));
        let is_pair = match (one, next) {
            ((true, None), (false, Some(are_numbers))) => are_numbers || !is_right_free,
            ((false, Some(_)), (true, None)) => true,
            _ => false,
        };
        if is_pair {
            columns[at].1 = columns.remove(at + 1).1;
            kinds.remove(at + 1);
        }
        at += 1;
    }
}

fn column_of(span: &Span, columns: &[Extent]) -> usize {
    let shared = |at: &usize| overlap(extent_of(span), columns[*at]);
    let found = under(extent_of(span), columns);
    let near = found.start.saturating_sub(1)..columns.len().min(found.end + 1);
    near.max_by(|a, b| shared(a).total_cmp(&shared(b)))
        .unwrap_or(0)
}

fn of_lines<'a, 'b>(entries: &'a [Entry<'b>], lines: &Range<usize>) -> &'a [Entry<'b>] {
    let at = |line| entries.partition_point(|it| it.line < line);
    &entries[at(lines.start)..at(lines.end)]
}

/// The lines of each row. A cell is drawn whole before the next one, so the lines that it wraps
/// over are those between two spans that are drawn in turn without going on to a lower line.
fn rows(lines: &[Line], entries: &[Entry<'_>], rules: &Rules) -> Vec<Range<usize>> {
    let mut drawn = Vec::from_iter(entries);
    drawn.sort_by_key(|it| it.span.order);
    // The last line of the row that each line belongs to, as far as is known.
    let mut ends = Vec::from_iter(0..lines.len());
    for pair in drawn.windows(2) {
        let (a, b) = (pair[0], pair[1]);
        let (top, bottom) = if a.line < b.line { (a, b) } else { (b, a) };
        // An underline is closer to its text than a border.
        let between = (
            top.span.baseline + 0.2 * top.span.size,
            bottom.span.middle(),
        );
        let is_near = b.span.baseline - a.span.baseline <= LINE_PITCH_MAX * a.span.size;
        let is_one_row = if a.column == b.column {
            is_near
        } else {
            b.line < a.line
        };
        if is_one_row && !rules.has_floor(a.span.left.midpoint(a.span.right), between) {
            ends[top.line] = ends[top.line].max(bottom.line);
        }
    }
    let (mut rows, mut from, mut end) = (Vec::new(), 0, 0);
    for (at, last) in ends.into_iter().enumerate() {
        end = end.max(last);
        if end == at {
            let row = std::mem::replace(&mut from, at + 1)..at + 1;
            let is_short = row.len() <= ROW_LINES_MAX || lines[at].is_ruled();
            match is_short && !has_two_numbers(of_lines(entries, &row)) {
                true => rows.push(row),
                false => rows.extend(row.map(|it| it..it + 1)),
            }
        }
    }
    rows
}

/// Two numbers above each other belong to two rows, whatever the order of drawing suggests.
fn has_two_numbers(entries: &[Entry<'_>]) -> bool {
    let numbers = entries.iter().filter(|it| is_number(&it.text));
    let mut places = Vec::from_iter(numbers.map(|it| (it.column, it.line)));
    places.sort_unstable();
    (places.windows(2)).any(|it| it[0].0 == it[1].0 && it[0].1 != it[1].1)
}
