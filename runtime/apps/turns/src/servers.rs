//! Which chats have a [`ToolServer`], and when an idle one is stopped.

use crate::tool_server::Message;
use crate::{Ctx, Question, Tag, ToolServer, TurnId};
use actor::{ActorRef, Error, Outcome};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A server keeps its state for a follow-up question within this time.
const IDLE_WAIT: Duration = Duration::from_secs(600);
const SWEEP_EVERY: Duration = Duration::from_secs(30);
/// Idle servers. One that runs on Node.js takes about 100 MB.
const IDLE_MAX: usize = 8;
/// All servers. With a call each, they take half of their driver's tasks.
const SERVERS_MAX: usize = 64;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Servers {
    /// By their conversations and their names.
    all: BTreeMap<(u64, String), Server>,
    /// Numbers the keys, so that a new server need not wait until its predecessor is gone.
    spawned: u64,
    has_timer: bool,
}

#[derive(Debug, Serialize, Deserialize)]
struct Server {
    key: String,
    users: BTreeSet<TurnId>,
    used_at: Duration,
}

impl Servers {
    pub(crate) fn count(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn have_room_for(&self, question: &Question) -> bool {
        let wanted = question.tools.iter().map(|it| it.servers.len());
        self.all.len() + wanted.sum::<usize>() <= SERVERS_MAX || question.tools.is_none()
    }

    /// The servers for a new turn, by their names.
    pub(crate) fn lend(
        &mut self,
        ctx: &mut Ctx,
        question: &Question,
    ) -> Result<BTreeMap<String, ActorRef<ToolServer>>, Error> {
        let mut lent = BTreeMap::new();
        for name in question.tools.iter().flat_map(|it| &it.servers) {
            let server = self.all.entry((question.conversation, name.clone()));
            let server = server.or_insert_with(|| {
                self.spawned += 1;
                Server {
                    key: format!("mcp-{}", self.spawned),
                    users: BTreeSet::new(),
                    used_at: ctx.uptime(),
                }
            });
            let child = match ctx.child(&server.key) {
                Some(child) => child,
                None => ctx.spawn(&server.key, &ToolServer::new(name))?,
            };
            server.users.insert(question.id);
            lent.insert(name.clone(), child);
        }
        Ok(lent)
    }

    /// A turn needs its servers no more. It may have crashed during a call.
    pub(crate) fn release(&mut self, ctx: &mut Ctx, turn: TurnId) {
        for server in self.all.values_mut() {
            if server.users.remove(&turn)
                && let Some(child) = ctx.child::<ToolServer>(&server.key)
            {
                server.used_at = ctx.uptime();
                // The call has a deadline too.
                let _ = ctx.tell(child, &Message::Cancel(turn));
            }
        }
    }

    pub(crate) fn on_timer(&mut self, ctx: &mut Ctx) -> Outcome {
        self.has_timer = false;
        self.sweep(ctx)
    }

    /// Stops the servers that have been idle for long, and the oldest ones if too many are.
    pub(crate) fn sweep(&mut self, ctx: &mut Ctx) -> Outcome {
        let idle = self.all.iter().filter(|(_, it)| it.users.is_empty());
        let mut idle = Vec::from_iter(idle.map(|(of, it)| (it.used_at, of.clone())));
        idle.sort();
        for (place, (used_at, of)) in idle.into_iter().rev().enumerate() {
            if (place >= IDLE_MAX || used_at + IDLE_WAIT <= ctx.uptime())
                && let Some(server) = self.all.remove(&of)
            {
                ctx.stop_child(&server.key);
            }
        }
        if !self.all.is_empty() && !std::mem::replace(&mut self.has_timer, true) {
            ctx.after(SWEEP_EVERY, Tag::Sweep)?;
        }
        Ok(())
    }
}
