//! The routes of Ollama's API that list and manage models.

use crate::api::{Listener, Whole, ok};
use crate::error::ApiError;
use crate::health::snapshot;
use crate::models::meant;
use crate::openapi::Api;
use crate::render::date;
use crate::routes::Object;
use axum::extract::State;
use axum::response::Response;
use axum::routing::any;
use messages::limits::NAME_BYTES_MAX;
use messages::observer::{ModelState, Snapshot};
use messages::{Label, Micros, ModelAdvert, Wall};
use serde::Deserialize;
use serde_json::{Value, json};

pub(crate) fn routes() -> Api {
    let refuse = |message: &'static str| any(async move || not_allowed(message));
    Api::default()
        .route("GET /api/tags", "List the models, as in Ollama.", tags)
        .reply::<Object>()
        .route("GET /api/ps", "List the loaded models.", running)
        .reply::<Object>()
        .route("POST /api/pull", "Download a model.", pull)
        .body::<Object>()
        .reply::<Object>()
        .download("application/x-ndjson")
        .route("POST /api/show", "Describe a model.", show)
        .body::<Object>()
        .reply::<Object>()
        .route("GET /api/version", "Read the version.", version)
        .reply::<Object>()
        .route("DELETE /api/delete", "Delete a model.", remove)
        .body::<Object>()
        .reply::<Object>()
        .map(|it| {
            it.route("/api/create", refuse(NO_CREATE))
                .route("/api/blobs/{digest}", refuse(NO_CREATE))
                .route("/api/copy", refuse(NO_COPY))
                .route("/api/push", refuse(NO_PUSH))
        })
}

/// What programs for Ollama ask to see whether anybody is there, and whether it is new enough.
async fn version(State(at): State<Listener>) -> Response {
    ok(&json!({ "version": OLLAMA_VERSION, "mesh_node": at.gate.front.config().version }))
}

/// All models.
async fn tags(State(at): State<Listener>) -> Response {
    let all = at.gate.front.models();
    let models = all.iter().map(|advert| entry(advert, all.since));
    ok(&json!({ "models": models.collect::<Vec<_>>() }))
}

/// Those that are in memory somewhere.
async fn running(State(at): State<Listener>) -> Response {
    let snapshot = snapshot(&at.gate).await.unwrap_or_default();
    let (all, now) = (at.gate.front.models(), at.gate.port.now().wall);
    let loaded = all.iter();
    let loaded = loaded.filter(|advert| advert.compute.is_loaded() && !advert.details.is_on_disk);
    let models = loaded.map(|advert| {
        let (mut entry, details) = (entry(advert, all.since), &advert.details);
        entry["size"] = details.memory_bytes.max(details.file_bytes).into();
        entry["size_vram"] = details.gpu_bytes.into();
        entry["context_length"] = advert.context.into();
        entry["expires_at"] = date(expires_at(advert, &snapshot, now)).into();
        entry
    });
    ok(&json!({ "models": models.collect::<Vec<_>>() }))
}

/// When a model leaves the memory if nobody asks it again. Another computer does not announce each
/// request, so for its models this is the latest such time.
fn expires_at(advert: &ModelAdvert, snapshot: &Snapshot, now: Wall) -> Wall {
    if advert.details.unloads_secs > 0 {
        return Wall(advert.details.unloads_secs.saturating_mul(1_000_000));
    }
    let mut own = snapshot.devices().flat_map(|(id, _)| snapshot.files(id));
    let at = match own.find(|it| it.name == advert.name && it.state == ModelState::Loaded) {
        Some(own) => own.unloads_at,
        None => (advert.details.idle_secs).map(|secs| now + Micros::from_secs(secs.into())),
    };
    at.unwrap_or(now + FOR_GOOD)
}

fn entry(advert: &ModelAdvert, since: Wall) -> Value {
    json!({
        "name": &*advert.name,
        "model": &*advert.name,
        "modified_at": modified_at(advert, since),
        "size": advert.details.file_bytes,
        "digest": advert.model.to_string(),
        "details": details(advert),
        "capabilities": capabilities(advert),
    })
}

fn modified_at(advert: &ModelAdvert, since: Wall) -> String {
    date(match advert.details.modified_secs {
        0 => since,
        secs => Wall(secs.saturating_mul(1_000_000)),
    })
}

/// Programs for Ollama refuse a list in which one of these fields is missing.
fn details(advert: &ModelAdvert) -> Value {
    let family = architecture(advert);
    json!({
        "parent_model": "",
        "format": if advert.lineage.hears() { "ggml" } else { "gguf" },
        "family": family,
        "families": [family],
        "parameter_size": match advert.details.parameters {
            0 => in_name(&advert.name, is_size),
            count => parameter_size(count),
        },
        "quantization_level": match &*advert.details.quantization {
            "" => in_name(&advert.name, is_quantization),
            known => known.to_owned(),
        },
    })
}

fn architecture(advert: &ModelAdvert) -> &str {
    let names = [&*advert.details.architecture, &*advert.lineage.family];
    names
        .into_iter()
        .find(|it| !it.is_empty())
        .unwrap_or(UNKNOWN)
}

fn capabilities(advert: &ModelAdvert) -> Vec<&'static str> {
    let (lineage, writes) = (&advert.lineage, advert.lineage.writes());
    let all = [
        ("completion", writes),
        ("tools", writes),
        ("insert", writes && advert.details.infills),
        ("vision", writes && lineage.sees),
        ("embedding", lineage.embeds()),
        ("rerank", lineage.reranks()),
        ("audio", lineage.hears()),
    ];
    let able = all.into_iter().filter(|(_, has)| *has);
    able.map(|(name, _)| name).collect()
}

/// A number of weights as Ollama writes it: `7.6B`, `134.52M`.
fn parameter_size(count: u64) -> String {
    match count {
        1_000_000_000.. => format!("{:.1}B", count as f64 / 1e9),
        1_000_000.. => format!("{:.2}M", count as f64 / 1e6),
        _ => format!("{:.0}K", count as f64 / 1e3),
    }
}

/// What the name of a model says of its size and its weights, for providers that say neither.
fn in_name(name: &str, is_meant: fn(&str) -> bool) -> String {
    let parts = name.split(['-', ':', '/', ' ', '@']);
    let mut parts = parts.map(str::to_ascii_uppercase);
    let found = parts.find(|part| is_meant(part));
    found.unwrap_or_else(|| UNKNOWN.to_owned())
}

/// `7B`, `0.5B`, `8X7B`, `135M`.
fn is_size(part: &str) -> bool {
    let number = part.strip_suffix(['B', 'M']).unwrap_or_default();
    number.starts_with(|it: char| it.is_ascii_digit())
        && number
            .bytes()
            .all(|it| it.is_ascii_digit() || b".X".contains(&it))
}

/// `Q4_K_M`, `IQ2_XS`, `F16`.
fn is_quantization(part: &str) -> bool {
    let kinds = ["BF", "F", "IQ", "Q", "TQ", "MXFP"];
    let mut behind = kinds.iter().filter_map(|kind| part.strip_prefix(kind));
    behind.any(|behind| behind.starts_with(|it: char| it.is_ascii_digit()))
}

/// The model that a body names. Ollama's own client sends both fields, and leaves one empty.
fn name_in(body: &[u8]) -> Result<String, ApiError> {
    #[derive(Default, Deserialize)]
    struct Asked {
        model: Option<String>,
        name: Option<String>,
    }
    let asked: Asked = serde_json::from_slice(body).unwrap_or_default();
    let mut names = asked.model.into_iter().chain(asked.name);
    names.find(|name| !name.is_empty()).ok_or_else(|| {
        let message = "send a JSON object with the name of a `model`";
        ApiError::new(400, "invalid_json", message)
    })
}

/// Succeeds if the network has the model already. No client starts a download.
async fn pull(State(at): State<Listener>, Whole(body): Whole) -> Result<Response, ApiError> {
    let name = name_in(&body)?;
    match meant(&at.gate, &name).await {
        Ok(_) => Ok(ok(&json!({ "status": "success" }))),
        Err(error) if error.status == 404 => {
            // The names of Ollama's own library are not those of a repository.
            let is_repository = name.contains('/');
            let repository = if is_repository {
                argument(&name)
            } else {
                "OWNER/REPOSITORY"
            };
            let message = format!(
                "No connected computer has {}, and apps cannot start a download. Run `mesh-node \
                 pull {repository}` on a computer in the network.",
                Label::<NAME_BYTES_MAX>::truncated(&name)
            );
            Err(ApiError { message, ..error })
        }
        Err(error) => Err(error),
    }
}

async fn remove(State(at): State<Listener>, Whole(body): Whole) -> Result<Response, ApiError> {
    let advert = meant(&at.gate, &name_in(&body)?).await?;
    Err(not_allowed(&format!(
        "Apps cannot delete a model. Run `mesh-node rm {}` on the computer that has it.",
        argument(&advert.name)
    )))
}

/// A name for a command that the user will paste into a shell. Members choose their models' names.
fn argument(name: &str) -> &str {
    let is_plain = |it: char| it.is_alphanumeric() || "-_.:/@".contains(it);
    if name.chars().all(is_plain) && !name.starts_with('-') && name.len() <= NAME_BYTES_MAX {
        name
    } else {
        "NAME"
    }
}

fn not_allowed(message: &str) -> ApiError {
    ApiError::new(403, "not_allowed", message)
}

/// One model. Clients read from it whether they may offer tools, and how long a chat may be.
async fn show(State(at): State<Listener>, Whole(body): Whole) -> Result<Response, ApiError> {
    let advert = &meant(&at.gate, &name_in(&body)?).await?;
    let architecture = architecture(advert);
    let mut info =
        json!({ "general.architecture": architecture, "general.basename": &*advert.name });
    let numbers = [
        (
            "general.parameter_count".to_owned(),
            advert.details.parameters,
        ),
        (
            format!("{architecture}.context_length"),
            advert.context.into(),
        ),
        (
            format!("{architecture}.embedding_length"),
            advert.details.embedding_length.into(),
        ),
    ];
    for (key, number) in numbers.into_iter().filter(|(_, number)| *number > 0) {
        info[key] = number.into();
    }
    let preset = advert.details.preset.get().cloned().unwrap_or_default();
    let numbers = (preset.of_name.named()).map(|(name, value)| format!("{name} {value}"));
    let stops = (preset.stops.iter()).map(|it| format!("stop {}", json!(&**it)));
    Ok(ok(&json!({
        "modelfile": "",
        "parameters": Vec::from_iter(numbers.chain(stops)).join("\n"),
        "system": String::from_utf8_lossy(&preset.system.0),
        "template": "",
        "details": details(advert),
        "model_info": info,
        "capabilities": capabilities(advert),
        "modified_at": modified_at(advert, at.gate.front.models().since),
    })))
}

/// The release of Ollama whose API this is: programs refuse older ones, VS Code those before 0.6.4.
const OLLAMA_VERSION: &str = "0.12.0";
const UNKNOWN: &str = "unknown";
/// A hundred years, which Ollama's command line shows as "Forever".
const FOR_GOOD: Micros = Micros::from_secs(100 * 365 * 86_400);
const NO_CREATE: &str = "Apps cannot add a model. Run `mesh-node models load FILE.gguf` on the \
                         computer that has the file.";
const NO_COPY: &str = "Apps cannot copy a model. To get a member's model, run `mesh-node pull \
                       NAME` on the computer that needs it.";
const NO_PUSH: &str =
    "mesh-node does not upload models. Members can get a copy with `mesh-node pull NAME`.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_and_the_weights_are_read_from_the_names_that_files_have() {
        for (name, size, quantization) in [
            ("Qwen2.5-0.5B-Instruct-Q4_K_M", "0.5B", "Q4_K_M"),
            ("mixtral:8x7b-instruct-iq2_xs", "8X7B", "IQ2_XS"),
            ("smollm2-135m-f16", "135M", "F16"),
            ("builtin", "unknown", "unknown"),
            ("b-quick-m", "unknown", "unknown"),
        ] {
            assert_eq!(in_name(name, is_size), size);
            assert_eq!(in_name(name, is_quantization), quantization);
        }
    }

    #[test]
    fn an_empty_field_does_not_hide_the_other_one() {
        for body in [
            r#"{"model":"","name":"a"}"#,
            r#"{"name":"","model":"a"}"#,
            r#"{"name":"a"}"#,
        ] {
            assert_eq!(name_in(body.as_bytes()).unwrap(), "a", "{body}");
        }
        assert_eq!(
            name_in(br#"{"model":"","name":null}"#).unwrap_err().status,
            400
        );
    }

    #[test]
    fn a_suggested_command_runs_nothing_that_a_name_contains() {
        assert_eq!(
            argument("unsloth/Qwen3-4B-GGUF:Q4_K_M"),
            "unsloth/Qwen3-4B-GGUF:Q4_K_M"
        );
        assert_eq!(["a; reboot", "$(id)", "--all"].map(argument), ["NAME"; 3]);
    }
}
