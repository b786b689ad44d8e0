//! What the model settings mean for the engine, and how they are shown.

use crate::file::values::find;
use crate::file::{Llama, MODEL_KEYS, OfModel, PER_MODEL};
use node::operations::{bytes_of, composed};
use node::{Helpers, InUse, LlamaSettings, ModelSettings, Tuning};

#[cfg(test)]
mod tests;

/// Whether this way through the table leads to a key of it.
pub(crate) fn is_key(way: &[&str]) -> bool {
    match way {
        [key] => find(MODEL_KEYS, key).is_some(),
        ["models", _, key] => PER_MODEL.contains(key),
        _ => false,
    }
}

/// The keys of a table `llama` that mean nothing, as people write them.
pub(crate) fn unknown_keys(table: &toml::Table) -> Vec<String> {
    let models = table.get("models").and_then(toml::Value::as_table);
    let models = models.into_iter().flatten();
    let of_models = models.flat_map(|(name, table)| {
        let keys = table.as_table().into_iter().flat_map(toml::Table::keys);
        let unknown = keys.filter(|key| !PER_MODEL.contains(&key.as_str()));
        unknown.map(move |key| format!("llama.models.{name}.{key}"))
    });
    let unknown = table.keys().filter(|key| find(MODEL_KEYS, key).is_none());
    let unknown = unknown.map(|key| format!("llama.{key}"));
    unknown.chain(of_models).collect()
}

impl Llama {
    /// What holds: a flag wins over the file.
    pub(crate) fn settings(&self, file: &Self) -> LlamaSettings {
        LlamaSettings {
            threads: self.threads.or(file.threads),
            context: self.context.or(file.context),
            parallel: self.parallel.or(file.parallel),
            gpu_layers: self.gpu_layers.or(file.gpu_layers),
            devices: if self.devices.is_empty() {
                file.devices.clone()
            } else {
                self.devices.clone()
            },
            memory: self.memory.or(file.memory),
            exact: self.exact || file.exact,
            environment: for_drivers(),
            models: file.models.iter().map(OfModel::settings).collect(),
        }
    }

    /// How the engines are tuned: a flag wins over the file. Both have checked their words.
    pub(crate) fn tuning(&self, file: &Self) -> Tuning {
        let of = |[cache_type, speculation, draft]: [Option<&String>; 3], batch| {
            let mut tuning = node::ModelTuning::default();
            tuning.cache_type = cache_type.and_then(|word| word.parse().ok());
            tuning.speculation = speculation.and_then(|word| word.parse().ok());
            (tuning.draft, tuning.batch) = (draft.cloned(), batch);
            tuning
        };
        let mut tuning = Tuning::default();
        tuning.all = of(
            [
                self.cache_type.as_ref().or(file.cache_type.as_ref()),
                self.speculation.as_ref().or(file.speculation.as_ref()),
                self.draft.as_ref().or(file.draft.as_ref()),
            ],
            self.batch.or(file.batch),
        );
        for (name, own) in &file.models {
            let words = [&own.cache_type, &own.speculation, &own.draft].map(Option::as_ref);
            tuning.models.insert(name.clone(), of(words, own.batch));
        }
        tuning.disk_cache = self.disk_cache.or(file.disk_cache);
        tuning.limits.gpu = self.gpu_memory.or(file.gpu_memory);
        tuning.limits.main = self.main_memory.or(file.main_memory);
        let kernels = self.kernels.as_ref().or(file.kernels.as_ref());
        tuning.kernels = kernels
            .and_then(|word| word.parse().ok())
            .unwrap_or_default();
        tuning
    }

    /// With whom models are split: a flag wins over the file.
    pub(crate) fn helpers(&self, file: &Self) -> Helpers {
        let names = |names: &[String]| names.iter().map(|name| composed(name)).collect();
        let models = file.models.iter();
        Helpers {
            largest: names(if self.with.is_empty() {
                &file.with
            } else {
                &self.with
            }),
            models: models
                .map(|(name, own)| (name.clone(), names(&own.with)))
                .collect(),
        }
    }

    /// What is set, as the file has it.
    pub(crate) fn table(&self) -> toml::Table {
        let table = |of: &Self| toml::Table::try_from(of).unwrap_or_default();
        let (mut set, unset) = (table(self), table(&Self::default()));
        set.retain(|key, value| unset.get(key) != Some(value));
        set
    }

    /// What holds where the file sets no value or a flag wins over it, and why.
    pub(crate) fn others(&self, flags: &Self, used: &InUse) -> Vec<String> {
        let (flags, file) = (flags.table(), self.table());
        let lines = defaults(used).into_iter().filter_map(|(key, default)| {
            let by_flag = flags.get(key);
            let by_flag = by_flag.map(|value| format!("{key} = {value}, set by a flag at startup"));
            by_flag.or_else(|| file.get(key).is_none().then_some(default))
        });
        lines.map(|line| format!("# llama.{line}")).collect()
    }
}

/// What holds where nobody sets a value, by keys.
fn defaults(used: &InUse) -> [(&'static str, String); MODEL_KEYS.len() - 1] {
    let InUse {
        threads,
        context,
        parallel,
        devices,
        memory,
    } = used;
    let mib = memory >> 20;
    let [gpu_layers, devices, memory] = if devices.is_empty() {
        [
            "gpu_layers = 0".to_owned(),
            "devices: the processor, because no GPU can be used".to_owned(),
            format!("memory: {mib} MiB free now; requests get half of what the models leave free"),
        ]
    } else {
        [
            "gpu_layers: as many as the GPU's memory holds".to_owned(),
            format!("devices: {}, all GPUs", devices.join(", ")),
            "memory: all that is free on a graphics card; with an integrated GPU, requests take \
             half of the main memory that the models leave free"
                .to_owned(),
        ]
    };
    [
        (
            "threads",
            format!("threads = {threads}, this computer's number of cores"),
        ),
        (
            "context",
            format!("context: what each model and the memory allow, at most {context}"),
        ),
        ("parallel", format!("parallel = {parallel}")),
        ("gpu_layers", gpu_layers),
        ("devices", devices),
        ("memory", memory),
        ("exact", "exact = false".to_owned()),
        (
            "batch",
            "batch: 512, or 2048 for a mixture that is larger than the GPU".to_owned(),
        ),
        ("cache_type", "cache_type = \"auto\"".to_owned()),
        ("speculation", "speculation = \"auto\"".to_owned()),
        (
            "draft",
            "draft: a model's own MTP head, if it has one".to_owned(),
        ),
        ("with", "with: no model is split".to_owned()),
        (
            "idle_unload",
            "idle_unload: models stay in memory".to_owned(),
        ),
        ("disk_cache", "disk_cache = \"4GiB\"".to_owned()),
        ("kernels", "kernels = \"auto\"".to_owned()),
        ("gpu_memory", "gpu_memory: no limit of its own".to_owned()),
        ("main_memory", "main_memory: no limit of its own".to_owned()),
    ]
}

impl OfModel {
    fn settings((name, own): (&String, &Self)) -> (String, ModelSettings) {
        let settings = ModelSettings {
            threads: own.threads,
            context: own.context,
            parallel: own.parallel,
            gpu_layers: own.gpu_layers,
            devices: own.devices.clone(),
            memory: own.memory,
            exact: own.exact,
        };
        (name.clone(), settings)
    }
}

/// What the user tells the drivers of GPUs.
pub(crate) fn for_drivers() -> Vec<(String, String)> {
    let all = std::env::vars_os();
    let all =
        all.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    all.filter(|(name, _)| is_for_drivers(name)).collect()
}

/// Windows ignores the case of names. llama.cpp has dozens of switches for each back end, with
/// which users work around a driver's faults.
fn is_for_drivers(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    let is_switch = ["GGML_METAL_", "GGML_VK_", "GGML_CUDA_"]
        .iter()
        .any(|it| name.starts_with(it));
    is_switch || OF_DRIVERS.contains(&&*name)
}

/// Variables by which people tell a GPU's driver what to use, and where it is.
const OF_DRIVERS: [&str; 8] = [
    "CUDA_VISIBLE_DEVICES",
    "CUDA_DEVICE_ORDER",
    "HIP_VISIBLE_DEVICES",
    "ROCR_VISIBLE_DEVICES",
    "HSA_OVERRIDE_GFX_VERSION",
    "VK_DRIVER_FILES",
    "VK_ICD_FILENAMES",
    "LD_LIBRARY_PATH",
];

/// A size in a flag or in the file.
pub(crate) fn bytes(text: &str) -> Result<u64, String> {
    bytes_of(text).ok_or_else(|| "enter a size, for example 6GiB".to_owned())
}

/// A memory limit. A few bytes are a number whose unit was left out.
pub(crate) fn limit(text: &str) -> Result<u64, String> {
    let limit = bytes_of(text).filter(|bytes| *bytes >= 1 << 20);
    limit.ok_or_else(|| "enter a size with its unit, for example 6GiB".to_owned())
}
