//! Database contents that simulate years in a huge network, or disk corruption.

use super::misdeeds::made_up;
use super::sealed;
use crate::About;
use crate::event::NodeIndex;
use crate::mesh::Mesh;
use bytes::Bytes;
use messages::limits::{MEMBERS_MAX, RECORD_BYTES_MAX};
use messages::ports::store::{Key, Table};
use messages::{NodeId, SignedRecord};
use serde::{Deserialize, Serialize};

/// The roster's stored marker for a member that has had a stable session.
const LASTED: u8 = 2;
/// This many authors, each at its record limit, exceed the network's storage limit.
const AUTHORS: u64 = 8;
const RECORDS_OF_AUTHOR: u64 = 4_096;

/// The rows to add to a database. Members and authors use the last node's ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Rows {
    /// One member over the roster's limit.
    Members,
    /// More authors than the gossip store's limit.
    Authors,
    /// More records than the network's limit.
    Records,
    /// A corrupt member row.
    Damaged,
}

impl Mesh {
    /// Adds rows to the database of a node that is down.
    pub(crate) fn add_rows(&mut self, node: NodeIndex, rows: Rows) {
        let credential = self.credential(self.id(self.world.nodes.len() - 1));
        // Use low ids, which win ties during eviction.
        let id = |number: usize| {
            let mut id = [0; 32];
            id[8..16].copy_from_slice(&(number as u64).to_be_bytes());
            id
        };
        let many = |count, table, value: Bytes| {
            Vec::from_iter((0..count).map(|number| (table, id(number), value.clone())))
        };
        let rows = match rows {
            Rows::Members => {
                let member = (None::<SignedRecord>, &credential, LASTED);
                many(MEMBERS_MAX + 1, Table::Members, encode(&member))
            }
            Rows::Authors => {
                let mut all = many(MEMBERS_MAX, Table::Authors, encode(&credential));
                // An author with a different ticket evicts one from the ticket with the most
                // authors.
                let other = encode(&self.credential(self.id(self.owner)));
                all.push((Table::Authors, [0xff; 32], other));
                all
            }
            Rows::Records => {
                let of_author = |number| self.rows_of_author(number, encode(&credential));
                (0..AUTHORS).flat_map(of_author).collect()
            }
            Rows::Damaged => many(1, Table::Members, Bytes::from_static(&[0xff])),
        };
        let network = self.network;
        let writes = rows.into_iter().map(|(table, row, value)| {
            let row = Bytes::copy_from_slice(&row);
            (
                Key {
                    network,
                    table,
                    row,
                },
                Some(value),
            )
        });
        self.world.nodes[node].disk.commit(writes.collect());
    }

    fn rows_of_author(&self, number: u64, credential: Bytes) -> Vec<(Table, [u8; 32], Bytes)> {
        let (key, value) = (made_up(number), Bytes::from(vec![0; RECORD_BYTES_MAX]));
        let author = NodeId(key.verifying_key().to_bytes());
        let records = (0..RECORDS_OF_AUTHOR).map(|id| {
            let about = (About::Session.kind().0, &*id.to_string());
            // Small records fill the remaining space.
            let length = if id % 16 == 0 { 1 } else { value.len() };
            let mut record = self.written(author, about, value.slice(..length));
            record.stamp.0 -= id;
            (
                Table::Records,
                record.key().0,
                encode(&sealed(&key, record)),
            )
        });
        records
            .chain([(Table::Authors, author.0, credential)])
            .collect()
    }
}

fn encode(value: &impl Serialize) -> Bytes {
    postcard::to_stdvec(value).unwrap_or_default().into()
}
