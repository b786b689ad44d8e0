//! Managing another member's computer, and letting others manage this one.

use crate::client::{Client, lock_home};
use crate::error::Error;
use crate::outcome::Outcome;
use driver_control::{Request, Response};
use hub::{LocalModels, Owner};
use management::Admins;
use messages::NodeId;
use messages::command::Manage;
use messages::observer::ModelState;
use messages::ports::management::Question;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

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

impl Client {
    /// The computers that may manage this one.
    pub fn managers(&self) -> Result<Outcome<Managers>, Error> {
        let admins = Admins::read(&self.home)?;
        let managers = admins.managers().map(|node| node.to_string()).collect();
        Ok(Outcome::new(Managers { managers }))
    }

    /// Lets a computer manage this one, or ends that. It takes a whole id, because names can change
    /// between what a user has seen and this call.
    pub fn allow_managing(&self, id: &str, is_allowed: bool) -> Result<Outcome<Managers>, Error> {
        let node = id_of(id)?;
        let _edit = lock_home(&self.home)?;
        let mut admins = Admins::read(&self.home)?;
        admins.set_manager(node, is_allowed);
        if is_allowed {
            if let Ok(status) = self.snapshot() {
                admins.bind(&status.snapshot);
            }
            admins.write(&self.home)?;
        } else {
            admins.write_revocation(&self.home)?;
        }
        self.managers()
    }

    /// Has another computer do something, and gives its answer.
    pub fn manage(&self, id: &str, action: &Manage) -> Result<Value, Error> {
        let (node, snapshot) = (id_of(id)?, self.snapshot()?.snapshot);
        let name = snapshot.names().node(node);
        let mut peers = snapshot.peers();
        if !peers.any(|(_, peer, it)| peer == node && it.is_active()) {
            return Err(Error::NotConnected(name));
        }
        let question = Question::new(&Request::Manage(action.clone()));
        let question = question.map_err(|why| Error::Refused(why.to_string()))?;
        let answer = self.ask(&Request::At { node, question })?;
        if let Response::Managed(json) = answer {
            return serde_json::from_str(&json).map_err(|_| Error::OtherAnswer);
        }
        Err(if answer == Response::NotManager {
            Error::NotManager(name)
        } else {
            Error::OtherAnswer
        })
    }

    /// The models on this disk and in the running node, for a manager.
    pub fn managed_models(&self) -> Result<Vec<ManagedModel>, Error> {
        let row = |name: &str| ManagedModel {
            name: name.to_owned(),
            bytes: 0,
            from: None,
            state: "unloaded",
            text: String::new(),
        };
        let mut all = BTreeMap::new();
        for model in self.models_on_disk().models {
            all.entry(model.name.clone())
                .or_insert_with(|| ManagedModel {
                    bytes: model.bytes,
                    from: Some(model.owner.name()),
                    ..row(&model.name)
                });
        }
        let snapshot = self.snapshot()?.snapshot;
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

    /// Loads or unloads a model that [`Self::managed_models`] lists. No other text reaches the
    /// code that opens files.
    pub fn load_listed(&self, name: &str, loaded: bool) -> Result<Value, Error> {
        if self.managed_models()?.iter().all(|it| it.name != name) {
            return Err(Error::NoModel(name.to_owned()));
        }
        let local = self.models_on_disk();
        let reference = match local.models.iter().find(|it| it.name == name) {
            Some(model) if loaded && !self.has_model(name)? => model.reference(),
            Some(_) | None => name.to_owned(),
        };
        let mut outcome = self.load(&reference, loaded)?;
        name.clone_into(&mut outcome.value.model);
        Ok(outcome.json())
    }

    /// Deletes a model that mesh-node has downloaded, by its exact name.
    pub fn delete_listed(&self, name: &str) -> Result<Value, Error> {
        let mut all = self.models_on_disk().models;
        all.extend(LocalModels::unfinished(&self.home));
        let own = all.iter().filter(|it| it.owner == Owner::MeshNode);
        if own.map(|it| &it.name).all(|known| known != name) {
            return Err(Error::NotOwnDownload(name.to_owned()));
        }
        Ok(self.delete(name)?.json())
    }
}

fn id_of(text: &str) -> Result<NodeId, Error> {
    text.parse().map_err(|_| Error::UnknownMember {
        text: text.to_owned(),
        why: messages::NotFound::Unknown,
    })
}
