//! Carries out a plan, an item at a time. Each step finds what an earlier run has done.

use crate::disk::Disk;
use crate::journal::{Journal, unfinished};
use crate::plan::{Api, Item, Plan, Step, kept};
use crate::records::{Records, Reply};
use crate::{ImportError, Terms};
use driver_store::{BEGUN, HomeError, KEY_FILE, NodeSigner};
use kernel::Signer;
use messages::gossip_store::setting_row;
use messages::gossip_store::{AdminRequest, Fact, Setting, Shared};
use messages::ports::control::Answer;
use messages::ports::store::Asker;
use messages::{Kind, SharedPrompt, ToolPermission};
use prompts::{PermissionEdit, PromptEdit, edit_permission, edit_prompt_and_tools, prompt};
use std::sync::Arc;

const CONFIG: &str = platform::home::CONFIG;

/// What became of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Became {
    /// The import made this of it.
    New(String),
    /// It was there already, as this.
    Known(String),
    /// Nothing was made of it, for this reason.
    Left(String),
}

/// An item, and what became of it.
#[derive(Debug)]
pub struct Outcome<'a> {
    /// The item.
    pub item: &'a Item,
    /// What became of it.
    pub became: Became,
}

/// Carries out what is left of a plan.
pub(crate) fn run<'a>(
    disk: &mut impl Disk,
    plan: &'a Plan,
    terms: &Terms<'_>,
) -> Result<Vec<Outcome<'a>>, ImportError> {
    let signer = match disk.key()? {
        Some(own) => Arc::new(own),
        None => identity(disk, plan, terms)?,
    };
    let journal = Journal::open(disk, plan, terms.from, signer.node())?;
    let mut hand = Hand {
        disk,
        signer,
        terms,
        records: None,
    };
    let mut outcomes = Vec::new();
    for (n, item) in (0..).zip(&plan.items) {
        let became = match journal.done.get(&n) {
            Some(known) => known.clone(),
            None => {
                let became = hand.carry_out(item)?;
                journal.note(hand.disk, n, &became)?;
                became
            }
        };
        outcomes.push(Outcome { item, became });
    }
    journal.close(hand.disk)?;
    Ok(outcomes)
}

/// The identity for a home without a key. A home that had a key when an import was cut off has lost
/// it since, and takes no other.
fn identity(
    disk: &impl Disk,
    plan: &Plan,
    terms: &Terms<'_>,
) -> Result<Arc<NodeSigner>, ImportError> {
    let foreign = plan.identity();
    let node = foreign.as_ref().map(|signer| signer.node());
    let before = unfinished(disk)?;
    if disk.read(BEGUN)?.is_some() && before.is_some() && before != node {
        let path = disk.at(KEY_FILE);
        return Err(HomeError::LostKey { path }.into());
    }
    foreign.ok_or_else(|| {
        ImportError::Foreign(format!(
            "{} has no identity to import: {}. Run `mesh-node init` to create a new identity, then \
             import again.",
            terms.from, plan.no_identity
        ))
    })
}

struct Hand<'a, D> {
    disk: &'a mut D,
    /// The node's key, as it is or as it will be.
    signer: Arc<NodeSigner>,
    terms: &'a Terms<'a>,
    /// Opened when a record is first needed.
    records: Option<Records>,
}

impl<D: Disk> Hand<'_, D> {
    fn carry_out(&mut self, item: &Item) -> Result<Became, ImportError> {
        let aim = item.aim().unwrap_or_default();
        match &item.step {
            Step::Leave => Ok(Became::Left(item.note.clone())),
            Step::Keep(place, bytes) => Ok(self.keep(place, bytes)?),
            Step::Config(api) => Ok(self.config(api)?),
            Step::Set(setting) => Ok(self.set(setting, aim)?),
            Step::Permit(tool, permission) => self.permit(tool, permission, aim),
            Step::Prompt(id, prompt) => self.prompt(id, prompt),
            Step::Identity(signer) => Ok(self.identity(signer, aim)?),
        }
    }

    /// Keeps a file. If another file has its name, both stay.
    fn keep(&mut self, place: &str, bytes: &[u8]) -> Result<Became, HomeError> {
        let (stem, end) = place.rsplit_once('.').unwrap_or((place, ""));
        let mut at = place.to_owned();
        let mut n = 1;
        loop {
            match self.disk.read(&at)? {
                None => {
                    self.disk.put(&at, bytes)?;
                    return Ok(Became::New(at));
                }
                Some(found) if found == bytes => return self.known_file(at),
                Some(_) => {
                    n += 1;
                    at = format!("{stem}-{n}.{end}");
                }
            }
        }
    }

    /// Handles a file that is there as it should be. The run that wrote it may not have made it
    /// durable.
    fn known_file(&mut self, at: String) -> Result<Became, HomeError> {
        self.disk.sync(&at)?;
        self.disk.sync_names(&at)?;
        Ok(Became::Known(at))
    }

    /// Writes config.toml if there is none; otherwise keeps the lines for it in a file of their
    /// own.
    fn config(&mut self, api: &Api) -> Result<Became, HomeError> {
        let mut lines = Vec::new();
        if let Some(address) = api.address {
            lines.push(format!("api = \"{address}\"\n"));
        }
        if let Some(key) = &api.key {
            let key = format!("{}\n", key.0);
            let place = match self.keep("imported/api.key", key.as_bytes())? {
                Became::New(place) | Became::Known(place) | Became::Left(place) => place,
            };
            lines.push(format!("api_key_file = \"{place}\"\n"));
        }
        let head = "# Of MyOwnLLM:\n";
        let whole = format!("{}\n{head}{}", self.terms.template, lines.concat());
        match self.disk.read(CONFIG)? {
            None => {
                self.disk.put(CONFIG, whole.as_bytes())?;
                Ok(Became::New(CONFIG.to_owned()))
            }
            Some(found) if found == whole.as_bytes() => self.known_file(CONFIG.to_owned()),
            Some(_) => {
                let lines: String = lines.iter().map(|line| format!("# {line}")).collect();
                let text = format!("{head}{lines}");
                self.keep("imported/config.toml", text.as_bytes())
            }
        }
    }

    fn identity(&mut self, foreign: &NodeSigner, aim: String) -> Result<Became, HomeError> {
        if foreign.node() != self.signer.node() {
            let (place, text) = kept(foreign);
            return self.keep(&place, text.as_bytes());
        }
        if self.disk.key()?.is_some() {
            self.known_file(KEY_FILE.to_owned())?;
            return Ok(Became::Known(aim));
        }
        self.disk.put(KEY_FILE, foreign.to_file().as_bytes())?;
        Ok(Became::New(aim))
    }

    /// Applies a setting that this home has not set.
    fn set(&mut self, setting: &Setting, aim: String) -> Result<Became, HomeError> {
        let asker = self.asker()?;
        let (key, value) = setting_row(asker.network(), setting);
        let rows = self.disk.rows(asker)?;
        match rows.into_iter().find(|(known, _)| *known == key) {
            None => {
                self.disk.commit(&[(key, value)])?;
                Ok(Became::New(aim))
            }
            Some((_, known)) if value.as_ref() == Some(&known) => Ok(Became::Known(aim)),
            Some(_) => Ok(Became::Left(format!(
                "{aim} already has a different value here, which is kept: see `mesh-node network \
                 show`"
            ))),
        }
    }

    /// Sets the permission of a tool for which this node has published none yet.
    fn permit(
        &mut self,
        tool: &str,
        permission: &ToolPermission,
        aim: String,
    ) -> Result<Became, ImportError> {
        let shared = self.records()?.read(Kind::TOOL_PERMISSION)?;
        let mut own = shared.records.iter().map(|signed| &signed.record);
        if let Some(own) = own.find(|record| record.author == shared.me && *record.id == *tool) {
            let known = own.value.as_ref();
            let known = known.and_then(|value| ToolPermission::decode(value).ok());
            return Ok(if known.as_ref() == Some(permission) {
                Became::Known(aim)
            } else {
                Became::Left(format!(
                    "{aim} already has a different value here, which is kept: see `mesh-node \
                     permissions show`"
                ))
            });
        }
        let commands = permission.always_accept.iter();
        let edit = PermissionEdit {
            mode: Some(permission.mode),
            always_accept: Some(commands.map(ToString::to_string).collect()),
        };
        match edit_permission(&shared, tool, &edit) {
            Ok(fact) => self.publish(fact, aim),
            Err(why) => Ok(Became::Left(why.to_string())),
        }
    }

    /// Publishes a prompt. If another one has its id, both stay. A prompt that a user removed here
    /// does not come back.
    fn prompt(&mut self, id: &str, wanted: &SharedPrompt) -> Result<Became, ImportError> {
        let shared = self.records()?.read(Kind::PROMPT)?;
        let mut at = id.to_owned();
        let mut n = 1;
        let tools = wanted.tools.as_ref();
        let tools = tools.map(|all| Vec::from_iter(all.iter().map(ToString::to_string)));
        while let Some(mut row) = prompt(&shared, &at) {
            let had = std::mem::replace(&mut row.prompt.tools, wanted.tools.clone());
            let has_others = had.is_some() && tools.is_some() && had != wanted.tools;
            if row.prompt == *wanted && !has_others {
                let aim = format!("the prompt {at}");
                // A stored prompt may lack its tools.
                let edit = (&PromptEdit::default(), tools.as_deref());
                return match edit_prompt_and_tools(&shared, &at, edit, false) {
                    Ok(fact) if had.is_none() => self.publish(fact, aim),
                    Ok(_) | Err(_) => Ok(Became::Known(aim)),
                };
            }
            n += 1;
            at = format!("{id}-{n}");
        }
        if is_known(&shared, &at) {
            let why = format!("the prompt {at} was removed here, so it is not added again");
            return Ok(Became::Left(why));
        }
        let edit = PromptEdit {
            name: Some(wanted.name.to_string()),
            system: Some(wanted.system.to_string()),
            user: Some(wanted.user.to_string()),
        };
        match edit_prompt_and_tools(&shared, &at, (&edit, tools.as_deref()), true) {
            Ok(fact) => self.publish(fact, format!("the prompt {at}")),
            Err(why) => Ok(Became::Left(why.to_string())),
        }
    }

    /// Publishes a value as a user would on the running node.
    fn publish(&mut self, fact: Fact, aim: String) -> Result<Became, ImportError> {
        match self.records()?.ask(AdminRequest::Publish(vec![fact]))? {
            Reply::Answer(Answer::Refused(why)) => Ok(Became::Left(why.to_string())),
            Reply::Answer(_) => Ok(Became::Known(aim)),
            Reply::Write(token, writes) => {
                self.disk.commit(&writes)?;
                self.records()?.wrote(token)?;
                Ok(Became::New(aim))
            }
        }
    }

    /// The asker to whom the records of the node's own network belong.
    fn asker(&mut self) -> Result<Asker, HomeError> {
        let (network, _) = driver_store::own_network(&self.signer, |row| {
            let rows = self.disk.rows(Asker::Roster(row.network))?;
            Ok(rows.iter().any(|(key, _)| key == row))
        })?;
        Ok(Asker::GossipStore(network))
    }

    fn records(&mut self) -> Result<&mut Records, ImportError> {
        let records = match self.records.take() {
            Some(open) => open,
            None => {
                let asker = self.asker()?;
                let (signer, rows) = (Arc::clone(&self.signer), self.disk.rows(asker)?);
                Records::open(signer, asker.network(), self.terms.now, rows)?
            }
        };
        Ok(self.records.insert(records))
    }
}

/// Whether this node or a trusted member has ever published a record under this id.
fn is_known(shared: &Shared, id: &str) -> bool {
    shared.records.iter().any(|signed| *signed.record.id == *id)
}
