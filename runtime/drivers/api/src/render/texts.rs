//! The vectors and the tokens of texts that a model does not answer.

use super::{Answer, Completed, ollama, quoted};
use crate::error::ApiError;
use data_encoding::BASE64;
use serde_json::{Value, json};

/// The vectors of all texts in the format of OpenAI's API.
pub(super) fn of_openai(answer: &Answer, all: &[Completed]) -> Result<String, ApiError> {
    let listed = all.iter().enumerate().map(|(index, completed)| {
        let vector = vector(completed)?;
        Ok(format!(
            "{{\"object\":\"embedding\",\"index\":{index},\"embedding\":{vector}}}"
        ))
    });
    let listed: Result<Vec<String>, ApiError> = listed.collect();
    let (model, tokens) = (quoted(&answer.ask.model), tokens_of(all));
    Ok(format!(
        "{{\"object\":\"list\",\"data\":[{}],\"model\":{model},\
         \"usage\":{{\"prompt_tokens\":{tokens},\"total_tokens\":{tokens}}}}}",
        listed?.join(",")
    ))
}

/// The same in the format of Ollama's API.
pub(super) fn of_ollama(answer: &Answer, all: &[Completed]) -> Result<String, ApiError> {
    let vectors: Result<Vec<String>, ApiError> = all.iter().map(vector).collect();
    let took = all
        .last()
        .map_or(0, |last| ollama::took(answer, last.ending));
    Ok(format!(
        "{{\"model\":{},\"embeddings\":[{}],\"total_duration\":{took},\"load_duration\":0,\
         \"prompt_eval_count\":{}}}",
        quoted(&answer.ask.model),
        vectors?.join(","),
        tokens_of(all),
    ))
}

/// The vector of one text in the format of Ollama's older route.
pub(super) fn one_of_ollama(completed: &Completed) -> Result<String, ApiError> {
    Ok(format!("{{\"embedding\":{}}}", vector(completed)?))
}

pub(super) fn tokens_of(all: &[Completed]) -> u32 {
    let counts = all.iter().map(|completed| completed.ending.usage.prompt);
    counts.fold(0, u32::saturating_add)
}

/// A provider's vector (see [`messages::Output`]) in JSON, as the client wants it. A tree of values
/// would print more digits than its numbers have.
fn vector(completed: &Completed) -> Result<String, ApiError> {
    let ask = &completed.answer.ask;
    let bytes = BASE64
        .decode(&completed.text)
        .map_err(|_| ApiError::lost())?;
    let (numbers, rest) = bytes.as_chunks::<4>();
    if numbers.is_empty() || !rest.is_empty() {
        return Err(ApiError::lost());
    }
    let mut numbers: Vec<f32> = numbers
        .iter()
        .map(|bytes| f32::from_le_bytes(*bytes))
        .collect();
    let has = numbers.len();
    if ask.dimensions.is_some_and(|wanted| wanted > has) {
        let message =
            format!("`dimensions` can be at most {has}, the length of the model's vectors");
        return Err(ApiError::value("dimensions", &message));
    }
    if let Some(dimensions) = ask.dimensions.filter(|wanted| *wanted < has) {
        numbers.truncate(dimensions);
        let length = numbers.iter().map(|part| part * part).sum::<f32>().sqrt();
        if length > 0.0 {
            numbers.iter_mut().for_each(|part| *part /= length);
        }
    }
    if !numbers.iter().all(|number| number.is_finite()) {
        return Err(ApiError::lost());
    }
    Ok(match ask.vectors_as_text {
        false => quoted(&numbers),
        // The bytes of its numbers, little endian.
        true => {
            let bytes: Vec<u8> = numbers.into_iter().flat_map(f32::to_le_bytes).collect();
            quoted(&BASE64.encode(&bytes))
        }
    })
}

/// The tokens of a text, as vLLM's and llama.cpp's clients read them.
pub(super) fn tokens(completed: &Completed) -> Value {
    let text = completed.text();
    let tokens: Vec<u32> = text.lines().filter_map(|line| line.parse().ok()).collect();
    let context = completed.answer.provider.as_ref();
    let context = context.map_or(0, |(_, model)| model.context);
    json!({ "count": tokens.len(), "max_model_len": context, "tokens": tokens })
}
