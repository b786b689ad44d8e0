//! Unit tests for the token log and pace tracking.

use super::{LOCAL, peer, piece};
use crate::attempt::Pace;
use crate::log::Log;
use messages::limits::TOKENS_MAX;
use messages::ports::gateway::Resumption;
use messages::{Compute, Digest, List, Micros, Mono, TokenBatch, TokenId};

fn push(log: &mut Log, id: u32) -> bool {
    log.push(TokenId(id), LOCAL, Compute::default())
}

#[test]
fn trims_overlap_and_rejects_gaps_or_conflicts() {
    type Case = (u32, &'static [u32], Option<&'static [u32]>);
    let cases: [Case; 7] = [
        (3, &[4, 5], Some(&[4, 5])),
        (1, &[2, 3, 4], Some(&[4])),
        (0, &[1, 2], Some(&[])),
        (3, &[], Some(&[])),
        (4, &[5], None),
        (u32::MAX, &[5], None),
        (2, &[9, 4], None),
    ];
    let mut log = Log::new(None);
    assert!((1..=3).all(|id| push(&mut log, id)));
    for (first, ids, expected) in cases {
        let batch = TokenBatch {
            attempt: 1,
            first,
            tokens: List::truncated(ids.iter().map(|id| piece(*id, b"x"))),
        };
        let next = log.fit(&batch);
        let next = next.map(|next| next.iter().map(|token| token.id.0).collect::<Vec<_>>());
        assert_eq!(next.as_deref(), expected, "{ids:?} at {first}");
    }
}

#[test]
fn log_is_capped_by_max_tokens_and_job_size() {
    let mut short = Log::new(Some(2));
    assert!(push(&mut short, 1) && !short.is_full() && push(&mut short, 2));
    assert!(short.is_full() && !push(&mut short, 3));
    assert_eq!(short.resume().len(), 2);
    let mut long = Log::new(Some(u32::MAX));
    assert!((0..TOKENS_MAX).all(|_| push(&mut long, 1)));
    assert!(!push(&mut long, 1));
    assert_eq!(long.resume().len(), TOKENS_MAX);
}

/// Builds a `Pace` from token intervals in milliseconds.
fn pace(intervals: impl IntoIterator<Item = u64>) -> Pace {
    let (mut pace, mut now) = (Pace::default(), Mono(0));
    pace.arrive(now);
    for millis in intervals {
        now = now + Micros::from_millis(millis);
        pace.arrive(now);
        pace.invariants();
    }
    pace
}

#[test]
fn token_timeout_is_eight_times_recent_p99() {
    let many: Vec<u64> = (0..1_000).map(|n| n * 7_919 % 1_009).collect();
    let mut last = many[1_000 - 128..].to_vec();
    last.sort_unstable();
    let cases: [(Vec<u64>, u64); 7] = [
        (vec![], 600),
        (vec![10; 7], 600),
        (vec![10; 8], 250),
        (vec![100; 50], 800),
        // The 99th percentile of 128 intervals ignores one outlier, but not two.
        ([vec![100; 127], vec![900; 1]].concat(), 800),
        ([vec![100; 126], vec![900; 2]].concat(), 7_200),
        (many, 8 * last[126]),
    ];
    for (intervals, millis) in cases {
        let gap_max = pace(intervals.clone()).gap_max();
        assert_eq!(gap_max, Micros::from_millis(millis), "{intervals:?}");
    }
}

#[test]
fn pace_ignores_client_backpressure() {
    let mut pace = pace([50; 20]);
    pace.pause();
    pace.arrive(Mono(0) + Micros::from_secs(900));
    assert_eq!(pace.gap_max(), Micros::from_millis(400));
}

#[test]
fn answer_is_exact_when_compute_digests_match() {
    let [one, other] = ["one", "other"].map(|name| Digest::of(name, &[]));
    let compute = |digest| Compute {
        digest,
        resumable: true,
    };
    for (adds, providers, exact) in [
        (vec![], 0, true),
        (vec![(LOCAL, one), (LOCAL, one)], 1, true),
        (vec![(LOCAL, one), (peer(1), one)], 2, true),
        (vec![(LOCAL, one), (peer(1), other), (LOCAL, one)], 2, false),
        (vec![(LOCAL, one), (LOCAL, other)], 1, false),
    ] {
        let mut log = Log::new(None);
        for (via, digest) in &adds {
            log.push(TokenId(1), *via, compute(*digest));
        }
        let expected = Resumption { providers, exact };
        assert_eq!(log.resumption(), expected, "{adds:?}");
    }
}
