//! Runs a seed from its first event until the core has recovered.

use super::apps::Users;
use super::conversations::Conversation;
use super::downloads::Downloaders;
use super::lending::LendingFaults;
use super::library::LibraryFaults;
use super::plan::{Plan, index, of, one_of};
use super::removals::Removals;
use super::splits::Helpers;
use super::stage::{Stage, name};
use super::{Outcome, Tally};
use crate::builder::section;
use crate::executor::machines::caught;
use crate::scenario::file::AskPart;
use crate::scenario::file::fault::{Fault, Publish};
use crate::scenario::plan::Plan as Scenario;
use crate::scenario::run::Run;
use crate::scenario::values::{Span, Who};
use crate::{About, Mesh, State, secs};
use kernel::Entropy;
use messages::Micros;

/// The time before the first fault. Long enough for sessions to last the 10 s after which peers are
/// remembered, and for those peers to be persisted.
pub(super) const MEETING: Micros = secs(15);

/// Time to link computers and load most models.
const SETTING_UP: Micros = secs(8);

/// Record ids per node. Kept small so that most publishes update an existing record.
const IDS: u64 = 4;

/// Maximum timeout of an impatient client: about the length of a long response, and below the time
/// allowed for a request that starts as a frozen node resumes.
const CLIENT_TIMEOUT_MAX: Micros = secs(4);

impl Plan {
    /// Runs the plan. Any panic is caught and reported as a failure of the seed.
    #[must_use]
    pub fn run(&self) -> Outcome {
        self.run_watched(|_| {})
    }

    /// Runs the plan, calling `watch` at the start, after every round and at the end.
    pub fn run_watched(&self, mut watch: impl FnMut(&mut Mesh)) -> Outcome {
        let mut outcome = Outcome::new(self.seed, self.file());
        if let Err(panic) = caught(|| self.play(&mut outcome, &mut watch)) {
            outcome.failures = vec![panic];
        }
        outcome
    }

    fn play(&self, outcome: &mut Outcome, watch: &mut dyn FnMut(&mut Mesh)) {
        let scenario = Scenario::new(outcome.file.clone());
        let mut builder = scenario.builder(Mesh::seed(self.seed));
        builder.checked = self.checked;
        let run = Run::new(&scenario, self.seed, builder);
        let mut stage = Stage::new(self, run, &mut outcome.file);
        watch(&mut stage.run.mesh);
        if self.is_calm() {
            self.play_calmly(&mut stage, watch);
        } else {
            self.play_roughly(&mut stage, watch);
        }
        watch(&mut stage.run.mesh);
        let Stage {
            mut run,
            struck,
            pairs,
            ..
        } = stage;
        (outcome.struck, outcome.pairs) = (struck, pairs);
        outcome.covered = run.reference.covered;
        outcome.tally = tally(&run);
        outcome.crashes = run.mesh.crashes();
        let ran = run.close();
        outcome.report = Some(ran.report);
        outcome.failures = ran.failures;
    }

    fn play_roughly(&self, stage: &mut Stage<'_>, watch: &mut dyn FnMut(&mut Mesh)) {
        for gap in self.gaps() {
            stage.act(gap);
        }
        let mut helpers = Helpers::new(stage);
        stage.wait(MEETING);
        let mut conversation = Conversation::draw(self);
        if let Some(conversation) = &mut conversation {
            conversation.begin(stage);
        }
        let mut faults = section(self.seed, "faults");
        let mut clients = section(self.seed, "clients");
        let mut records = section(self.seed, "records");
        // Two seeds in five publish no records.
        let often = one_of(&mut records, &[0, 0, 200, 500, 900]);
        let mut owners = LendingFaults::new(self.seed);
        let mut downloaders = Downloaders::new(self.seed);
        let mut removals = Removals::new(self.seed);
        let (mut collectors, mut users) = (LibraryFaults::new(self), Users::new(self));
        if collectors.node.is_some() || !users.nodes.is_empty() {
            collectors.begin(stage);
            users.begin(stage);
            stage.wait(SETTING_UP);
        }
        let mut placement = super::placement::Placement::new(self);
        placement.begin(stage);
        let mut chatter = super::turns::ChatWorkload::new(self);
        chatter.begin(stage);
        let mut releases = super::updates::Releases::begin(stage);
        for _ in 0..self.rounds {
            if let Some(conversation) = &mut conversation {
                conversation.ask(stage);
            }
            collectors.ask(stage);
            self.arrivals(stage, &mut clients);
            self.publications(stage, &mut records, often);
            owners.strike(stage);
            downloaders.strike(stage);
            helpers.strike(stage);
            removals.strike(stage);
            collectors.strike(stage);
            placement.strike(stage);
            users.strike(stage);
            chatter.strike(stage);
            releases.strike(stage);
            self.mix.strike(stage, &mut faults);
            // Always advance the clock, so that a replay orders the next requests after these
            // faults.
            stage.wait(Micros(1 + faults.below(self.round_max.0)));
            watch(&mut stage.run.mesh);
        }
        chatter.end(stage);
        releases.end(stage);
        stage.recover();
    }

    fn publications(&self, stage: &mut Stage<'_>, draw: &mut Entropy, often: u64) {
        if of(draw, often) {
            let node = index(draw, self.nodes);
            for _ in 0..=draw.below(3) {
                let about = match of(draw, 500) {
                    true => About::Prompt,
                    false => About::Session,
                };
                let publish = Publish {
                    node: Who::Node(node),
                    about,
                    ids: 1,
                    first: draw.below(IDS),
                    value: draw.below(1_000).to_string(),
                    bytes: 0,
                };
                if stage.run.mesh.is_up(node) {
                    stage.act(Fault::Publish(publish));
                }
            }
        }
    }

    fn arrivals(&self, stage: &mut Stage<'_>, draw: &mut Entropy) {
        let Self { workload, .. } = self;
        if of(draw, workload.arrive) {
            let node = index(draw, self.nodes);
            let mut paces = Vec::new();
            for _ in 0..=draw.below(workload.burst_max) {
                // TOML integers are signed, so use only 63 bits.
                let (seed, tokens) = (draw.number() >> 1, 1 + draw.below(workload.tokens_max));
                let slow = of(draw, workload.slow);
                let bytes_per_sec = slow.then(|| 20 + draw.below(2_000));
                let hasty = of(draw, workload.hasty);
                let within = hasty.then(|| Span(Micros(draw.below(CLIENT_TIMEOUT_MAX.0))));
                // Derive this from the seed to avoid shifting the random stream.
                let is_second = !self.second.is_empty() && seed % 3 == 0;
                if !stage.run.mesh.is_up(node) {
                    continue;
                }
                let name = name(stage.asked() as u64);
                stage.ask(AskPart {
                    tokens: u32::try_from(tokens).ok(),
                    model: is_second.then(|| "second".to_owned()),
                    text: Some(seed),
                    within,
                    background: seed % 7 == 0,
                    only: super::turns::audience(seed, (node, self.nodes)),
                    ..AskPart::new(name.clone(), node)
                });
                if bytes_per_sec.is_some() {
                    paces.push((name, bytes_per_sec));
                }
            }
            // At equal times, a scenario replays all requests before any faults.
            for (of, bytes_per_sec) in paces {
                stage.act(Fault::SlowReader { of, bytes_per_sec });
            }
        }
        let asked = stage.asked() as u64;
        if of(draw, workload.cancel) && asked > 0 {
            let number = draw.below(asked);
            if let Some(name) = stage.running(number) {
                stage.act(Fault::HangUp(name));
            }
        }
    }
}

fn tally(run: &Run<'_>) -> Tally {
    let recovered = run.recovered.unwrap_or_default();
    let mut tally = Tally {
        agreed_us: recovered.agreed_us,
        ended_us: recovered.ended_us,
        ..Tally::default()
    };
    for asked in run.asked.values().flatten() {
        tally.asked += 1;
        match run.mesh.answer(asked.client).state {
            State::Finished { .. } => tally.finished += 1,
            State::Failed(_) | State::Broken => tally.failed += 1,
            State::Gone => tally.gone += 1,
            State::Waiting | State::Streaming => {}
        }
    }
    tally
}
