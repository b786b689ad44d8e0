//! What an import will do, made of bytes alone.

use crate::ImportError;
use crate::config;
use crate::fields::{Fields, Remarks};
use crate::source::{CONFIG, Foreign, IDENTITY, Source};
use data_encoding::BASE32_NOPAD;
use driver_store::{KEY_FILE, NodeSigner};
use kernel::Signer;
use messages::gossip_store::Setting;
use messages::{Digest, Hasher, Label, NodeId, SharedPrompt, ToolPermission};
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;

/// The newest identity file of MyOwnMesh whose form this program knows.
const IDENTITY_VERSION: u64 = 1;
/// Devices of a roster that are named.
const DEVICES_SHOWN: usize = 8;
/// Characters of a device's id that are shown, where it has no name.
const ID_SHOWN: usize = 10;
/// Fields without a counterpart that are named.
const FIELDS_SHOWN: usize = 64;
/// Bytes of a foreign name that are shown.
const SHOWN_BYTES_MAX: usize = 64;

/// What becomes of a foreign home, item by item, in the order in which it is done.
#[derive(Debug)]
pub struct Plan {
    /// The items. The identity is the last.
    pub items: Vec<Item>,
    /// The digest of all that was read, and of how this program reads it.
    pub(crate) digest: Digest,
    /// Why the home has no identity that could be taken.
    pub(crate) no_identity: String,
}

/// One thing of a foreign home.
#[derive(Debug)]
pub struct Item {
    /// What it is: `prompt Tutor`.
    pub what: String,
    /// Where it lies there: `config.json: cloud_mesh.networks[0].prompts[1]`.
    pub from: String,
    /// Why it is left there, or what a user has to know or to do; may be empty.
    pub note: String,
    pub(crate) step: Step,
}

#[derive(Debug)]
pub(crate) enum Step {
    Leave,
    /// It is kept as this file.
    Keep(String, Vec<u8>),
    /// It becomes lines of config.toml.
    Config(Api),
    /// It becomes a setting of the node's own network.
    Set(Setting),
    /// It becomes the node's own permission of this tool.
    Permit(String, ToolPermission),
    /// It becomes the node's own prompt with this id.
    Prompt(String, SharedPrompt),
    /// It becomes the node's key.
    Identity(Arc<NodeSigner>),
}

/// How clients reach the API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Api {
    pub(crate) address: Option<SocketAddr>,
    pub(crate) key: Option<Secret>,
}

/// A text that must not appear in a log.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(pub(crate) String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret")
    }
}

impl Item {
    /// What it becomes if nothing else is in its place; nothing if it is left.
    #[must_use]
    pub fn aim(&self) -> Option<String> {
        match &self.step {
            Step::Leave => None,
            Step::Keep(place, _) => Some(place.clone()),
            Step::Config(_) => Some("config.toml".to_owned()),
            Step::Set(Setting::AutoGossip(on)) => {
                let on = if *on { "on" } else { "off" };
                Some(format!("the setting auto-gossip {on}"))
            }
            Step::Set(Setting::Accepting(accepting)) => {
                Some(format!("the setting accepting {}", accepting.name()))
            }
            Step::Set(
                Setting::Trusted(_)
                | Setting::Prompts(_)
                | Setting::ShareFiles(_)
                | Setting::Standby(_)
                | Setting::Suspended(_)
                | Setting::TrustedTenures(_)
                | Setting::SharedPrefill(_)
                | Setting::DiskBudget(_)
                | Setting::Auto(_),
            ) => Some("a setting".to_owned()),
            Step::Permit(tool, _) => Some(format!("the permission of {tool}")),
            Step::Prompt(id, _) => Some(format!("the prompt {id}")),
            Step::Identity(signer) => Some(format!("this node's identity {}", signer.node())),
        }
    }
}

impl Step {
    /// When a step is done: files first, because nothing depends on them, and the identity last.
    const fn order(&self) -> u8 {
        match self {
            Self::Keep(..) => 0,
            Self::Config(_) => 1,
            Self::Set(_) => 2,
            Self::Permit(..) => 3,
            Self::Prompt(..) => 4,
            Self::Leave => 5,
            Self::Identity(_) => 6,
        }
    }
}

impl Plan {
    /// Plans what becomes of these files. Anything that cannot be taken is an item that says why.
    ///
    /// # Errors
    /// A configuration or an identity of another kind, or of a newer version than this program
    /// knows: nothing is taken then.
    pub fn of(source: &Source) -> Result<Self, ImportError> {
        let mut draft = Draft::default();
        for file in &source.files {
            let name = file.path.strip_prefix(".myownmesh/").unwrap_or(&file.path);
            match name {
                CONFIG => config::read(&mut draft, file, source.is_llm && file.path == CONFIG)?,
                IDENTITY => draft.identity(file)?,
                _ => draft.keep(file),
            }
        }
        for other in &source.others {
            let why = "this program does not know the file's format, which may be newer";
            draft.leave("a file", other.clone(), why);
        }
        draft.items.sort_by_key(|item| item.step.order());
        Ok(Self {
            digest: digest_of(source, &draft.items),
            items: draft.items,
            no_identity: draft
                .no_identity
                .unwrap_or_else(|| format!("it has no {IDENTITY}")),
        })
    }

    /// The identity that a home without one takes.
    pub(crate) fn identity(&self) -> Option<Arc<NodeSigner>> {
        let Step::Identity(signer) = &self.items.last()?.step else {
            return None;
        };
        Some(Arc::clone(signer))
    }
}

/// Tells plans apart: by what the files hold, and by what each item is for this program.
fn digest_of(source: &Source, items: &[Item]) -> Digest {
    let mut hasher = Hasher::new("mesh-node import plan");
    for file in &source.files {
        hasher.part(file.path.as_bytes());
        hasher.part(&file.bytes);
    }
    for item in items {
        let aim = item.aim().unwrap_or_default();
        for text in [&item.what, &item.from, &item.note, &aim] {
            hasher.part(text.as_bytes());
        }
    }
    hasher.finish()
}

#[derive(Debug, Default)]
pub(crate) struct Draft {
    pub(crate) items: Vec<Item>,
    /// Whether the identity that is in use there was seen, whole or not.
    has_identity: bool,
    no_identity: Option<String>,
}

impl Draft {
    pub(crate) fn add(&mut self, what: impl Into<String>, from: String, step: Step) {
        self.add_with(what, from, String::new(), step);
    }

    pub(crate) fn leave(&mut self, what: &str, from: String, why: impl Into<String>) {
        self.add_with(what, from, why.into(), Step::Leave);
    }

    pub(crate) fn add_with(
        &mut self,
        what: impl Into<String>,
        from: String,
        note: String,
        step: Step,
    ) {
        self.items.push(Item {
            what: what.into(),
            from,
            note,
            step,
        });
    }

    /// An item for each field that is not what it should be, and one for all without a
    /// counterpart.
    pub(crate) fn remark(&mut self, file: &str, remarks: Remarks) {
        for (at, wanted) in remarks.faults {
            self.leave("a field", format!("{file}: {at}"), wanted);
        }
        if remarks.unknown.is_empty() {
            return;
        }
        let shown = remarks.unknown.iter().take(FIELDS_SHOWN);
        let shown: Vec<String> = shown.map(|name| short(name)).collect();
        let fields = listed(&shown, remarks.unknown.len());
        let why = format!("they have no counterpart here: {fields}");
        self.leave("other fields", file.to_owned(), why);
    }

    /// Adds an identity. If there are two, the first is in use there, and the other is kept as a
    /// file.
    fn identity(&mut self, file: &Foreign) -> Result<(), ImportError> {
        let mut remarks = Remarks::default();
        let value = serde_json::from_slice(&file.bytes).unwrap_or(Value::Null);
        let signer = match Fields::of("", value, &mut remarks) {
            None => Err("it is not a JSON object".to_owned()),
            Some(mut fields) => {
                known(
                    file,
                    fields.number("version", &mut remarks),
                    IDENTITY_VERSION,
                )?;
                let signer = signer_of(&mut fields, &mut remarks);
                fields.take("created_at");
                fields.close(&mut remarks);
                signer
            }
        };
        let is_other = std::mem::replace(&mut self.has_identity, true);
        match signer {
            Ok(signer) => {
                let what = format!("identity {}", signer.node().short());
                let step = if is_other {
                    let (place, text) = kept(&signer);
                    Step::Keep(place, text.into_bytes())
                } else {
                    Step::Identity(Arc::new(signer))
                };
                self.add(what, file.path.clone(), step);
                self.remark(&file.path, remarks);
            }
            Err(why) => {
                let path = file.path.clone();
                self.no_identity
                    .get_or_insert_with(|| format!("its {path} is damaged: {why}"));
                self.leave("identity", path, format!("it is damaged: {why}"));
            }
        }
        Ok(())
    }

    /// Keeps a roster or a signed state as a file: neither can be enforced here.
    fn keep(&mut self, file: &Foreign) {
        let (folder, name) = file.path.rsplit_once('/').unwrap_or(("", &file.path));
        let network = name.trim_end_matches(".json");
        let (folder, what, note) = if folder.ends_with("rosters") {
            let note = format!(
                "mesh-node admits devices by ticket, not by a list: invite {} with `mesh-node \
                 ticket new`",
                devices(&file.bytes)
            );
            ("rosters", "roster", note)
        } else {
            let note = "mesh-node admits members by ticket, not by this log: make a ticket for \
                        each member with `mesh-node ticket new`";
            ("states", "signed state", note.to_owned())
        };
        let step = Step::Keep(format!("imported/{folder}/{name}"), file.bytes.clone());
        self.add_with(
            format!("{what} of {network}"),
            file.path.clone(),
            note,
            step,
        );
    }
}

/// The file that keeps an identity that is not this node's: its place, and its text.
pub(crate) fn kept(signer: &NodeSigner) -> (String, String) {
    let node = signer.node();
    let text = format!(
        "# The identity {node} of a MyOwnMesh or MyOwnLLM home.\n\
         # The node of this home has another one. To run a node with this one, write the last\n\
         # line into the file {KEY_FILE} of a new home.\n{}",
        signer.to_file()
    );
    (format!("imported/identity-{}.txt", node.short()), text)
}

/// Refuses what a newer program wrote.
pub(crate) fn known(file: &Foreign, found: Option<u64>, known: u64) -> Result<(), ImportError> {
    match found {
        Some(found) if found > known => Err(ImportError::Foreign(format!(
            "{} has version {found}, but this mesh-node supports only versions up to {known}. \
             Nothing was imported. Use a newer mesh-node.",
            file.path
        ))),
        Some(_) | None => Ok(()),
    }
}

fn signer_of(fields: &mut Fields, remarks: &mut Remarks) -> Result<NodeSigner, String> {
    let secret = fields.text("secret_key", remarks).unwrap_or_default();
    let secret = BASE32_NOPAD.decode(secret.trim().to_ascii_uppercase().as_bytes());
    let secret: Option<[u8; 32]> = secret.ok().and_then(|bytes| bytes.try_into().ok());
    let signer = NodeSigner::of(&secret.ok_or("its secret_key is not 32 bytes in base32")?);
    let public = fields.text("public_key", remarks);
    let is_other = |public: &String| public.parse::<NodeId>() != Ok(signer.node());
    if public.as_ref().is_some_and(is_other) {
        Err("its secret_key and public_key do not belong together".to_owned())
    } else {
        Ok(signer)
    }
}

/// The devices of a roster by name, as far as it can be read.
fn devices(roster: &[u8]) -> String {
    let value: Value = serde_json::from_slice(roster).unwrap_or_default();
    let devices = value.get("authorized_devices").and_then(Value::as_array);
    let devices = devices.map(Vec::as_slice).unwrap_or_default();
    let name = |device: &Value| {
        let text = |key| device.get(key).and_then(Value::as_str).unwrap_or_default();
        let id: String = text("device_id").chars().take(ID_SHOWN).collect();
        let name = [text("label"), &id];
        name.into_iter().find(|name| !name.is_empty()).map(short)
    };
    let names: Vec<String> = devices
        .iter()
        .take(DEVICES_SHOWN)
        .filter_map(name)
        .collect();
    match devices.len() {
        0 => "each device".to_owned(),
        all => listed(&names, all),
    }
}

/// These names, and how many of all are missing.
fn listed(names: &[String], all: usize) -> String {
    match all - names.len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

/// A foreign name, cut to what fits a line.
pub(crate) fn short(name: &str) -> String {
    let short: Label<SHOWN_BYTES_MAX> = Label::truncated(name);
    if short.len() < name.len() {
        format!("{short}…")
    } else {
        short.to_string()
    }
}
