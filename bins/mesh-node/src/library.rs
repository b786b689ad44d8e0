//! Where this user's models are, and by what names they are known.

use crate::file::variable;
use hub::{Kept, Owner, Places, Settings, Shelf};
use messages::library::Error;
use messages::model_name::{Quantization, Unresolved};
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

/// The models on this disk.
pub(crate) fn shelf(home: &Path) -> Shelf {
    Shelf::look(home, &places())
}

/// The one model on a shelf that a name means, if any.
pub(crate) fn resolve<'a>(
    shelf: &'a Shelf,
    named: &str,
    quantization: Quantization,
) -> Result<Option<&'a Kept>, Error> {
    match shelf.resolve(named, &endpoint(), quantization) {
        Ok(model) => Ok(Some(model)),
        Err(Unresolved::NotFound) => Ok(None),
        Err(Unresolved::Ambiguous(choices)) => {
            let name = named.trim().to_owned();
            Err(Error::Ambiguous { name, choices })
        }
    }
}

/// What a running node takes for a model on this disk. It may run in another folder.
pub(crate) fn reference_elsewhere(home: &Path, named: &str) -> Result<Option<String>, Error> {
    if named == node::BUILTIN {
        return Ok(Some(named.to_owned()));
    }
    let shelf = shelf(home);
    let on_shelf = resolve(&shelf, named, Quantization::Any)?;
    Ok(match node::locate(named, home) {
        Ok(_) if named.contains('=') => Some(named.to_owned()),
        Ok(path) => Some(path.display().to_string()),
        Err(_) => on_shelf.map(Kept::reference),
    })
}

/// What a start takes for a model that the user names: itself where it is a file's name or path, or
/// else the file of a downloaded model, or of one that another program keeps.
pub(crate) fn reference_of(home: &Path, named: &str) -> Result<Option<String>, Error> {
    if named == node::BUILTIN || node::locate(named, home).is_ok() {
        return Ok(Some(named.to_owned()));
    }
    let mut shelf = shelf(home);
    // What another program downloads must not take a model from a node that serves it.
    let is_own = |model: &Kept| matches!(model.owner, Owner::MeshNode | Owner::User);
    if shelf.find(named, &endpoint()).into_iter().any(is_own) {
        shelf.models.retain(is_own);
    }
    Ok(resolve(&shelf, named, Quantization::Any)?.map(Kept::reference))
}
