//! A program that embeds a node, beside a `mesh-node` with real models.

use super::real::file;
use crate::{Folder, Node, ticket};
use node::actor::{Actor, Context, ModelError, Name, Outcome, Registration, Sender};
use node::{Chat, Handle};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);
const ASKER: Name<Asker> = Name::new("asker");

/// Replies with what the named model says.
#[derive(Serialize, Deserialize)]
struct Asker;

impl Actor for Asker {
    type Message = String;
    type Reply = String;
    type Tag = Sender<String>;

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<String>, model: String) -> Outcome {
        Ok(ctx.chat(Chat::new(model).user("Hi").temperature(0.0), PATIENCE, from)?)
    }

    fn on_answer(
        &mut self,
        ctx: &mut Context<Self>,
        from: Sender<String>,
        answer: Result<String, ModelError>,
    ) -> Outcome {
        Ok(ctx.reply(&from, &answer.unwrap_or_else(|it| it.to_string()))?)
    }
}

async fn use_the_models(node: &Handle) {
    let texts = ["a cat", "the tax is due", "a cat"];
    let vectors = node.embed("embed", &texts).await.unwrap();
    assert_eq!(Vec::from_iter(vectors.iter().map(Vec::len)), [32; 3]);
    assert!(vectors[0] == vectors[2] && vectors[0] != vectors[1]);
    let refused = node.embed("think", &texts).await.unwrap_err();
    assert!(refused.to_string().contains("embedding"), "{refused}");

    let (asker, model) = (ASKER.at(node.id()), "think".to_owned());
    let answer = node.ask(asker, &model, PATIENCE).await;
    assert_eq!(answer.as_deref(), Ok("Hello"), "without its reasoning");

    let copy = node.pull("embed").await.unwrap();
    let [copy, original] = [copy.path.into(), file("embed.gguf")].map(std::fs::read);
    assert!(copy.unwrap() == original.unwrap());
}

#[test]
fn a_program_embeds_texts_asks_a_model_from_an_actor_and_copies_a_model() {
    let files = ["embed.gguf", "think.gguf"].map(|name| file(name).display().to_string());
    let arguments = ["--model", &files[0], "--model", &files[1], "--threads", "1"];
    let server = Node::serve(&Folder::new(), &arguments);
    server.wait_for_model("embed", true);
    server.wait_for_model("think", true);
    let home = Folder::new();
    let builder = node::Node::builder().home(home.path());
    let builder = (builder.join(ticket(&server)))
        .listen("127.0.0.1:0".parse().unwrap())
        .actor(Registration::new(ASKER, || Asker));
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let node = builder.start().await.unwrap();
        use_the_models(&node).await;
        node.stop().await;
    });
}
