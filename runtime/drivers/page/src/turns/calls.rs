//! Reads what is known about a tool call, and runs the node's own tools.

use super::{Of, Turns, blocking, fault, journal, storage};
use crate::documents::TEXT_BYTES_MAX;
use crate::records::of_all_networks;
use driver_tools::{Arguments, Ran};
use messages::gossip_store::Shared;
use messages::{Digest, Kind};
use prompts::Decision;
use serde_json::json;
use std::sync::Arc;
use turns::{CallRef, CallState, Done, Facts, Fault, Rule, Run, Tool};

/// What "Always" covers: this tool with these arguments, in this folder or on this server.
fn digest(turns: &Turns, tool: &str, place: &str, arguments: &Arguments) -> String {
    let mut arguments = json!(arguments);
    arguments.sort_all_objects();
    let all = json!([tool, place, turns.tools.servers.get(place), arguments]);
    let digest = Digest::of("mesh-node approved call", &[all.to_string().as_bytes()]);
    data_encoding::HEXLOWER.encode(&digest.0)
}

/// The rule of each network that says anything about a tool of this name.
fn rules(networks: &[Shared], name: &str, subject: &str) -> Vec<Rule> {
    let is_set = |it: &&Shared| prompts::permissions(it).iter().any(|it| it.tool == name);
    let rule = |network| match prompts::decide(network, name, subject) {
        Decision::Run => Rule::Run,
        Decision::Ask => Rule::Ask,
        Decision::Refuse => Rule::Refuse,
    };
    networks.iter().filter(is_set).map(rule).collect()
}

pub(super) async fn check(
    of @ (turns, input): Of<'_>,
    call: CallRef,
    tool: Tool,
    names: &[String],
) -> Result<Done, Fault> {
    let schema = serde_json::from_str(&tool.parameters).unwrap_or_default();
    let text = journal::arguments(turns, call).await?;
    let mut facts = Facts::default();
    match driver_tools::arguments(&schema, tool.server.is_none(), &text) {
        Ok(arguments) => {
            let folder = input.opened()?.workspace.iter();
            let subject;
            (facts.place, subject) = match tool.server {
                Some(server) => (server, json!(arguments).to_string()),
                None => (
                    folder.map(|it| it.path().display().to_string()).collect(),
                    driver_tools::subject(&tool.name, &arguments),
                ),
            };
            facts.digest = digest(turns, &tool.name, &facts.place, &arguments);
            let networks = of_all_networks(&input.gate, &turns.node, Kind::TOOL_PERMISSION).await;
            let networks = networks.map_err(fault)?;
            facts.is_incomplete = networks.iter().any(|it| it.left_out > 0);
            facts.rules = names
                .iter()
                .map(|it| rules(&networks, it, &subject))
                .collect();
        }
        Err(why) => facts.invalid = Some(why.to_string()),
    }
    blocking(of, move |turns, input| {
        facts.is_always = turns.approved.has(&facts.digest);
        facts.rights = storage::rights(turns, input)?;
        Ok(Done::Checked(Box::new(facts)))
    })
    .await
}

/// Those of a call that has been checked.
pub(super) async fn arguments(turns: &Turns, call: CallRef) -> Result<Arguments, Fault> {
    serde_json::from_str(&journal::arguments(turns, call).await?).map_err(|_| Fault::interrupted())
}

pub(super) async fn run((turns, input): Of<'_>, run: &Run) -> Result<Done, Fault> {
    let workspace = input.opened()?.workspace.as_ref();
    let workspace = workspace.ok_or_else(Fault::interrupted)?;
    let node = Arc::clone(&input.gate.front.config().node);
    let decode = Arc::new(move |file: &[u8]| {
        let (text, left_out) = node
            .document(file, TEXT_BYTES_MAX)
            .map_err(std::io::Error::other)?;
        Ok(left_out
            .iter()
            .map(|it| format!("[Left out: {it}]\n"))
            .chain([text])
            .collect())
    });
    let arguments = arguments(turns, run.call).await?;
    let ran = workspace.run((&run.tool, &arguments), (run.most, run.within), decode);
    Ok(result_of(ran.await, run))
}

pub(super) fn result_of(ran: Ran, run: &Run) -> Done {
    match ran {
        Ran::Done(text) if text.is_empty() => Done::Ran(CallState::Done, "[No output]".to_owned()),
        Ran::Done(text) => Done::Ran(CallState::Done, text),
        Ran::Failed(why) => Done::Ran(CallState::Failed, why),
        Ran::TimedOut(text) => {
            let secs = run.within.as_secs();
            let note =
                format!("[The call was cancelled after {secs} seconds. It may have run in part.]");
            Done::Ran(
                CallState::Aborted,
                format!("{text}\n{note}").trim_start().to_owned(),
            )
        }
    }
}
