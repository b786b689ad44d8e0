//! The lines of this crate's README that a search of the sources checks.

use crate::finding::Finding;
use crate::source::{Line, is_test, words};

/// Words that the code of some folders may not have.
struct Rule {
    folders: &'static [&'static str],
    /// Files that have their reason beside the word.
    except: &'static [&'static str],
    words: &'static [&'static str],
    why: &'static str,
}

const BELOW_BINS: &[&str] = &["messages/", "actors/", "runtime/"];

const RULES: [Rule; 7] = [
    Rule {
        folders: &["runtime/drivers/engine/src/driver"],
        except: &[],
        words: &["Mutex", "RwLock", "Locked", "interval"],
        why: "the scheduler decides, so its driver needs no lock and no poll",
    },
    Rule {
        folders: &["runtime/node/"],
        except: &[],
        words: &["Mutex", "RwLock", "Condvar", "Locked", "DashMap"],
        why: "this crate only puts a node together: state belongs to an actor or a driver",
    },
    Rule {
        folders: &[
            "runtime/node/",
            "runtime/admin/management/",
            "runtime/drivers/api/",
            "runtime/drivers/page/",
        ],
        except: &[],
        words: &["ClientError", "UnixStream", "driver_control::call"],
        why: "a node does not call its own socket: use a message, or an operation",
    },
    Rule {
        folders: &[
            "runtime/node/",
            "runtime/admin/management/",
            "runtime/admin/operations/",
            "runtime/drivers/api/",
            "runtime/drivers/page/",
        ],
        except: &["runtime/node/src/engine.rs"],
        words: &["process"],
        why: "the page starts no process: only the drivers of engines and of tools do",
    },
    Rule {
        folders: BELOW_BINS,
        except: &[
            "runtime/engine/llama/build.rs",
            "runtime/engine/llama/build/kernels.rs",
            "runtime/engine/llama/src/sandbox/linux/drivers.rs",
            "runtime/engine/models/src/ipc/process.rs",
        ],
        words: &[
            "env::var",
            "env::var_os",
            "env::vars",
            "env::vars_os",
            "env::home_dir",
        ],
        why: "only programs read the environment",
    },
    Rule {
        folders: BELOW_BINS,
        except: &[],
        words: &["unbounded_channel", "UnboundedSender"],
        why: "every queue has a limit",
    },
    Rule {
        folders: &["actors/", "runtime/core/kernel/"],
        except: &[],
        words: &["NodeSigner", "Secret"],
        why: "machines get an opaque signer, and no key of the node or its networks",
    },
];

/// Whether a line has a word, or a path of two. `module::{a, b}` counts as both of its paths.
fn has(code: &str, wanted: &str) -> bool {
    let all: Vec<&str> = words(code).collect();
    match wanted.split_once("::") {
        None => all.contains(&wanted),
        Some((module, name)) => {
            let is_imported = code.contains(&format!("{module}::{{")) && all.contains(&name);
            is_imported || all.windows(2).any(|pair| pair == [module, name])
        }
    }
}

/// The rules that a source breaks. Tests may: they do not run in a node.
pub(crate) fn check(path: &str, lines: &[Line]) -> Vec<Finding> {
    let applies = |rule: &&Rule| {
        let is_inside = rule.folders.iter().any(|folder| path.starts_with(folder));
        is_inside && !rule.except.contains(&path)
    };
    if is_test(path) || path.ends_with("/fixtures.rs") {
        return Vec::new();
    }
    let mut findings = Vec::new();
    // A module of tests is the last item of its file.
    let code = lines.iter().take_while(|line| line.code != "mod tests {");
    for (at, line) in code.enumerate() {
        for rule in RULES.iter().filter(applies) {
            let found = rule.words.iter().filter(|word| has(&line.code, word));
            let finding = |word| Finding::at(path, at + 1, format!("`{word}`: {}", rule.why));
            findings.extend(found.map(finding));
        }
    }
    findings
}
