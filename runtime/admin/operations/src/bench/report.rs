//! The result of a measurement. People paste it into bug reports, so it has no name, path or id.

use driver_engine::bench::Measured;
use hub::gigabytes;
use models::ipc::bench::{DISTANCE_MAX, Speed};
use models::plan::Capacity;
use models::{LlamaConfig, ModelFile};
use schemars::JsonSchema;
use serde::Serialize;

/// Whether a GPU predicts the same tokens as the processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(tag = "verdict", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Agreement {
    /// It does, except for rounding.
    Agree {
        /// The percentage of the probability that they give to different tokens.
        percent: u8,
    },
    /// It does not.
    Differ {
        /// The same.
        percent: u8,
    },
    /// No GPU has computed.
    NoGpu,
    /// The main memory has no room for the model.
    TooLarge,
    /// One of them has given no result.
    Failed,
}

impl Agreement {
    pub(super) fn of(distance: f32) -> Self {
        let percent = (distance * 100.0).round() as u8;
        match distance <= DISTANCE_MAX {
            true => Self::Agree { percent },
            false => Self::Differ { percent },
        }
    }

    fn words(self) -> Option<String> {
        Some(match self {
            Self::Agree { percent } => {
                format!("the GPU agrees with the processor (difference {percent} %)")
            }
            Self::Differ { percent } => format!(
                "THE GPU DISAGREES WITH THE PROCESSOR (difference {percent} %). Update the \
                 graphics driver, and report this if it stays"
            ),
            Self::NoGpu => return None,
            Self::TooLarge => {
                "not compared: the processor has too little memory for this model".to_owned()
            }
            Self::Failed => "not compared: the processor gave no result".to_owned(),
        })
    }
}

/// How a model runs on this computer.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
#[non_exhaustive]
pub struct BenchReport {
    /// Its speeds, the shorter context first.
    pub speeds: Vec<Speed>,
    /// The layers that are wholly on GPUs, and all layers.
    pub layers: Option<(u32, u32)>,
    /// Whether the GPU's results can be trusted.
    pub agreement: Agreement,
    /// Why the measurement has ended early.
    pub failure: Option<String>,
    /// All of that and the circumstances, for people.
    pub lines: Vec<String>,
}

impl BenchReport {
    pub(super) fn new(
        config: &LlamaConfig,
        measured: Measured,
        agreement: Agreement,
        (machine, was_disturbed): (&Capacity, bool),
    ) -> Self {
        let (model, mut lines) = (&config.models[0], Vec::new());
        let mut add = |key: &str, text: &str| lines.push(format!("{key:<10} {text}"));
        let (system, processor) = (std::env::consts::OS, std::env::consts::ARCH);
        add(
            "mesh-node",
            &format!("{} on {system} {processor}", env!("CARGO_PKG_VERSION")),
        );
        let (threads, free) = (config.run(model).threads, config.memory_free.unwrap_or(0));
        add(
            "computer",
            &format!("threads: {threads}, free memory: {}", gigabytes(free)),
        );
        for gpu in &config.gpus {
            let [free, total] = [gpu.free, gpu.total].map(gigabytes);
            add(
                "GPU",
                &format!("{}: {}, {free} of {total} free", gpu.name, gpu.description),
            );
        }
        machine
            .unused_gpu()
            .into_iter()
            .for_each(|why| add("GPU", why));
        measured.backend.iter().for_each(|it| add("back end", it));
        add("model", &describe(model));
        measured
            .placed
            .iter()
            .for_each(|(_, words)| add("runs", words));
        for Speed {
            context,
            reading,
            writing,
        } in &measured.speeds
        {
            add(
                "speed",
                &format!(
                    "at {context} tokens: reads {reading:.0}, writes {writing:.1} tokens a second"
                ),
            );
        }
        agreement.words().iter().for_each(|it| add("results", it));
        let failure = measured.failure.map(|why| without_names(&why, &model.name));
        failure.iter().for_each(|it| add("failure", it));
        if was_disturbed {
            add(
                "note",
                "other models were in memory, so the speeds may be too low",
            );
        }
        if model.header.summary.parameters < PARAMETERS_MIN {
            add(
                "note",
                "this model is too small to show the computer's speed",
            );
        }
        Self {
            speeds: measured.speeds,
            layers: measured.placed.map(|(it, _)| (it.layers, it.layers_all)),
            agreement,
            failure,
            lines,
        }
    }
}

/// A smaller model spends its time on other things than its weights.
const PARAMETERS_MIN: u64 = 50_000_000;

fn describe(model: &ModelFile) -> String {
    let (header, size) = (&model.header, gigabytes(model.bytes()));
    let billions = header.summary.parameters as f64 / 1e9;
    let bits = header.summary.quantization.unwrap_or("unknown type");
    format!(
        "{}, {billions:.1}B parameters, {bits}, {size}",
        header.architecture
    )
}

/// A line of llama.cpp's log without the model's name, and without anything from its first path to
/// its last: folders may have spaces.
fn without_names(why: &str, name: &str) -> String {
    let words = Vec::from_iter(why.split(' '));
    let is_path = |word: &&str| word.contains(['/', '\\']) || word.contains(".gguf");
    let span = words
        .iter()
        .position(is_path)
        .zip(words.iter().rposition(is_path));
    let kept = match span {
        Some((first, last)) => [&words[..first], &["FILE"], &words[last + 1..]].concat(),
        None => words,
    };
    kept.join(" ").replace(name, "MODEL")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_names_no_person_and_no_file() {
        for (why, expected) in [
            (
                "the engine exited with 1: out of memory",
                "the engine exited with 1: out of memory",
            ),
            (
                r"cannot open C:\Users\Anna Maria Berg\my diary.gguf now",
                "cannot open FILE now",
            ),
            ("/srv/anna/diary.gguf has changed", "FILE has changed"),
            ("'diary': it is damaged", "'MODEL': it is damaged"),
        ] {
            assert_eq!(without_names(why, "diary"), expected);
        }
    }

    #[test]
    fn a_large_distance_is_reported_as_a_fault() {
        assert_eq!(Agreement::of(0.03), Agreement::Agree { percent: 3 });
        assert!(Agreement::of(0.9).words().unwrap().contains("DISAGREES"));
    }
}
