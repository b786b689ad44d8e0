//! The return of the relays, after none was connected.
//!
//! The endpoint tries a relay that is away less and less often, in the end twice a minute. As soon
//! as a relay serves again and no answer or file is on its way, another endpoint takes its place.
//! Members with direct paths connect again within a moment.

use crate::away::takes_connections;
use crate::relays::connect;
use crate::shared::Shared;
use host::Locked;
use iroh::endpoint::RelayStatus;
use iroh::{SecretKey, Watcher};
use messages::{Address, Micros, Mono, roster};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

impl Shared {
    /// Runs as long as the driver.
    pub(crate) async fn follow_home_relay(self: Arc<Self>) {
        let mut home = self.endpoint.wait().await.home_relay_status();
        let mut away = Some(self.port.now().mono);
        // Whether this node has seen that no relay serves anybody.
        let mut was_down = false;
        loop {
            let status = home.get();
            let now = self.port.now().mono;
            if status.iter().any(RelayStatus::is_connected) {
                was_down = false;
                if away.take().is_some() {
                    self.tell_relayed();
                }
            } else {
                let since = *away.get_or_insert(now);
                let is_refused = status.iter().any(|it| it.auth_denied_reason().is_some());
                if !is_refused && self.is_restart_due(since, now) {
                    let is_back = self.is_any_relay_back().await;
                    was_down |= !is_back;
                    // The endpoint may have connected while the relays were asked.
                    let is_connected = home.get().iter().any(RelayStatus::is_connected);
                    if is_back && !is_connected && self.may_restart(was_down) {
                        *self.config.saved.restarted.locked() = Some(now);
                        let why =
                            "a relay is back, and the transport starts again to use it at once";
                        return self.port.fail(why.to_owned());
                    }
                }
            }
            let changed = async {
                if home.updated().await.is_err() {
                    pending::<()>().await;
                }
            };
            let _ = timeout(LOOK, changed).await;
        }
    }

    /// Tells the rosters that members may be reached who were not.
    fn tell_relayed(&self) {
        let links = self.links();
        for network in &links.attached {
            if !self.relays.of(*network).is_empty() {
                self.tell_roster(*network, roster::Input::Relayed);
            }
        }
    }

    /// Whether another endpoint would be sooner than this one, where no relay is connected since
    /// then.
    fn is_restart_due(&self, since: Mono, now: Mono) -> bool {
        let last = *self.config.saved.restarted.locked();
        let is_over = |last: Mono| now.since(last) >= RESTARTS_APART;
        now.since(since) >= PATIENCE && last.is_none_or(is_over)
    }

    /// Whether a restart costs nobody anything. Direct connections are given up only after an
    /// outage: a relay that never serves this node must not end them again and again.
    fn may_restart(&self, was_down: bool) -> bool {
        if self.links().links.is_empty() {
            return true;
        }
        let mut actors = self.port.directory().addresses().into_iter();
        let has_answers = actors.any(|who| matches!(who, Address::Stream(_)));
        let has_copies = !self.files.are_idle() || !self.caches.connections.are_idle();
        was_down && !has_answers && !has_copies && self.stages.are_idle()
    }

    async fn is_any_relay_back(&self) -> bool {
        let endpoint = self.endpoint.wait().await;
        for url in self.relays.all() {
            if takes_connections(endpoint, &url).await {
                // It need not serve this node.
                let answer = connect(endpoint, &url, SecretKey::generate(), String::new()).await;
                if answer.is_ok() {
                    return true;
                }
            }
        }
        false
    }
}

/// How often the relays are tried while none is connected.
const LOOK: Duration = Duration::from_secs(2);
/// Until then the endpoint itself tries at least as often.
const PATIENCE: Micros = Micros::from_secs(10);
/// A relay that serves others and not this node must not end one endpoint after the other.
const RESTARTS_APART: Micros = Micros::from_secs(120);
