//! Record values with which placers keep copies of models.

use super::RecordError;
use super::fields::{Field, decode_fields, encode_fields, field, fields, value};
use crate::gossip_store::Fact;
use crate::limits::{NAME_BYTES_MAX, RECORD_BYTES_MAX};
use crate::placer::{Obstacle, TARGETS_MAX};
use crate::{Kind, Label, List, Micros, ModelId, RecordClass, Stamp, Wall};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The value of a `Target` record, whose id is the model's.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// When an owner set it. The latest wins; renewals change only the record's stamp.
    pub chosen: Wall,
    /// The number of computers that should have the model. 0 ends the target.
    pub copies: u8,
    pub name: Label<NAME_BYTES_MAX>,
    /// The size of the weights.
    pub bytes: u64,
    /// How long a missing copy still counts.
    pub grace: Micros,
    /// The same for a computer that is paused, or has announced that it sleeps.
    pub sleep_limit: Micros,
}

fields!(Target, RECORD_BYTES_MAX, {
    1 => chosen,
    2 => copies,
    3 => name,
    4 => bytes,
    5 => grace,
    6 => sleep_limit,
});

impl Target {
    /// The default `grace`, which outlasts a reboot with a system update.
    pub const GRACE: Micros = Micros::from_secs(600);
    /// The default `sleep_limit`, which covers a computer that is used once a day.
    pub const SLEEP_LIMIT: Micros = Micros::from_secs(24 * 3_600);

    #[must_use]
    pub fn fact(&self, model: ModelId) -> Fact {
        fact(Kind::TARGET, &model.to_string(), self.encode().ok())
    }
}

/// The value of a `Holdings` record: what a computer offers to placement, and the copies it has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holdings {
    pub budget: Budget,
    /// The largest model file that fits in memory beside its own models.
    pub holds: u64,
    /// Whether it is paused, in use, or closed to members.
    pub is_held: bool,
    /// Whether members may wake it, so that an absence is probably a sleep.
    pub sleeps: bool,
    pub copies: List<Holding, TARGETS_MAX>,
    /// The copy that it wants to remove, and a random number for this attempt.
    pub removal: Option<(ModelId, u64)>,
    /// The numbers of others' removals, for which it promises to keep its own copy.
    pub promises: List<u64, TARGETS_MAX>,
    /// Changes regularly, to show members without a session that it is alive.
    pub heartbeat: u32,
}

fields!(Holdings, RECORD_BYTES_MAX, {
    1 => budget,
    2 => holds,
    3 => is_held,
    4 => sleeps,
    5 => copies,
    6 => removal,
    7 => promises,
    8 => heartbeat,
});

impl Holdings {
    #[must_use]
    pub fn fact(&self) -> Fact {
        fact(Kind::HOLDINGS, "", self.encode().ok())
    }

    #[must_use]
    pub fn state_of(&self, model: ModelId) -> Option<CopyState> {
        let mut copies = self.copies.iter();
        copies.find(|it| it.model == model).map(|it| it.state)
    }
}

/// A user's consent to keep copies for a network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// Disk space. 0 is no consent.
    pub bytes: u64,
    /// Megabytes of weights decoded per second, measured at that time. 0 if unknown.
    pub speed: u32,
}

/// One computer's relation to one model.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    pub model: ModelId,
    pub state: CopyState,
    /// The part of the budget that it takes or reserves.
    pub bytes: u64,
    /// The [`Target::chosen`] that this state has been reconciled with.
    pub chosen: Wall,
}

/// The state of a computer's copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyState {
    /// The computer has claimed a missing copy.
    Fetching,
    /// Placement made it.
    Placed,
    /// Its user has a file of it, so placement never removes it.
    Own,
    /// It is placed, and will be removed once other computers have replaced it.
    Leaving,
    /// The computer has none, and takes none for now.
    Declined(Obstacle),
}

impl CopyState {
    /// Whether the model is complete on the computer's disk.
    #[must_use]
    pub const fn is_on_disk(self) -> bool {
        matches!(self, Self::Placed | Self::Own | Self::Leaving)
    }
}

fn fact(kind: Kind, id: &str, value: Option<Bytes>) -> Fact {
    Fact {
        class: RecordClass::Public,
        kind,
        id: Label::truncated(id),
        value,
        after: Stamp(0),
        expects: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_realistic_holdings_fit_in_a_record() {
        let holding = Holding {
            model: ModelId([7; 32]),
            state: CopyState::Declined(Obstacle::Deleted),
            bytes: 1 << 41,
            chosen: Wall(1 << 55),
        };
        let holdings = Holdings {
            copies: List::truncated([holding; TARGETS_MAX]),
            removal: Some((holding.model, u64::MAX)),
            promises: List::truncated([u64::MAX; TARGETS_MAX]),
            ..Holdings::default()
        };
        assert_eq!(Holdings::decode(&holdings.encode().unwrap()), Ok(holdings));
    }
}
