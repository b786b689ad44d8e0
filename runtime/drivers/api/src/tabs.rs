//! The requests of clients, as the lender sees them: each is admitted, and reports what it used.

use host::{Locked, Port};
use kernel::Effect;
use lending::{Account, Demand, Denial, Used};
use messages::lender::{Admit, Input, Report, Verdict, Work};
use messages::{Address, Message, ModelId, NodeId, RequestId};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;

/// How long a request waits while other requests hold the rest of its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Patience {
    /// For [`RESERVED_WAIT`].
    Usual,
    /// Until they end: earlier answers to the same client request are already paid for.
    Unbounded,
    /// Not at all: nobody reads the earlier answers of a stream before all have begun.
    None,
}

/// The lender's latest verdict on each request that needs one. Connections bound their number.
#[derive(Debug)]
pub struct Tabs {
    port: Port,
    verdicts: Mutex<BTreeMap<RequestId, watch::Sender<Option<Verdict>>>>,
}

/// One request that is counted. Dropping it releases what the request has reserved.
#[derive(Debug)]
pub(crate) struct Tab {
    tabs: Arc<Tabs>,
    id: RequestId,
    pub(crate) account: Account,
    /// Its model and its provider, from its beginning until its last report.
    served: Option<(ModelId, NodeId)>,
    /// Whether the lender has a tab for it.
    is_open: bool,
    pub(crate) is_passage: bool,
    /// What was credited to earlier providers.
    credited: Used,
}

impl Tabs {
    pub(crate) fn new(port: Port) -> Arc<Self> {
        let verdicts = Mutex::default();
        Arc::new(Self { port, verdicts })
    }

    /// Asks the lender. The owner needs no verdict, so the owner is served even without a lender.
    pub(crate) async fn open(
        self: &Arc<Self>,
        id: RequestId,
        account: &Account,
        demand: Demand,
        patience: Patience,
    ) -> Result<Tab, Denial> {
        let tab = Tab {
            tabs: Arc::clone(self),
            id,
            account: account.clone(),
            served: None,
            is_passage: false,
            credited: Used::default(),
            is_open: *account != Account::Owner,
        };
        if !tab.is_open {
            return Ok(tab);
        }
        let (sender, mut verdicts) = watch::channel(None);
        self.verdicts.locked().insert(id, sender);
        let admit = Input::Admit(Box::new(Admit {
            work: Work::Request(id),
            account: account.clone(),
            network: None,
            member: None,
            model: None,
            demand,
            may_wait: patience != Patience::None,
            is_background: false,
            answer: None,
        }));
        let ask = Effect::Tell(Message::Lender(admit));
        self.port.post(vec![Effect::Watch(Address::Lender), ask]);
        let decided = async { verdicts.wait_for(Option::is_some).await.ok()?.clone() };
        let verdict = match patience {
            Patience::Unbounded => Ok(decided.await),
            Patience::Usual | Patience::None => timeout(RESERVED_WAIT, decided).await,
        };
        match verdict {
            Ok(Some(Ok(()))) => Ok(tab),
            Ok(Some(Err(denial))) => Err(*denial),
            Ok(None) => Err(Denial::Unavailable),
            Err(_) => Err(Denial::Reserved),
        }
    }

    /// Checks whether an account may have the node do work that takes no tokens.
    pub async fn check(self: &Arc<Self>, id: RequestId, account: &Account) -> Result<(), Denial> {
        let opened = self.open(id, account, Demand::default(), Patience::None);
        match opened.await {
            Ok(_) | Err(Denial::Reserved) => Ok(()),
            Err(denial) => Err(denial),
        }
    }

    pub(crate) fn on_verdict(&self, id: RequestId, verdict: Verdict) {
        if let Some(latest) = self.verdicts.locked().get(&id) {
            latest.send_replace(Some(verdict));
        } else if verdict.is_ok() {
            // Its own `Close` may have been lost with an earlier incarnation.
            self.tell(Input::Close(Work::Request(id)));
        }
    }

    /// The lender is down. Its successor knows no request, so those that have not begun are denied.
    pub(crate) fn on_lender_down(&self) {
        for latest in self.verdicts.locked().values() {
            latest.send_replace(Some(Err(Box::new(Denial::Unavailable))));
        }
    }

    /// The lender had no room for a message, or is gone.
    pub(crate) fn on_returned(&self, input: Input, is_busy: bool) {
        if let Input::Admit(admit) = &input {
            if let Work::Request(id) = admit.work {
                self.on_verdict(id, Err(Box::new(Denial::Unavailable)));
            }
        } else if is_busy && !matches!(&input, Input::Report(report) if !report.is_last) {
            // Without its last message a request would keep its reservation.
            self.tell(input);
        }
    }

    pub(crate) fn tell(&self, input: Input) {
        self.port.tell(Message::Lender(input));
    }
}

impl Tab {
    /// Why the request may not begin after all. One that has begun is never cut.
    pub(crate) fn denial(&self) -> Option<Denial> {
        if !self.is_open || self.served.is_some() {
            return None;
        }
        let latest = self.tabs.verdicts.locked().get(&self.id)?.borrow().clone();
        latest?.err().map(|denial| *denial)
    }

    /// A provider has taken the request.
    pub(crate) fn begin(&mut self, model: ModelId, provider: NodeId) {
        if self.served.is_none() {
            self.served = Some((model, provider));
            self.report(Used::REQUEST, false);
        }
    }

    /// Another provider goes on, after so many tokens of the prompt and of the answer.
    pub(crate) fn move_to(&mut self, provider: NodeId, prompt_tokens: u64, answer_tokens: u64) {
        let so_far = Used {
            requests: 0,
            prompt_tokens,
            answer_tokens,
        };
        if answer_tokens > 0 {
            self.report(self.uncredited(so_far), false);
            self.credited = so_far;
        }
        self.served = self.served.map(|(model, _)| (model, provider));
    }

    const fn uncredited(&self, all: Used) -> Used {
        Used {
            prompt_tokens: all
                .prompt_tokens
                .saturating_sub(self.credited.prompt_tokens),
            answer_tokens: all
                .answer_tokens
                .saturating_sub(self.credited.answer_tokens),
            ..all
        }
    }

    /// Ends the request. One that no provider took has cost nothing.
    pub(crate) fn finish(&mut self, used: Used) {
        self.report(self.uncredited(used), true);
        let has_reported = self.served.take().is_some();
        if std::mem::take(&mut self.is_open) {
            self.tabs.verdicts.locked().remove(&self.id);
            if !has_reported {
                self.tabs.tell(Input::Close(Work::Request(self.id)));
            }
        }
    }

    fn report(&self, used: Used, is_last: bool) {
        if let Some((model, node)) = self.served {
            self.tabs.tell(Input::Report(Box::new(Report {
                work: Work::Request(self.id),
                account: self.account.clone(),
                network: None,
                model,
                node,
                used,
                is_last,
                milestone: None,
                is_passage: self.is_passage,
            })));
        }
    }
}

impl Drop for Tab {
    fn drop(&mut self) {
        self.finish(Used::default());
    }
}

/// How long a request waits for others to release its limit. Proxies close a connection that is
/// silent for a minute, and the search for a provider comes on top.
const RESERVED_WAIT: Duration = Duration::from_secs(30);
