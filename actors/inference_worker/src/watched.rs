//! Sends device reports to other actors, and resyncs them after a restart or a returned message.

use crate::InferenceWorker;
use crate::engine::Phase;
use kernel::{Exit, Outbox, ReturnReason};
use messages::observer::{Fact, FactKey, Input as Observed};
use messages::ports::engine::Command;
use messages::ports::stream;
use messages::unserved::{EngineError, Unserved};
use messages::wire::Load;
use messages::{
    Address, Message, Micros, Mono, NetworkId, Now, catalog_publisher, request_proxy, router,
    scheduler,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The minimum interval between load reports to peers and users. Publishing every job's start and
/// end would waste bandwidth.
const LOAD_EVERY: Micros = Micros::from_millis(250);
/// The most networks per node. A typical user has only a few.
const NETWORKS_MAX: usize = 64;
/// How often `Attach` is resent to a loading engine. It is harmless and covers a lost message.
const ATTACH_EVERY: Micros = Micros::from_secs(30);
/// The retry delay for a message that bounced off a full mailbox.
pub(crate) const RETURNED_WAIT: Micros = Micros::from_secs(1);

/// The last reports sent, and their recipients.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The networks that receive reports.
    pub(crate) networks: BTreeSet<NetworkId>,
    /// The last load sent to the router; `None` if it needs a resync.
    pub(crate) routed: Option<Load>,
    /// The last load and finished-job count sent to the publishers and the observer; `None` if the
    /// observer needs a resync.
    pub(crate) told: Option<(Load, u64)>,
    /// When the publishers and the observer were last updated.
    told_at: Mono,
    /// Set when models or readiness change, so that the next report skips the throttle.
    pub(crate) urgent: bool,
}

impl Report {
    /// Subscribes a network to reports. Returns false if there are too many.
    pub(crate) fn attach(&mut self, network: NetworkId) -> bool {
        if self.networks.len() >= NETWORKS_MAX && !self.networks.contains(&network) {
            kernel::sometimes!(true, "worker: too many networks attach");
            return false;
        }
        self.networks.insert(network);
        true
    }

    pub(crate) fn invariants(&self) {
        assert!(self.networks.len() <= NETWORKS_MAX, "too many networks");
    }

    /// When the next load report is due, if the load has changed.
    pub(crate) fn due(&self, load: Load, finished: u64) -> Option<Mono> {
        (self.told != Some((load, finished))).then(|| self.told_at + LOAD_EVERY)
    }
}

impl InferenceWorker {
    pub(crate) fn on_started(&mut self, now: Now, out: &mut Outbox) {
        out.watch(Address::Router);
        out.watch(Address::Observer);
        self.attach_engine(now, out);
        self.report.urgent = true;
    }

    /// Asks the engine for its models, and retries until it answers.
    pub(crate) fn attach_engine(&mut self, now: Now, out: &mut Outbox) {
        let engine = self.seed.engine();
        out.watch(engine);
        self.port.command(Command::Attach, out);
        self.watched.set(engine, now.mono + ATTACH_EVERY);
    }

    pub(crate) fn on_down(&mut self, now: Now, who: Address, why: &Exit, out: &mut Outbox) {
        let engine = self.seed.engine();
        let is_parked = matches!(why, Exit::StartFailed(_));
        kernel::sometimes!(is_parked, "worker: a watched actor has spent its restarts");
        if who == engine {
            self.engine.enter(match is_parked || *why == Exit::NoActor {
                true => Phase::Failed(Unserved::new("the engine could not start")),
                false => Phase::Loading,
            });
            self.refuse_all(&EngineError::new("the engine stopped"), out);
        }
        if [engine, Address::Router, Address::Observer].contains(&who) {
            if self.watched.on_down(now.mono, who, why) {
                self.resync(now, who, out);
            }
        } else if let Address::Session(..) = who {
            self.exports.revoke(who, out);
        } else if let Some(held) = self.job_at(who) {
            kernel::sometimes!(true, "worker: a sink goes down under its job");
            self.remove_job(held, out);
        }
    }

    pub(crate) fn resync(&mut self, now: Now, who: Address, out: &mut Outbox) {
        self.watched.forget(who);
        if who == self.seed.engine() {
            kernel::sometimes!(true, "worker: an engine is attached again");
            self.attach_engine(now, out);
        } else if who == Address::Router {
            out.watch(who);
            self.report.routed = None;
        } else if who == Address::Observer {
            out.watch(who);
            self.report.told = None;
        } else if let Address::Publisher(network) = who
            && self.report.networks.contains(&network)
        {
            self.tell_publisher(network, true, out);
        }
    }

    pub(crate) fn on_returned(
        &mut self,
        now: Now,
        message: Message,
        why: ReturnReason,
        out: &mut Outbox,
    ) {
        let who = message.to();
        if let Message::Engine(_, command)
        | Message::Scheduler(_, scheduler::Input::Worker(command)) = message
        {
            self.on_command_returned(now, command, why, out);
        } else if let Message::Stream(_, stream::Command::Reply(reply))
        | Message::Proxy(_, request_proxy::Input::Reply(reply)) = message
        {
            self.on_reply_lost(who, reply.attempt(), why, out);
        } else if let Message::Publisher(network, _) = message {
            if why == ReturnReason::NoActor {
                self.report.networks.remove(&network);
            } else {
                kernel::sometimes!(true, "worker: a publisher is told again");
                // Publishers are not watched, so no Down signal will trigger a resync.
                self.watched.set(who, now.mono + RETURNED_WAIT);
            }
        } else if matches!(who, Address::Router | Address::Observer)
            && self.watched.on_returned(now.mono, who, why)
        {
            kernel::sometimes!(who == Address::Router, "worker: the router is told again");
            kernel::sometimes!(
                who == Address::Observer,
                "worker: the observer is told again"
            );
        }
    }

    /// Sends pending updates to the router, the publishers and the observer.
    pub(crate) fn send_reports(&mut self, now: Mono, out: &mut Outbox) {
        let (load, finished) = (self.load(), self.finished);
        let urgent = std::mem::take(&mut self.report.urgent);
        let is_measured = self.measured.take_news(now);
        let routed = self.foreground_load();
        if urgent || is_measured || self.report.routed != Some(routed) {
            self.report.routed = Some(routed);
            out.tell(Message::Router(router::Input::Local {
                me: self.seed.me,
                device: self.seed.device,
                models: self.served(),
                paces: self.measured.told(),
                load: routed,
            }));
        }
        if is_measured && !urgent {
            for network in &self.report.networks {
                self.tell_paces(*network, out);
            }
        }
        let due = self.report.due(load, finished);
        let wait = self.report.told.is_some() && due.is_some_and(|due| now < due);
        if !urgent && (due.is_none() || wait) {
            return;
        }
        for network in &self.report.networks {
            self.tell_publisher(*network, urgent, out);
        }
        self.report.told = Some((load, finished));
        self.report.told_at = now;
        let key = FactKey::Device(self.seed.device);
        let fact = Box::new(Fact::Device(self.fact()));
        out.tell(Message::Observer(Observed::Fact(key, fact)));
    }

    /// Sends the load to one publisher, preceded by the models and speeds if `models` is set.
    pub(crate) fn tell_publisher(&self, network: NetworkId, models: bool, out: &mut Outbox) {
        let device = self.seed.device;
        if models {
            let models = self.offered(network);
            let models = catalog_publisher::Input::Models { device, models };
            out.tell(Message::Publisher(network, models));
            self.tell_paces(network, out);
        }
        let load = self.foreground_load();
        let load = catalog_publisher::Input::Load { device, load };
        out.tell(Message::Publisher(network, load));
    }

    fn tell_paces(&self, network: NetworkId, out: &mut Outbox) {
        let (device, paces) = (self.seed.device, self.measured.told());
        let paces = catalog_publisher::Input::Paces { device, paces };
        out.tell(Message::Publisher(network, paces));
    }
}
