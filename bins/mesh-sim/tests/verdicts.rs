//! Every command that judges runs fails if something does not hold, and names it.

use anyhow::{Context as _, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Runs the command. Returns its exit code and all its output.
fn mesh_sim(args: &[&str]) -> Result<(Option<i32>, String)> {
    let out = Command::new(env!("CARGO_BIN_EXE_mesh-sim"))
        .args(args)
        .output()?;
    let said = [out.stdout, out.stderr].concat();
    let said = String::from_utf8_lossy(&said).into_owned();
    Ok((out.status.code(), said))
}

/// A folder of scenario files with these names. Each file expects at least so many sessions of its
/// only node, which has none.
fn folder(name: &str, files: &[(&str, u64)]) -> Result<PathBuf> {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::create_dir_all(&folder)?;
    for (file, sessions) in files {
        let text = format!(
            "guards = \"who is alone is alone\"\nseeds = [1]\nlasts = \"1s\"\n\
             [mesh]\nnodes = 1\n[[expect]]\n\
             that = {{ sessions = {{ node = 0, at_least = {sessions}, at_most = 9 }} }}\n"
        );
        std::fs::write(folder.join(file).with_extension("toml"), text)?;
    }
    Ok(folder)
}

fn check(args: &[&str], code: i32, words: &[&str]) -> Result<()> {
    let (ended, said) = mesh_sim(args)?;
    assert_eq!(ended, Some(code), "{args:?}: {said}");
    for word in words {
        assert!(said.contains(word), "{args:?}, not {word}: {said}");
    }
    Ok(())
}

#[test]
fn a_file_that_does_not_hold_fails_its_folder_by_name() -> Result<()> {
    let good = folder("good", &[("right", 0)])?;
    let good = good.to_string_lossy();
    let holds = ["holds  right", "1 files, all as they say"];
    check(&["scenarios", "--dir", &good], 0, &holds)?;
    let bad = folder("bad", &[("right", 0), ("wrong", 1)])?;
    let bad = bad.to_string_lossy();
    let fails = ["holds  right", "FAILED wrong", "1 of 2 files failed: wrong"];
    check(&["scenarios", "--dir", &bad], 1, &fails)?;
    let right = format!("{bad}/right.toml");
    check(&["scenario", &right], 0, &["1 seeds, all hold"])?;
    let wrong = format!("{bad}/wrong.toml");
    check(&["scenario", &wrong], 1, &["1 of 1 seeds failed"])
}

#[test]
fn a_file_of_which_a_line_guards_nothing_fails_and_one_with_an_open_bug_must() -> Result<()> {
    let dir = folder("judged", &[("right", 0), ("wrong", 1)])?;
    let read = |name: &str| std::fs::read_to_string(dir.join(name));
    let fault =
        "[[fault]]\nat = \"500ms\"\ndo = { kill_actor = { node = 0, actor = \"engine\" } }\n";
    std::fs::write(dir.join("idle.toml"), read("right.toml")? + fault)?;
    let open = "open = \"it is known\"\n";
    std::fs::write(
        dir.join("open.toml"),
        open.to_owned() + &read("wrong.toml")?,
    )?;
    std::fs::write(
        dir.join("fixed.toml"),
        open.to_owned() + &read("right.toml")?,
    )?;
    let judge = |name: &str, code, words: &[&str]| {
        let file = dir.join(name);
        check(&["scenario", &file.to_string_lossy()], code, words)
    };
    judge(
        "idle.toml",
        1,
        &["finds nobody with 1 of 1 seeds", "guard nothing"],
    )?;
    judge("open.toml", 0, &["as `open` says: it is known"])?;
    judge("fixed.toml", 1, &["take `open` out"])
}

#[test]
fn a_mark_that_nothing_comes_to_fails_by_name() -> Result<()> {
    let dir = folder("alone", &[("alone", 0)])?;
    let dir = dir.to_string_lossy();
    let args = ["marks", "--dir", &dir, "--seeds", "0..0"];
    let missed = "FAILED: no run came to the mark `router: a provider is full`";
    check(&args, 1, &[missed, " failures"])
}

/// A test in `meta.rs` covers how two different runs are reported.
#[test]
fn two_processes_come_to_the_same() -> Result<()> {
    let said = "1 seeds, each in two orders of steps, are replays byte for byte";
    check(
        &["meta", "--seeds", "1"],
        0,
        &[said, "repeats it without a draw"],
    )
}

fn committed() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../simulation/baseline.toml")
}

/// The committed baseline, with another text for this figure of the scenario and more at its end.
fn changed(figure: &str, to: impl Fn(u64) -> String, more: &str) -> Result<PathBuf> {
    let text = std::fs::read_to_string(committed())?;
    let (head, table) = text.split_once("[failover]").context("the scenario")?;
    let key = format!("\n{figure} = ");
    let (before, rest) = table.split_once(&key).context("the figure")?;
    let (count, after) = rest.split_once('\n').context("a line")?;
    let line = to(count.parse()?);
    let text = format!("{head}[failover]{before}\n{line}\n{after}{more}");
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{figure}.toml"));
    std::fs::write(&path, text)?;
    Ok(path)
}

#[test]
fn a_figure_that_has_changed_fails_the_command() -> Result<()> {
    let bench = |baseline: &Path, code, words: &[&str]| {
        let baseline = baseline.to_string_lossy();
        let args = ["bench", "--only", "failover", "--baseline", &baseline];
        check(&args, code, words)
    };
    bench(&committed(), 0, &[])?;
    let half = |count| format!("pause_median_us = {}", count / 2);
    let changed_pause = changed("pause_median_us", half, "")?;
    bench(&changed_pause, 1, &["failover.pause_median_us: "])?;
    let other = changed("whole_answers", |_| String::new(), "\n[gone]\nx = 1\n")?;
    let missing = "failover.whole_answers: 20, not in the baseline";
    bench(&other, 1, &[missing, "gone: in the baseline alone"])
}

#[test]
fn digests_are_those_of_checked_runs_in_a_fixed_order() -> Result<()> {
    let dir = folder("digests", &[("second", 1), ("first", 0)])?;
    let file = dir.join("first.toml");
    let dir = dir.to_string_lossy();
    let digests = |jobs| mesh_sim(&["digests", "--dir", &dir, "--seeds", "3..5", "--jobs", jobs]);
    let (code, output) = digests("1")?;
    assert_eq!(code, Some(0), "a file that fails has a digest too");
    assert_eq!(digests("3")?.1, output);

    let lines = output
        .lines()
        .filter_map(|line| line.split_once(": trace "));
    let (runs, traces): (Vec<_>, Vec<_>) = lines.unzip();
    let files = ["first seed 1", "second seed 1"];
    assert_eq!(runs, [files, ["swarm seed 3", "swarm seed 4"]].concat());
    assert_ne!(traces[2], traces[3]);
    let digest = |run: usize| traces[run].split(' ').next().context("a digest");
    check(&["scenario", &file.to_string_lossy()], 0, &[digest(0)?])?;
    let checked = simulation::swarm::Plan::draw(3).run().report;
    assert_eq!(checked.context("a run")?.trace.to_string(), digest(2)?);
    Ok(())
}
