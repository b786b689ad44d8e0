//! Preserves superscripts and subscripts, so that 10⁶ does not become 106.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Script {
    Raised,
    Lowered,
}

const PLAIN: &str = "0123456789+-−–=()";

impl Script {
    /// Classifies a Word baseline offset. Smaller offsets only align text with an image.
    pub(super) const fn of_offset(half_points: i16) -> Option<Self> {
        match half_points {
            4..=24 => Some(Self::Raised),
            -24..=-4 => Some(Self::Lowered),
            _ => None,
        }
    }

    /// The Unicode superscript or subscript form of a digit or sign.
    pub(super) fn of_sign(self, sign: char) -> Option<char> {
        let shifted = match self {
            Self::Raised => "⁰¹²³⁴⁵⁶⁷⁸⁹⁺⁻⁻⁻⁼⁽⁾",
            Self::Lowered => "₀₁₂₃₄₅₆₇₈₉₊₋₋₋₌₍₎",
        };
        Some(
            PLAIN
                .chars()
                .zip(shifted.chars())
                .find(|it| it.0 == sign)?
                .1,
        )
    }

    /// Leaves words unchanged: they are ordinal suffixes, trademarks or small print.
    pub(super) fn apply(self, text: &str) -> String {
        let core = text.trim();
        let is_word = core.chars().filter(|it| it.is_alphabetic()).count() > 1;
        let is_listed = |it: char| self.of_sign(it).is_some() || it == ',' || it == ' ';
        let shifted = if core.chars().all(is_listed) {
            let signs = core.chars().map(|it| self.of_sign(it).unwrap_or(it));
            signs.collect()
        } else if core.contains(char::is_numeric) && core.len() <= EXPRESSION_BYTES_MAX
            || !is_word && core.contains(char::is_alphabetic)
        {
            format!("{}({core})", if self == Self::Raised { '^' } else { '_' })
        } else {
            return text.to_owned();
        };
        text.replacen(core, &shifted, 1)
    }
}

/// Longer text is not treated as an exponent or index.
const EXPRESSION_BYTES_MAX: usize = 24;
