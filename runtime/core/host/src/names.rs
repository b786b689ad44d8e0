//! Member names for drivers and the log, collected from the rosters' reports to the observer.

use crate::Locked;
use kernel::Effect;
use messages::observer::{Fact, FactKey, Input};
use messages::{MembersFact, Message, Names, NetworkId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// Each roster's latest report, and a lazily built cache of the names.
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
