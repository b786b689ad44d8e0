//! The engine's side of its conversation with the splitter.
//!
//! The engine keeps its model, the plan and the waiting passes. A splitter that has restarted is
//! sent them again, so the child never notices.

use super::session::{Session, UNASKED};
use kernel::Effect;
use messages::ports::processes::Report;
use messages::splitter::{Input, Model, PASSES_MAX, Pass, Run, Update};
use messages::unserved::Unserved;
use messages::wire::stage::TOKENS_MAX;
use messages::{Address, Audience, Message, Token};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::mpsc;

const NO_SPLITTER: &str = "the part of mesh-node that splits models is not running";

/// Counts over all engines and their incarnations.
static RUNS: AtomicU64 = AtomicU64::new(0);

/// What the driver hears from or about the splitter.
#[derive(Clone, Debug)]
pub(super) enum News {
    Update(Token, Update),
    Restarted,
    Gone,
}

/// A run at the splitter. Dropping it ends the run, which frees the helpers' memory.
pub(super) struct Partner<'a> {
    session: &'a Session,
    news: mpsc::Receiver<News>,
    run: Run,
    model: Model,
    passes: VecDeque<Pass>,
    /// The rows of the next pass.
    rows: Vec<u8>,
}

impl<'a> Partner<'a> {
    /// Asks the splitter to look for helpers.
    pub(super) fn new(session: &'a Session, model: Model, news: mpsc::Receiver<News>) -> Self {
        let run = Run {
            device: session.link.device,
            token: Token(0),
        };
        let mut partner = Self {
            session,
            news,
            run,
            model,
            passes: VecDeque::new(),
            rows: Vec::new(),
        };
        partner.begin();
        partner
    }

    fn begin(&mut self) {
        // A late reply to an earlier run must not answer a repeated pass.
        self.run.token = Token(RUNS.fetch_add(1, Ordering::Relaxed));
        self.session
            .link
            .port
            .post(vec![Effect::Watch(Address::Splitter)]);
        self.tell(Input::Begin(self.run, Box::new(self.model.clone())));
        for pass in &self.passes {
            self.tell(Input::Pass(self.run, pass.clone()));
        }
    }

    fn tell(&self, input: Input) {
        self.session.link.port.tell(Message::Splitter(input));
    }

    /// The next update of this run. It may be cancelled at any time.
    pub(super) async fn next(&mut self) -> Update {
        let update = loop {
            match self.news.recv().await {
                Some(News::Update(token, update)) if token == self.run.token => break update,
                Some(News::Update(token, _)) => self.tell(Input::End(Run { token, ..self.run })),
                Some(News::Restarted) => self.begin(),
                Some(News::Gone) => break Update::Alone(Unserved::no_candidate(NO_SPLITTER)),
                // The driver is ending this session.
                None => std::future::pending().await,
            }
        };
        match &update {
            Update::Network(network) => self.session.report(Report::Network(*network)),
            Update::Planned(planned) => self.model.plan = Some(planned.plan),
            Update::Helped { .. } => self.model.has_served = true,
            Update::Reply(_) => drop(self.passes.pop_front()),
            Update::Waits(_) | Update::Lost(_) | Update::Alone(_) => {}
        }
        update
    }

    pub(super) fn on_pass(&mut self, mut pass: Pass) -> Result<(), &'static str> {
        if self.passes.len() >= PASSES_MAX {
            return Err(UNASKED);
        }
        pass.rows = std::mem::take(&mut self.rows).into();
        self.passes.push_back(pass.clone());
        self.tell(Input::Pass(self.run, pass));
        Ok(())
    }

    pub(super) fn narrow(&mut self, audience: Audience) {
        let passes = self.passes.iter_mut();
        if passes.fold(false, |is_less, it| it.audience.narrow(&audience) | is_less) {
            self.tell(Input::Narrow(self.run, audience));
        }
    }

    pub(super) fn on_rows(&mut self, rows: &[u8]) -> Result<(), &'static str> {
        if self.rows.len() + rows.len() > TOKENS_MAX * 4 * self.model.costs.width as usize {
            return Err(UNASKED);
        }
        self.rows.extend_from_slice(rows);
        Ok(())
    }
}

impl Drop for Partner<'_> {
    fn drop(&mut self) {
        self.tell(Input::End(self.run));
    }
}

/// Whether the engine would wait for good, or a job would leave its audience, if this message did
/// not arrive.
pub(super) const fn is_vital(message: &Message) -> bool {
    matches!(
        message,
        Message::Splitter(Input::Begin(..) | Input::Pass(..) | Input::Narrow(..))
    )
}
