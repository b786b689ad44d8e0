//! Adapts a manager's requests to operations, and keeps paths out of the replies.

use commands::{Client, Command, Right};
use driver_api::Front;
use driver_page::downloads_json;
use messages::command::Manage;
use messages::downloader::Request;
use serde_json::{Map, Value, json};
use tokio::runtime::Handle;

const NO_PATH: &str = "Choose a model by its name. To add a file, use that computer's own page.";

/// Carries out an action. It blocks, on a thread of the node's runtime.
pub(crate) fn run(commands: &Client, front: &Front, action: &Manage) -> Result<Value, String> {
    let mut json = carry_out(commands, front, action).map_err(|why| without_paths(&why))?;
    let downloads = json.get_mut("downloads").and_then(Value::as_array_mut);
    for download in downloads.into_iter().flatten() {
        if let Some(Value::String(why)) = download.get_mut("why") {
            *why = without_paths(why);
        }
    }
    Ok(json)
}

/// A path names its user, and folders that are none of a manager's business.
fn without_paths(why: &str) -> String {
    let starts_path = |word: &str| word.starts_with('/') || word.contains('\\');
    match why.split([' ', '`', '"', '(']).any(starts_path) {
        true => "That computer's disk is full, or a file there cannot be used. Its own page has \
                 the details."
            .to_owned(),
        false => why.to_owned(),
    }
}

fn carry_out(commands: &Client, front: &Front, action: &Manage) -> Result<Value, String> {
    let downloads = |request| {
        let answer = Handle::current().block_on(front.downloads(request));
        let all = answer.map_err(|error| error.message)?;
        Ok::<_, String>(downloads_json(&all))
    };
    let text = |error: commands::Error| error.to_string();
    let run = |command| commands.run_as(Right::Manager, &command).map_err(text);
    match action.clone() {
        Manage::Show => {
            let mut json = downloads(Request::List)?;
            json["models"] = json!(commands.managed_models().map_err(text)?);
            json["advised"] = json!(commands.advice_for_manager());
            json["paused"] = commands.rules().map_err(text)?.rules.is_paused.into();
            Ok(json)
        }
        Manage::Get(model) if is_path(&model) => Err(NO_PATH.to_owned()),
        Manage::Get(model) => downloads(Request::Start(model)),
        Manage::Dismiss(model) => downloads(Request::Forget(model)),
        Manage::Load(model) => run(Command::LoadListed {
            model,
            loaded: true,
        }),
        Manage::Unload(model) => run(Command::LoadListed {
            model,
            loaded: false,
        }),
        Manage::Delete(model) => run(Command::DeleteListed { model }),
        Manage::Pause(paused) => run(Command::Pause { paused }),
        Manage::Run { task, input } => {
            let command = serde_json::from_str(&input).and_then(|mut fields: Map<_, _>| {
                fields.insert("task".to_owned(), json!(task));
                serde_json::from_value(fields.into())
            });
            run(command
                .map_err(|why| format!("That computer does not support this task: {why}"))?)
        }
    }
}

/// The downloader opens no such file. This gives the manager a clear reason.
fn is_path(text: &str) -> bool {
    text.trim_start().starts_with(['/', '.', '~'])
        || text.contains(['\\', '=']) && !text.contains("://")
}

#[cfg(test)]
mod tests {
    use super::without_paths;

    #[test]
    fn an_error_for_a_manager_keeps_the_name_of_a_model_but_no_path() {
        for why in [
            "/srv/anna/models has 12 GB free",
            r"Cannot read D:\anna\x.gguf",
        ] {
            assert!(!without_paths(why).contains("anna"), "{why}");
        }
        let plain = "org/Tiny-GGUF has no file Q2_K.";
        assert_eq!(without_paths(plain), plain);
    }
}
