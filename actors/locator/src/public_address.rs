//! Discovers this node's public address through STUN.

use kernel::{Deadline, Outbox};
use messages::limits::RELAYS_MAX;
use messages::locator::Mapping;
use messages::observer::{self, Fact, FactKey};
use messages::ports::{lan, transport};
use messages::{Message, Micros, Mono, NetworkId, Relay};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct PublicAddress {
    servers: BTreeMap<NetworkId, Vec<Relay>>,
    mapping: Option<Mapping>,
    /// The last address reported by a server. Kept while probes go unanswered.
    ip: Option<Ipv4Addr>,
    next: Option<Mono>,
    last: Option<Mono>,
    /// Probes since the last change. The public address may change some time after an outage.
    repeats: u32,
}

impl PublicAddress {
    /// `has_changed`: this node moved or lost a member, so its public address may have changed.
    pub(crate) fn follow(
        &mut self,
        now: Mono,
        network: NetworkId,
        servers: Vec<Relay>,
        has_changed: bool,
    ) {
        let before = self.servers();
        self.servers.insert(network, servers);
        if has_changed || before != self.servers() {
            self.next = Some(self.last.map_or(now, |last| now.max(last + BACKOFF_MIN)));
            self.repeats = 0;
        }
    }

    fn servers(&self) -> Vec<Relay> {
        let mut known = BTreeSet::new();
        let all = self
            .servers
            .values()
            .flatten()
            .filter(|it| known.insert(&it.url));
        all.take(RELAYS_MAX).cloned().collect()
    }

    pub(crate) fn on_probed(&mut self, now: Mono, mapping: Mapping, out: &mut Outbox) {
        if self.next.is_none() {
            return;
        }
        let ip = match mapping {
            Mapping::KeepsPorts(ip) => Some(ip),
            Mapping::ChangesPorts => None,
            Mapping::Unanswered => {
                self.next = self.next.min(Some(now + BACKOFF_MAX));
                self.ip
            }
        };
        if self.mapping.replace(mapping) != Some(mapping) {
            self.ip = ip;
            self.tell_transport(out);
            self.tell_observer(out);
        }
    }

    pub(crate) fn advance(&mut self, now: Mono, has_lost: bool, out: &mut Outbox) {
        let servers = self.servers();
        if servers.is_empty() {
            (self.next, self.ip) = (None, None);
            if self.mapping.take().is_some() {
                out.tell(Message::Transport(transport::Command::Outside(None)));
                out.tell(Message::Observer(observer::Input::Forget(FactKey::Mapping)));
            }
        } else if self.next.is_some_and(|at| at <= now) {
            out.tell(Message::Lan(lan::Command::Probe(servers)));
            let is_settled = !has_lost && self.mapping.is_some_and(|it| it != Mapping::Unanswered);
            let pause = BACKOFF_MIN.doubled(self.repeats, BACKOFF_MAX);
            self.next = Some(now + if is_settled { REFRESH_INTERVAL } else { pause });
            (self.last, self.repeats) = (Some(now), self.repeats.saturating_add(1));
        }
    }

    pub(crate) fn tell_transport(&self, out: &mut Outbox) {
        // Until a probe is answered, the transport keeps the address from an earlier incarnation.
        if self.ip.is_some() || self.mapping == Some(Mapping::ChangesPorts) {
            out.tell(Message::Transport(transport::Command::Outside(self.ip)));
        }
    }

    pub(crate) fn tell_observer(&self, out: &mut Outbox) {
        if let Some(mapping) = self.mapping {
            let fact = Box::new(Fact::Mapping(mapping));
            out.tell(Message::Observer(observer::Input::Fact(
                FactKey::Mapping,
                fact,
            )));
        }
    }

    pub(crate) fn deadline(&self) -> Option<Deadline> {
        Deadline::at(self.next, "ask a STUN server")
    }

    pub(crate) fn describe(&self) -> String {
        self.ip
            .map_or_else(|| "not known".to_owned(), |ip| ip.to_string())
    }
}

const BACKOFF_MIN: Micros = Micros::from_secs(2);
/// The longest probe interval while a member is lost or no server answers.
const BACKOFF_MAX: Micros = Micros::from_secs(60);
/// The probe interval otherwise, when only the next invitation needs the address.
const REFRESH_INTERVAL: Micros = Micros::from_secs(300);
