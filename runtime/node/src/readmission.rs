//! A node that a community does not let in asks its relay again, now and then: the operator may
//! have added the node's user again, or have given the user another ticket.

use crate::duties::NodeDuties;
use crate::readiness::snapshot_of;
use driver_control::{Request, ask};
use driver_iroh::ask_to_enter;
use driver_store::Membership;
use messages::Welcome;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;

/// Runs as long as the node.
pub(crate) async fn keep_asking(node: Arc<NodeDuties>) {
    let mut looks = 0_u32;
    loop {
        tokio::time::sleep(LOOK).await;
        let looking = Arc::clone(&node);
        let closed = spawn_blocking(move || closed_communities(&looking)).await;
        let closed = closed.unwrap_or_default();
        looks = if closed.is_empty() { 0 } else { looks + 1 };
        if looks <= OFTEN || looks.is_multiple_of(SELDOM) {
            for community in closed {
                ask_again(&node, &community).await;
            }
        }
    }
}

/// The communities that refuse this node, or in which it reaches nobody.
fn closed_communities(node: &NodeDuties) -> Vec<Membership> {
    let mut joined = node.database.memberships().unwrap_or_default();
    joined.retain(|it| !it.name.is_empty());
    let snapshot = (!joined.is_empty()).then(|| snapshot_of(&node.home));
    let snapshot = snapshot.flatten().unwrap_or_default();
    joined.retain(|it| {
        let mut all = snapshot.networks();
        all.any(|(id, fact)| id == it.network() && (fact.refused.is_some() || fact.active == 0))
    });
    joined
}

async fn ask_again(node: &NodeDuties, community: &Membership) -> Option<()> {
    let (relay, user) = (community.relays.first()?, node.nostr.quiet_user()?);
    let who = user.authorization(&relay.entrance(node.me)).await?;
    let ticket = ask_to_enter(relay, node.keys.secret(), who).await.ok()?;
    let credential = Welcome::parse(&ticket)?.credential;
    // Another community at the same address is not for this node to join by itself.
    let is_same = credential.joined()?.grant.grant.network() == community.network();
    if is_same && credential != community.credential {
        let home = node.home.clone();
        let joined = spawn_blocking(move || ask(&home, &Request::Join { ticket }));
        joined.await.ok()?.ok()?;
    }
    Some(())
}

const LOOK: Duration = Duration::from_secs(5);
/// Looks at each of which the relay is asked: an operator mends a mistake within minutes.
const OFTEN: u32 = 60;
/// After those, it is asked once in so many: each minute.
const SELDOM: u32 = 12;
