//! Tracks admitted work and work that is awaiting a verdict.

use crate::claims::Claims;
use kernel::Outbox;
use lending::{Account, Denial, Lending, Tab, Used};
use messages::lender::{Admit, AnswerId, Milestone, Report, Verdict, Work};
use messages::ports::{gateway, stream};
use messages::{Address, Message, Name, NetworkId, NodeId, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Passages count as part of their question's request. But any job can claim to be a passage, so
/// this many (about a book) count as one request.
const PASSAGES_PER_REQUEST: u32 = 1_024;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Admissions {
    /// Whether the rules are loaded. Until then all work waits.
    has_rules: bool,
    arrivals: u64,
    /// Each account's passages since it was last charged a request for them.
    passages: BTreeMap<Account, u32>,
    /// Bounded by the limits of the gateway and the sessions.
    admitted: BTreeMap<Work, Admitted>,
    /// Admitted work that has not started and has not been denied since.
    queued: Queues<Work>,
    /// Work awaiting a verdict.
    waiting: Queues<Admit>,
    places: BTreeMap<Work, QueueKey>,
    /// The owner's account in each network. All of the owner's computers are exempt from the cap.
    owner: BTreeMap<NetworkId, Account>,
    claims: Claims,
    /// Suspended answers, oldest first, with the prompt tokens that were counted for each.
    suspended: Vec<(AnswerId, u64)>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Admitted {
    tab: Tab,
    member: Option<NodeId>,
    /// The work's key in `queued`.
    arrival: u64,
    /// The maximum answer length, in tokens.
    answer: u64,
    /// Whether the work counts towards the cap on members' requests.
    is_capped: bool,
    is_background: bool,
    /// Set if the work resumes an answer that another computer has already counted.
    continues: Option<(NetworkId, AnswerId)>,
}

/// The key of an entry in `waiting`.
#[derive(Debug, Serialize, Deserialize)]
struct QueueKey {
    account: Account,
    arrival: u64,
}

/// One queue per account, ordered by arrival.
#[derive(Debug, Serialize, Deserialize)]
struct Queues<T>(BTreeMap<Account, BTreeMap<u64, T>>);

impl<T> Default for Queues<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Queues<T> {
    fn insert(&mut self, account: Account, arrival: u64, item: T) {
        self.0.entry(account).or_default().insert(arrival, item);
    }

    fn remove(&mut self, account: &Account, arrival: u64) {
        if let Some(queue) = self.0.get_mut(account) {
            queue.remove(&arrival);
            if queue.is_empty() {
                self.0.remove(account);
            }
        }
    }

    fn of(&self, account: &Account) -> impl DoubleEndedIterator<Item = &T> + use<'_, T> {
        self.0.get(account).into_iter().flat_map(BTreeMap::values)
    }

    fn oldest(&self, account: &Account) -> Option<&T> {
        self.of(account).next()
    }

    fn newest(&self, account: &Account) -> Option<&T> {
        self.of(account).next_back()
    }
}

impl Admissions {
    pub(crate) fn admitted(&self) -> usize {
        self.admitted.len()
    }

    pub(crate) fn waiting(&self) -> usize {
        self.places.len()
    }

    pub(crate) fn admit(
        &mut self,
        now: Wall,
        mut new: Admit,
        lending: &mut Lending,
        out: &mut Outbox,
    ) {
        if let Some((network, member)) = new.network.zip(new.member) {
            lending.assign(&mut new.account, network, member);
        }
        if !self.judge(now, &new, lending, out) {
            self.enqueue(new, out);
        }
    }

    /// Queues work until a later review can decide on it.
    pub(crate) fn enqueue(&mut self, admit: Admit, out: &mut Outbox) {
        if self.places.len() >= WAITING_MAX {
            return deny_unavailable(admit.work, out);
        }
        watch(admit.work, out);
        self.arrivals += 1;
        let (account, arrival) = (admit.account.clone(), self.arrivals);
        self.waiting.insert(account.clone(), arrival, admit.clone());
        self.places
            .insert(admit.work, QueueKey { account, arrival });
    }

    /// Unnamed people all share one account, so it never counts as the owner's.
    pub(crate) fn set_owner(&mut self, network: NetworkId, person: Option<&Name>) {
        match person.filter(|it| !it.is_empty()) {
            Some(person) => self.owner.insert(network, Account::Person(person.folded())),
            None => self.owner.remove(&network),
        };
    }

    fn is_capped(&self, admit: &Admit) -> bool {
        let owner = admit.network.and_then(|it| self.owner.get(&it));
        matches!(admit.work, Work::Job(_)) && owner != Some(&admit.account)
    }

    /// Whether the owner's cap leaves a place for this job. Otherwise its person starts to wait.
    fn has_place(&mut self, now: Wall, admit: &Admit, most: u32) -> bool {
        let jobs = self.admitted.values().filter(|it| it.is_capped);
        // Other jobs suspend background jobs, so those cannot keep them out.
        let jobs = jobs.filter(|it| admit.is_background || !it.is_background);
        let holders = Vec::from_iter(jobs.map(|it| it.tab.asker()));
        let has_place = self.claims.leave_room(now, &admit.account, &holders, most);
        match has_place {
            _ if admit.is_background => {}
            true => self.claims.remove(&admit.account),
            false => self.claims.renew(now, &admit.account),
        }
        has_place
    }

    /// Sends a verdict and returns true, or returns false if the work has to wait.
    fn judge(&mut self, now: Wall, admit: &Admit, lending: &mut Lending, out: &mut Outbox) -> bool {
        let is_capped = self.is_capped(admit);
        let cap = lending.rules.at_once.filter(|_| is_capped);
        if cap.is_some_and(|most| !self.has_place(now, admit, most)) {
            kernel::sometimes!(
                true,
                "lender: members have as many requests as the owner takes"
            );
            tell(admit.work, Err(Box::new(Denial::Full)), out);
            return true;
        }
        let context = admit.model.and_then(|model| lending.contexts.get(&model));
        let demand = context.map_or(admit.demand, |context| admit.demand.within(*context));
        let (person, today) = (admit.account.name(), lending.ledger.turn_to(now));
        let continues = (admit.network.zip(admit.answer))
            .filter(|(id, answer)| lending.network_wide.claim(*id, &person, today, *answer));
        kernel::sometimes!(
            continues.is_some(),
            "lender: another computer has counted the answer"
        );
        // A resumed answer has already passed the network-wide limit. Local limits still apply.
        let network = admit.network.filter(|_| continues.is_none());
        let sender = admit.network.zip(admit.member);
        let queued = self.queued.of(&admit.account);
        let waiting = queued.filter_map(|it| self.admitted.get(it)?.member);
        let verdict = (sender.map_or(Ok(()), |it| {
            lending.check_name(now, &admit.account, it, waiting, continues.is_some())
        }))
        .map_err(Denial::Limit)
        .and_then(|()| lending.admit_in(now, &admit.account, network, demand));
        if let Some((id, answer)) = continues.filter(|_| verdict.is_err()) {
            lending.network_wide.release(id, &person, answer);
        }
        match verdict {
            Ok(tab) => {
                self.arrivals += 1;
                let (arrival, answer) = (self.arrivals, demand.answer);
                (self.queued).insert(admit.account.clone(), arrival, admit.work);
                let admitted = Admitted {
                    tab,
                    member: admit.member,
                    arrival,
                    answer,
                    is_capped,
                    is_background: admit.is_background,
                    continues,
                };
                self.admitted.insert(admit.work, admitted);
                watch(admit.work, out);
                tell(admit.work, Ok(()), out);
            }
            // A new day's usage loads quickly, so wait for it.
            Err(Denial::Reserved) if admit.may_wait || !lending.ledger.is_loaded() => return false,
            Err(denial) => tell(admit.work, Err(Box::new(denial)), out),
        }
        true
    }

    pub(crate) fn report(
        &mut self,
        now: Wall,
        mut it: Report,
        lending: &mut Lending,
        out: &mut Outbox,
    ) {
        lending.ledger.turn_to(now);
        match (self.admitted.get(&it.work), it.network) {
            (Some(admitted), _) => it.account.clone_from(admitted.tab.asker()),
            (None, Some(network)) => lending.assign(&mut it.account, network, it.node),
            (None, None) => {}
        }
        self.credit_resumption(&mut it);
        if it.is_passage && it.used.requests > 0 {
            let count = self.passages.entry(it.account.clone()).or_default();
            *count = (*count + 1) % PASSAGES_PER_REQUEST;
            it.used.requests = u64::from(*count == 0);
        }
        if let Some(network) = it.network.or_else(|| lending.network_of(&it.account)) {
            let is_counted = (self.admitted.get(&it.work)).is_some_and(|it| it.continues.is_some());
            let requests = if is_counted { 0 } else { it.used.requests };
            let used = Used {
                requests,
                ..it.used
            };
            lending.count_in(now, network, &it.account, used);
            if matches!(it.account, Account::Person(_)) {
                lending.count_name((network, it.node), used);
            }
            if let Some(milestone) = it.milestone {
                (lending.network_wide).note(network, it.account.name(), milestone);
            }
        }
        let Some(admitted) = self.admitted.get_mut(&it.work) else {
            lending.count(now, it.account.clone(), (it.model, it.node), it.used);
            return self.review(now, &it.account, lending, out);
        };
        self.queued.remove(&it.account, admitted.arrival);
        lending.begin(&mut admitted.tab, (it.model, it.node), it.used.requests);
        let (prompt, answer) = (it.used.prompt_tokens, it.used.answer_tokens);
        lending.spend(now, &admitted.tab, prompt, answer);
        if prompt > 0 {
            lending.reserve(&admitted.tab, admitted.answer.saturating_sub(answer));
        }
        if it.is_last {
            self.forget(it.work, lending);
        }
        self.review(now, &it.account, lending, out);
    }

    /// An answer that this computer has suspended is not counted again when it resumes.
    fn credit_resumption(&mut self, report: &mut Report) {
        if let Some(Milestone::Suspended(answer, prompt)) = report.milestone {
            self.suspended.push((answer, prompt));
            self.suspended
                .drain(..self.suspended.len().saturating_sub(SUSPENDED_MAX));
        } else if let Some(Milestone::Begun(answer)) = report.milestone
            && let Some(at) = self.suspended.iter().position(|it| it.0 == answer)
        {
            let (used, (_, prompt)) = (&mut report.used, self.suspended.remove(at));
            (used.requests, used.prompt_tokens) = (0, used.prompt_tokens.saturating_sub(prompt));
        }
    }

    pub(crate) fn close(&mut self, now: Wall, work: Work, lending: &mut Lending, out: &mut Outbox) {
        if let Some(account) = self.forget(work, lending) {
            self.review(now, &account, lending, out);
        }
    }

    /// Closes all client requests after the gateway has gone down.
    pub(crate) fn close_requests(&mut self, now: Wall, lending: &mut Lending, out: &mut Outbox) {
        let all = self.places.keys().chain(self.admitted.keys()).copied();
        let requests: Vec<Work> = all.filter(|it| matches!(it, Work::Request(_))).collect();
        for work in requests {
            self.close(now, work, lending, out);
        }
    }

    /// Removes the work. Returns its account if it had been admitted.
    fn forget(&mut self, work: Work, lending: &mut Lending) -> Option<Account> {
        self.stop_waiting(work);
        let Admitted {
            tab,
            arrival,
            continues,
            ..
        } = self.admitted.remove(&work)?;
        if let Some((network, answer)) = continues.filter(|_| !tab.has_begun()) {
            lending
                .network_wide
                .release(network, &tab.asker().name(), answer);
        }
        self.queued.remove(tab.asker(), arrival);
        lending.close(&tab);
        Some(tab.asker().clone())
    }

    fn stop_waiting(&mut self, work: Work) {
        if let Some(place) = self.places.remove(&work) {
            self.waiting.remove(&place.account, place.arrival);
        }
    }

    /// Re-evaluates all pending work after the rules are loaded or changed.
    pub(crate) fn review_all(&mut self, now: Wall, lending: &mut Lending, out: &mut Outbox) {
        self.has_rules = true;
        let accounts = self.queued.0.keys().chain(self.waiting.0.keys());
        for account in accounts.cloned().collect::<Vec<_>>() {
            self.review(now, &account, lending, out);
        }
    }

    /// Re-evaluates an account's pending work after its usage or the rules change.
    fn review(&mut self, now: Wall, account: &Account, lending: &mut Lending, out: &mut Outbox) {
        while let Some(&work) = self.queued.newest(account)
            && let Some(admitted) = self.admitted.get(&work)
            && let Err(denial) = lending.recheck(now, &admitted.tab)
            // Reservations may be released before this work starts, and later work already allowed
            // for its own.
            && denial != Denial::Reserved
        {
            // Keep the `Tab` open: the work may start before the denial arrives.
            self.queued.remove(account, admitted.arrival);
            tell(work, Err(Box::new(denial)), out);
        }
        while self.has_rules
            && let Some(admit) = self.waiting.oldest(account).cloned()
            && self.judge(now, &admit, lending, out)
        {
            self.stop_waiting(admit.work);
        }
    }

    /// Denies all waiting work because the rules cannot be read.
    pub(crate) fn deny_waiting(&mut self, out: &mut Outbox) {
        self.waiting = Queues::default();
        for work in std::mem::take(&mut self.places).into_keys() {
            deny_unavailable(work, out);
        }
    }
}

pub(crate) fn deny_unavailable(work: Work, out: &mut Outbox) {
    tell(work, Err(Box::new(Denial::Unavailable)), out);
}

/// Watches a job's stream, which can end without a final message. The gateway is always watched.
fn watch(work: Work, out: &mut Outbox) {
    if let Work::Job(stream) = work {
        out.watch(Address::Stream(stream));
    }
}

fn tell(work: Work, verdict: Verdict, out: &mut Outbox) {
    out.tell(match work {
        Work::Job(stream) => Message::Stream(stream, stream::Command::Verdict(verdict)),
        Work::Request(request) => Message::Gateway(gateway::Command::Verdict { request, verdict }),
        Work::Stages => return,
    });
}

/// Twice the gateway's limit on concurrent requests.
const WAITING_MAX: usize = 8_192;
/// All background requests of one entry.
const SUSPENDED_MAX: usize = 1_024;
