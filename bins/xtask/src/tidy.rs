//! Rules for files, one function per rule.

#[cfg(test)]
mod tests;

use crate::edges;
use crate::finding::{Finding, Report};
use crate::source::{self, Line, is_test, words};
use crate::workspace::{File, Workspace};
use anyhow::Result;

/// Characters of one line: what fits beside a second file.
const LINE_CHARS_MAX: usize = 100;
/// The texts of the workspace's own licences: either one alone allows its use.
const LICENCES: [&str; 2] = ["LICENSE-APACHE", "LICENSE-MIT"];
/// Names that say nothing about what is inside, so that anything ends up there.
const VAGUE: [&str; 3] = ["utils", "common", "misc"];
/// Folders of one person's machine. In halves, so that this file does not name them.
const MACHINE_FOLDERS: [(&str, &str); 6] = [
    ("/ho", "me/"),
    ("/ro", "ot/"),
    ("/Use", "rs/"),
    ("/wo", "rk/"),
    ("/fa", "rm/"),
    ("/tm", "p/bash_jobs"),
];
/// Reminders of unfinished work. In halves, so that this file does not hold them.
const REMINDERS: [(&str, &str); 3] = [("FIX", "ME"), ("TO", "DO"), ("XX", "X")];
/// Code that stands for unfinished work, without the white space.
const STUBS: [(&str, &str); 4] = [
    ("todo!", "unfinished code"),
    ("unimplemented!", "unfinished code"),
    ("#[ignore", "a test that nobody runs"),
    ("#[should_panic", "any panic passes it: assert the outcome"),
];
/// Words that tell what the code was.
const HISTORY: [&str; 13] = [
    "no longer",
    "previously",
    "formerly",
    "was removed",
    "were removed",
    "has been removed",
    "was renamed",
    "instead of the old",
    "now uses",
    "now does",
    "backwards compatibility",
    "legacy",
    "used to",
];
/// Forms of `be`, which begin no history: "is used to sign".
const FORMS_OF_BE: [&str; 8] = ["is", "are", "be", "been", "being", "was", "were", "not"];
/// The headings of an actor's page, in order.
const HEADINGS: [&str; 6] = [
    "Role",
    "Inputs",
    "Output",
    "Invariants",
    "Failure",
    "After restart",
];
/// Names that a pure source may not use, and their replacements.
const IMPURE: [(&str, &str); 23] = [
    ("Instant", "time is an input: `now`"),
    ("SystemTime", "time is an input: `now`"),
    ("HashMap", "its order is visible: BTreeMap"),
    ("HashSet", "its order is visible: BTreeSet"),
    ("RandomState", "chance comes from the seed"),
    ("thread_rng", "chance comes from the seed"),
    ("getrandom", "chance comes from the seed"),
    ("tokio", "the runtime belongs to host and drivers"),
    ("ractor", "the runtime belongs to host and drivers"),
    ("tracing", LOG),
    ("println", LOG),
    ("eprintln", LOG),
    ("dbg", LOG),
    ("stderr", LOG),
    ("async", "a step waits for nothing"),
    ("await", "a step waits for nothing"),
    ("TcpStream", "sockets belong to drivers"),
    ("TcpListener", "sockets belong to drivers"),
    ("UdpSocket", "sockets belong to drivers"),
    ("env", OUTSIDE),
    ("fs", OUTSIDE),
    ("process", OUTSIDE),
    ("thread", OUTSIDE),
];
/// An actor reports in messages, in its view, or by ending its incarnation, so that a simulated run
/// misses no line of a log.
const LOG: &str = "logs are written by hosts and drivers";
const OUTSIDE: &str = "it reaches outside of the program";

/// Looks at every file.
pub(crate) fn run(workspace: &Workspace) -> Result<Report> {
    let files = workspace.files()?;
    Ok(Report {
        findings: look_at_all(&files, &|path| workspace.exists(path)),
        summary: format!("{} files", files.len()),
        record: None,
    })
}

/// Everything that is wrong with these files, alone and together.
fn look_at_all(files: &[File], exists: &dyn Fn(&str) -> bool) -> Vec<Finding> {
    let mut findings: Vec<Finding> = files.iter().flat_map(|file| look(file, exists)).collect();
    findings.extend(examples(files));
    let missing = LICENCES.into_iter().filter(|path| !exists(path));
    let what = "the manifests name this licence, and its text is missing";
    findings.extend(missing.map(|path| Finding::on(path, what)));
    findings
}

/// Everything that is wrong with one file.
fn look(File { path, text }: &File, exists: &dyn Fn(&str) -> bool) -> Vec<Finding> {
    let text = text.as_deref().unwrap_or_default();
    let mut findings = Vec::new();
    for (at, line) in text.split('\n').enumerate() {
        let faults = faults_of_line(path, line).into_iter();
        findings.extend(faults.map(|what| Finding::at(path, at + 1, what)));
    }
    if path.ends_with(".md") {
        findings.extend(links(path, text, exists));
    }
    if path.ends_with(".rs") {
        let lines = source::lines(text);
        findings.extend(vague_name(path));
        findings.extend(stubs(path, &lines));
        findings.extend(history(path, &lines));
        findings.extend(impure(path, &lines));
        findings.extend(crate::absent::check(path, &lines));
        findings.extend(actor_page(path, text));
    }
    findings
}

/// What is wrong with a line, whatever stands around it.
fn faults_of_line(path: &str, line: &str) -> Vec<String> {
    let has_end = |ends: &[&str]| ends.iter().any(|end| path.ends_with(end));
    // Scripts in Python and manifests may have long lines: their tables and lists do not read
    // better in pieces.
    let is_short = path == "Makefile" || path.starts_with(".ci/") || has_end(&[".rs", ".sh"]);
    let is_code = is_short || has_end(&[".py", ".toml"]);
    let mut faults = Vec::new();
    for (head, tail) in MACHINE_FOLDERS {
        let folder = format!("{head}{tail}");
        if names_folder(line, &folder) {
            faults.push(format!("`{folder}` is a path of one machine"));
        }
    }
    if (is_code || has_end(&[".md", ".yml"])) && line.ends_with(char::is_whitespace) {
        faults.push("the line ends in white space".to_owned());
    }
    let chars = line.chars().count();
    let has_url = line.contains("https://") || line.contains("http://");
    if is_short && chars > LINE_CHARS_MAX && !has_url {
        let what = format!("{chars} characters, where at most {LINE_CHARS_MAX} are allowed");
        faults.push(what);
    }
    for (head, tail) in REMINDERS {
        if is_code && words(line).any(|word| word.strip_prefix(head) == Some(tail)) {
            faults.push(format!("`{head}{tail}`: do it, or open an issue"));
        }
    }
    faults
}

/// Whether `folder` begins a path somewhere in the line, and is not the middle of one.
fn names_folder(line: &str, folder: &str) -> bool {
    line.match_indices(folder).any(|(at, _)| {
        let before = line[..at].chars().last();
        before.is_none_or(|c| !c.is_alphanumeric() && !"._-~}*/)".contains(c))
    })
}

/// Modules whose name fits everything.
fn vague_name(path: &str) -> Option<Finding> {
    let name = path.split(['/', '.']).find(|part| VAGUE.contains(part))?;
    let what = format!("`{name}` says nothing: name the module after what it holds");
    Some(Finding::on(path, what))
}

fn stubs(path: &str, lines: &[Line]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let code: String = line.code.split_whitespace().collect();
        for (stub, why) in STUBS {
            if code.contains(stub) {
                findings.push(Finding::at(path, at + 1, format!("`{stub}`: {why}")));
            }
        }
    }
    findings
}

/// Comments that tell what the code was. Phrases are found across line breaks.
fn history(path: &str, lines: &[Line]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut number = 1;
    let goes_on = |line: &Line, next: &Line| {
        let is_alone = next.code.trim().is_empty();
        is_alone && !line.comment.is_empty() && !next.comment.is_empty()
    };
    for block in lines.chunk_by(goes_on) {
        let text: Vec<&str> = block.iter().flat_map(|line| words(&line.comment)).collect();
        let text = format!(" {} ", text.join(" ").to_lowercase());
        for phrase in HISTORY {
            let spaced = format!(" {phrase} ");
            let is_told = text.match_indices(&spaced).any(|(at, _)| {
                let before = text[..at].rsplit(' ').next().unwrap_or_default();
                phrase != "used to" || !FORMS_OF_BE.contains(&before)
            });
            if is_told {
                let what = format!("`{phrase}`: say what the code does; the log tells history");
                findings.push(Finding::at(path, number, what));
            }
        }
        number += block.len();
    }
    findings
}

/// Pure crates name no clock, environment, thread, socket or unordered map. Their tests may: they
/// do not run in a node.
fn impure(path: &str, lines: &[Line]) -> Vec<Finding> {
    let mut findings = Vec::new();
    if !edges::is_pure(path) || is_test(path) {
        return findings;
    }
    // A module of tests is the last item of its file.
    let code = lines.iter().take_while(|line| line.code != "mod tests {");
    for (at, line) in code.enumerate() {
        for (name, why) in IMPURE {
            if words(&line.code).any(|word| word == name) {
                let what = format!("`{name}` in a pure crate: {why}");
                findings.push(Finding::at(path, at + 1, what));
            }
        }
    }
    findings
}

/// Every actor begins with the same page. A test of the actor compares its table with the code.
fn actor_page(path: &str, text: &str) -> Option<Finding> {
    let parts: Vec<&str> = path.split('/').collect();
    if !matches!(parts[..], ["actors", _, "src", "lib.rs"]) {
        return None;
    }
    let page = text.lines().map_while(|line| line.strip_prefix("//!"));
    let page = page.map(str::trim);
    let has_table = page.clone().any(|line| line.starts_with("| input "));
    let headings: Vec<&str> = page.filter_map(|line| line.strip_prefix("# ")).collect();
    let what = format!("a page has a table of `input` and phase, and the headings {HEADINGS:?}");
    (headings != HEADINGS || !has_table).then(|| Finding::on(path, what))
}

/// Examples in crates whose manifests say that they have none. Other fences are tagged as text.
fn examples(files: &[File]) -> Vec<Finding> {
    let mut without = Vec::new();
    for File { path, text } in files {
        let text = text.as_deref().unwrap_or_default();
        let folder = path.strip_suffix("Cargo.toml");
        without.extend(folder.filter(|_| text.contains("\ndoctest = false")));
    }
    let mut findings = Vec::new();
    for File { path, text } in files.iter().filter(|file| file.path.ends_with(".rs")) {
        let folder = without.iter().find(|folder| path.starts_with(**folder));
        let Some((folder, text)) = folder.zip(text.as_deref()) else {
            continue;
        };
        let mut is_open = false;
        for (at, line) in text.lines().map(str::trim).enumerate() {
            let doc = line.strip_prefix("///");
            let doc = doc.or_else(|| line.strip_prefix("//!"));
            is_open &= doc.is_some();
            let Some(tag) = doc.and_then(|doc| doc.trim().strip_prefix("```")) else {
                continue;
            };
            is_open = !is_open;
            if is_open && tag != "text" {
                let what = "an example that nobody runs: take `doctest = false` out of";
                findings.push(Finding::at(
                    path,
                    at + 1,
                    format!("{what} {folder}Cargo.toml"),
                ));
            }
        }
    }
    findings
}

/// Relative links of a Markdown file that lead nowhere.
fn links(path: &str, text: &str, exists: &dyn Fn(&str) -> bool) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut is_fenced = false;
    for (at, line) in text.lines().enumerate() {
        is_fenced ^= line.trim_start().starts_with("```");
        let broken = targets(line)
            .into_iter()
            .filter(|to| !leads(path, to, exists));
        for to in broken.filter(|_| !is_fenced) {
            let what = format!("the link to `{to}` leads nowhere");
            findings.push(Finding::at(path, at + 1, what));
        }
    }
    findings
}

/// The targets of `[text](target)` and `[name]: target`, outside of code.
fn targets(line: &str) -> Vec<String> {
    let prose: String = line.split('`').step_by(2).collect::<Vec<_>>().join("``");
    let inline = prose.split("](").skip(1);
    let inline = inline.filter_map(|rest| rest.split(')').next());
    let named = prose
        .strip_prefix('[')
        .and_then(|rest| rest.split_once("]: "));
    let all = inline.chain(named.map(|(_, target)| target));
    let bare = all.filter_map(|to| to.trim().trim_start_matches('<').split([' ', '>']).next());
    bare.map(str::to_owned).collect()
}

/// Whether a link of the file at `from` leads to a file, elsewhere, or to a place in the same file.
fn leads(from: &str, target: &str, exists: &dyn Fn(&str) -> bool) -> bool {
    let file = target.split(['#', '?']).next().unwrap_or_default();
    let is_elsewhere = target.contains("://") || target.starts_with("mailto:");
    is_elsewhere || file.is_empty() || resolve(from, file).is_some_and(|file| exists(&file))
}

/// Where a link of the file at `from` leads, from the root; nothing where it leaves the checkout.
fn resolve(from: &str, target: &str) -> Option<String> {
    let folder = match target.strip_prefix('/') {
        Some(_) => "",
        None => from.rsplit_once('/').map_or("", |(folder, _)| folder),
    };
    let mut parts = Vec::new();
    for part in folder.split('/').chain(target.split('/')) {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop()?;
            }
            name => parts.push(name),
        }
    }
    Some(parts.join("/"))
}
