//! Requests from API keys and guests. The lender admits each one first and meters its usage.

use super::{Answer, Gateway, State};
use crate::drivers::DriverOut;
use crate::event::Time;
use kernel::Signal;
use lending::{Account, Demand, Used};
use messages::lender::{Admit, Input, Report, Verdict, Work};
use messages::request_proxy::{Failure, Seed};
use messages::{Address, Message, ModelId, NodeId, RequestId};

/// The final state of a request denied by the lender.
const DENIED: State = State::Failed(Failure::Busy { retry_after_ms: 0 });

#[derive(Debug)]
pub(super) struct MeteredRequest {
    account: Account,
    /// The request, until it is admitted.
    waiting: Option<Seed>,
    served: Option<(ModelId, NodeId)>,
}

impl MeteredRequest {
    /// Returns `None` until a provider has accepted the request.
    fn report(&self, request: RequestId, used: Used, is_last: bool) -> Option<Input> {
        let (model, node) = self.served?;
        Some(Input::Report(Box::new(Report {
            work: Work::Request(request),
            account: self.account.clone(),
            network: None,
            model,
            node,
            used,
            is_last,
            milestone: None,
            is_passage: false,
        })))
    }
}

fn tell(input: Input, out: &mut DriverOut) {
    out.tell(Address::Gateway, Message::Lender(input));
}

impl Gateway {
    pub(crate) fn ask_as(&mut self, now: Time, account: Account, seed: Seed, out: &mut DriverOut) {
        if account == Account::Owner {
            return self.ask(now, seed, out);
        }
        let admit = Admit {
            work: Work::Request(seed.request),
            account: account.clone(),
            network: None,
            member: None,
            model: None,
            demand: Demand::of(&seed.prompt, &seed.options, seed.max_tokens, None),
            may_wait: true,
            is_background: false,
            answer: None,
        };
        let (request, waiting, served) = (seed.request, Some(seed), None);
        self.answers.insert(request, Answer::asked(now));
        let tab = MeteredRequest {
            account,
            waiting,
            served,
        };
        self.tabs.insert(request, tab);
        out.watch(Address::Gateway, Address::Lender);
        tell(Input::Admit(Box::new(admit)), out);
    }

    /// A denial may follow an admission, but never aborts a request that has started.
    pub(super) fn on_verdict(
        &mut self,
        now: Time,
        request: RequestId,
        verdict: &Verdict,
        out: &mut DriverOut,
    ) {
        match (self.tabs.get_mut(&request), verdict) {
            (Some(tab), Ok(())) => {
                if let Some(seed) = tab.waiting.take() {
                    Self::start(seed, out);
                }
            }
            (Some(tab), Err(_)) if tab.served.is_none() => {
                self.break_off(now, request, DENIED, out)
            }
            (None, Ok(())) => tell(Input::Close(Work::Request(request)), out),
            (Some(_) | None, Err(_)) => {}
        }
    }

    /// A restarted lender has forgotten all requests, so deny those that have not started.
    pub(super) fn follow_lender(&mut self, now: Time, signal: &Signal, out: &mut DriverOut) {
        let mut unbegun = self.tabs.iter().filter(|(_, it)| it.served.is_none());
        let denied = if let Signal::Down { who, .. } = signal
            && *who == Address::Lender
        {
            unbegun.map(|(request, _)| *request).collect()
        } else if let Signal::Returned { message, .. } = signal
            && let Message::Lender(Input::Admit(admit)) = &**message
        {
            let found = unbegun.find(|(request, _)| admit.work == Work::Request(**request));
            Vec::from_iter(found.map(|(request, _)| *request))
        } else {
            return;
        };
        for request in denied {
            self.break_off(now, request, DENIED, out);
        }
    }

    pub(super) fn begin_tab(
        &mut self,
        request: RequestId,
        by: (ModelId, NodeId),
        out: &mut DriverOut,
    ) {
        if let Some(tab) = self.tabs.get_mut(&request).filter(|it| it.served.is_none()) {
            tab.served = Some(by);
            let first = tab.report(request, Used::REQUEST, false);
            first.into_iter().for_each(|it| tell(it, out));
        }
    }

    /// Releases a request's reservation and reports its token usage.
    pub(super) fn close_tab(&mut self, request: RequestId, end: &State, out: &mut DriverOut) {
        let Some(tab) = self.tabs.remove(&request) else {
            return;
        };
        let mut used = Used::default();
        if let State::Finished { usage, .. } = end {
            (used.prompt_tokens, used.answer_tokens) =
                (usage.prompt.into(), usage.completion.into());
        }
        let last = tab.report(request, used, true);
        tell(last.unwrap_or(Input::Close(Work::Request(request))), out);
    }
}
