//! Managing another member's computer, and letting others manage this one.

use crate::downloads::downloads_json;
use crate::error::Error;
use crate::node::{Node, lock_home};
use crate::operation::{call_of, decode, outcome_of};
use crate::outcome::Outcome;
use crate::{Deleted, Loaded, Pause, operations};
use driver_api::Front;
use hub::{LocalModels, Owner};
use management::Admins;
use messages::observer::ModelState;
use messages::ports::management::{Call, Format};
use messages::{Label, NodeId, downloader};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

operations! { node, asked;
    /// Let the computer with this id manage this one, or end that.
    task "allow_managing" AllowManaging { computer: String, allowed: bool } -> Managers,
        if asked.allowed { Local } else { Owner }
        => allow_managing(node, &asked.computer, asked.allowed);
    /// Read which computers may manage this one.
    task "managers" ListManagers {} -> Managers, Owner => managers(node);
    /// Manage the computer with this id, whose user has allowed that.
    task "manage" Manage { computer: String, action: Action } -> Value, Owner
        => manage(node, &asked.computer, asked.action);
    /// Like `load`, but only by a listed name, never by a path.
    task "load_listed" LoadListed { model: String, loaded: bool } -> Loaded, Manager
        => load_listed(node, &asked.model, asked.loaded);
    /// Like `delete`, but only by a download's exact name.
    task "delete_listed" DeleteListed { model: String } -> Deleted, Manager
        => delete_listed(node, &asked.model);
    /// Read the models, the downloads, and whether the computer is paused.
    json "show" Show {} -> Value, Manager => show(node);
    /// Download a model from the hub or from a member. With `forget`, stop that or remove it from
    /// the list.
    json "download" Download { model: String, forget: bool } -> Value, Manager
        => download(node, asked);
}

/// What the page asks of a managed computer. Models are identified by name, never by path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Show the models, the downloads, and whether the computer is paused.
    Show,
    /// Download a model from the hub or from a member.
    Get(String),
    /// Stop a download, or remove it from the list.
    Dismiss(String),
    /// Load a listed model.
    Load(String),
    /// Unload one.
    Unload(String),
    /// Delete a downloaded model.
    Delete(String),
    /// Stop lending, or lend again.
    Pause(bool),
    /// Any task that is open to managers.
    Run {
        /// The task's name.
        task: Label<32>,
        /// Its other fields, as a JSON object.
        input: String,
    },
}

impl Action {
    fn into_call(self) -> Result<Call, Error> {
        match self {
            Self::Show => call_of(&Show {}),
            Self::Get(model) => call_of(&Download {
                model,
                forget: false,
            }),
            Self::Dismiss(model) => call_of(&Download {
                model,
                forget: true,
            }),
            Self::Load(model) => call_of(&LoadListed {
                model,
                loaded: true,
            }),
            Self::Unload(model) => call_of(&LoadListed {
                model,
                loaded: false,
            }),
            Self::Delete(model) => call_of(&DeleteListed { model }),
            Self::Pause(paused) => call_of(&Pause { paused }),
            Self::Run { task, input } => Ok(Call {
                name: task.to_string(),
                format: Format::Json,
                input: input.into(),
            }),
        }
    }
}

/// The computers that may manage this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Managers {
    /// Their ids.
    pub managers: Vec<String>,
}

/// A model as a manager sees it: without its path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ManagedModel {
    /// Its name.
    pub name: String,
    /// The length of its files; 0 if that is not known.
    pub bytes: u64,
    /// The program that keeps it.
    pub from: Option<&'static str>,
    /// `loading`, `loaded`, `failed` or `unloaded`.
    pub state: &'static str,
    /// How far it has loaded, or why it has failed.
    pub text: String,
}

/// The computers that may manage this one.
pub(crate) fn managers(node: &Node) -> Result<Outcome<Managers>, Error> {
    let admins = Admins::read(&node.home)?;
    let managers = admins.managers().map(|it| it.to_string()).collect();
    Ok(Outcome::new(Managers { managers }))
}

/// Lets a computer manage this one, or ends that. It takes a whole id, because names can change
/// between what a user has seen and this call.
pub(crate) fn allow_managing(
    node: &Node,
    id: &str,
    is_allowed: bool,
) -> Result<Outcome<Managers>, Error> {
    let peer = id_of(id)?;
    let _edit = lock_home(&node.home)?;
    let mut admins = Admins::read(&node.home)?;
    admins.set_manager(peer, is_allowed);
    if is_allowed {
        if let Ok(status) = node.snapshot() {
            admins.bind(&status.snapshot);
        }
        admins.write(&node.home)?;
    } else {
        admins.write_revocation(&node.home)?;
    }
    managers(node)
}

fn manage(node: &Node, id: &str, action: Action) -> Result<Outcome<Value>, Error> {
    let (peer, snapshot) = (id_of(id)?, node.snapshot()?.snapshot);
    let name = snapshot.names().node(peer);
    if !(snapshot.peers()).any(|(_, of, it)| of == peer && it.is_active()) {
        return Err(Error::NotConnected(name));
    }
    let reply = node.call_at(peer, action.into_call()?)?;
    if (reply.result.as_ref()).is_err_and(|it| it.code == "not_manager") {
        return Err(Error::NotManager(name));
    }
    outcome_of(reply, |it| decode(Format::Json, it))
}

fn show(node: &Node) -> Result<Value, Error> {
    let mut json = downloads(node, downloader::Request::List)?;
    json["models"] = json!(managed_models(node)?);
    json["advised"] = json!(node.advice_for_manager());
    json["paused"] = node.rules()?.rules.is_paused.into();
    Ok(json)
}

fn download(node: &Node, Download { model, forget }: Download) -> Result<Value, Error> {
    // The downloader opens no file. This gives the manager a clear reason.
    let is_path = model.trim_start().starts_with(['/', '.', '~'])
        || model.contains(['\\', '=']) && !model.contains("://");
    let (verb, request) = match forget {
        true => (
            "stops the download of",
            downloader::Request::Forget(model.clone()),
        ),
        false if is_path => {
            return Err(Error::refused(
                "Choose a model by its name. To add a file, use that computer's own page.",
            ));
        }
        false => ("downloads", downloader::Request::Start(model.clone())),
    };
    let all = downloads(node, request)?;
    node.log(format_args!("{verb} {model}"));
    Ok(all)
}

fn downloads(node: &Node, request: downloader::Request) -> Result<Value, Error> {
    let ask = |it: Front| async move { it.downloads(request).await.map_err(|why| why.message) };
    let mut json = downloads_json(&node.with_front(|it| Box::pin(ask(it)))?);
    for download in json["downloads"].as_array_mut().into_iter().flatten() {
        if let Some(Value::String(why)) = download.get_mut("why") {
            *why = without_paths(why);
        }
    }
    Ok(json)
}

/// A path names its user, and folders that are none of a manager's business.
pub(crate) fn without_paths(why: &str) -> String {
    let starts_path = |word: &str| word.starts_with('/') || word.contains('\\');
    match why.split([' ', '`', '"', '(']).any(starts_path) {
        true => "That computer's disk is full, or a file there cannot be used. Its own page has \
                 the details."
            .to_owned(),
        false => why.to_owned(),
    }
}

/// The models on this disk and in the running node, for a manager.
pub(crate) fn managed_models(node: &Node) -> Result<Vec<ManagedModel>, Error> {
    let row = |name: &str| ManagedModel {
        name: name.to_owned(),
        bytes: 0,
        from: None,
        state: "unloaded",
        text: String::new(),
    };
    let mut all = BTreeMap::new();
    for model in node.models_on_disk().models {
        all.entry(model.name.clone())
            .or_insert_with(|| ManagedModel {
                bytes: model.bytes,
                from: Some(model.owner.name()),
                ..row(&model.name)
            });
    }
    let snapshot = node.snapshot()?.snapshot;
    for file in snapshot.devices().flat_map(|(id, _)| snapshot.files(id)) {
        let model = (all.entry(file.name.to_string())).or_insert_with(|| row(&file.name));
        model.state = match file.state {
            ModelState::Loading => "loading",
            ModelState::Loaded => "loaded",
            ModelState::Failed => "failed",
            ModelState::Unloaded => "unloaded",
        };
        let parts = file.text.split("; ").filter(|it| !it.contains(['/', '\\']));
        model.text = Vec::from_iter(parts).join("; ");
    }
    Ok(all.into_values().collect())
}

/// Loads or unloads a model that [`managed_models`] lists. No other text reaches the
/// code that opens files.
pub(crate) fn load_listed(node: &Node, name: &str, loaded: bool) -> Result<Outcome<Loaded>, Error> {
    if managed_models(node)?.iter().all(|it| it.name != name) {
        return Err(Error::NoModel(name.to_owned()));
    }
    let local = node.models_on_disk();
    let reference = match local.models.iter().find(|it| it.name == name) {
        Some(model) if loaded && !node.has_model(name)? => model.reference(),
        Some(_) | None => name.to_owned(),
    };
    let mut outcome = node.load(&reference, loaded)?;
    name.clone_into(&mut outcome.value.model);
    Ok(outcome)
}

/// Deletes a model that mesh-node has downloaded, by its exact name.
pub(crate) fn delete_listed(node: &Node, name: &str) -> Result<Outcome<Deleted>, Error> {
    let mut all = node.models_on_disk().models;
    all.extend(LocalModels::unfinished(&node.home));
    let own = all.iter().filter(|it| it.owner == Owner::MeshNode);
    if own.map(|it| &it.name).all(|known| known != name) {
        return Err(Error::NotOwnDownload(name.to_owned()));
    }
    let deleted = node.delete(name)?;
    node.log(format_args!("deletes {name}"));
    Ok(deleted)
}

fn id_of(text: &str) -> Result<NodeId, Error> {
    text.parse().map_err(|_| Error::UnknownMember {
        text: text.to_owned(),
        why: messages::NotFound::Unknown,
    })
}

#[cfg(test)]
mod tests {
    use super::without_paths;

    #[test]
    fn an_error_for_a_manager_keeps_the_name_of_a_model_but_no_path() {
        for why in [
            "/srv/anna/models has 12 GB free",
            r"Cannot read D:\anna\x.gguf",
        ] {
            assert!(!without_paths(why).contains("anna"), "{why}");
        }
        let plain = "org/Tiny-GGUF has no file Q2_K.";
        assert_eq!(without_paths(plain), plain);
    }
}
