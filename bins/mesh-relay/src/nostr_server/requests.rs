//! What members ask of the relay by publishing an event: changes of the members, and messages for
//! other members.

use super::events::{ClientId, Events};
use super::offers::{ADDRESS_MAX, address_of, node_at};
use crate::members::Role;
use messages::NodeId;
use nostr::event::{Event, Kind, Tag};
use nostr::key::PublicKey;
use nostr::types::Timestamp;
use serde::Deserialize;
use serde_json::json;
use std::borrow::Cow;

const ADD: u16 = 9030;
const REMOVE: u16 = 9031;
const SET_ROLE: u16 = 9032;
const LEAVE: u16 = 28936;
const REPORT: u16 = 24620;
const CONNECT: u16 = 24621;
const CALL: Kind = Kind::Custom(24622);

/// Requests to connect two members, by one of them in a second: a program that starts asks for all
/// the others.
const CONNECTS_MAX: u32 = 20;
/// Reports of one member in a second: several machines may report at once.
const REPORTS_MAX: u32 = 5;
/// Members that programs add in a day. A community has tickets for 4,096 in its whole time, which a
/// faulty program must not use up.
const ADDITIONS_MAX: u32 = 100;
/// How long the answer to a connect request is valid.
const CALL_TIME: u64 = 60;
/// Characters of the name of an attempt: a node's has 205.
const ATTEMPT_MAX: usize = 256;

/// Why a request is refused: a word that programs know, a colon, and a sentence.
pub(super) type Refusal = Cow<'static, str>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Adds a member. One that there is keeps its role.
    Add(PublicKey, Role),
    SetRole(PublicKey, Role),
    Remove(PublicKey),
}

impl Change {
    /// Whether a member may ask for it: `known` is the role of the key that it is about. What only
    /// the operator does, no request does: naming and removing owners.
    pub(crate) fn is_allowed(self, by: (PublicKey, Role), known: Option<Role>) -> bool {
        let (by, own) = by;
        match (self, own) {
            _ if known == Some(Role::Owner) => false,
            (Self::Remove(whom), _) if whom == by => true,
            (Self::Add(..) | Self::SetRole(..) | Self::Remove(_), Role::Owner) => true,
            (Self::Add(_, role), Role::Admin) => role == Role::Member,
            (Self::Remove(_), Role::Admin) => known != Some(Role::Admin),
            (Self::SetRole(..), Role::Admin) | (_, Role::Member) => false,
        }
    }
}

#[derive(Deserialize)]
struct Connect {
    self_endpoint_addr: String,
    peer_endpoint_addr: String,
    attempt_id: String,
}

impl Events {
    /// Carries out what a member asks for, or returns the change of the members that it means.
    pub(super) fn on_request(
        &mut self,
        now: Timestamp,
        client: ClientId,
        event: &Event,
    ) -> Result<Option<Change>, Refusal> {
        if event.is_expired_at(now) {
            return Err("invalid: it has expired".into());
        }
        match event.kind.as_u16() {
            ADD | REMOVE | SET_ROLE | LEAVE => self.change(now, event).map(Some),
            REPORT => {
                let by = event.pubkey;
                let rate = self.members.get_mut(&by).map(|member| &mut member.reports);
                if !rate.is_none_or(|rate| rate.allows(now, REPORTS_MAX)) {
                    return Err("rate-limited: at most 5 reports a second".into());
                }
                self.report(now, by, client, &event.content).map(|()| None)
            }
            CONNECT => self.connect(now, event).map(|()| None),
            _ => Err("restricted: this relay stores only what concerns its community".into()),
        }
    }

    pub(super) fn role(&self, key: PublicKey) -> Option<Role> {
        self.members.get(&key).map(|member| member.role)
    }

    /// The change that an event means, if its author may make it.
    fn change(&mut self, now: Timestamp, event: &Event) -> Result<Change, Refusal> {
        let (by, kind) = (event.pubkey, event.kind.as_u16());
        let own = self.role(by).unwrap_or_default();
        if kind == LEAVE {
            return match own {
                _ if !event.is_protected() => Err("invalid: it has no `-` tag".into()),
                Role::Owner => Err("restricted: only the operator removes an owner".into()),
                Role::Member | Role::Admin => Ok(Change::Remove(by)),
            };
        }
        let whom = receiver(event)?;
        let role = event.tags.iter().find(|tag| tag.kind() == "role");
        let role = match role.and_then(Tag::content) {
            None if kind == SET_ROLE => return Err("invalid: it has no `role` tag".into()),
            None | Some("member") => Role::Member,
            Some("admin") => Role::Admin,
            Some(_) => return Err("invalid: a role is member or admin".into()),
        };
        let known = self.role(whom);
        let change = match kind {
            ADD => Change::Add(whom, role),
            SET_ROLE => Change::SetRole(whom, role),
            _ => Change::Remove(whom),
        };
        if !change.is_allowed((by, own), known) {
            return Err("restricted: your role does not allow this".into());
        }
        match known {
            None if kind != ADD => Err("invalid: this key does not belong to a member".into()),
            None if !self.additions.allows(now, ADDITIONS_MAX) => Err(
                "rate-limited: programs add at most 100 members a day: the operator adds more"
                    .into(),
            ),
            Some(_) | None => Ok(change),
        }
    }

    /// Tells two members at once how to reach each other.
    fn connect(&mut self, now: Timestamp, event: &Event) -> Result<(), Refusal> {
        let by = event.pubkey;
        let rate = self.members.get_mut(&by).map(|member| &mut member.connects);
        if !rate.is_none_or(|rate| rate.allows(now, CONNECTS_MAX)) {
            return Err("rate-limited: at most 20 connect requests a second".into());
        }
        let asked: Connect = serde_json::from_str(&event.content)
            .map_err(|why| format!("invalid: no connect request: {why}"))?;
        let texts = [&asked.self_endpoint_addr, &asked.peer_endpoint_addr];
        let is_sound = texts.iter().all(|it| (1..=ADDRESS_MAX).contains(&it.len()))
            && (1..=ATTEMPT_MAX).contains(&asked.attempt_id.len());
        if !is_sound {
            return Err("invalid: an address or the attempt is empty or too long".into());
        }
        let ends = texts.map(|address| node_at(address));
        let [Some(own), Some(wanted)] = ends else {
            let why = "invalid: an address is the base64url of iroh's EndpointAddr in JSON";
            return Err(why.into());
        };
        let whom = receiver(event)?;
        // A member's nodes may all have its key.
        if whom == by && wanted == own {
            return Err("invalid: a node cannot connect to itself".into());
        }
        if !self.members.contains_key(&whom) {
            return Err("restricted: the other key does not belong to a member".into());
        }
        let listens = self.listens(whom, CALL);
        let known = self.find_machine(whom, wanted, own);
        let address = match whom == by {
            // Of a member's own machines only the wanted one is another end.
            true => known.and_then(|(node, address)| (node == Some(wanted)).then_some(address)),
            false => known
                .map(|(_, address)| address)
                .or_else(|| listens.then(|| asked.peer_endpoint_addr.clone())),
        };
        let address = address.ok_or("error: the other member is not connected")?;
        let other = listens.then_some((whom, asked.self_endpoint_addr));
        let ends = [(by, address)].into_iter().chain(other);
        let kind = self.about.dialect.name("iroh-call-me-now");
        for (reader, address) in ends {
            let content = json!({
                "v": 1,
                "type": kind,
                "peer_endpoint_addr": address,
                "attempt_id": asked.attempt_id,
                "expires_at": (now + CALL_TIME).as_secs(),
            });
            let tags = vec![Tag::public_key(reader)];
            self.publish(now, CALL, &content.to_string(), tags);
        }
        Ok(())
    }

    /// Where a member's machine is, by its own report: the wanted one, or else any but the one that
    /// asks.
    fn find_machine(
        &self,
        whom: PublicKey,
        wanted: NodeId,
        asking: NodeId,
    ) -> Option<(Option<NodeId>, String)> {
        let reports = self.members.get(&whom)?.machines.iter();
        // Nobody can dial an address that is none of iroh's.
        let reported = reports.filter(|report| report.node.is_some());
        let reported = reported.map(|report| (report.node, report.address.clone()));
        // A node that has not reported yet is reached through the relay.
        let nodes = self.nodes.iter().filter(|(_, by)| **by == whom);
        let address = |node: &NodeId| address_of(*node, &self.about.url);
        let nodes = nodes.map(|(node, _)| (Some(*node), address(node)));
        let all = reported.chain(nodes);
        let all: Vec<_> = all.filter(|(node, _)| *node != Some(asking)).collect();
        let meant = all.iter().find(|(node, _)| *node == Some(wanted));
        meant.or_else(|| all.first()).cloned()
    }
}

/// The key that an event is about. Some programs write it in capitals.
fn receiver(event: &Event) -> Result<PublicKey, Refusal> {
    let named = event.tags.iter().find(|tag| tag.kind() == "p");
    let named = named.and_then(Tag::content).unwrap_or_default();
    let key = PublicKey::from_hex(&named.to_ascii_lowercase()).ok();
    let key = key.filter(|key| key.xonly().is_ok());
    key.ok_or_else(|| "invalid: its `p` tag names no key".into())
}
