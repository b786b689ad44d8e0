//! Repairs the JSON that servers write, and serde rejects. rmcp ignores such a message, so its call
//! would wait until it times out.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

/// One message of a server. Results may hold pictures.
pub(super) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// JavaScript writes half of an emoji where it cuts a text, and Python writes `NaN`. A program on
/// Windows may not write UTF-8.
pub(super) fn repaired(json: &[u8]) -> String {
    let json = String::from_utf8_lossy(json);
    let json = messages::without_lone_surrogates(&json);
    let (mut all, mut rest, mut is_quoted) = (String::with_capacity(json.len()), &*json, false);
    while let Some(first) = rest.chars().next() {
        let mut words = ["NaN", "Infinity", "-Infinity"].into_iter();
        let (length, instead) = match (first, is_quoted) {
            ('\\', true) => (rest.ceil_char_boundary(2), None),
            ('N' | 'I' | '-', false) => match words.find(|it| rest.starts_with(it)) {
                Some(word) => (word.len(), Some("null")),
                None => (1, None),
            },
            _ => (first.len_utf8(), None),
        };
        // A server may print other lines between its messages.
        is_quoted = (is_quoted != (first == '"')) && first != '\n';
        all += instead.unwrap_or(&rest[..length]);
        rest = &rest[length..];
    }
    all
}

/// A child's output, repaired line by line. It fails at a line that is too long.
pub(super) struct Lines<R> {
    source: R,
    open: Vec<u8>,
    ready: io::Cursor<String>,
}

impl<R> Lines<R> {
    pub(super) fn new(source: R) -> Self {
        Self {
            source,
            open: Vec::new(),
            ready: io::Cursor::default(),
        }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for Lines<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.ready.position() >= self.ready.get_ref().len() as u64 {
            let mut bytes = [0; 8 << 10];
            let mut new = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut self.source).poll_read(cx, &mut new))?;
            let new = new.filled();
            let end = new
                .iter()
                .rposition(|it| *it == b'\n')
                .map_or(0, |at| at + 1);
            if end > 0 || new.is_empty() {
                let mut whole = std::mem::take(&mut self.open);
                whole.extend(&new[..end]);
                self.ready = io::Cursor::new(repaired(&whole));
            }
            self.open.extend(&new[end..]);
            if new.is_empty() {
                break;
            } else if self.open.len() > MESSAGE_BYTES_MAX {
                return Poll::Ready(Err(io::ErrorKind::FileTooLarge.into()));
            }
        }
        Pin::new(&mut self.ready).poll_read(cx, buffer)
    }
}
