//! The downloads that the page has begun. Each is a `pull` of the node's own program, which goes on
//! when the page is closed, and ends with the node.

use crate::api::{Listener, Sent, ok};
use crate::commands::{TEXT_BYTES_MAX, program, unstarted, why_failed};
use crate::error::ApiError;
use axum::extract::State;
use axum::response::Response;
use host::Locked;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

/// The downloads, by what their user has written.
#[derive(Debug, Default)]
pub(crate) struct Downloads(Mutex<BTreeMap<String, Download>>);

/// Dropping it ends its command. The same download goes on from there.
#[derive(Debug)]
struct Download {
    child: Child,
    printed: Arc<Mutex<Printed>>,
}

#[derive(Debug, Default)]
struct Printed {
    /// The last line: the progress, or the model that is there.
    last: Value,
    /// What it has printed beside that, once it has ended.
    errors: Option<Vec<u8>>,
}

impl Download {
    fn begin(mut program: Command, model: &str) -> Result<Self, String> {
        program.args(["pull", "--", model]).stdin(Stdio::null());
        let child = program
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn();
        let mut child = child.map_err(|error| unstarted(&error))?;
        let printed = Arc::<Mutex<Printed>>::default();
        let (pipes, seen) = (
            child.stdout.take().zip(child.stderr.take()),
            Arc::clone(&printed),
        );
        std::thread::spawn(move || {
            let Some((lines, others)) = pipes else { return };
            for line in BufReader::new(lines).lines().map_while(Result::ok) {
                seen.locked().last = serde_json::from_str(&line).unwrap_or_default();
            }
            let mut errors = Vec::new();
            let _ = others.take(TEXT_BYTES_MAX as u64).read_to_end(&mut errors);
            seen.locked().errors = Some(errors);
        });
        Ok(Self { child, printed })
    }

    fn runs(&self) -> bool {
        self.printed.locked().errors.is_none()
    }

    fn json(&self, asked: &str) -> Value {
        let Printed { last, errors } = &*self.printed.locked();
        match errors {
            None => json!({ "asked": asked, "state": "running", "progress": last }),
            Some(_) if last["path"].is_string() => {
                json!({ "asked": asked, "state": "done", "model": last["model"] })
            }
            Some(errors) => json!({ "asked": asked, "state": "failed", "why": why_failed(errors) }),
        }
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Downloads {
    fn begin(&self, program: Command, model: &str) -> Result<(), String> {
        let mut all = self.0.locked();
        if all.get(model).is_some_and(Download::runs) {
            return Ok(());
        }
        if all.len() >= DOWNLOADS_MAX {
            all.retain(|_, download| download.runs());
        }
        if all.len() >= DOWNLOADS_MAX {
            return Err(format!(
                "{DOWNLOADS_MAX} downloads are running: wait for one, or stop it"
            ));
        }
        all.insert(model.to_owned(), Download::begin(program, model)?);
        Ok(())
    }

    pub(crate) fn end_all(&self) {
        self.0.locked().clear();
    }

    fn json(&self) -> Value {
        let all = self.0.locked();
        let all: Vec<Value> = all.iter().map(|(asked, it)| it.json(asked)).collect();
        json!({ "downloads": all })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Wanted {
    model: String,
    /// Whether it is to end, and to leave the list.
    #[serde(default)]
    forget: bool,
}

/// `GET /api/downloads`.
pub(crate) async fn list(State(at): State<Listener>) -> Response {
    ok(&at.gate.front.downloads().json())
}

/// `POST /api/downloads`.
pub(crate) async fn change(
    State(at): State<Listener>,
    Sent(wanted): Sent<Wanted>,
) -> Result<Response, ApiError> {
    let (downloads, model) = (at.gate.front.downloads(), wanted.model.trim());
    if model.is_empty() || model.len() > NAME_BYTES_MAX {
        return Err(ApiError::value(
            "model",
            "write a model's name, or the address of its page",
        ));
    }
    if wanted.forget {
        downloads.0.locked().remove(model);
    } else {
        let begun = downloads.begin(program(&at)?, model);
        begun.map_err(|why| ApiError::new(409, "refused", &why))?;
    }
    Ok(ok(&downloads.json()))
}

/// More at once share one line, and none arrives sooner.
const DOWNLOADS_MAX: usize = 8;
/// The address of a file on a hub.
const NAME_BYTES_MAX: usize = 1_024;

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    fn running(script: &str) -> Command {
        let mut program = Command::new("sh");
        program.args(["-c", script]);
        program
    }

    fn until(downloads: &Downloads, holds: impl Fn(&Value) -> bool) {
        let looks =
            (0..2_000).inspect(|_| std::thread::sleep(std::time::Duration::from_millis(10)));
        let mut seen = looks.map(|_| downloads.json()["downloads"].take());
        assert!(seen.any(|all| holds(&all)), "{}", downloads.json());
    }

    #[test]
    fn each_download_shows_its_progress_or_its_end_and_few_run_at_once() {
        let downloads = Downloads::default();
        let slow = || running(r#"echo '{"done":1}'; exec sleep 60"#);
        downloads
            .begin(running(r#"echo '{"model":"m","path":"p"}'"#), "a")
            .unwrap();
        downloads
            .begin(running("echo 'mesh-node: no disk' >&2"), "b")
            .unwrap();
        downloads.begin(slow(), "c").unwrap();
        let expected = json!([
            { "asked": "a", "state": "done", "model": "m" },
            { "asked": "b", "state": "failed", "why": "no disk" },
            { "asked": "c", "state": "running", "progress": { "done": 1 } },
        ]);
        until(&downloads, |all| *all == expected);
        let begun = (0..20).filter(|at| downloads.begin(slow(), &at.to_string()).is_ok());
        assert_eq!(begun.count(), DOWNLOADS_MAX - 1);
        downloads.end_all();
        assert_eq!(downloads.json(), json!({ "downloads": [] }));
    }
}
