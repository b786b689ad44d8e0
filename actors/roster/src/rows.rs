//! The roster's database rows and their stored format.

use crate::choices::Choices;
use crate::history::History;
use crate::members::Known;
use bytes::Bytes;
use membership::Issued;
use messages::ports::store::{Key, Table};
use messages::{Credential, Kind, NetworkId, NodeId, SignedRecord, Stamp, TicketKey};
use serde::Serialize;

/// A key and its value; `None` deletes the row.
pub(crate) type Write = (Key, Option<Bytes>);
/// A member's record, its credential, and how it became known.
pub(crate) type StoredMember = (Option<SignedRecord>, Credential, Known);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Row {
    Issued(TicketKey, Issued),
    Revoked(TicketKey, Box<SignedRecord>),
    /// A member, or this node itself. `None` deletes the row.
    Member(NodeId, Option<Box<StoredMember>>),
    /// The highest stamp of this node's own record.
    Stamp(Stamp),
    Choices(Box<Choices>),
    History(History),
}

impl Row {
    pub(crate) fn write(&self, network: NetworkId) -> Write {
        let (table, row, value) = match self {
            Self::Issued(ticket, issued) => (Table::Issued, &ticket.0[..], encode(issued)),
            Self::Revoked(ticket, record) => (Table::Revoked, &ticket.0[..], encode(record)),
            Self::Member(id, stored) => {
                (Table::Members, &id.0[..], stored.as_ref().and_then(encode))
            }
            Self::Stamp(stamp) => (Table::Stamps, &STAMP_ROW[..], encode(stamp)),
            Self::History(history) => (Table::Stamps, HISTORY_ROW, encode(history)),
            Self::Choices(choices) => (Table::Choices, CHOICES_ROW, encode(choices)),
        };
        let row = Bytes::copy_from_slice(row);
        (
            Key {
                network,
                table,
                row,
            },
            value,
        )
    }

    /// Returns `None` if the row is unreadable or does not belong to this roster.
    pub(crate) fn read(network: NetworkId, key: &Key, value: &[u8]) -> Option<Self> {
        use postcard::from_bytes;
        let id = <[u8; 32]>::try_from(&*key.row).ok();
        Some(match key.table {
            _ if key.network != network => return None,
            Table::Issued => Self::Issued(TicketKey(id?), read_issued(value)?),
            Table::Revoked => Self::Revoked(TicketKey(id?), from_bytes(value).ok()?),
            Table::Members => Self::Member(NodeId(id?), Some(from_bytes(value).ok()?)),
            Table::Stamps if *key.row == STAMP_ROW => Self::Stamp(from_bytes(value).ok()?),
            Table::Stamps if key.row == HISTORY_ROW => Self::History(from_bytes(value).ok()?),
            Table::Choices if key.row == CHOICES_ROW => {
                // A row without the last field has no countersignatures.
                Self::Choices(from_bytes(&[value, &[0]].concat()).ok()?)
            }
            Table::Stamps
            | Table::Records
            | Table::Authors
            | Table::Settings
            | Table::Choices
            | Table::Changes
            | Table::Apps => {
                return None;
            }
        })
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Option<Bytes> {
    postcard::to_stdvec(value).ok().map(Bytes::from)
}

/// A row without the last two fields describes an ordinary member ticket issued by an owner.
fn read_issued(value: &[u8]) -> Option<Issued> {
    postcard::from_bytes(value).ok().or_else(|| {
        let (name, made, expires) = postcard::from_bytes(value).ok()?;
        Some(Issued {
            name,
            made,
            expires,
            controls: false,
            right: None,
        })
    })
}

/// A stamp's row key is the register's kind followed by its id, which is empty for capabilities.
const STAMP_ROW: [u8; 2] = Kind::CAPABILITIES.0.to_le_bytes();
const CHOICES_ROW: &[u8] = b"choices";
const HISTORY_ROW: &[u8] = b"history";
