//! Validates a scenario file: for example, every node and request it refers to must exist.

use super::error::ScenarioError;
use super::file::expectation::{
    AtMost, CountOf, EndedWith, Expectation, FailedWith, FigureAt, NumberAt, Refusals, Serves, Told,
};
use super::file::fault::{Actor, Bytes, Fall, Fault, Fill, Publish, Streams};
use super::file::{AskPart, ExpectPart, File, Trigger, When};
use super::values::{Nodes, Span, Who, ensure};
use crate::mesh::settings::Choice;
use crate::secs;
use std::collections::BTreeSet;
use toml::Spanned;

/// The maximum clog duration. Recovery has to wait for clogs to end.
const CLOG_MAX: Span = Span(secs(3_600));
/// The maximum delay of a busy node. Recovery has to wait for it to pass.
const ROUND_MAX: Span = Span(secs(10));
/// The upper bound on repetitions and item counts.
const MANY: u64 = 100_000;
/// The maximum prompt or record size, which is more than any node accepts.
const BYTES_MAX: u64 = 10_000_000;

impl File {
    /// Validates the `guards` sentence and the mesh.
    pub(super) fn check(&self, text: &str) -> Result<(), ScenarioError> {
        if self.guards.get_ref().split_whitespace().count() < 3 {
            let why = "say in a sentence what holds as long as this passes".to_owned();
            return Err(ScenarioError::at(text, self.guards.span(), why));
        }
        self.check_mesh().map_err(|why| {
            let start = text.find("[mesh]").unwrap_or(0);
            ScenarioError::at(text, start..start, why)
        })
    }

    fn check_mesh(&self) -> Result<(), String> {
        let mesh = &self.mesh;
        let networks = &mesh.networks;
        let owner = networks.first().map_or(Some(&0), |members| members.first());
        for (holds, why) in [
            // The largest mesh fits in a few GiB.
            (
                (1..=10_000).contains(&mesh.nodes),
                "a mesh has 1 to 10000 nodes",
            ),
            (
                mesh.degree.is_none_or(|it| (1..=448).contains(&it)),
                "a degree is a number from 1 to 448",
            ),
            (
                mesh.tail.is_none_or(|tail| tail.permille <= 1_000),
                "a tail has up to a thousand of a thousand packets",
            ),
            (
                (mesh.split.iter()).all(|it| mesh.engines.contains(&it.node)),
                "the node of a split model is among the engines",
            ),
            (
                owner == Some(&0) && !networks.iter().any(Vec::is_empty),
                "a network has members, its owner first; the first one's is 0",
            ),
        ] {
            ensure(holds, || why.to_owned())?;
        }
        let boxes = mesh.nat.iter();
        boxes.clone().try_for_each(|nat| nat.nat().map(drop))?;
        let controllers = mesh.controllers.iter();
        let groups = [
            &mesh.engines,
            &mesh.second,
            &mesh.absent,
            &mesh.scheduled,
            &mesh.apps,
            &mesh.turns,
            &mesh.updaters,
        ];
        let groups = groups.into_iter().chain(networks);
        let groups = groups.chain(boxes.map(|nat| &nat.before));
        let groups = groups.chain(controllers.clone().map(|of| &of.lets_in));
        let groups = groups.chain(mesh.split.iter().map(|of| &of.with));
        let single = controllers.map(|of| of.node);
        let single = single.chain(mesh.expires.iter().map(|of| of.node));
        let single = single.chain(mesh.clock.iter().map(|of| of.node));
        let single = single.chain(mesh.access.iter().map(|of| of.node));
        let single = single.chain(mesh.prefill.iter().map(|of| of.node));
        let mut all = groups.flatten().copied().chain(single);
        all.try_for_each(|node| self.node(node))
    }

    pub(super) fn network(&self, network: usize) -> Result<(), String> {
        let last = self.mesh.networks.len().max(1) - 1;
        ensure(network <= last, || {
            format!("there is no network {network}: this mesh has 0 to {last}")
        })
    }

    pub(super) fn node(&self, node: usize) -> Result<(), String> {
        ensure(node < self.mesh.nodes, || {
            let last = self.mesh.nodes - 1;
            format!("there is no node {node}: this mesh has 0 to {last}")
        })
    }

    fn both(&self, one: usize, two: usize) -> Result<(), String> {
        self.node(one).and_then(|()| self.node(two))
    }

    fn who(&self, who: &Who) -> Result<(), String> {
        match who {
            Who::Node(node) => self.node(*node),
            Who::ServerOf(name) => self.name(name),
            Who::Busy => Ok(()),
        }
    }

    /// Checks that the node or request that the actor refers to exists.
    fn actor(&self, actor: &Actor) -> Result<(), String> {
        if let Actor::SessionWith(node) = actor {
            self.node(*node)
        } else if let Actor::RequestOf(name) = actor {
            self.name(name)
        } else {
            Ok(())
        }
    }

    fn choice(&self, choice: &Choice) -> Result<(), String> {
        let Choice::Group(helpers) = choice else {
            return Ok(());
        };
        helpers.iter().try_for_each(|it| self.node(*it))
    }

    fn pair(&self, one: &Who, two: &Who) -> Result<(), String> {
        self.who(one).and_then(|()| self.who(two))
    }

    fn groups(&self, one: &[Who], two: &[Who]) -> Result<(), String> {
        ensure(!one.is_empty() && !two.is_empty(), || {
            "a group without a node: name at least one on each side".to_owned()
        })?;
        one.iter().chain(two).try_for_each(|who| self.who(who))
    }

    fn name(&self, name: &str) -> Result<(), String> {
        let asks = self.ask.iter();
        let mut names: Vec<&str> = asks.map(|ask| &*ask.get_ref().name).collect();
        names.dedup();
        ensure(names.contains(&name), || match names.as_slice() {
            [] => format!("no request is called `{name}`: there is no [[ask]]"),
            names => {
                let names = names.join(", ");
                format!("no request is called `{name}`: there are {names}")
            }
        })
    }

    /// Builds a trigger from exactly one of `at`, `when` and `after`.
    pub(crate) fn moment(
        &self,
        at: Option<Span>,
        when: Option<&When>,
        after: Option<Span>,
    ) -> Result<Trigger, String> {
        match (at, when, after) {
            (Some(at), None, None) => Ok(Trigger::At(at)),
            (None, Some(when), None) => {
                match when {
                    When::Packets(of) => self.both(of.from, of.to),
                    When::Waiting(of) => self.node(of.node),
                    When::Tokens(count) | When::Pieces(count) => self.name(&count.of),
                    When::Served(name) | When::Over(name) => self.name(name),
                }?;
                Ok(Trigger::When(when.clone()))
            }
            (None, None, Some(after)) if !self.fault.is_empty() => Ok(Trigger::After(after)),
            (None, None, Some(_)) => {
                Err("after counts from the last fault, and there is none: give it at".to_owned())
            }
            (None, None, None) => {
                Err("it never happens: give it one of at, when, after".to_owned())
            }
            _ => Err("two moments for one thing: give it one of at, when, after".to_owned()),
        }
    }

    /// Validates a request's node and numeric fields.
    pub(super) fn ask(&self, part: &AskPart) -> Result<(), String> {
        some("count", part.count)?;
        let bytes = part.prompt.unwrap_or(0) as u64;
        at_most("prompt", bytes, BYTES_MAX)?;
        at_most("count` times `prompt", part.count * bytes, BYTES_MAX)?;
        let turns = u64::from(part.turns);
        some("turns", turns)?;
        // Each turn resends the whole conversation.
        let all = part.count.saturating_mul(turns * turns);
        at_most("count` times `turns` times `turns", all, MANY)?;
        at_most("turn", part.turn.unwrap_or(0).into(), MANY)?;
        ensure(
            part.turn.is_none() || turns == 1 && part.text.is_some(),
            || "`turn` needs `text`, and cannot be combined with `turns`".to_owned(),
        )?;
        (part.only.iter().flatten()).try_for_each(|it| self.node(*it))?;
        self.node(part.node)
    }

    #[expect(clippy::too_many_lines, reason = "an arm for each fault")]
    pub(crate) fn fault(&self, fault: &Fault) -> Result<(), String> {
        limits(fault)?;
        match fault {
            Fault::Heal | Fault::LoseUpdates(_) | Fault::RelayGone(_) | Fault::NostrGone(_) => {
                Ok(())
            }
            Fault::User { node, does } => self
                .who(node)
                .and_then(|()| does.other().map_or(Ok(()), |it| self.node(it))),
            Fault::Remove { .. } if !self.mesh.steward => {
                Err("`remove` needs `steward = true` under [mesh]".to_owned())
            }
            Fault::Remove { node, keeps } => {
                keeps.iter().chain([node]).try_for_each(|it| self.who(it))
            }
            Fault::Kill(node)
            | Fault::Close(node)
            | Fault::Start(node)
            | Fault::Freeze(node)
            | Fault::Suspend(node)
            | Fault::Thaw(node)
            | Fault::Wedge(node)
            | Fault::Unwedge(node)
            | Fault::Unload(node)
            | Fault::Loading(node)
            | Fault::Revoke(node)
            | Fault::Drain(node)
            | Fault::Rebind(node)
            | Fault::RelayRefuses(node)
            | Fault::StaleMessages(node)
            | Fault::Forget(node)
            | Fault::Copy(node)
            | Fault::Ticket(node)
            | Fault::Rows { node, .. }
            | Fault::Restore(node)
            | Fault::Busy { node, .. }
            | Fault::Publish(Publish { node, .. })
            | Fault::Withdraw { node, .. }
            | Fault::ClockAhead { node, .. }
            | Fault::ClockBack { node, .. }
            | Fault::Drift { node, .. }
            | Fault::Disk { node, .. }
            | Fault::Engine { node, .. }
            | Fault::Share { node, .. }
            | Fault::Standby { node, .. }
            | Fault::Accepting { node, .. }
            | Fault::Pause(node)
            | Fault::Resume(node)
            | Fault::Limit { node, .. }
            | Fault::AtOnce { node, .. }
            | Fault::Wakeable { node, .. }
            | Fault::LocalSearch { node, .. }
            | Fault::LendMemory { node, .. }
            | Fault::Input { node, .. }
            | Fault::Download { node, .. }
            | Fault::ForgetDownload { node, .. }
            | Fault::Hub { node, .. }
            | Fault::WrongFile(node)
            | Fault::Process { node, .. }
            | Fault::PutModel { node, .. }
            | Fault::DeleteModel { node, .. }
            | Fault::LoadModel { node, .. }
            | Fault::UnloadModel { node, .. }
            | Fault::WantModel { node, .. }
            | Fault::Permit { node, .. }
            | Fault::Edit { node, .. } => self.who(node),
            Fault::Set { node, to } => self.who(node).and_then(|()| self.choice(to)),
            Fault::KillActor { node, actor } | Fault::Fill(Fill { node, actor, .. }) => {
                self.who(node).and_then(|()| self.actor(actor))
            }
            Fault::Fall(Fall { node, actor, .. }) => {
                let actor = actor.iter().try_for_each(|actor| self.actor(actor));
                self.who(node).and(actor)
            }
            Fault::Cut { between, and } | Fault::Reset { between, and } => {
                self.groups(between, and)
            }
            Fault::CutOneWay { from, to }
            | Fault::Clog { from, to, .. }
            | Fault::Path { from, to, .. } => self.groups(from, to),
            Fault::StopReading { node, from } | Fault::ReadAgain { node, from } => {
                self.pair(node, from)
            }
            Fault::Garbage(Bytes { from, to, .. })
            | Fault::Streams(Streams { from, to, .. })
            | Fault::Introduce { from, to }
            | Fault::Misbehave { from, to, .. }
            | Fault::FalseOffers { from, to, .. } => self.pair(from, to),
            Fault::Record { from, to, of, .. } => self.pair(from, to).and_then(|()| self.node(*of)),
            Fault::HangUp(of) | Fault::SlowReader { of, .. } | Fault::Tokens { of, .. } => {
                self.name(of)
            }
            Fault::Crowd { node, around, .. } => self.who(node).and_then(|()| self.node(*around)),
        }
    }

    /// Checks that recovery is possible in this scenario.
    pub(super) fn recovery(&self, part: &ExpectPart) -> Result<(), String> {
        ensure(part.always || part.that != Expectation::Admitted, || {
            "this holds all the time: add `always = true`".to_owned()
        })?;
        let Expectation::Recovers(nodes) = &part.that else {
            return Ok(());
        };
        let many = match nodes {
            Nodes::All => self.mesh.nodes,
            Nodes::Of(nodes) => BTreeSet::from_iter(nodes).len(),
        };
        let is_timed = |part: &ExpectPart| part.at.is_some() || part.after.is_some();
        let mut others = self.expect.iter().map(Spanned::get_ref);
        let comes_later = |other: &ExpectPart| !other.always && !is_timed(other);
        let is_last = !is_timed(part) || !others.any(comes_later);
        let decides = |fault: &Fault| {
            let is_known = matches!(
                fault,
                Fault::Unload(_) | Fault::Loading(_) | Fault::RelayRefuses(_)
            );
            is_known || matches!(fault, Fault::Accepting { .. } | Fault::Share { .. })
        };
        let mut faults = self.fault.iter().map(|fault| &fault.get_ref().what);
        for (holds, why) in [
            (many > 1, "two nodes or more recover together"),
            (!part.always, "the run ends with this: leave out `always`"),
            (
                is_last,
                "the run ends at this moment: give every other expectation one too",
            ),
            (
                !self.hosts,
                "real hosts do not show whether nodes recover: leave out `hosts`",
            ),
            (
                self.mesh.networks.is_empty(),
                "nodes recover in one network",
            ),
            (
                self.mesh.controllers.is_empty(),
                "nodes recover where the owner alone lets others in: leave out `controllers`",
            ),
            (
                !faults.any(decides),
                "no node recovers from what users want: unload, relay_refuses, accepting, share",
            ),
            (
                self.mesh.expires.is_empty(),
                "no node recovers from the end of its ticket",
            ),
        ] {
            ensure(holds, || why.to_owned())?;
        }
        Ok(())
    }

    pub(crate) fn expectation(&self, that: &Expectation) -> Result<(), String> {
        match that {
            Expectation::Admitted
            | Expectation::Connected
            | Expectation::Settles
            | Expectation::Drawn(_)
            | Expectation::Packets(_)
            | Expectation::Bytes(_)
            | Expectation::MostBytes(_)
            | Expectation::Active(Nodes::All)
            | Expectation::Recovers(Nodes::All)
            | Expectation::OneLink(Nodes::All)
            | Expectation::Agree(Nodes::All) => Ok(()),
            Expectation::Active(Nodes::Of(nodes))
            | Expectation::Recovers(Nodes::Of(nodes))
            | Expectation::OneLink(Nodes::Of(nodes))
            | Expectation::Agree(Nodes::Of(nodes)) => {
                nodes.iter().try_for_each(|node| self.node(*node))
            }
            Expectation::Answered(of)
            | Expectation::EndsCleanly(of)
            | Expectation::Providers(CountOf { of, .. })
            | Expectation::Moved(CountOf { of, .. })
            | Expectation::Failed(FailedWith { of, .. })
            | Expectation::Unread { of, .. }
            | Expectation::Pause(AtMost { of, .. })
            | Expectation::Gap(AtMost { of, .. })
            | Expectation::First(AtMost { of, .. })
            | Expectation::Took(AtMost { of, .. }) => self.name(of),
            Expectation::ServedBy { of, node } | Expectation::Serves(Serves { of, node, .. }) => {
                self.name(of).and_then(|()| self.who(node))
            }
            Expectation::Path { from, to, .. } | Expectation::DialFailed { from, to, .. } => {
                self.both(*from, *to)
            }
            Expectation::Unreached { node, of, .. }
            | Expectation::Version { node, of, .. }
            | Expectation::Ended(EndedWith { node, with: of, .. }) => self.both(*node, *of),
            Expectation::Apart { between, and } | Expectation::Silent { between, and } => {
                self.groups(between, and)
            }
            Expectation::Jobs(NumberAt { node, .. })
            | Expectation::Waiting(NumberAt { node, .. })
            | Expectation::Unsent(NumberAt { node, .. })
            | Expectation::FromHub(NumberAt { node, .. })
            | Expectation::Lent(NumberAt { node, .. })
            | Expectation::Stages(NumberAt { node, .. })
            | Expectation::Installed(NumberAt { node, .. })
            | Expectation::ReleaseRequests(NumberAt { node, .. })
            | Expectation::Queued(NumberAt { node, .. })
            | Expectation::Dials(NumberAt { node, .. })
            | Expectation::Records(NumberAt { node, .. })
            | Expectation::Sessions(NumberAt { node, .. })
            | Expectation::RecordFigure(FigureAt { node, .. })
            | Expectation::Refusals(Refusals { node, .. })
            | Expectation::Models { node, .. }
            | Expectation::InMemory { node, .. }
            | Expectation::Chats { node, .. }
            | Expectation::Received { node, .. }
            | Expectation::Library { node, .. }
            | Expectation::Downloaded { node, .. }
            | Expectation::Durable(node)
            | Expectation::Permission { node, .. }
            | Expectation::Prompt { node, .. }
            | Expectation::Told(Told { node, .. }) => self.who(node),
            Expectation::Alive { node, actor } | Expectation::Parked { node, actor } => {
                self.who(node).and_then(|()| self.actor(actor))
            }
            Expectation::Record(it) => self.who(&it.node).and_then(|()| self.node(it.of)),
        }
    }
}

/// Rejects fault parameters that could make a run take hours or exhaust memory.
fn limits(fault: &Fault) -> Result<(), String> {
    if let Fault::Publish(Publish { ids, bytes, .. }) = fault {
        at_most("ids", *ids, MANY)?;
        at_most("bytes", *bytes as u64, BYTES_MAX)?;
        at_most("ids` times `bytes", *ids * *bytes as u64, BYTES_MAX)
    } else if let Fault::Withdraw { ids, .. } = fault {
        at_most("ids", *ids, MANY)
    } else if let Fault::Crowd { ids, .. } = fault {
        at_most("ids", *ids as u64, MANY)
    } else if let Fault::Streams(Streams { count, .. }) | Fault::FalseOffers { count, .. } = fault {
        at_most("count", *count, MANY)
    } else if let Fault::Busy { late, .. } = fault {
        ensure(*late <= ROUND_MAX, || {
            "a busy node is ten seconds late at most".to_owned()
        })
    } else if let Fault::Clog { lasts, .. } = fault {
        ensure(*lasts <= CLOG_MAX, || {
            "packets wait for an hour at most".to_owned()
        })
    } else {
        Ok(())
    }
}

/// Checks that a count is between 1 and `MANY`.
pub(super) fn some(key: &str, number: u64) -> Result<(), String> {
    ensure(number > 0, || format!("`{key}` is 1 at least"))?;
    at_most(key, number, MANY)
}

fn at_most(key: &str, number: u64, most: u64) -> Result<(), String> {
    ensure(number <= most, || format!("`{key}` is {most} at most"))
}
