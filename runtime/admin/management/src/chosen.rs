//! Reads the settings that only the router applies.

use driver_store::{Database, HomeError};
use messages::NetworkId;
use messages::gossip_store::{Setting, setting_row};

/// The networks in which the user has chosen this value of a setting.
pub fn networks_with(
    database: &Database,
    own: NetworkId,
    setting: &Setting,
) -> Result<Vec<NetworkId>, HomeError> {
    let joined = database.memberships()?.into_iter().map(|it| it.network());
    let mut chosen = Vec::new();
    for network in [own].into_iter().chain(joined) {
        let (key, on) = setting_row(network, setting);
        if database.row(&key)?.as_deref() == on.as_deref() {
            chosen.push(network);
        }
    }
    Ok(chosen)
}
