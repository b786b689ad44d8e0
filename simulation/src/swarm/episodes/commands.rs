//! Episodes of user commands, which a fault may interrupt.

use super::{Episode, Episodes, FILES};
use crate::apps::Action;
use crate::drivers::fetcher::HubIs;
use crate::drivers::processes::Health;
use crate::event::NodeIndex;
use crate::mesh::settings::Choice;
use crate::scenario::file::fault::{Fault, Publish};
use crate::scenario::values::Who;
use crate::swarm::plan::{of, one_of};
use crate::swarm::settings;
use crate::swarm::stage::Stage;
use crate::{About, DiskFault, Mode, secs};
use messages::{Accepting, Micros};

impl Episodes {
    /// Exercises every feature, since state lost in a crash may only show up on use.
    pub(super) fn commands(&mut self, stage: &mut Stage<'_>) {
        let was_probing = std::mem::replace(&mut self.is_probing, true);
        for at in stage.run.mesh.running() {
            stage.act(Fault::Ticket(Who::Node(at)));
            for kind in settings::PROBES {
                stage.act(settings::draw(&stage.run.mesh, &mut self.draw, at, kind));
            }
            self.record(stage, at);
        }
        self.apps(stage, Episode::Chat);
        self.apps(stage, Episode::File);
        self.models(stage, Episode::Library);
        self.models(stage, Episode::Download);
        self.is_probing = was_probing;
    }

    /// Changes several of a node's settings, each once or twice.
    pub(super) fn settings(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        let disk = |is| Fault::Disk {
            node: Who::Node(at),
            is,
        };
        let is_full = of(&mut self.draw, 250);
        if is_full {
            stage.act(disk(DiskFault::Full));
        }
        for _ in 0..=self.draw.below(8) {
            let kind = match of(&mut self.draw, 400) {
                true => one_of(&mut self.draw, &self.settings),
                false => self.draw.below(settings::KINDS),
            };
            for _ in 0..=self.draw.below(2) {
                stage.wait(Micros(1 + self.draw.below(3_000)));
                stage.act(settings::draw(&stage.run.mesh, &mut self.draw, at, kind));
            }
        }
        if of(&mut self.draw, 300) {
            stage.act(Fault::Ticket(Who::Node(at)));
        }
        self.interrupt(stage, at);
        if is_full {
            stage.wait(secs(self.draw.below(8)).max(Micros(1)));
            stage.act(disk(DiskFault::None));
        }
    }

    pub(super) fn loan(&mut self, stage: &mut Stage<'_>) -> bool {
        let (mesh, all) = (&stage.run.mesh, 0..stage.plan.nodes);
        let helpers = Vec::from_iter(all.clone().filter(|it| mesh.is_chosen_helper(*it)));
        if let Some(owner) = all.clone().find(|it| mesh.has_group(*it))
            && (helpers.is_empty() || of(&mut self.draw, 600))
        {
            let group = all.filter(|it| *it != owner && of(&mut self.draw, 500));
            let (node, to) = (Who::Node(owner), Choice::Group(group.collect()));
            stage.act(Fault::Set { node, to });
            self.interrupt(stage, owner);
            return stage.settle() && super::reopen(stage);
        }
        let at = one_of(&mut self.draw, &helpers);
        let (node, is) = (Who::Node(at), Accepting::Busy);
        stage.act(match self.draw.below(4) {
            0 => Fault::Pause(node),
            1 => Fault::Accepting { node, is },
            more => Fault::LendMemory {
                node,
                gib: more - 2,
            },
        });
        self.interrupt(stage, at);
        stage.settle() && super::reopen(stage)
    }

    pub(super) fn record(&mut self, stage: &mut Stage<'_>, at: NodeIndex) {
        for _ in 0..=self.draw.below(3) {
            self.count += 1;
            let (draw, node, value) = (&mut self.draw, Who::Node(at), self.count.to_string());
            let about = if of(draw, 500) {
                About::Session
            } else {
                About::Prompt
            };
            stage.act(match draw.below(6) {
                0 => Fault::Withdraw {
                    node,
                    about,
                    ids: 2,
                },
                1 => {
                    let mode = if of(draw, 500) {
                        Mode::Denied
                    } else {
                        Mode::AcceptAll
                    };
                    Fault::Permit {
                        node,
                        tool: "shell".to_owned(),
                        mode,
                    }
                }
                2 | 3 => Fault::Edit {
                    node,
                    prompt: "tone".to_owned(),
                    says: value,
                },
                _ => {
                    let (ids, first) = (one_of(draw, &[1, 1, 40]), draw.below(3));
                    Fault::Publish(Publish {
                        node,
                        about,
                        ids,
                        first,
                        value,
                        bytes: 0,
                    })
                }
            });
        }
        self.interrupt(stage, at);
    }

    pub(super) fn models(&mut self, stage: &mut Stage<'_>, kind: Episode) {
        let mesh = &stage.run.mesh;
        let Some(&at) = mesh.world.plan.scheduled.iter().find(|it| mesh.runs(**it)) else {
            return;
        };
        for _ in 0..=self.draw.below(2) {
            let (draw, node) = (&mut self.draw, Who::Node(at));
            let model = one_of(draw, &FILES).0.to_owned();
            stage.act(match draw.below(6) {
                _ if kind == Episode::Download => {
                    let model = one_of(draw, &["org/scripted", "org/other"]).to_owned();
                    Fault::Download { node, model }
                }
                0..3 => Fault::LoadModel { node, model },
                3 | 4 => Fault::UnloadModel { node, model },
                _ => Fault::Process {
                    node,
                    model: None,
                    is: one_of(draw, &[Health::Killed, Health::Frozen]),
                },
            });
        }
        if stage
            .run
            .mesh
            .processes(at)
            .any(|it| it.health == Health::Frozen)
        {
            // Keep sending requests to the frozen model.
            let model = stage
                .run
                .mesh
                .processes(at)
                .next()
                .map(|it| it.name.clone());
            // Advance the clock: at equal times, a scenario replays requests before faults.
            stage.wait(Micros(1));
            for model in model.iter().cycle().take(5) {
                self.ask(stage, at, model, secs(1));
                stage.wait(secs(9));
            }
        } else if kind == Episode::Download && !self.is_probing && of(&mut self.draw, 300) {
            // The node reboots before its internet connection is restored.
            let hub = |is| Fault::Hub {
                node: Who::Node(at),
                is,
            };
            stage.wait(secs(1));
            stage.act(hub(HubIs::Gone));
            self.reboot(stage, at);
            stage.wait(secs(5));
            stage.act(hub(HubIs::Well));
        } else {
            self.interrupt(stage, at);
        }
    }

    pub(super) fn apps(&mut self, stage: &mut Stage<'_>, kind: Episode) {
        let mut users = stage.run.mesh.running();
        users.retain(|it| stage.run.mesh.world.plan.apps.disks.contains_key(it));
        self.count += 1;
        let (draw, text) = (&mut self.draw, format!("n{}", self.count));
        let (at, to, chat) = (one_of(draw, &users), one_of(draw, &users), draw.below(3));
        let does = match draw.below(11) {
            _ if users.is_empty() || kind == Episode::File && at == to => return,
            _ if kind == Episode::File => Action::Send { to, name: text },
            0..5 => Action::Say { chat, text },
            5 => Action::Edit { chat, text },
            6 => Action::Delete(chat),
            7 | 8 => Action::Pull(chat),
            9 if at != to => Action::Grant(to),
            _ => Action::Copies(of(draw, 500)),
        };
        stage.act(Fault::User {
            node: Who::Node(at),
            does,
        });
        if kind == Episode::File && of(&mut self.draw, 600) {
            stage.wait(secs(1));
            stage.act(Fault::User {
                node: Who::Node(to),
                does: Action::Accept,
            });
        }
        let victim = one_of(&mut self.draw, &[at, to]);
        self.interrupt(stage, victim);
    }
}
