//! Reads saved e-mails and mbox files.

use super::Document;
use mail_parser::decoders::html::html_to_text;
use mail_parser::mailbox::mbox::MessageIterator;
use mail_parser::{Address, Message, MessageParser, MessagePart, MimeHeaders, PartType};

/// How much is scanned for headers. Servers add long signatures.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// The HTML elements that start a new line.
const BLOCKS: &str = "p br div table tr li dt dd h1 h2 h3 h4 h5 h6 blockquote pre hr";
/// The nesting limit for forwarded messages.
const DEPTH_MAX: usize = 8;

/// Returns `None` unless the file is a MIME message, so text that only looks like mail is left
/// alone.
pub(super) fn read(bytes: &[u8]) -> Option<Document> {
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(HEAD_BYTES_MAX)]).to_lowercase();
    let is_mailbox = bytes.starts_with(b"From ");
    let lines = head.lines().skip(usize::from(is_mailbox));
    let lines = lines
        .take_while(|it| !it.is_empty())
        .filter(|it| !it.starts_with([' ', '\t']));
    let names: Option<Vec<_>> = lines.map(|it| Some(it.split_once(':')?.0)).collect();
    let has = |some: &[&str]| names.iter().flatten().any(|it| some.contains(it));
    if !has(&["mime-version", "content-type"]) || !has(&["from", "subject"]) {
        return None;
    }
    let (mut document, mut files, parser) = (Document::default(), 0, MessageParser::new());
    if is_mailbox {
        for it in MessageIterator::new(bytes) {
            files += add(&parser.parse(it.ok()?.contents())?, &mut document, 0);
        }
    } else {
        files = add(&parser.parse(bytes)?, &mut document, 0);
    }
    document.leave_out(files, "attached file");
    Some(document)
}

/// Appends a message, and returns the number of skipped attachments.
fn add(message: &Message<'_>, to: &mut Document, depth: usize) -> usize {
    let headers = [
        ("From", message.from().map(people)),
        ("To", message.to().map(people)),
        ("Cc", message.cc().map(people)),
        ("Date", message.date().map(mail_parser::DateTime::to_rfc822)),
        ("Subject", message.subject().map(str::to_owned)),
    ];
    for (name, value) in headers {
        to.text.extend(value.map(|it| format!("{name}: {it}\n")));
    }
    let is_blank = |it: &MessagePart<'_>| it.text_contents().is_none_or(|it| it.trim().is_empty());
    let has_text = !message.text_bodies().all(is_blank);
    let bodies = if has_text {
        &message.text_body
    } else {
        &message.html_body
    };
    for part in bodies.iter().filter_map(|it| message.part(*it)) {
        let text = part.text_contents().unwrap_or_default();
        let text = if part.is_text_html() {
            of_html(text)
        } else {
            text.replace("\r\n", "\n")
        };
        to.text += &format!("\n{}\n\n", text.trim());
        if part.is_encoding_problem && to.left_out.is_empty() {
            to.left_out.push("text with a damaged encoding".to_owned());
        }
    }
    let mut files = 0;
    for part in message.attachments() {
        if let (PartType::Message(inner), ..DEPTH_MAX) = (&part.body, depth) {
            files += add(inner, to, depth + 1);
        } else {
            let name = part.attachment_name().unwrap_or("a file");
            to.text += &format!("[Attached, and not read: {name}]\n\n");
            files += 1;
        }
    }
    files
}

fn people(all: &Address<'_>) -> String {
    let written = all.iter().map(|it| match (it.name(), it.address()) {
        (Some(name), Some(address)) => format!("{name} <{address}>"),
        (name, address) => name.or(address).unwrap_or_default().to_owned(),
    });
    Vec::from_iter(written).join(", ")
}

/// Converts HTML to text. The library strips tags without a separator, which would join adjacent
/// cells.
fn of_html(html: &str) -> String {
    let mut tags = html.split('<');
    let (mut marked, mut is_in_cell) = (tags.next().unwrap_or_default().to_owned(), false);
    for tag in tags {
        let name = tag.split(|it: char| it == '>' || it.is_whitespace()).next();
        let name = name.unwrap_or_default().to_ascii_lowercase();
        let is_block = BLOCKS.split(' ').any(|it| it == name.trim_matches('/'));
        is_in_cell = matches!(&*name, "td" | "th")
            || is_in_cell && !matches!(name.trim_start_matches('/'), "tr" | "table");
        let instead = match &*name {
            "td" | "th" => " | ",
            "sup" => "^(",
            "sub" => "_(",
            "/sup" | "/sub" => ")",
            "/tr" => " |",
            _ if is_block && is_in_cell => " ",
            _ if is_block => "<br>",
            _ => {
                marked.extend(["<", tag]);
                continue;
            }
        };
        marked.extend([instead, tag.split_once('>').map_or("", |it| it.1)]);
    }
    let text = html_to_text(&marked);
    let lines = text.lines().map(str::trim).filter(|it| !it.is_empty());
    Vec::from_iter(lines).join("\n")
}
