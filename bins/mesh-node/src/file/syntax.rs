//! Rewrites what is not TOML, or not the TOML that its author meant, but has one meaning. Lines
//! keep their numbers.

use std::ops::Range;

/// The text with Windows paths in single quotes, and with quotes around bare values.
pub(crate) fn repaired(text: &str) -> String {
    let mut key = "";
    let lines = text.split_inclusive('\n').map(|line| {
        // A list of paths may go on over several lines.
        key = assignment(line).map_or(key, |(key, _)| key);
        if PATH_KEYS.contains(&key) {
            with_literal_paths(line)
        } else {
            with_quoted_decimal(line).unwrap_or_else(|| line.to_owned())
        }
    });
    let mut text: String = lines.collect();
    for _ in 0..REPAIRS_MAX {
        let Some(line) = faulty_line(&text) else {
            break;
        };
        let Some(quoted) = with_quotes(&text[line.clone()]) else {
            break;
        };
        text.replace_range(line, &quoted);
    }
    text
}

/// The last part of the key that a line sets, and what follows its `=`.
pub(super) fn assignment(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split_once('=')?;
    let last = key.rsplit('.').next()?.trim();
    let is_bare = last
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || it == '_');
    (is_bare && !key.starts_with('#')).then_some((last, value))
}

fn faulty_line(text: &str) -> Option<Range<usize>> {
    let at = toml::from_str::<toml::Table>(text).err()?.span()?.start;
    let start = text.get(..at)?.rfind('\n').map_or(0, |end| end + 1);
    let end = text[start..]
        .find(['\r', '\n'])
        .map_or(text.len(), |end| start + end);
    Some(start..end)
}

/// `memory = 6GB`, `mdns = Yes`, or a value in the curly quotes of a word processor.
fn with_quotes(line: &str) -> Option<String> {
    let (key, rest) = assignment(line)?;
    let head = &line[..line.len() - rest.len()];
    let straight = rest.replace(['“', '”', '„'], "\"").replace(['‘', '’'], "'");
    if straight != rest && !rest.contains(['"', '\'']) {
        let line = format!("{head}{straight}");
        return Some(if PATH_KEYS.contains(&key) {
            with_literal_paths(&line)
        } else {
            line
        });
    }
    let (value, comment) = value_and_comment(rest);
    // Commas may separate the entries of a list. A valid value is not the line's fault.
    let is_bare = !value.is_empty()
        && !value.starts_with('#')
        && !value.contains(['"', '\'', '[', '{', ',', '=']);
    (is_bare && value.parse::<toml::Value>().is_err()).then(|| format!("{head} '{value}'{comment}"))
}

/// TOML reads `context = 128.000` as 128. No setting has decimals.
fn with_quoted_decimal(line: &str) -> Option<String> {
    let (key, rest) = assignment(line)?;
    let (head, (value, comment)) = (&line[..line.len() - rest.len()], value_and_comment(rest));
    let is_decimal = value.contains('.') && value.parse::<f64>().is_ok();
    (is_decimal && super::values::example(key).is_some())
        .then(|| format!("{head} '{value}'{comment}"))
}

/// A bare value, and the rest of its line.
fn value_and_comment(rest: &str) -> (&str, &str) {
    let comment = [" #", "\t#"].iter().filter_map(|it| rest.find(it)).min();
    let value = rest[..comment.unwrap_or(rest.len())].trim_end();
    (value.trim_start(), &rest[value.len()..])
}

/// In double quotes, `C:\temp\new.gguf` would have a tab and a line break.
fn with_literal_paths(line: &str) -> String {
    let (mut repaired, mut rest) = (String::new(), line);
    while let Some(at) = rest.find(['"', '\'', '#']) {
        let (before, quoted) = rest.split_at(at);
        let quote = &quoted[..1];
        let Some((inner, after)) = quoted[1..].split_once(quote).filter(|_| quote != "#") else {
            break;
        };
        repaired.push_str(before);
        if quote == "\"" && is_windows_path(inner) {
            repaired.push_str(&match inner.contains('\'') {
                true => format!("\"{}\"", inner.replace('\\', "\\\\")),
                false => format!("'{inner}'"),
            });
        } else {
            repaired.extend([quote, inner, quote]);
        }
        rest = after;
    }
    repaired + rest
}

/// Whether a backslash in it is meant as one. No path has a control character.
fn is_windows_path(text: &str) -> bool {
    let has_drive = text.get(1..3) == Some(":\\") && text.get(1..4) != Some(":\\\\");
    let is_unicode = |escape: &str| {
        let digits = (escape.strip_prefix('u').and_then(|it| it.get(..4)))
            .or_else(|| escape.strip_prefix('U')?.get(..8));
        digits.is_some_and(|it| it.bytes().all(|digit| digit.is_ascii_hexdigit()))
    };
    let single = text.replace("\\\\", "/");
    // A last backslash escapes the quote, unless the path is a drive's.
    let mut escapes = single.split('\\').skip(1).filter(|it| !it.is_empty());
    has_drive || escapes.any(|it| !is_unicode(it))
}

const PATH_KEYS: [&str; 4] = ["models", "api_key_file", "upstream_key_file", "cwd"];
/// Each repair parses the file again. It has a few dozen keys.
const REPAIRS_MAX: usize = 64;
