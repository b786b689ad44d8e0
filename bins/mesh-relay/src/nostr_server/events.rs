//! What clients ask, and the answers: the protocol of Nostr relays (NIP-01, 42 and 43).
//!
//! This module is pure: its caller delivers the messages and changes the members.

use super::offers::Report;
use super::requests::{Change, Refusal};
use super::store::{ANSWER_MAX, Store, fits};
use crate::members::Role;
use clap::ValueEnum;
use messages::NodeId;
use nostr::event::{Event, EventBuilder, EventId, FinalizeEvent, Kind, Tag};
use nostr::filter::Filter;
use nostr::key::{Keys, PublicKey};
use nostr::message::{ClientMessage, RelayMessage, SubscriptionId};
use nostr::types::{Timestamp, Url};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Bytes of a message from a client: a filter that names all members.
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 * 1024;
/// Clients at once: each costs two tasks and its subscriptions.
const CLIENTS_MAX: usize = 4_096;
/// Clients at once from one address: the nodes and programs of a laboratory.
const CLIENTS_BY_ADDRESS_MAX: usize = 256;
/// Messages of a client in one second. Each may take a signature check or a look at all events.
const MESSAGES_MAX: u32 = 50;
const SUBSCRIPTIONS_MAX: usize = 20;
const FILTERS_MAX: usize = 10;
const SUBSCRIPTION_ID_MAX: usize = 64;
/// Bytes of a message from a client that has not named a member's key: a login, or a subscription
/// that has to wait for one.
pub(crate) const UNAUTHENTICATED_BYTES_MAX: usize = 16 * 1024;
/// How long a client may take to name its key: a person may have to confirm it.
const LOGIN_MAX: u64 = 120;
/// Keys that one connection may name: those of a household. Each is looked at for each event.
const KEYS_MAX: usize = 16;
const NO_MEMBER: &str =
    "restricted: this key does not belong to a member: ask the operator to add it";
/// How far the clock of a client may be off when it names its key.
const LOGIN_AGE_MAX: u64 = 600;
/// How far it may be off when it asks for a change: an old request is not valid for ever.
const REQUEST_AGE_MAX: u64 = 120;

/// The list of members.
pub(super) const MEMBERS: Kind = Kind::Custom(13534);
const ADDED: Kind = Kind::Custom(8000);
const REMOVED: Kind = Kind::Custom(8001);

/// A message of a client, or what is wrong with it.
pub(crate) type Parsed<'a> = Result<ClientMessage<'a>, String>;

/// Parses a message: without the events at hand, because a long one takes a while.
pub(crate) fn parse(text: &str) -> Parsed<'_> {
    ClientMessage::from_json(text).map_err(|why| why.to_string())
}

/// The number of a connection.
pub(crate) type ClientId = u64;

/// What the caller does.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Send(ClientId, String),
    /// Ends a connection, once its client has all messages.
    Close(ClientId),
    /// Changes the members, and reports the result to [`Events::changed`].
    Change(Asked),
}

/// A change of the members that a client asked for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Asked {
    pub(super) client: ClientId,
    pub(super) request: EventId,
    pub(super) by: PublicKey,
    pub(super) change: Change,
}

/// The first part of names in the events of communities, which programs of two ages write
/// differently.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Dialect {
    #[default]
    Buzz,
    Sprout,
}

impl Dialect {
    pub(super) fn name(self, rest: &str) -> String {
        match self {
            Self::Buzz => format!("buzz-{rest}"),
            Self::Sprout => format!("sprout-{rest}"),
        }
    }
}

/// The relay as its clients know it.
#[derive(Clone, Debug)]
pub(crate) struct About {
    pub(crate) name: String,
    /// Where the relay is reached, as nodes write it.
    pub(crate) url: String,
    /// The id of the community's network.
    pub(crate) network: String,
    pub(crate) dialect: Dialect,
}

/// The events of a community, and the clients that read them.
#[derive(Debug)]
pub(crate) struct Events {
    pub(super) about: About,
    keys: Keys,
    pub(super) store: Store,
    pub(super) members: BTreeMap<PublicKey, Member>,
    /// The nodes that are connected, and whose they are.
    pub(super) nodes: BTreeMap<NodeId, PublicKey>,
    /// The nodes whose models are listed.
    pub(super) offered: BTreeSet<NodeId>,
    /// Members that programs have added today.
    pub(super) additions: Rate<DAY>,
    pub(super) clients: BTreeMap<ClientId, Client>,
    last: ClientId,
    effects: Vec<Effect>,
}

/// A member, as far as its programs matter here.
#[derive(Debug, Default)]
pub(super) struct Member {
    pub(super) role: Role,
    /// Requests to connect two members, and reports.
    pub(super) connects: Rate,
    pub(super) reports: Rate,
    pub(super) machines: Vec<Report>,
}

#[derive(Debug)]
pub(super) struct Client {
    from: IpAddr,
    since: Timestamp,
    challenge: String,
    /// The keys that it has named: one program may hold those of several people.
    keys: BTreeSet<PublicKey>,
    messages: Rate,
    /// The filters of each, and the bytes of the message that named them.
    subscriptions: BTreeMap<SubscriptionId, (Vec<Filter>, usize)>,
}

/// Counts what happens in a time of so many seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Rate<const SECONDS: u64 = 1> {
    time: u64,
    count: u32,
}

/// The seconds of a day.
pub(super) const DAY: u64 = 86_400;

impl<const SECONDS: u64> Rate<SECONDS> {
    /// Counts one more; false: there were `max` in this time.
    pub(super) fn allows(&mut self, now: Timestamp, max: u32) -> bool {
        let time = now.as_secs() / SECONDS;
        if self.time != time {
            *self = Self { time, count: 0 };
        }
        self.count = self.count.saturating_add(1);
        self.count <= max
    }
}

impl Events {
    /// The events of a community; `saved` are those that an earlier run of the relay signed.
    pub(crate) fn new(about: About, keys: Keys, saved: Vec<Event>) -> Self {
        let mut store = Store::default();
        let own = |event: &Event| event.pubkey == keys.public_key();
        saved.into_iter().filter(own).for_each(|it| store.put(it));
        let listed = store.latest(MEMBERS, "").into_iter();
        let listed = listed.flat_map(|event| event.tags.iter());
        let members = listed.filter(|tag| tag.kind() == "member");
        let members = members.filter_map(|tag| {
            let role = tag.as_slice().get(2);
            let role = role.and_then(|name| Role::from_str(name, false).ok());
            let member = Member {
                role: role.unwrap_or_default(),
                ..Member::default()
            };
            Some((PublicKey::from_hex(tag.content()?).ok()?, member))
        });
        Self {
            members: members.collect(),
            about,
            keys,
            store,
            nodes: BTreeMap::new(),
            offered: BTreeSet::new(),
            additions: Rate::default(),
            clients: BTreeMap::new(),
            last: 0,
            effects: Vec::new(),
        }
    }

    pub(crate) fn effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// The events that outlive the relay: the list of members and its changes.
    pub(crate) fn durable(&self) -> Vec<&Event> {
        let list = self.store.latest(MEMBERS, "").into_iter();
        self.store.changes.iter().chain(list).collect()
    }

    /// The relay's own description (NIP-11).
    pub(crate) fn description(&self) -> Value {
        json!({
            "name": self.about.name,
            "description": "The relay of a mesh-node community. Members read who belongs to it and \
                            which models they serve.",
            "self": self.keys.public_key(),
            "supported_nips": [1, 11, 40, 42, 43, 70, 98],
            "iroh_relay_url": self.about.url,
            "software": "mesh-relay",
            "version": env!("CARGO_PKG_VERSION"),
            "limitation": {
                "max_message_length": MESSAGE_BYTES_MAX,
                "max_subscriptions": SUBSCRIPTIONS_MAX,
                "max_limit": ANSWER_MAX,
                "max_subid_length": SUBSCRIPTION_ID_MAX,
                "auth_required": true,
                "restricted_writes": true,
            },
        })
    }

    /// A client connects. `challenge` is a random text that it signs to name its key.
    ///
    /// # Errors
    /// There is no room for it.
    pub(crate) fn enter(
        &mut self,
        now: Timestamp,
        from: IpAddr,
        challenge: String,
    ) -> Result<ClientId, &'static str> {
        let its = self.clients.values().filter(|client| client.from == from);
        if self.clients.len() >= CLIENTS_MAX || its.count() >= CLIENTS_BY_ADDRESS_MAX {
            return Err("error: too many connections: try later");
        }
        self.last += 1;
        let id = self.last;
        self.send(id, &RelayMessage::auth(challenge.clone()));
        let client = Client {
            from,
            since: now,
            challenge,
            keys: BTreeSet::new(),
            messages: Rate::default(),
            subscriptions: BTreeMap::new(),
        };
        self.clients.insert(id, client);
        Ok(id)
    }

    pub(crate) fn leave(&mut self, id: ClientId) {
        self.clients.remove(&id);
    }

    /// Ends the connections of clients that have not named a member's key in time.
    pub(crate) fn tick(&mut self, now: Timestamp) {
        let is_member = |client: &Client| client.keys.iter().any(|key| self.is_named(key));
        let late = |client: &Client| now > client.since + LOGIN_MAX && !is_member(client);
        let late = self.clients.iter().filter(|(_, client)| late(client));
        let late: Vec<ClientId> = late.map(|(id, _)| *id).collect();
        for id in late {
            self.end(id, "auth-required: the challenge was not signed in time");
        }
        self.store.forget_expired(now);
        self.publish_offers(now);
    }

    /// Whether a client has named the key of a member.
    pub(crate) fn is_member(&self, id: ClientId) -> bool {
        self.check_member(id).is_ok()
    }

    /// Whether the operator has named a key.
    fn is_named(&self, key: &PublicKey) -> bool {
        self.members.contains_key(key)
    }

    /// A client sends a message of `len` bytes, which its caller has parsed.
    pub(crate) fn read(&mut self, now: Timestamp, id: ClientId, len: usize, message: Parsed<'_>) {
        let Some(client) = self.clients.get_mut(&id) else {
            return;
        };
        if !client.messages.allows(now, MESSAGES_MAX) {
            return self.end(id, "rate-limited: too many messages in one second");
        }
        match message {
            Ok(ClientMessage::Auth(event)) => {
                let done = self.log_in(now, id, &event);
                self.answer(id, event.id, done);
            }
            Ok(ClientMessage::Event(event)) => match self.on_event(now, id, &event) {
                Ok(Some(change)) => self.effects.push(Effect::Change(Asked {
                    client: id,
                    request: event.id,
                    by: event.pubkey,
                    change,
                })),
                Ok(None) => self.answer(id, event.id, Ok(())),
                Err(why) => self.answer(id, event.id, Err(why)),
            },
            Ok(ClientMessage::Req {
                subscription_id,
                filters,
            }) => {
                let subscription = subscription_id.into_owned();
                let filters = filters.into_iter().map(|it| it.into_owned()).collect();
                if let Err(why) = self.subscribe(now, id, &subscription, (filters, len)) {
                    self.send(id, &RelayMessage::closed(subscription, why));
                }
            }
            Ok(ClientMessage::Close(subscription)) => {
                client.subscriptions.remove(&*subscription);
            }
            Ok(ClientMessage::Count {
                subscription_id, ..
            }) => {
                let why = "unsupported: this relay does not count events";
                self.send(id, &RelayMessage::closed(subscription_id.into_owned(), why));
            }
            Ok(
                ClientMessage::NegOpen { .. }
                | ClientMessage::NegMsg { .. }
                | ClientMessage::NegClose { .. },
            ) => self.send(id, &RelayMessage::notice("unsupported: negentropy")),
            Err(why) => self.send(id, &RelayMessage::notice(format!("invalid: {why}"))),
        }
    }

    /// A client names its key (NIP-42).
    fn log_in(&mut self, now: Timestamp, id: ClientId, event: &Event) -> Result<(), Refusal> {
        let Some(client) = self.clients.get_mut(&id) else {
            return Ok(());
        };
        let tag = |kind| event.tags.iter().find(|tag| tag.kind() == kind);
        let is_asked = tag("challenge").and_then(Tag::content) == Some(&*client.challenge);
        let relay = tag("relay").and_then(Tag::content).unwrap_or_default();
        if event.kind != Kind::Authentication || !is_asked {
            return Err("invalid: the event does not sign this connection's challenge".into());
        }
        if host_of(relay) != host_of(&self.about.url) {
            let url = self.about.url.replacen("https://", "wss://", 1);
            let why = format!("invalid: this relay's address is {url}");
            return Err(why.into());
        }
        check_time(now, event, LOGIN_AGE_MAX)?;
        check_signature(event)?;
        if client.keys.len() >= KEYS_MAX && !client.keys.contains(&event.pubkey) {
            return Err("error: at most 16 keys on one connection: open another one".into());
        }
        client.keys.insert(event.pubkey);
        Ok(())
    }

    fn keys_of(&self, id: ClientId) -> Option<&BTreeSet<PublicKey>> {
        let keys = &self.clients.get(&id)?.keys;
        (!keys.is_empty()).then_some(keys)
    }

    /// Refuses a client that has not named the key of a member.
    fn check_member(&self, id: ClientId) -> Result<(), Refusal> {
        let keys = self.keys_of(id);
        let mut keys = keys
            .ok_or("auth-required: sign the challenge with your key")?
            .iter();
        if keys.any(|key| self.is_named(key)) {
            Ok(())
        } else {
            Err(NO_MEMBER.into())
        }
    }

    fn subscribe(
        &mut self,
        now: Timestamp,
        id: ClientId,
        subscription: &SubscriptionId,
        (filters, bytes): (Vec<Filter>, usize),
    ) -> Result<(), Refusal> {
        self.check_member(id)?;
        let len = subscription.as_str().len();
        if len == 0 || len > SUBSCRIPTION_ID_MAX {
            return Err("invalid: a subscription has an id of at most 64 characters".into());
        }
        if filters.len() > FILTERS_MAX {
            return Err("invalid: a subscription has at most 10 filters".into());
        }
        let Some(client) = self.clients.get_mut(&id) else {
            return Ok(());
        };
        client.subscriptions.remove(subscription);
        if client.subscriptions.len() >= SUBSCRIPTIONS_MAX {
            return Err("error: at most 20 subscriptions at once: close another one".into());
        }
        let all = client.subscriptions.values().map(|(_, len)| len);
        if all.sum::<usize>() + bytes > 2 * MESSAGE_BYTES_MAX {
            return Err("error: all filters together are too long: close a subscription".into());
        }
        let found = self.store.find(&filters, now).into_iter();
        let found: Vec<Event> = found.cloned().collect();
        let filters = (filters, bytes);
        client.subscriptions.insert(subscription.clone(), filters);
        for event in found {
            self.send(id, &RelayMessage::event(subscription.clone(), event));
        }
        self.send(id, &RelayMessage::eose(subscription.clone()));
        Ok(())
    }

    /// A client publishes an event. Returns the change of the members that it asks for.
    fn on_event(
        &mut self,
        now: Timestamp,
        id: ClientId,
        event: &Event,
    ) -> Result<Option<Change>, Refusal> {
        self.check_member(id)?;
        if !self
            .keys_of(id)
            .is_some_and(|keys| keys.contains(&event.pubkey))
        {
            return Err(
                "invalid: the event is signed by another key than this connection's".into(),
            );
        }
        if !self.is_named(&event.pubkey) {
            return Err(NO_MEMBER.into());
        }
        check_time(now, event, REQUEST_AGE_MAX)?;
        check_signature(event)?;
        self.on_request(now, id, event)
    }

    /// A change that a client asked for is done, or was refused.
    pub(crate) fn changed(&mut self, id: ClientId, request: EventId, done: Result<(), String>) {
        let done = done.map_err(|why| Refusal::from(format!("error: {why}")));
        self.answer(id, request, done);
    }

    /// The members as the operator's file lists them.
    pub(crate) fn set_members(&mut self, now: Timestamp, listed: &[(PublicKey, Role)]) {
        let is_first = self.store.latest(MEMBERS, "").is_none();
        let before = self.members.iter().map(|(key, it)| (*key, it.role));
        let before: BTreeMap<PublicKey, Role> = before.collect();
        let after: BTreeMap<PublicKey, Role> = listed.iter().copied().collect();
        if before == after && !is_first {
            return;
        }
        self.members.retain(|key, _| after.contains_key(key));
        for (key, role) in &after {
            self.members.entry(*key).or_default().role = *role;
        }
        let tag = |(key, role): (&PublicKey, &Role)| {
            Tag::custom("member", [key.to_hex(), role.name().to_owned()])
        };
        self.publish(now, MEMBERS, "", after.iter().map(tag).collect());
        let added = after.keys().filter(|key| !before.contains_key(key));
        let removed = before.keys().filter(|key| !after.contains_key(key));
        let changes = added.map(|key| (ADDED, *key));
        let changes = changes.chain(removed.clone().map(|key| (REMOVED, *key)));
        // The first list says it all.
        for (kind, key) in changes.filter(|_| !is_first) {
            self.publish(now, kind, "", vec![Tag::public_key(key)]);
        }
        for key in removed {
            self.withdraw(now, *key);
            self.end_all(*key);
        }
    }

    /// Signs an event, stores it, and sends it to those who subscribed to such events. A later
    /// event of one kind and identifier has a later time, whatever the clock says.
    pub(super) fn publish(&mut self, now: Timestamp, kind: Kind, content: &str, tags: Vec<Tag>) {
        let id = tags.iter().find(|tag| tag.kind() == "d");
        let id = id.and_then(Tag::content).unwrap_or_default();
        let last = self.store.latest(kind, id).map(|last| last.created_at + 1);
        let at = last.map_or(now, |after| after.max(now));
        let signed = self.sign(at, kind, content, tags);
        if !kind.is_ephemeral() {
            self.store.put(signed.clone());
        }
        let reader = signed.tags.public_keys().next();
        // Only its receiver reads an ephemeral event: it says how somebody is reached.
        let reader = reader.filter(|_| kind.is_ephemeral());
        let mut sent = Vec::new();
        for (id, client) in &self.clients {
            let mut keys = client.keys.iter().filter(|key| self.is_named(key));
            if !keys.any(|key| reader.is_none_or(|reader| reader == *key)) {
                continue;
            }
            for (subscription, (filters, _)) in &client.subscriptions {
                if filters.iter().any(|filter| fits(filter, &signed)) {
                    let message = RelayMessage::event(subscription.clone(), signed.clone());
                    sent.push(Effect::Send(*id, message.as_json()));
                }
            }
        }
        self.effects.extend(sent);
    }

    fn sign(&self, at: Timestamp, kind: Kind, content: &str, tags: Vec<Tag>) -> Event {
        let event = EventBuilder::new(kind, content)
            .tag(Tag::protected())
            .tags(tags)
            .custom_created_at(at);
        let signed = event.finalize(&self.keys);
        signed.unwrap_or_else(|why| unreachable!("a key signs any text: {why}"))
    }

    /// Whether a client of this member waits for events of a kind.
    pub(super) fn listens(&self, key: PublicKey, kind: Kind) -> bool {
        let mut its = self.clients.values().filter(|it| it.keys.contains(&key));
        its.any(|client| {
            let subscriptions = client.subscriptions.values();
            let mut filters = subscriptions.flat_map(|(filters, _)| filters);
            filters.any(|filter| filter.kinds.as_ref().is_some_and(|it| it.contains(&kind)))
        })
    }

    /// Ends the connections of somebody who is no member any more, unless they are also another
    /// member's.
    fn end_all(&mut self, key: PublicKey) {
        let its = |client: &Client| {
            client.keys.contains(&key) && !client.keys.iter().any(|key| self.is_named(key))
        };
        let its = self.clients.iter().filter(|(_, client)| its(client));
        let its: Vec<ClientId> = its.map(|(id, _)| *id).collect();
        for id in its {
            self.end(id, "restricted: the operator has ended your membership");
        }
    }

    fn end(&mut self, id: ClientId, why: &str) {
        if let Some(client) = self.clients.remove(&id) {
            for subscription in client.subscriptions.into_keys() {
                self.send(id, &RelayMessage::closed(subscription, why));
            }
            self.send(id, &RelayMessage::notice(why));
            self.effects.push(Effect::Close(id));
        }
    }

    fn answer(&mut self, id: ClientId, event: EventId, done: Result<(), Refusal>) {
        let (is_done, why) = (done.is_ok(), done.err().unwrap_or_default());
        self.send(id, &RelayMessage::ok(event, is_done, why));
    }

    fn send(&mut self, id: ClientId, message: &RelayMessage<'_>) {
        self.effects.push(Effect::Send(id, message.as_json()));
    }
}

fn check_time(now: Timestamp, event: &Event, most: u64) -> Result<(), Refusal> {
    let off = now.as_secs().abs_diff(event.created_at.as_secs());
    let why = "check that this computer's clock is right";
    if off <= most {
        Ok(())
    } else {
        Err(format!("invalid: its time is {off} s off: {why}").into())
    }
}

fn check_signature(event: &Event) -> Result<(), Refusal> {
    let verified = event.verify();
    verified.map_err(|_| "invalid: its signature is wrong".into())
}

/// The host and the port in an address. Programs write the rest in different ways.
fn host_of(url: &str) -> Option<(String, u16)> {
    let url = Url::parse(url).ok()?;
    Some((url.host_str()?.to_owned(), url.port_or_known_default()?))
}
