//! Metrics in the text format that Prometheus reads. Requests have the names that dashboards for
//! vLLM and llama-server know; what only a mesh has begins with `mesh_`.

mod providers;

use crate::health::path_name;
use crate::in_progress::Event;
use crate::render::Ending;
use host::Locked;
use messages::activity::ActorWork;
use messages::observer::{ChildState, Snapshot};
use messages::ports::transport::PathKind;
use messages::{EndReason, Micros, Mono};
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use providers::Providers;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;

type Labels = Vec<(&'static str, String)>;
type Counters = Family<Labels, Counter>;
type Gauges = Family<Labels, Gauge>;
type Histograms = Family<Labels, Histogram, fn() -> Histogram>;

/// Models that have time series of their own: those that a mesh lists. All others share one.
const NAMES_MAX: usize = messages::limits::LISTED_MAX;
/// From a token of a small model to the time-out of the common client libraries.
const SECONDS: [f64; 16] = [
    0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 20.0, 40.0, 80.0, 160.0, 320.0, 640.0,
];

/// What is counted of the requests of this node's clients, since the node's boot.
#[derive(Debug)]
pub(crate) struct Metrics {
    ended: Counters,
    failed: Counter,
    resumed: Counters,
    routed: Counters,
    prompt_tokens: Counters,
    tokens: Counters,
    first_text: Histograms,
    whole: Histograms,
    names: Mutex<BTreeSet<String>>,
    providers: Providers,
    /// The labels of the models that have had copies. Each keeps its series when the last is lost.
    copied: Mutex<BTreeSet<Labels>>,
}

#[derive(Debug)]
pub(crate) struct Measured {
    arrived: Mono,
    is_answer: bool,
    /// The model that serves it, once there is one.
    model: Option<String>,
    /// The computer that has it now.
    provider: Option<Labels>,
    has_moved: bool,
}

impl Measured {
    /// A request that arrives. Only answers count.
    pub(crate) const fn new(arrived: Mono, is_answer: bool) -> Self {
        Self {
            arrived,
            is_answer,
            model: None,
            provider: None,
            has_moved: false,
        }
    }

    fn labels(&self) -> Labels {
        of_model(self.model.as_deref().unwrap_or_default())
    }

    /// The model that serves it; nothing while it looks for a provider.
    pub(crate) const fn model(&self) -> Option<&String> {
        self.model.as_ref()
    }
}

impl Metrics {
    pub(crate) fn accepted(&self, request: &mut Measured, model: &str, is_here: bool) {
        let model = self.known(model);
        let provider = if is_here { "this node" } else { "peer" };
        let labels = vec![
            ("model_name", model.clone()),
            ("provider", provider.to_owned()),
        ];
        self.routed.get_or_create(&labels).inc();
        request.model = Some(model);
    }

    pub(crate) fn first_text(&self, request: &Measured, now: Mono) {
        if !request.is_answer {
            return;
        }
        let took = seconds(now.since(request.arrived));
        self.first_text
            .get_or_create(&request.labels())
            .observe(took);
        if let Some(computer) = &request.provider {
            self.providers
                .first_text
                .get_or_create(computer)
                .observe(took);
        }
    }

    pub(crate) fn taken_by(&self, request: &mut Measured, computer: &str) {
        let computer = self.providers.labels(computer);
        self.providers.requests.get_or_create(&computer).inc();
        if let Some(earlier) = request.provider.replace(computer) {
            self.providers.moves.get_or_create(&earlier).inc();
            request.has_moved = true;
        }
    }

    /// A request has left its last provider, for the reason of an error, or with so many tokens.
    /// `writing` is the time since the first of them.
    pub(crate) fn left(
        &self,
        request: &Measured,
        error: Option<&str>,
        tokens: u64,
        writing: Option<Micros>,
    ) {
        let mut labels = request
            .provider
            .clone()
            .unwrap_or_else(|| self.providers.labels(""));
        if let Some(reason) = error {
            labels.push(("reason", reason.to_owned()));
            self.providers.errors.get_or_create(&labels).inc();
        } else if let Some(time) = writing.filter(|_| tokens > 1 && !request.has_moved) {
            let each = seconds(Micros(time.0 / (tokens - 1)));
            self.providers.pace.get_or_create(&labels).observe(each);
        }
    }

    /// A request is over. `last` is its last event; nothing where its client went away.
    pub(crate) fn ended(&self, request: &Measured, last: Option<&Event>, now: Mono) {
        if !request.is_answer {
            return;
        }
        let mut labels = request.labels();
        let reason = match last {
            None => "abort",
            Some(Event::Finished(ending)) => {
                self.answered(&labels, ending, now.since(request.arrived));
                match ending.reason {
                    EndReason::Stop => "stop",
                    EndReason::Length => "length",
                }
            }
            Some(
                Event::Started { .. }
                | Event::Moved(_)
                | Event::Ignored(_)
                | Event::Interim(_)
                | Event::Helped(_)
                | Event::Seen(_)
                | Event::Forwarded(_)
                | Event::Text(_)
                | Event::Failed(_),
            ) => {
                self.failed.inc();
                return;
            }
        };
        labels.push(("finished_reason", reason.to_owned()));
        self.ended.get_or_create(&labels).inc();
    }

    fn answered(&self, labels: &Labels, ending: &Ending, took: Micros) {
        let add = |to: &Counters, tokens: u32| {
            to.get_or_create(labels).inc_by(u64::from(tokens));
        };
        add(&self.prompt_tokens, ending.usage.prompt);
        add(&self.tokens, ending.usage.completion);
        if ending.resumption.providers > 1 {
            self.resumed.get_or_create(labels).inc();
        }
        self.whole.get_or_create(labels).observe(seconds(took));
    }

    /// All metrics, with those that the node's state gives at this moment.
    pub(crate) fn render(
        &self,
        snapshot: &Snapshot,
        work: &[ActorWork],
        requests: &BTreeMap<Option<String>, i64>,
    ) -> String {
        let mut registry = Registry::default();
        self.register(&mut registry);
        show_requests(&mut registry, requests, &self.names.locked());
        show_actors(&mut registry, snapshot, work);
        show_peers(&mut registry, snapshot);
        self.providers.register(&mut registry, snapshot);
        show_copies(&mut registry, snapshot, &mut self.copied.locked());
        show_devices(&mut registry, snapshot);
        let mut text = String::new();
        // A string takes all that is written to it.
        let _ = encode(&mut text, &registry);
        text
    }

    fn register(&self, registry: &mut Registry) {
        let help = "Requests that ended, by their reason";
        registry.register("vllm:request_success", help, self.ended.clone());
        let help = "Tokens of the prompts that were answered";
        registry.register("vllm:prompt_tokens", help, self.prompt_tokens.clone());
        let help = "Tokens of the answers";
        registry.register("vllm:generation_tokens", help, self.tokens.clone());
        let help = "Requests that a provider accepted, by where it is";
        registry.register("mesh_route_requests", help, self.routed.clone());
        let help = "Answers that outlasted a provider";
        registry.register("mesh_route_resumed", help, self.resumed.clone());
        let help = "Requests that ended with an error";
        registry.register("mesh_request_failures", help, self.failed.clone());
        let help = "Time from a request's arrival to the first text of its answer";
        let first_text = self.first_text.clone();
        registry.register("vllm:time_to_first_token_seconds", help, first_text);
        let help = "Time from a request's arrival to the end of its answer";
        registry.register("vllm:e2e_request_latency_seconds", help, self.whole.clone());
        let help = "Tokens of the prompts that were answered, of all models";
        let of_all = self.total(&self.prompt_tokens);
        registry.register("llamacpp:prompt_tokens", help, of_all);
        let help = "Tokens of the answers, of all models";
        registry.register("llamacpp:tokens_predicted", help, self.total(&self.tokens));
    }

    /// The sum over all models.
    fn total(&self, tokens: &Counters) -> Counter {
        let sum = Counter::default();
        for model in &*self.names.locked() {
            let tokens = tokens.get(&of_model(model));
            sum.inc_by(tokens.map_or(0, |counter| counter.get()));
        }
        sum
    }

    /// The model's name, or that of all others where there are too many.
    fn known(&self, model: &str) -> String {
        let mut names = self.names.locked();
        let is_known = names.contains(model) || names.len() < NAMES_MAX;
        let name = if is_known { model } else { "other" };
        names.insert(name.to_owned());
        name.to_owned()
    }
}

impl Default for Metrics {
    fn default() -> Self {
        let histogram: fn() -> Histogram = || Histogram::new(SECONDS);
        Self {
            ended: Family::default(),
            failed: Counter::default(),
            resumed: Family::default(),
            routed: Family::default(),
            prompt_tokens: Family::default(),
            tokens: Family::default(),
            first_text: Family::new_with_constructor(histogram),
            whole: Family::new_with_constructor(histogram),
            names: Mutex::default(),
            providers: Providers::new(histogram),
            copied: Mutex::default(),
        }
    }
}

fn show_requests(
    registry: &mut Registry,
    requests: &BTreeMap<Option<String>, i64>,
    known: &BTreeSet<String>,
) {
    let (running, all) = (Gauges::default(), Gauge::<i64>::default());
    // A model without a request has none, and not no value.
    for model in known {
        let count = requests.get(&Some(model.clone())).copied().unwrap_or(0);
        running.get_or_create(&of_model(model)).set(count);
        all.inc_by(count);
    }
    let waiting = Gauge::<i64>::default();
    waiting.set(requests.get(&None).copied().unwrap_or(0));
    let help = "Requests of this node's clients that a provider has";
    registry.register("vllm:num_requests_running", help, running);
    registry.register("llamacpp:requests_processing", help, all);
    let help = "Requests of this node's clients that look for a provider";
    registry.register("vllm:num_requests_waiting", help, waiting.clone());
    registry.register("llamacpp:requests_deferred", help, waiting);
}

fn show_actors(registry: &mut Registry, snapshot: &Snapshot, work: &[ActorWork]) {
    let (actors, starts, waiting) = (Gauges::default(), Gauges::default(), Gauges::default());
    for (address, state) in &snapshot.children {
        let (state, count) = match state {
            ChildState::Running { starts } => ("running", *starts),
            ChildState::Restarting { .. } => ("restarting", 0),
            ChildState::Failed { .. } => ("failed", 0),
            ChildState::Gone => ("gone", 0),
        };
        let kind = ("type", address.profile().kind.to_owned());
        let labels = vec![kind.clone(), ("state", state.to_owned())];
        actors.get_or_create(&labels).inc();
        starts.get_or_create(&vec![kind]).inc_by(whole(count));
    }
    for work in work {
        let labels = vec![("type", work.address.profile().kind.to_owned())];
        waiting.get_or_create(&labels).inc_by(whole(work.waiting));
    }
    registry.register("mesh_actor_count", "Actors by type and state", actors);
    let help = "Starts of the actors that run, since the node's boot";
    registry.register("mesh_actor_starts", help, starts);
    let help = "Messages that wait in the mailboxes of actors";
    registry.register("mesh_actor_messages_waiting", help, waiting);
}

fn show_peers(registry: &mut Registry, snapshot: &Snapshot) {
    let trip = Family::<Labels, Gauge<f64, AtomicU64>>::default();
    let (peers, members) = (Gauges::default(), Gauges::default());
    for (network, peer, fact) in snapshot.peers() {
        let network = ("network", network.short());
        let path = path_name(fact.path.kind).to_owned();
        let labels = vec![network.clone(), ("path", path)];
        peers.get_or_create(&labels).inc();
        // A node keeps 256 sessions at most in each network.
        if fact.path.kind != PathKind::None {
            let labels = vec![network, ("node", peer.short())];
            trip.get_or_create(&labels).set(seconds(fact.path.rtt));
        }
    }
    for (network, fact) in snapshot.networks() {
        let labels = vec![("network", network.short())];
        members.get_or_create(&labels).set(fact.members.into());
    }
    registry.register("mesh_peer_count", "Connected peers by path", peers);
    let help = "Round trip to each connected peer";
    registry.register("mesh_peer_round_trip_seconds", help, trip);
    registry.register("mesh_members", "Members of each network", members);
    let (named, names) = (Gauges::default(), snapshot.names());
    for (_, peer, _) in snapshot.peers() {
        let labels = vec![("node", peer.short()), ("name", names.node(peer))];
        named.get_or_create(&labels).set(1);
    }
    registry.register("mesh_peer_info", "The name of each connected peer", named);
}

fn show_copies(registry: &mut Registry, snapshot: &Snapshot, known: &mut BTreeSet<Labels>) {
    let (copies, wanted, unmet) = (Gauges::default(), Gauges::default(), Gauges::default());
    let labels =
        |name: &str, id: messages::ModelId| [of_model(name), vec![("digest", id.short())]].concat();
    for labels in &*known {
        copies.get_or_create(labels).set(0);
    }
    for it in snapshot.copies() {
        known.extend((known.len() < NAMES_MAX).then(|| labels(&it.name, it.model)));
        let count = whole(it.nodes.len() as u64);
        copies.get_or_create(&labels(&it.name, it.model)).set(count);
    }
    let targets = snapshot.placements().flat_map(|(_, it)| &it.targets);
    for it in targets.filter(|it| it.target.copies > 0) {
        let labels = labels(&it.target.name, it.model);
        // A model that no computer serves has 0 copies.
        copies.get_or_create(&labels).inc_by(0);
        wanted.get_or_create(&labels).set(it.target.copies.into());
        unmet.get_or_create(&labels).set(it.unmet.into());
    }
    let help = "Computers that serve a model; with two, it survives the loss of one";
    registry.register("mesh_model_copies", help, copies);
    registry.register(
        "mesh_model_copies_target",
        "Copies that a network keeps",
        wanted,
    );
    registry.register(
        "mesh_model_copies_unmet",
        "Copies that no computer can take",
        unmet,
    );
}

fn show_devices(registry: &mut Registry, snapshot: &Snapshot) {
    let names = [
        ("mesh_device_jobs_running", "Jobs that a device computes"),
        ("mesh_device_jobs_waiting", "Jobs that wait for a device"),
        ("mesh_device_slots", "Jobs that a device computes at once"),
        ("mesh_device_ready", "Whether a device serves"),
    ];
    let gauges = names.map(|(name, help)| {
        let gauges = Gauges::default();
        registry.register(name, help, gauges.clone());
        gauges
    });
    for (device, fact) in snapshot.devices() {
        let labels = vec![("device", device.0.to_string())];
        let values = [
            fact.load.active,
            fact.load.queued,
            fact.load.slots,
            u32::from(fact.ready),
        ];
        for (gauges, value) in gauges.iter().zip(values) {
            gauges.get_or_create(&labels).set(i64::from(value));
        }
    }
}

fn of_model(name: &str) -> Labels {
    vec![("model_name", name.to_owned())]
}

fn whole(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

#[expect(clippy::cast_precision_loss, reason = "a span of years has its digits")]
fn seconds(span: Micros) -> f64 {
    span.0 as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::ports::gateway::Resumption;
    use messages::request_proxy::Failure;
    use messages::{Usage, Wall};

    fn end(metrics: &Metrics, model: &str, is_answer: bool, last: Option<&Event>) {
        let mut request = Measured::new(Mono(0), is_answer);
        metrics.accepted(&mut request, model, false);
        metrics.first_text(&request, Mono(20_000));
        metrics.ended(&request, last, Mono(3_000_000));
    }

    fn answered(providers: u32) -> Event {
        Event::Finished(Ending {
            phases: crate::render::Phases::default(),
            reason: EndReason::Stop,
            usage: Usage {
                prompt: 5,
                completion: 7,
                ..Usage::default()
            },
            resumption: Resumption {
                providers,
                ..Resumption::default()
            },
            stop: None,
            at: Wall(0),
        })
    }

    #[test]
    fn answers_are_counted_and_other_requests_are_not() {
        let metrics = Metrics::default();
        end(&metrics, "m", true, Some(&answered(1)));
        end(&metrics, "m", true, Some(&answered(2)));
        end(&metrics, "m", true, Some(&Event::Failed(Failure::Internal)));
        end(&metrics, "m", true, None);
        end(&metrics, "m", false, Some(&answered(2)));
        let text = metrics.render(&Snapshot::default(), &[], &BTreeMap::new());
        for line in [
            "vllm:request_success_total{model_name=\"m\",finished_reason=\"stop\"} 2",
            "vllm:request_success_total{model_name=\"m\",finished_reason=\"abort\"} 1",
            "mesh_request_failures_total 1",
            "mesh_route_resumed_total{model_name=\"m\"} 1",
            "vllm:generation_tokens_total{model_name=\"m\"} 14",
            "llamacpp:prompt_tokens_total 10",
            "vllm:time_to_first_token_seconds_count{model_name=\"m\"} 4",
            "vllm:e2e_request_latency_seconds_count{model_name=\"m\"} 2",
        ] {
            assert!(text.lines().any(|shown| shown == line), "{line}\n{text}");
        }
    }

    #[test]
    fn models_past_a_limit_share_one_name() {
        let metrics = Metrics::default();
        for at in 0..NAMES_MAX + 2 {
            end(&metrics, &format!("m{at}"), true, Some(&answered(1)));
        }
        let text = metrics.render(&Snapshot::default(), &[], &BTreeMap::new());
        let others = "vllm:generation_tokens_total{model_name=\"other\"} 14";
        assert!(text.lines().any(|shown| shown == others), "{text}");
    }
}
