//! Joins glyphs into spans: runs of consecutive words within one line and one cell.
//!
//! Distances are in ems.

use super::rules::Rules;
use crate::document::scripts::Script;
use unicode_bidi::{BidiClass, Level, ParagraphBidiInfo, bidi_class};

pub(super) const UNREADABLE: char = char::REPLACEMENT_CHARACTER;
/// Kerning gaps are narrower than this.
const WORD_GAP: f64 = 0.13;
/// Spaces in justified text are rarely wider, and column gaps rarely narrower.
const COLUMN_GAP: f64 = 0.9;
/// The widest space in a narrow, justified column.
const STRETCHED_GAP: f64 = 2.5;
/// The maximum overlap within a span. Accents are drawn over the preceding letter.
const OVERLAP_MAX: f64 = 0.8;

#[derive(Clone, Debug)]
pub(super) struct Glyph {
    pub(super) text: String,
    pub(super) left: f64,
    pub(super) right: f64,
    pub(super) baseline: f64,
    pub(super) size: f64,
    /// The text direction. Coordinates refer to the page rotated to make this text upright.
    pub(super) degrees: i32,
    /// The index of the enclosing element, such as a cell, in a tagged PDF.
    pub(super) element: u32,
}

#[derive(Clone, Debug)]
pub(super) struct Span {
    /// Ordered left to right. The flag is set if a space precedes the glyph.
    glyphs: Vec<(bool, Glyph)>,
    pub(super) left: f64,
    pub(super) right: f64,
    /// The baseline of the largest glyph.
    pub(super) baseline: f64,
    pub(super) size: f64,
    /// The position in drawing order.
    pub(super) order: usize,
    /// The number of space glyphs drawn at each end.
    blanks: [usize; 2],
}

/// The separation between two spans on a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gap {
    None,
    Blank,
    /// A space, unless other lines have a column boundary here.
    Unclear,
    Column,
}

/// The per-page context for classifying gaps.
#[derive(Debug)]
pub(super) struct Spacing {
    pub(super) rules: Rules,
    /// Whether spaces are drawn as glyphs, so a bare gap ends a cell. TeX only leaves gaps.
    pub(super) draws_blanks: bool,
}

impl Spacing {
    pub(super) fn gap(&self, one: &Span, next: &Span) -> Gap {
        let width = (next.left - one.right) / one.size.max(next.size);
        let blanks = one.blanks[1].max(next.blanks[0]);
        // Text clipped by its cell continues invisibly up to the next cell's number.
        let is_figure = width > WORD_GAP && next.glyphs[0].1.text.starts_with(char::is_numeric);
        let from = if is_figure {
            one.left + one.size / 2.0
        } else {
            one.right
        };
        let between = (
            from.min(one.right) - 0.1 * one.size,
            next.left + 0.1 * one.size,
        );
        let is_new = one.last().element != next.glyphs[0].1.element;
        match blanks {
            _ if width < -OVERLAP_MAX => Gap::Column,
            _ if (width > 0.05 || is_new) && self.rules.has_wall(one.middle(), between) => {
                Gap::Column
            }
            0 if width <= WORD_GAP => Gap::None,
            0 if width < COLUMN_GAP && (self.draws_blanks || is_new) => Gap::Unclear,
            _ if width < COLUMN_GAP => Gap::Blank,
            1 if width < STRETCHED_GAP && !is_new => Gap::Unclear,
            _ => Gap::Column,
        }
    }

    /// Groups consecutively drawn glyphs into spans.
    pub(super) fn spans(&self, glyphs: &[Glyph]) -> Vec<Span> {
        let (mut all, mut blanks) = (Vec::<Span>::new(), 0);
        for (order, glyph) in glyphs.iter().enumerate() {
            if glyph.text.trim().is_empty() {
                blanks += glyph.text.len();
                let last = all.last_mut().filter(|it| it.touches(glyph));
                last.into_iter().for_each(|it| it.blanks[1] = blanks);
                continue;
            }
            let has_blank = std::mem::take(&mut blanks).min(1);
            let next = Span::of(glyph.clone(), order, has_blank);
            let Some(last) = all.last_mut().filter(|it| it.shares_line(glyph)) else {
                all.push(next);
                continue;
            };
            match self.gap(last, &next) {
                _ if last.last().is_overprinted_by(glyph) => {}
                Gap::Unclear if has_blank == 0 && is_letter_spaced(glyphs, order) => {
                    last.append(next, false);
                }
                gap @ (Gap::None | Gap::Blank) => last.append(next, gap == Gap::Blank),
                Gap::Unclear | Gap::Column => all.push(next),
            }
        }
        all.retain(|it| it.glyphs.iter().any(|it| !it.1.text.contains(UNREADABLE)));
        let lines = all.chunk_by(|a, b| (a.baseline - b.baseline).abs() < 0.3 * a.size);
        lines.flat_map(|it| self.unjustified(it)).collect()
    }

    /// Joins the words of a line whose spaces are all equally stretched.
    fn unjustified(&self, line: &[Span]) -> Vec<Span> {
        let width = |it: &[Span]| it[1].left - it[0].right;
        let is_stretched = |it: &[Span]| {
            let is_alike = (width(it) - width(line)).abs() < 0.05 * it[0].size;
            is_alike && it[0].blanks[1] == 1 && self.gap(&it[0], &it[1]) == Gap::Unclear
        };
        let is_word = |it: &Span| it.glyphs.iter().all(|it| !it.0);
        if line.len() < 3 || !line.windows(2).all(is_stretched) || !line.iter().all(is_word) {
            return line.to_vec();
        }
        let mut whole = line[0].clone();
        (line[1..].iter()).for_each(|it| whole.append(it.clone(), true));
        vec![whole]
    }
}

/// Whether the gap before this glyph matches the previous or the next gap.
fn is_letter_spaced(glyphs: &[Glyph], at: usize) -> bool {
    let room = |at: usize| {
        let (one, next) = (glyphs.get(at.checked_sub(1)?)?, glyphs.get(at)?);
        Some((next.left - one.right) / one.size).filter(|_| one.element == next.element)
    };
    let mut beside = [at.saturating_sub(1), at + 1].into_iter().filter_map(room);
    room(at).is_some_and(|own| own < 0.55 && beside.any(|it| (it - own).abs() < 0.07))
}

impl Glyph {
    /// Some programs fake bold by drawing a glyph twice.
    fn is_overprinted_by(&self, next: &Self) -> bool {
        self.text == next.text && (next.left - self.left).abs() < (self.right - self.left) / 4.0
    }

    /// Detects a superscript or subscript relative to `base`, the word's largest glyph.
    fn script_on(&self, base: &Self) -> Option<Script> {
        match (
            (base.baseline - self.baseline) / base.size,
            self.size < 0.92 * base.size,
        ) {
            (0.3.., _) | (0.15.., true) => Some(Script::Raised),
            (..-0.3, _) | (..-0.06, true) => Some(Script::Lowered),
            _ => None,
        }
    }

    fn is_right_to_left(&self) -> bool {
        let mut classes = self.text.chars().map(bidi_class);
        classes.any(|it| matches!(it, BidiClass::R | BidiClass::AL))
    }
}

impl Span {
    fn of(glyph: Glyph, order: usize, blanks: usize) -> Self {
        Self {
            left: glyph.left,
            right: glyph.right,
            baseline: glyph.baseline,
            size: glyph.size,
            glyphs: vec![(false, glyph)],
            order,
            blanks: [blanks, 0],
        }
    }

    fn last(&self) -> &Glyph {
        &self.glyphs[self.glyphs.len() - 1].1
    }

    /// The y position of the middle of its lowercase letters.
    pub(super) fn middle(&self) -> f64 {
        self.baseline - 0.3 * self.size
    }

    /// The length in ems.
    pub(super) fn length(&self) -> f64 {
        (self.right - self.left) / self.size
    }

    fn touches(&self, glyph: &Glyph) -> bool {
        self.shares_line(glyph) && glyph.left > self.right - self.size
    }

    /// A smaller glyph, or a digit touching the previous glyph, may be a superscript or subscript.
    /// A drop cap is far larger than its line.
    fn shares_line(&self, glyph: &Glyph) -> bool {
        let (small, large) = (self.size.min(glyph.size), self.size.max(glyph.size));
        let is_attached = ((glyph.left - self.right) / large).abs() < WORD_GAP;
        let is_digit = is_attached
            && glyph
                .text
                .starts_with(|it: char| it.is_numeric() || "-−".contains(it));
        let is_script = (0.45..0.92).contains(&(small / large)) || is_digit;
        (glyph.baseline - self.baseline).abs() <= if is_script { 0.65 * large } else { 0.3 * small }
    }

    pub(super) fn append(&mut self, mut next: Self, has_blank: bool) {
        if next.size > self.size {
            (self.size, self.baseline) = (next.size, next.baseline);
        }
        (self.right, self.blanks[1]) = (self.right.max(next.right), next.blanks[1]);
        self.order = self.order.min(next.order);
        next.glyphs[0].0 = has_blank;
        self.glyphs.append(&mut next.glyphs);
    }

    /// Splits the span at spaces.
    pub(super) fn words(&self) -> impl Iterator<Item = Self> {
        self.glyphs.chunk_by(|_, next| !next.0).filter_map(|word| {
            let glyphs = word.iter().map(|it| Self::of(it.1.clone(), self.order, 0));
            glyphs.reduce(|mut all, next| {
                all.append(next, false);
                all
            })
        })
    }

    /// The text in reading order.
    pub(super) fn text(&self) -> String {
        let mut pieces = Vec::new();
        for word in self.glyphs.chunk_by(|_, next| !next.0) {
            let glyphs = || word.iter().map(|it| &it.1);
            let base = glyphs().fold(&word[0].1, |it, next| {
                if next.size > 1.02 * it.size { next } else { it }
            });
            pieces.extend(word[0].0.then_some((" ", None)));
            pieces.extend(glyphs().map(|it| (&*it.text, it.script_on(base))));
        }
        let backwards = self.glyphs.iter().filter(|it| it.1.is_right_to_left());
        let latin = self.glyphs.iter().filter(|it| it.1.text.is_ascii());
        let latin = latin.filter(|it| it.1.text.contains(char::is_alphabetic));
        if let backwards @ 1.. = backwards.count() {
            let order = reading_order(pieces.iter().map(|it| it.0), backwards >= latin.count());
            pieces = order.into_iter().map(|at| pieces[at]).collect();
        }
        let part = |part: &[(&str, Option<Script>)]| {
            let text: String = part.iter().map(|it| it.0).collect();
            part[0].1.map_or_else(|| text.clone(), |it| it.apply(&text))
        };
        pieces.chunk_by(|a, b| a.1 == b.1).map(part).collect()
    }
}

/// Recovers logical order: applying bidi reordering to visual order undoes it.
fn reading_order<'a>(pieces: impl Iterator<Item = &'a str>, is_backwards: bool) -> Vec<usize> {
    let line: String = pieces.filter_map(|it| it.chars().next()).collect();
    let level = if is_backwards {
        Level::rtl()
    } else {
        Level::ltr()
    };
    let levels = ParagraphBidiInfo::new(&line, Some(level)).levels;
    let levels = Vec::from_iter(line.char_indices().map(|it| levels[it.0]));
    ParagraphBidiInfo::reorder_visual(&levels)
}
