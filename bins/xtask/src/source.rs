//! Rust sources, told apart into code and comments without parsing them.

#[cfg(test)]
mod tests;

/// One line. Strings and characters keep their quotes in the code and lose their content, so that
/// a word in a message is never taken for code or for a comment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Line {
    /// What the compiler sees.
    pub(crate) code: String,
    /// The text of comments, doc comments included.
    pub(crate) comment: String,
    /// The content of strings and characters.
    pub(crate) quoted: String,
}

/// Whether a file has nothing but tests.
pub(crate) fn is_test(path: &str) -> bool {
    path.split(['/', '.']).any(|part| part == "tests")
}

/// The identifiers and keywords of a piece of code, or the words of a text.
pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !is_word(c))
        .filter(|word| !word.is_empty())
}

/// The words of a piece of code and every other character that is not white space, in order.
pub(crate) fn tokens(code: &str) -> Vec<&str> {
    let mut rest = code.trim_start();
    let mut tokens = Vec::new();
    while let Some(c) = rest.chars().next() {
        let word = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
        let (token, after) = rest.split_at(if word == 0 { c.len_utf8() } else { word });
        tokens.push(token);
        rest = after.trim_start();
    }
    tokens
}

const fn is_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

pub(crate) fn lines(text: &str) -> Vec<Line> {
    let mut lines = vec![Line::default()];
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        if let Some(comment) = rest.strip_prefix("//") {
            let end = comment.find('\n').unwrap_or(comment.len());
            rest = put(&mut lines, comment, end, |line| &mut line.comment);
        } else if let Some(comment) = rest.strip_prefix("/*") {
            let end = comment.find("*/").unwrap_or(comment.len());
            rest = put(&mut lines, comment, end, |line| &mut line.comment);
            rest = rest.strip_prefix("*/").unwrap_or(rest);
        } else {
            let before = lines.last().and_then(|line| line.code.chars().last());
            let no_literal = [c.len_utf8(), 0, 0];
            let [opening, content, closing] = literal(rest, before).unwrap_or(no_literal);
            rest = put(&mut lines, rest, opening, |line| &mut line.code);
            rest = put(&mut lines, rest, content, |line| &mut line.quoted);
            rest = put(&mut lines, rest, closing, |line| &mut line.code);
        }
    }
    lines
}

/// Adds the first bytes of a text to a part of the last line; a line break begins another line.
/// Returns the rest of the text.
fn put<'a>(
    lines: &mut Vec<Line>,
    text: &'a str,
    bytes: usize,
    part: fn(&mut Line) -> &mut String,
) -> &'a str {
    let (taken, rest) = text.split_at(bytes);
    for (at, piece) in taken.split('\n').enumerate() {
        if at > 0 {
            lines.push(Line::default());
        }
        if let Some(line) = lines.last_mut() {
            part(line).push_str(piece);
        }
    }
    rest
}

/// The bytes of the opening, the content and the closing of a string or character that begins here.
fn literal(rest: &str, before: Option<char>) -> Option<[usize; 3]> {
    if let Some(content) = rest.strip_prefix('"') {
        let mut is_escaped = false;
        let len = content.find(|c: char| {
            let is_end = c == '"' && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            is_end
        })?;
        return Some([1, len, 1]);
    }
    if let Some(content) = rest.strip_prefix('\'') {
        let len = match content.chars().next()? {
            // The escaped character may itself be a quote.
            '\\' => 2 + content.get(2..)?.find('\'')?,
            c => c.len_utf8(),
        };
        // Without a second quote it is a lifetime.
        return content[len..].starts_with('\'').then_some([1, len, 1]);
    }
    // A raw string, unless this is the end of a name; `br` and `cr` begin such strings too.
    let is_name = before.is_some_and(|c| is_word(c) && c != 'b' && c != 'c');
    let after = rest.strip_prefix('r').filter(|_| !is_name)?;
    let hashes = after.len() - after.trim_start_matches('#').len();
    let content = after[hashes..].strip_prefix('"')?;
    let len = content.find(&format!("\"{}", "#".repeat(hashes)))?;
    Some([hashes + 2, len, hashes + 1])
}
