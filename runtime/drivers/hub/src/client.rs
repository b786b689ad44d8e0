//! Questions to the hub.

use crate::listing::Entry;
use messages::ports::fetcher::RemoteFile;
use reqwest::blocking::{Client, RequestBuilder, Response};
use reqwest::header::{
    ACCEPT_ENCODING, AUTHORIZATION, CONTENT_RANGE, HeaderMap, LINK, RANGE, RETRY_AFTER,
};
use reqwest::{StatusCode, Url, redirect};
use serde::Deserialize;
use std::error::Error;
use std::fmt;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// What the user's environment says of the hub.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// Its address (`HF_ENDPOINT`) [default: `https://huggingface.co`].
    pub endpoint: Option<String>,
    /// The user's token (`HF_TOKEN`), for models that ask who reads them.
    pub token: Option<String>,
    /// The file with a token, where there is none. A user may log in while the node runs.
    pub token_file: Option<PathBuf>,
}

impl Settings {
    /// The hub's address.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        let named = self.endpoint.as_deref().map(str::trim);
        let named = named.filter(|text| !text.is_empty());
        named.unwrap_or(Hub::ENDPOINT).trim_end_matches('/')
    }
}

impl fmt::Debug for Settings {
    /// Without the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Settings({})", self.endpoint())
    }
}

/// Why the hub gives no model. Each is a sentence that says what to do.
#[derive(Debug, thiserror::Error)]
pub enum HubError {
    /// It cannot be reached, or the connection was cut.
    #[error("{0} is not responding: {1}. Check the internet connection, and try again")]
    Unreached(String, String),
    /// It asks for less.
    #[error("{0} is busy. Try again in {1} s")]
    Busy(String, u64),
    /// It wants to know who asks.
    #[error("{0}")]
    Forbidden(String),
    /// It has no such model.
    #[error("{0}")]
    Unknown(String),
    /// It answered something else.
    #[error("{0}")]
    Odd(String),
}

/// The hub.
#[derive(Debug)]
pub struct Hub {
    endpoint: String,
    token: Option<String>,
    /// Whether the hub has rejected the token: it is not sent again.
    is_token_rejected: AtomicBool,
    /// Whether it is a plain server of files, without the hub's revisions and accounts.
    is_plain: bool,
    client: Client,
}

impl Hub {
    /// The hub's address for those who name none.
    pub const ENDPOINT: &str = messages::model_name::DEFAULT_HUB;

    /// A client of the hub. It uses the proxy that the environment names.
    ///
    /// # Errors
    /// The address is none, or the system has no TLS.
    pub fn new(settings: Settings) -> Result<Self, HubError> {
        // Another part of the program may have chosen the same already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let endpoint = settings.endpoint().to_owned();
        let saved = || std::fs::read_to_string(settings.token_file?).ok();
        let token = settings.token.or_else(saved);
        let url = Url::parse(&endpoint).ok();
        let is_web = url.is_some_and(|url| ["http", "https"].contains(&url.scheme()));
        if !is_web {
            let why = format!(
                "{endpoint} is not a valid address for downloads. Set \
                `HF_ENDPOINT` to an address that starts with https://"
            );
            return Err(HubError::Odd(why));
        }
        let is_secret = endpoint.starts_with("https://");
        let client = Client::builder()
            .user_agent(concat!("mesh-node/", env!("CARGO_PKG_VERSION")))
            .timeout(SILENCE_MAX)
            .connect_timeout(CONNECT_MAX)
            // A server may close a connection just as it is used again.
            .pool_max_idle_per_host(0)
            .redirect(redirect::Policy::custom(move |attempt| {
                let is_open = is_secret && attempt.url().scheme() != "https";
                match attempt.previous().len() >= REDIRECTS_MAX || is_open {
                    true => attempt.error("it redirects too often, or to an address without TLS"),
                    false => attempt.follow(),
                }
            }))
            .build();
        Ok(Self {
            client: client.map_err(|error| HubError::Odd(reason(&error)))?,
            token: token.filter(|token| !token.trim().is_empty()),
            is_token_rejected: AtomicBool::new(false),
            is_plain: false,
            endpoint,
        })
    }

    /// A client of another server, which gets no token. Its folders stand for repositories.
    pub(crate) fn plain(server: &str) -> Result<Self, HubError> {
        let client = Self::new(Settings {
            endpoint: Some(server.to_owned()),
            ..Settings::default()
        })?;
        Ok(Self {
            is_plain: true,
            ..client
        })
    }

    /// Its address.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// The files of a repository.
    pub fn files(&self, repo: &str) -> Result<Vec<RemoteFile>, HubError> {
        let first = format!(
            "{}/api/models/{repo}/tree/main?recursive=true",
            self.endpoint
        );
        let (mut next, mut files) = (Some(first), Vec::new());
        for _ in 0..PAGES_MAX {
            let Some(url) = next.take() else {
                break;
            };
            let answer = self.ask(self.client.get(&url))?;
            let answer = self.judge(answer, repo)?;
            next = next_page(&answer).filter(|url| url.starts_with(&self.endpoint));
            let entries: Vec<Entry> = self.read_json(answer)?;
            files.extend(entries.into_iter().filter_map(Entry::file));
        }
        Ok(files)
    }

    /// The content of a file from this byte on, and where it really begins: some servers know no
    /// ranges.
    pub(crate) fn open(
        &self,
        repo: &str,
        path: &str,
        from: u64,
    ) -> Result<(u64, Response), HubError> {
        let mut url = Url::parse(&self.endpoint).map_err(|why| HubError::Odd(why.to_string()))?;
        if let Ok(mut parts) = url.path_segments_mut() {
            parts.pop_if_empty().extend(repo.split('/'));
            let revision = ["resolve", "main"].into_iter().filter(|_| !self.is_plain);
            parts.extend(revision).extend(path.split('/'));
        }
        // The bytes are counted, so nobody may pack them.
        let asked = self.client.get(url).header(ACCEPT_ENCODING, "identity");
        let asked = match from {
            0 => asked,
            _ => asked.header(RANGE, format!("bytes={from}-")),
        };
        let answer = self.judge(self.ask(asked)?, repo)?;
        let range = answer.headers().get(CONTENT_RANGE);
        let begins: Option<u64> = range.and_then(|range| {
            let range = range.to_str().ok()?.strip_prefix("bytes ")?;
            range.split_once('-')?.0.parse().ok()
        });
        match (answer.status(), begins) {
            (StatusCode::PARTIAL_CONTENT, Some(begins)) if begins == from => Ok((from, answer)),
            (StatusCode::OK, _) => Ok((0, answer)),
            _ => Err(self.odd("it sent the wrong part of the file")),
        }
    }

    /// The beginning of a file, as far as it is read.
    pub fn beginning(&self, repo: &str, file: &RemoteFile) -> Result<impl Read, HubError> {
        let (_, answer) = self.open(repo, &file.path, 0)?;
        Ok(answer.take(file.bytes.min(HEADER_MAX)))
    }

    /// Sends a request. The hub answers 401 to an expired token even for public models, so then
    /// it is asked once more without the token.
    fn ask(&self, request: RequestBuilder) -> Result<Response, HubError> {
        let send = |request: RequestBuilder| request.send().map_err(|error| self.unreached(&error));
        let token = self.token.as_ref().filter(|_| !self.is_token_rejected());
        if let Some((token, first)) = token.zip(request.try_clone()) {
            // It is dropped where the hub redirects to another host.
            let answer = send(first.header(AUTHORIZATION, format!("Bearer {}", token.trim())))?;
            if answer.status() != StatusCode::UNAUTHORIZED {
                return Ok(answer);
            }
            self.is_token_rejected.store(true, Ordering::Relaxed);
        }
        send(request)
    }

    /// Whether the hub has rejected the user's token, and is asked without it.
    #[must_use]
    pub fn is_token_rejected(&self) -> bool {
        self.is_token_rejected.load(Ordering::Relaxed)
    }

    /// Refuses an answer that is none, with what to do.
    fn judge(&self, answer: Response, repo: &str) -> Result<Response, HubError> {
        let page = format!("{}/{repo}", self.endpoint);
        Err(match answer.status() {
            status if status.is_success() => return Ok(answer),
            status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN | StatusCode::NOT_FOUND)
                if self.is_plain =>
            {
                HubError::Unknown(format!("{} returned {status}", answer.url()))
            }
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                let words = answer.text().unwrap_or_default();
                let words: String = words.chars().take(WORDS_MAX).collect();
                HubError::Forbidden(match &self.token {
                    None => format!(
                        "{page} does not exist, or needs an account{}. If the page exists, \
                         accept its terms and create a token at {}/settings/tokens. Then set \
                         `HF_TOKEN` to that token",
                        self.near(repo),
                        self.endpoint
                    ),
                    Some(_) if self.is_token_rejected() => format!(
                        "{page} does not exist, or needs an account, and your token has expired \
                         or is invalid. If the page exists, accept the terms on it and create a \
                         new token at {}/settings/tokens. Then set `HF_TOKEN` to that token",
                        self.endpoint
                    ),
                    Some(_) => format!(
                        "{page} cannot be read with your token. Sign in with the token's \
                         account, and accept the terms on that page ({}). The token comes from \
                         `HF_TOKEN`",
                        words.trim()
                    ),
                })
            }
            StatusCode::NOT_FOUND => HubError::Unknown(self.missing(repo)),
            _ => self.refusal(&answer),
        })
    }

    /// The error for a status that means the same whatever was asked.
    fn refusal(&self, answer: &Response) -> HubError {
        let status = answer.status();
        if status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error() {
            let wait = wait_of(answer.headers());
            return HubError::Busy(self.endpoint.clone(), wait.unwrap_or(BUSY_SECS));
        }
        self.odd(&format!("it returned {status}"))
    }

    /// The sentence for a model that is not there, with those of similar names.
    fn missing(&self, repo: &str) -> String {
        format!(
            "{} has no model named {repo}{}",
            self.endpoint,
            self.near(repo)
        )
    }

    /// The end of a sentence: models that a node serves and whose names are near.
    #[must_use]
    pub fn near(&self, name: &str) -> String {
        let name = name.rsplit('/').next().unwrap_or(name);
        let found = self.search(name).unwrap_or_default();
        match found.is_empty() {
            true => format!(
                ". Search for another model at {}/models?library=gguf",
                self.endpoint
            ),
            false => format!(". Similar models: {}", found.join(", ")),
        }
    }

    /// Repositories with models in this format whose names hold a text, the most wanted first.
    fn search(&self, text: &str) -> Result<Vec<String>, HubError> {
        #[derive(Deserialize)]
        struct Found {
            id: String,
        }
        let query = [
            ("search", text),
            ("filter", "gguf"),
            ("sort", "downloads"),
            ("limit", "3"),
        ];
        let found: Vec<Found> = self.list_models(&query)?;
        Ok(found.into_iter().map(|found| found.id).collect())
    }

    /// The rows of the hub's list of repositories.
    pub(crate) fn list_models<T: for<'de> Deserialize<'de>>(
        &self,
        query: &[(&str, &str)],
    ) -> Result<T, HubError> {
        let url = Url::parse_with_params(&format!("{}/api/models", self.endpoint), query);
        let url = url.map_err(|why| HubError::Odd(why.to_string()))?;
        let answer = self.ask(self.client.get(url))?;
        if !answer.status().is_success() {
            return Err(self.refusal(&answer));
        }
        self.read_json(answer)
    }

    fn read_json<T: for<'de> Deserialize<'de>>(&self, answer: Response) -> Result<T, HubError> {
        let mut text = Vec::new();
        let read = answer.take(JSON_MAX).read_to_end(&mut text);
        read.map_err(|error| self.cut(&error))?;
        serde_json::from_slice(&text).map_err(|why| self.odd(&why.to_string()))
    }

    pub(crate) fn cut(&self, error: &io::Error) -> HubError {
        HubError::Unreached(self.endpoint.clone(), reason(error))
    }

    fn unreached(&self, error: &reqwest::Error) -> HubError {
        HubError::Unreached(self.endpoint.clone(), reason(error))
    }

    fn odd(&self, why: &str) -> HubError {
        HubError::Odd(format!(
            "{} did not respond like a model hub: {why}",
            self.endpoint
        ))
    }
}

/// The seconds that a busy hub asks for. Hugging Face lists its quotas in `RateLimit`, as
/// `"api";r=0;t=55`: none remains, and it is reset in 55 s. Other servers send `Retry-After`.
fn wait_of(headers: &HeaderMap) -> Option<u64> {
    let lines = headers.get_all("ratelimit").into_iter();
    let quotas = lines
        .filter_map(|it| it.to_str().ok())
        .flat_map(|it| it.split(','));
    let resets = quotas.filter_map(|quota| {
        let parts = quota.split(';').filter_map(|part| part.split_once('='));
        let number = |name: &str| {
            let (_, value) = parts.clone().find(|(key, _)| key.trim() == name)?;
            value.trim().parse::<u64>().ok()
        };
        // The time is rounded down.
        (number("r")? == 0).then_some(number("t")?.saturating_add(1))
    });
    let retry_after = || headers.get(RETRY_AFTER)?.to_str().ok()?.parse().ok();
    resets.max().or_else(retry_after)
}

/// The address of the next page of a list.
fn next_page(answer: &Response) -> Option<String> {
    let links = answer.headers().get(LINK)?.to_str().ok()?;
    let next = links
        .split(',')
        .find(|link| link.contains("rel=\"next\""))?;
    let (_, rest) = next.split_once('<')?;
    Some(rest.split_once('>')?.0.to_owned())
}

/// The last cause of an error: the others only say that a request failed.
fn reason(error: &dyn Error) -> String {
    let mut last = error;
    while let Some(cause) = last.source() {
        last = cause;
    }
    last.to_string()
}

/// How long the hub may send nothing.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const CONNECT_MAX: Duration = Duration::from_secs(15);
/// The hub redirects a file once or twice.
const REDIRECTS_MAX: usize = 5;
/// A list of files has a thousand rows to a page.
const PAGES_MAX: usize = 10;
/// The rows of a page, with room for long names.
const JSON_MAX: u64 = 4 << 20;
/// The longest beginning of a model's file before its weights: that of a large vocabulary.
const HEADER_MAX: u64 = 64 << 20;
/// Characters of the hub's own words that are shown.
const WORDS_MAX: usize = 200;
/// The wait where the hub names none.
const BUSY_SECS: u64 = 30;
