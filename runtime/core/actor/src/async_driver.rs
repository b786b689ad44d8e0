//! Drivers that work on many requests at once: each request is a future. This crate only gives
//! them their types. A node runs them on tokio, and the simulator polls them itself.

use crate::payload::{decode, encode};
use crate::streams::ITEM;
use crate::{Actor, Context, Data, Error, Failure, Outcome, Sender};
use messages::wire::latest::actors::Payload;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::future::{poll_fn, ready};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// Requests of one driver at once. Each may have one item on its way: 64 MiB of the largest.
pub const TASKS_MAX: usize = 256;

/// A future of any type.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A driver's function, for encoded messages.
pub type Handler = Box<dyn FnMut(&Payload, Arc<dyn TaskHost>) -> Result<Work, Error> + Send>;

/// The future of one request, with its encoded reply.
pub type Work = BoxFuture<'static, Result<Payload, Error>>;

/// What runs a task: a node, or the simulator.
pub trait TaskHost: Send + Sync {
    /// Sends an item, and waits until the asker has taken it. It does not fail.
    fn send(&self, item: Payload) -> BoxFuture<'_, Result<(), Error>>;
    /// Waits.
    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()>;
}

/// An asynchronous function from `M` to `R`, which may send items of the type `I` meanwhile.
/// [`Registration::async_driver`](crate::Registration::async_driver) registers one.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct AsyncDriver<M, R, I = ()>(PhantomData<fn(M, I) -> R>);

/// One request at an [`AsyncDriver`]. Its future is dropped when the asker cancels, times out or
/// ends.
pub struct Task<I = ()>(Arc<dyn TaskHost>, PhantomData<fn(I)>);

impl<I: Data> Task<I> {
    /// Sends the asker an item, and waits until it has taken that.
    #[must_use = "the item is sent only if this is awaited"]
    pub fn send(&mut self, item: I) -> BoxFuture<'_, Result<(), Error>> {
        match encode(ITEM, &item) {
            Ok(item) => self.0.send(item),
            Err(why) => Box::pin(ready(Err(why))),
        }
    }

    /// Waits. In the simulator this takes virtual time.
    #[must_use = "it waits only if it is awaited"]
    pub fn sleep(&self, time: Duration) -> BoxFuture<'_, ()> {
        self.0.sleep(time)
    }
}

impl<M: Data, R: Data, I: Data> AsyncDriver<M, R, I> {
    pub(crate) const fn placeholder() -> Self {
        Self(PhantomData)
    }

    pub(crate) fn erase<W>(mut function: impl FnMut(M, Task<I>) -> W + Send + 'static) -> Handler
    where
        W: Future<Output = R> + Send + 'static,
    {
        Box::new(move |message, host| {
            let work = function(decode(Self::VERSION, message)?, Task(host, PhantomData));
            let (mut work, encoded) = (Box::pin(work), |it| encode(Self::VERSION, &it));
            Ok(Box::pin(poll_fn(move |cx| {
                work.as_mut().poll(cx).map(encoded)
            })))
        })
    }
}

/// This gives references and asks their types. The function does the work.
impl<M: Data, R: Data, I: Data> Actor for AsyncDriver<M, R, I> {
    type Message = M;
    type Reply = R;
    type Tag = ();

    fn handle(&mut self, _: &mut Context<Self>, _: Sender<R>, _: M) -> Outcome {
        Err(Failure::new("use `Registration::async_driver`"))
    }
}

impl<M, R, I> fmt::Debug for AsyncDriver<M, R, I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AsyncDriver")
    }
}

impl<I> fmt::Debug for Task<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Task")
    }
}
