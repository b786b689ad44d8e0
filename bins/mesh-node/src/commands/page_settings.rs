//! The settings that the page changes in `config.toml` and in the system's startup programs.

use super::{config, service};
use crate::file::File;
use crate::flags;
use anyhow::{Result, ensure};
use messages::limits::MODELS_MAX;
use node::operations::{ProgramSettings, SettingsChange};
use std::path::Path;

/// A key of `config.toml`, and its new value.
type Edit = (String, Option<u64>);

pub(super) fn read(home: &Path) -> Result<ProgramSettings> {
    let (llama, flags) = (File::read(home)?.0.llama, flags::of_running(home));
    let by_flag = flags::read(&flags).llama;
    let contexts = llama
        .models
        .iter()
        .filter_map(|(name, own)| Some((name.clone(), own.context?)));
    Ok(ProgramSettings {
        login: service::starts_at_login(home),
        flags: !flags.is_empty(),
        tailscale: super::tailscale::find().is_some(),
        gpu_memory: by_flag.gpu_memory.or(llama.gpu_memory),
        main_memory: by_flag.main_memory.or(llama.main_memory),
        memory: by_flag.memory.or(llama.memory),
        contexts: contexts.collect(),
        ..ProgramSettings::default()
    })
}

/// What differs from the file.
pub(super) fn edits(change: &SettingsChange, home: &Path) -> Result<Vec<Edit>> {
    ensure!(
        change.contexts.len() <= MODELS_MAX,
        "Change at most {MODELS_MAX} models at once."
    );
    let llama = File::read(home)?.0.llama;
    let by_flag = flags::read(&flags::of_running(home)).llama;
    let mut edits = Vec::new();
    for (key, new, old, flag) in [
        (
            "gpu_memory",
            change.gpu_memory,
            llama.gpu_memory,
            by_flag.gpu_memory,
        ),
        (
            "main_memory",
            change.main_memory,
            llama.main_memory,
            by_flag.main_memory,
        ),
    ] {
        let Some(new) = new.filter(|new| *new != flag.or(old).unwrap_or(0)) else {
            continue;
        };
        ensure!(
            flag.is_none(),
            "This limit was set when mesh-node was started. Start it without that option."
        );
        ensure!(
            new == 0 || new >= 1 << 20,
            "A memory limit must be at least 1 MB."
        );
        edits.push((format!("llama.{key}"), (new > 0).then_some(new)));
    }
    for (name, new) in &change.contexts {
        // The file may spell the name in another way.
        let known = llama.models.iter().find(|(key, _)| node::means(key, name));
        let (name, old) = known.map_or((name, None), |(key, own)| (key, own.context));
        if old.unwrap_or(0) != *new {
            let key = format!("llama.models.\"{name}\".context");
            edits.push((key, (*new > 0).then_some(u64::from(*new))));
        }
    }
    Ok(edits)
}

/// Makes all of the edits or none, so that the node can start again.
pub(super) fn write(home: &Path, edits: &[Edit]) -> Result<()> {
    let path = home.join(platform::home::CONFIG);
    let before = std::fs::read(&path).ok();
    let written = edits.iter().try_for_each(|(key, value)| {
        let value = value.map(|it| it.to_string());
        config::change(home, key, value.as_deref(), |text| tracing::warn!("{text}")).map(drop)
    });
    let checked = written.and_then(|()| config::can_start(home, &File::read(home)?.0).map(drop));
    if checked.is_err() {
        match before {
            Some(text) => node::store::replace(&path, &text)?,
            None => drop(std::fs::remove_file(&path)),
        }
    }
    checked
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::tests::Folder;
    use serde_json::{Value, json};

    fn change(home: &Path, change: Value) -> Result<usize> {
        let edits = edits(&serde_json::from_value(change)?, home)?;
        write(home, &edits).map(|()| edits.len())
    }

    #[test]
    fn settings_are_written_all_or_none_and_only_where_they_differ() {
        let home = Folder::new("page-settings");
        let (home, text) = (&home.0, "# mine\n[llama.models.Qwen3-4B]\ncontext = 2048\n");
        std::fs::write(home.join("config.toml"), text).unwrap();
        let wrong = json!({ "main_memory": 4_000_000_000_u64, "contexts": { "qwen3-4b": 3 } });
        assert!(change(home, wrong).is_err());
        assert_eq!(
            std::fs::read_to_string(home.join("config.toml")).unwrap(),
            text
        );

        let contexts = json!({ "qwen3-4b": 8192, "llama-3.2": 4096 });
        let right =
            json!({ "main_memory": 4_000_000_000_u64, "gpu_memory": 0, "contexts": contexts });
        assert_eq!(change(home, right.clone()).unwrap(), 3);
        assert_eq!(change(home, right).unwrap(), 0);
        let all = json!(read(home).unwrap());
        assert_eq!(
            all["contexts"],
            json!({ "Qwen3-4B": 8192, "llama-3.2": 4096 })
        );
        assert_eq!(all["main_memory"], 4_000_000_000_u64);

        assert_eq!(change(home, json!({ "main_memory": 0 })).unwrap(), 1);
        assert_eq!(read(home).unwrap().main_memory, None);
    }

    #[test]
    fn a_limit_that_a_flag_overrides_is_refused() {
        let home = Folder::new("page-flags");
        std::fs::write(
            home.0.join(platform::home::FLAGS),
            r#"["--gpu-memory","2GiB"]"#,
        )
        .unwrap();
        let why = change(&home.0, json!({ "gpu_memory": 4_u64 << 30 })).unwrap_err();
        assert!(why.to_string().contains("when mesh-node was started"));
        assert_eq!(
            change(&home.0, json!({ "gpu_memory": 2_u64 << 30 })).unwrap(),
            0
        );
    }
}
