//! Why a process has ended, and what a user can do about a model that does not load.

use messages::Label;
use messages::ports::processes::{Cause, GpuFault};
use models::files::{advised, with_advice_for_ollama};
use models::gpu_health::fault_of;
use models::ipc::process::Ending;
use models::ipc::protocol::NotLoaded;
use models::{LlamaConfig, ModelFile};
use std::fmt::Display;

#[derive(Debug)]
pub(super) struct Failed {
    pub(super) cause: Cause,
    pub(super) why: String,
    /// Set if a GPU could cause such an end.
    pub(super) gpu_fault: Option<GpuFault>,
}

impl Failed {
    pub(super) fn new(cause: Cause, why: impl Display) -> Self {
        // A process may hang on a GPU.
        Self::of(cause, why.to_string(), cause == Cause::Faulty)
    }

    /// A GPU's driver may not start after sleep.
    pub(super) fn not_loaded(error: &NotLoaded) -> Self {
        Self::of(Cause::Refused, error.why.to_string(), error.lacks_gpu)
    }

    fn of(cause: Cause, why: String, may_be_gpu: bool) -> Self {
        Self {
            cause,
            gpu_fault: may_be_gpu.then(|| GpuFault {
                why: Label::truncated(&why),
                is_lasting: false,
            }),
            why,
        }
    }

    pub(super) fn stopped() -> Self {
        Self::new(Cause::Stopped, "the model was unloaded")
    }

    /// A process has ended by itself, after this line of its log.
    pub(super) fn ended(ending: Ending, last_line: &str) -> Self {
        let cause = match ending {
            Ending::NoSandbox | Ending::BlockedCall => Cause::Sandbox,
            Ending::Killed => Cause::Killed,
            Ending::Signal(_) | Ending::Exception(_) | Ending::Code(_) | Ending::Unknown => {
                Cause::Crashed
            }
        };
        Self {
            cause,
            why: ending.describe(last_line),
            gpu_fault: fault_of(ending, last_line),
        }
    }
}

/// Any other error on the way to or from a process.
impl<T: Display> From<T> for Failed {
    fn from(why: T) -> Self {
        Self::of(Cause::Faulty, why.to_string(), false)
    }
}

/// The reason why a model does not load, with the next step if there is one.
pub(super) fn explain(config: &LlamaConfig, model: &ModelFile, cause: Cause, why: &str) -> String {
    let is_denied = DENIALS.iter().any(|denial| why.contains(denial));
    // On a Mac, llama.cpp starts Metal even for the processor, and Metal seldom says what it was
    // denied.
    let may_be_driver =
        cfg!(target_os = "macos") && matches!(cause, Cause::Crashed | Cause::Faulty);
    let for_ollama = with_advice_for_ollama(&model.path, why);
    match (config.is_confined, cause == Cause::Sandbox) {
        _ if cause == Cause::Unservable => why.to_owned(),
        (true, true) => advised(why, &format!("To run without the sandbox, {SETTING}")),
        (true, false) if is_denied || may_be_driver && for_ollama == why => {
            let advice = format!("The sandbox may be the cause: if you trust this file, {SETTING}");
            advised(why, &advice)
        }
        _ => for_ollama,
    }
}

const SETTING: &str = "set `sandbox = false` in config.toml and restart mesh-node";
/// The words of the system for a denied call.
const DENIALS: [&str; 2] = ["Operation not permitted", "Permission denied"];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::assignment::tests::config;
    use messages::limits::REASON_BYTES_MAX;

    #[test]
    fn a_missing_gpu_is_a_fact_and_not_a_wording() {
        for lacks_gpu in [true, false] {
            let why = Label::truncated("the driver of a bus is a tensor's name");
            let failed = Failed::not_loaded(&NotLoaded { why, lacks_gpu });
            assert_eq!(failed.gpu_fault.is_some(), lacks_gpu);
        }
    }

    #[test]
    fn the_sandbox_is_named_where_it_is_or_may_be_the_cause() {
        let stopped = Failed::ended(Ending::BlockedCall, &"é".repeat(300));
        for (cause, why, expected) in [
            (stopped.cause, &*stopped.why, Some("To run without")),
            (Cause::Refused, "open: Permission denied", Some("may be")),
            (Cause::Killed, "it was ended by signal 9", None),
            (Cause::Refused, "a tensor is missing", None),
        ] {
            let mut config = config();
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
        let mut config = config();
        config.models[0].path = "blobs/sha256-ab".into();
        let said = explain(&config, &config.models[0], Cause::Crashed, "signal 6");
        assert!(
            said.contains("--upstream") && !said.contains("sandbox"),
            "{said}"
        );
    }
}
