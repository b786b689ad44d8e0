//! The names of members, for drivers and the log: it reads what rosters tell the observer.

use crate::Locked;
use kernel::Effect;
use messages::observer::{Fact, FactKey, Input};
use messages::{MembersFact, Message, Names, NetworkId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// The last report of each roster, and their names once somebody has asked.
#[derive(Debug, Default)]
pub(crate) struct NameBook(Mutex<(Reports, Option<Arc<Names>>)>);

type Reports = BTreeMap<NetworkId, MembersFact>;

impl NameBook {
    pub(crate) fn follow(&self, effect: &Effect) {
        if let Effect::Tell(Message::Observer(Input::Fact(FactKey::Members(network), fact))) =
            effect
            && let Fact::Members(members) = &**fact
        {
            let (reports, names) = &mut *self.0.locked();
            reports.insert(*network, members.clone());
            *names = None;
        }
    }

    pub(crate) fn get(&self) -> Arc<Names> {
        let (reports, names) = &mut *self.0.locked();
        let all = reports.iter().map(|(network, fact)| (*network, fact));
        Arc::clone(names.get_or_insert_with(|| Arc::new(Names::of(all))))
    }
}
