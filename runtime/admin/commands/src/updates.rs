//! Requests to the running node's updater.

use crate::{Client, Error};
use updater::{Answer, Message, Request, Status, UPDATER};

impl Client {
    /// Begins a step of an update, and returns the status without waiting for its end. A node that
    /// was built from source refuses.
    pub fn ask_updater(&self, request: Request) -> Result<Status, Error> {
        match self.ask_actor(UPDATER, &Message::User(request))? {
            Answer::Status(status) => Ok(status),
            Answer::Turn(_) => Err(Error::OtherAnswer),
        }
    }
}
