//! Checks the guarantees to consumers under random inputs.

use super::*;
use kernel::Entropy;
use messages::NetworkId;
use std::collections::BTreeMap;

/// A consumer's view of one attempt.
#[derive(Debug, Default)]
struct Consumer {
    next: u32,
    accepted: bool,
    over: bool,
}

#[test]
fn random_inputs_cause_no_gaps_or_duplicate_ends() {
    let ends: usize = (1..=20).map(run).sum();
    assert!(ends > 500, "the runs are too idle: {ends} ends");
}

/// The state that other actors have observed from the worker.
#[derive(Default)]
struct Seen {
    consumers: BTreeMap<(Sink, u32), Consumer>,
    /// The number of the newest job.
    fresh: u64,
    /// Jobs recently sent to the engine.
    asked: Vec<JobId>,
    stepping: Vec<JobId>,
    sent: Vec<Message>,
}

fn run(seed: u64) -> usize {
    let mut dice = Entropy::from_number(seed);
    let mut bench = Bench::ready(3, 5, 4);
    let (mut seen, mut ends) = (Seen::default(), 0);
    for _ in 0..1_000 {
        if seen.asked.len() > 40 {
            seen.asked.drain(..20);
        }
        act(&mut bench, &mut dice, &mut seen);
        for effect in &bench.effects {
            if let Some((stream, reply)) = reply_of(effect) {
                let key = (Sink::Stream(stream), reply.attempt());
                ends += usize::from(see(seen.consumers.entry(key).or_default(), reply));
                seen.sent.push(key.0.reply(reply.clone()));
            } else if let Effect::Tell(Message::Engine(_, Command::Begin(job))) = effect {
                seen.asked.push(job.id);
            } else if let Effect::Tell(Message::Engine(_, Command::Step(ids))) = effect {
                seen.stepping.clone_from(ids);
            }
        }
    }
    ends
}

/// Checks one reply. Returns whether it is final.
fn see(consumer: &mut Consumer, reply: &JobReply) -> bool {
    assert!(!consumer.over, "{reply:?} after the last reply");
    match reply {
        JobReply::Accepted(_) => {
            assert!(!consumer.accepted, "accepted twice");
            consumer.accepted = true;
        }
        JobReply::Tokens(batch) => {
            assert!(consumer.accepted, "tokens before accepted");
            assert_eq!(batch.first, consumer.next, "a hole or an overlap");
            consumer.next += 1;
        }
        JobReply::End(end) => assert_eq!(end.tokens, consumer.next),
        JobReply::Beacon(_)
        | JobReply::Refused(_)
        | JobReply::Reused(_)
        | JobReply::Usage(_)
        | JobReply::Progress(_)
        | JobReply::Preview(_)
        | JobReply::Keeps(_)
        | JobReply::Helpers(_)
        | JobReply::Copied(_)
        | JobReply::Shares(_)
        | JobReply::Waits(_) => {}
    }
    consumer.over = reply.is_last();
    consumer.over
}

fn act(bench: &mut Bench, dice: &mut Entropy, seen: &mut Seen) {
    let some = |dice: &mut Entropy| stream(1 + seen.fresh.saturating_sub(dice.below(6)));
    let one = |dice: &mut Entropy| {
        let at = usize::try_from(dice.below(seen.asked.len() as u64 + 1)).unwrap();
        seen.asked.get(at).copied().unwrap_or(id('z', 1, 1))
    };
    drop(match dice.below(22) {
        0..=3 => {
            seen.fresh += 1;
            let origin = ['a', 'b', 'c'][usize::try_from(dice.below(3)).unwrap()];
            let max_tokens = Some(u32::try_from(dice.below(6)).unwrap());
            let job = job(id(origin, seen.fresh, 1));
            bench.ask(Job { max_tokens, ..job }, stream(seen.fresh))
        }
        4..=7 => bench.began(one(dice)),
        8..=12 => bench.drew(&seen.stepping),
        13 => bench.engine(drawn(one(dice), Drawn::End(EndReason::Stop))),
        14 => bench.tell(full(some(dice))),
        15 => bench.tell(has_room(some(dice))),
        16 => {
            let (sink, attempt) = (some(dice), 1);
            bench.tell(Input::Cancel { sink, attempt })
        }
        17 => bench.down(some(dice).address(), Exit::Normal),
        18 => {
            let span = [100, 400, 3_000, 30_000][usize::try_from(dice.below(4)).unwrap()];
            bench.later(span);
            bench.wake()
        }
        19 => match seen.sent.pop() {
            Some(message) => {
                // The reply was never delivered, so only a refusal may follow.
                if let Message::Stream(to, stream::Command::Reply(JobReply::Tokens(_))) = &message {
                    let consumer = seen.consumers.entry((Sink::Stream(*to), 1));
                    consumer.or_default().next = u32::MAX;
                }
                bench.returned(message, ReturnReason::Busy)
            }
            None => bench.engine(ready()),
        },
        20 => bench.tell(Input::Attach(NetworkId([1; 32]))),
        _ => match dice.below(8) {
            0 => bench.engine(failed()),
            1 => bench.down(Address::Engine(DEVICE), Exit::Killed),
            _ => bench.engine(ready()),
        },
    });
}
