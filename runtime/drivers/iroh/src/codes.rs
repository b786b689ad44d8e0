//! Codes: eight digits that one can say aloud, and that are exchanged for a ticket on the local
//! network or at a relay.
//!
//! The first two digits are public: with them the joining end finds the right offer among several.
//! The others are the secret. A code is valid for one ticket, ten minutes and three tries, so a
//! guesser has three chances in a million.

pub(crate) mod exchange;

use crate::relays::question;
use crate::shared::{Shared, code};
use exchange::{Exchange, HELLO_BYTES, PROOF_BYTES, Role};
use host::Locked;
use iroh::address_lookup::{AddressLookup, EndpointData, UserData};
use iroh::endpoint::{Connection, RecvStream, SendStream};
use iroh::{Endpoint, EndpointId, SecretKey, TransportAddr};
use iroh_mdns_address_lookup::MdnsAddressLookup;
use messages::limits::{RELAY_URL_BYTES_MAX, RELAYS_MAX};
use messages::ports::control::Answer;
use messages::roster::{AdminRequest, Input};
use messages::{Label, List, Meeting, PUBLIC_DIGITS, Pass, QueryId, Serves, Ticket};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;

pub(crate) const CODE_ALPN: &[u8] = b"mesh-node/code/1";
/// The mDNS service name of an offer.
pub(crate) const SERVICE: &str = "mesh-node-code";

/// The offer that is open, if any. A newer one ends it.
pub(crate) type Codes = Mutex<Option<Arc<Offer>>>;

/// A ticket for one node that knows the code.
#[derive(Default)]
pub(crate) struct Offer {
    code: String,
    ticket: String,
    tries: watch::Sender<Tries>,
}

#[derive(Clone, Copy, Default)]
struct Tries {
    /// How many have begun. From [`TRIES_MAX`] on, the offer is over.
    begun: u32,
    /// Whether one is in progress: they are handled one after the other.
    busy: bool,
    /// Whether one has got the ticket.
    was_right: bool,
}

impl Offer {
    fn digits(&self) -> &str {
        public_part(&self.code)
    }

    /// Begins a try, unless none is left or another one is in progress.
    fn begin_try(&self) -> bool {
        self.tries.send_if_modified(|tries| {
            let is_free = !tries.busy && tries.begun < TRIES_MAX;
            if is_free {
                // It counts from here: a peer that disconnects later has learnt as much.
                tries.begun += 1;
                tries.busy = true;
            }
            is_free
        })
    }

    fn end_try(&self, was_right: bool) {
        self.tries.send_modify(|tries| {
            tries.busy = false;
            tries.was_right = was_right;
            if was_right {
                tries.begun = TRIES_MAX;
            }
        });
    }

    /// Lets nobody begin another try.
    fn end(&self) {
        self.tries.send_modify(|tries| tries.begun = TRIES_MAX);
    }

    /// Waits until the offer is over. Returns whether somebody has the ticket.
    async fn was_taken(&self) -> bool {
        let mut tries = self.tries.subscribe();
        let is_over = |tries: &Tries| tries.begun >= TRIES_MAX && !tries.busy;
        let last = tries.wait_for(is_over).await;
        last.is_ok_and(|tries| tries.was_right)
    }

    /// Removes this offer, unless a newer one has replaced it. Returns whether it did.
    fn leave(self: &Arc<Self>, codes: &Codes) -> bool {
        let left = codes.locked().take_if(|open| Arc::ptr_eq(open, self));
        left.is_some()
    }
}

impl Shared {
    /// Offers a ticket, once, to a node that knows its code.
    pub(crate) async fn offer(self: Arc<Self>, query: QueryId, code: String, ticket: String) {
        let endpoint = self.endpoint.wait().await;
        // This announces the offer as long as it is held. A network may have no mDNS.
        let announced = announce(endpoint, &code);
        let offer = Arc::new(Offer {
            code,
            ticket,
            ..Offer::default()
        });
        let earlier = self.codes.locked().replace(Arc::clone(&offer));
        if let Some(earlier) = earlier {
            earlier.end();
        }
        let alpns = crate::endpoint::ALPNS.into_iter().chain([CODE_ALPN]);
        endpoint.set_alpns(alpns.map(<[u8]>::to_vec).collect());
        let relays = self.offer_at_relays(&offer, offer.digits()).await;
        let refusal = match &announced {
            Err(why) if relays.is_empty() => Some(format!(
                "codes do not work on this local network ({why}). Use the full invitation instead."
            )),
            Ok(_) | Err(_) => None,
        };
        if refusal.is_none() {
            self.tell_control(query, Answer::Offered(relays));
            let is_open = async {
                // A relay that restarted does not know the code.
                while timeout(OFFER_AGAIN, offer.was_taken()).await.is_err() {
                    self.offer_at_relays(&offer, offer.digits()).await;
                }
            };
            let _ = timeout(VALID, is_open).await;
        }
        offer.end();
        drop(announced);
        if !offer.was_taken().await {
            self.revoke(&offer.ticket);
        }
        // This comes last: a user who is refused a code finds its ticket revoked.
        if let Some(why) = refusal {
            self.tell_control(query, Answer::Refused(Label::truncated(&why)));
        }
        if offer.leave(&self.codes) {
            self.offer_at_relays(&offer, "").await;
            // This may also have ended the offer of a code that was made meanwhile.
            let newer = self.codes.locked().clone();
            if let Some(newer) = newer {
                self.offer_at_relays(&newer, newer.digits()).await;
            }
        }
    }

    /// Ends the ticket of a code that nobody used. That of an invitation is its link's too.
    fn revoke(&self, ticket: &str) {
        if let Ok(made) = Ticket::parse(ticket)
            && made.grant.grant.mark() == messages::Mark::Plain
        {
            let ticket = made.key();
            let request = AdminRequest::TicketRevoke { ticket };
            let query = NOBODYS;
            self.tell_roster(made.grant.grant.network(), Input::Admin { query, request });
        }
    }

    /// Tells the relays of a ticket's network that this node offers a code with these first digits;
    /// empty digits withdraw the offer. Returns the relays that agreed: a joining node can meet
    /// this node there.
    async fn offer_at_relays(
        self: &Arc<Self>,
        offer: &Offer,
        digits: &str,
    ) -> List<Label<RELAY_URL_BYTES_MAX>, RELAYS_MAX> {
        let Ok(ticket) = Ticket::parse(&offer.ticket) else {
            return List::new();
        };
        let Some(proof) = self.relays.proof(ticket.grant.grant.network()) else {
            return List::new();
        };
        let offer = Meeting::Offer {
            digits: Label::truncated(digits),
            node: self.me,
            proof,
        };
        let mut asked = JoinSet::new();
        // Relays that serve anybody are not run by `mesh-relay`, and do not support codes.
        let ours = ticket.relays.iter();
        for relay in ours.filter(|relay| relay.serves != Serves::Anybody && !relay.is_stun()) {
            let (url, text, shared) = (relay.url.clone(), offer.to_string(), Arc::clone(self));
            asked.spawn(async move {
                let endpoint = shared.endpoint.wait().await;
                let at = url.parse().ok()?;
                let answer = question(endpoint, &at, SecretKey::generate(), text).await?;
                Pass::time_of_reading(&answer).map(|_| url)
            });
        }
        List::truncated(asked.join_all().await.into_iter().flatten())
    }

    /// Handles a peer's try at a code.
    pub(crate) async fn answer_code(self: Arc<Self>, conn: Connection) {
        let open = self.codes.locked().clone();
        let Some(offer) = open.filter(|offer| offer.begin_try()) else {
            return conn.close(code::UNAUTHENTICATED, b"no code is open");
        };
        let me = self.endpoint.wait().await.id();
        let done = timeout(EXCHANGE_WAIT, hand_over(&conn, me, &offer)).await;
        let was_right = matches!(done, Ok(Some(())));
        if was_right {
            tracing::info!("a code was used to join");
            // The other end closes once it has read.
            let _ = timeout(EXCHANGE_WAIT, conn.closed()).await;
        } else {
            tracing::warn!("somebody entered a wrong code");
        }
        offer.end_try(was_right);
        conn.close(code::OVER, b"wrong code");
    }
}

fn announce(endpoint: &Endpoint, code: &str) -> Result<MdnsAddressLookup, String> {
    let announced = MdnsAddressLookup::builder()
        .service_name(SERVICE)
        .build(endpoint.id())
        .map_err(|why| why.to_string())?;
    let addr = endpoint.addr();
    let addrs = addr.ip_addrs().copied().map(TransportAddr::Ip).collect();
    let public = public_part(code).parse::<UserData>();
    let public = public.map_err(|_| "no digits".to_owned())?;
    announced.publish(&EndpointData::new(addrs).with_user_data(public));
    Ok(announced)
}

pub(crate) fn public_part(code: &str) -> &str {
    code.get(..PUBLIC_DIGITS).unwrap_or_default()
}

/// The offering end: it sends the ticket once the other end has proved that it knows the digits.
async fn hand_over(conn: &Connection, me: EndpointId, offer: &Offer) -> Option<()> {
    let (mut send, mut receive) = conn.accept_bi().await.ok()?;
    let (exchange, hello) = Exchange::begin(Role::Offers, &offer.code, me, conn.remote_id());
    let theirs = read::<HELLO_BYTES>(&mut receive).await?;
    write(&mut send, &hello).await?;
    let proofs = exchange.finish(&theirs)?;
    if !proofs.accepts(read::<PROOF_BYTES>(&mut receive).await?) {
        return None;
    }
    write(&mut send, &proofs.own).await?;
    write(&mut send, offer.ticket.as_bytes()).await?;
    send.finish().ok()
}

pub(crate) async fn read<const LEN: usize>(stream: &mut RecvStream) -> Option<[u8; LEN]> {
    let mut bytes = [0; LEN];
    stream.read_exact(&mut bytes).await.ok()?;
    Some(bytes)
}

pub(crate) async fn write(stream: &mut SendStream, bytes: &[u8]) -> Option<()> {
    stream.write_all(bytes).await.ok()
}

/// The id of no query: the control socket counts its queries from one.
const NOBODYS: QueryId = QueryId(0);
/// How long a code is valid: time to walk to the other computer and start it.
const VALID: Duration = Duration::from_secs(600);
/// How long a relay that restarted may not know a code.
const OFFER_AGAIN: Duration = Duration::from_secs(10);
/// The tries of one code, which allow two typing errors.
pub(crate) const TRIES_MAX: u32 = 3;
/// Two round trips on a local network.
pub(crate) const EXCHANGE_WAIT: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;
    use n0_future::future::now_or_never;

    #[test]
    fn a_code_has_three_tries_one_at_a_time_and_its_ticket_is_free_then() {
        let offer = Offer::default();
        for _ in 0..TRIES_MAX {
            assert!(now_or_never(offer.was_taken()).is_none(), "it is open");
            assert!(offer.begin_try());
            assert!(!offer.begin_try(), "one at a time");
            offer.end_try(false);
        }
        assert!(!offer.begin_try());
        assert_eq!(now_or_never(offer.was_taken()), Some(false));
    }

    #[test]
    fn a_ticket_that_somebody_has_stays() {
        for (is_ended, was_right) in [(false, true), (true, true), (true, false)] {
            let offer = Offer::default();
            assert!(offer.begin_try());
            if is_ended {
                offer.end();
            }
            let taken = now_or_never(offer.was_taken());
            assert_eq!(taken, None, "somebody is about to get it");
            offer.end_try(was_right);
            assert!(!offer.begin_try(), "it is good for one");
            assert_eq!(now_or_never(offer.was_taken()), Some(was_right));
        }
    }

    #[test]
    fn an_offer_that_ends_leaves_a_newer_one_open() {
        let [older, newer] = [(); 2].map(|()| Arc::new(Offer::default()));
        let codes = Codes::new(Some(Arc::clone(&newer)));
        older.end();
        assert_eq!(now_or_never(older.was_taken()), Some(false));
        assert!(!older.leave(&codes));
        assert!(newer.leave(&codes));
    }
}
