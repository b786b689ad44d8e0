//! What the system does for a node: it keeps the engine's process from harm, and its firewall lets
//! members in.

use super::{Finding, fault, ok, warning};
use crate::commands::fit::{planning_client, recommendation};
use crate::{file, llama, sandbox};
use messages::observer::Snapshot;
use node::operations::{Measure, Operation};
use node::{Confinement, confinement};
use std::path::Path;
use std::process::Command;

/// Asks an engine's process, which drops its privileges for it.
pub(super) fn engine(is_unconfined: bool) -> Option<Finding> {
    if !cfg!(feature = "llama") {
        return None;
    }
    if is_unconfined {
        return Some(warning(ENGINE, sandbox::WARNING, sandbox::REMEDY));
    }
    let command = file::engine_command().ok()?;
    Some(match confinement(&command, &llama::for_drivers()) {
        Ok(found) => of_engine(&found),
        // The process that lists devices differs only in having no sandbox.
        Err(why) if node::devices(&command, &llama::for_drivers()).is_ok() => fault(
            ENGINE,
            format!("llama.cpp starts only outside its sandbox: {why}"),
            "To run without the sandbox, set `sandbox = false` in config.toml.",
        ),
        Err(why) => fault(
            ENGINE,
            format!("llama.cpp does not start: {why}"),
            "Reinstall mesh-node.",
        ),
    })
}

const ENGINE: &str = "engine";

/// Windows and macOS lack rules that no user can add: they are told, and are no fault here.
fn of_engine(found: &Confinement) -> Finding {
    let holds = match &found.holds[..] {
        [] => "the process that reads models is not sandboxed".to_owned(),
        holds => format!("the process that reads models {}", holds.join(", ")),
    };
    let all: Vec<&str> = [&*holds]
        .into_iter()
        .chain(found.lacks.iter().map(|it| &**it))
        .collect();
    let text = all.join("; ");
    if found.lacks.is_empty() || cfg!(not(target_os = "linux")) && !found.holds.is_empty() {
        ok(ENGINE, text)
    } else {
        warning(ENGINE, text, "Only use models from authors you trust.")
    }
}

/// Whether this build runs at full speed here.
#[cfg(feature = "llama")]
pub(super) fn build(missing: &[&str]) -> Finding {
    if missing.is_empty() {
        return ok("build", "includes mesh-node's kernels");
    }
    warning(
        "build",
        format!(
            "slower than it could be on this processor: it lacks {}",
            missing.join(", ")
        ),
        "Build mesh-node on this computer with a current C++ compiler, or install a package.",
    )
}

/// A GPU that is not used, and a model to begin with.
pub(super) fn model(home: &Path) -> Vec<Finding> {
    let client = planning_client(home)
        .ok()
        .filter(|_| cfg!(feature = "llama"));
    let Some(fits) = client
        .and_then(|it| Measure {}.run(&it).ok())
        .map(|it| it.value)
    else {
        return Vec::new();
    };
    let model = Finding {
        next: Some(fits.best.command),
        ..ok("model", recommendation(&fits))
    };
    let next = "Run `mesh-node devices` to see which GPUs are found.";
    let gpu = fits.unused_gpu.map(|why| warning("GPU", why, next));
    gpu.into_iter().chain([model]).collect()
}

/// The permission that a launch agent needs from macOS 15 on. No program can query it.
pub(super) fn local_network(snapshot: Option<&Snapshot>) -> Option<Finding> {
    let mut networks = snapshot.into_iter().flat_map(Snapshot::networks);
    let misses_members = networks.any(|(_, network)| !network.unreached.is_empty());
    cfg!(target_os = "macos").then(|| of_local_network(misses_members))
}

fn of_local_network(misses_members: bool) -> Finding {
    let about = "local network";
    let needs = "on macOS 15 and later, mesh-node needs the \"Local Network\" permission to run as \
                 a service";
    let next = "Turn on mesh-node in System Settings > Privacy & Security > Local Network";
    match misses_members {
        true => warning(
            about,
            format!("some members are unreachable; {needs}"),
            next,
        ),
        false => Finding {
            next: Some(next),
            ..ok(about, needs)
        },
    }
}

/// The rules of Windows' firewall for this program. Other systems have none for programs, or ask
/// for each.
pub(super) fn firewall() -> Option<Finding> {
    if !cfg!(windows) {
        return None;
    }
    let own = crate::file::own_program().ok()?;
    let fixed = update::Package::of(own).ok().and_then(|it| it.fixed_path());
    let program = fixed.unwrap_or_else(|| own.to_owned());
    let rules = Command::new("reg").args(["query", RULES]).output().ok()?;
    Some(of_rules(&String::from_utf8_lossy(&rules.stdout), &program))
}

const RULES: &str =
    r"HKLM\SYSTEM\CurrentControlSet\Services\SharedAccess\Parameters\FirewallPolicy\FirewallRules";

/// A rule is a line with `Key=Value` between bars.
fn of_rules(rules: &str, program: &Path) -> Finding {
    let rules = plain(rules);
    let app = format!("app={}", plain(&program.to_string_lossy()));
    let is_about = |rule: &&str| {
        let parts: Vec<&str> = rule.split('|').collect();
        // 17 is UDP, and a rule without a protocol is for each.
        let names_protocol = parts.iter().any(|part| part.starts_with("protocol="));
        let is_udp = parts.contains(&"protocol=17") || !names_protocol;
        is_udp
            && ["dir=in", "active=true", &app]
                .iter()
                .all(|part| parts.contains(part))
    };
    let rules: Vec<&str> = rules.lines().filter(is_about).collect();
    let next = "Allow it in Windows Security > Firewall & network protection > Allow an app \
                through firewall > mesh-node";
    let about = "firewall";
    if rules.iter().any(|rule| rule.contains("|action=block|")) {
        fault(
            about,
            "Windows blocks members of your network from reaching this computer",
            next,
        )
    } else if rules.is_empty() {
        warning(
            about,
            "Windows has no rule yet that lets members reach this computer",
            next,
        )
    } else {
        ok(
            about,
            "Windows lets members of your network reach this computer",
        )
    }
}

/// Text in small letters, with a mark for those beyond ASCII: `reg` prints them in the encoding of
/// old consoles.
fn plain(text: &str) -> String {
    let mut plain = String::new();
    for letter in text.chars() {
        if letter.is_ascii() {
            plain.push(letter.to_ascii_lowercase());
        } else if !plain.ends_with('?') {
            plain.push('?');
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::super::Level;
    use super::*;

    #[test]
    fn what_the_firewall_says_of_this_program_is_found_in_any_case_of_its_path() {
        let program = Path::new(r"C:\Users\Jörg\mesh-node\mesh-node.exe");
        let rule = |action: &str, app: &str, protocol: &str| {
            format!(
                "    {{7F}}    REG_SZ    v2.32|Action={action}|Active=TRUE|Dir=In|{protocol}\
                 Profile=Private|App={app}|Name=mesh-node|\r\n"
            )
        };
        let same = "c:\\users\\j\u{fffd}rg\\mesh-node\\MESH-NODE.exe";
        let level = |rules: &str| of_rules(rules, program).level;
        assert_eq!(level(&rule("Allow", same, "Protocol=17|")), Level::Ok);
        assert_eq!(level(&rule("Allow", same, "")), Level::Ok);
        assert_eq!(level(&rule("Block", same, "Protocol=17|")), Level::Fault);
        // A rule for TCP, another program's, and none.
        assert_eq!(level(&rule("Block", same, "Protocol=6|")), Level::Warning);
        assert_eq!(level(&rule("Block", r"C:\other.exe", "")), Level::Warning);
        assert_eq!(level(""), Level::Warning);
    }

    #[test]
    fn a_mac_is_told_of_its_permission_and_warned_if_members_are_missing() {
        for (misses_members, level) in [(false, Level::Ok), (true, Level::Warning)] {
            let finding = of_local_network(misses_members);
            assert_eq!(finding.level, level);
            assert!(finding.next.unwrap().ends_with("Security > Local Network"));
        }
    }

    #[test]
    fn what_does_not_hold_is_named() {
        let found = Confinement {
            holds: vec!["starts no program".to_owned()],
            lacks: vec!["this kernel has no rules for files".to_owned()],
        };
        let finding = of_engine(&found);
        assert_eq!(
            finding.evidence,
            "the process that reads models starts no program; this kernel has no rules for files"
        );
        let whole = Confinement {
            lacks: Vec::new(),
            ..found
        };
        assert_eq!(of_engine(&whole).level, Level::Ok);
        assert_eq!(
            of_engine(&Confinement::default()).evidence,
            "the process that reads models is not sandboxed"
        );
    }
}
