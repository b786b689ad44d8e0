//! Documents in the order of their scores.

use super::{Answer, Completed};
use crate::error::ApiError;
use serde_json::{Value, json};

pub(super) fn whole(answer: &Answer, all: &[Completed]) -> Result<Value, ApiError> {
    let ranking = &answer.ask.ranking;
    let scored = all.iter().enumerate().map(|(index, completed)| {
        let score = completed.text().parse::<f64>().ok();
        Some((index, score.filter(|it| it.is_finite())?))
    });
    let mut scored: Vec<(usize, f64)> = scored.collect::<Option<_>>().ok_or_else(ApiError::lost)?;
    scored.sort_by(|one, other| other.1.total_cmp(&one.1));
    scored.truncate(ranking.top_n.unwrap_or(usize::MAX));
    let results = scored.into_iter().map(|(index, score)| {
        let text = ranking.documents.as_ref().and_then(|all| all.get(index));
        let text = text.map(|text| String::from_utf8_lossy(&text.0));
        match (ranking.is_tei, text) {
            (true, None) => json!({ "index": index, "score": score }),
            (true, Some(text)) => json!({ "index": index, "score": score, "text": text }),
            (false, None) => json!({ "index": index, "relevance_score": score }),
            (false, Some(text)) => {
                json!({ "index": index, "relevance_score": score, "document": { "text": text } })
            }
        }
    });
    let results: Value = results.collect();
    if ranking.is_tei {
        return Ok(results);
    }
    let tokens = super::texts::tokens_of(all);
    Ok(json!({
        "model": answer.ask.model,
        "object": "list",
        "usage": { "prompt_tokens": tokens, "total_tokens": tokens },
        "results": results,
    }))
}
