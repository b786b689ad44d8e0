//! Where this user's models are, and by what names they are known.

use crate::commands::client;
use crate::file::variable;
use hub::{LocalModel, Owner, Places, Settings};
use messages::model_name::Quantization;
use node::operations::Error;
use std::env::home_dir;
use std::path::{Path, PathBuf};

/// What the environment says of the hub: its own programs read the same variables.
pub(crate) fn hub_settings() -> Settings {
    let text = |name: &str| variable(name)?.into_string().ok();
    let file = variable("HF_TOKEN_PATH").map(PathBuf::from);
    Settings {
        endpoint: text("HF_ENDPOINT"),
        token: text("HF_TOKEN"),
        token_file: file.or_else(|| Some(hub_home()?.join("token"))),
    }
}

/// The address of the user's hub.
pub(crate) fn endpoint() -> String {
    hub_settings().endpoint().to_owned()
}

fn hub_home() -> Option<PathBuf> {
    let own = variable("HF_HOME").map(PathBuf::from);
    own.or_else(|| Some(home_dir()?.join(".cache/huggingface")))
}

/// Where other programs keep their models.
pub(crate) fn places() -> Places {
    let set = |name: &str| variable(name).map(PathBuf::from);
    let below = |path: &str| home_dir().map(|home| home.join(path));
    let all = |places: Vec<Option<PathBuf>>| places.into_iter().flatten().collect();
    // LM Studio writes where its folder is, if that was moved.
    let moved = below(".lmstudio-home-pointer");
    let moved = moved.and_then(|file| std::fs::read_to_string(file).ok());
    let moved = moved.map(|home| Path::new(home.trim()).join("models"));
    let caches = match std::env::consts::OS {
        "macos" => below("Library/Caches/llama.cpp"),
        "windows" => set("LOCALAPPDATA").map(|data| data.join("llama.cpp")),
        _ => below(".cache/llama.cpp"),
    };
    Places {
        ollama: all(vec![
            set("OLLAMA_MODELS"),
            below(".ollama/models"),
            // On Linux it runs as a user of its own.
            Some("/usr/share/ollama/.ollama/models".into()),
        ]),
        lm_studio: all(vec![
            moved,
            below(".lmstudio/models"),
            below(".cache/lm-studio/models"),
        ]),
        llama_cpp: all(vec![set("LLAMA_CACHE"), caches]),
        hub: all(vec![
            set("HF_HUB_CACHE"),
            hub_home().map(|home| home.join("hub")),
        ]),
    }
}

/// What a start takes for a model that the user names: itself where it is a file's name or path, or
/// else the file of a downloaded model, or of one that another program keeps.
pub(crate) fn reference_of(home: &Path, named: &str) -> Result<Option<String>, Error> {
    if named == node::BUILTIN || node::locate(named, home).is_ok() {
        return Ok(Some(named.to_owned()));
    }
    let client = client(home);
    let mut local = client.models_on_disk();
    // What another program downloads must not take a model from a node that serves it.
    let is_own = |model: &LocalModel| matches!(model.owner, Owner::MeshNode | Owner::User);
    if local.find(named, &endpoint()).into_iter().any(is_own) {
        local.models.retain(is_own);
    }
    Ok(client
        .resolve(&local, named, Quantization::Any)?
        .map(LocalModel::reference))
}
