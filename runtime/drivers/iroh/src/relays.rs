//! Relays, which connect peers that have no direct path yet, or none at all.
//!
//! Networks name their relays, and one task brings the endpoint's list in line with that. A relay
//! that serves members alone is shown a [`Pass`] when the endpoint connects. The endpoint shows the
//! same pass for as long as it runs, so later changes (a proof, a revoked ticket) are shown on a
//! separate connection, which the relay ends once it has read them.
//!
//! The endpoint stays connected to one relay, its home, and disconnects from others that carry
//! nothing. Peers of another network may look for this node at another relay, so those are kept
//! busy.

use crate::certificates::Pins;
use crate::shared::Shared;
use host::Locked;
use iroh::endpoint::RelayStatus;
use iroh::{Endpoint, EndpointAddr, EndpointId, RelayConfig, RelayUrl, SecretKey, Watcher};
use iroh_relay::RelayQuicConfig;
use iroh_relay::client::{ClientBuilder, ConnectError};
use iroh_relay::protos::handshake;
use messages::limits::{NETWORKS_MAX, REASON_BYTES_MAX, RELAYS_MAX};
use messages::observer::{self, Fact, FactKey, RelayFact};
use messages::wire::ALPN;
use messages::{
    Digest, Label, List, Message, Micros, Mono, NetworkId, Pass, Proof, Relay, Serves, SignedRecord,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// The relays that networks name, and what is known about them.
#[derive(Debug, Default)]
pub(crate) struct Relays {
    state: Mutex<State>,
    changed: Notify,
    pub(crate) pins: Arc<Pins>,
}

#[derive(Debug, Default)]
struct State {
    networks: BTreeMap<NetworkId, Named>,
    /// What relays have not received, by their addresses.
    updates: BTreeMap<RelayUrl, Update>,
    /// The results of the last checks of relays.
    seen: BTreeMap<RelayUrl, Served>,
    /// The relays that the endpoint knows in their current form.
    told: BTreeSet<RelayUrl>,
    /// When this node's clock was compared with a relay's, and by how many seconds it was ahead.
    clock: Option<(Mono, i64)>,
}

/// Whether a relay completed a whole handshake, and when; `None` if it takes no connection.
pub(crate) type Served = Option<(bool, Mono)>;

/// The relays of one network, and this node's proof there.
#[derive(Debug)]
struct Named {
    relays: Vec<(RelayUrl, Relay)>,
    proof: Proof,
    is_public_by_choice: bool,
}

#[derive(Debug, Default)]
struct Update {
    /// Whether the relay needs the current pass: it was shown an earlier one, or accepted none.
    pass: bool,
    /// Whether the endpoint still shows it an earlier pass: when the relay restarts, it needs the
    /// current one again.
    is_renewed: bool,
    revocations: VecDeque<SignedRecord>,
    on_its_way: bool,
}

/// A relay as the endpoint is told about it.
#[derive(Clone, PartialEq, Eq)]
struct Wanted {
    relay: Relay,
    pass: Pass,
}

/// Whether a relay serves members alone: it reads passes, and tells its time.
fn has_gate(relay: &Relay) -> bool {
    relay.serves != Serves::Anybody
}

impl State {
    fn named(&self) -> BTreeSet<RelayUrl> {
        let relays = self.networks.values().flat_map(|named| &named.relays);
        relays.map(|(url, _)| url.clone()).collect()
    }

    fn relays_of(&self, network: NetworkId) -> &[(RelayUrl, Relay)] {
        let named = self.networks.get(&network);
        named.map_or(&[], |named| &named.relays)
    }

    /// Whether a relay serves, if it was checked.
    fn serves(&self, url: &RelayUrl) -> Option<bool> {
        let served = self.seen.get(url)?;
        Some(served.is_some_and(|(serves, _)| serves))
    }

    /// The relays that do not answer, while others do. If none does, this node itself is cut off,
    /// and all are tried.
    fn away(&self) -> BTreeSet<RelayUrl> {
        let mut relays = self.named();
        let is_online = relays.iter().any(|url| self.serves(url) == Some(true));
        relays.retain(|url| is_online && self.serves(url) == Some(false));
        relays
    }

    fn update(&mut self, url: &RelayUrl) -> &mut Update {
        self.updates.entry(url.clone()).or_default()
    }
}

impl Relays {
    /// The relays of a network, without those that do not answer.
    pub(crate) fn of(&self, network: NetworkId) -> Vec<RelayUrl> {
        let state = self.state.locked();
        let away = state.away();
        let urls = state.relays_of(network).iter().map(|(url, _)| url);
        urls.filter(|url| !away.contains(url)).cloned().collect()
    }

    pub(crate) fn all(&self) -> BTreeSet<RelayUrl> {
        self.state.locked().named()
    }

    pub(crate) fn seen(&self, url: &RelayUrl) -> Option<Served> {
        self.state.locked().seen.get(url).copied()
    }

    /// Whether a relay was checked and does not serve.
    pub(crate) fn is_silent(&self, url: &RelayUrl) -> bool {
        self.state.locked().serves(url) == Some(false)
    }

    /// Sets the results of a check. Returns whether other relays than before are left out.
    pub(crate) fn set_seen(&self, seen: BTreeMap<RelayUrl, Served>) -> bool {
        let mut state = self.state.locked();
        let before = state.away();
        state.seen = seen;
        let away = state.away();
        if away == before {
            return false;
        }
        for url in away.difference(&before) {
            tracing::warn!("the relay {url} does not answer, so other relays are being used");
        }
        for url in before.difference(&away) {
            if state.serves(url) == Some(true) {
                tracing::warn!("the relay {url} answers again");
            }
        }
        drop(state);
        self.changed.notify_one();
        true
    }

    /// The relays of a network, once the endpoint knows them all.
    pub(crate) fn told(&self, network: NetworkId) -> Option<Vec<RelayUrl>> {
        let relays = self.of(network);
        let state = self.state.locked();
        let are_told = relays.iter().all(|url| state.told.contains(url));
        are_told.then_some(relays)
    }

    /// The addresses of the relays that do not answer, for the user.
    fn others_away(&self) -> Option<Label<REASON_BYTES_MAX>> {
        let away = self.state.locked().away();
        let urls: Vec<&str> = away.iter().map(|url| url.as_str()).collect();
        (!urls.is_empty()).then(|| Label::truncated(&urls.join(", ")))
    }

    /// This node's proof in a network that has relays.
    pub(crate) fn proof(&self, network: NetworkId) -> Option<Proof> {
        let state = self.state.locked();
        Some(state.networks.get(&network)?.proof.clone())
    }

    /// Whether this node's user chose relays that anybody may use, in any network.
    pub(crate) fn are_public_by_choice(&self) -> bool {
        let state = self.state.locked();
        state.networks.values().any(|it| it.is_public_by_choice)
    }

    pub(crate) fn name(
        &self,
        network: NetworkId,
        relays: List<Relay, RELAYS_MAX>,
        proof: Proof,
        is_public_by_choice: bool,
    ) {
        let parsed = |relay: Relay| Some((relay.url.parse().ok()?, relay));
        let relays: Vec<_> = relays.into_vec().into_iter().filter_map(parsed).collect();
        let mut state = self.state.locked();
        let networks = &mut state.networks;
        if relays.is_empty() {
            networks.remove(&network);
        } else if networks.len() < NETWORKS_MAX || networks.contains_key(&network) {
            let named = Named {
                relays,
                proof,
                is_public_by_choice,
            };
            networks.insert(network, named);
        }
        drop(state);
        self.changed.notify_one();
    }

    pub(crate) fn forget(&self, network: NetworkId) {
        self.state.locked().networks.remove(&network);
        self.changed.notify_one();
    }

    /// Queues the revoked tickets of a network for its relays.
    pub(crate) fn revoked(&self, network: NetworkId, records: &[SignedRecord]) {
        let mut state = self.state.locked();
        let relays = state.relays_of(network).to_vec();
        for (url, _) in relays.iter().filter(|(_, relay)| has_gate(relay)) {
            let waiting = &mut state.update(url).revocations;
            for record in records {
                if !waiting.contains(record) {
                    waiting.push_back(record.clone());
                }
            }
            let over = waiting.len().saturating_sub(REVOCATIONS_MAX);
            waiting.drain(..over);
        }
        drop(state);
        self.changed.notify_one();
    }

    /// Has relays read the current pass again: those to which the endpoint shows an earlier one,
    /// and now and then any of them, because a relay sends its time when it reads a pass.
    fn show_again(&self, known: &BTreeMap<RelayUrl, Wanted>, now: Mono, is_due: bool) {
        let mut state = self.state.locked();
        for update in state.updates.values_mut() {
            update.pass |= is_due && update.is_renewed;
        }
        let is_old = |(at, _)| now.since(at) >= COMPARE_CLOCKS;
        let with_gate = known.iter().find(|(_, at)| has_gate(&at.relay));
        if let Some((url, _)) = with_gate.filter(|_| state.clock.is_none_or(is_old)) {
            state.update(url).pass = true;
        }
    }
}

impl Shared {
    /// Runs as long as the driver.
    pub(crate) async fn keep_relays(self: Arc<Self>) {
        let endpoint = self.endpoint.wait().await;
        let mut known = BTreeMap::new();
        let (mut kept, mut shown) = (Mono::default(), self.port.now().mono);
        let mut said = (None, None);
        loop {
            let mut told = self.relays.all();
            let mut wanted = self.wanted_relays();
            // This comes before the first packet: a pinned relay is identified by its certificate
            // alone.
            let pinned = wanted.iter();
            let pinned = pinned.filter_map(|(url, at)| pin_at(url, at.relay.serves));
            self.relays.pins.set(pinned);
            // The endpoint is told only about relays that serve: it would wait for any other.
            let is_unseen = |url: &RelayUrl| self.relays.seen(url).is_none();
            if wanted.len() > 1 && wanted.keys().any(is_unseen) {
                self.look_at_relays(false).await;
            }
            let away = self.relays.state.locked().away();
            told.retain(|url| !away.contains(url));
            wanted.retain(|url, _| !away.contains(url));
            let is_new = known != wanted;
            self.set_relays(endpoint, &known, &wanted).await;
            self.relays.state.locked().told = told;
            known = wanted;
            let now = self.port.now().mono;
            let is_due = now.since(kept) >= KEEP_CONNECTED;
            // The observer may have restarted and lost the report.
            let refused = self.report(endpoint, &known, &mut said, is_due);
            if let Some(url) = refused.filter(|_| now.since(shown) >= SHOW_AGAIN) {
                // The relay may have forgotten this node, or know an earlier proof.
                shown = now;
                self.relays.state.locked().update(&url).pass = true;
            }
            self.relays.show_again(&known, now, is_due);
            self.tell_relays(&known);
            if is_new || is_due {
                kept = now;
                self.keep_connected(endpoint, known.keys());
            }
            let changed = self.relays.changed.notified();
            let _ = timeout(TICK, changed).await;
        }
    }

    /// All relays of all networks, each with the pass that it is shown.
    fn wanted_relays(&self) -> BTreeMap<RelayUrl, Wanted> {
        let mut state = self.relays.state.locked();
        let mut wanted: BTreeMap<RelayUrl, Wanted> = BTreeMap::new();
        for named in state.networks.values() {
            for (url, relay) in &named.relays {
                if wanted.len() >= ALL_MAX && !wanted.contains_key(url) {
                    continue;
                }
                let found = wanted.entry(url.clone()).or_insert_with(|| Wanted {
                    relay: relay.clone(),
                    pass: Pass::default(),
                });
                // Where two networks describe one address differently, this node's configuration is
                // right, and its secret goes to that relay alone.
                if let Some(secret) = self.config.relay_secrets.get(relay) {
                    found.relay = relay.clone();
                    found.pass.secret = Some(*secret);
                }
                let shown = std::mem::take(&mut found.pass.members).into_vec();
                let own = (self.me, named.proof.clone());
                found.pass.members = List::truncated(shown.into_iter().chain([own]));
            }
        }
        // This happens under the same lock, so an update for a relay that is named later stays.
        state.updates.retain(|url, _| wanted.contains_key(url));
        wanted
    }

    async fn set_relays(
        &self,
        endpoint: &Endpoint,
        known: &BTreeMap<RelayUrl, Wanted>,
        wanted: &BTreeMap<RelayUrl, Wanted>,
    ) {
        for url in known.keys().filter(|url| !wanted.contains_key(url)) {
            endpoint.remove_relay(url).await;
        }
        let is_new = |(url, at): &(&RelayUrl, &Wanted)| known.get(*url) != Some(*at);
        for (url, at) in wanted.iter().filter(is_new) {
            if known.contains_key(url) {
                let mut state = self.relays.state.locked();
                let update = state.update(url);
                (update.pass, update.is_renewed) = (true, true);
            }
            let config = Arc::new(config_of(url, at));
            endpoint.insert_relay(url.clone(), config).await;
        }
    }

    /// Reports how this node is reachable, if that changed. Returns the relay that refuses it.
    fn report(
        self: &Arc<Self>,
        endpoint: &Endpoint,
        known: &BTreeMap<RelayUrl, Wanted>,
        (said, refused_at): &mut (Option<RelayFact>, Option<Mono>),
        again: bool,
    ) -> Option<RelayUrl> {
        let home = home_relay(endpoint).filter(|home| known.contains_key(home.url()));
        let mut fact = self.reached(endpoint, known, home.as_ref());
        let refusing = fact.as_ref().filter(|fact| !fact.connected);
        let mut refused = refusing.and_then(|fact| fact.refused.clone());
        let url = refused.as_ref().and(home).map(|it| it.url().clone());
        let now = self.port.now().mono;
        *refused_at = url.as_ref().map(|_| refused_at.unwrap_or(now));
        // It has refused the endpoint's first pass, and may yet accept the current one.
        let is_renewed = |url: &RelayUrl| self.relays.state.locked().update(url).is_renewed;
        let is_early = refused_at.is_some_and(|at| now.since(at) < SHOW_AGAIN);
        if let Some(fact) = &mut fact
            && is_early
            && url.as_ref().is_some_and(is_renewed)
        {
            (fact.refused, refused) = (None, None);
        }
        if *said != fact || (again && fact.is_some()) {
            let before = said.as_ref().and_then(|fact| fact.refused.as_ref());
            if let Some(why) = refused.as_ref().filter(|why| Some(*why) != before) {
                tracing::warn!("the relay does not serve this computer: {why}");
            }
            let input = match fact.clone() {
                Some(fact) => observer::Input::Fact(FactKey::Relay, Box::new(Fact::Relay(fact))),
                None => observer::Input::Forget(FactKey::Relay),
            };
            self.port.tell(Message::Observer(input));
            *said = fact;
        }
        url
    }

    /// How this node is reachable; nothing if it has no relay.
    fn reached(
        self: &Arc<Self>,
        endpoint: &Endpoint,
        known: &BTreeMap<RelayUrl, Wanted>,
        home: Option<&RelayStatus>,
    ) -> Option<RelayFact> {
        let url = home.map(RelayStatus::url).or_else(|| known.keys().next())?;
        let connected = home.is_some_and(RelayStatus::is_connected);
        let report = endpoint.net_report().get();
        let ipv4 = report.as_ref().and_then(|report| report.global_v4);
        let ipv6 = report.as_ref().and_then(|report| report.global_v6);
        let outside = ipv4.map(SocketAddr::V4);
        let varies = report.and_then(|report| report.mapping_varies_by_dest());
        let away = home.filter(|_| !connected);
        let denied = away
            .and_then(RelayStatus::auth_denied_reason)
            .map(str::to_owned);
        let failure = away
            .filter(|_| denied.is_none())
            .and_then(RelayStatus::last_error);
        let certificate = failure.and_then(certificate_fault);
        Some(RelayFact {
            has_bad_certificate: certificate.is_some(),
            url: Label::truncated(url.as_str()),
            connected,
            refused: match connected {
                true => self.relays.others_away(),
                false => denied.or(certificate).map(|why| Label::truncated(&why)),
            },
            outside: outside.or_else(|| ipv6.map(SocketAddr::V6)),
            symmetric: varies.or_else(|| self.is_symmetric(*ipv4?.ip(), home?, known)),
            ahead: self.relays.state.locked().clock.map(|(_, ahead)| ahead),
        })
    }

    /// Whether the router at this address is symmetric, if the home relay alone can tell.
    fn is_symmetric(
        self: &Arc<Self>,
        outside: Ipv4Addr,
        home: &RelayStatus,
        known: &BTreeMap<RelayUrl, Wanted>,
    ) -> Option<bool> {
        if has_gate(&known.get(home.url())?.relay) && home.is_connected() {
            self.look_at_router(home.url(), outside);
        }
        self.router.is_symmetric(outside)
    }

    /// Sends each relay what it does not know, all at once, so that none delays another.
    fn tell_relays(self: &Arc<Self>, known: &BTreeMap<RelayUrl, Wanted>) {
        let mut state = self.relays.state.locked();
        for (url, update) in &mut state.updates {
            let is_due = update.pass || !update.revocations.is_empty();
            let with_gate = known.get(url).filter(|at| has_gate(&at.relay));
            let Some(at) = with_gate.filter(|_| is_due && !update.on_its_way) else {
                continue;
            };
            update.on_its_way = true;
            let had_pass = std::mem::take(&mut update.pass);
            let pass = Pass {
                revocations: List::truncated(update.revocations.iter().cloned()),
                ..at.pass.clone()
            };
            self.spawn(Arc::clone(self).tell_relay(url.clone(), pass, had_pass));
        }
    }

    async fn tell_relay(self: Arc<Self>, url: RelayUrl, pass: Pass, had_pass: bool) {
        let done = self.show(&url, &pass).await;
        if !done {
            sleep(AGAIN).await;
        }
        if let Some(update) = self.relays.state.locked().updates.get_mut(&url) {
            update.on_its_way = false;
            if done {
                let waiting = &mut update.revocations;
                waiting.retain(|record| !pass.revocations.contains(record));
            } else {
                update.pass |= had_pass;
            }
        }
        self.relays.changed.notify_one();
    }

    /// Whether the relay has read the pass. It is shown with a temporary node id: a second
    /// connection with this node's id would replace the first. The relay then refuses that id.
    async fn show(&self, url: &RelayUrl, pass: &Pass) -> bool {
        let endpoint = self.endpoint.wait().await;
        let answer = question(endpoint, url, SecretKey::generate(), pass.to_string()).await;
        let Some(secs) = answer.as_deref().and_then(Pass::time_of_reading) else {
            return false;
        };
        let now = self.port.now();
        let (ours, theirs) = (now.wall.as_secs().cast_signed(), secs.cast_signed());
        self.relays.state.locked().clock = Some((now.mono, ours.saturating_sub(theirs)));
        true
    }

    /// Sends a packet to an unused node id through each relay but the home, so that the endpoint
    /// stays connected to them.
    fn keep_connected<'a>(&self, endpoint: &Endpoint, relays: impl Iterator<Item = &'a RelayUrl>) {
        let home = home_relay(endpoint);
        for url in relays.filter(|url| home.as_ref().is_none_or(|home| home.url() != *url)) {
            let unused = unused_id(&self.config.secret_key, url);
            let addr = EndpointAddr::new(unused).with_relay_url(url.clone());
            let endpoint = endpoint.clone();
            self.spawn(async move {
                let _ = timeout(SEND_WAIT, endpoint.connect(addr, ALPN)).await;
            });
        }
    }
}

fn home_relay(endpoint: &Endpoint) -> Option<RelayStatus> {
    endpoint.home_relay_status().get().into_iter().next()
}

/// What is wrong with a relay's certificate. Iroh passes on only the TLS library's text.
fn certificate_fault(error: &impl std::fmt::Display) -> Option<String> {
    let why = format!("{error:#}");
    Some(format!("its {}", &why[why.find("certificate")?..]))
}

/// Why a relay gave no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoAnswer {
    Untrusted,
    Silent,
}

/// The host of a relay, and the digest of its certificate if that is pinned.
pub(crate) fn pin_at(url: &RelayUrl, serves: Serves) -> Option<(String, Option<Digest>)> {
    let pin = match serves {
        Serves::MembersPinned(pin) => Some(pin),
        Serves::Anybody | Serves::Members => None,
    };
    Some((url.host_str()?.to_owned(), pin))
}

/// Sends a relay a text, and returns its answer: the reason for which it refuses the connection.
pub(crate) async fn question(
    endpoint: &Endpoint,
    url: &RelayUrl,
    secret: SecretKey,
    text: String,
) -> Option<String> {
    connect(endpoint, url, secret, text).await.ok()?
}

/// Connects to a relay for a moment, as the node with this key. Returns the reason if the relay
/// refuses.
pub(crate) async fn connect(
    endpoint: &Endpoint,
    url: &RelayUrl,
    secret: SecretKey,
    text: String,
) -> Result<Option<String>, NoAnswer> {
    let resolver = endpoint.dns_resolver().map_err(|_| NoAnswer::Silent)?;
    let client = ClientBuilder::new(url.clone(), secret, resolver.clone())
        .tls_client_config(endpoint.tls_config().clone())
        .auth_token(text);
    match timeout(SHOW_WAIT, client.connect()).await {
        Ok(Ok(_)) => Ok(None),
        Ok(Err(ConnectError::Handshake {
            source: handshake::Error::ServerDeniedAuth { reason, .. },
            ..
        })) => Ok(Some(reason)),
        Ok(Err(why)) if certificate_fault(&why).is_some() => Err(NoAnswer::Untrusted),
        Ok(Err(_)) | Err(_) => Err(NoAnswer::Silent),
    }
}

/// A relay that `mesh-relay` runs answers address discovery at the port of its address. Iroh's own
/// relays use another port.
fn config_of(url: &RelayUrl, at: &Wanted) -> RelayConfig {
    match at.relay.serves {
        Serves::Anybody => RelayConfig::from(url.clone()),
        Serves::Members | Serves::MembersPinned(_) => {
            let port = url.port_or_known_default().map(RelayQuicConfig::new);
            RelayConfig::new(url.clone(), port).with_auth_token(at.pass.to_string())
        }
    }
}

/// A node id that no node has: only this node knows its key, and never uses it. Each relay has its
/// own, because the endpoint sends to a node at all relays where it was dialled.
fn unused_id(secret: &[u8; 32], relay: &RelayUrl) -> EndpointId {
    let material = [secret, relay.as_str().as_bytes()].concat();
    let key = blake3::derive_key("mesh-node 2026 nobody behind a relay", &material);
    SecretKey::from_bytes(&key).public()
}

/// The relays that iroh's makers run for everybody. They see addresses and volumes, never content.
#[must_use]
pub fn public_relays() -> Vec<Relay> {
    let urls: Vec<RelayUrl> = iroh::defaults::prod::default_relay_map().urls();
    let hosts = urls.iter().filter_map(|url| url.host_str());
    let relay = |host: &str| {
        let access: messages::RelayAccess = host.trim_end_matches('.').parse().ok()?;
        Some(access.relay)
    };
    hosts.filter_map(relay).collect()
}

/// Relays of all networks together: a connection each.
const ALL_MAX: usize = 16;
/// Revoked tickets that may wait for a relay that is away. Beyond that, the oldest are dropped.
const REVOCATIONS_MAX: usize = 1_024;
/// How often the home relay is checked, if nothing changes.
const TICK: Duration = Duration::from_secs(2);
/// A relay that refuses this node is shown its pass again after this: the endpoint itself tries
/// again that often.
const SHOW_AGAIN: Micros = Micros::from_secs(15);
/// After this time an update that failed is sent to its relay again.
const AGAIN: Duration = Duration::from_secs(5);
/// The time between comparisons, in which a clock that was just set may still be called wrong.
const COMPARE_CLOCKS: Micros = Micros::from_secs(300);
/// Name look-up, TCP, TLS and two more round trips.
const SHOW_WAIT: Duration = Duration::from_secs(5);
/// The endpoint closes what carries nothing for 60 s.
const KEEP_CONNECTED: Micros = Micros::from_secs(40);
/// A packet is on its way within this time.
const SEND_WAIT: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    #[test]
    fn a_certificate_that_nobody_vouches_for_is_named() {
        let why = super::certificate_fault(&"TLS: invalid peer certificate: UnknownIssuer");
        assert_eq!(why.as_deref(), Some("its certificate: UnknownIssuer"));
        assert_eq!(super::certificate_fault(&"connection refused"), None);
    }
}
