//! Sending files to members, and taking theirs.

use crate::client::Client;
use crate::error::Error;
use crate::linked::patiently;
use crate::names::composed;
use crate::outcome::{Outcome, as_text};
use messages::{Names, NodeId, NotFound};
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::Path;
use transfers::{Answer, Message, Request, Row, State, TRANSFERS, TransferId};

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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Transfer {
    /// What `accept` and `decline` take.
    pub id: String,
    /// Whether this computer receives it.
    pub incoming: bool,
    /// The other computer's id.
    #[serde(serialize_with = "as_text")]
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
    pub state: &'static str,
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
            state,
            reason: failure.or(row.obstacle),
            path: row.path,
            since_ms: row.since.saturating_mul(1_000),
        }
    }

    /// Whether its state stays.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        !["offered", "accepted"].contains(&self.state)
    }
}

/// All transfers, the newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Transfers {
    /// The transfers.
    pub transfers: Vec<Transfer>,
}

impl Client {
    fn ask_transfers(&self, request: Request) -> Result<Answer, Error> {
        Ok(self.ask_actor(TRANSFERS, &Message::User(request))??)
    }

    /// The other computers that a name or an id fits. Several can bear one person's name, and one
    /// computer can call itself like a person, so the user chooses.
    pub fn receivers(&self, text: &str) -> Result<Vec<Receiver>, Error> {
        let status = self.snapshot()?;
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

    /// Offers a file to a computer. One that is offline gets the offer when it returns.
    pub fn send_file(&self, file: &Path, to: NodeId) -> Result<Outcome<Transfer>, Error> {
        let whole = std::path::absolute(file).map_err(Error::file(file))?;
        let path = whole
            .to_str()
            .ok_or_else(|| Error::InvalidPath(file.to_owned()))?;
        let reach = || {
            let snapshot = self.snapshot()?.snapshot;
            let is_connected = (snapshot.peers()).any(|(_, peer, it)| peer == to && it.is_active());
            is_connected
                .then(|| self.ask_transfers(Request::Reach(to)))
                .transpose()
        };
        patiently(reach, |why| matches!(why, Error::Transfer(_)))?;
        let Answer::Started(id) = self.ask_transfers(Request::Send(path.to_owned(), to))? else {
            return Err(Error::OtherAnswer);
        };
        self.transfer(&id.to_string())
    }

    /// All transfers.
    pub fn transfers(&self) -> Result<Outcome<Transfers>, Error> {
        let Answer::List(rows) = self.ask_transfers(Request::List)? else {
            return Err(Error::OtherAnswer);
        };
        // The page asks often, and mostly there is none.
        let status = (!rows.is_empty()).then(|| self.snapshot()).transpose()?;
        let names = status.map(|it| it.snapshot.names()).unwrap_or_default();
        let transfers = rows
            .into_iter()
            .map(|it| Transfer::new(it, &names))
            .collect();
        Ok(Outcome::new(Transfers { transfers }))
    }

    /// The transfer with this id.
    pub fn transfer(&self, id: &str) -> Result<Outcome<Transfer>, Error> {
        let (id, all) = (id_of(id)?.to_string(), self.transfers()?.value.transfers);
        let found = all.into_iter().find(|it| it.id == id);
        Ok(Outcome::new(found.ok_or(transfers::Error::NotFound)?))
    }

    /// Takes an offered file.
    pub fn accept_file(&self, id: &str) -> Result<Outcome<Transfer>, Error> {
        self.ask_transfers(Request::Accept(id_of(id)?))?;
        self.transfer(id)
    }

    /// Declines an offer, or stops a transfer.
    pub fn cancel_transfer(&self, id: &str) -> Result<Outcome<Transfer>, Error> {
        self.ask_transfers(Request::Cancel(id_of(id)?))?;
        self.transfer(id)
    }
}

fn id_of(text: &str) -> Result<TransferId, Error> {
    text.parse().map_err(|_| transfers::Error::NotFound.into())
}
