//! The relay as a Nostr relay: other programs read who belongs to the community, and what members
//! serve.

mod events;
mod offers;
mod requests;
mod store;

#[cfg(test)]
pub(crate) mod tests;

pub(crate) use events::{About, Asked, Dialect, MESSAGE_BYTES_MAX};
pub(crate) use requests::Change;

use crate::admission::{Admission, now};
use crate::home::content_of;
use crate::members::{Members, Version};
use crate::online::{self, Online};
use anyhow::{Result, anyhow, ensure};
use axum::extract::ws::{Message, WebSocket};
use data_encoding::HEXLOWER;
use events::{ClientId, Effect, Events, UNAUTHENTICATED_BYTES_MAX, parse};
use messages::{NodeId, TicketKey};
use node::store::{random_bytes, replace};
use nostr::event::Event;
use nostr::key::{Keys, PublicKey};
use nostr::message::ClientMessage;
use nostr::types::Timestamp;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::spawn_blocking;
use tokio::time::{interval, timeout};

/// Messages that wait for a client: the answers to a few subscriptions. A slower client is
/// disconnected.
const OUTBOX_MAX: usize = 4_096;
/// Their bytes. One message more may come.
const OUTBOX_BYTES_MAX: usize = 4 << 20;
/// Changes of the members that wait: each takes some milliseconds.
const CHANGES_MAX: usize = 64;
/// How often the operator's list of members is looked at: who is removed is out within a second.
const MEMBERS_EVERY: Duration = Duration::from_millis(250);
/// How often the offers of nodes are looked at.
const OFFERS_EVERY: Duration = Duration::from_secs(5);
/// How often a client is asked for a sign of life, and how many it may leave unanswered.
const PING_EVERY: Duration = Duration::from_secs(30);
const UNANSWERED_MAX: u32 = 2;
/// How long a client may take to receive one message.
const SEND_MAX: Duration = Duration::from_secs(10);

/// The clients, and what they read. It is cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct NostrServer(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    state: Mutex<State>,
    changes: Sender<Asked>,
    members: Members,
    admission: Arc<Admission>,
    /// The file of the events that outlive the relay.
    file: PathBuf,
}

#[derive(Debug)]
struct State {
    events: Events,
    outboxes: BTreeMap<ClientId, Outbox>,
    /// The version of the list of members that was read last, and its tickets.
    read: Option<Version>,
    /// Who leaves by its own request, which is not answered yet.
    leaving: Option<PublicKey>,
    /// The version that could not be read.
    failed: Option<Version>,
    tickets: BTreeMap<TicketKey, PublicKey>,
    /// Why the last removal did not end.
    stuck: Option<String>,
    /// The connected nodes as their file has them; nothing before it is written.
    online: Option<BTreeMap<NodeId, Online>>,
}

impl State {
    /// Adds a message to those that wait for a client. A slow one is disconnected.
    fn send(&mut self, to: ClientId, text: String) {
        let outbox = self.outboxes.get(&to);
        if outbox.is_some_and(|outbox| outbox.push(text).is_err()) {
            self.outboxes.remove(&to);
        }
    }
}

/// The messages that wait for a client. When it is dropped, the client is to leave.
#[derive(Debug)]
struct Outbox {
    texts: Sender<String>,
    /// Their bytes.
    waiting: Arc<AtomicUsize>,
}

impl Outbox {
    fn push(&self, text: String) -> Result<()> {
        let before = self.waiting.fetch_add(text.len(), Ordering::Relaxed);
        ensure!(before < OUTBOX_BYTES_MAX, "the client is slow");
        Ok(self.texts.try_send(text)?)
    }
}

impl NostrServer {
    /// The Nostr relay of a community, and the changes that [`NostrServer::run`] carries out.
    pub(crate) fn new(
        about: About,
        keys: Keys,
        home: &Path,
        admission: Arc<Admission>,
    ) -> Result<(Self, Receiver<Asked>)> {
        let file = home.join("events.json");
        let saved: Vec<Event> = match content_of(&file)? {
            // The list of members makes them again, all but the changes.
            Some(found) => serde_json::from_slice(&found).unwrap_or_else(|why| {
                tracing::warn!(
                    "{}: the file is damaged; the relay starts without its saved events: {why}",
                    file.display()
                );
                Vec::new()
            }),
            None => Vec::new(),
        };
        let (sender, changes) = channel(CHANGES_MAX);
        let state = State {
            events: Events::new(about, keys, saved),
            outboxes: BTreeMap::new(),
            read: None,
            leaving: None,
            failed: None,
            tickets: BTreeMap::new(),
            stuck: None,
            online: None,
        };
        let server = Self(Arc::new(Inner {
            state: Mutex::new(state),
            changes: sender,
            members: Members::of(home),
            admission,
            file,
        }));
        Ok((server, changes))
    }

    /// Follows the operator's list, the offers of nodes and the requests of clients, without end.
    pub(crate) async fn run(self, mut changes: Receiver<Asked>) {
        let mut members = interval(MEMBERS_EVERY);
        let follow_members = async {
            loop {
                members.tick().await;
                self.look_at_members();
            }
        };
        // The relay's own node may take a while to answer. Nobody who is removed stays meanwhile.
        let ask_node = async {
            let mut offers = interval(OFFERS_EVERY);
            loop {
                tokio::select! {
                    Some(asked) = changes.recv() => self.change(asked).await,
                    _ = offers.tick() => self.look_at_offers().await,
                }
            }
        };
        tokio::join!(follow_members, ask_node);
    }

    async fn change(&self, asked: Asked) {
        let Asked {
            client,
            request,
            by,
            change,
        } = asked;
        // A member that leaves is disconnected after the answer.
        let is_own = change == Change::Remove(by);
        self.state().leaving = is_own.then_some(by);
        let done = self.blocking(move |it| {
            // Who asks may have been removed, and be in a list that was restored. A failure is
            // logged by the next regular call.
            let _ = it.reconcile();
            it.0.members.apply(by, change)
        });
        let done = done.await.flatten().map(drop);
        let done = done.map_err(|why| format!("{why:#}"));
        if !is_own {
            self.look_at_members();
        }
        self.step(|events| events.changed(client, request, done));
        if is_own {
            let mut state = self.state();
            (state.leaving, state.read) = (None, None);
            drop(state);
            self.look_at_members();
        }
    }

    async fn look_at_offers(&self) {
        let done = self.blocking(|it| {
            // What lasts is logged once.
            let why = it.reconcile().err().map(|why| format!("{why:#}"));
            let before = std::mem::replace(&mut it.state().stuck, why.clone());
            if let Some(why) = why.as_ref().filter(|_| before != why) {
                tracing::error!("a removed member may still be served: {why}");
            }
        });
        if let Err(why) = done.await {
            tracing::error!("{why:#}");
        }
        let nodes = self.nodes();
        self.step(|events| {
            events.set_nodes(seconds(), nodes);
            events.tick(seconds());
        });
        if let Err(why) = self.blocking(Self::write_online).await.flatten() {
            tracing::warn!("{why:#}");
        }
    }

    /// Writes who is connected, for `members status`, if that has changed.
    fn write_online(&self) -> Result<()> {
        let mut state = self.state();
        let row = |(node, member): (&NodeId, &PublicKey)| {
            let before = state.online.as_ref().and_then(|all| all.get(node));
            let (name, models) = state.events.served_by(*node);
            let online = Online {
                node: node.to_string(),
                member: *member,
                name,
                since: before.map_or_else(|| now().as_secs(), |it| it.since),
                models,
            };
            (*node, online)
        };
        let all: BTreeMap<NodeId, Online> = state.events.nodes.iter().map(row).collect();
        if state.online.replace(all.clone()).as_ref() == Some(&all) {
            return Ok(());
        }
        drop(state);
        online::write(&self.0.file.with_file_name(online::FILE), all.values())
    }

    /// Members report revocations to the relay, even those that its node does not let in.
    fn reconcile(&self) -> Result<()> {
        let Inner {
            members, admission, ..
        } = &*self.0;
        members.reconcile(|ticket| admission.gate().has_revoked(&ticket.grant.grant))
    }

    /// Does what waits for a disk or for the relay's own node.
    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T> {
        let server = self.clone();
        Ok(spawn_blocking(move || work(&server)).await?)
    }

    pub(crate) fn description(&self) -> Value {
        self.state().events.description()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn step<T>(&self, step: impl FnOnce(&mut Events) -> T) -> T {
        let mut state = self.state();
        let result = step(&mut state.events);
        self.carry_out(&mut state);
        result
    }

    fn carry_out(&self, state: &mut State) {
        for effect in state.events.effects() {
            match effect {
                Effect::Send(to, text) => state.send(to, text),
                // Its task ends once it has sent what waits.
                Effect::Close(id) => drop(state.outboxes.remove(&id)),
                Effect::Change(asked) => {
                    let (client, request) = (asked.client, asked.request);
                    if self.0.changes.try_send(asked).is_err() {
                        let why = "too many changes at once: try again".to_owned();
                        state.events.changed(client, request, Err(why));
                        self.carry_out(state);
                    }
                }
            }
        }
    }

    /// Reads the operator's list if it has changed. While it cannot be read, the last one stays in
    /// force.
    fn look_at_members(&self) {
        let version = self.0.members.version();
        let mut state = self.state();
        // A list that cannot be read is logged once, until there is another one.
        state.failed = state.failed.filter(|failed| *failed == version);
        let was_there = match state.read {
            Some(read) if read == version => return,
            read => read.flatten().is_some(),
        };
        drop(state);
        let listed = match tokio::task::block_in_place(|| self.0.members.read()) {
            // Somebody restores it from a backup, perhaps.
            Ok(_) if version.is_none() && was_there => Err(anyhow!("the list of members is gone")),
            listed => listed,
        };
        let listed = match listed {
            Ok(listed) => listed,
            Err(why) => {
                if self.state().failed.replace(version) != Some(version) {
                    tracing::error!(
                        "the member list cannot be read, so the last one stays in force: {why:#}"
                    );
                }
                return;
            }
        };
        let mut state = self.state();
        let members = listed.iter().filter(|member| !member.leaves);
        let mut members: Vec<_> = members.map(|member| (member.key, member.role)).collect();
        if let Some(key) = state.leaving
            && let Some(role) = state.events.role(key)
            && !members.contains(&(key, role))
        {
            members.push((key, role));
        }
        state.read = Some(version);
        state.tickets = listed
            .iter()
            .filter_map(|member| Some((member.ticket_key().ok()?, member.key)))
            .collect();
        state.events.set_members(seconds(), &members);
        let saved = serde_json::to_vec(&state.events.durable()).map_err(anyhow::Error::from);
        self.carry_out(&mut state);
        drop(state);
        // What clients have read is still there after a restart.
        let write = |text: Vec<u8>| Ok(replace(&self.0.file, &text)?);
        if let Err(why) = tokio::task::block_in_place(|| saved.and_then(write)) {
            tracing::error!("{}: {why:#}", self.0.file.display());
        }
    }

    /// The nodes of members that are connected to the relay, and whose they are.
    fn nodes(&self) -> BTreeMap<NodeId, PublicKey> {
        let connected = self.0.admission.gate().tickets().into_iter();
        let state = self.state();
        let member = |tickets: Vec<TicketKey>| {
            let mut members = tickets
                .iter()
                .filter_map(|ticket| state.tickets.get(ticket));
            members.next().copied()
        };
        let nodes = connected.filter_map(|(node, tickets)| Some((node, member(tickets)?)));
        nodes.collect()
    }

    /// Serves one client until it leaves, or has to.
    pub(crate) async fn serve_client(self, mut socket: WebSocket, from: IpAddr) {
        let (id, mut texts, waiting) = match self.enter(from) {
            Ok(entered) => entered,
            Err(why) => {
                let notice = json!(["NOTICE", why.to_string()]).to_string();
                let _ = timeout(SEND_MAX, socket.send(Message::text(notice))).await;
                return;
            }
        };
        let mut ping = interval(PING_EVERY);
        let mut unanswered = 0;
        while !texts.is_closed() {
            let message = tokio::select! {
                text = texts.recv() => {
                    let Some(text) = text else { break };
                    waiting.fetch_sub(text.len(), Ordering::Relaxed);
                    Message::text(text)
                }
                heard = socket.recv() => match heard {
                    Some(Ok(message)) => {
                        unanswered = 0;
                        match message {
                            Message::Text(text) => {
                                self.read(id, &text);
                                continue;
                            }
                            Message::Close(_) => break,
                            Message::Binary(_) | Message::Ping(_) | Message::Pong(_) => continue,
                        }
                    }
                    // The connection is lost, or the message is too long.
                    Some(Err(_)) | None => break,
                },
                _ = ping.tick() => {
                    unanswered += 1;
                    if unanswered > UNANSWERED_MAX {
                        break;
                    }
                    Message::Ping(axum::body::Bytes::new())
                }
            };
            if !matches!(timeout(SEND_MAX, socket.send(message)).await, Ok(Ok(()))) {
                break;
            }
        }
        self.leave(id);
        // The last message says why.
        let last = async {
            while let Ok(text) = texts.try_recv() {
                socket.send(Message::text(text)).await?;
            }
            socket.send(Message::Close(None)).await
        };
        let _ = timeout(SEND_MAX, last).await;
    }

    fn read(&self, id: ClientId, text: &str) {
        let is_too_long =
            text.len() > UNAUTHENTICATED_BYTES_MAX && !self.state().events.is_member(id);
        let parsed = if is_too_long {
            Err("this message is too long: sign the challenge first".to_owned())
        } else {
            parse(text)
        };
        if matches!(parsed, Ok(ClientMessage::Auth(_))) {
            // It may be somebody whom the operator has just named.
            self.look_at_members();
        }
        self.step(|events| events.read(seconds(), id, text.len(), parsed));
    }

    /// A new client, with its end of its outbox.
    fn enter(&self, from: IpAddr) -> Result<(ClientId, Receiver<String>, Arc<AtomicUsize>)> {
        let challenge = random_bytes().map_err(|why| anyhow!("error: no randomness: {why}"))?;
        let challenge = HEXLOWER.encode(&challenge);
        let mut state = self.state();
        let id = state.events.enter(seconds(), from, challenge);
        let id = id.map_err(|why| anyhow!(why))?;
        let (texts, waiting_texts) = channel(OUTBOX_MAX);
        let waiting = Arc::new(AtomicUsize::new(0));
        let outbox = Outbox {
            texts,
            waiting: Arc::clone(&waiting),
        };
        state.outboxes.insert(id, outbox);
        self.carry_out(&mut state);
        Ok((id, waiting_texts, waiting))
    }

    fn leave(&self, id: ClientId) {
        let mut state = self.state();
        state.outboxes.remove(&id);
        state.events.leave(id);
    }
}

fn seconds() -> Timestamp {
    Timestamp::from_secs(now().as_secs())
}
