//! What a client says to a relay of Nostr, and how it reads the answers. Pure.
//!
//! The relay of a community tells both ends of a call where the other one is. So a call is one
//! request to that relay, and a message from it to each end. The request names the call, and both
//! messages repeat that.

use crate::identity::{Identity, public_key};
use data_encoding::{BASE64URL_NOPAD, HEXLOWER};
use messages::limits::ADDRS_MAX;
use messages::ports::nostr::{Command, StatusReport};
use messages::relay_signaler::Input;
use messages::{Call, List, NodeId, NostrKey, Relay, Wall};
use nostr::event::{Event, EventBuilder, EventId, FinalizeEvent, Kind, Tag};
use nostr::filter::Filter;
use nostr::key::PublicKey;
use nostr::message::{ClientMessage, RelayMessage, SubscriptionId};
use nostr::nips::nip44::{self, Version};
use nostr::types::Timestamp;
use serde_json::{Value, json};
use std::net::SocketAddr;

/// The kind of a call: an ephemeral event, which relays do not store.
const CALL: Kind = Kind::Custom(24_623);
/// What a node serves.
const REPORT: Kind = Kind::Custom(24_620);
/// A request to connect two members.
const CONNECT: Kind = Kind::Custom(24_621);
/// How one of them reaches the other.
const CALL_ME_NOW: Kind = Kind::Custom(24_622);
/// The list of members (NIP-43).
const MEMBERS: Kind = Kind::Custom(13_534);
/// Names of the content of [`CALL_ME_NOW`]: relays of two ages write them.
const TYPES: [&str; 2] = ["buzz-iroh-call-me-now", "sprout-iroh-call-me-now"];
/// Characters of an encrypted call: the longest, which has an introduction, has 7,000.
const CONTENT_MAX: usize = 8_192;
/// How long relays may keep a call, in seconds: its receiver dials at once.
const CALL_TIME: u64 = 60;
/// Events that are verified in a second. Each costs a tenth of a millisecond, and anybody who knows
/// this node's key can send some: they take a hundredth of a processor, and leave room for calls.
const EVENTS_MAX: u32 = 100;

#[derive(Debug)]
pub(crate) struct Conversation {
    identity: Identity,
    relay: Relay,
    /// The seconds by which the relay's clock is ahead of this node's.
    ahead: i64,
    login: Login,
    /// The current second, and how many events came in it.
    events: (u64, u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Login {
    /// The relay has not asked for one.
    None,
    Sent(EventId),
    Done,
}

/// What a message of the relay means.
#[derive(Debug, PartialEq)]
pub(crate) enum Heard {
    Nothing,
    /// This is the answer to it.
    Reply(String),
    /// The signaler is to know this.
    Told(Input),
    /// The relay has not delivered a call, for this reason.
    NotSent(String),
    /// The relay does not serve this node, for this reason.
    Refused(String),
}

impl Conversation {
    pub(crate) const fn new(identity: Identity, relay: Relay, ahead: i64) -> Self {
        Self {
            identity,
            relay,
            ahead,
            login: Login::None,
            events: (0, 0),
        }
    }

    /// Asks for the calls of this node, and in a community for its members.
    pub(crate) fn subscribe(&self) -> String {
        let own = Filter::new().pubkey(self.identity.keys().public_key());
        let filters = match self.relay.is_community() {
            true => vec![own.kind(CALL_ME_NOW), Filter::new().kind(MEMBERS)],
            false => vec![own.kind(CALL)],
        };
        ClientMessage::req(SubscriptionId::new("calls"), filters).as_json()
    }

    /// The message that carries out a command, if this relay takes such.
    pub(crate) fn write(&self, now: Wall, command: &Command) -> Option<String> {
        let relay = || self.relay.for_nodes();
        let event = match command {
            Command::Send { to, call } if self.relay.is_community() => {
                let to = Tag::public_key(public_key(*to)?);
                self.sign(now, CONNECT, &request_text(call, &relay()), [to])
            }
            Command::Send { to, call } => self.call(now, *to, call),
            Command::Report(report) if self.relay.is_community() => {
                self.sign(now, REPORT, &report_text(report, &relay()), [])
            }
            Command::Report(_) | Command::Relays(_) => None,
        };
        Some(ClientMessage::event(event?).as_json())
    }

    /// The event that sends a call; nothing if no such key exists.
    fn call(&self, now: Wall, to: NostrKey, call: &Call) -> Option<Event> {
        let (keys, to) = (self.identity.keys(), public_key(to)?);
        let text = call.to_string();
        let content = nip44::encrypt(keys.secret_key(), &to, text, Version::V2).ok()?;
        let until = Timestamp::from_secs(self.time(now).as_secs() + CALL_TIME);
        let tags = [Tag::public_key(to), Tag::expiration(until)];
        self.sign(now, CALL, &content, tags)
    }

    /// The time by the relay's clock.
    const fn time(&self, now: Wall) -> Wall {
        let ahead = self.ahead.saturating_mul(1_000_000);
        Wall(now.0.saturating_add_signed(ahead))
    }

    pub(crate) fn read(&mut self, now: Wall, text: &str) -> Heard {
        // Relays send more kinds of messages than this client knows.
        let Ok(message) = RelayMessage::from_json(text) else {
            return Heard::Nothing;
        };
        match message {
            RelayMessage::Event { event, .. } => self.on_event(now, &event),
            RelayMessage::EndOfStoredEvents(_) => Heard::Told(Input::Connected),
            RelayMessage::Auth { challenge } => self.log_in(now, &challenge),
            RelayMessage::Ok {
                event_id,
                status,
                message,
            } if self.login == Login::Sent(event_id) => match status {
                true => {
                    self.login = Login::Done;
                    Heard::Reply(self.subscribe())
                }
                false => Heard::Refused(message.into_owned()),
            },
            // It asks for a login first, and has sent the challenge or is about to.
            RelayMessage::Closed { message, .. }
                if self.login != Login::Done && message.starts_with("auth-required") =>
            {
                Heard::Nothing
            }
            RelayMessage::Closed { message, .. } => Heard::Refused(message.into_owned()),
            RelayMessage::Ok {
                status: false,
                message,
                ..
            } => Heard::NotSent(message.into_owned()),
            RelayMessage::Ok { .. }
            | RelayMessage::Notice(_)
            | RelayMessage::Count { .. }
            | RelayMessage::NegMsg { .. }
            | RelayMessage::NegErr { .. } => Heard::Nothing,
        }
    }

    fn log_in(&mut self, now: Wall, challenge: &str) -> Heard {
        let tags = [
            Tag::custom("relay", [&*self.relay.url]),
            Tag::custom("challenge", [challenge]),
        ];
        let Some(event) = self.sign(now, Kind::Authentication, "", tags) else {
            return Heard::Nothing;
        };
        self.login = Login::Sent(event.id);
        Heard::Reply(ClientMessage::auth(event).as_json())
    }

    fn on_event(&mut self, now: Wall, event: &Event) -> Heard {
        let is_known = match self.relay.is_community() {
            true => event.kind == CALL_ME_NOW || event.kind == MEMBERS,
            false => event.kind == CALL,
        };
        if !is_known || event.content.len() > CONTENT_MAX {
            return Heard::Nothing;
        }
        if self.events.0 != now.as_secs() {
            self.events = (now.as_secs(), 0);
        }
        self.events.1 += 1;
        if self.events.1 > EVENTS_MAX || event.verify().is_err() {
            return Heard::Nothing;
        }
        let key = NostrKey(event.pubkey.to_bytes());
        let call = if event.kind == MEMBERS {
            let members = read_members(event);
            return Heard::Told(Input::Listed { key, members });
        } else if event.kind == CALL_ME_NOW {
            read_call(self.time(now), &event.content)
        } else {
            // What was encrypted for this node was not changed on the way: only the sender and this
            // node have the key.
            let secret = self.identity.keys().secret_key();
            let text = nip44::decrypt(secret, &event.pubkey, &event.content).ok();
            text.and_then(|text| Call::parse(&text))
        };
        match call.map(Box::new) {
            Some(call) => Heard::Told(Input::Heard { key, call }),
            None => Heard::Nothing,
        }
    }

    fn sign(
        &self,
        now: Wall,
        kind: Kind,
        content: &str,
        tags: impl IntoIterator<Item = Tag>,
    ) -> Option<Event> {
        let event = EventBuilder::new(kind, content).tags(tags);
        let event = event.custom_created_at(Timestamp::from_secs(self.time(now).as_secs()));
        event.finalize(self.identity.keys()).ok()
    }
}

/// The content of a report. `relay` is where nodes reach the relay.
fn report_text(report: &StatusReport, relay: &str) -> String {
    let names = report.models.iter().map(|(name, _)| &**name);
    let contexts = report.models.iter();
    let contexts = contexts.map(|(name, tokens)| ((**name).to_owned(), json!(tokens)));
    let content = json!({
        "token": address_of(report.node, &report.addrs, relay),
        "serving_models": names.collect::<Vec<_>>(),
        "context_tokens": contexts.collect::<serde_json::Map<_, _>>(),
        "name": &*report.lent.name,
        "caps": {
            "max_concurrency": report.lent.at_once,
            "max_ram_mb": report.lent.ram_mb,
            "max_vram_mb": report.lent.vram_mb,
        },
    });
    content.to_string()
}

/// The content of a request to connect both ends of a call.
fn request_text(call: &Call, relay: &str) -> String {
    let name = Call {
        addrs: List::new(),
        ..call.clone()
    };
    let content = json!({
        "self_endpoint_addr": address_of(call.from, &call.addrs, relay),
        "peer_endpoint_addr": address_of(call.to, &[], relay),
        "attempt_id": name.to_string(),
    });
    content.to_string()
}

/// Reads what the relay tells one end of a call. The caller reads it as the answer.
fn read_call(now: Wall, content: &str) -> Option<Call> {
    let read: Value = serde_json::from_str(content).ok()?;
    let text = |field: &str| read[field].as_str();
    let end = &read["expires_at"];
    let is_valid = end.is_null() || end.as_u64()? >= now.as_secs();
    if !is_valid || !TYPES.contains(&text("type")?) {
        return None;
    }
    let call = Call::parse(text("attempt_id")?)?;
    let (peer, addrs) = read_address(text("peer_endpoint_addr")?)?;
    match peer {
        _ if peer == call.from => Some(Call { addrs, ..call }),
        _ if peer == call.to => Some(Call {
            from: call.to,
            to: call.from,
            answers: true,
            addrs,
            ..call
        }),
        _ => None,
    }
}

fn read_members(event: &Event) -> Vec<NostrKey> {
    let members = event.tags.iter().filter(|tag| tag.kind() == "member");
    let keys = members.filter_map(|tag| PublicKey::from_hex(Tag::content(tag)?).ok());
    keys.map(|key| NostrKey(key.to_bytes())).collect()
}

/// An address as iroh's programs exchange it.
fn address_of(node: NodeId, addrs: &[SocketAddr], relay: &str) -> String {
    let direct = addrs.iter().map(|addr| json!({ "Ip": addr.to_string() }));
    let all: Vec<Value> = direct.chain([json!({ "Relay": relay })]).collect();
    let address = json!({ "id": HEXLOWER.encode(&node.0), "addrs": all });
    BASE64URL_NOPAD.encode(address.to_string().as_bytes())
}

fn read_address(text: &str) -> Option<(NodeId, List<SocketAddr, ADDRS_MAX>)> {
    let address = BASE64URL_NOPAD.decode(text.as_bytes()).ok()?;
    let address: Value = serde_json::from_slice(&address).ok()?;
    let id = HEXLOWER.decode(address["id"].as_str()?.as_bytes()).ok()?;
    let addrs = address["addrs"].as_array()?.iter();
    let direct = addrs.filter_map(|addr| addr["Ip"].as_str()?.parse().ok());
    Some((NodeId(id.try_into().ok()?), List::truncated(direct)))
}
