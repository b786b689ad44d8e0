//! What a user can do about a model that does not load.

use crate::config::LlamaConfig;
use crate::confinement::STOPPED_BY_SANDBOX;
use crate::models::{ModelFile, advised, with_advice_for_ollama};

/// How a model failed to load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// llama.cpp returned an error.
    Refused,
    /// The engine's process ended, or hung.
    Lost,
}

/// The reason why a model does not load, with the next step if there is one.
pub(super) fn explain(config: &LlamaConfig, model: &ModelFile, cause: Cause, why: &str) -> String {
    let is_denied = DENIALS.iter().any(|denial| why.contains(denial));
    // A GPU's driver seldom says what it was denied, and nothing is tried outside the sandbox. On a
    // Mac, llama.cpp starts Metal even for the processor. Signal 9 means that memory ran out.
    let has_driver = !config.gpus.is_empty() || cfg!(target_os = "macos");
    let may_be_driver = has_driver && cause == Cause::Lost && !why.contains("signal 9");
    let for_ollama = with_advice_for_ollama(&model.path, why);
    match (config.is_confined, why.contains(STOPPED_BY_SANDBOX)) {
        (true, true) => advised(why, &format!("To run without the sandbox, {SETTING}")),
        (true, false) if is_denied || may_be_driver && for_ollama == why => {
            let advice = format!("The sandbox may be the cause: if you trust this file, {SETTING}");
            advised(why, &advice)
        }
        _ => for_ollama,
    }
}

const SETTING: &str = "set `sandbox = false` in config.toml and restart mesh-node";
/// The words of the system for a denied call, and ours for a GPU that was listed before the sandbox
/// and is missing inside it.
const DENIALS: [&str; 3] = [
    "Operation not permitted",
    "Permission denied",
    "the driver of ",
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::config;
    use messages::limits::REASON_BYTES_MAX;

    #[test]
    fn the_sandbox_is_named_where_it_is_or_may_be_the_cause() {
        let stopped = format!(
            "the engine's process {STOPPED_BY_SANDBOX}: {}",
            "é".repeat(300)
        );
        for (gpus, cause, why, expected) in [
            (0, Cause::Lost, &*stopped, Some("To run without")),
            (0, Cause::Refused, "open: Permission denied", Some("may be")),
            (
                1,
                Cause::Refused,
                "the driver of MTL0 could not start",
                Some("may be"),
            ),
            (1, Cause::Lost, "it was ended by signal 6", Some("may be")),
            (1, Cause::Lost, "it was ended by signal 9", None),
            (0, Cause::Refused, "a tensor is missing", None),
            (1, Cause::Refused, "the GPU's memory is full", None),
        ] {
            let mut config = config(&["a"], &[1 << 30][..gpus]);
            let said = explain(&config, &config.models[0], cause, why);
            match expected {
                Some(words) => assert!(said.contains(words) && said.ends_with(SETTING), "{said}"),
                None => assert_eq!(said, why),
            }
            assert!(said.len() <= REASON_BYTES_MAX, "{said}");
            config.is_confined = false;
            assert_eq!(explain(&config, &config.models[0], cause, why), why);
        }
    }

    #[test]
    fn a_file_of_ollama_that_crashes_the_engine_leads_to_upstream() {
        let mut config = config(&["a"], &[1 << 30]);
        config.models[0].path = "blobs/sha256-ab".into();
        let said = explain(&config, &config.models[0], Cause::Lost, "signal 6");
        assert!(
            said.contains("--upstream") && !said.contains("sandbox"),
            "{said}"
        );
    }
}
