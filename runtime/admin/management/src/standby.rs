//! The networks in which this node's requests may have a standby.

use driver_store::{Database, HomeError};
use messages::NetworkId;
use messages::gossip_store::{Setting, setting_row};

/// Those in which the user has turned it on.
pub fn standby_networks(database: &Database, own: NetworkId) -> Result<Vec<NetworkId>, HomeError> {
    let joined = database.memberships()?.into_iter().map(|it| it.network());
    let mut chosen = Vec::new();
    for network in [own].into_iter().chain(joined) {
        let (key, on) = setting_row(network, &Setting::Standby(true));
        if database.row(&key)?.as_deref() == on.as_deref() {
            chosen.push(network);
        }
    }
    Ok(chosen)
}
