//! The rules for what a node lends, and who has used how much. Pure.
//!
//! The actor `Lender` owns the node's one [`Lending`], so a limit holds over all devices and all
//! computers of a person. A [`Meter`] runs beside each job of a member, and reports to it.
//!
//! A request reserves the most tokens that it can take. The next one is admitted only while usage
//! and reservations together are below the limit, and is checked again when it begins. So a limit
//! is exceeded by one answer at most.

mod ledger;
mod meter;
mod network_wide;
mod reservations;
#[cfg(test)]
mod tests;

pub use ledger::Ledger;
pub use messages::lending::{
    Account, Change, Day, Demand, Denial, Hours, KEYS_MAX, Key, KeyKind, Limit, PERSONS_MAX, Row,
    Rules, Used,
};
pub use meter::{Meter, Metered};
pub use network_wide::{NetworkWide, key_fact, limit_fact};
pub use reservations::Reservations;

use messages::{DailyLimit, ModelId, NetworkId, NodeId, Wall};
use reservations::Reservation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a node lends now, and what was used today.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Lending {
    /// What the owner has set.
    pub rules: Rules,
    /// What was used.
    pub ledger: Ledger,
    /// Whether the owner uses the computer, or may be using it.
    pub is_in_use: bool,
    /// The longest context of each model, which bounds an answer without `max_tokens`.
    pub contexts: BTreeMap<ModelId, u32>,
    /// What requests in progress may still take.
    pub reservations: Reservations,
    /// The limits that the owners of networks have set. The stricter limit applies.
    pub network_wide: NetworkWide,
}

/// One request that is counted. Give it to [`Lending::close`] in the end.
#[derive(Debug, Serialize, Deserialize)]
pub struct Tab {
    asker: Account,
    /// The account that it is counted under: the asker's, unless the day has too many.
    account: Account,
    /// The network in which a member has asked.
    network: Option<NetworkId>,
    day: Day,
    reservation: Option<u64>,
    /// Its model and the other computer, once a provider has taken it.
    served: Option<(ModelId, NodeId)>,
}

impl Tab {
    /// Who has sent the request.
    #[must_use]
    pub const fn asker(&self) -> &Account {
        &self.asker
    }

    /// Whether a provider has taken it.
    #[must_use]
    pub const fn has_begun(&self) -> bool {
        self.served.is_some()
    }
}

impl Lending {
    /// Whether the owner lends nothing now.
    #[must_use]
    pub const fn is_held(&self) -> bool {
        self.rules.is_paused || self.rules.when_idle && self.is_in_use
    }

    /// Whether this is the account of a key that was revoked.
    #[must_use]
    pub fn is_revoked(&self, account: &Account) -> bool {
        matches!(account, Account::Key(name) if !self.rules.keys.contains_key(name))
            && self.network_of(account).is_none()
    }

    /// The network whose key this account is.
    #[must_use]
    pub fn network_of(&self, account: &Account) -> Option<NetworkId> {
        let Account::Key(id) = account else {
            return None;
        };
        self.network_wide.network_of_key(id)
    }

    /// All keys that this computer accepts.
    #[must_use]
    pub fn named_keys(&self) -> messages::access::NamedKeys {
        let shared = self.network_wide.keys();
        let shared = shared.filter_map(|(id, it)| Some((id, it.key?)));
        shared.chain(self.rules.named_keys()).collect()
    }

    /// Begins a request under all rules, and reserves what it can take.
    pub fn admit(&mut self, now: Wall, account: &Account, demand: Demand) -> Result<Tab, Denial> {
        self.admit_in(now, account, None, demand)
    }

    /// The same for a member's request, which counts towards the limits of its network too.
    pub fn admit_in(
        &mut self,
        now: Wall,
        account: &Account,
        network: Option<NetworkId>,
        demand: Demand,
    ) -> Result<Tab, Denial> {
        self.check_access(account)?;
        let mut tab = self.open(now, account).map_err(Denial::Limit)?;
        tab.network = network.or_else(|| self.network_of(account));
        let others_waiting = self.ledger.waiting(&tab.account).saturating_sub(1);
        let verdict = self.check_network(now, &tab, others_waiting);
        if let Err(denial) = verdict.and_then(|()| self.check_reserved(&tab, |_, _| true)) {
            self.close(&tab);
            return Err(denial);
        }
        if *account != Account::Owner {
            tab.reservation = Some(self.reservations.add(&tab.account, demand.tokens));
        }
        Ok(tab)
    }

    /// Counts a request at once, so that requests which come together pass no limit on their
    /// number. [`Self::admit`] also applies the other rules.
    ///
    /// # Errors
    /// The limit that the account has reached.
    pub fn open(&mut self, now: Wall, account: &Account) -> Result<Tab, DailyLimit> {
        let day = self.ledger.turn_to(now);
        let counted = self.ledger.place_of(account.clone(), &self.rules);
        self.check_limit(now, account, self.ledger.total(&counted))?;
        self.ledger.begin_waiting(&counted);
        Ok(Tab {
            asker: account.clone(),
            account: counted,
            network: None,
            day,
            reservation: None,
            served: None,
        })
    }

    /// Checks a request again before it begins: rules and usage may have changed while it waited.
    /// One that has begun always passes.
    pub fn recheck(&mut self, now: Wall, tab: &Tab) -> Result<(), Denial> {
        if tab.served.is_some() {
            return Ok(());
        }
        self.check_access(&tab.asker)?;
        self.ledger.turn_to(now);
        let verdict = self.check_limit(now, &tab.asker, self.ledger.taken(&tab.account));
        verdict.map_err(Denial::Limit)?;
        self.check_network(now, tab, 0)?;
        // A later request was admitted with this one's reservation counted.
        self.check_reserved(tab, |id, other| {
            other.has_begun && Some(id) < tab.reservation
        })
    }

    /// A key is the owner's own program, so a pause does not apply to it.
    fn check_access(&self, account: &Account) -> Result<(), Denial> {
        match account {
            Account::Person(_) | Account::Guests if self.is_held() => Err(Denial::Paused),
            Account::Key(name) if self.is_revoked(account) => {
                match messages::SharedKey::may_be_id(name) && self.network_wide.lacks_keys() {
                    true => Err(Denial::Unavailable),
                    false => Err(Denial::KeyRevoked),
                }
            }
            Account::Person(_)
            | Account::Guests
            | Account::Key(_)
            | Account::Owner
            | Account::Helping => Ok(()),
        }
    }

    /// The network-wide limit of a request, and what all computers have served its asker today.
    fn allowance(&self, tab: &Tab) -> (Limit, Used) {
        let (all, today) = (&self.network_wide, self.ledger.day());
        let of = |network| all.allowance(network, &all.name_in(network, &tab.asker), today);
        tab.network.map(of).unwrap_or_default()
    }

    /// `waiting` requests were admitted here, and are not counted yet.
    fn check_network(&mut self, now: Wall, tab: &Tab, waiting: u64) -> Result<(), Denial> {
        let (limit, mut used) = self.allowance(tab);
        used.requests = used.requests.saturating_add(waiting);
        let verdict = self.check_against(now, &tab.asker, limit, used);
        verdict.map_err(Denial::Limit)
    }

    fn check_limit(&mut self, now: Wall, asker: &Account, used: Used) -> Result<(), DailyLimit> {
        self.check_against(now, asker, self.rules.limit_of(asker), used)
    }

    fn check_against(
        &mut self,
        now: Wall,
        asker: &Account,
        limit: Limit,
        used: Used,
    ) -> Result<(), DailyLimit> {
        let Some((counted, most)) = limit.reached_by(used) else {
            return Ok(());
        };
        Err(DailyLimit {
            who: asker.name(),
            counted,
            most,
            retry_after_secs: self.ledger.turn_to(now).secs_left(now),
        })
    }

    fn check_reserved(
        &self,
        tab: &Tab,
        counts: impl Fn(u64, &Reservation) -> bool,
    ) -> Result<(), Denial> {
        let limit = self.rules.limit_of(&tab.asker);
        let is_unknown = limit != Limit::default() && !self.ledger.is_loaded();
        let is_reserved = |(limit, used): (Limit, Used)| {
            limit.tokens_per_day.is_some_and(|most| {
                let reserved = self.reservations.sum(&tab.account, &counts);
                used.tokens().saturating_add(reserved) >= most
            })
        };
        let own = (limit, self.ledger.taken(&tab.account));
        if is_unknown || is_reserved(own) || is_reserved(self.allowance(tab)) {
            return Err(Denial::Reserved);
        }
        Ok(())
    }

    /// A provider has taken a request. `node` is the other computer: the one that asked for a
    /// member's job, the one that serves a client's request.
    pub fn accept(&mut self, tab: &mut Tab, model: ModelId, node: NodeId) {
        self.begin(tab, (model, node), 1);
    }

    /// The same for work that counts as so many requests. Copying an answer's cache counts as none.
    pub fn begin(&mut self, tab: &mut Tab, of: (ModelId, NodeId), requests: u64) {
        if tab.served.is_none() {
            self.ledger.end_waiting(tab.day, &tab.account);
            let used = Used {
                requests,
                ..Used::default()
            };
            self.ledger.add(&tab.account, of, used);
        }
        // The answer may have moved.
        tab.served = Some(of);
        if let Some(reserved) = self.reservations.get(&tab.account, tab.reservation) {
            reserved.has_begun = true;
        }
    }

    /// Counts tokens of a request that was taken.
    pub fn spend(&mut self, now: Wall, tab: &Tab, prompt: u64, answer: u64) {
        self.ledger.turn_to(now);
        let used = Used {
            requests: 0,
            prompt_tokens: prompt,
            answer_tokens: answer,
        };
        if let Some(served) = tab.served {
            self.ledger.add(&tab.account, served, used);
        }
        if let Some(reserved) = self.reservations.get(&tab.account, tab.reservation) {
            reserved.tokens = reserved.tokens.saturating_sub(used.tokens());
        }
    }

    /// Lowers what a request has reserved, once its prompt is counted and its answer remains.
    pub fn reserve(&mut self, tab: &Tab, tokens: u64) {
        if let Some(reserved) = self.reservations.get(&tab.account, tab.reservation) {
            reserved.tokens = tokens;
        }
    }

    /// Counts work that has no tab: the owner's, or that of a request whose tab was lost.
    pub fn count(&mut self, now: Wall, account: Account, of: (ModelId, NodeId), used: Used) {
        self.ledger.turn_to(now);
        let counted = self.ledger.place_of(account, &self.rules);
        self.ledger.add(&counted, of, used);
    }

    /// Counts what a member's job has used towards the limits of its network.
    pub fn count_in(&mut self, now: Wall, network: NetworkId, account: &Account, used: Used) {
        let today = self.ledger.turn_to(now);
        let name = self.network_wide.name_in(network, account);
        self.network_wide.count(network, name, today, used);
    }

    /// Ends a request. One that no provider took has cost nothing.
    pub fn close(&mut self, tab: &Tab) {
        self.reservations.remove(&tab.account, tab.reservation);
        if tab.served.is_none() {
            self.ledger.end_waiting(tab.day, &tab.account);
        }
    }
}
