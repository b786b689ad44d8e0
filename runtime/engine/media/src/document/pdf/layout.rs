//! Puts the spans of a page into reading order, as paragraphs and tables.
//!
//! PDF writers draw prose column by column and tables row by row. Drawing order therefore separates
//! prose columns, and position determines the rest.

use super::bounds;
use super::canvas::turned;
use super::rules::Rules;
use super::spans::{Gap, Glyph, Spacing, Span};
use super::table::{self, Headings};
use std::collections::BTreeMap;

/// The minimum size of a prose column: its line count, and its line length in ems.
const PROSE_LINES_MIN: usize = 5;
const PROSE_EMS_MIN: f64 = 10.0;
/// The maximum number of spans examined to detect a prose column.
const PROSE_SPANS_MAX: usize = 400;
/// Line spacing, in ems, above which a new paragraph starts.
const PARAGRAPH_PITCH: f64 = 1.7;
/// Tables separated by more lines than this are unrelated.
const INTERRUPTION_LINES_MAX: usize = 2;
/// The number of lines above and below to search for an aligned column.
const NEIGHBOURS: usize = 4;

/// Spans that share a baseline, from left to right.
#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) spans: Vec<Span>,
    pub(super) baseline: f64,
    pub(super) size: f64,
    /// The x positions of its cell borders, if drawn.
    pub(super) walls: Vec<f64>,
}

/// Layout state carried over from earlier pages.
#[derive(Debug, Default)]
pub(super) struct PageContext {
    /// The headings of the previous page's last table.
    headings: Option<Headings>,
    /// Whether the first text had space glyphs. A page with only a table may have none.
    draws_blanks: Option<bool>,
}

pub(super) fn text(
    glyphs: Vec<Glyph>,
    drawn: &[hayro_interpret::kurbo::Line],
    pages: &mut PageContext,
) -> String {
    // A figure in a TeX paper may contain a few space glyphs.
    let has_blanks = 100 * glyphs.iter().filter(|it| it.text == " ").count() > glyphs.len();
    pages.draws_blanks = (pages.draws_blanks).or_else(|| glyphs.first().map(|_| has_blanks));
    let draws_blanks = has_blanks || pages.draws_blanks == Some(true);
    let headings = &mut pages.headings;
    let (mut directions, mut text) = (BTreeMap::<_, Vec<_>>::new(), String::new());
    for glyph in glyphs {
        directions.entry(glyph.degrees).or_default().push(glyph);
    }
    let mut directions = Vec::from_iter(directions);
    directions.sort_by_key(|it| std::cmp::Reverse(it.1.len()));
    let mut earlier = headings.take();
    for (degrees, glyphs) in directions {
        let spacing = Spacing {
            rules: Rules::new(drawn, turned(degrees)),
            draws_blanks,
        };
        for flow in flows(spacing.spans(&glyphs), &spacing.rules) {
            let lines = lines(flow, &spacing);
            let (mut at, mut from) = (0, 0);
            while at < lines.len() {
                let rules = &spacing.rules;
                let count = bounds::extent(&lines[at..], rules, earlier.is_some());
                if let Some(table) = table::read(&lines[at..at + count], rules, &mut earlier) {
                    text += &(paragraphs(&lines[from..at]) + &table.0);
                    // The table may continue below a line that spans its columns.
                    earlier.clone_from(&table.1);
                    (*headings, from) = (table.1, at + count);
                } else if from > 0 && at >= from + INTERRUPTION_LINES_MAX {
                    earlier = None;
                }
                at += count;
            }
            text += &paragraphs(&lines[from..]);
            *headings = Headings::at_end_of(&lines[from..]).or_else(|| headings.take());
        }
    }
    text
}

/// Splits the spans where one prose column ends and the next begins beside it.
fn flows(spans: Vec<Span>, rules: &Rules) -> Vec<Vec<Span>> {
    let mut all = vec![Vec::new()];
    for (at, span) in spans.iter().enumerate() {
        let last = all.len() - 1;
        match begins_column(&all[last], &spans[at..]) && rules.walls(span.middle()).is_empty() {
            true => all.push(vec![span.clone()]),
            false => all[last].push(span.clone()),
        }
    }
    all
}

fn begins_column(before: &[Span], after: &[Span]) -> bool {
    let first = &after[0];
    let Some(end) = (before.last()).filter(|it| it.baseline > first.baseline + first.size) else {
        return false;
    };
    let beside = before.iter().rev().take(PROSE_SPANS_MAX);
    let beside = Vec::from_iter(beside.take_while(|it| it.baseline > first.baseline - first.size));
    let is_prose = |it: &Span| it.length() >= PROSE_EMS_MIN;
    let is_clear = |it: &Span| it.right <= first.left || it.left >= first.right;
    let mut next = after.iter().take(PROSE_SPANS_MAX);
    beside
        .iter()
        .filter(|it| is_prose(it) && is_clear(it))
        .count()
        >= PROSE_LINES_MIN
        && next.any(|it| is_prose(it) && it.baseline <= end.baseline + end.size / 2.0)
}

fn lines(mut spans: Vec<Span>, spacing: &Spacing) -> Vec<Line> {
    spans.sort_by(|a, b| a.baseline.total_cmp(&b.baseline));
    let mut lines = Vec::<Line>::new();
    for span in spans {
        match lines.last_mut() {
            Some(it) if span.baseline - it.baseline <= 0.35 * it.size.min(span.size) => {
                it.size = it.size.max(span.size);
                it.spans.push(span);
            }
            Some(_) | None => lines.push(Line {
                walls: spacing.rules.walls(span.middle()),
                baseline: span.baseline,
                size: span.size,
                spans: vec![span],
            }),
        }
    }
    for line in &mut lines {
        line.spans.sort_by(|a, b| a.left.total_cmp(&b.left));
        // Removes drop shadows.
        (line.spans).dedup_by(|a, b| a.left - b.left < a.size / 8.0 && a.text() == b.text());
        line.join(spacing, false);
    }
    let is_row = Vec::from_iter((0..lines.len()).map(|at| is_row(&lines, at, spacing)));
    for (line, is_row) in lines.iter_mut().zip(is_row) {
        line.join(spacing, !is_row);
    }
    lines
}

/// Whether a line has a clear column gap, or a non-initial span aligned with one nearby.
fn is_row(lines: &[Line], at: usize, spacing: &Spacing) -> bool {
    let mut pairs = lines[at].spans.windows(2);
    if pairs.any(|it| spacing.gap(&it[0], &it[1]) == Gap::Column) {
        return true;
    }
    let edges = |it: &Span| [it.left, it.right, it.left.midpoint(it.right)];
    let aligns = |a: &Span, b: &Span| {
        // Justified lines all share a right edge.
        let count = if a.length() < PROSE_EMS_MIN { 3 } else { 1 };
        let mut pairs = edges(a).into_iter().zip(edges(b)).take(count);
        pairs.any(|(a, b)| (a - b).abs() < 0.6)
    };
    let near = at.saturating_sub(NEIGHBOURS)..lines.len().min(at + NEIGHBOURS + 1);
    let mut others = near
        .filter(|it| *it != at)
        .flat_map(|it| &lines[it].spans[1..]);
    others.any(|other| lines[at].spans[1..].iter().any(|it| aligns(it, other)))
}

impl Line {
    fn join(&mut self, spacing: &Spacing, is_prose: bool) {
        let is_item = self.spans.len() == 2 && self.walls.is_empty() && is_marker(&self.spans[0]);
        // A currency sign that follows a number belongs to that number.
        let leads = |it: &[Span]| is_currency(&it[0]) && is_amount(&it[1]);
        let follows = |it: &[Span]| is_amount(&it[0]) && is_currency(&it[1]);
        let first = self.spans.windows(2).find(|it| leads(it) || follows(it));
        let has_signs = self.walls.is_empty() && first.is_some_and(leads);
        for span in std::mem::take(&mut self.spans) {
            let Some(last) = self.spans.last_mut() else {
                self.spans.push(span);
                continue;
            };
            match spacing.gap(last, &span) {
                Gap::None => last.append(span, false),
                Gap::Blank => last.append(span, true),
                _ if is_item || has_signs && is_currency(last) && is_amount(&span) => {
                    last.append(span, true)
                }
                Gap::Unclear if is_prose || !self.walls.is_empty() => last.append(span, true),
                Gap::Unclear | Gap::Column => self.spans.push(span),
            }
        }
    }
}

fn is_amount(span: &Span) -> bool {
    table::is_number(&span.text())
}

/// Accounting formats put the currency sign at the far edge of the amount's cell.
fn is_currency(span: &Span) -> bool {
    span.length() < 1.2 && ["$", "€", "£", "¥", "₹"].contains(&&*span.text())
}

/// Whether the span is a list bullet or item number.
fn is_marker(span: &Span) -> bool {
    let text = if span.length() < 2.5 {
        span.text()
    } else {
        return false;
    };
    let is_bullet = text.chars().count() == 1 && text.starts_with(['•', '◦', '▪', '●', '‣', 'o']);
    is_bullet || text.ends_with(['.', ')']) && text.len() <= 4
}

fn paragraphs(lines: &[Line]) -> String {
    let mut all = String::new();
    let is_close = |a: &Line, b: &Line| b.baseline - a.baseline <= PARAGRAPH_PITCH * b.size;
    for paragraph in lines.chunk_by(is_close) {
        for line in paragraph {
            let text = Vec::from_iter(line.spans.iter().map(Span::text)).join("   ");
            let broken = ["-\n", "\u{2010}\n", "\u{ad}\n"].map(|it| all.strip_suffix(it));
            let word = broken.into_iter().flatten().next();
            let word = word.filter(|it| it.ends_with(char::is_lowercase));
            let halves = [
                word.and_then(|it| it.split_whitespace().next_back()),
                text.split(' ').next(),
            ];
            let is_address = halves
                .into_iter()
                .flatten()
                .any(|it| it.contains(['@', '/']));
            if let Some(word) = word.filter(|_| text.starts_with(char::is_lowercase)) {
                all.truncate(if is_address {
                    all.len() - 1
                } else {
                    word.len()
                });
            }
            all.extend([&*text, "\n"]);
        }
        all.push('\n');
    }
    all
}
