//! Runs an async driver in the simulator, as a machine that polls its futures during each step.

use actor::Error;
use actor::runtime::{BoxFuture, Handler, TASKS_MAX, TaskHost, Work, later};
use kernel::{Deadline, Failure, Machine, Outbox, Signal, View, Watched};
use messages::app::{Input, Seed, Step};
use messages::wire::actors::{Body, Envelope, Payload, Rejection};
use messages::{ActorName, Address, Message, Micros, Mono, Now, exchange};
use serde::{Deserialize, Serialize};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

/// Retry delay when the exchange's mailbox is full.
const RETRY_DELAY: Micros = Micros::from_millis(10);

#[derive(Serialize, Deserialize)]
pub(crate) struct Simulated {
    seed: Seed,
    incarnation: u64,
    watched: Watched,
    /// Messages rejected by a full exchange, and when to retry them.
    unsent: (Vec<Message>, Option<Mono>),
    #[serde(skip)]
    handler: Option<Handler>,
    #[serde(skip)]
    tasks: Vec<Running>,
}

struct Running {
    asker: ActorName,
    /// `None` for a tell.
    ask: Option<u64>,
    work: Work,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared(Mutex<State>);

#[derive(Default)]
struct State {
    now: Mono,
    /// When to poll the task next.
    wake_at: Option<Mono>,
    item: Option<Payload>,
    awaits_next: bool,
    /// Wakers of the task's pending futures. A future set polls only those that were woken.
    wakers: Vec<Waker>,
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wake_by(&self, at: Mono) {
        let mut state = self.state();
        state.wake_at = Some(state.wake_at.map_or(at, |planned| planned.min(at)));
    }

    async fn until_taken(&self) {
        let poll = |cx: &mut Context<'_>| {
            if !self.state().awaits_next {
                return Poll::Ready(());
            }
            self.state().wakers.push(cx.waker().clone());
            Poll::Pending
        };
        poll_fn(poll).await;
    }

    /// Returns whether the task is due, and if so wakes its pending futures.
    fn take_due(&self, now: Mono) -> bool {
        self.state().now = now;
        let is_due = self.state().wake_at.is_some_and(|at| at <= now);
        if is_due {
            let wakers = std::mem::take(&mut self.state().wakers);
            wakers.into_iter().for_each(Waker::wake);
            self.state().wake_at = None;
        }
        is_due
    }

    fn on_next(&self) {
        self.state().awaits_next = false;
        self.wake_by(Mono::default());
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by(Mono::default());
    }
}

impl TaskHost for Shared {
    fn send(&self, item: Payload) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.until_taken().await;
            self.state().item = Some(item);
            self.state().awaits_next = true;
            self.until_taken().await;
            Ok(())
        })
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()> {
        let until = later(self.state().now, time);
        Box::pin(poll_fn(move |cx| {
            if self.state().now >= until {
                return Poll::Ready(());
            }
            self.wake_by(until);
            self.state().wakers.push(cx.waker().clone());
            Poll::Pending
        }))
    }
}

/// Breaks the reference cycle between the wakers and their task.
impl Drop for Running {
    fn drop(&mut self) {
        self.shared.state().wakers.clear();
    }
}

impl Simulated {
    pub(crate) fn new(seed: Seed, handler: Handler) -> Self {
        Self {
            seed,
            incarnation: 0,
            watched: Watched::default(),
            unsent: Default::default(),
            handler: Some(handler),
            tasks: Vec::new(),
        }
    }

    fn attach(&self, out: &mut Outbox) {
        let (name, incarnation) = (self.seed.name, self.incarnation);
        out.watch(Address::Exchange);
        out.tell(Message::Exchange(exchange::Input::Attach {
            name,
            incarnation,
        }));
    }

    fn begin(&mut self, envelope: &Envelope, out: &mut Outbox) -> Result<(), Rejection> {
        let (ask, message) = match &envelope.body {
            Body::Tell(message) => (None, message),
            Body::Ask(id, message) => (Some(*id), message),
            Body::Reply(..) | Body::Rejected(..) => return Ok(()),
        };
        if self.tasks.len() >= TASKS_MAX {
            return Err(Rejection::MailboxFull);
        }
        let (shared, asker) = (Arc::new(Shared::default()), envelope.from);
        let handler = self.handler.as_mut().ok_or(Rejection::NoActor)?;
        let work = handler(message, Arc::clone(&shared) as _);
        shared.wake_by(Mono::default());
        self.tasks.push(Running {
            asker,
            ask,
            work: work.map_err(|_| Rejection::Incompatible)?,
            shared,
        });
        if let Some(id) = ask {
            out.watch(Address::App(asker));
            out.tell(Step::Begun.between(self.seed.name, asker, id));
        }
        Ok(())
    }

    fn send(&self, envelope: Envelope, out: &mut Outbox) {
        let send = exchange::Input::Send(vec![(self.seed.me, envelope)]);
        out.tell(Message::Exchange(send));
    }

    /// Polls each due task once.
    fn poll(&mut self, now: Mono, out: &mut Outbox) -> Result<(), Failure> {
        let from = self.seed.name;
        for mut task in std::mem::take(&mut self.tasks) {
            let is_due = task.shared.take_due(now);
            let waker = Waker::from(Arc::clone(&task.shared));
            let polled = is_due.then(|| task.work.as_mut().poll(&mut Context::from_waker(&waker)));
            let (item, to) = (task.shared.state().item.take(), task.asker);
            match (item, task.ask) {
                (Some(item), Some(id)) => out.tell(Step::Item(item).between(from, to, id)),
                (Some(_), None) => task.shared.on_next(),
                (None, _) => {}
            }
            let Some(Poll::Ready(reply)) = polled else {
                self.tasks.push(task);
                continue;
            };
            let reply = reply.map_err(|why| Failure(format!("its reply cannot be sent: {why}")))?;
            if let Some(id) = task.ask {
                let body = Body::Reply(id, reply);
                self.send(Envelope { from, to, body }, out);
            }
        }
        Ok(())
    }
}

impl Machine for Simulated {
    type Input = Input;

    fn handle(&mut self, now: Now, input: Input, out: &mut Outbox) -> Result<(), Failure> {
        if let Input::Deliver { envelope, .. } = input {
            let refusal = self.begin(&envelope, out).err();
            if let Some(notice) = refusal.and_then(|why| envelope.rejected(why)) {
                self.send(notice, out);
            }
        } else if let Input::Step(asker, id, step) = input {
            let is_meant = |task: &Running| (task.asker, task.ask) == (asker, Some(id));
            if step == Step::Cancel {
                self.tasks.retain(|task| !is_meant(task));
            } else if let Some(task) = self.tasks.iter().find(|task| is_meant(task)) {
                task.shared.on_next();
            }
        }
        self.poll(now.mono, out)
    }

    fn signal(&mut self, now: Now, signal: Signal, out: &mut Outbox) -> Result<(), Failure> {
        match signal {
            Signal::Started(incarnation) => {
                self.incarnation = incarnation.n;
                self.attach(out);
            }
            Signal::Down { who, why, .. } => {
                // If the exchange exits, all asks are cancelled.
                let is_lost = |asker| who == Address::App(asker) || who == Address::Exchange;
                (self.tasks).retain(|task| task.ask.is_none() || !is_lost(task.asker));
                if who == Address::Exchange && self.watched.on_down(now.mono, who, &why) {
                    self.attach(out);
                }
            }
            Signal::Returned { message, why } => {
                if let Message::Exchange(exchange::Input::Attach { .. }) = *message {
                    self.watched.on_returned(now.mono, Address::Exchange, why);
                } else if why.is_full() {
                    self.unsent.0.push(*message);
                    self.unsent.1.get_or_insert(now.mono + RETRY_DELAY);
                }
            }
        }
        Ok(())
    }

    fn deadline(&self) -> Option<Deadline> {
        let wakes = self.tasks.iter().filter_map(|task| {
            let state = task.shared.state();
            // Advance at least 1 µs, so that a task that only yields cannot freeze virtual time.
            Some(state.wake_at?.max(state.now + Micros(1)))
        });
        Deadline::earliest([
            Deadline::at(wakes.min(), "a task"),
            Deadline::at(self.unsent.1, "send again"),
            self.watched.deadline(),
        ])
    }

    fn on_deadline(&mut self, now: Now, out: &mut Outbox) -> Result<(), Failure> {
        if self.unsent.1.take_if(|at| *at <= now.mono).is_some() {
            self.unsent.0.drain(..).for_each(|it| out.tell(it));
        }
        if !self.watched.take_due(now.mono).is_empty() {
            self.attach(out);
        }
        self.poll(now.mono, out)
    }

    fn keep(&mut self, earlier: Self) {
        (self.handler, self.tasks) = (earlier.handler, earlier.tasks);
    }

    fn view(&self) -> View {
        View {
            phase: "running",
            facts: vec![("open", self.tasks.len().to_string())],
        }
    }

    fn invariants(&self) {
        assert!(self.tasks.len() <= TASKS_MAX, "too many tasks");
    }
}
