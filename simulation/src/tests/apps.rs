//! Tests of the built-in application actors, which use the public runtime.

mod chat_faults;
mod chat_files;
mod chat_links;
mod chats;
mod transfers;
mod turns;

use crate::{Mesh, secs};
use actor::{Actor, ActorRef, Context, Name, Outcome, Reply, Sender};
use messages::Address;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Sends an ask as a CLI command would, and records the reply.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
struct User<A: Actor>(Vec<Result<A::Reply, actor::Error>>);

impl<A: Actor> Actor for User<A> {
    type Message = (ActorRef<A>, A::Message);
    type Reply = ();
    type Tag = ();

    fn handle(
        &mut self,
        ctx: &mut Context<Self>,
        _: Sender<()>,
        (to, it): Self::Message,
    ) -> Outcome {
        Ok(ctx.ask(to, &it, Duration::from_secs(15), ())?)
    }

    fn on_reply(&mut self, _: &mut Context<Self>, (): (), reply: Reply) -> Outcome {
        self.0.push(reply.read::<A>());
        Ok(())
    }
}

impl<A: Actor> User<A> {
    const NAME: Name<Self> = Name::new("user");

    fn registration() -> actor::Registration {
        actor::Registration::new(Self::NAME, || Self(Vec::new())).in_all_networks()
    }
}

/// Sends an ask and waits for the reply. Returns `None` if the node or an actor crashes.
fn try_ask<A: Actor>(
    mesh: &mut Mesh,
    node: usize,
    to: ActorRef<A>,
    message: A::Message,
) -> Option<A::Reply>
where
    A::Reply: Clone,
{
    let count = |mesh: &Mesh| mesh.actor(node, User::<A>::NAME).map(|it| it.0.len());
    let before = count(mesh)?;
    mesh.tell_actor(node, User::<A>::NAME, &(to, message))
        .ok()?;
    mesh.run_until(secs(16), |it| count(it) != Some(before));
    mesh.actor(node, User::<A>::NAME)?
        .0
        .get(before)?
        .clone()
        .ok()
}

fn fact<A>(mesh: &Mesh, node: usize, actor: Name<A>, name: &str) -> u64 {
    let facts = mesh.facts(node, Address::App(actor.untyped()));
    let found = facts.iter().find(|(key, _)| *key == name);
    found.unwrap().1.parse().unwrap()
}
