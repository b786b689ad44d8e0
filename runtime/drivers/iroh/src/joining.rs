//! What a node asks others before it is a member: the ticket for a code, or its membership of a
//! community.

use crate::certificates::Pins;
use crate::codes::exchange::{Exchange, HELLO_BYTES, PROOF_BYTES, Role};
use crate::codes::{CODE_ALPN, EXCHANGE_WAIT, SERVICE, TRIES_MAX, public_part, read, write};
use crate::endpoint::momentary;
use crate::relays::{NoAnswer, connect, pin_at, question};
use crate::shared::{code as end, is_refused};
use iroh::endpoint::Connection;
use iroh::{Endpoint, EndpointAddr, EndpointId, RelayConfig, RelayUrl, SecretKey};
use iroh_mdns_address_lookup::{DiscoveryEvent, MdnsAddressLookup};
use messages::{Label, Meeting, OFFERS_NAMED_MAX, Relay};
use n0_future::StreamExt;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Bytes of a ticket's text.
const TICKET_BYTES_MAX: usize = 4_096;
/// How long an offer is looked for: a dozen rounds of mDNS.
const SEARCH: Duration = Duration::from_secs(10);
/// How long the search goes on after a wrong offer: a hundredth of codes begin alike.
const OTHERS: Duration = Duration::from_secs(2);
/// The tries while the offering node answers another one.
const TURNS: u32 = 6;
const TURN: Duration = Duration::from_secs(1);
/// The time between mDNS queries for offers.
const QUESTIONS: Duration = Duration::from_millis(500);

/// Exchanges a code of eight digits for its ticket, with a member that offers it: on the local
/// network, or at a relay where one is named.
pub async fn redeem(code: &str, relay: Option<&str>) -> Result<String, RedeemError> {
    let secret = SecretKey::generate();
    let endpoint = momentary(secret.clone(), Arc::new(Pins::Any)).await;
    let endpoint = endpoint.map_err(|why| RedeemError::Endpoint(why.to_string()))?;
    let found = match relay {
        Some(relay) => at_relay(&endpoint, secret, relay, code).await,
        None => search(&endpoint, code).await,
    };
    endpoint.close().await;
    found
}

/// Exchanges a code for its ticket with a member that is connected to this relay.
async fn at_relay(
    endpoint: &Endpoint,
    secret: SecretKey,
    relay: &str,
    code: &str,
) -> Result<String, RedeemError> {
    let url = relay.parse::<RelayUrl>();
    let url = url.map_err(|_| RedeemError::RelayAddress(relay.to_owned()))?;
    let digits = Label::truncated(public_part(code));
    let text = Meeting::Seek { digits }.to_string();
    let answer = question(endpoint, &url, secret, text.clone()).await;
    let answer = answer.ok_or_else(|| RedeemError::RelaySilent(url.to_string()))?;
    let members = Meeting::read_found(&answer);
    if members.is_empty() {
        return Err(RedeemError::RelayAnswer(
            url.to_string(),
            answer.to_string(),
        ));
    }
    let config = RelayConfig::new(url.clone(), None).with_auth_token(text);
    endpoint.insert_relay(url.clone(), Arc::new(config)).await;
    let mut last = None;
    // Each of them can guess the code once, so they must not be more than the tries of a code.
    const { assert!(OFFERS_NAMED_MAX <= TRIES_MAX as usize) };
    let members = members.iter();
    for id in members.filter_map(|member| EndpointId::from_bytes(&member.0).ok()) {
        let addr = EndpointAddr::new(id).with_relay_url(url.clone());
        match take_patiently(endpoint, &addr, code).await {
            Ok(ticket) => return Ok(ticket),
            Err(miss) => last = last.max(Some(miss)),
        }
    }
    Err(last.unwrap_or(RedeemError::Unreached))
}

async fn search(endpoint: &Endpoint, code: &str) -> Result<String, RedeemError> {
    let lookup = MdnsAddressLookup::builder()
        .service_name(SERVICE)
        .advertise(false)
        .discovery_cadence(QUESTIONS)
        .build(endpoint.id())
        .map_err(|why| RedeemError::NoMdns(why.to_string()))?;
    let mut events = lookup.subscribe().await;
    let mut deadline = Instant::now() + SEARCH;
    let mut last = None;
    // Each peer that answers can guess the code too: no more often than at the other end.
    let mut tries = TRIES_MAX;
    while tries > 0 && Instant::now() < deadline {
        let Ok(Some(event)) = timeout_at(deadline, events.next()).await else {
            break;
        };
        let DiscoveryEvent::Discovered { endpoint_info, .. } = event else {
            continue;
        };
        let offers = endpoint_info.user_data().map(|digits| digits.as_ref());
        if offers != Some(public_part(code)) {
            continue;
        }
        tries -= 1;
        let addr = endpoint_info.to_endpoint_addr();
        match take_patiently(endpoint, &addr, code).await {
            Ok(ticket) => return Ok(ticket),
            Err(miss) => last = last.max(Some(miss)),
        }
        deadline = deadline.min(Instant::now() + OTHERS);
    }
    Err(last.unwrap_or(RedeemError::NotFound))
}

/// Why a code gave no ticket. Of several, the last variant tells the user most.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum RedeemError {
    /// No socket could be opened.
    #[error("The code could not be checked: {0}")]
    Endpoint(String),
    /// The relay's address cannot be read.
    #[error("{0} is not a valid relay address.")]
    RelayAddress(String),
    /// The relay did not answer.
    #[error("The relay {0} is not responding.")]
    RelaySilent(String),
    /// The relay named no member.
    #[error("The relay {0} answered: {1}")]
    RelayAnswer(String, String),
    /// The local network cannot be searched.
    #[error(
        "Codes do not work on this local network, because mDNS is unavailable ({0}). Paste the \
         full invitation instead."
    )]
    NoMdns(String),
    /// Nobody offers the code.
    #[error(
        "No computer on this local network is offering this code. Check the digits, or ask for a \
         new invitation. From somewhere else, use the full invitation, or the code with its \
         relay. A member can create an invitation with `mesh-node invite`."
    )]
    NotFound,
    /// The offering computer cannot be reached.
    #[error(
        "The computer that invited you was found, but is not responding. A firewall may be \
         blocking its UDP port. Try the full invitation instead."
    )]
    Unreached,
    /// The offer has ended, or another computer is being answered.
    #[error("This code has already been used, or somebody else is using it. Ask for a new one.")]
    Taken,
    /// The digits are wrong.
    #[error(
        "The code is wrong. After three tries, you need a new one. A member can create one with \
         `mesh-node invite`."
    )]
    Wrong,
}

/// Waits while the offering node is busy with another peer.
async fn take_patiently(
    endpoint: &Endpoint,
    addr: &EndpointAddr,
    code: &str,
) -> Result<String, RedeemError> {
    for _ in 0..TURNS {
        let connected = timeout(EXCHANGE_WAIT, endpoint.connect(addr.clone(), CODE_ALPN)).await;
        let Ok(Ok(conn)) = connected else {
            return Err(RedeemError::Unreached);
        };
        if let Ok(Some(ticket)) = timeout(EXCHANGE_WAIT, take(endpoint, &conn, code)).await {
            return Ok(ticket);
        }
        if !is_refused(&conn) {
            return Err(RedeemError::Wrong);
        }
        sleep(TURN).await;
    }
    Err(RedeemError::Taken)
}

/// Takes the ticket, once the other end has shown that it knows the digits.
async fn take(endpoint: &Endpoint, conn: &Connection, code: &str) -> Option<String> {
    let (mut send, mut receive) = conn.open_bi().await.ok()?;
    let (exchange, hello) = Exchange::begin(Role::Joins, code, conn.remote_id(), endpoint.id());
    write(&mut send, &hello).await?;
    let proofs = exchange.finish(&read::<HELLO_BYTES>(&mut receive).await?)?;
    write(&mut send, &proofs.own).await?;
    if !proofs.accepts(read::<PROOF_BYTES>(&mut receive).await?) {
        return None;
    }
    let ticket = receive.read_to_end(TICKET_BYTES_MAX).await.ok()?;
    conn.close(end::OVER, b"thanks");
    String::from_utf8(ticket).ok()
}

/// Sends `who` to a relay, as the node with this secret key, and returns the relay's answer: the
/// text of a [`Welcome`](messages::Welcome), or why there is none.
pub async fn ask_to_enter(
    relay: &Relay,
    node_secret: [u8; 32],
    who: String,
) -> Result<String, EnterError> {
    let silent = || EnterError::Silent(relay.url.to_string());
    let url: RelayUrl = relay.url.parse().map_err(|_| silent())?;
    let pins = Arc::new(Pins::default());
    pins.set(pin_at(&url, relay.serves).into_iter());
    let secret = SecretKey::from_bytes(&node_secret);
    let endpoint = momentary(secret.clone(), pins).await;
    let endpoint = endpoint.map_err(|why| EnterError::NoEndpoint(why.to_string()))?;
    let answer = connect(&endpoint, &url, secret, who).await;
    endpoint.close().await;
    match answer {
        Ok(Some(answer)) => Ok(answer),
        Err(NoAnswer::Untrusted) => Err(EnterError::Untrusted(relay.url.to_string())),
        Ok(None) | Err(NoAnswer::Silent) => Err(silent()),
    }
}

/// Why a community's relay gave no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EnterError {
    /// Its certificate is neither pinned nor signed by an authority.
    #[error(
        "The certificate at {0} is not signed by a public authority. Enter the whole address that \
         the relay prints, including the # and everything after it, which identifies its \
         certificate."
    )]
    Untrusted(String),
    /// Nothing at this address answers as a community's relay does.
    #[error("No community relay answers at {0}")]
    Silent(String),
    /// This computer cannot open a socket.
    #[error("Could not contact the relay: {0}")]
    NoEndpoint(String),
}
