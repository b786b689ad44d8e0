//! The connections to one network's relays of Nostr, as an actor. Each is made again when it ends.

use crate::conversation::{Conversation, Heard};
use crate::identity::Identity;
use host::{Driver, Port};
use kernel::{Failure, StepInput};
use messages::ports::nostr::Command;
use messages::relay_signaler::Input;
use messages::{Address, Digest, Message, Relay, Serves, Wall};
use n0_future::{SinkExt, StreamExt};
use nostr::nips::nip19::ToBech32;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, sleep, timeout};
use tokio_tungstenite::tungstenite::http::header::DATE;
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{self, Message as Frame};
use tokio_tungstenite::{Connector, connect_async_tls_with_config};

/// TLS with a relay that shows the certificate with this digest, and no other.
pub type PinnedTls = fn(Digest) -> std::io::Result<Arc<rustls::ClientConfig>>;

/// The client of one network's relays.
#[derive(Debug)]
pub struct NostrClient {
    port: Port,
    identity: Identity,
    user: Option<Identity>,
    pinned_tls: PinnedTls,
    relays: BTreeMap<Relay, Connected>,
}

#[derive(Debug)]
struct Connected {
    commands: Sender<Command>,
    /// Ends with the relay's entry.
    _task: JoinSet<()>,
}

impl NostrClient {
    /// A client that knows no relay yet. `identity` is the node's, and `user` the one by which a
    /// community knows its user.
    #[must_use]
    pub fn new(
        identity: Identity,
        user: Option<Identity>,
        pinned_tls: PinnedTls,
        port: Port,
    ) -> Self {
        // The library for TLS takes the process's own. Another part of the program may have set it.
        let _ = rustls::crypto::ring::default_provider().install_default();
        Self {
            port,
            identity,
            user,
            pinned_tls,
            relays: BTreeMap::new(),
        }
    }

    /// Begins to connect to a relay. Nothing: its community knows no user of this node.
    fn connect(&self, relay: &Relay) -> Option<Connected> {
        let identity = if relay.is_community() {
            self.user.as_ref()
        } else {
            Some(&self.identity)
        };
        let Some(identity) = identity else {
            tracing::warn!(
                "this computer cannot log in at {}: its folder has no Nostr key",
                &*relay.url
            );
            return None;
        };
        let (sender, commands) = channel(WAITING_MAX);
        let connection = Connection {
            port: self.port.clone(),
            identity: identity.clone(),
            pinned_tls: self.pinned_tls,
            relay: relay.clone(),
            commands,
            not_sent: None,
        };
        let mut task = JoinSet::new();
        task.spawn(self.port.supervise(connection.stay_connected()));
        Some(Connected {
            commands: sender,
            _task: task,
        })
    }
}

impl Driver for NostrClient {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Message(Message::Nostr(_, Command::Relays(named))) => {
                self.relays.retain(|relay, _| named.contains(relay));
                for relay in named.iter() {
                    if !self.relays.contains_key(relay)
                        && let Some(connected) = self.connect(relay)
                    {
                        self.relays.insert(relay.clone(), connected);
                    }
                }
            }
            StepInput::Message(Message::Nostr(
                _,
                command @ (Command::Send { .. } | Command::Report(_)),
            )) => {
                for relay in self.relays.values() {
                    // A relay that takes none loses this one.
                    let _ = relay.commands.try_send(command.clone());
                }
            }
            StepInput::Message(_) | StepInput::Signal(_) | StepInput::Deadline => {}
        }
        Ok(())
    }
}

/// One relay: connects, and connects again.
struct Connection {
    port: Port,
    identity: Identity,
    relay: Relay,
    pinned_tls: PinnedTls,
    commands: Receiver<Command>,
    /// Why the relay did not deliver a call.
    not_sent: Option<String>,
}

impl Connection {
    /// Stays connected for as long as the task runs.
    async fn stay_connected(mut self) {
        let (mut failures, mut said) = (0, None);
        loop {
            let begun = Instant::now();
            let Err(why) = self.connect().await;
            if begun.elapsed() >= LASTING {
                (failures, said) = (0, None);
            }
            if said.as_ref() != Some(&why) {
                tracing::warn!(
                    "members cannot reach this computer through {}: {why}",
                    &*self.relay.url
                );
                said = Some(why);
            }
            let longest = if self.relay.is_community() {
                COMMUNITY_PAUSE
            } else {
                LONGEST_PAUSE
            };
            sleep(pause(&self.identity, failures, longest)).await;
            failures += 1;
            // What waited is out of date: its senders make it again.
            while self.commands.try_recv().is_ok() {}
        }
    }

    /// Connects, and passes calls on until the connection ends. Returns the reason.
    async fn connect(&mut self) -> Result<std::convert::Infallible, String> {
        let mut limits = WebSocketConfig::default();
        limits.max_message_size = Some(MESSAGE_BYTES_MAX);
        limits.max_frame_size = Some(MESSAGE_BYTES_MAX);
        let pinned = match self.relay.serves {
            Serves::MembersPinned(pin) => {
                Some(Connector::Rustls((self.pinned_tls)(pin).map_err(text)?))
            }
            Serves::Anybody | Serves::Members => None,
        };
        let url = &*self.relay.url;
        let connected = connect_async_tls_with_config(url, Some(limits), true, pinned);
        let connected = timeout(CONNECT_WAIT, connected).await;
        let connected = connected.map_err(|_| "it does not answer".to_owned())?;
        let (mut socket, response) = connected.map_err(text)?;
        let date = response.headers().get(DATE);
        let date = date.and_then(|date| date.to_str().ok());
        let ahead = ahead_of(self.port.now().wall, date);
        let mut talk = Conversation::new(self.identity.clone(), self.relay.clone(), ahead);
        socket.send(talk.subscribe().into()).await.map_err(text)?;
        let mut pings = interval(PING);
        let mut heard_at = Instant::now();
        loop {
            let reply = tokio::select! {
                message = socket.next() => {
                    heard_at = Instant::now();
                    let message = message.ok_or(CLOSED)?.map_err(why_ended)?;
                    match message.to_text() {
                        Ok(text) if message.is_text() => self.on_relay_message(&mut talk, text)?,
                        Ok(_) | Err(_) => None,
                    }.map(Frame::text)
                }
                Some(command) = self.commands.recv() => {
                    talk.write(self.port.now().wall, &command).map(Frame::text)
                }
                _ = pings.tick() => {
                    if heard_at.elapsed() >= SILENCE {
                        return Err("it has stopped responding".to_owned());
                    }
                    Some(Frame::Ping(Vec::new().into()))
                }
            };
            if let Some(reply) = reply {
                let sent = timeout(CONNECT_WAIT, socket.send(reply)).await;
                sent.map_err(text)?.map_err(text)?;
            }
        }
    }

    /// Reads a message of the relay. Returns the answer to it, if there is one.
    fn on_relay_message(
        &mut self,
        talk: &mut Conversation,
        text: &str,
    ) -> Result<Option<String>, String> {
        match talk.read(self.port.now().wall, text) {
            Heard::Nothing => {}
            Heard::Reply(reply) => return Ok(Some(reply)),
            Heard::Told(input) => {
                if input == Input::Connected {
                    tracing::debug!("members can call this node through {}", &*self.relay.url);
                }
                if let Address::Nostr(network) = self.port.address() {
                    // A signaler that has no room hears the next call.
                    let _ = self.port.offer(Message::Signaler(network, input));
                }
            }
            // The same reason holds for all of them, most likely.
            Heard::NotSent(why) if self.not_sent.as_ref() == Some(&why) => {}
            Heard::NotSent(why) => {
                let url = &*self.relay.url;
                tracing::warn!("{url} does not deliver this computer's calls: {why}");
                self.not_sent = Some(why);
            }
            Heard::Refused(why) => {
                let key = self.identity.keys().public_key();
                let key = key.to_bech32().unwrap_or_else(|_| key.to_hex());
                return Err(format!(
                    "it refuses this computer, whose key is {key}: {why}"
                ));
            }
        }
        Ok(None)
    }
}

/// The wait after so many failures. It differs for each node, so that not all of them come back
/// to a relay at once.
pub(crate) fn pause(of: &Identity, failures: u32, longest: Duration) -> Duration {
    let whole = FIRST_PAUSE.saturating_mul(1 << failures.min(16));
    let whole = whole.min(longest);
    let material = [&of.public().0[..], &failures.to_le_bytes()].concat();
    let [draw, ..] = *blake3::hash(&material).as_bytes();
    whole / 2 + whole / 2 * u32::from(draw) / 255
}

/// How many seconds a relay's clock is ahead of this node's, by the date of its response. Relays
/// reject events whose time is wrong, and either clock may be.
pub(crate) fn ahead_of(now: Wall, date: Option<&str>) -> i64 {
    let date = date.and_then(|date| httpdate::parse_http_date(date).ok());
    let date = date.and_then(|date| date.duration_since(UNIX_EPOCH).ok());
    let (now, date) = (now.as_secs(), date.map(|date| date.as_secs()));
    let date = date.unwrap_or(now).cast_signed();
    date.saturating_sub(now.cast_signed())
}

const CLOSED: &str = "it has closed the connection";

fn why_ended(error: tungstenite::Error) -> String {
    // A relay that stops says no goodbye.
    let is_cut = |why: &std::io::Error| why.kind() == ErrorKind::UnexpectedEof;
    if matches!(&error, tungstenite::Error::Io(why) if is_cut(why)) {
        CLOSED.to_owned()
    } else {
        text(error)
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

/// Commands that wait for a relay: a node dials eight members at once, and answers as many.
const WAITING_MAX: usize = 32;
/// Name look-up, TCP, TLS and a request.
const CONNECT_WAIT: Duration = Duration::from_secs(10);
/// The first wait before a relay is tried again.
const FIRST_PAUSE: Duration = Duration::from_secs(2);
/// The longest: a relay that was away for an hour has all members back five minutes later.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);
/// The same for the relay of a community: a member who comes back is listed soon after, and there
/// are thousands of members at most.
const COMMUNITY_PAUSE: Duration = Duration::from_secs(60);
/// A connection that lasted for this time was no failure.
const LASTING: Duration = Duration::from_secs(60);
/// Routers forget connections that carry nothing for some minutes.
const PING: Duration = Duration::from_secs(30);
/// A relay that is silent for longer than this has not answered two pings.
const SILENCE: Duration = Duration::from_secs(75);
/// The longest message of a relay: the list of a community's 2,048 members.
const MESSAGE_BYTES_MAX: usize = 256 * 1024;
