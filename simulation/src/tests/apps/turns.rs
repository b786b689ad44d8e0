//! A chat's turn on node 0, whose model runs on nodes 1 and 2.

use super::fact;
use crate::tests::met;
use crate::{Mesh, millis, secs};
use actor::{Actor, Chat, Context, ModelError, Name, Outcome, Registration, Sender};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use turns::{Ending, Message, Order, Report, Rule, STEPS_MAX, Skipped, TURNS, Turns, Work};

const TURN: u64 = 7;
const TWIN: Name<Twin> = Name::new("chats.turns.driver");

/// What the model and the tools do.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Script {
    /// Rounds of two calls each.
    rounds: u32,
    rule: Rule,
    is_own: bool,
    run_ms: u64,
    /// So many prompts are too long.
    refusals: u32,
}

const SCRIPT: Script = Script {
    rounds: 2,
    rule: Rule::Run,
    is_own: true,
    run_ms: 100,
    refusals: 0,
};

/// What outlasts a crash.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Disk {
    has_question: bool,
    /// Calls are a round, and a place in it.
    recorded: Vec<(u32, u32)>,
    ran: Vec<(u32, u32)>,
    skipped: Vec<Skipped>,
    endings: Vec<Ending>,
}

/// The simulated driver.
#[derive(Serialize, Deserialize)]
struct Twin {
    script: Script,
    disk: Disk,
    round: u32,
    proposed: Option<u32>,
    /// So many ends and recoveries fail.
    full_for: u32,
}

impl Twin {
    fn report(ctx: &mut Context<Self>, step: u32, report: Report) -> Outcome {
        Ok(ctx.tell(TURNS.at(ctx.node()), &Message::Report(TURN, step, report))?)
    }

    fn store(&mut self, ending: Ending) -> bool {
        let has_room = self.full_for == 0;
        self.full_for = self.full_for.saturating_sub(1);
        if has_room && self.disk.has_question && self.disk.endings.is_empty() {
            self.disk.endings.push(ending);
        }
        has_room
    }

    fn work(&mut self, ctx: &mut Context<Self>, step: u32, work: Work) -> Outcome {
        let mut report = Report::Done;
        self.proposed = None;
        match work {
            Work::Open => self.disk.has_question = true,
            Work::Ask if self.script.refusals > 0 => {
                self.script.refusals -= 1;
                report = Report::TooLong;
            }
            Work::Ask => {
                assert!(self.disk.has_question);
                let chat = Chat::new("scripted").user("Hello").max_tokens(10);
                return Ok(ctx.chat(chat, Duration::from_secs(60), step)?);
            }
            Work::Check(_) => report = Report::Checked(self.script.rule),
            Work::Propose(_) => {
                self.proposed = Some(step);
                return Ok(());
            }
            Work::Record(call) => self.disk.recorded.push((self.round, call)),
            Work::Run(call) => {
                self.disk.ran.push((self.round, call));
                return Ok(ctx.after(Duration::from_millis(self.script.run_ms), step)?);
            }
            Work::Skip(_, why) => self.disk.skipped.push(why),
            Work::End(ending) if self.store(ending) => {}
            Work::End(_) => report = Report::Failed,
        }
        Self::report(ctx, step, report)
    }
}

impl Actor for Twin {
    type Message = Order;
    type Reply = ();
    type Tag = u32;

    fn start(&mut self, ctx: &mut Context<Self>) -> Outcome {
        self.disk = ctx.load("disk")?.unwrap_or_default();
        Ok(())
    }

    fn handle(&mut self, ctx: &mut Context<Self>, _: Sender<()>, order: Order) -> Outcome {
        match order {
            Order::Work(_, step, work) => self.work(ctx, step, work)?,
            Order::Save => return Ok(()),
            Order::Reset | Order::Recover => {
                let is_done = !self.disk.has_question || self.store(Ending::Interrupted);
                ctx.tell(TURNS.at(ctx.node()), &Message::Recovered(is_done))?;
            }
        }
        Ok(ctx.save("disk", &self.disk)?)
    }

    fn on_timer(&mut self, ctx: &mut Context<Self>, step: u32) -> Outcome {
        Self::report(ctx, step, Report::Done)
    }

    fn on_answer(
        &mut self,
        ctx: &mut Context<Self>,
        step: u32,
        answer: Result<String, ModelError>,
    ) -> Outcome {
        self.round += 1;
        let calls = if self.round > self.script.rounds {
            0
        } else {
            2
        };
        let answered = Report::Answered {
            calls,
            is_own: self.script.is_own,
        };
        Self::report(ctx, step, answer.map_or(Report::Failed, |_| answered))
    }
}

fn begun(seed: u64, script: Script, full_for: u32) -> Mesh {
    let twin = move || Twin {
        script,
        disk: Disk::default(),
        round: 0,
        proposed: None,
        full_for,
    };
    let builder = Mesh::seed(seed).nodes(3).engines(&[1, 2]);
    let mut mesh = met(builder
        .actor([0], Turns::registration())
        .actor([0], Registration::new(TWIN, twin)));
    tell(&mut mesh, Message::Begin(TURN));
    mesh
}

fn tell(mesh: &mut Mesh, message: Message) {
    mesh.tell_actor(0, TURNS, &message).unwrap();
}

/// The disk after the turn. It has one ending, and each call was recorded before its only run.
fn ended(mesh: &mut Mesh, within_secs: u64) -> Disk {
    let has_ended = |it: &Mesh| {
        it.actor(0, TWIN)
            .is_some_and(|it| !it.disk.endings.is_empty())
    };
    assert!(mesh.run_until(secs(within_secs), has_ended));
    mesh.run_for(secs(3));
    let disk = mesh.actor(0, TWIN).unwrap().disk.clone();
    assert_eq!((fact(mesh, 0, TURNS, "turns"), disk.endings.len()), (0, 1));
    assert!(
        disk.recorded.starts_with(&disk.ran) && disk.ran.is_sorted_by(|a, b| a < b),
        "{disk:?}"
    );
    disk
}

fn proposed(mesh: &mut Mesh) -> u32 {
    mesh.run_for(millis(50));
    assert!(mesh.run_until(secs(5), |it| it.actor(0, TWIN).unwrap().proposed.is_some()));
    mesh.actor(0, TWIN).unwrap().proposed.unwrap()
}

#[test]
fn no_call_runs_twice_whatever_crashes_or_fails_over() {
    for (seed, moment) in (0..).zip((30..1_100).step_by(70)) {
        for fault in ["actor", "driver", "node", "provider", "stop"] {
            let mut mesh = begun(seed, SCRIPT, 0);
            mesh.run_for(millis(moment));
            let expected = match fault {
                "actor" => mesh.crash_actor(0, TURNS).then_some(Ending::Interrupted),
                "driver" => mesh.crash_actor(0, TWIN).then_some(Ending::Interrupted),
                "node" => {
                    mesh.kill(0);
                    mesh.start(0);
                    Some(Ending::Interrupted)
                }
                "provider" => {
                    mesh.kill(1 + seed as usize % 2);
                    None
                }
                _ => {
                    tell(&mut mesh, Message::Stop(TURN));
                    Some(Ending::Stopped)
                }
            };
            let disk = ended(&mut mesh, 60);
            let is_whole = disk.endings == [Ending::Complete] && disk.ran.len() == 4;
            assert!(
                is_whole || expected == Some(disk.endings[0]),
                "{fault} at {moment}: {disk:?}"
            );
        }
    }
}

#[test]
fn a_call_waits_for_its_own_approval_unless_a_rule_covers_it_and_own_computers_wrote_it() {
    for (rule, is_own) in [(Rule::Ask, true), (Rule::Run, false)] {
        let mut mesh = begun(
            1,
            Script {
                rounds: 1,
                rule,
                is_own,
                ..SCRIPT
            },
            0,
        );
        let first = proposed(&mut mesh);
        tell(&mut mesh, Message::Approval(TURN, first, true));
        let second = proposed(&mut mesh);
        // A second click, or a second tab.
        tell(&mut mesh, Message::Approval(TURN, first, true));
        assert_eq!(proposed(&mut mesh), second);
        tell(&mut mesh, Message::Approval(TURN, second, false));
        let disk = ended(&mut mesh, 10);
        assert_eq!(
            (disk.ran, disk.skipped),
            (vec![(1, 0)], vec![Skipped::Declined])
        );
    }
}

#[test]
fn steps_and_waits_are_bounded() {
    let most = 2 * STEPS_MAX as usize;
    let too_long = |refusals| Script { refusals, ..SCRIPT };
    for (script, within, ending, ran, skipped) in [
        (
            Script {
                rounds: 99,
                ..SCRIPT
            },
            60,
            Ending::Limit,
            most,
            &[][..],
        ),
        (
            Script {
                rounds: 1,
                rule: Rule::Refuse,
                ..SCRIPT
            },
            5,
            Ending::Complete,
            0,
            &[Skipped::Refused; 2],
        ),
        (
            Script {
                rounds: 1,
                run_ms: 400_000,
                ..SCRIPT
            },
            610,
            Ending::Complete,
            2,
            &[Skipped::TimedOut; 2],
        ),
        (
            Script {
                rule: Rule::Ask,
                ..SCRIPT
            },
            3_610,
            Ending::Unapproved,
            0,
            &[],
        ),
        (too_long(4), 5, Ending::Complete, 4, &[]),
        (too_long(5), 5, Ending::Failed, 0, &[]),
    ] {
        let disk = ended(&mut begun(2, script, 0), within);
        assert_eq!(
            (disk.endings[0], disk.ran.len(), &disk.skipped[..]),
            (ending, ran, skipped)
        );
    }
}

#[test]
fn an_answer_that_could_not_be_stored_is_tried_again() {
    let disk = ended(&mut begun(3, SCRIPT, 4), 30);
    assert_eq!(disk.ran.len(), 4);
}
