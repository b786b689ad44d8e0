//! Why a process has ended, and what a user can do about a model that does not load.

use messages::ports::processes::Cause;
use messages::unserved::NO_DRIVER;
use models::files::{advised, with_advice_for_ollama};
use models::ipc::process::Ending;
use models::{LlamaConfig, ModelFile};
use std::fmt::Display;

#[derive(Debug)]
pub(super) struct Failed {
    pub(super) cause: Cause,
    pub(super) why: String,
}

impl Failed {
    pub(super) fn new(cause: Cause, why: impl Display) -> Self {
        Self {
            cause,
            why: why.to_string(),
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
        let colon = if last_line.is_empty() { "" } else { ": " };
        Self::new(
            cause,
            format!("the engine's process {ending}{colon}{last_line}"),
        )
    }
}

/// Any other error on the way to or from a process.
impl<T: Display> From<T> for Failed {
    fn from(why: T) -> Self {
        Self::new(Cause::Faulty, why)
    }
}

/// The reason why a model does not load, with the next step if there is one.
pub(super) fn explain(config: &LlamaConfig, model: &ModelFile, cause: Cause, why: &str) -> String {
    let is_denied = DENIALS.iter().any(|denial| why.contains(denial));
    // A GPU's driver seldom says what it was denied, and nothing is tried outside the sandbox. On a
    // Mac, llama.cpp starts Metal even for the processor.
    let has_driver = !config.gpus.is_empty() || cfg!(target_os = "macos");
    let may_be_driver = has_driver && matches!(cause, Cause::Crashed | Cause::Faulty);
    let is_cuda_lost = why.contains(&format!("{NO_DRIVER}CUDA"));
    let for_ollama = with_advice_for_ollama(&model.path, why);
    match (config.is_confined, cause == Cause::Sandbox) {
        _ if cause == Cause::Unservable => why.to_owned(),
        (true, true) => advised(why, &format!("To run without the sandbox, {SETTING}")),
        (true, false) if is_cuda_lost => advised(
            why,
            &format!(
                "{AFTER_SLEEP}. Otherwise the sandbox may be the cause: if you trust this \
                 file, {SETTING}"
            ),
        ),
        (false, _) if is_cuda_lost => advised(why, AFTER_SLEEP),
        (true, false) if is_denied || may_be_driver && for_ollama == why => {
            let advice = format!("The sandbox may be the cause: if you trust this file, {SETTING}");
            advised(why, &advice)
        }
        _ => for_ollama,
    }
}

const SETTING: &str = "set `sandbox = false` in config.toml and restart mesh-node";
/// NVIDIA's driver for Linux can lose CUDA in a suspend, and only root can reload it.
const AFTER_SLEEP: &str = "If this computer has slept, restart it";
/// The words of the system for a denied call, and ours for a GPU that was listed before the sandbox
/// and is missing inside it.
const DENIALS: [&str; 3] = ["Operation not permitted", "Permission denied", NO_DRIVER];

#[cfg(test)]
mod tests {
    use super::*;
    use messages::limits::REASON_BYTES_MAX;
    use models::{Device, DeviceKind};

    fn config(gpus: usize) -> LlamaConfig {
        let (name, description) = Default::default();
        let gpu = Device {
            name,
            description,
            kind: DeviceKind::Gpu,
            total: 1 << 30,
            free: 1 << 30,
        };
        LlamaConfig {
            gpus: vec![gpu; gpus],
            ..crate::assignment::tests::config()
        }
    }

    #[test]
    fn the_sandbox_is_named_where_it_is_or_may_be_the_cause() {
        let stopped = Failed::ended(Ending::BlockedCall, &"é".repeat(300));
        for (gpus, cause, why, expected) in [
            (0, stopped.cause, &*stopped.why, Some("To run without")),
            (0, Cause::Refused, "open: Permission denied", Some("may be")),
            (
                1,
                Cause::Refused,
                "the driver of MTL0 could not start",
                Some("may be"),
            ),
            (
                1,
                Cause::Crashed,
                "it was ended by signal 6",
                Some("may be"),
            ),
            (1, Cause::Killed, "it was ended by signal 9", None),
            (0, Cause::Refused, "a tensor is missing", None),
            (1, Cause::Refused, "the GPU's memory is full", None),
        ] {
            let mut config = config(gpus);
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
    fn a_lost_cuda_driver_is_blamed_on_sleep_before_the_sandbox() {
        let (mut config, why) = (config(1), "the driver of CUDA0 could not start");
        for is_confined in [true, false] {
            config.is_confined = is_confined;
            let said = explain(&config, &config.models[0], Cause::Refused, why);
            assert!(said.starts_with(&format!("{why}. {AFTER_SLEEP}")), "{said}");
            assert_eq!(said.contains("sandbox"), is_confined, "{said}");
        }
    }

    #[test]
    fn a_file_of_ollama_that_crashes_the_engine_leads_to_upstream() {
        let mut config = config(1);
        config.models[0].path = "blobs/sha256-ab".into();
        let said = explain(&config, &config.models[0], Cause::Crashed, "signal 6");
        assert!(
            said.contains("--upstream") && !said.contains("sandbox"),
            "{said}"
        );
    }
}
