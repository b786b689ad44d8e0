//! Sending files to members, and taking theirs.

use crate::error::Error;
use crate::linked::patiently;
use crate::names::composed;
use crate::node::Node;
use crate::operations;
use crate::outcome::{Outcome, text};
use messages::{Names, NodeId, NotFound};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;
use transfers::{Answer, Message, Request, Row, State, TRANSFERS, TransferId};

operations! { node, asked;
    /// List offered, running and finished file transfers.
    task "transfers" ListTransfers {} -> Transfers, Owner => transfers(node);
    /// Accept an offered file.
    task "accept" Accept { id: String } -> Transfer, Owner => accept_file(node, &asked.id);
    /// Decline an offered file, or stop a transfer.
    task "cancel" Cancel { id: String } -> Transfer, Owner => cancel_transfer(node, &asked.id);
    /// Read one transfer.
    json "transfer" ReadTransfer { id: String } -> Transfer, Owner => transfer(node, &asked.id);
    /// Offer the file with this absolute path to a computer. One that is offline gets the offer
    /// when it returns.
    json "send_file" SendFile { path: String, to: NodeId } -> Transfer, Local
        => send_file(node, asked.path, asked.to);
}

/// A computer that a file could go to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receiver {
    /// Its id.
    pub id: NodeId,
    /// Its name, which no other has.
    pub name: String,
    /// Whether it is connected.
    pub is_online: bool,
}

/// A file that is offered, is on its way, or has arrived.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Transfer {
    /// What `accept` and `decline` take.
    pub id: String,
    /// Whether this computer receives it.
    pub incoming: bool,
    /// The other computer's id.
    #[serde(with = "text")]
    #[schemars(with = "String")]
    pub node: NodeId,
    /// The other computer's name.
    pub computer: String,
    /// The file's name.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// The bytes that have arrived.
    pub done: u64,
    /// `offered`, `accepted`, `done`, `declined`, `cancelled` or `failed`.
    pub state: String,
    /// Why it has failed, or is not making progress.
    pub reason: Option<String>,
    /// Where a received file is.
    pub path: Option<String>,
    /// When it was offered, in milliseconds since 1970.
    pub since_ms: u64,
}

impl Transfer {
    fn new(row: Row, names: &Names) -> Self {
        let (state, failure) = match row.state {
            State::Offered => ("offered", None),
            State::Accepted | State::Copied => ("accepted", None),
            State::Done => ("done", None),
            State::Declined => ("declined", None),
            State::Cancelled => ("cancelled", None),
            State::Failed(why) => ("failed", Some(why)),
        };
        Self {
            id: row.id.to_string(),
            incoming: row.is_incoming,
            node: row.peer,
            computer: names.node(row.peer),
            name: row.name,
            bytes: row.bytes,
            done: row.done,
            state: state.to_owned(),
            reason: failure.or(row.obstacle),
            path: row.path,
            since_ms: row.since.saturating_mul(1_000),
        }
    }

    /// Whether its state stays.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        !["offered", "accepted"].contains(&&*self.state)
    }
}

/// All transfers, the newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Transfers {
    /// The transfers.
    pub transfers: Vec<Transfer>,
}

fn ask_transfers(node: &Node, request: Request) -> Result<Answer, Error> {
    Ok(node.ask_app(TRANSFERS, &Message::User(request))??)
}

/// The other computers that a name or an id fits. Several can bear one person's name, and one
/// computer can call itself like a person, so the user chooses.
pub fn receivers(node: &Node, text: &str) -> Result<Vec<Receiver>, Error> {
    let status = node.snapshot()?;
    let (names, wanted) = (status.snapshot.names(), composed(text));
    let mut all = BTreeMap::<NodeId, bool>::new();
    for member in status.snapshot.members().flat_map(|(_, it)| &it.members) {
        *all.entry(member.node).or_default() |= member.is_here;
    }
    all.remove(&status.about.node);
    match names.find_only_node(&wanted, all.keys().copied()) {
        Ok(only) => all.retain(|node, _| *node == only),
        Err(NotFound::Several(_)) => {
            all.retain(|node, _| names.find_node(&wanted, [*node]) == Ok(*node));
        }
        Err(why @ NotFound::Unknown) => {
            let text = text.to_owned();
            return Err(Error::UnknownMember { text, why });
        }
    }
    let receiver = |(id, is_online)| Receiver {
        id,
        name: names.node(id),
        is_online,
    };
    Ok(all.into_iter().map(receiver).collect())
}

impl SendFile {
    /// For a path that may be relative to this process's folder.
    pub fn new(file: &Path, to: NodeId) -> Result<Self, Error> {
        let whole = std::path::absolute(file).map_err(Error::file(file))?;
        let path = whole.into_os_string().into_string();
        let path = path.map_err(|_| Error::InvalidPath(file.to_owned()))?;
        Ok(Self { path, to })
    }
}

fn send_file(node: &Node, path: String, to: NodeId) -> Result<Outcome<Transfer>, Error> {
    let reach = || {
        let snapshot = node.snapshot()?.snapshot;
        let is_connected = (snapshot.peers()).any(|(_, peer, it)| peer == to && it.is_active());
        is_connected
            .then(|| ask_transfers(node, Request::Reach(to)))
            .transpose()
    };
    patiently(reach, |why| matches!(why, Error::Transfer(_)))?;
    let Answer::Started(id) = ask_transfers(node, Request::Send(path, to))? else {
        return Err(Error::OtherAnswer);
    };
    transfer(node, &id.to_string())
}

/// All transfers.
pub(crate) fn transfers(node: &Node) -> Result<Outcome<Transfers>, Error> {
    let Answer::List(rows) = ask_transfers(node, Request::List)? else {
        return Err(Error::OtherAnswer);
    };
    // The page asks often, and mostly there is none.
    let status = (!rows.is_empty()).then(|| node.snapshot()).transpose()?;
    let names = status.map(|it| it.snapshot.names()).unwrap_or_default();
    let transfers = rows
        .into_iter()
        .map(|it| Transfer::new(it, &names))
        .collect();
    Ok(Outcome::new(Transfers { transfers }))
}

/// The transfer with this id.
pub(crate) fn transfer(node: &Node, id: &str) -> Result<Outcome<Transfer>, Error> {
    let (id, all) = (id_of(id)?.to_string(), transfers(node)?.value.transfers);
    let found = all.into_iter().find(|it| it.id == id);
    Ok(Outcome::new(found.ok_or(transfers::Error::NotFound)?))
}

/// Takes an offered file.
pub(crate) fn accept_file(node: &Node, id: &str) -> Result<Outcome<Transfer>, Error> {
    ask_transfers(node, Request::Accept(id_of(id)?))?;
    transfer(node, id)
}

/// Declines an offer, or stops a transfer.
pub(crate) fn cancel_transfer(node: &Node, id: &str) -> Result<Outcome<Transfer>, Error> {
    ask_transfers(node, Request::Cancel(id_of(id)?))?;
    transfer(node, id)
}

fn id_of(text: &str) -> Result<TransferId, Error> {
    text.parse().map_err(|_| transfers::Error::NotFound.into())
}
