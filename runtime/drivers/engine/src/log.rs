//! What a child prints.

use tokio::io::{AsyncRead, AsyncReadExt};

/// The child's output, which goes to the node's log within limits.
#[derive(Debug)]
pub(crate) struct Log<T> {
    output: T,
    engine: String,
    line: Vec<u8>,
    lines: u32,
    /// The last line that was not empty.
    pub(crate) last: String,
}

impl<T: AsyncRead + Unpin> Log<T> {
    pub(crate) const fn new(output: T, engine: String) -> Self {
        Self {
            output,
            engine,
            line: Vec::new(),
            lines: 0,
            last: String::new(),
        }
    }

    /// Forwards lines until the child's output is closed.
    pub(crate) async fn follow(&mut self) {
        let mut buffer = [0; 1_024];
        while let Ok(count @ 1..) = self.output.read(&mut buffer).await {
            for byte in &buffer[..count] {
                if *byte == b'\n' {
                    self.end_line();
                } else if self.line.len() < LINE_BYTES_MAX {
                    self.line.push(*byte);
                }
            }
        }
    }

    fn end_line(&mut self) {
        let text = String::from_utf8_lossy(&self.line).trim().to_owned();
        self.line.clear();
        self.lines = self.lines.saturating_add(1);
        if text.is_empty() {
            return;
        }
        if self.lines <= LINES_MAX {
            tracing::warn!(engine = %self.engine, "{text}");
        }
        self.last = text;
    }
}

/// One line of llama.cpp's log.
const LINE_BYTES_MAX: usize = 512;
/// Lines of one incarnation: a model of an unknown author may make it print without end.
const LINES_MAX: u32 = 1_000;
