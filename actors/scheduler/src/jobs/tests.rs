//! Two children sharing one worker. The `llama` crate covers this with real processes.

use super::*;
use messages::ports::engine::{Drawn, Stepped};
use messages::unserved::EngineError;
use messages::{Digest, EndReason, NodeId, RequestId};

const A: ModelId = ModelId([1; 32]);
const B: ModelId = ModelId([2; 32]);
const NOW: Mono = Mono(1);
const END: Drawn = Drawn::End(EndReason::Stop);

pub(crate) fn job(number: u64, model: ModelId) -> Box<Job> {
    let job = kernel::scripted::job(id(number));
    Box::new(Job { model, ..job })
}

pub(crate) fn id(n: u64) -> JobId {
    JobId {
        origin: NodeId([0; 32]),
        request: RequestId { boot: 1, n },
        attempt: 1,
    }
}

fn stepped<const N: usize>(parts: [(u64, Drawn); N]) -> Event {
    let part = |(job, drawn)| Stepped {
        job: id(job),
        drawn,
    };
    Event::Stepped(parts.map(part).into())
}

fn step(job: u64) -> Feed {
    Feed::Step(vec![id(job)])
}

pub(crate) fn began(job: u64) -> Event {
    Event::Began {
        job: id(job),
        prompt: Digest::default(),
        prompt_tokens: 1,
    }
}

struct Device(Jobs);

impl Device {
    /// Job 1 is running on A, and the worker is waiting for its next token.
    fn new() -> Self {
        let mut jobs = Jobs::default();
        for model in [A, B] {
            jobs.open(NOW, model);
            jobs.on_loaded(NOW, model);
        }
        let mut device = Self(jobs);
        device.0.begin(NOW, job(1, A));
        assert_eq!(device.hears(A, began(1)), [began(1)]);
        device.frames();
        assert_eq!(device.asks(&[1]), []);
        assert_eq!(device.frames(), [vec![step(1)], vec![]]);
        device
    }

    /// Like `new`, with job 2 running on B.
    fn with_two() -> Self {
        let mut device = Self::new();
        device.0.begin(NOW, job(2, B));
        assert_eq!(
            device.frames().map(|it| it.last().cloned()),
            [const { Some(Feed::Shares(true)) }; 2]
        );
        assert_eq!(
            device.hears(B, began(2)),
            [began(2), stepped([(1, Drawn::Later)])]
        );
        assert_eq!(device.asks(&[1, 2]), []);
        assert_eq!(
            device.frames(),
            [vec![], vec![step(2)]],
            "A owes its step still"
        );
        device
    }

    fn hears(&mut self, model: ModelId, event: Event) -> Vec<Event> {
        self.0.on_event(NOW, model, event).unwrap();
        self.0.flush(NOW)
    }

    fn asks(&mut self, jobs: &[u64]) -> Vec<Event> {
        self.0.step(jobs.iter().copied().map(id).collect());
        self.0.flush(NOW)
    }

    fn frames(&mut self) -> [Vec<Feed>; 2] {
        assert_eq!(self.0.flush(NOW), []);
        [A, B].map(|model| {
            self.0
                .feeds
                .extract_if(.., |it| it.0 == model)
                .map(|it| it.1)
                .collect()
        })
    }
}

#[test]
fn slow_model_neither_blocks_others_nor_loses_results() {
    let mut device = Device::with_two();
    assert_eq!(
        device.hears(B, stepped([(2, END)])),
        [stepped([(1, Drawn::Later), (2, END)])]
    );
    assert_eq!(device.hears(A, stepped([(1, END)])), []);
    // Job 1's client stalls for a while.
    assert_eq!(device.asks(&[2]), [stepped([(2, Drawn::Later)])]);
    assert_eq!(
        device.asks(&[1, 2]),
        [stepped([(1, END), (2, Drawn::Later)])]
    );
}

#[test]
fn lost_child_fails_only_its_own_jobs() {
    let mut device = Device::with_two();
    device.0.begin(NOW, job(3, B));
    device.0.close(B, "it died");
    let why = Refusal::EngineFailed(EngineError::new("it died"));
    let failed = stepped([(1, Drawn::Later), (2, Drawn::Failed(why.clone()))]);
    assert_eq!(
        device.hears(B, began(3)),
        [Event::Rejected { job: id(3), why }, failed]
    );
    assert_eq!(device.frames()[0], [Feed::Shares(false)]);
    assert_eq!(device.asks(&[1]), []);
    assert_eq!(device.hears(A, stepped([(1, END)])), [stepped([(1, END)])]);
    assert_eq!(device.0.len(), 1);
}

#[test]
fn ignores_stale_result_for_restarted_job() {
    let mut device = Device::new();
    device.0.begin(NOW, job(1, A));
    assert_eq!(
        device.hears(A, stepped([(1, END)])),
        [stepped([(1, Drawn::Later)])]
    );
}

#[test]
fn child_cannot_report_on_another_childs_jobs() {
    let mut device = Device::with_two();
    let (job, why) = (id(1), Refusal::NoModel);
    assert_eq!(device.hears(B, Event::Rejected { job, why }), []);
    assert_eq!(device.hears(B, Event::Reused { job, tokens: 1 }), []);
    assert!(device.0.has_jobs(A));
    assert_eq!(
        device.0.on_event(NOW, B, stepped([(1, END)])),
        Err(OutOfTurn)
    );
}

#[test]
fn children_take_turns_with_timeout() {
    let mut device = Device::with_two();
    let mut turn = |changes: &[(ModelId, bool)], millis| {
        changes
            .iter()
            .for_each(|(model, asks)| device.0.on_turn(*model, *asks));
        device.0.flush(NOW + Micros::from_millis(millis));
        device.frames().map(|it| it == [Feed::Turn])
    };
    assert_eq!(turn(&[(A, true), (B, true)], 0), [true, false]);
    assert_eq!(turn(&[(A, false), (A, true)], 0), [false, true]);
    assert_eq!(turn(&[], 399), [false, false]);
    assert_eq!(turn(&[], 400), [true, false]);
}

#[test]
fn long_prefill_does_not_stall_decode_in_same_child() {
    let mut device = Device::new();
    device.0.begin(NOW, job(2, A));
    device.hears(A, stepped([(1, Drawn::Later)]));
    device.asks(&[1, 2]);
    device.frames();
    let answer = stepped([(1, END), (2, Drawn::Later)]);
    assert_eq!(device.hears(A, answer.clone()), [answer]);
    assert_eq!(device.frames(), [vec![], vec![]]);
}

#[test]
fn stops_rejecting_model_once_blocking_jobs_end() {
    let (Device(mut jobs), absent) = (Device::new(), ModelId([3; 32]));
    jobs.begin(NOW, job(2, absent));
    let late = NOW + Micros::from_secs(180);
    jobs.expire(late, |_| true);
    jobs.begin(late, job(3, absent));
    assert_eq!(jobs.wanted(), []);
    jobs.end(late, id(1));
    jobs.begin(late, job(4, A));
    jobs.begin(late, job(5, absent));
    assert_eq!(jobs.wanted(), [absent]);
}
