//! Builds the next prompt of a turn.

use super::{Input, Of, Turns, blocking, journal, search};
use actor::Task;
use data_encoding::BASE64;
use driver_api::server::Principal;
use messages::Digest;
use serde_json::{Value, json};
use std::sync::Arc;
use transcript::{Budget, Entry, Plan, Transcript, estimate};
use turns::{Done, Fault, Prepare, Prepared, Progress, Tool};

/// For a model that is not listed yet. Its refusal corrects this.
const USUAL_CONTEXT: u32 = 32_768;

/// Sends the turn its prompt, and keeps that until the turn cancels.
pub(super) async fn prepare(
    of @ (_, input): Of<'_>,
    order: Prepare,
    mut task: Task<Progress>,
) -> Result<Done, Fault> {
    let (opened, answer) = (input.opened()?, journal::view(of).await?.into_answer());
    let tools = Vec::from_iter(order.tools.iter().map(definition));
    let tools_bytes: usize = tools.iter().map(|it| it.to_string().len()).sum();
    let context = match order.is_first {
        true => listed_context(input),
        false => answer.notes.context,
    };
    let guides = instructions(&order.instructions, context);
    let system = format!("{}{guides}", opened.system).trim().to_owned();
    let budget = Budget {
        context,
        scale: answer.notes.scale,
        // A first try with a longer context than the provider has may have left nothing out.
        left_out: answer.notes.left_out.max(opened.begun.notes.left_out),
        fixed: estimate(&system) + tools_bytes / 3,
    };
    let so_far = Entry {
        is_answer: true,
        content: answer.content,
        by: answer.by,
        notes: answer.notes,
    };
    let (plan, mut so_far) = blocking(of, move |_, input| {
        let plan = Transcript::new(&input.opened()?.history).plan(&so_far, budget);
        Ok((plan, so_far))
    })
    .await?;
    let who = principal(input, &order);
    // Later prompts of a turn keep the passages of the first.
    if plan.passage_tokens > 0 && so_far.notes.passages.is_empty() {
        so_far.notes.passages = search::find(of, (&who, order.is_private), plan, &mut task).await?;
    }
    let built = blocking(of, move |turns, input| {
        body(turns, input, (plan, &so_far), (system, tools))
    });
    let (body, tokens) = built.await?;
    let kept = input.gate.front.prepare(who, body);
    let prepared = Prepared {
        request: kept.request(),
        context: budget.context,
        left_out: plan.left_out,
        estimated: tokens + budget.fixed,
        tool_tokens: u32::try_from(tools_bytes / 4 + estimate(&guides)).unwrap_or(u32::MAX),
        room: budget.room(),
    };
    task.send(Progress::Prepared(Box::new(prepared))).await?;
    std::future::pending().await
}

/// What the servers tell the model, within about an eighth of its context.
fn instructions(all: &[(String, String)], context: u32) -> String {
    let most = context as usize / 2 / all.len().max(1);
    let one = |(name, text): &(String, String)| {
        let kept = &text[..text.floor_char_boundary(most)];
        let mark = if kept.len() < text.len() {
            " [The rest is left out.]"
        } else {
            ""
        };
        format!("\n\nThe tool server {name} says:\n{kept}{mark}")
    };
    all.iter().map(one).collect()
}

fn principal(input: &Input, order: &Prepare) -> Principal {
    let mut who = input.who.clone();
    who.audience.narrow(&order.audience);
    if let Some(salt) = order.salt.map(|it| it.map(u64::to_le_bytes)) {
        let parts = [&who.tenant.0, &input.conversation.0, salt.as_flattened()];
        who.tenant = Digest::of("mesh-node tools", &parts);
    }
    who
}

/// A tool as OpenAI's API takes it.
fn definition((alias, tool): &(String, Tool)) -> Value {
    let parameters: Value = serde_json::from_str(&tool.parameters).unwrap_or_default();
    let function =
        json!({ "name": alias, "description": tool.description, "parameters": parameters });
    json!({ "type": "function", "function": function })
}

/// The context of the chat's model. That of `auto` is the longest one.
fn listed_context(input: &Arc<Input>) -> u32 {
    let (models, model) = (input.gate.front.models(), &input.request.settings.model);
    let named = models
        .iter()
        .find(|it| messages::model_name::is_spelling_of(model, &it.name));
    let longest = || {
        models
            .iter()
            .filter(|it| it.lineage.writes())
            .max_by_key(|it| it.context)
    };
    named
        .or_else(longest)
        .map_or(USUAL_CONTEXT, |it| it.context)
}

/// The body of the request, and the estimated tokens of its messages.
fn body(
    turns: &Turns,
    input: &Input,
    (plan, so_far): (Plan, &Entry),
    (system, tools): (String, Vec<Value>),
) -> Result<(Value, usize), Fault> {
    let (opened, request) = (input.opened()?, &input.request);
    let picture = |key: &str| {
        request.pictures.get(key).cloned().or_else(|| {
            let bytes = turns
                .kept
                .as_ref()?
                .picture(input.chat?, chat_store::hex_id(key)?)
                .ok()?;
            Some(format!(
                "data:application/octet-stream;base64,{}",
                BASE64.encode(&bytes)
            ))
        })
    };
    let (mut messages, tokens) = Transcript::new(&opened.history).messages(plan, so_far, picture);
    if !system.is_empty() {
        messages.insert(0, json!({ "role": "system", "content": system }));
    }
    let mut body = json!({
        "model": &*request.settings.model,
        "temperature": request.settings.temperature,
        "max_tokens": request.max_tokens,
        "seed": request.seed,
        "stream": true,
    });
    body["messages"] = messages.into();
    match request.settings.thinking {
        Some(true) => body["enable_thinking"] = true.into(),
        Some(false) => body["reasoning_effort"] = "none".into(),
        None => {}
    }
    if !tools.is_empty() {
        body["tools"] = tools.into();
    }
    Ok((body, tokens))
}

#[cfg(test)]
mod tests {
    #[test]
    fn instructions_are_whole_unless_they_would_crowd_the_context() {
        let all = [("a", "Be brief.".to_owned()), ("b", "é".repeat(4_000))];
        let all = all.map(|(name, text)| (name.to_owned(), text));
        let [short, long] = [4_096, 32_768].map(|it| super::instructions(&all, it));
        assert!(short.contains("a says:\nBe brief.\n") && short.ends_with("left out.]"));
        assert!(short.len() < 1_200 && long.ends_with(&all[1].1));
    }
}
