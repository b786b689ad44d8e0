//! Drivers: functions that perform work forbidden to actors, such as file I/O.

use crate::payload::{decode, encode};
use crate::{Actor, Context, Data, Error, Failure, Outcome, Sender};
use messages::wire::actors::Payload;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A type-erased driver function that operates on encoded messages.
pub type Function = Box<dyn FnMut(&Payload) -> Result<Payload, Error> + Send>;

/// A function from `M` to `R` that may block. Actors call it with an ask, like any other actor.
/// Register one with [`Registration::driver`](crate::Registration::driver).
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct Driver<M, R> {
    #[serde(skip)]
    function: Option<Box<dyn FnMut(M) -> R + Send>>,
}

impl<M: Data, R: Data> Driver<M, R> {
    pub(crate) fn new(function: impl FnMut(M) -> R + Send + 'static) -> Self {
        let function = Some(Box::new(function) as _);
        Self { function }
    }

    pub(crate) fn erase(mut function: impl FnMut(M) -> R + Send + 'static) -> Function {
        Box::new(move |message| encode(Self::VERSION, &function(decode(Self::VERSION, message)?)))
    }
}

/// Only the simulator uses this impl. A real node runs the function on a thread.
impl<M: Data, R: Data> Actor for Driver<M, R> {
    type Message = M;
    type Reply = R;
    type Tag = ();

    fn handle(&mut self, ctx: &mut Context<Self>, from: Sender<R>, message: M) -> Outcome {
        let lost = || Failure::new("a driver's state cannot be saved and read again");
        let function = self.function.as_mut().ok_or_else(lost)?;
        Ok(ctx.reply(&from, &function(message))?)
    }
}

impl<M, R> fmt::Debug for Driver<M, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Driver")
    }
}
