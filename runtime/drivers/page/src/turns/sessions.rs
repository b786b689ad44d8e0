//! The connections to MCP servers. Each lasts as long as the ask that has opened it.

use super::{Turns, calls, fault, storage};
use actor::Task;
use driver_api::server::ApiError;
use driver_tools::Connection;
use platform::Locked;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use turns::{CallState, Done, Fault, Mcp};

/// How soon the end of an idle server is noticed.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A server's list has to fit an actor's message. No prompt may describe more than 128 KiB of it.
const LIST_BYTES_MAX: usize = 192 << 10;

pub(super) struct Sessions {
    turns: Arc<Turns>,
    connections: Mutex<BTreeMap<u64, Weak<Connection>>>,
}

fn unavailable(why: &str) -> Fault {
    fault(ApiError::new(400, "tools_unavailable", why))
}

impl Sessions {
    pub(super) fn new(turns: Arc<Turns>) -> Self {
        let connections = Mutex::default();
        Self { turns, connections }
    }

    pub(super) async fn carry_out(self: Arc<Self>, order: Mcp, task: Task) -> Result<Done, Fault> {
        let find = |id| self.connections.locked().get(&id).and_then(Weak::upgrade);
        match order {
            Mcp::Open(id, name) => self.open(id, &name, task).await,
            Mcp::List(id) => list(&*find(id).ok_or_else(Fault::interrupted)?).await,
            Mcp::Call(id, run) => {
                let Some(connection) = find(id) else {
                    let why = "The MCP server has ended. The call did not run.";
                    return Ok(Done::Ran(CallState::Failed, why.to_owned()));
                };
                let arguments = calls::arguments(&self.turns, run.call).await?;
                let ran = connection.run((&run.tool, &arguments), (run.most, run.within));
                Ok(calls::result_of(ran.await, &run))
            }
        }
    }

    async fn open(&self, id: u64, name: &str, mut task: Task) -> Result<Done, Fault> {
        let server = self.turns.tools.servers.get(name);
        let server = server.ok_or_else(Fault::interrupted)?;
        let opened = Connection::open(name, server, &self.turns.tools.variables).await;
        let connection = Arc::new(opened.map_err(|why| unavailable(&why.to_string()))?);
        {
            let mut all = self.connections.locked();
            all.retain(|_, it| it.strong_count() > 0);
            all.insert(id, Arc::downgrade(&connection));
        }
        task.send(()).await?;
        while !connection.is_closed() {
            task.sleep(LOOK_EVERY).await;
        }
        Err(unavailable(&format!("The MCP server {name} has ended.")))
    }
}

async fn list(connection: &Connection) -> Result<Done, Fault> {
    let (name, listed) = (connection.name(), connection.list().await);
    let listed = listed
        .map_err(|why| unavailable(&why.to_string()))?
        .into_iter();
    let tools = Vec::from_iter(listed.map(|it| storage::tool_of(it, Some(name))));
    let sizes = tools
        .iter()
        .map(|it| 48 + it.name.len() + it.description.len() + it.parameters.len());
    match sizes.sum::<usize>() > LIST_BYTES_MAX {
        true => Err(unavailable(&format!(
            "The MCP server {name} describes its tools in more than 192 KiB. Set it up with fewer."
        ))),
        false => Ok(Done::Tools(tools, connection.instructions())),
    }
}
