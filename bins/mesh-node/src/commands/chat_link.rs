//! `mesh-node chat-link`.

use super::client;
use crate::print::{self, Output};
use anyhow::Result;
use node::operations::{ChatLink, ChatLinks, OpenChatLink};
use qrcode::QrCode;
use qrcode::render::unicode::Dense1x2;
use std::io::IsTerminal;
use std::path::Path;

/// A link that nobody remembers is not open for ever.
const VALID_SECS_MAX: u64 = 30 * 86_400;

pub(super) fn run(home: &Path, valid: &str, end: bool, as_json: bool) -> Result<Output> {
    let outcome = if end {
        client(home).run(ChatLink { open: false })?
    } else {
        let secs = super::seconds(valid).filter(|secs| (1..=VALID_SECS_MAX).contains(secs));
        let wrong = format!("--valid {valid}: use a time such as 90s, 30m, 12h or 7d, up to 30d");
        let valid_secs = secs.ok_or(node::operations::Error::InvalidSetting(wrong))?;
        client(home).run(OpenChatLink { valid_secs })?
    };
    let links = match &outcome.value {
        ChatLinks::Links(links) => links.split_first(),
        ChatLinks::Ended(_) => None,
    };
    let Some((first, others)) = links else {
        return Ok(Output::of(&outcome, ["ended"]));
    };
    // The link stays in sight below its picture.
    if !as_json
        && std::io::stdout().is_terminal()
        && let Ok(code) = QrCode::new(first)
    {
        print::picture(&code.render::<Dense1x2>().build());
    }
    let mut output = Output::of(&outcome, [first]);
    for link in others {
        output = output.note(format!(
            "Link for another local network that this computer is on: {link}"
        ));
    }
    let (who, warning) = match first.starts_with("https:") {
        true => ("Anyone", ""),
        false => (
            "Anyone on the same local network",
            " Their messages are not encrypted on that network.",
        ),
    };
    Ok(output.note(format!(
        "{who} who has this link can chat with all models here for {valid}.{warning} To turn the \
         link off, run `mesh-node chat-link --end`."
    )))
}
