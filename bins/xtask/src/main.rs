//! Checks that the compiler does not make: `cargo run -p xtask -- all`.
//!
//! Each check is a pure function over texts and tables, so that its tests plant violations in
//! strings; only [`workspace`] and [`run`] touch files and processes.

mod absent;
mod edges;
mod finding;
mod marks;
mod metadata;
mod protocol;
mod scenarios;
mod source;
mod tidy;
mod workspace;

#[cfg(test)]
mod tests;

use anyhow::{Result, ensure};
use finding::{Finding, Report, differences};
use std::process::ExitCode;
use workspace::Workspace;

const USAGE: &str = "usage: cargo run -p xtask -- COMMAND

  tidy                     rules for files, comments, names, links, and what must be absent
  edges [--write]          who may depend on whom; --write records the closures of pure crates
  protocol-hash [--write]  the protocol page matches the wire; --write records its hash
  marks [--write]          simulation/marks.txt lists every mark; --write records them
  scenarios [--write]      the scenario reference is current; --write generates it
  all                      all of these checks";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match run(&args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            say(&format!("xtask: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

type Check = fn(&Workspace) -> Result<Report>;

const CHECKS: [(&str, Check); 5] = [
    ("tidy", tidy::run),
    ("edges", edges::run),
    ("protocol-hash", protocol::run),
    ("marks", marks::run),
    ("scenarios", scenarios::run),
];

fn checks_of(args: &[&str]) -> Vec<(&'static str, Check)> {
    let asked = CHECKS.into_iter().filter(|(name, _)| match args {
        ["all"] => true,
        [wanted] | [wanted, "--write"] => wanted == name,
        _ => false,
    });
    asked.collect()
}

/// Whether every check that was asked for passed.
fn run(args: &[&str]) -> Result<bool> {
    let asked = checks_of(args);
    ensure!(!asked.is_empty(), "{USAGE}");
    let workspace = Workspace::find()?;
    let mut passed = true;
    for (name, check) in asked {
        let report = check(&workspace);
        let report = report.and_then(|it| compare(&workspace, it, args.contains(&"--write")));
        passed &= tell(name, report);
    }
    Ok(passed)
}

/// Compares the file that records what a check found, or writes it.
fn compare(workspace: &Workspace, mut report: Report, writes: bool) -> Result<Report> {
    if let Some((path, wanted)) = &report.record {
        if writes {
            workspace.write(path, wanted)?;
        }
        let found = differences(path, &workspace.read(path)?, wanted);
        report.findings.extend(found);
    }
    Ok(report)
}

/// Prints a report; a check that could not be made counts as one that failed.
fn tell(check: &str, report: Result<Report>) -> bool {
    let report = report.unwrap_or_else(|error| Report {
        findings: vec![Finding::on(check, format!("{error:#}"))],
        summary: "could not be checked".to_owned(),
        record: None,
    });
    for finding in &report.findings {
        say(&finding.to_string());
    }
    let verdict = match report.findings.len() {
        0 => "ok".to_owned(),
        1 => "1 finding".to_owned(),
        many => format!("{many} findings"),
    };
    say(&format!("{check}: {verdict}: {}", report.summary));
    report.findings.is_empty()
}

#[expect(clippy::print_stdout, reason = "findings are this program's product")]
fn say(line: &str) {
    println!("{line}");
}
