//! The records of the node's own network while no node runs.
//!
//! The gossip store is a pure machine. Here it gets the rows of the home and the requests that a
//! user would make, and it returns the same writes as in a running node.

use crate::ImportError;
use bytes::Bytes;
use driver_store::NodeSigner;
use kernel::{Ctx, DynMachine, Effect, Entropy, Outbox, Signer, StepInput};
use messages::gossip_store::{AdminRequest, Input, Seed, Shared};
use messages::observer::Asker;
use messages::ports::control::{self, Answer};
use messages::ports::store::{Command, Item, Key};
use messages::{Kind, Message, Mono, NetworkId, Now, QueryId, Token, Wall};
use std::sync::Arc;

/// A gossip store without any other actor.
pub(crate) struct Records {
    store: Box<dyn DynMachine>,
    network: NetworkId,
    now: Now,
}

#[derive(Debug)]
pub(crate) enum Reply {
    Answer(Answer),
    /// Writes that have to be made, and then reported to the store.
    Write(Token, Vec<(Key, Option<Bytes>)>),
}

impl Records {
    pub(crate) fn open(
        signer: Arc<NodeSigner>,
        network: NetworkId,
        wall: Wall,
        rows: Vec<Item>,
    ) -> Result<Self, ImportError> {
        let seed = Seed {
            network,
            me: signer.node(),
            shares: true,
        };
        let ctx = Ctx {
            // Random numbers name tokens and choose neighbours: a store by itself needs none.
            entropy: Entropy::from_number(0),
            signer,
            tree: None,
        };
        let store = tree::build(&messages::Seed::GossipStore(seed), ctx)
            .ok_or_else(|| ImportError::Records("the gossip store cannot be built".to_owned()))?;
        let mono = Mono::default();
        let mut records = Self {
            store,
            network,
            now: Now { mono, wall },
        };
        records.tell(Input::Loaded(rows))?;
        Ok(records)
    }

    /// What is in force of a kind.
    pub(crate) fn read(&mut self, kind: Kind) -> Result<Shared, ImportError> {
        let reply = self.ask(AdminRequest::Read(kind))?;
        let Reply::Answer(Answer::Shared(shared)) = reply else {
            return Err(ImportError::Records(format!("{reply:?}")));
        };
        Ok(*shared)
    }

    pub(crate) fn ask(&mut self, request: AdminRequest) -> Result<Reply, ImportError> {
        let query = QueryId(0);
        let request = Box::new(request);
        let effects = self.tell(Input::Admin {
            query,
            asker: Asker::Control,
            request,
        })?;
        let reply = effects.into_iter().find_map(|effect| match effect {
            Effect::Tell(Message::Control(control::Command::Answer { answer, .. })) => {
                Some(Reply::Answer(*answer))
            }
            Effect::Tell(Message::Store(Command::Commit { token, writes, .. })) => {
                Some(Reply::Write(token, writes))
            }
            Effect::Tell(_)
            | Effect::Start(_)
            | Effect::Stop(..)
            | Effect::Watch(_)
            | Effect::Unwatch(_) => None,
        });
        reply.ok_or_else(|| ImportError::Records("no answer".to_owned()))
    }

    /// Reports to the store that a write is durable.
    pub(crate) fn wrote(&mut self, token: Token) -> Result<(), ImportError> {
        self.tell(Input::Committed(token)).map(drop)
    }

    fn tell(&mut self, input: Input) -> Result<Vec<Effect>, ImportError> {
        let mut out = Outbox::new();
        let message = StepInput::Message(Message::GossipStore(self.network, input));
        let step = self.store.step(self.now, message, &mut out);
        step.map_err(|failure| ImportError::Records(failure.0))?;
        Ok(std::mem::take(out.effects_mut()))
    }
}
