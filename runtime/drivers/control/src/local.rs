//! Requests from within the node's process. They take the same way as those of the socket.

use crate::client::ANSWER_WAIT;
use crate::driver::{CONNECTIONS_MAX, Handler, OWN_USER};
use messages::ports::management::{REQUEST_BYTES_MAX, Request, Response, encode};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;

#[derive(Debug)]
struct Call {
    request: Request,
    reply: SyncSender<Response>,
}

/// Asks the control driver of a node in this process. Cheap to clone.
#[derive(Clone, Debug)]
pub struct LocalClient(mpsc::Sender<Call>);

/// The other end. Like the socket it outlives the driver's incarnations, so requests wait for a
/// restart.
#[derive(Clone, Debug)]
pub struct LocalListener(Arc<Mutex<mpsc::Receiver<Call>>>);

/// Why a node in this process has not answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LocalError {
    /// The request was not taken.
    #[error("mesh-node has stopped or is handling too many requests. Try again in a moment.")]
    Closed,
    /// It was taken, and may have been carried out.
    #[error("mesh-node did not answer in time. Check whether the change was made.")]
    Lost,
}

impl LocalClient {
    /// A client, and the end that a [`ControlSocket`](crate::ControlSocket) serves.
    #[must_use]
    pub fn pair() -> (Self, LocalListener) {
        let (sender, receiver) = mpsc::channel(CONNECTIONS_MAX);
        (Self(sender), LocalListener(Arc::new(Mutex::new(receiver))))
    }

    /// Sends a request, and blocks until it is answered. Do not call it from an async task.
    pub fn ask(&self, request: &Request) -> Result<Response, LocalError> {
        if let Err(error) = encode(request, REQUEST_BYTES_MAX) {
            return Ok(Response::Refused(error.to_string()));
        }
        let (request, (reply, response)) = (request.clone(), sync_channel(1));
        let sent = self.0.try_send(Call { request, reply });
        sent.map_err(|_| LocalError::Closed)?;
        let response = response.recv_timeout(ANSWER_WAIT);
        response.map_err(|_| LocalError::Lost)
    }
}

impl Handler {
    pub(crate) async fn serve_local(self, listener: LocalListener) {
        let (mut calls, mut running) = (listener.0.lock().await, JoinSet::new());
        while let Some(Call { request, reply }) = calls.recv().await {
            let handler = self.clone();
            running.spawn(self.port.supervise(async move {
                // A caller that has given up needs no answer.
                let _ = reply.try_send(handler.carry_out(request, OWN_USER).await);
            }));
            while running.try_join_next().is_some() {}
            if running.len() >= CONNECTIONS_MAX {
                running.join_next().await;
            }
        }
    }
}
