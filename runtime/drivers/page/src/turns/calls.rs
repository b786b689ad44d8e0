//! The steps of one tool call. A `u32` is its place among those of the answer's last round.

use super::view::Approval;
use super::{Turn, Turns, blocking, model, storage};
use crate::documents::TEXT_BYTES_MAX;
use crate::records::of_all_networks;
use driver_api::server::ApiError;
use driver_tools::{Invocation, Toolbox};
use messages::gossip_store::Shared;
use messages::{Digest, Kind};
use platform::Locked;
use prompts::Decision;
use serde_json::json;
use std::sync::Arc;
use transcript::{Call, CallState};
use turns::{RUN_WAIT, Rule, Skipped};

/// The bounds of a result. Between them it may take about a third of the room in the prompt.
const RESULT_BYTES: (usize, usize) = (1_000, 64 << 10);

type Of<'a> = (&'a Arc<Turns>, &'a Arc<Turn>);

fn find(turn: &Turn, at: u32) -> Result<(Call, Arc<Toolbox>), ApiError> {
    let view = turn.view.borrow();
    let call = view
        .answer
        .notes
        .rounds
        .last()
        .and_then(|it| it.calls.get(at as usize));
    call.cloned()
        .zip(turn.toolbox.locked().clone())
        .ok_or_else(ApiError::lost)
}

fn settle(turn: &Turn, at: u32, state: CallState, result: Option<String>) {
    turn.show(|view| {
        let round = view.answer.notes.rounds.last_mut();
        if let Some(call) = round.and_then(|it| it.calls.get_mut(at as usize)) {
            call.state = state;
            call.result = result.unwrap_or_else(|| std::mem::take(&mut call.result));
        }
    });
}

fn invalid(why: &str) -> ApiError {
    ApiError::new(502, "invalid_tool_call", why)
}

/// What "Always" covers: this tool with these arguments, in this folder or on this server.
fn digest(turns: &Turns, call: &Invocation<'_>) -> String {
    let mut arguments = json!(call.arguments());
    arguments.sort_all_objects();
    let all = json!([
        call.tool(),
        call.place(),
        turns.tools.servers.get(&call.place()),
        arguments
    ]);
    let digest = Digest::of("mesh-node approved call", &[all.to_string().as_bytes()]);
    data_encoding::HEXLOWER.encode(&digest.0)
}

/// The strictest decision of the networks that say anything about a tool with these names.
fn rule(networks: &[Shared], names: &[String], command: &str, is_always: bool) -> Rule {
    let is_unsure = networks.iter().any(|it| it.left_out > 0);
    let mut decisions = Vec::new();
    for network in networks {
        let settings = prompts::permissions(network);
        let is_set = |name: &&String| settings.iter().any(|it| it.tool == name.as_str());
        let set = names.iter().filter(is_set);
        decisions.extend(set.map(|name| prompts::decide(network, name, command)));
    }
    let is_accepted = !decisions.is_empty() && decisions.iter().all(|it| *it == Decision::Run);
    if decisions.contains(&Decision::Refuse) {
        Rule::Refuse
    } else if (is_accepted || is_always) && !is_unsure {
        Rule::Run
    } else {
        Rule::Ask
    }
}

pub(super) async fn check(of @ (turns, turn): Of<'_>, at: u32) -> Result<Rule, ApiError> {
    let (call, toolbox) = find(turn, at)?;
    let why = match toolbox.invocation(&call.name, &call.arguments) {
        Ok(it) => {
            let digest = digest(turns, &it);
            let is_always = blocking(of, move |turns, _| Ok(turns.approved.has(&digest))).await?;
            let networks = of_all_networks(&turn.gate, Kind::TOOL_PERMISSION).await?;
            match rule(&networks, &it.names(), &it.command(), is_always) {
                Rule::Refuse => {
                    format!("{} is denied by the network's tool permissions.", call.name)
                }
                Rule::Run if turn.opened()?.has_stored_system => return Ok(Rule::Ask),
                allowed @ (Rule::Run | Rule::Ask) => return Ok(allowed),
            }
        }
        Err(why) => why,
    };
    settle(turn, at, CallState::Refused, Some(why));
    Ok(Rule::Refuse)
}

pub(super) fn propose((turns, turn): Of<'_>, at: u32, step: u32) -> Result<(), ApiError> {
    let (call, toolbox) = find(turn, at)?;
    let it = toolbox
        .invocation(&call.name, &call.arguments)
        .map_err(|why| invalid(&why))?;
    let is_own = turn.writers.locked().is_own;
    let approval = Approval {
        step,
        tool: call.name.clone(),
        arguments: json!(it.arguments()),
        place: it.place(),
        by: turn.writers_by_name(),
        is_own,
        digest: digest(turns, &it),
    };
    turn.show(|view| {
        (view.approval, view.status) = (Some(approval), "Waiting for approval…".into())
    });
    Ok(())
}

pub(super) async fn record(of @ (_, turn): Of<'_>, at: u32) -> Result<(), ApiError> {
    settle(turn, at, CallState::Running, None);
    let saved = blocking(of, storage::save).await;
    saved.inspect_err(|_| settle(turn, at, CallState::Waiting, None))
}

pub(super) async fn run((_, turn): Of<'_>, at: u32) -> Result<(), ApiError> {
    let (call, toolbox) = find(turn, at)?;
    let it = toolbox
        .invocation(&call.name, &call.arguments)
        .map_err(|why| invalid(&why))?;
    turn.set_status(&format!("Running {}…", call.name));
    let node = Arc::clone(&turn.gate.front.config().node);
    let decode = Arc::new(move |file: &[u8]| {
        let (text, left_out) = node.document(file, TEXT_BYTES_MAX)?;
        Ok(left_out
            .iter()
            .map(|it| format!("[Left out: {it}]\n"))
            .chain([text])
            .collect())
    });
    let most = model::budget(turn, turn.opened()?)
        .room()
        .clamp(RESULT_BYTES.0, RESULT_BYTES.1);
    let (state, result) = match it.run(most, decode).await {
        Ok(text) if text.is_empty() => (CallState::Done, "[No output]".to_owned()),
        Ok(text) => (CallState::Done, text),
        Err(why) => (CallState::Failed, why),
    };
    settle(turn, at, state, Some(result));
    Ok(())
}

pub(super) fn skip(turn: &Turn, at: u32, why: Skipped) {
    let (state, result) = match why {
        // The check has said why.
        Skipped::Refused => (CallState::Refused, None),
        Skipped::Declined => (
            CallState::Declined,
            Some("The user declined this call.".to_owned()),
        ),
        Skipped::TimedOut => {
            let toolbox = turn.toolbox.locked().clone();
            let result = format!(
                "{}\n[The call was cancelled after {} seconds. It may have run in part.]",
                toolbox.map(|it| it.unfinished_output()).unwrap_or_default(),
                RUN_WAIT.as_secs()
            );
            (CallState::Aborted, Some(result.trim_start().to_owned()))
        }
    };
    settle(turn, at, state, result);
}
