//! Episodes: the events of a calm seed between two quiescent states.

mod answers;
mod commands;
mod faults;
mod members;

use super::calm::Theme;
use super::plan::{index, of, one_of};
use super::stage::Stage;
use crate::apps::Action;
use crate::builder::section;
use crate::mesh::settings::Choice;
use crate::scenario::file::fault::Fault;
use crate::scenario::values::Who;
use crate::{DiskFault, EngineFault, secs};
use kernel::Entropy;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Episode {
    /// Every node sends requests for random models.
    #[default]
    Probe,
    /// Users exercise every feature, without faults.
    Commands,
    /// An actor or driver crashes just before or during requests.
    Crash,
    /// Several actors crash on each node. Half of the time, all features are then probed.
    Crashes,
    /// A provider fails as a request arrives.
    BadStart,
    SlowClient,
    /// A long request runs through several crashes, or competes with requests for other models.
    Marathon,
    /// All nodes send requests at once, and a provider is disrupted while jobs are queued.
    Rush,
    /// A provider fails mid-response.
    Failover,
    /// A provider's owner pauses it mid-response.
    Handover,
    /// Clients disconnect during long responses.
    HangUp,
    /// Settings change, sometimes followed immediately by a fault.
    Setting,
    /// A network-wide limit allows one more request, whose provider then dies.
    LastAnswer,
    /// A node goes down or comes back up.
    Power,
    Cut,
    /// Brings all nodes up and heals all partitions.
    Repair,
    /// Like `Repair`, but also reverts settings that disable features.
    Reopen,
    /// A provider sleeps and a request wakes it, sometimes repeatedly.
    Sleep,
    /// A member requests a model whose providers it cannot reach.
    Stranger,
    Record,
    Removal,
    /// A linked computer is reinvited, immediately deletes a chat and is relinked.
    Rejoin,
    /// Addresses change.
    Move,
    Library,
    Download,
    /// A helper stops lending memory and then resumes, or a group changes.
    Loan,
    Chat,
    File,
    /// Nothing happens for a minute.
    Silence,
}

use Episode as E;

pub(super) const THEMES: [(Theme, &[Episode]); 11] = [
    (Theme::Queues, &[E::Rush, E::Rush, E::HangUp, E::Repair]),
    (
        Theme::Answers,
        &[
            E::SlowClient,
            E::Marathon,
            E::BadStart,
            E::Failover,
            E::Handover,
            E::Failover,
            E::HangUp,
            E::Power,
            E::Cut,
            E::Repair,
        ],
    ),
    (
        Theme::Lending,
        &[
            E::Setting,
            E::Setting,
            E::Setting,
            E::LastAnswer,
            E::Probe,
            E::HangUp,
        ],
    ),
    (
        Theme::Waking,
        &[
            E::Sleep,
            E::Sleep,
            E::Stranger,
            E::Failover,
            E::Setting,
            E::Repair,
        ],
    ),
    (
        Theme::Conversations,
        &[
            E::Failover,
            E::Handover,
            E::Handover,
            E::HangUp,
            E::Setting,
            E::Repair,
        ],
    ),
    (
        Theme::Records,
        &[
            E::Record,
            E::Record,
            E::Setting,
            E::Power,
            E::Cut,
            E::Repair,
        ],
    ),
    (
        Theme::Members,
        &[E::Removal, E::Power, E::Repair, E::Repair, E::Silence],
    ),
    (
        Theme::Addresses,
        &[E::Move, E::Move, E::Setting, E::Power, E::Repair],
    ),
    (
        Theme::Models,
        &[
            E::BadStart,
            E::BadStart,
            E::Library,
            E::Library,
            E::Setting,
            E::Marathon,
            E::Download,
            E::Probe,
            E::HangUp,
        ],
    ),
    (
        Theme::Split,
        &[
            E::Loan,
            E::Setting,
            E::Setting,
            E::Probe,
            E::Power,
            E::Removal,
            E::Failover,
        ],
    ),
    (
        Theme::Apps,
        &[
            E::Rejoin,
            E::Chat,
            E::Chat,
            E::File,
            E::File,
            E::Setting,
            E::Power,
            E::Repair,
        ],
    ),
];

/// The episode that exercises a theme, if a request or single command is not enough.
pub(super) const fn probe_of(theme: Theme) -> Option<Episode> {
    match theme {
        Theme::Queues => Some(E::Rush),
        Theme::Answers => Some(E::Failover),
        Theme::Lending => Some(E::LastAnswer),
        Theme::Waking => Some(E::Sleep),
        Theme::Conversations => Some(E::Handover),
        Theme::Members => Some(E::Removal),
        Theme::Addresses => Some(E::Move),
        Theme::Split => Some(E::Loan),
        Theme::Records | Theme::Models | Theme::Apps => None,
    }
}

/// Model files and their sizes in GiB. They do not all fit in memory at once.
pub(super) const FILES: [(&str, u64); 3] = [("small", 0), ("medium", 1), ("large", 1)];

pub(super) struct Episodes {
    draw: Entropy,
    /// Counter that makes messages and files unique.
    count: u64,
    /// The number of provider suspends so far.
    sleeps: u64,
    /// The settings most relevant to the themes.
    settings: Vec<u64>,
    /// Whether to suppress faults during commands.
    pub(super) is_probing: bool,
}

impl Episodes {
    pub(super) fn new(seed: u64, themes: &[Theme]) -> Self {
        Self {
            draw: section(seed, "episodes"),
            count: 0,
            sleeps: 0,
            is_probing: false,
            settings: (themes.iter().flat_map(|it| super::settings::of_theme(*it)))
                .copied()
                .collect(),
        }
    }

    /// Performs the user setup for a theme.
    pub(super) fn prepare(&mut self, stage: &mut Stage<'_>, theme: Theme) {
        let plan = &stage.run.mesh.world.plan;
        let (scheduled, apps) = (plan.scheduled.clone(), plan.apps.disks.len());
        let is_grouped = plan.splits.values().any(|it| it.with.is_empty());
        for at in 0..stage.plan.nodes {
            let (node, draw, mesh) = (Who::Node(at), &mut self.draw, &stage.run.mesh);
            let faults = match theme {
                Theme::Waking if stage.plan.engines.contains(&at) => {
                    let to = Choice::WhenIdle(of(draw, 500));
                    vec![
                        Fault::Wakeable {
                            node: node.clone(),
                            on: true,
                        },
                        Fault::Set { node, to },
                    ]
                }
                Theme::Conversations => {
                    let is = if of(draw, 300) {
                        EngineFault::OtherCache
                    } else {
                        EngineFault::None
                    };
                    let engine = Fault::Engine {
                        node: node.clone(),
                        is,
                    };
                    vec![
                        engine,
                        Fault::Standby {
                            node,
                            on: of(draw, 300),
                        },
                    ]
                }
                Theme::Split if mesh.has_group(at) => vec![super::settings::first_group(mesh, at)],
                Theme::Split if is_grouped || mesh.is_chosen_helper(at) => {
                    vec![Fault::LendMemory { node, gib: 6 }]
                }
                Theme::Models if scheduled.contains(&at) => fill_library(at),
                Theme::Apps if (1..apps).contains(&at) => {
                    stage.wait(secs(2));
                    vec![Fault::User {
                        node: Who::Node(0),
                        does: Action::Link(at),
                    }]
                }
                Theme::Answers
                | Theme::Queues
                | Theme::Lending
                | Theme::Waking
                | Theme::Records
                | Theme::Members
                | Theme::Addresses
                | Theme::Models
                | Theme::Split
                | Theme::Apps => Vec::new(),
            };
            for fault in faults {
                stage.act(fault);
            }
        }
        stage.wait(secs(2));
    }

    /// Runs an episode and lets the mesh settle. Returns whether all checks passed.
    pub(super) fn play(&mut self, stage: &mut Stage<'_>, kind: Episode) -> bool {
        let running = stage.run.mesh.running();
        let at = one_of(&mut self.draw, &running);
        let may_fail = matches!(kind, E::Record | E::Chat) && !running.is_empty();
        let is_full = may_fail && of(&mut self.draw, 200);
        let disk = |is| Fault::Disk {
            node: Who::Node(at),
            is,
        };
        if is_full {
            stage.act(disk(DiskFault::Full));
        }
        match kind {
            _ if running.is_empty() => repair(stage),
            E::Probe => return self.probe(stage),
            E::Crash => self.crash_with_answers(stage, at),
            E::Commands => self.commands(stage),
            E::Crashes => {
                self.crash_many(stage);
                if of(&mut self.draw, 500) {
                    return stage.settle() && self.probe(stage) && self.play(stage, E::Commands);
                }
            }
            E::SlowClient => self.slow_client(stage, at),
            E::Rush => self.rush(stage),
            E::Marathon => self.marathon(stage, at),
            E::BadStart => self.bad_start(stage, at),
            E::Failover | E::Handover => self.failover(stage, at, kind),
            E::Rejoin => return self.rejoin(stage),
            E::HangUp => self.hang_up(stage, at),
            E::Setting => self.settings(stage, at),
            E::LastAnswer => return self.last_answer(stage),
            E::Power => self.power(stage),
            E::Cut => {
                let other = Who::Node(index(&mut self.draw, stage.plan.nodes));
                stage.act(cut(Who::Node(at), other));
            }
            E::Repair => repair(stage),
            E::Reopen => return reopen(stage),
            E::Sleep => return self.sleep(stage),
            E::Stranger => return self.stranger(stage, at),
            E::Record => self.record(stage, at),
            E::Removal => return self.removal(stage),
            E::Move => return self.moves(stage, at),
            E::Library | E::Download => self.models(stage, kind),
            E::Loan => return self.loan(stage),
            E::Chat | E::File => self.apps(stage, kind),
            E::Silence => stage.wait(secs(70)),
        }
        if is_full {
            stage.wait(secs(2));
            stage.act(disk(DiskFault::None));
        }
        stage.settle()
    }
}

fn fill_library(at: usize) -> Vec<Fault> {
    let files = FILES
        .into_iter()
        .zip(1..)
        .flat_map(|((name, gib), weights)| {
            let (node, path, model) = (Who::Node(at), format!("/models/{name}"), name.to_owned());
            [
                Fault::PutModel {
                    node: node.clone(),
                    path,
                    weights,
                    gib,
                },
                Fault::LoadModel { node, model },
            ]
        });
    files.collect()
}

fn cut(one: Who, two: Who) -> Fault {
    Fault::Cut {
        between: vec![one],
        and: vec![two],
    }
}

fn repair(stage: &mut Stage<'_>) {
    stage.act(Fault::Heal);
    for at in 0..stage.plan.nodes {
        if !stage.run.mesh.is_up(at) {
            stage.act(Fault::Start(Who::Node(at)));
        } else if stage.run.mesh.is_frozen(at) {
            stage.act(Fault::Thaw(Who::Node(at)));
        }
    }
}

fn reopen(stage: &mut Stage<'_>) -> bool {
    repair(stage);
    stage.wait(secs(1));
    for at in stage.run.mesh.running() {
        for fault in super::settings::reopening(&stage.run.mesh, at) {
            stage.act(fault);
        }
    }
    stage.settle()
}
