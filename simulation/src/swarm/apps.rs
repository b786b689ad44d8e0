//! Workload for some seeds: one user's chats, files and grants on up to three computers.

use super::plan::{Plan, index, of, one_of};
use super::stage::Stage;
use crate::apps::Action;
use crate::apps::chat_disk::FolderChange;
use crate::builder::section;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use crate::{DiskFault, secs};
use kernel::Entropy;

/// Kept small so that most actions hit an existing chat.
const CHATS: u64 = 3;

pub(super) struct Users {
    draw: Entropy,
    pub(super) nodes: Vec<usize>,
    /// Counter that makes messages and files unique.
    count: u64,
}

impl Users {
    pub(super) fn new(plan: &Plan) -> Self {
        let mut draw = section(plan.seed, "apps");
        let count = one_of(&mut draw, &[0, 0, 0, 0, 2, 3]);
        Self {
            draw,
            nodes: (0..plan.nodes.min(count)).collect(),
            count: 0,
        }
    }

    pub(super) fn begin(&self, stage: &mut Stage<'_>) {
        for other in self.nodes.iter().skip(1) {
            stage.act(Fault::User {
                node: Who::Node(0),
                does: Action::Link(*other),
            });
            for node in 0..*other {
                stage.act(Fault::User {
                    node: Who::Node(node),
                    does: Action::Grant(*other),
                });
            }
            stage.wait(secs(2));
        }
    }

    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        for _ in 0..self.nodes.len() {
            stage.act(self.fault());
        }
        // A member that has lost its peers needs the owner to rediscover them.
        if self.nodes.len() > 1 && stage.plan.core.contains(&0) && of(&mut self.draw, 200) {
            self.strike_home(stage);
        }
    }

    /// Backs up or restores a member's whole folder, or removes and reinvites the member.
    fn strike_home(&mut self, stage: &mut Stage<'_>) {
        let at = 1 + index(&mut self.draw, self.nodes.len() - 1);
        let node = || Who::Node(at);
        let while_off = match self.draw.below(5) {
            0 | 1 => {
                stage.act(Fault::Copy(node()));
                return;
            }
            2 if !stage.plan.one_ticket && stage.act(Fault::Revoke(node())) => {
                stage.wait(secs(2));
                vec![Fault::Forget(node()), Fault::Copy(node())]
            }
            _ => vec![Fault::Restore(node())],
        };
        for fault in [
            vec![Fault::Kill(node())],
            while_off,
            vec![Fault::Start(node())],
        ]
        .concat()
        {
            stage.act(fault);
        }
    }

    fn fault(&mut self) -> Fault {
        self.count += 1;
        let (draw, text) = (&mut self.draw, format!("n{}", self.count));
        let [node, other] = [(); 2].map(|()| index(draw, self.nodes.len()));
        let (node, chat) = (Who::Node(node), draw.below(CHATS));
        let does = match draw.below(23) {
            0..=5 => Action::Say { chat, text },
            6 => Action::Edit { chat, text },
            7 if of(draw, 700) => Action::Delete(chat),
            7..=9 => Action::Pull(chat),
            10 => Action::Copies(of(draw, 500)),
            11 | 12 => Action::Send {
                to: other,
                name: text,
            },
            13 | 14 => Action::Accept,
            15 => Action::Folder(FolderChange::BackUp),
            16 => Action::Folder(FolderChange::Restore),
            17 => Action::Folder(FolderChange::Lose(chat)),
            18 if of(draw, 500) => Action::Folder(FolderChange::Empty(chat)),
            18 => Action::Folder(FolderChange::Cut(chat)),
            19 => {
                return Fault::Disk {
                    node,
                    is: one_of(draw, &[DiskFault::Full, DiskFault::None, DiskFault::None]),
                };
            }
            20 => Action::Link(other),
            21 => {
                return Fault::KillActor {
                    node,
                    actor: if of(draw, 500) {
                        Actor::Access
                    } else {
                        Actor::AccessStore
                    },
                };
            }
            _ => {
                let actor = Some(Actor::App(one_of(draw, &["chats", "transfers"]).to_owned()));
                return Fault::Fall(Fall {
                    node,
                    actor,
                    effects: draw.below(20),
                });
            }
        };
        Fault::User { node, does }
    }
}
