//! Drivers that handle requests concurrently, one future per request. This crate only defines the
//! types. A node runs the futures on tokio, and the simulator polls them itself.

use crate::payload::{decode, encode};
use crate::streams::ITEM;
use crate::{Actor, Context, Data, Error, Failure, Outcome, Sender};
use messages::wire::actors::Payload;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::future::{poll_fn, ready};
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// The maximum concurrent requests per driver. Each may have one item in flight, up to 64 MiB in
/// total.
pub const TASKS_MAX: usize = 256;

/// A boxed, type-erased future.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A type-erased driver function that operates on encoded messages.
pub type Handler = Box<dyn FnMut(&Payload, Arc<dyn TaskHost>) -> Result<Work, Error> + Send>;

/// A request's future, which resolves to the encoded reply.
pub type Work = BoxFuture<'static, Result<Payload, Error>>;

/// The environment that runs a task: a node or the simulator.
pub trait TaskHost: Send + Sync {
    /// Sends an item and waits until the caller has consumed it. Never fails.
    fn send(&self, item: Payload) -> BoxFuture<'_, Result<(), Error>>;
    /// Sleeps for `time`.
    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()>;
}

/// An async function from `M` to `R` that may stream items of type `I` while it runs. Register one
/// with [`Registration::async_driver`](crate::Registration::async_driver).
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct AsyncDriver<M, R, I = ()>(PhantomData<fn(M, I) -> R>);

/// An in-flight request to an [`AsyncDriver`]. Its future is dropped if the caller cancels, times
/// out or exits.
pub struct Task<I = ()>(Arc<dyn TaskHost>, PhantomData<fn(I)>);

impl<I: Data> Task<I> {
    /// Sends an item to the caller and waits until it has been consumed.
    #[must_use = "the item is sent only if this is awaited"]
    pub fn send(&mut self, item: I) -> BoxFuture<'_, Result<(), Error>> {
        match encode(ITEM, &item) {
            Ok(item) => self.0.send(item),
            Err(why) => Box::pin(ready(Err(why))),
        }
    }

    /// Sleeps for `time`, which is virtual in the simulator.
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

/// This impl only supplies the types for references and asks. The registered function does the
/// work.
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
