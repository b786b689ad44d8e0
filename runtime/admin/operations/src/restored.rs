//! The members, invitations, network-wide keys and roles that a restore has brought back. They are
//! read from the database, so that the list is complete before the node first starts.

use crate::access::row;
use crate::error::Error;
use crate::node::now;
use driver_store::Database;
use membership::Issued;
use messages::access::Row;
use messages::gossip_store::{Setting, Trusted};
use messages::group::Group;
use messages::ports::split_store::{Resolution, Resolutions};
use messages::ports::store::{Asker, Item, Table};
use messages::{
    Capabilities, Credential, Kind, NetworkId, NodeId, SharedKey, SignedRecord, Suspended,
    TicketKey, plain_name, read_whole,
};
use platform::home::{GROUP, HELPERS};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The rows of one network.
struct Stored(Vec<Item>);

impl Stored {
    fn load(database: &Database, network: NetworkId) -> Result<Self, Error> {
        let mut rows = database.load(Asker::Roster(network))?;
        rows.extend(database.load(Asker::GossipStore(network))?);
        Ok(Self(rows))
    }

    fn rows(&self, table: Table) -> impl Iterator<Item = ([u8; 32], &[u8])> {
        let rows = self.0.iter().filter(move |it| it.0.table == table);
        rows.map(|(key, value)| (key.row[..].try_into().unwrap_or_default(), &value[..]))
    }

    fn settings(&self) -> impl Iterator<Item = Setting> {
        self.rows(Table::Settings).filter_map(|it| read_whole(it.1))
    }

    fn members(&self) -> impl Iterator<Item = (NodeId, String, Credential)> {
        self.rows(Table::Members).filter_map(|(id, value)| {
            let (record, credential, _): (Option<SignedRecord>, Credential, u8) =
                read_whole(value)?;
            let published =
                record.and_then(|it| Capabilities::decode(it.record.value.as_ref()?).ok());
            let name = [credential.person(), published.unwrap_or_default().name];
            let name = Vec::from_iter(name.iter().map(|it| &**it).filter(|it| !it.is_empty()));
            Some((NodeId(id), name.join("/"), credential))
        })
    }

    fn keys(&self) -> BTreeSet<String> {
        let records = self.rows(Table::Records);
        let records = records.filter_map(|it| read_whole::<SignedRecord>(it.1));
        let keys = records.filter(|it| it.record.kind == Kind::KEY && it.record.value.is_some());
        let ids = BTreeSet::from_iter(keys.map(|it| it.record.id.to_string()));
        let is_revoked = |id| ids.contains(&format!("{}{id}", SharedKey::REVOKED));
        let valid = ids
            .iter()
            .filter(|id| !id.starts_with(SharedKey::REVOKED) && !is_revoked(*id));
        valid.cloned().collect()
    }

    /// The members, invitations and keys that are not revoked.
    fn records(&self, me: Option<NodeId>) -> Vec<Row> {
        let revoked = Vec::from_iter(self.rows(Table::Revoked).map(|it| TicketKey(it.0)));
        let members = self.members().filter(|(node, _, credential)| {
            let (basis, is_over) = (credential.basis(), credential.is_over(now()));
            Some(*node) != me && !is_over && !revoked.iter().any(|it| basis.depends_on(*it))
        });
        let members = members.map(|(node, name, credential)| {
            let rights = format!("models, as {}", credential.rank().name());
            row(
                format!("member:{node}"),
                &name,
                &rights,
                "`mesh-node remove`",
            )
        });
        let tickets = self.rows(Table::Issued).filter_map(|(key, value)| {
            let (issued, key) = (read_whole::<Issued>(value)?, TicketKey(key));
            let is_valid = issued.expires.is_none_or(|it| it > now()) && !revoked.contains(&key);
            let rights = match issued.is_closed(now()) {
                true => "staying, for those who joined",
                false => "joining",
            };
            let who = format!("The invitation for {}", plain_name(&issued.name));
            is_valid.then(|| {
                row(
                    format!("ticket:{key}"),
                    &who,
                    rights,
                    "`mesh-node ticket revoke`",
                )
            })
        });
        let key = |id| {
            row(
                format!("key:{id}"),
                &format!("The network's key {id}"),
                "models",
                "`mesh-node keys revoke`",
            )
        };
        members
            .chain(tickets)
            .chain(self.keys().into_iter().map(key))
            .collect()
    }
}

fn read_json<T: DeserializeOwned>(file: &Path) -> Option<T> {
    serde_json::from_slice(&std::fs::read(file).ok()?).ok()
}

/// The helpers of split models, each with the way to end that role.
fn helpers(home: &Path) -> BTreeMap<NodeId, &'static str> {
    let mut all = BTreeMap::new();
    for it in read_json::<Resolutions>(&home.join(HELPERS))
        .into_iter()
        .flatten()
    {
        if let Resolution::Pinned(pin) = it.1 {
            all.extend(pin.nodes.into_iter().map(|it| (it, "the setting `with`")));
        }
    }
    let group = read_json::<Group>(&home.join(GROUP)).into_iter();
    all.extend(
        group
            .flat_map(|it| it.nodes)
            .map(|it| (it, "`mesh-node together --stop`")),
    );
    all
}

pub(crate) fn rows(
    home: &Path,
    database: &Database,
    me: Option<NodeId>,
) -> Result<Vec<Row>, Error> {
    let (mut rows, mut names, mut trusted) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
    for network in database.state()?.contents().into_keys() {
        let stored = Stored::load(database, network)?;
        if stored
            .settings()
            .any(|it| it == Setting::Suspended(Suspended::All))
        {
            rows.extend(stored.records(me));
        }
        names.extend(stored.members().map(|(node, name, _)| (node, name)));
        for setting in stored.settings() {
            if let Setting::Trusted(Trusted::Only(nodes)) = setting {
                trusted.extend(nodes.iter().copied());
            }
        }
    }
    let role = |kind, node: NodeId, rights, basis| {
        let name = names.get(&node).cloned().unwrap_or_else(|| node.short());
        row(format!("{kind}:{node}"), &name, rights, basis)
    };
    let helper = |(node, basis)| role("helper", node, "the prompts of a split model", basis);
    rows.extend(helpers(home).into_iter().map(helper));
    let author = |node| {
        role(
            "trusted",
            node,
            "your prompts and permissions",
            "`mesh-node network set trusted`",
        )
    };
    rows.extend(trusted.into_iter().map(author));
    let rows = rows.into_iter().map(|it| {
        (
            it.id.clone(),
            Row {
                suspended: true,
                ..it
            },
        )
    });
    Ok(BTreeMap::from_iter(rows).into_values().collect())
}
