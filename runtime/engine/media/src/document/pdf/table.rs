//! Rebuilds a table from its lines, and repeats the headings where it continues.

use super::columns::{Extent, by_column, column_of, columns, extent_of, under};
use super::layout::Line;
use super::rules::Rules;
use super::spans::Span;
use crate::document::headings::is_year;
use std::ops::Range;

/// The maximum line spacing within a cell, in ems.
pub(super) const LINE_PITCH_MAX: f64 = 1.6;
/// A borderless row with more lines means that the table is drawn column by column.
pub(super) const ROW_LINES_MAX: usize = 12;

/// A table's columns and header row, kept for its continuation on the next page.
#[derive(Clone, Debug)]
pub(super) struct Headings {
    columns: Vec<Extent>,
    cells: Vec<String>,
    /// For each column, whether it has had no value yet.
    are_empty: Vec<bool>,
    /// The heading line itself, if the page ended before the first data row.
    alone: Option<Line>,
}

/// A span and its position in the table.
#[derive(Debug)]
struct Entry {
    span: Span,
    text: String,
    line: usize,
    column: usize,
}

/// Whether the text is a number, possibly with a currency or unit.
pub(super) fn is_number(text: &str) -> bool {
    let count = |is: fn(char) -> bool| text.matches(is).count();
    count(char::is_alphabetic) < count(char::is_numeric).min(4)
}

/// Excludes years, which can also be headings.
fn is_amount(text: &str) -> bool {
    is_number(text) && !is_year(text)
}

/// Renders the lines as a Markdown table, if they form one, and then consumes `earlier`.
pub(super) fn read(
    lines: &[Line],
    rules: &Rules,
    earlier: &mut Option<Headings>,
) -> Option<(String, Option<Headings>)> {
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
    let above = earlier.as_ref().filter(|_| count > 0);
    let widened = above.map(|it| it.widened(lines));
    let (continued, widened) = above.zip(widened.filter(|it| fit(it, lines))).unzip();
    // A page may end after the headings, or contain only the last row.
    let is_last_row = continued.is_some() && lines.iter().any(|it| it.spans.len() > 2);
    if count < 2 && !is_last_row && !lines[0].is_ruled() {
        return None;
    }
    let columns = widened.unwrap_or_else(|| columns(lines));
    let mut table = cells(lines, &columns, rules);
    // Matching columns under different headings belong to a new table.
    let has_values = table[0][1..]
        .iter()
        .any(|it| it.is_empty() || is_amount(it));
    if let Some(it) = continued.filter(|it| has_values && it.cells != table[0]) {
        table.insert(0, it.cells.clone());
    }
    let is_empty = |at: usize| {
        continued.is_none_or(|it| it.are_empty[at]) && table[1..].iter().all(|it| it[at].is_empty())
    };
    let are_empty = (0..columns.len()).map(is_empty).collect();
    *earlier = None;
    let cells = table[0].clone();
    table.insert(1, vec!["---".to_owned(); columns.len()]);
    let line = |row: &Vec<String>| {
        let cells = Vec::from_iter(row.iter().map(|it| it.replace('|', "\\|")));
        format!("| {} |\n", cells.join(" | "))
    };
    let text = table.iter().map(line).collect::<String>() + "\n";
    let are_headings = !cells.iter().any(|it| is_amount(it));
    let alone = None;
    Some((
        text,
        are_headings.then_some(Headings {
            columns,
            cells,
            are_empty,
            alone,
        }),
    ))
}

/// The cell texts, row by row.
fn cells(lines: &[Line], columns: &[Extent], rules: &Rules) -> Vec<Vec<String>> {
    let mut entries = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let spans = line
            .spans
            .iter()
            .flat_map(|it| by_column(it, line, columns));
        entries.extend(spans.map(|span| Entry {
            text: span.text(),
            line: at,
            column: column_of(&span, columns),
            span,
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
    // A heading that spans several columns applies to each.
    for cell in lines[0].cells().into_iter().filter(|_| lines[0].is_ruled()) {
        let cells = &mut table[0][under(cell, columns)];
        if let [text] =
            Vec::from_iter(cells.iter().filter(|it| !it.is_empty() && !is_amount(it)))[..]
        {
            let text = text.clone();
            cells
                .iter_mut()
                .filter(|it| it.is_empty())
                .for_each(|it| it.clone_from(&text));
        }
    }
    table
}

/// Whether a line has three or more separate spans and no digits.
pub(super) fn is_heading(line: &Line) -> bool {
    line.spans.len() > 2
        && line
            .spans
            .iter()
            .all(|it| !it.text().contains(char::is_numeric))
}

impl Headings {
    /// Finds headings on the last line of a page, or just above its footer.
    pub(super) fn at_end_of(lines: &[Line]) -> Option<Self> {
        let mut line = lines
            .iter()
            .rev()
            .take(2)
            .find(|it| is_heading(it))?
            .clone();
        // Sorts the headings before everything on the next page.
        line.spans
            .iter_mut()
            .for_each(|it| (it.order, it.baseline) = (0, f64::MIN));
        Some(Self {
            columns: Vec::new(),
            cells: Vec::new(),
            are_empty: Vec::new(),
            alone: Some(line),
        })
    }

    /// A column without values is only as wide as its heading, so its first values may lie beside
    /// it. A value between two such columns widens neither.
    fn widened(&self, lines: &[Line]) -> Vec<Extent> {
        let mut columns = self.columns.clone();
        let borderless = lines.iter().filter(|it| !it.is_ruled());
        for cell in borderless.flat_map(|it| &it.spans).map(extent_of) {
            let gap = under(cell, &columns);
            let beside = gap.start.saturating_sub(1)..columns.len().min(gap.start + 1);
            let mut empty = beside.filter(|it| gap.is_empty() && self.are_empty[*it]);
            if let (Some(at), None) = (empty.next(), empty.next()) {
                columns[at] = (columns[at].0.min(cell.0), columns[at].1.max(cell.1));
            }
        }
        columns
    }
}

/// Whether every cell in these lines maps to its own column.
fn fit(columns: &[Extent], lines: &[Line]) -> bool {
    lines.iter().all(|line| {
        let parts = line
            .spans
            .iter()
            .flat_map(|it| by_column(it, line, columns));
        let cells = if line.is_ruled() {
            line.cells()
        } else {
            parts.map(|it| extent_of(&it)).collect()
        };
        let places = Vec::from_iter(cells.into_iter().map(|it| under(it, columns)));
        places.iter().all(|it| it.len() == 1) && places.windows(2).all(|it| it[0] != it[1])
    })
}

fn of_lines<'a>(entries: &'a [Entry], lines: &Range<usize>) -> &'a [Entry] {
    let at = |line| entries.partition_point(|it| it.line < line);
    &entries[at(lines.start)..at(lines.end)]
}

/// Groups lines into rows. Each cell is drawn in full before the next, so a row covers the lines
/// between consecutive spans that wrap within a cell or jump back up.
fn rows(lines: &[Line], entries: &[Entry], rules: &Rules) -> Vec<Range<usize>> {
    let mut drawn = Vec::from_iter(entries);
    drawn.sort_by_key(|it| it.span.order);
    // For each line, the last line known to be in the same row.
    let mut ends = Vec::from_iter(0..lines.len());
    for pair in drawn.windows(2) {
        let (a, b) = (pair[0], pair[1]);
        let (top, bottom) = if a.line < b.line { (a, b) } else { (b, a) };
        // Skips underlines, which are closer to the text than borders are.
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

/// Vertically stacked numbers are in separate rows, regardless of drawing order.
fn has_two_numbers(entries: &[Entry]) -> bool {
    let numbers = entries.iter().filter(|it| is_number(&it.text));
    let mut places = Vec::from_iter(numbers.map(|it| (it.column, it.line)));
    places.sort_unstable();
    (places.windows(2)).any(|it| it[0].0 == it[1].0 && it[0].1 != it[1].1)
}
