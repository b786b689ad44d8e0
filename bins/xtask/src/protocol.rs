//! `docs/internals/protocol.md` carries a digest of the sources that define the wire, so that
//! neither changes alone.

#[cfg(test)]
mod tests;

use crate::finding::Report;
use crate::source::{self, is_test};
use crate::workspace::{File, Workspace};
use anyhow::{Context, Result, ensure};

const DOCUMENT: &str = "docs/internals/protocol.md";
/// The folder of the frames.
const FOLDER: &str = "messages/src/wire/";
/// The sources of the types in its frames.
const PARTS: [&str; 16] = [
    "messages/src/base32.rs",
    "messages/src/bounded.rs",
    "messages/src/digest.rs",
    "messages/src/ids.rs",
    "messages/src/job.rs",
    "messages/src/job/options.rs",
    "messages/src/limits.rs",
    "messages/src/record.rs",
    "messages/src/record/capabilities.rs",
    "messages/src/record/fields.rs",
    "messages/src/record/key.rs",
    "messages/src/relay.rs",
    "messages/src/text.rs",
    "messages/src/ticket.rs",
    "messages/src/time.rs",
    "messages/src/trace.rs",
];
/// The text before the digest on the document's last line.
const MARK: &str = "Digest of the sources that this page describes: `";

/// Checks that the document has the digest of these sources.
pub(crate) fn run(workspace: &Workspace) -> Result<Report> {
    let files = workspace.files()?;
    let sources: Vec<&File> = files.iter().filter(|file| is_wire(&file.path)).collect();
    for part in PARTS {
        let is_there = sources.iter().any(|file| file.path == part);
        ensure!(is_there, "{part} is gone");
    }
    let document = with_hash(&workspace.read(DOCUMENT)?, &digest(&sources)?);
    Ok(Report {
        findings: Vec::new(),
        summary: format!("{} sources", sources.len()),
        record: Some((DOCUMENT, document)),
    })
}

fn is_wire(path: &str) -> bool {
    let is_inside = path.starts_with(FOLDER) && path.ends_with(".rs");
    is_inside && !is_test(path) || PARTS.contains(&path)
}

/// The digest of code and quoted texts, in order of path: comments and layout do not count,
/// because they are not on the wire.
fn digest(sources: &[&File]) -> Result<String> {
    let mut hasher = blake3::Hasher::new();
    for File { path, text } in sources {
        let text = text.as_deref();
        let lines = source::lines(text.with_context(|| format!("{path} is not text"))?);
        let code: Vec<&str> = lines.iter().map(|line| &*line.code).collect();
        let code = code.join("\n");
        let quoted = lines.iter().map(|line| &*line.quoted);
        let quoted = quoted.filter(|text| !text.is_empty());
        for part in [&**path]
            .into_iter()
            .chain(source::tokens(&code))
            .chain(quoted)
        {
            hasher.update(part.as_bytes());
            hasher.update(b"\n");
        }
    }
    Ok(hasher.finalize().to_hex().to_string())
}

fn with_hash(document: &str, hash: &str) -> String {
    let kept = document.lines().filter(|line| !line.starts_with(MARK));
    let kept: Vec<&str> = kept.collect();
    format!("{}\n\n{MARK}{hash}`\n", kept.join("\n").trim_end())
}
