//! A connection's socket: a client that takes nothing, or is gone, does not hold it for ever.
//!
//! Errors of the HTTP layer from before it has a request keep their status here, and get the error
//! object that all other errors have. The layer writes such an answer by itself, without a body and
//! outside of the service, so the socket is the only place that sees it.

use crate::api::REQUEST_ID;
use crate::error::ApiError;
use crate::in_progress::Gate;
use axum::http::StatusCode;
use bytes::{Buf, Bytes};
use messages::RequestId;
use std::future::Future;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep, timeout_at};

/// How long a closed connection still reads, counted from the last received byte. Otherwise the
/// client would lose an answer that was sent before its request was read to the end.
const LINGER: Duration = Duration::from_secs(1);
/// The upper limit of that time: slow machines send the largest request within it.
const LINGER_MAX: Duration = Duration::from_secs(5);
/// The most bytes that a closed connection still reads.
const LINGER_BYTES_MAX: usize = 64 << 20;
/// How often a connection is checked for a client that is gone. The HTTP layer notices most of them
/// at once, but none behind bytes that it has yet to read.
const GONE_LOOK: Duration = Duration::from_secs(1);

/// The socket as the HTTP layer sees it.
#[derive(Debug)]
pub(crate) struct Socket {
    stream: Arc<TcpStream>,
    stalled: Option<Pin<Box<Sleep>>>,
    gate: Arc<Gate>,
    /// The rest of an answer that replaces one of the HTTP layer's own.
    refusal: Bytes,
}

impl Socket {
    pub(crate) const fn new(stream: Arc<TcpStream>, gate: Arc<Gate>) -> Self {
        Self {
            stream,
            stalled: None,
            gate,
            refusal: Bytes::new(),
        }
    }

    /// Replaces an answer of the HTTP layer's own by a better one, which a flush writes. Returns
    /// whether it was such an answer.
    fn refuses(&mut self, written: &[u8]) -> bool {
        let Some(answer) = as_api_error(written, || self.gate.front.mint()) else {
            return false;
        };
        self.refusal = answer.into();
        true
    }

    fn poll_refusal(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.refusal.is_empty() {
            let rest = self.refusal.clone();
            let taken = ready!(self.poll_try(cx, |stream| stream.try_write(&rest)))?;
            self.refusal.advance(taken);
        }
        Poll::Ready(Ok(()))
    }

    /// Writes when there is room. It is an error if the client takes nothing for too long.
    fn poll_try(
        &mut self,
        cx: &mut Context<'_>,
        write: impl Fn(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            match self.stream.poll_write_ready(cx) {
                Poll::Ready(ready) => ready?,
                Poll::Pending => return self.poll_stall(cx),
            }
            match write(&self.stream) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => {
                    self.stalled = None;
                    return Poll::Ready(result);
                }
            }
        }
    }

    fn poll_stall(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let limit = self.gate.front.config().limits.stall_time;
        let stalled = self.stalled.get_or_insert_with(|| Box::pin(sleep(limit)));
        let over = stalled.as_mut().poll(cx);
        over.map(|()| Err(ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            ready!(self.stream.poll_read_ready(cx))?;
            match self.stream.try_read_buf(buf) {
                Ok(_) => return Poll::Ready(Ok(())),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.refuses(bytes) {
            return Poll::Ready(Ok(bytes.len()));
        }
        self.poll_try(cx, |stream| stream.try_write(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let [head] = parts
            && self.refuses(head)
        {
            return Poll::Ready(Ok(head.len()));
        }
        self.poll_try(cx, |stream| stream.try_write_vectored(parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_refusal(cx)
    }

    /// What is left to do is up to [`linger`].
    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(cx)
    }
}

/// Closes the sending direction, then reads until the client has closed its own.
pub(crate) async fn linger(stream: &TcpStream) {
    // An error means that the client has closed it already.
    let _ = socket2::SockRef::from(stream).shutdown(std::net::Shutdown::Write);
    let end = Instant::now() + LINGER_MAX;
    let (mut scratch, mut discarded) = (vec![0; 4096], 0);
    while discarded < LINGER_BYTES_MAX {
        let until = end.min(Instant::now() + LINGER);
        if !matches!(timeout_at(until, stream.readable()).await, Ok(Ok(()))) {
            return;
        }
        match stream.try_read(&mut scratch) {
            Ok(read) if read > 0 => {
                discarded += read;
                tokio::task::consume_budget().await;
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Ok(_) | Err(_) => return,
        }
    }
}

/// Returns when the client has closed the connection, even where bytes before that wait to be read.
pub(crate) async fn gone(stream: &TcpStream) {
    loop {
        sleep(GONE_LOOK).await;
        let ready = pin!(stream.ready(Interest::READABLE));
        let looked = ready.poll(&mut Context::from_waker(Waker::noop()));
        if let Poll::Ready(state) = looked
            && state.is_ok_and(|state| state.is_read_closed())
        {
            return;
        }
    }
}

/// A header of each error that the HTTP layer writes by itself. The rest of a body may begin like a
/// head, but no body of this server contains this: JSON has no raw line ends.
const EMPTY: &str = "\r\ncontent-length: 0\r\n";

/// The complete answer that replaces an error of the HTTP layer's own; nothing for an answer of the
/// service, which has an id.
fn as_api_error(written: &[u8], id: impl FnOnce() -> RequestId) -> Option<Vec<u8>> {
    let status = written.strip_prefix(b"HTTP/1.1 ")?.get(..3)?;
    let status = StatusCode::from_bytes(status).ok()?;
    let is_own = || {
        let head = String::from_utf8_lossy(written);
        head.contains(EMPTY) && !head.contains(REQUEST_ID)
    };
    if !status.is_client_error() || !is_own() {
        return None;
    }
    let (code, message) = match status {
        StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE | StatusCode::URI_TOO_LONG => (
            "head_too_large",
            "The request's path or headers are too large. Send fewer headers, and put data in the \
             body.",
        ),
        _ => (
            "bad_request",
            "The request is not valid HTTP/1.1. Check its first line and its headers.",
        ),
    };
    let body = ApiError::new(status.as_u16(), code, message)
        .object()
        .to_string();
    let answer = format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\
         connection: close\r\n{REQUEST_ID}: {}\r\n\r\n{body}",
        body.len(),
        id(),
    );
    Some(answer.into_bytes())
}

#[cfg(test)]
mod tests {
    use super::as_api_error;
    use messages::RequestId;

    #[test]
    fn the_rest_of_a_body_is_no_error_of_the_http_layer() {
        let id = || RequestId { boot: 0, n: 0 };
        assert_eq!(as_api_error(b"HTTP/1.1 404 is what it said.\"}", id), None);
    }
}
