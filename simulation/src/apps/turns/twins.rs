//! In-memory fakes of the `turns` drivers.

use super::{Health, Record, SERVER, SHELL, State, TurnFixture};
use crate::drivers::gateway::actor_chats::CALLS;
use actor::{Chat, ChatRequest, Registration, Task};
use std::future::pending;
use std::time::Duration;
use turns::{CallState, DRAFTS, Done, Drafts, Facts, Fault, LEASE, MCP, Mcp, Notice, Opened};
use turns::{Prepared, Progress, Rights, Rule, Run, STEPS, Step, Tool, TurnId};

/// The latencies of a write, a tool call and server startup.
const WRITE: Duration = Duration::from_millis(20);
const CALL: Duration = Duration::from_millis(400);
const START: Duration = Duration::from_millis(700);
/// The polling interval for rights and server health.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const TOKENS: u32 = 24;

type Outcome = Result<Done, Fault>;

fn tool(server: Option<&str>) -> Tool {
    Tool {
        name: SHELL.to_owned(),
        server: server.map(str::to_owned),
        ..Tool::default()
    }
}

fn full() -> Fault {
    Fault::new("not_kept", "The disk is full.")
}

impl TurnFixture {
    pub(super) fn registrations(&self) -> [Registration; 4] {
        let [a, b, c, d] = [(); 4].map(|()| self.clone());
        [
            Registration::async_driver(LEASE, move || {
                let desk = a.clone();
                move |_, task| desk.clone().lease(task)
            }),
            Registration::async_driver(STEPS, move || {
                let desk = b.clone();
                move |order, task| desk.clone().step(order, task)
            }),
            Registration::async_driver(DRAFTS, move || {
                let desk = c.clone();
                move |order, task| desk.clone().draft(order, task)
            }),
            Registration::async_driver(MCP, move || {
                let desk = d.clone();
                move |order, task| desk.clone().mcp(order, task)
            }),
        ]
    }

    async fn lease(self, mut task: Task<Notice>) -> Outcome {
        let mut known = None;
        loop {
            task.sleep(POLL_INTERVAL).await;
            let rights = self.state().rights();
            if known.replace(rights.clone()).as_ref() != Some(&rights) {
                task.send(Notice::Rights(rights)).await?;
            }
        }
    }

    async fn step(self, (id, step): (TurnId, Step), mut task: Task<Progress>) -> Outcome {
        match step {
            Step::Open => Ok(Done::Opened(Box::new(Opened {
                tools: vec![tool(None)],
                ..Opened::default()
            }))),
            Step::Review => Ok(Done::Reviewed(self.state().review(id))),
            Step::Prepare(_) => {
                let prepared = self.state().record(id).prompt();
                task.send(Progress::Prepared(prepared.into())).await?;
                pending().await
            }
            Step::Check(call, ..) => Ok(Done::Checked(self.state().check(id, call.at).into())),
            Step::Run(run) => {
                self.state().run(&run, true);
                task.sleep(CALL).await;
                Ok(Done::Ran(CallState::Done, "result".to_owned()))
            }
            Step::Close => {
                task.sleep(WRITE).await;
                let mut state = self.state();
                if state.is_full {
                    return Err(full());
                }
                let record = state.record(id);
                (record.draft, record.stored) = (None, Some(true));
                Ok(Done::Closed(None))
            }
        }
    }

    async fn draft(self, order: Drafts, task: Task) -> Outcome {
        task.sleep(WRITE).await;
        let mut state = self.state();
        match order {
            _ if state.is_full => Err(full()),
            Drafts::Append(id, at, lines) => {
                let draft = state.record(id).draft.get_or_insert_default();
                draft.truncate(usize::try_from(at).unwrap_or(usize::MAX));
                draft.push_str(&lines);
                Ok(Done::Saved(draft.len() as u64))
            }
            // A turn that started after this request has no draft yet.
            Drafts::Recover(running) => {
                for (_, record) in state.turns.iter_mut().filter(|it| !running.contains(it.0)) {
                    if record.draft.take().is_some() {
                        record.stored = Some(false);
                    }
                }
                Ok(Done::Recovered(true))
            }
        }
    }

    async fn mcp(self, order: Mcp, mut task: Task) -> Outcome {
        let health = |id| self.state().sessions.get(&id).copied();
        let ended = || Fault::new("tools_unavailable", "The server has ended.");
        match order {
            Mcp::Open(id, _) => {
                task.sleep(START).await;
                self.state().sessions.insert(id, Health::Well);
                let _session = Session(self.clone(), id);
                task.send(()).await?;
                while health(id) != Some(Health::Ended) {
                    task.sleep(POLL_INTERVAL).await;
                }
                Err(ended())
            }
            Mcp::List(id) | Mcp::Call(id, _)
                if matches!(health(id), Some(Health::Ended | Health::Expired)) =>
            {
                Err(ended())
            }
            Mcp::List(id) if health(id) == Some(Health::Hung) => pending().await,
            Mcp::List(_) => Ok(Done::Tools(vec![tool(Some(SERVER))], String::new())),
            Mcp::Call(id, run) => {
                self.state().run(&run, false);
                let is_hung = health(id) == Some(Health::Hung);
                task.sleep(if is_hung { run.within } else { CALL }).await;
                let state = if is_hung {
                    CallState::Aborted
                } else {
                    CallState::Done
                };
                Ok(Done::Ran(state, "result".to_owned()))
            }
        }
    }
}

/// Stops the server when the request that opened it is dropped.
struct Session(TurnFixture, u64);

impl Drop for Session {
    fn drop(&mut self) {
        self.0.state().sessions.insert(self.1, Health::Ended);
    }
}

impl Record {
    /// The scripted model emits the calls listed in the prompt's last line.
    fn prompt(&mut self) -> Prepared {
        let calls = match self.rounds {
            0 => CALLS.to_owned(),
            _ => format!("{CALLS} {SHELL} {SERVER}_{SHELL}"),
        };
        self.rounds = self.rounds.saturating_sub(1);
        let chat = Chat::new("scripted")
            .user(format!("Hello {}", self.mark()))
            .user(calls);
        Prepared {
            request: ChatRequest::from(chat.max_tokens(TOKENS)),
            context: 4_096,
            left_out: 0,
            estimated: 0,
            tool_tokens: 0,
            room: 0,
        }
    }
}

impl State {
    fn record(&mut self, id: TurnId) -> &mut Record {
        self.turns.entry(id).or_default()
    }

    fn rights(&self) -> Rights {
        Rights {
            chat: None,
            mine: Some(self.mine().iter().map(|it| self.ids[*it]).collect()),
            place: self.place(),
            is_deleted: false,
        }
    }

    /// Results of unapproved calls may go only to the user's own computers.
    fn review(&mut self, id: TurnId) -> Rights {
        let (mine, is_only_mine) = (self.mine(), self.is_only_mine);
        let record = self.record(id);
        if is_only_mine || !record.ran.is_subset(&record.approved) {
            let earlier = record.audience.as_ref().unwrap_or(&mine);
            record.audience = Some(earlier & &mine);
        }
        self.rights()
    }

    fn check(&mut self, id: TurnId, call: u64) -> Facts {
        let (rule, mine) = (self.rule, self.mine());
        let record = self.record(id);
        record.checked = Some((
            call,
            rule,
            mine,
            record.draft.as_ref().map_or(0, String::len),
        ));
        Facts {
            rules: vec![Vec::from_iter(rule)],
            rights: self.rights(),
            ..Facts::default()
        }
    }

    fn run(&mut self, run: &Run, is_shell: bool) {
        let ids = self.ids.clone();
        if let Err(why) = self.record(run.call.turn).run(run.call.at, is_shell, &ids) {
            self.broken = Some(format!("a call of turn {} runs {why}", run.call.turn));
        }
    }
}

impl Record {
    /// Validates a call. Its arguments name the computer that started generating it.
    fn run(&mut self, at: u64, is_shell: bool, ids: &[actor::NodeId]) -> Result<(), &'static str> {
        let checked = self.checked.take().filter(|it| it.0 == at);
        let (_, rule, mine, saved) = checked.ok_or("without a check")?;
        let draft = self.draft.as_ref().and_then(|it| it.get(..saved));
        let parts = draft.and_then(|it| it.split_at_checked(usize::try_from(at).ok()?));
        let (before, rest) = parts.ok_or("although it is not on the disk")?;
        let number = before.matches(r#"{"call":"#).count();
        // After a crash, Continue needs to know the result's audience.
        let mut last = (rest.lines().rev()).skip_while(|it| !it.starts_with(r#"{"result":"#));
        let is_recorded = last.next().is_some_and(|it| it.contains(r#""running""#))
            && last
                .next()
                .is_some_and(|it| it.starts_with(r#"{"readers":"#));
        let line = rest.lines().next().unwrap_or_default();
        let is_own = mine.iter().any(|it| line.contains(&ids[*it].to_string()));
        if !self.ran.insert(number) {
            Err("twice")
        } else if !is_recorded || super::settled(&[before, rest].concat()) != number {
            Err("although its start was not on the disk at its last check")
        } else if is_shell && self.unticked_from.is_some_and(|it| it <= number) {
            Err("although its tool is off")
        } else if rule == Some(Rule::Refuse) {
            Err("although it is denied")
        } else if self.approved.contains(&number) || rule == Some(Rule::Run) && is_own {
            Ok(())
        } else {
            Err("without a permission")
        }
    }
}
