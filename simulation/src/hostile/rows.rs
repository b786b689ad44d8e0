//! Databases as years in a huge network, or a bad disk, would leave them.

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

/// How the roster stores that a member has had a session that lasted.
const LASTED: u8 = 2;
/// So many authors, each with as many large records as it may have, overfill a network.
const AUTHORS: u64 = 8;
const RECORDS_OF_AUTHOR: u64 = 4_096;

/// The rows that a database gets. Members and authors have the ticket of the last node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Rows {
    /// One member more than a roster keeps.
    Members,
    /// More authors than a gossip store keeps.
    Authors,
    /// More records than a network may have.
    Records,
    /// A member whose row cannot be read.
    Damaged,
}

impl Mesh {
    /// Adds rows to the database of a node that is down.
    pub(crate) fn add_rows(&mut self, node: NodeIndex, rows: Rows) {
        let credential = self.credential(self.id(self.world.nodes.len() - 1));
        // Among equals, small ids keep their places.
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
                // Authors of another ticket take places from those of the largest.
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
            // Small ones fill the last gaps.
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
