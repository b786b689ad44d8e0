//! One person's chats and files on up to three computers, in some seeds.

use super::plan::{Plan, index, of, one_of};
use super::stage::Stage;
use crate::apps::Action;
use crate::apps::chat_disk::FolderChange;
use crate::builder::section;
use crate::scenario::file::fault::{Actor, Fall, Fault};
use crate::scenario::values::Who;
use crate::secs;
use kernel::Entropy;

/// Few, so that most actions meet a chat that exists.
const CHATS: u64 = 3;

pub(super) struct Users {
    draw: Entropy,
    pub(super) nodes: Vec<usize>,
    /// Makes each message and each file unique.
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
            stage.wait(secs(2));
        }
    }

    pub(super) fn strike(&mut self, stage: &mut Stage<'_>) {
        for _ in 0..self.nodes.len() {
            stage.act(self.fault());
        }
    }

    fn fault(&mut self) -> Fault {
        self.count += 1;
        let (draw, text) = (&mut self.draw, format!("n{}", self.count));
        let [node, other] = [(); 2].map(|()| index(draw, self.nodes.len()));
        let (node, chat) = (Who::Node(node), draw.below(CHATS));
        let does = match draw.below(19) {
            0..=6 => Action::Say { chat, text },
            7 if of(draw, 250) => Action::Delete(chat),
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
