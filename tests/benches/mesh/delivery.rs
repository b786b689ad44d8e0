//! Messages a second: through hosts, beside bare ractor actors and beside the machine alone.
//!
//! One side asks the router a question and gets the answer, which makes two messages. So many
//! questions are in flight at a time that no actor waits.

use crate::figures::{median, ratio};
use anyhow::{Context, Result};
use host::{ActorSystem, ActorSystemConfig, Driver, Port};
use kernel::{Child, Ctx, Effect, Failure, Incarnation, Outbox, Signal, StepInput, scripted};
use messages::router::{Input, Query};
use messages::wire::Load;
use messages::{Address, DeviceId, List, Message, Micros, NodeId, Now, RequestId, Seed};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::sync::Mutex;
use std::time::Duration;
use system_tests::now;
use tokio::runtime::Builder;
use tokio::sync::oneshot;

/// Questions of one round.
const QUESTIONS: u64 = 200_000;
/// Questions under way at a time.
const WINDOW: u64 = 64;
const ROUNDS: usize = 5;
const ME: NodeId = NodeId([1; 32]);
const DEVICE: DeviceId = DeviceId(0);
const ASKER: RequestId = RequestId { boot: 1, n: 1 };

pub(crate) fn measure() -> Result<()> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;
    let (mut hosts, mut bare, mut alone) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        hosts.push(rate(runtime.block_on(through_hosts())?));
        bare.push(rate(runtime.block_on(through_ractor())?));
        alone.push(rate(by_itself()?));
    }
    println!("## Messages\n");
    println!("| path | messages/s | of ractor's |");
    println!("|---|---|---|");
    for (name, rates) in [
        ("two bare ractor actors", &bare),
        ("the router and a driver through hosts", &hosts),
        ("the router alone", &alone),
    ] {
        println!(
            "| {name} | {:.0} | {:.2} |",
            median(rates),
            ratio(rates, &bare)
        );
    }
    println!();
    Ok(())
}

/// Messages a second: each question has one answer.
fn rate(span: Duration) -> f64 {
    let messages = u32::try_from(2 * QUESTIONS).unwrap_or(u32::MAX);
    f64::from(messages) / span.as_secs_f64()
}

async fn through_hosts() -> Result<Duration> {
    let (done, waiting) = oneshot::channel();
    let done = Mutex::new(Some(done));
    let asker = move |port| -> Result<Box<dyn Driver>, Failure> {
        let done = done
            .lock()
            .map_err(|error| error.to_string())
            .map_err(Failure)?
            .take();
        Ok(Box::new(Asker {
            port,
            done,
            asked: 0,
            answered: 0,
        }))
    };
    // The worker exists only so that the router accepts the state that is reported for it.
    let config = ActorSystemConfig {
        machines: tree::build,
        ..ActorSystemConfig::for_test(Address::Proxy(ASKER), asker, |_, _| Ok(()))
    };
    let children = vec![
        Child::new(Address::Router, Seed::Router),
        Child::driver(Address::Worker(DEVICE)),
        Child::driver(Address::Proxy(ASKER)),
    ];
    let begin = now();
    let system = ActorSystem::start(config, children)
        .await
        .map_err(anyhow::Error::msg)?;
    waiting.await.context("the asker died")?;
    let span = begin.elapsed();
    system.stop().await;
    Ok(span)
}

struct Asker {
    port: Port,
    done: Option<oneshot::Sender<()>>,
    asked: u64,
    answered: u64,
}

impl Asker {
    fn ask(&mut self) {
        if self.asked < QUESTIONS {
            self.asked += 1;
            self.port
                .tell(Message::Router(Input::Route(question(self.asked))));
        }
    }
}

impl Driver for Asker {
    fn on_input(&mut self, input: StepInput) -> Result<(), Failure> {
        match input {
            StepInput::Signal(Signal::Started(_)) => {
                self.port.tell(Message::Router(local()));
                for _ in 0..WINDOW {
                    self.ask();
                }
            }
            StepInput::Signal(Signal::Returned { .. }) => {
                return Err(Failure("a question was rejected".to_owned()));
            }
            StepInput::Message(_) => {
                self.answered += 1;
                self.ask();
                if self.answered == QUESTIONS
                    && let Some(done) = self.done.take()
                {
                    // The benchmark may be over.
                    let _ = done.send(());
                }
            }
            StepInput::Signal(Signal::Down { .. }) | StepInput::Deadline => {}
        }
        Ok(())
    }
}

fn question(n: u64) -> Box<Query> {
    let attempt = u32::try_from(n).unwrap_or(u32::MAX);
    Box::new(Query {
        attempt,
        ..Query::first(ASKER, "scripted")
    })
}

fn local() -> Input {
    Input::Local {
        me: ME,
        device: DEVICE,
        models: List::truncated([scripted::advert()]),
        paces: List::new(),
        load: Load {
            slots: u32::MAX,
            queue_max: 1,
            ..Load::default()
        },
    }
}

fn by_itself() -> Result<Duration> {
    let incarnation = Incarnation { boot: 1, n: 1 };
    let mut router =
        tree::build(&Seed::Router, Ctx::seeded(1)).context("the router is no machine")?;
    let message = |input| StepInput::Message(Message::Router(input));
    let mut out = Outbox::new();
    let mut now_in = Now::default();
    let begin = now();
    router.step(
        now_in,
        StepInput::Signal(Signal::Started(incarnation)),
        &mut out,
    )?;
    router.step(now_in, message(local()), &mut out)?;
    let mut answered = 0;
    for n in 1..=QUESTIONS {
        out.effects_mut().clear();
        now_in.mono = now_in.mono + Micros(1);
        router.step(now_in, message(Input::Route(question(n))), &mut out)?;
        answered += out
            .effects()
            .iter()
            .filter(|effect| matches!(effect, Effect::Tell(_)))
            .count();
    }
    anyhow::ensure!(answered as u64 >= QUESTIONS, "a question had no answer");
    Ok(begin.elapsed())
}

struct Echo;

enum Ball {
    Ask(Box<Query>, ActorRef<Self>),
    /// What it carries costs as much as a real answer.
    Answer(#[expect(dead_code, reason = "nobody looks into it")] Box<Query>),
}

impl Actor for Echo {
    type Msg = Ball;
    type State = (
        u64,
        u64,
        Option<oneshot::Sender<()>>,
        Option<ActorRef<Ball>>,
    );
    type Arguments = Self::State;

    async fn pre_start(
        &self,
        me: ActorRef<Ball>,
        state: Self::State,
    ) -> Result<Self::State, ActorProcessingErr> {
        let (mut asked, answered, done, to) = state;
        if let Some(to) = &to {
            for _ in 0..WINDOW {
                asked += 1;
                to.cast(Ball::Ask(question(asked), me.clone()))?;
            }
        }
        Ok((asked, answered, done, to))
    }

    async fn handle(
        &self,
        me: ActorRef<Ball>,
        ball: Ball,
        (asked, answered, done, to): &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        match ball {
            Ball::Ask(query, from) => from.cast(Ball::Answer(query))?,
            Ball::Answer(_) => {
                *answered += 1;
                if let Some(to) = to.as_ref().filter(|_| *asked < QUESTIONS) {
                    *asked += 1;
                    to.cast(Ball::Ask(question(*asked), me))?;
                }
                if *answered == QUESTIONS
                    && let Some(done) = done.take()
                {
                    // The benchmark may be over.
                    let _ = done.send(());
                }
            }
        }
        Ok(())
    }
}

async fn through_ractor() -> Result<Duration> {
    let (done, waiting) = oneshot::channel();
    let begin = now();
    let (echo, _) = Actor::spawn(None, Echo, (0, 0, None, None)).await?;
    let (asker, _) = Actor::spawn(None, Echo, (0, 0, Some(done), Some(echo.clone()))).await?;
    waiting.await.context("the asker died")?;
    let span = begin.elapsed();
    asker.stop(None);
    echo.stop(None);
    Ok(span)
}
