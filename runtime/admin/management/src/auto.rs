//! The networks to which requests for the model `auto` may go.

use driver_store::{Database, HomeError};
use messages::NetworkId;
use messages::gossip_store::Setting;
use messages::gossip_store::setting_row;

/// Those that the user has chosen. Without a choice that is each one but a community, which has
/// members whom the user may not know. A setting that cannot be read counts as off.
pub fn auto_networks(database: &Database, own: NetworkId) -> Result<Vec<NetworkId>, HomeError> {
    let joined = database.memberships()?.into_iter();
    let joined = joined.map(|it| (it.network(), it.name.is_empty()));
    let mut chosen = Vec::new();
    for (network, by_default) in [(own, true)].into_iter().chain(joined) {
        let on = Setting::Auto(true);
        let row = database.row(&setting_row(network, &on).0)?;
        if row.map_or(by_default, |row| messages::read_whole(&row) == Some(on)) {
            chosen.push(network);
        }
    }
    Ok(chosen)
}
