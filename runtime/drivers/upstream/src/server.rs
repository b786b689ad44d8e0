//! The other server: requests to it, and what its refusals mean.

use crate::answer::reason;
use crate::request::{Request, unsupported};
use messages::Refusal;
use messages::unserved::EngineError;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, RETRY_AFTER};
use reqwest::{Client, Response, StatusCode, Url, redirect};
use serde_json::{Value, json};
use std::error::Error;
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::timeout;

/// A server whose models a node serves.
#[derive(Clone)]
pub struct Upstream {
    /// Its address, without the API's path.
    pub(crate) address: String,
    client: Client,
    has_key: bool,
    is_own: bool,
}

/// Why a server says nothing of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Away {
    /// A sentence for the owner.
    pub(crate) why: String,
    /// Whether nobody listens there. A server that computes may answer late, or with an error.
    pub(crate) is_gone: bool,
}

impl From<String> for Away {
    fn from(why: String) -> Self {
        let is_gone = false;
        Self { why, is_gone }
    }
}

fn is_this_computer(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|it| it.is_loopback() || it.is_unspecified())
}

impl fmt::Debug for Upstream {
    /// Without the client, which has the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Upstream({})", self.address)
    }
}

/// Why a server cannot be used as given.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpstreamError {
    /// The address is not that of a server.
    #[error(
        "enter only the server's address, as in http://127.0.0.1:11434. A server outside your own \
         network needs http:// or https://"
    )]
    Address,
    /// The key cannot stand in a header.
    #[error("the key for the server has characters that are not allowed")]
    Key,
    /// The HTTP client cannot be built, as on a system without certificates.
    #[error("{0}")]
    Client(String),
}

impl Upstream {
    /// Reads an address as users write it: with or without `/v1`, and for a server in the same
    /// house also without `http://`.
    pub fn new(address: &str, key: Option<&str>) -> Result<Self, UpstreamError> {
        let url = with_scheme(address.trim());
        let url = url.filter(|url| ["http", "https"].contains(&url.scheme()));
        // Its address is shown to others, so it may hold no secret.
        let url = url.filter(|url| url.username().is_empty() && url.password().is_none());
        let url = url.filter(|url| url.query().is_none() && url.fragment().is_none());
        let url = url.ok_or(UpstreamError::Address)?;
        let text = url.as_str().trim_end_matches('/');
        let text = text.strip_suffix("/v1").unwrap_or(text);
        let (mut headers, mut has_key) = (HeaderMap::new(), false);
        if let Some(key) = key.map(str::trim).filter(|key| !key.is_empty()) {
            let value = HeaderValue::from_str(&format!("Bearer {key}"));
            let mut value = value.map_err(|_| UpstreamError::Key)?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
            has_key = true;
        }
        // Another part of the program may have chosen the same already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let client = Client::builder()
            .default_headers(headers)
            .connect_timeout(CONNECT_MAX)
            .redirect(redirect::Policy::none());
        // A proxy for the internet does not know the programs of this house, and could read the
        // key.
        let is_far = url.scheme() == "https" && url.domain().is_some_and(|it| it.contains('.'));
        let client = if is_far { client } else { client.no_proxy() };
        // Loading the system's certificates fails where there are none.
        let client = match url.scheme() {
            "http" => client.tls_certs_only([]),
            _ => client,
        };
        let client = client.build();
        Ok(Self {
            address: text.to_owned(),
            client: client
                .map_err(|it| UpstreamError::Client(it.source().unwrap_or(&it).to_string()))?,
            has_key,
            is_own: url.host_str().is_some_and(is_this_computer),
        })
    }

    /// Declares that the server runs on a computer of the node's owner. Only such a server gets
    /// requests that are restricted to certain computers.
    #[must_use]
    pub const fn own(mut self) -> Self {
        self.is_own = true;
        self
    }

    /// Whether it runs on this computer, or was declared the owner's.
    #[must_use]
    pub const fn is_own(&self) -> bool {
        self.is_own
    }

    /// Its address, without the API's path.
    #[must_use]
    pub fn address(&self) -> &str {
        &self.address
    }

    /// The body of an answer.
    pub(crate) async fn get(&self, route: &str) -> Result<String, Away> {
        let address = &self.address;
        let silent = |is_gone| Away {
            why: format!("{address} is not responding. Check that the server is running"),
            is_gone,
        };
        let asked = self.client.get(format!("{address}{route}")).send();
        let answer = timeout(LIST_MAX, asked).await.map_err(|_| silent(false))?;
        let answer = answer.map_err(|error| silent(error.is_connect() && !error.is_timeout()))?;
        match answer.status() {
            status if status.is_success() => {}
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                let why = if self.has_key {
                    format!("{address} rejected the key. Check the file given with `{KEY_FLAG}`")
                } else {
                    format!(
                        "{address} needs a key. Give the file that contains it with `{KEY_FLAG}`"
                    )
                };
                return Err(why.into());
            }
            status => return Err(format!("{address}{route} returned {status}").into()),
        }
        let text = timeout(LIST_MAX, whole(answer)).await;
        let text = text.map_err(|_| silent(false))?;
        text.map_err(|_| silent(false))
    }

    /// Sends a request, and judges the head of its answer.
    pub(crate) async fn ask(&self, asked: &Request) -> Result<Response, Refusal> {
        let address = &self.address;
        let sent = self.client.post(format!("{address}{}", asked.path));
        let sent = sent.header(CONTENT_TYPE, "application/json");
        let sent = sent.body(asked.body.to_string()).send();
        let answer = timeout(SILENCE_MAX, sent).await.map_err(|_| failed(CUT))?;
        let answer = answer.map_err(|_| failed(CUT))?;
        let status = answer.status();
        if status.is_success() {
            return Ok(answer);
        }
        let wait = answer.headers().get(RETRY_AFTER);
        let wait = wait.and_then(|wait| wait.to_str().ok()?.parse::<u32>().ok());
        let text = timeout(LIST_MAX, whole(answer)).await;
        let text = text.ok().and_then(Result::ok).unwrap_or_default();
        let is_task = ["/v1/rerank", "/infill"].contains(&asked.path);
        match status {
            StatusCode::NOT_FOUND if is_task => Err(unsupported(&format!(
                "the upstream server has no {}",
                asked.path
            ))),
            // Such as llama.cpp's server without `--reranking`.
            StatusCode::NOT_IMPLEMENTED if is_task => {
                Err(refusal(StatusCode::BAD_REQUEST, wait, &text))
            }
            _ => Err(refusal(status, wait, &text)),
        }
    }
}

/// A server elsewhere needs its scheme: a guess could send prompts and the key unencrypted.
fn with_scheme(address: &str) -> Option<Url> {
    if address.contains("://") {
        return Url::parse(address).ok();
    }
    let url = Url::parse(&format!("http://{address}")).ok()?;
    let host = url.host_str()?.trim_matches(['[', ']']);
    let is_local = match host.parse() {
        Ok(IpAddr::V4(ip)) => ip.is_loopback() || ip.is_private() || ip.is_unspecified(),
        Ok(IpAddr::V6(ip)) => ip.is_loopback() || ip.is_unique_local(),
        Err(_) => host
            .rsplit_once('.')
            .is_none_or(|(_, end)| LOCAL_DOMAINS.contains(&end)),
    };
    (is_local && url.port().is_some_and(|port| port != 443)).then_some(url)
}

/// What an error means that comes in the place of an answer, or in the middle of one.
pub(crate) fn refused(error: &Value) -> Refusal {
    let code = error["code"]
        .as_u64()
        .and_then(|code| u16::try_from(code).ok());
    let code = code.and_then(|code| StatusCode::from_u16(code).ok());
    let text = json!({ "error": error }).to_string();
    refusal(
        code.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        None,
        &text,
    )
}

/// What an error of the server means for the job.
fn refusal(status: StatusCode, wait: Option<u32>, text: &str) -> Refusal {
    let said: Value = serde_json::from_str(text).unwrap_or_default();
    let why = if !said.is_null() {
        reason(&said)
    } else if text.trim().is_empty() {
        format!("the upstream server returned {status}")
    } else {
        text.trim().to_owned()
    };
    match status {
        StatusCode::NOT_FOUND => Refusal::NoModel,
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            failed("the upstream server rejected the key")
        }
        // Waiting does not help, so the client gets the server's own words.
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE if is_lasting(&why) => {
            failed(&why)
        }
        StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE => Refusal::Busy {
            retry_after_ms: wait.unwrap_or(1).saturating_mul(1_000),
        },
        status if status.is_client_error() => {
            too_long(&said, &why).unwrap_or_else(|| unsupported(&why))
        }
        _ => failed(&why),
    }
}

/// Whether a server that calls itself busy names a cause that outlasts its other requests.
fn is_lasting(why: &str) -> bool {
    let why = why.to_ascii_lowercase();
    ["memory", "quota", "billing"]
        .iter()
        .any(|it| why.contains(it))
}

/// Whether the prompt is too long for the model: llama.cpp's server says so in numbers, vLLM in a
/// sentence.
fn too_long(said: &Value, why: &str) -> Option<Refusal> {
    let narrow = |number: u64| u32::try_from(number).ok();
    let number = |name: &str| narrow(said["error"][name].as_u64()?);
    let after = |words: &str| {
        let (_, rest) = why.split_once(words)?;
        let digits = rest.trim_start().split(|c: char| !c.is_ascii_digit());
        digits.take(1).find_map(|digits| digits.parse().ok())
    };
    let context = number("n_ctx").or_else(|| after("maximum context length is"));
    let context = context.or_else(|| after("maximum model length of"))?;
    // OpenAI's own words, and those of vLLM's releases. The limit of the answer may be the reason.
    let prompt = number("n_prompt_tokens").or_else(|| {
        let mut words = ["your request has", "tokens (", "you requested", "(length"].into_iter();
        words.find_map(after)
    });
    let prompt = prompt.unwrap_or_else(|| context.saturating_add(1));
    Some(Refusal::ContextExceeded { context, prompt })
}

/// The body of a short answer.
pub(crate) async fn whole(mut answer: Response) -> Result<String, String> {
    let mut bytes = Vec::new();
    while let Some(more) = answer.chunk().await.map_err(|error| error.to_string())? {
        bytes.extend_from_slice(&more);
        if bytes.len() > ANSWER_MAX {
            return Err("its answer is too long".to_owned());
        }
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

pub(crate) fn failed(why: &str) -> Refusal {
    Refusal::EngineFailed(EngineError::new(why))
}

pub(crate) const CUT: &str = "the upstream server closed the connection";
const LOCAL_DOMAINS: [&str; 4] = ["home", "internal", "lan", "local"];
const KEY_FLAG: &str = "--upstream-key-file";
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// How long a list of models takes.
pub(crate) const LIST_MAX: Duration = Duration::from_secs(5);
/// A server says nothing while it reads a prompt or has the job in its queue, and Ollama also while
/// it writes a tool call. The asking node decides how long that may take; this is its longest wait.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(8 * 3_600);
/// Bytes of a list of models, or of a vector.
const ANSWER_MAX: usize = 8 << 20;
