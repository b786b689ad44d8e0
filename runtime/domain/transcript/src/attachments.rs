//! The pictures and documents of a question. The page writes them at the end of its text.

const DOCUMENT: &str = "<document name=\"";
const DOCUMENT_END: &str = "\n</document>";
/// The longest name of a file, in any script. Each passage has a copy.
const NAME_BYTES_MAX: usize = 1_024;

/// An attached text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Document<'a> {
    /// The name of its file.
    pub name: &'a str,
    /// All of it.
    pub text: &'a str,
}

impl Document<'_> {
    pub(crate) fn written(self) -> String {
        format!("{DOCUMENT}{}\">\n{}{DOCUMENT_END}", self.name, self.text)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Question<'a> {
    pub(crate) said: String,
    pub(crate) documents: Vec<Document<'a>>,
    /// Their keys.
    pub(crate) pictures: Vec<&'a str>,
}

impl<'a> Question<'a> {
    pub(crate) fn parse(content: &'a str) -> Self {
        let (mut question, mut rest) = (Self::default(), content);
        // Without this, each beginning that has no end would be searched to the end of the text.
        let tail = content.rsplit(DOCUMENT_END).next().map_or(0, str::len);
        while let Some((before, after)) = rest.split_once("\n\n") {
            question.said.push_str(before);
            rest = if let Some((key, behind)) = picture(after) {
                question.pictures.push(key);
                behind
            } else if let Some((it, behind)) =
                (after.len() > tail).then(|| document(after)).flatten()
            {
                question.documents.push(it);
                behind
            } else {
                question.said.push('\n');
                &rest[before.len() + 1..]
            };
        }
        question.said.push_str(rest);
        question
    }
}

fn picture(text: &str) -> Option<(&str, &str)> {
    let (key, rest) = text.strip_prefix("![picture](")?.split_at_checked(16)?;
    let is_key = key
        .bytes()
        .all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
    Some((key, rest.strip_prefix(')').filter(|_| is_key)?))
}

fn document(text: &str) -> Option<(Document<'_>, &str)> {
    let (line, rest) = text.strip_prefix(DOCUMENT)?.split_once('\n')?;
    let name = line
        .strip_suffix("\">")
        .filter(|it| it.len() <= NAME_BYTES_MAX && !it.contains('"'))?;
    let (text, rest) = rest.split_once(DOCUMENT_END)?;
    Some((Document { name, text }, rest))
}
