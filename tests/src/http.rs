//! A client that shows what is on the wire: one request a connection, nothing hidden.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// Longer than any answer of a test takes.
const READ_WAIT: Duration = Duration::from_secs(60);

/// A whole response.
#[derive(Debug)]
#[must_use]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// The headers, names in lower case.
    pub headers: Vec<(String, String)>,
    /// The body.
    pub body: Vec<u8>,
}

impl Reply {
    /// A header's value.
    pub fn header(&self, name: &str) -> Option<&str> {
        value_of(&self.headers, name)
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body as JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("no JSON: {}", self.text()))
    }
}

/// An event stream that is being read.
#[derive(Debug)]
#[must_use]
pub struct Stream {
    reader: BufReader<TcpStream>,
    /// The status code.
    pub status: u16,
    /// The headers, names in lower case.
    pub headers: Vec<(String, String)>,
    /// What the model thought before its answer, so far.
    pub thoughts: String,
    /// The text of all deltas so far.
    pub text: String,
    /// The log probabilities of the tokens so far, if the request asked for them.
    pub logprobs: Vec<f64>,
    /// The longest wait: from the head to the first delta, between two, to the end.
    pub pause: Duration,
    /// Deltas so far.
    pub deltas: usize,
    /// The finish reason in the last chunk.
    pub finish: Option<String>,
    /// Errors that came as events.
    pub errors: Vec<String>,
    /// The comments so far, without their colons.
    pub comments: Vec<String>,
    last: Instant,
}

/// `GET`.
pub fn get(address: &str, path: &str) -> Reply {
    request(address, "GET", path, "")
}

/// `POST` of a JSON body.
pub fn post(address: &str, path: &str, body: &str) -> Reply {
    request(address, "POST", path, body)
}

/// Any method with a JSON body.
pub fn request(address: &str, method: &str, path: &str, body: &str) -> Reply {
    try_request(address, (method, path), &[], body).expect("a whole answer in time")
}

/// The same; an error where the node is gone before the whole answer came.
pub fn try_request(
    address: &str,
    route: (&str, &str),
    headers: &[(&str, &str)],
    body: &str,
) -> io::Result<Reply> {
    send(address, route, headers, body).and_then(whole)
}

/// Any method with a header and a JSON body.
pub fn request_with(address: &str, route: (&str, &str), header: (&str, &str), body: &str) -> Reply {
    request_with_all(address, route, &[header], body)
}

/// The same with several headers.
pub fn request_with_all(
    address: &str,
    route: (&str, &str),
    headers: &[(&str, &str)],
    body: &str,
) -> Reply {
    let answer = send(address, route, headers, body).and_then(whole);
    answer.expect("a whole answer in time")
}

/// `POST` of a JSON body. What it returns waits for the answer; dropping that instead closes the
/// connection.
pub fn ask(address: &str, path: &str, body: &str) -> impl FnOnce() -> Reply + use<> {
    let connection = send(address, ("POST", path), &[], body).expect("the node listens");
    move || whole(connection).expect("a whole answer in time")
}

/// The lines of JSON in an answer, as they arrive. Dropping them closes the connection.
pub fn json_lines(
    address: &str,
    route: (&str, &str),
    headers: &[(&str, &str)],
    body: &str,
) -> impl Iterator<Item = serde_json::Value> + use<> {
    let lines = send(address, route, headers, body)
        .expect("the node listens")
        .lines();
    lines.map_while(Result::ok).filter_map(|it| {
        serde_json::from_str(&it)
            .ok()
            .filter(|_| it.starts_with('{'))
    })
}

/// `POST` whose answer is an event stream.
pub fn stream(address: &str, path: &str, body: &str) -> Stream {
    stream_with(address, path, &[], body)
}

/// The same with headers.
pub fn stream_with(address: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Stream {
    stream_of(send(address, ("POST", path), headers, body).expect("the node listens"))
}

/// `POST` of a file.
pub fn upload(address: &str, path: &str, file: &[u8]) -> Reply {
    let answer = send_bytes(address, ("POST", path), &[], file).and_then(whole);
    answer.expect("a whole answer in time")
}

/// Asks for the words of a recording, with these fields.
pub fn transcribe(address: &str, file: &[u8], fields: &[(&str, &str)]) -> Reply {
    whole(send_form(address, file, fields)).expect("a whole answer in time")
}

/// The same as an event stream.
pub fn transcribe_streamed(address: &str, file: &[u8], fields: &[(&str, &str)]) -> Stream {
    stream_of(send_form(
        address,
        file,
        &[fields, &[("stream", "true")]].concat(),
    ))
}

fn send_form(address: &str, file: &[u8], fields: &[(&str, &str)]) -> BufReader<TcpStream> {
    let fields = fields.iter().map(|(name, value)| (*name, value.as_bytes()));
    let mut form = Vec::new();
    for (name, value) in fields.chain([("file", file)]) {
        let head = format!("--next\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n");
        form.extend([head.as_bytes(), value, b"\r\n"].concat());
    }
    form.extend(b"--next--\r\n");
    let kind = [("content-type", "multipart/form-data; boundary=next")];
    let sent = send_bytes(address, ("POST", "/v1/audio/transcriptions"), &kind, &form);
    sent.expect("the node listens")
}

fn stream_of(mut reader: BufReader<TcpStream>) -> Stream {
    let (first, headers) = head(&mut reader).expect("a head in time");
    Stream {
        reader,
        status: status(&first).expect("a status"),
        headers,
        thoughts: String::new(),
        text: String::new(),
        logprobs: Vec::new(),
        pause: Duration::ZERO,
        deltas: 0,
        finish: None,
        errors: Vec::new(),
        comments: Vec::new(),
        last: now(),
    }
}

impl Stream {
    /// Reads until this many deltas have arrived in all; tells whether the stream goes on.
    pub fn read_deltas(&mut self, count: usize) -> bool {
        while self.deltas < count {
            if !self.read_event() {
                return false;
            }
        }
        true
    }

    /// Reads up to the next comment that `is_wanted` accepts. Returns whether there was one.
    pub fn read_comment(&mut self, is_wanted: impl Fn(&str) -> bool) -> bool {
        let before = self.comments.len();
        while !self.comments[before..]
            .last()
            .is_some_and(|it| is_wanted(it))
        {
            if !self.read_event() {
                return false;
            }
        }
        true
    }

    /// Reads to the end.
    pub fn read_all(&mut self) {
        while self.read_event() {}
    }

    /// Reads to the end of the scripted engine's answer: it comes whole, and without an error.
    #[track_caller]
    pub fn read_scripted(&mut self, seed: u64, tokens: u32) {
        self.read_all();
        assert_eq!(self.errors, Vec::<String>::new(), "seed {seed}");
        let expected = kernel::scripted::text(seed, tokens);
        assert_eq!(self.text, expected, "seed {seed}");
    }

    /// A header's value.
    pub fn header(&self, name: &str) -> Option<&str> {
        value_of(&self.headers, name)
    }

    /// One line of the body; chunk sizes and blank lines are passed over.
    fn read_event(&mut self) -> bool {
        let mut line = String::new();
        let read = self.reader.read_line(&mut line);
        if read.expect("the stream is readable in time") == 0 {
            return false;
        }
        let comment = line.trim_end().strip_prefix(": ");
        self.comments.extend(comment.map(str::to_owned));
        let Some(data) = line.trim_end().strip_prefix("data: ") else {
            return true;
        };
        if data == "[DONE]" {
            return false;
        }
        let event: serde_json::Value = serde_json::from_str(data).expect("a JSON event");
        if let Some(message) = event["error"]["message"].as_str() {
            self.errors.push(message.to_owned());
            return true;
        }
        let choice = &event["choices"][0];
        let thoughts = choice["delta"]["reasoning_content"].as_str();
        self.thoughts.push_str(thoughts.unwrap_or_default());
        let scored = choice["logprobs"]["content"]
            .as_array()
            .into_iter()
            .flatten();
        (self.logprobs).extend(scored.filter_map(|it| it["logprob"].as_f64()));
        let text = choice["delta"]["content"].as_str();
        let text = text.or_else(|| choice["text"].as_str());
        let text = text.or_else(|| event["delta"].as_str()).unwrap_or_default();
        if !text.is_empty() {
            self.waited();
            self.deltas += 1;
            self.text.push_str(text);
        }
        if let Some(reason) = choice["finish_reason"].as_str() {
            self.waited();
            self.finish = Some(reason.to_owned());
        }
        true
    }

    /// Something came: updates the longest wait.
    fn waited(&mut self) {
        let now = now();
        self.pause = self.pause.max(now - self.last);
        self.last = now;
    }
}

/// The real time, which clients and tests measure.
#[expect(clippy::disallowed_methods, reason = "a measurement reads the clock")]
pub fn now() -> Instant {
    Instant::now()
}

pub(crate) fn value_of<'a>(headers: &'a [(String, String)], name: &str) -> Option<&'a str> {
    let mut headers = headers.iter();
    headers.find_map(|(of, value)| (of == name).then_some(value.as_str()))
}

fn send(
    address: &str,
    (method, path): (&str, &str),
    more: &[(&str, &str)],
    body: &str,
) -> io::Result<BufReader<TcpStream>> {
    let more = [&[("content-type", "application/json")], more].concat();
    send_bytes(address, (method, path), &more, body.as_bytes())
}

fn send_bytes(
    address: &str,
    (method, path): (&str, &str),
    more: &[(&str, &str)],
    body: &[u8],
) -> io::Result<BufReader<TcpStream>> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(READ_WAIT))?;
    let more = more
        .iter()
        .map(|(name, value)| format!("{name}: {value}\r\n"));
    let text = format!(
        "{method} {path} HTTP/1.1\r\nhost: {address}\r\n\
         content-length: {}\r\nconnection: close\r\n{}\r\n",
        body.len(),
        more.collect::<String>()
    );
    stream.write_all(&[text.as_bytes(), body].concat())?;
    Ok(BufReader::new(stream))
}

fn whole(mut reader: BufReader<TcpStream>) -> io::Result<Reply> {
    let (first, headers) = head(&mut reader)?;
    let mut body = Vec::new();
    if value_of(&headers, "transfer-encoding") == Some("chunked") {
        let mut size = 1;
        while size > 0 {
            let mut line = String::new();
            reader.read_line(&mut line)?;
            size = usize::from_str_radix(line.trim(), 16).map_err(io::Error::other)?;
            let mut chunk = vec![0; size + 2];
            reader.read_exact(&mut chunk)?;
            body.extend_from_slice(&chunk[..size]);
        }
    } else {
        reader.read_to_end(&mut body)?;
    }
    let length = value_of(&headers, "content-length");
    if length.is_some_and(|length| length != body.len().to_string()) {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(Reply {
        status: status(&first)?,
        headers,
        body,
    })
}

fn status(first: &str) -> io::Result<u16> {
    let status = first.split(' ').nth(1).and_then(|code| code.parse().ok());
    status.ok_or_else(|| ErrorKind::UnexpectedEof.into())
}

/// The first line of a message, and its headers.
pub(crate) fn head(reader: &mut impl BufRead) -> io::Result<(String, Vec<(String, String)>)> {
    let (mut first, mut headers) = (String::new(), Vec::new());
    reader.read_line(&mut first)?;
    loop {
        let mut line = String::new();
        reader.read_line(&mut line)?;
        match line.trim_end().split_once(':') {
            Some((name, value)) => headers.push((name.to_lowercase(), value.trim().to_owned())),
            None if line == "\r\n" => return Ok((first, headers)),
            None => return Err(ErrorKind::UnexpectedEof.into()),
        }
    }
}
