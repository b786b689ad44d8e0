//! A tiny HTTP/1.1 client that shows bytes as they are.

use super::PATIENCE;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

pub(super) struct Client {
    pub(super) stream: BufReader<TcpStream>,
}

#[derive(Clone, Debug)]
pub(super) struct Head {
    pub(super) status: u16,
    headers: Vec<(String, String)>,
}

#[derive(Clone, Debug)]
pub(super) struct Response {
    pub(super) head: Head,
    pub(super) body: String,
}

impl Client {
    pub(super) async fn connect(to: SocketAddr) -> Self {
        let stream = TcpStream::connect(to).await.expect("the server listens");
        stream.set_nodelay(true).expect("a socket takes options");
        // Hundreds of them count in a test of memory.
        let stream = BufReader::with_capacity(1_024, stream);
        Self { stream }
    }

    /// The answer to a client that sends one request: a refusal may close the connection.
    pub(super) async fn once(
        to: SocketAddr,
        method: &str,
        path: &str,
        headers: &str,
        body: impl AsRef<[u8]>,
    ) -> Response {
        let mut client = Self::connect(to).await;
        client.request(method, path, headers, body).await
    }

    pub(super) async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        let sent = self.stream.write_all(bytes.as_ref()).await;
        sent.expect("the server reads");
    }

    /// Sends a request with these lines of headers, and a `Host` unless they have one.
    pub(super) async fn ask(
        &mut self,
        method: &str,
        path: &str,
        headers: &str,
        body: impl AsRef<[u8]>,
    ) {
        let mut text = format!("{method} {path} HTTP/1.1\r\n");
        if !headers.lines().any(|line| line.starts_with("Host:")) {
            text.push_str("Host: localhost\r\n");
        }
        for line in headers.lines() {
            text.push_str(&format!("{line}\r\n"));
        }
        let body = body.as_ref();
        if method == "POST" || !body.is_empty() {
            text.push_str(&format!("Content-Length: {}\r\n", body.len()));
        }
        text.push_str("\r\n");
        self.send([text.as_bytes(), body].concat()).await;
    }

    pub(super) async fn get(&mut self, path: &str, headers: &str) -> Response {
        self.request("GET", path, headers, "").await
    }

    pub(super) async fn request(
        &mut self,
        method: &str,
        path: &str,
        headers: &str,
        body: impl AsRef<[u8]>,
    ) -> Response {
        self.ask(method, path, headers, body).await;
        self.response(method == "HEAD").await
    }

    pub(super) async fn response(&mut self, no_body: bool) -> Response {
        let head = self.head().await;
        self.rest(head, no_body).await
    }

    /// The answer with this head.
    pub(super) async fn rest(&mut self, head: Head, no_body: bool) -> Response {
        let mut body = Vec::new();
        match head.header("content-length") {
            _ if no_body || head.status == 204 => {}
            Some(length) => body = self.exactly(length.parse().expect("digits")).await,
            None => {
                while let Some(chunk) = self.chunk().await {
                    body.extend(chunk);
                }
            }
        }
        Response {
            head,
            body: String::from_utf8(body).expect("UTF-8"),
        }
    }

    pub(super) async fn head(&mut self) -> Head {
        let first = self.line().await.expect("a head");
        let status = first.split(' ').nth(1).expect("a status");
        let status = status.parse().expect("digits");
        let mut headers = Vec::new();
        loop {
            let line = self.line().await.expect("a whole head");
            if line.is_empty() {
                return Head { status, headers };
            }
            let (name, value) = line.split_once(": ").expect("a header");
            headers.push((name.to_lowercase(), value.to_owned()));
        }
    }

    /// The next chunk of a chunked body; nothing at the end of the body or the connection.
    pub(super) async fn chunk(&mut self) -> Option<Vec<u8>> {
        let size = self.line().await?;
        let size = usize::from_str_radix(&size, 16).expect("a chunk's size");
        let mut chunk = self.exactly(size + 2).await;
        chunk.truncate(size);
        (size > 0).then_some(chunk)
    }

    /// The next chunk, which there is.
    pub(super) async fn text(&mut self) -> String {
        let chunk = self.chunk().await.expect("more");
        String::from_utf8(chunk).expect("UTF-8")
    }

    /// Waits until the server closes the connection, and ignores what it sends before.
    pub(super) async fn closed(&mut self) {
        let mut rest = Vec::new();
        let read = timeout(PATIENCE, self.stream.read_to_end(&mut rest)).await;
        // A reset is an end too.
        drop(read.expect("the server closes in time"));
    }

    /// The next line; nothing at the end of the connection.
    async fn line(&mut self) -> Option<String> {
        let mut line = String::new();
        let read = timeout(PATIENCE, self.stream.read_line(&mut line)).await;
        let read = read.expect("the server answers in time").unwrap_or(0);
        (read > 0).then(|| line.trim_end_matches(['\r', '\n']).to_owned())
    }

    async fn exactly(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        let read = timeout(PATIENCE, self.stream.read_exact(&mut bytes)).await;
        let read = read.expect("the server answers in time");
        read.expect("the body is not cut short");
        bytes
    }
}

impl Head {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.headers.iter().map(|(name, _)| name.as_str())
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(found, _)| found == name);
        found.map(|(_, value)| value.as_str())
    }
}

impl Response {
    pub(super) fn status(&self) -> u16 {
        self.head.status
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.header(name)
    }

    pub(super) fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|_| panic!("no JSON: {}", self.body))
    }

    /// What the `data:` events of a stream hold; each line is checked for its form.
    pub(super) fn events(&self) -> Vec<String> {
        let body = self.body.strip_suffix("\n\n").expect("the last event ends");
        let lines = body.split('\n').filter(|line| !line.starts_with(':'));
        let events = lines.collect::<Vec<_>>().join("\n");
        let data = events.split("\n\n").map(|event| {
            assert!(!event.contains('\n'), "an event is one line: {event}");
            event
                .strip_prefix("data: ")
                .expect("an event is data")
                .to_owned()
        });
        data.collect()
    }

    /// The chunks of a stream that ends correctly.
    pub(super) fn chunks(&self) -> Vec<Value> {
        let mut events = self.events();
        assert_eq!(events.pop().as_deref(), Some("[DONE]"));
        let chunks = events.iter().map(|event| serde_json::from_str(event));
        chunks.collect::<Result<_, _>>().expect("JSON")
    }

    /// The text of each answer to a chat or to texts, streamed or not.
    pub(super) fn answers(&self) -> Vec<String> {
        let is_whole = self.head.header("content-type") == Some("application/json");
        let parts = if is_whole {
            vec![self.json()]
        } else {
            self.chunks()
        };
        let mut answers = BTreeMap::<_, String>::new();
        let choices = parts.iter().filter_map(|part| part["choices"].as_array());
        for choice in choices.flatten() {
            let places = ["/message/content", "/delta/content", "/text"];
            let text = places.iter().find_map(|it| choice.pointer(it)?.as_str());
            let answer = answers.entry(choice["index"].as_u64()).or_default();
            answer.push_str(text.unwrap_or_default());
        }
        answers.into_values().collect()
    }

    pub(super) fn said(&self) -> String {
        self.answers().concat()
    }

    /// The status and the error object, in short: `404 model_not_found at model`. The object has
    /// four keys, and a reason where the page needs one.
    /// A type that is not the usual one is named too: `404 not_found as not_found_error`.
    pub(super) fn error(&self) -> String {
        assert_eq!(self.head.header("content-type"), Some("application/json"));
        assert!(self.head.header("x-request-id").is_some());
        let body = self.json();
        let error = body["error"].as_object().expect("an error object");
        let mut keys: BTreeSet<&str> = error.keys().map(String::as_str).collect();
        let message = error["message"].as_str().unwrap_or_default();
        let reasons = [
            ("is busy", "busy"),
            ("is loading", "loading"),
            ("called --home", "not_deletable"),
            ("A name or a code can have", "too_long"),
            ("No computer that has this model is online", "no_provider"),
            ("The last computer", "no_provider"),
            ("cannot read pictures", "no_image_input"),
            ("did not wake", "not_woken"),
        ];
        if let Some((_, reason)) = reasons.iter().find(|(words, _)| message.contains(words)) {
            assert!(
                keys.remove("reason") && error["reason"] == *reason,
                "{body}"
            );
        }
        assert_eq!(keys, BTreeSet::from(["code", "message", "param", "type"]));
        assert!(error["message"].as_str().is_some_and(|it| it.len() > 10));
        let text = |key: &str| error[key].as_str();
        let code = text("code").expect("a code");
        let param = text("param").map_or_else(String::new, |param| format!(" at {param}"));
        let kind = match text("type").expect("a type") {
            "invalid_request_error" if self.status() < 500 => String::new(),
            "server_error" if self.status() >= 500 => String::new(),
            kind => format!(" as {kind}"),
        };
        format!("{} {code}{param}{kind}", self.status())
    }

    /// Checks the status, or for an error all that [`Self::error`] names.
    #[track_caller]
    pub(super) fn is(&self, wanted: &str) {
        let found = match self.status() {
            400.. => self.error(),
            status => status.to_string(),
        };
        assert_eq!(found, wanted, "{}", self.body);
    }
}
