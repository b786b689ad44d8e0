//! Guests who are away with the code of an earlier removal. They are no members until they return,
//! so only their tickets are known.

use super::Guest;
use crate::names::composed;
use messages::ports::control::TicketRow;
use messages::{Digest, Name, NodeId, Replacement};
use std::collections::{BTreeMap, BTreeSet};

/// As many characters as in the short id of a member without a name.
const SHORT_ID: usize = 10;

/// Its person, and the start of its computer's id.
fn name_of(code: &TicketRow) -> String {
    let terms = Replacement {
        holder: code.holder,
        ..Replacement::default()
    };
    let terms = terms.to_string();
    let id = terms.trim_start_matches('.');
    format!("{}/{id:.SHORT_ID$}", &*code.name)
}

/// Each computer once, although it may have several codes.
pub(super) fn names_of<'a>(codes: impl IntoIterator<Item = &'a TicketRow>) -> BTreeSet<String> {
    codes.into_iter().map(name_of).collect()
}

pub(super) fn guests_of(codes: &[TicketRow]) -> impl Iterator<Item = Guest> {
    let all = BTreeMap::from_iter(codes.iter().map(|it| (name_of(it), guest_of(it))));
    all.into_values()
}

/// A ticket has only a part of its holder's id, so a digest of the name stands for that.
fn guest_of(code: &TicketRow) -> Guest {
    let name = name_of(code);
    let node = NodeId(Digest::of("mesh-node absent guest", &[name.as_bytes()]).0);
    Guest { node, name }
}

pub(super) fn means(text: &str, code: &TicketRow) -> bool {
    let (Guest { node, name }, lower) = (guest_of(code), composed(text).to_lowercase());
    *Name::new(&code.name).folded() == lower
        || name.to_lowercase() == lower
        || node.to_string() == text
}

#[cfg(test)]
mod tests {
    use super::*;
    use messages::{Inviters, Label, TicketKey, Wall};

    #[test]
    fn two_codes_of_one_computer_are_one_guest() {
        let holder = NodeId([9; 32]);
        let codes = [1, 2].map(|byte| TicketRow {
            ticket: TicketKey([byte; 32]),
            name: Label::truncated("Dora"),
            issued: Wall(0),
            expires: None,
            controls: true,
            closed: false,
            holder: Some(holder.into()),
            origin: None,
            inviters: Inviters::default(),
            revoked: false,
        });
        let guests = Vec::from_iter(guests_of(&codes));
        assert_eq!(guests.len(), 1);
        assert_eq!(guests[0].name, format!("Dora/{}", holder.short()));
        for text in ["dora", &guests[0].name, &guests[0].node.to_string()] {
            assert!(codes.iter().all(|it| means(text, it)), "{text}");
        }
    }
}
