//! The server's configuration.

use crate::{NodeAccess, Readiness};
use messages::{Digest, NodeId};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The command line's name for [`HttpConfig::api`].
pub const API_FLAG: &str = "--api";
/// The command line's name for [`HttpConfig::console`].
pub const CONSOLE_FLAG: &str = "--console";

/// The server's configuration.
#[derive(Clone, Debug)]
pub struct HttpConfig {
    /// Where the OpenAI-compatible API listens; port 0 takes any.
    pub api: SocketAddr,
    /// Where the management API listens; port 0 takes any.
    pub console: SocketAddr,
    /// The listener for a reverse proxy.
    pub public: Option<crate::Public>,
    /// This node.
    pub me: NodeId,
    /// The node's durable boot counter: the first half of every request's id.
    pub boot: u64,
    /// A random seed, new at each boot, for the traces of requests that come without one and for
    /// the keys of browsers that log in.
    pub seed: [u8; 32],
    /// The program's version, for the status.
    pub version: String,
    /// The key of clients. Required where other machines can reach a listener.
    pub api_key: Option<ApiKey>,
    /// Whether there are keys with a name at the start. They let the API listen beyond loopback.
    pub has_named_keys: bool,
    /// Host names, besides `localhost`, under which clients may call.
    pub names: Vec<String>,
    /// Sites whose pages may call the API, as browsers write them (`http://localhost:3000`); `*`:
    /// all.
    pub origins: Vec<String>,
    /// The folder for the conversations of the chat page; nothing: none is kept.
    pub conversations: Option<PathBuf>,
    /// What the console page shows of other nodes, and has this one do.
    pub node: Arc<dyn NodeAccess>,
    /// What `/readyz` answers.
    pub ready: Readiness,
    /// Sizes and times.
    pub limits: HttpLimits,
}

/// Sizes and times of the server, with the reasons for [`HttpLimits::DEFAULT`].
#[derive(Clone, Copy, Debug)]
pub struct HttpLimits {
    /// Bytes of a request's body: a largest prompt (960 KiB), most of its characters escaped.
    pub body_bytes: usize,
    /// Bytes of a body with pictures or a document: a dozen photos in base64.
    pub pictures_bytes: usize,
    /// Memory for the first `body_bytes` of all bodies and their copies: hundreds of long prompts.
    pub text_memory: usize,
    /// Memory for the rest of all bodies and their copies: four of the longest recordings.
    pub file_memory: usize,
    /// Bytes of a request's head: as much as comparable servers accept.
    pub head_bytes: usize,
    /// From the first wait for a request to the end of its head, so also how long an idle
    /// connection is kept: longer than common clients keep theirs.
    pub head_time: Duration,
    /// For each `body_bytes` of a body, from the end of the head on: as much over a slow line.
    pub body_time: Duration,
    /// Without a token or progress in the prompt, while the provider's engine works: the request
    /// may be queued behind a long one. A long prompt of its own extends it.
    pub silence_time: Duration,
    /// How long the first load of a request's model may show no progress. Ollama waits as long.
    pub load_time: Duration,
    /// How long a client may take nothing of what is written to it: as long as a worker waits for
    /// a full consumer.
    pub stall_time: Duration,
    /// Silence on an open event stream after which an empty event is sent: half the shortest
    /// time-out that clients are set to while they read.
    pub keep_alive: Duration,
    /// Connections per listener.
    pub connections: usize,
    /// Connections of all listeners but the management's, which has an eighth as many beside them.
    pub client_connections: usize,
    /// Completions in progress: the gateway's mailbox has room for two messages of each.
    pub requests: usize,
}

impl HttpLimits {
    /// The default limits.
    pub const DEFAULT: Self = Self {
        body_bytes: 4 << 20,
        pictures_bytes: 64 << 20,
        text_memory: 512 << 20,
        file_memory: 2 << 30,
        head_bytes: 64 << 10,
        head_time: Duration::from_secs(30),
        body_time: Duration::from_secs(30),
        silence_time: Duration::from_secs(3_600),
        load_time: Duration::from_secs(300),
        stall_time: Duration::from_secs(30),
        keep_alive: Duration::from_secs(5),
        connections: 2_048,
        client_connections: 8_192,
        requests: 4_096,
    };

    /// The open files with which the default limits hold.
    pub const OPEN_FILES: u64 = 16_384;

    /// The same limits for a process that may open so many files. Half of them stay free for
    /// management, the disk and engines.
    #[must_use]
    pub fn within_open_files(self, most: u64) -> Self {
        let half = usize::try_from(most / 2).unwrap_or(usize::MAX);
        let client_connections = self.client_connections.min(half);
        Self {
            client_connections,
            // Background requests then take half of the connections at most.
            requests: self.requests.min(2 * client_connections),
            ..self
        }
    }

    /// The limits for a computer with so many bytes of memory. Bodies take less than half of it.
    #[must_use]
    pub fn for_memory(bytes: u64) -> Self {
        let (bytes, most) = (usize::try_from(bytes).unwrap_or(usize::MAX), Self::DEFAULT);
        // The longest prompt has room on any computer, also for a key.
        let least = 2 * most.body_bytes * crate::budget::COPIES;
        Self {
            text_memory: (bytes / 12).clamp(least, most.text_memory),
            file_memory: (bytes / 3).min(most.file_memory),
            ..most
        }
    }
}

/// A client's key. Only its digest is kept, so it can be neither printed nor logged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct ApiKey(Digest);

/// A text that cannot be an [`ApiKey`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an API key must be one line of visible ASCII characters")]
pub struct InvalidKey;

impl ApiKey {
    /// The key as it is written in a file.
    ///
    /// # Errors
    /// It is empty, or cannot stand in a header.
    pub fn new(text: &str) -> Result<Self, InvalidKey> {
        let text = text.trim();
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(InvalidKey);
        }
        Ok(Self::digest(text))
    }

    /// Whether `given` is the key. The time that it takes reveals nothing about the key: it
    /// compares digests, and all of their bytes.
    pub(crate) fn matches(&self, given: &str) -> bool {
        let both = self.0.0.iter().zip(Self::digest_of(given).0);
        both.fold(0, |sum, (a, b)| sum | (a ^ b)) == 0
    }

    /// The salt for the reuse of prompt prefixes under this key.
    pub(crate) const fn salt(&self) -> &[u8; 32] {
        &self.0.0
    }

    /// The digest by which the rules know the key with this text.
    #[must_use]
    pub fn digest_of(text: &str) -> Digest {
        Self::digest(text).0
    }

    pub(crate) fn digest(text: &str) -> Self {
        Self(Digest::of("mesh-node api key", &[text.as_bytes()]))
    }
}

impl fmt::Debug for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ApiKey")
    }
}
