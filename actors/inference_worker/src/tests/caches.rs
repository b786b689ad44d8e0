//! KV cache copies: exports need a permit, and failed imports fall back to prefill.

use super::*;
use messages::ports::cache::{Event as Cache, Wanted};
use messages::wire::cache::{Answer, Follow, Need, Offer, Part, Permit, Piece, Source, Span};
use messages::{NetworkId, Token};

const NEED: Need = Need {
    format: Digest([1; 32]),
    known: 0,
};
const OFFER: Offer = Offer {
    tokens: 4_000,
    bytes: 10,
};
const SESSION: (NetworkId, NodeId) = (NetworkId([1; 32]), node('a'));
const JOB: JobId = id('a', 1, 1);

const fn source(of: char, token: u64) -> Source {
    Source {
        node: node(of),
        device: DEVICE,
        token: Token(token),
    }
}

const fn span(offset: u64, length: u32) -> Span {
    Span { offset, length }
}

fn piece() -> Piece {
    Piece(b"0123456789".to_vec().into())
}

impl Bench {
    fn permit(&mut self, token: u64) {
        let permit = Box::new(Permit {
            source: source('m', token),
            target: node('t'),
            model: scripted::model(),
            tenant: Digest([2; 32]),
            request: JOB.request,
        });
        let session = Some(SESSION);
        self.tell(Input::Permit { session, permit });
    }

    fn asked(&mut self, by: char, token: u64, part: Part) -> Vec<String> {
        self.tell(Input::Asked(node(by), source('m', token).question(part)))
    }

    fn answered(&mut self, part: Part, answer: Answer) -> Vec<String> {
        self.tell(Input::Answered(
            node('s'),
            source('s', 1).question(part),
            answer,
        ))
    }

    fn cache(&mut self, event: Cache) -> Vec<String> {
        self.engine(Event::Cache(event))
    }

    /// A source whose target has redeemed permit 1.
    fn exporting() -> Self {
        let mut bench = Self::ready(4, 4, 9);
        bench.permit(1);
        check(bench.asked('t', 1, Part::Offer(NEED)), &["export"]);
        check(
            bench.cache(Cache::Offered(Token(1), Some(OFFER))),
            &["give offer"],
        );
        bench
    }

    fn follow(&mut self, id: JobId, follow: Follow) -> Vec<String> {
        let mut job = job(id);
        job.options.transfer.follow = Some(follow);
        job.options.transfer.source = Some(source('s', 1));
        self.ask(job, stream(id.request.n))
    }

    /// A target that has requested the offer.
    fn importing() -> Self {
        let mut bench = Self::ready(4, 4, 9);
        bench.follow(JOB, Follow::Move);
        bench.began(JOB);
        let wanted = Wanted {
            need: NEED,
            tokens: 4_000,
            bytes_max: 10,
        };
        check(bench.cache(Cache::Wants(JOB, Some(wanted))), &["ask offer"]);
        bench
    }
}

#[test]
fn permit_is_single_use_and_bound_to_target() {
    let mut bench = Bench::exporting();
    let all = Part::Piece(span(0, 10));
    check(bench.asked('x', 1, all), &["give unknown"]);
    check(bench.asked('t', 2, Part::Offer(NEED)), &["give unknown"]);
    check(bench.asked('t', 1, all), &["read"]);
    let read = Cache::Piece(Token(1), span(0, 10), piece());
    check(bench.cache(read), &["give piece", "release"]);
    check(bench.asked('t', 1, Part::Offer(NEED)), &["give unknown"]);
}

#[test]
fn invalid_request_releases_snapshot() {
    let pieces = [
        span(8, 3),
        span(0, 0),
        span(u64::MAX, 1),
        span(0, 6),
        span(1, 5),
    ];
    for part in pieces
        .map(Part::Piece)
        .into_iter()
        .chain([Part::Offer(NEED)])
    {
        let mut bench = Bench::exporting();
        check(bench.asked('t', 1, Part::Piece(span(0, 6))), &["read"]);
        check(bench.asked('t', 1, part), &["give refused", "release"]);
    }
}

#[test]
fn permits_expire_on_session_end_or_timeout() {
    let mut bench = Bench::exporting();
    bench.permit(2);
    let session = Address::Session(SESSION.0, SESSION.1);
    check(bench.down(session, Exit::Normal), &["release"]);
    check(bench.asked('t', 2, Part::Offer(NEED)), &["give unknown"]);
    let mut bench = Bench::exporting();
    bench.permit(2);
    check(bench.wait(61_000), &["release"]);
    check(bench.asked('t', 2, Part::Offer(NEED)), &["give unknown"]);
}

#[test]
fn third_export_is_busy_but_keeps_its_permit() {
    let mut bench = Bench::exporting();
    (2..=3).for_each(|token| bench.permit(token));
    check(bench.asked('t', 2, Part::Offer(NEED)), &["export"]);
    check(bench.asked('t', 3, Part::Offer(NEED)), &["give busy"]);
    bench.asked('t', 1, Part::Close);
    check(bench.asked('t', 3, Part::Offer(NEED)), &["export"]);
}

#[test]
fn writes_verified_pieces_to_engine() {
    let (mut bench, all) = (Bench::importing(), span(0, 10));
    check(
        bench.answered(Part::Offer(NEED), Answer::Offer(OFFER)),
        &["ask piece"],
    );
    let answer = Answer::Piece(all.digest(Token(1), &piece().0), piece());
    check(bench.answered(Part::Piece(all), answer), &["write"]);
    check(bench.cache(Cache::Written(JOB, all)), &["import"]);
    check(
        bench.cache(Cache::Imported(JOB, 4_000)),
        &["copied s1 4000"],
    );
}

#[test]
fn failed_copy_falls_back_to_prefill() {
    let reads = ["ask close", "discard", "proceed", "copied s1 0"];
    let mut bench = Bench::importing();
    bench.answered(Part::Offer(NEED), Answer::Offer(OFFER));
    let misplaced = Answer::Piece(span(1, 10).digest(Token(1), &piece().0), piece());
    check(bench.answered(Part::Piece(span(0, 10)), misplaced), &reads);
    let large = Answer::Offer(Offer { bytes: 11, ..OFFER });
    check(
        Bench::importing().answered(Part::Offer(NEED), large),
        &reads,
    );
    let mut bench = Bench::importing();
    assert!(bench.wait(1_600).contains(&"proceed".to_owned()));
    assert!(bench.wait(8_500).contains(&"copied s1 0".to_owned()));
}

#[test]
fn standby_needs_idle_device_and_is_evicted_by_jobs() {
    let mut bench = Bench::ready(1, 4, 9);
    assert_eq!(bench.follow(JOB, Follow::Standby), ["begin a1.1"]);
    check(
        bench.follow(id('b', 2, 1), Follow::Standby),
        &["busy s2 1000"],
    );
    let lines = bench.job(id('b', 3, 1), stream(3));
    check(lines, &["busy s1 1000", "end a1.1", "begin b3.1"]);
    check(bench.follow(JOB, Follow::Standby), &["busy s1 1000"]);
    check(bench.follow(JOB, Follow::Move), &["busy s1 1000"]);
}

#[test]
fn follower_receives_no_tokens() {
    let mut bench = Bench::ready(1, 4, 9);
    bench.follow(JOB, Follow::Move);
    bench.began(JOB);
    check(bench.drew(&[JOB]), &["done s1 length 0", "end a1.1"]);
}

#[test]
fn drain_and_unload_ask_long_answers_to_migrate() {
    for input in [
        Input::Drain,
        Input::Engine(Event::Unloading(scripted::model())),
    ] {
        let mut bench = Bench::ready(4, 4, 9);
        for (n, is_long) in [(1, true), (2, false)] {
            bench.ask(job(id('a', n, 1)), stream(n));
            bench.began(id('a', n, 1));
            if is_long {
                let told = bench.cache(Cache::Keeps(id('a', n, 1)));
                assert!(told.contains(&format!("keeps s{n}")));
            }
        }
        check(bench.tell(input), &["waits s1"]);
    }
}

#[test]
fn notifies_engine_when_copy_is_skipped() {
    let mut bench = Bench::ready(4, 4, 9);
    bench.follow(JOB, Follow::Move);
    bench.began(JOB);
    let lines = bench.cache(Cache::Wants(JOB, None));
    check(lines, &["discard", "proceed", "copied s1 0"]);
}

const TERMS: messages::ports::cache::Terms = messages::ports::cache::Terms {
    key: NEED.format,
    position: 0,
    end: 4_000,
    bytes_max: 10,
};

impl Bench {
    /// A prefill helper whose first batch is ready.
    fn helping() -> Self {
        let (mut bench, mut job) = (Self::ready(4, 4, 9), job(JOB));
        job.options.transfer.follow = Some(Follow::Standby);
        job.options.assignment = Some(messages::wire::prefill::Assignment {
            target: node('t'),
            token: Token(1),
            batch: 128,
            depth: 128,
        });
        bench.ask(job, stream(1));
        bench.began(JOB);
        check(
            bench.cache(Cache::Terms(JOB, Some(TERMS))),
            &["shares s1", "bound"],
        );
        let batch = messages::ports::cache::Batch {
            start: 0,
            tokens: 128,
            whole: Micros::from_secs(1),
            saved: Micros::ZERO,
            bytes: 10,
        };
        bench.cache(Cache::Computed(JOB, batch));
        bench
    }
}

#[test]
fn helper_gives_each_batch_once_and_only_to_its_target() {
    let (mut bench, whole) = (Bench::helping(), Part::Piece(span(0, 10)));
    check(bench.asked('x', 1, Part::Offer(NEED)), &["give unknown"]);
    check(bench.asked('t', 1, Part::Offer(NEED)), &["give offer"]);
    check(bench.asked('t', 1, whole), &["read"]);
    check(
        bench.cache(Cache::Piece(Token(1), span(0, 10), piece())),
        &["give piece"],
    );
    check(
        bench.asked('t', 1, Part::Offer(NEED)),
        &["release", "bound"],
    );
    assert!(
        bench
            .asked('t', 1, whole)
            .contains(&"give refused".to_owned())
    );
    check(bench.asked('t', 1, Part::Offer(NEED)), &["give unknown"]);
}

#[test]
fn helper_refuses_target_with_another_prompt_or_format() {
    let (mut bench, format) = (Bench::helping(), Digest([2; 32]));
    let did = bench.asked('t', 1, Part::Offer(Need { format, known: 0 }));
    assert_eq!(did[..2], ["give refused", "unsupported s1"]);
}

#[test]
fn provider_drops_helper_that_offers_invalid_batch() {
    for (tokens, bytes, is_valid) in [
        (128, 10, true),
        (128, 11, false),
        (5, 10, false),
        (4_096, 10, false),
    ] {
        let mut bench = Bench::ready(4, 4, 9);
        bench.ask(job(JOB), stream(1));
        bench.began(JOB);
        let link = messages::wire::prefill::Link {
            job: JOB,
            device: DEVICE,
            source: source('s', 1),
            batch: 128,
        };
        check(bench.tell(Input::Link(Box::new(link))), &["share"]);
        check(
            bench.cache(Cache::Terms(JOB, Some(TERMS))),
            &["ask offer", "bound"],
        );
        let did = bench.answered(Part::Offer(NEED), Answer::Offer(Offer { tokens, bytes }));
        let next = if is_valid { "ask piece" } else { "ask close" };
        assert!(did.contains(&next.to_owned()), "{did:?}");
    }
}
