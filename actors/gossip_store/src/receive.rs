//! Dispatches incoming gossip frames and counts the outcomes.

use crate::GossipStore;
use crate::broadcast::kib_of;
use crate::registers::{Refused, has_lapsed};
use kernel::{Outbox, Reasons, Signer};
use membership::{ed25519, verify_record};
use messages::wire::{Gossip, PAYLOAD_BYTES_MAX, TreeMessage, payload_bytes};
use messages::{Mono, NodeId, Now, RecordClass, SignedRecord, Wall, roster};
use serde::{Deserialize, Serialize};

/// Record outcome counters, for display.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) taken: u64,
    pub(crate) known: u64,
    pub(crate) refused: Reasons,
    pub(crate) dropped: Reasons,
}

/// The reason a neighbour's message was dropped, wholly or in part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Dropped {
    #[error("the sender is not a neighbour")]
    NoNeighbour,
    #[error("the message arrived before the records were loaded")]
    NotLoaded,
    #[error("this node does not share opt-in records")]
    NotShared,
    #[error("the answer matches no open question")]
    NoQuestion,
    #[error("this node did not ask for the credential")]
    UnaskedProof,
    #[error("the neighbour exceeded its broadcast limit")]
    TooMuch,
    #[error("the neighbour recently failed to prove the record")]
    Unproved,
    #[error("too many records of unknown authors are held")]
    TooManyUnknown,
}

impl GossipStore {
    pub(crate) fn on_heard(&mut self, now: Now, peer: NodeId, gossip: Gossip, out: &mut Outbox) {
        let (dropped, registers) = (&mut self.counts.dropped, &mut self.registers);
        let Some(neighbour) = self.neighbours.get_mut(peer) else {
            kernel::sometimes!(true, "gossip store: an unauthenticated peer speaks");
            return dropped.add(Dropped::NoNeighbour);
        };
        match gossip {
            // The sender is not in a tree, so broadcast on its behalf.
            Gossip::Update(records) => {
                let new: Vec<_> = records
                    .iter()
                    .filter(|it| self.take(now, peer, it))
                    .collect();
                if !new.is_empty() {
                    let classes = self.trees.broadcast(now.mono, &new, &mut self.neighbours);
                    self.neighbours.pass_on(peer, &classes);
                }
            }
            Gossip::RootDigests(theirs) => {
                neighbour.differs(&theirs, &registers.root_digests(self.admin.shares()));
            }
            Gossip::Compare { .. } | Gossip::Want { .. } | Gossip::Who(_) => neighbour.asks(gossip),
            Gossip::Credentials(shown) => {
                let is_asked = |(author, _): &(NodeId, _)| self.unknown.is_sender(peer, *author);
                let (shown, unasked): (Vec<_>, Vec<_>) = shown.into_iter().partition(is_asked);
                for _ in unasked {
                    kernel::sometimes!(true, "gossip store: a proof that nobody asked for");
                    dropped.add(Dropped::UnaskedProof);
                }
                if !shown.is_empty() {
                    self.tell_roster(roster::Input::Confirm { from: peer, shown }, out);
                }
            }
            Gossip::Differ { ask, parts } => {
                let needless = |entry: &_| self.unknown.needs_no(now.mono, peer, entry);
                match self.sync.on_differ(peer, ask, &parts, registers, needless) {
                    Ok(asked_at) => neighbour.pace().answered(now.mono.since(asked_at), 0),
                    Err(why) => dropped.add(why),
                }
            }
            Gossip::Have { ask, records } => match self.sync.on_have(peer, ask, &records) {
                Ok(asked_at) => {
                    let took = now.mono.since(asked_at);
                    neighbour.pace().answered(took, records.len());
                    self.take_all(now, peer, &records);
                }
                Err(why) => dropped.add(why),
            },
            Gossip::Tree(class, message) => {
                if !neighbour.may_broadcast(now.mono, kib_of(&message) + 1) {
                    kernel::sometimes!(true, "gossip store: a neighbour broadcasts too much");
                    return dropped.add(Dropped::TooMuch);
                }
                let is_change = matches!(message, TreeMessage::Disconnect { stays }
                    if neighbour.set_in_tree(now.mono, class, stays));
                if let TreeMessage::Payload { records, .. } = &message
                    && !self.take_payload(now, peer, class, records)
                {
                    return;
                }
                let notice = self
                    .trees
                    .receive(now.mono, peer, class, &message, is_change);
                self.send(notice, out);
            }
        }
    }

    /// Merges a payload's records. Returns whether all are stored, which is required for
    /// forwarding.
    fn take_payload(
        &mut self,
        now: Now,
        from: NodeId,
        class: RecordClass,
        records: &[SignedRecord],
    ) -> bool {
        let mut is_kept = payload_bytes(records) <= PAYLOAD_BYTES_MAX;
        let mut has_new = false;
        for signed in records.iter().filter(|_| is_kept) {
            has_new |= self.take(now, from, signed);
        }
        for signed in records {
            // A record older than the stored one was never verified.
            let known = self.registers.get(&signed.record.key());
            is_kept &= signed.record.class == class && known == Some(signed);
        }
        kernel::sometimes!(!is_kept, "gossip store: a payload is not passed on");
        if has_new {
            let by_tree = (is_kept && self.trees.taken(class).is_some()).then_some(class);
            self.neighbours.pass_on(from, by_tree.as_slice());
            self.trees.check_later(now.mono, &mut self.neighbours);
        }
        is_kept
    }

    /// Merges synced or held records. If any is new, announces the change to the other neighbours.
    pub(crate) fn take_all(&mut self, now: Now, from: NodeId, records: &[SignedRecord]) {
        let mut has_new = false;
        for signed in records {
            if self.take(now, from, signed) {
                self.trees.know(signed);
                has_new = true;
            }
        }
        if has_new {
            self.neighbours.pass_on(from, &[]);
            self.sync.brought_new(from);
        }
    }

    /// Merges one record from a neighbour. Returns whether it is new and was stored.
    fn take(&mut self, now: Now, from: NodeId, signed: &SignedRecord) -> bool {
        if !self.admin.shares() && signed.record.class == RecordClass::OptIn {
            kernel::sometimes!(true, "gossip store: a record is not shared");
            self.counts.dropped.add(Dropped::NotShared);
            return false;
        }
        let why = if signed.record.author == self.registers.me() && has_lapsed(now.wall, signed) {
            // This node may have deleted the record and since expired the tombstone.
            kernel::sometimes!(true, "gossip store: an own record of long ago comes back");
            Refused::Expired
        } else {
            match self.merge(now.wall, signed) {
                Ok(is_new) => return is_new,
                Err(why) => why,
            }
        };
        if why == Refused::NotAMember {
            self.hold(now.mono, from, signed);
            return false;
        }
        kernel::sometimes!(true, "gossip store: a record is refused");
        self.counts.refused.add(why);
        if why == Refused::Forged {
            // Another neighbour may have a validly signed copy.
            self.unknown
                .set_useless(now.mono, from, signed.record.key());
        } else if why != Refused::OtherNetwork {
            self.registers.note_refusal(signed);
        }
        false
    }

    pub(crate) fn merge(&mut self, now: Wall, signed: &SignedRecord) -> Result<bool, Refused> {
        let is_signed = |signed: &SignedRecord| is_signed(&*self.signer, signed);
        let is_new = self.registers.merge(now, signed.clone(), is_signed)?;
        self.counts.taken += u64::from(is_new);
        self.counts.known += u64::from(!is_new);
        Ok(is_new)
    }

    /// Holds a record from an unknown author if its signature is valid.
    fn hold(&mut self, now: Mono, from: NodeId, signed: &SignedRecord) {
        if self.unknown.is_useless(now, from, signed.record.key()) {
            self.counts.dropped.add(Dropped::Unproved);
        } else if !self.unknown.has_room(from, signed) {
            kernel::sometimes!(true, "gossip store: too many unknown authors");
            self.counts.dropped.add(Dropped::TooManyUnknown);
        } else if is_signed(&*self.signer, signed) {
            kernel::sometimes!(true, "gossip store: an author is not heard of");
            self.unknown.hold(now, from, signed.clone());
        } else {
            self.counts.refused.add(Refused::Forged);
            self.unknown.set_useless(now, from, signed.record.key());
        }
    }
}

pub(crate) fn is_signed(signer: &dyn Signer, signed: &SignedRecord) -> bool {
    verify_record(&|signed| signer.verify(signed, ed25519), signed)
}
