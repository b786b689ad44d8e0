//! Collects a page's glyphs, lines and images in drawing order.

use super::spans::{Glyph, UNREADABLE};
use hayro_interpret::font::{self, GlyphRun};
use hayro_interpret::hayro_cmap::{BfString, WritingMode};
use hayro_interpret::hayro_syntax::object::Dict;
use hayro_interpret::hayro_syntax::page::Page;
use hayro_interpret::kurbo::{
    Affine, BezPath, Line, PathEl, PathSeg, Point, Rect, Shape, segments,
};
use hayro_interpret::{BlendMode, CacheKey, ClipPath, Context, Device, DrawMode, DrawProps, Image};
use hayro_interpret::{ImageDrawProps, InterpreterCache, InterpreterSettings, SoftMask};
use hayro_interpret::{TransformExt, interpret_page};
use icu_normalizer::ComposingNormalizerBorrowed;
use std::collections::BTreeSet;

/// Glyph-space units per em.
const EM: f64 = 1_000.0;
/// Filled shapes up to this thickness, in points, count as lines.
const THICKNESS_MAX: f64 = 3.0;
/// Any more lines indicate a drawing and would only slow down table cell detection.
const LINES_MAX: usize = 20_000;
/// A scanned page may still have a page number or a signature stamp as text.
const SCAN_GLYPHS_MAX: usize = 40;
const STAMP_GLYPHS_MAX: usize = 300;
/// The number of curves in one line of text converted to outlines.
const OUTLINED_CURVES_MIN: usize = 300;

/// Positions are in points, from the top left.
#[derive(Debug, Default)]
pub(super) struct Canvas {
    pub(super) glyphs: Vec<Glyph>,
    pub(super) lines: Vec<Line>,
    pub(super) pictures: BTreeSet<u128>,
    /// The fraction of the page covered by images.
    covered: f64,
    area: f64,
    curves: usize,
    /// Whether the page has an invisible OCR text layer.
    has_text_layer: bool,
    /// The first glyph index and replacement text of each open marked-content sequence.
    marked: Vec<(usize, Option<String>)>,
    element: u32,
}

impl Canvas {
    pub(super) fn of<'a>(page: &Page<'a>, cache: &InterpreterCache<'a>) -> Self {
        let (width, height) = page.render_dimensions();
        let bounds = Rect::new(0.0, 0.0, width.into(), height.into());
        let (upright, settings) = (page.initial_transform(true), InterpreterSettings::default());
        let mut context = Context::new(upright.to_kurbo(), bounds, cache, page.xref(), settings);
        let mut canvas = Self {
            area: bounds.area(),
            ..Self::default()
        };
        interpret_page(page, &mut context, &mut canvas);
        canvas.turn_vertical_text();
        canvas
    }

    /// Browsers lay out vertical East Asian text as a stack of upright glyphs.
    fn turn_vertical_text(&mut self) {
        let is_below = |a: &Glyph, b: &Glyph| {
            let is_square =
                |it: &Glyph| it.degrees == 0 && it.text.starts_with(|it| it >= '\u{3000}');
            let (across, down) = (b.left - a.left, (b.baseline - a.baseline) / a.size);
            is_square(a)
                && is_square(b)
                && across.abs() < 0.1 * a.size
                && (0.9..1.1).contains(&down)
        };
        let columns = self.glyphs.chunk_by_mut(is_below).filter(|it| it.len() > 1);
        for it in columns.flatten() {
            (it.left, it.right, it.baseline) = (it.baseline, it.baseline + it.size, -it.left);
            it.degrees = 90;
        }
    }

    pub(super) fn is_scan(&self) -> bool {
        // A slide with a background image uses larger text than a stamp.
        let is_stamp =
            self.glyphs.len() <= STAMP_GLYPHS_MAX && self.glyphs.iter().all(|it| it.size < 13.0);
        let is_bare = self.glyphs.len() <= SCAN_GLYPHS_MAX || is_stamp;
        is_bare && self.covered > 0.5 && !self.has_text_layer
            || self.glyphs.is_empty() && !self.pictures.is_empty()
    }

    pub(super) fn has_unreadable_text(&self) -> bool {
        self.curves >= OUTLINED_CURVES_MIN && self.glyphs.len() <= SCAN_GLYPHS_MAX
            || self.glyphs.iter().any(|it| it.text.contains(UNREADABLE))
    }
}

fn text_of(glyph: &font::Glyph<'_>) -> String {
    let text = match glyph.as_unicode() {
        Some(BfString::Char(it)) => it.into(),
        Some(BfString::String(it)) => it,
        None => UNREADABLE.to_string(),
    };
    let plain = |it: char| match it {
        // Word's bullets.
        '\u{f0b7}' | '\u{f0a7}' | '\u{f0d8}' | '\u{f076}' => "•".to_owned(),
        _ if it.is_whitespace() || it == '\u{f020}' => " ".to_owned(),
        '\0'..='\u{1f}' | '\u{e000}'..='\u{f8ff}' => UNREADABLE.to_string(),
        // Fonts map some glyphs to look-alikes: radicals, ligatures or presentation forms.
        '\u{2e80}'..='\u{2fdf}' | '\u{fb00}'..='\u{fdff}' | '\u{fe70}'..='\u{fefc}' => {
            (ComposingNormalizerBorrowed::new_nfkc().normalize_iter([it].into_iter())).collect()
        }
        _ => it.into(),
    };
    text.chars().map(plain).collect()
}

impl<'a> Device<'a> for Canvas {
    fn draw_glyph_run(&mut self, run: &GlyphRun<'_, 'a>, props: DrawProps<'a>, mode: &DrawMode) {
        self.has_text_layer |= matches!(mode, DrawMode::Invisible);
        let is_vertical = run.writing_mode() == WritingMode::Vertical;
        for glyph in run.glyphs() {
            let [a, b, c, d, x, y] = (props.transform * glyph.transform()).as_coeffs();
            let mut size = c.hypot(d) * EM;
            let advance = match &**glyph {
                font::Glyph::Outline(it) => it.advance_width(),
                font::Glyph::Type3(it) => it.advance_width(),
            };
            let advance = advance.map_or(EM / 2.0, f64::from);
            let width = if is_vertical {
                size
            } else {
                advance * a.hypot(b)
            };
            // Bitmap fonts can use an arbitrary scale.
            if matches!(**glyph, font::Glyph::Type3(_)) && width > 3.0 * size {
                size = 2.0 * width;
            }
            // OCR text is slightly skewed.
            let tens = (b.atan2(a).to_degrees() / 10.0).round() as i32;
            let degrees = (tens * 10 + if is_vertical { 90 } else { 0 }).rem_euclid(360);
            let at = turned(degrees) * Point::new(x, y);
            if at.is_finite() && (size + width).is_finite() && size > 0.0 {
                self.glyphs.push(Glyph {
                    text: text_of(glyph),
                    left: at.x,
                    right: at.x + width.abs(),
                    baseline: at.y,
                    size,
                    degrees,
                    element: self.element,
                });
            }
        }
    }

    fn draw_path(&mut self, path: &BezPath, props: DrawProps<'a>, mode: &DrawMode) {
        let path = props.transform * path;
        let is_filled = matches!(mode, DrawMode::Fill(_));
        for shape in (path.elements()).chunk_by(|_, next| !matches!(next, PathEl::MoveTo(_))) {
            let segments = || segments(shape.iter().copied());
            let is_curve = |it: &PathSeg| !matches!(it, PathSeg::Line(_));
            self.curves += segments().filter(is_curve).count() * usize::from(is_filled);
            let (bounds, room) = (shape.bounding_box(), LINES_MAX > self.lines.len());
            let middle = bounds.center();
            if room && bounds.width() <= THICKNESS_MAX {
                (self.lines).push(Line::new((middle.x, bounds.y0), (middle.x, bounds.y1)));
            } else if room && bounds.height() <= THICKNESS_MAX {
                (self.lines).push(Line::new((bounds.x0, middle.y), (bounds.x1, middle.y)));
            } else if room && !is_filled {
                (self.lines).extend(segments().filter_map(|it| match it {
                    PathSeg::Line(line) => Some(line),
                    PathSeg::Quad(_) | PathSeg::Cubic(_) => None,
                }));
            }
        }
    }

    fn draw_image(&mut self, image: Image<'a, '_>, props: ImageDrawProps<'a>) {
        let pixels = f64::from(image.width()) * f64::from(image.height());
        self.covered += props.transform.determinant().abs() * pixels / self.area;
        self.pictures.insert(image.cache_key());
    }

    fn begin_marked_content(&mut self, _: &[u8], properties: Option<&Dict<'_>>) {
        self.element += u32::from(properties.is_some_and(|it| it.contains_key("MCID")));
        let actual = properties.and_then(|it| super::text(it, "ActualText"));
        self.marked.push((self.glyphs.len(), actual));
    }

    /// Scripts that join or reorder letters supply one text per glyph cluster.
    fn end_marked_content(&mut self) {
        let Some((from, Some(actual))) = self.marked.pop() else {
            return;
        };
        let cluster = self.glyphs.drain(from.min(self.glyphs.len())..);
        let cluster = cluster.reduce(|all, it| {
            let (left, right) = (all.left.min(it.left), all.right.max(it.right));
            let base = if all.right > all.left { all } else { it };
            Glyph {
                left,
                right,
                ..base
            }
        });
        (self.glyphs).extend(cluster.map(|it| Glyph { text: actual, ..it }));
    }

    fn push_clip_path(&mut self, _: &ClipPath) {}

    fn pop_clip(&mut self) {}

    fn push_transparency_group(
        &mut self,
        _: f32,
        _: Option<SoftMask<'a>>,
        _: BlendMode,
        _: bool,
        _: bool,
    ) {
    }

    fn pop_transparency_group(&mut self) {}
}

/// Rotates the page so that text at this angle runs left to right.
pub(super) fn turned(degrees: i32) -> Affine {
    Affine::rotate(-f64::from(degrees).to_radians())
}
