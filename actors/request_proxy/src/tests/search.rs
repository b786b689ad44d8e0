//! Provider search and its failure modes.

use super::{LOCAL, Rig, choice, lost, names, peer, seed};
use kernel::scripted;
use messages::request_proxy::{Failure, GaveUp, Input, NotOpened, Seed};
use messages::router::{Loss, NoRoute, Outcome, Via};
use messages::unserved::EngineError;
use messages::{EndReason, Job, Label, Micros, Prompt, Refusal};

const BUSY: NoRoute = NoRoute::Busy {
    retry_after_ms: 700,
};

/// Answers every query with `answer` and refuses every job with `refusal`. Asserts that the request
/// fails after `millis`.
#[track_caller]
fn check(
    rig: &mut Rig,
    answer: impl Fn(&Rig) -> Result<Via, NoRoute>,
    refusal: &Refusal,
    millis: u64,
) -> Failure {
    let begin = rig.on.now.mono;
    while rig.ended.is_none() {
        while rig.on.actor.phase.is_asked() {
            let answer = answer(rig).map(choice);
            rig.routed(answer);
            if rig.phase() == "Opening" {
                rig.refused(refusal.clone());
            }
        }
        rig.wait(1);
    }
    let after = rig.on.now.mono.since(begin).as_millis();
    assert!((millis..=millis + 1).contains(&after), "after {after} ms");
    let Some(Err(failure)) = rig.ended.clone() else {
        panic!("{:?}", rig.ended)
    };
    assert!(rig.stopped);
    failure
}

fn nobody(no_route: NoRoute) -> impl Fn(&Rig) -> Result<Via, NoRoute> {
    move |_| Err(no_route.clone())
}

/// Routes to the first of these providers that is not excluded.
fn among(vias: &'static [Via]) -> impl Fn(&Rig) -> Result<Via, NoRoute> {
    move |rig| {
        let free = vias.iter().find(|via| !rig.excludes(**via));
        free.copied().ok_or(NoRoute::NoneLeft)
    }
}

const CONTEXT: Refusal = Refusal::ContextExceeded {
    context: 8,
    prompt: 9,
};

const fn busy(retry_after_ms: u32) -> Refusal {
    Refusal::Busy { retry_after_ms }
}

fn crashed() -> Refusal {
    Refusal::EngineFailed(EngineError::default())
}

#[test]
fn retries_busy_providers_for_under_one_second() {
    let told = |retry_after_ms| Failure::Busy { retry_after_ms };
    let mut rig = Rig::new(seed());
    let failure = check(&mut rig, nobody(BUSY), &busy(1), 900);
    assert_eq!(failure, told(700));
    const PEERS: [Via; 3] = [LOCAL, peer(1), peer(2)];
    let mut rig = Rig::new(seed());
    let failure = check(&mut rig, among(&PEERS), &busy(400), 900);
    assert_eq!(failure, told(400));
    for via in PEERS {
        let asked = rig.jobs.iter().filter(|(asked, _)| *asked == via).count();
        assert!(asked > 3, "{via:?} was asked {asked} times");
    }
    let is_busy = |(_, outcome): &(Via, Outcome)| matches!(outcome, Outcome::Lost(Loss::Busy(_)));
    assert!(rig.outcomes.iter().all(is_busy));
    assert_eq!(rig.outcomes.len(), rig.jobs.len());
}

#[test]
fn keeps_searching_for_recently_known_model() {
    let mut rig = Rig::new(seed());
    for no_route in [NoRoute::NoneLeft, NoRoute::UnknownModel] {
        rig.routed(Err(no_route));
        assert_eq!(rig.ended, None);
        while !rig.on.actor.phase.is_asked() {
            rig.wait(1);
        }
    }
    rig.routed(Ok(choice(peer(1))));
    assert_eq!(rig.phase(), "Opening");
}

#[test]
fn treats_unanswered_open_as_busy() {
    const PEERS: [Via; 1] = [peer(1)];
    let mut rig = Rig::new(seed());
    while rig.ended.is_none() {
        while rig.on.actor.phase.is_asked() {
            let answer = among(&PEERS)(&rig).map(choice);
            rig.routed(answer);
            if rig.phase() == "Opening" {
                let attempt = rig.attempt();
                let why = NotOpened::Unanswered;
                rig.tell(Input::NotOpened { attempt, why });
            }
        }
        rig.wait(1);
    }
    let retry_after_ms = 1_000;
    assert_eq!(rig.ended, Some(Err(Failure::Busy { retry_after_ms })));
    let lost = (peer(1), Outcome::Lost(Loss::Unanswered(retry_after_ms)));
    assert!(rig.outcomes.len() > 3, "{:?}", rig.outcomes);
    assert!(rig.outcomes.iter().all(|outcome| *outcome == lost));
}

#[test]
fn uses_busy_provider_once_slot_frees_up() {
    let mut rig = Rig::new(seed());
    for _ in 0..4 {
        rig.routed(Err(BUSY));
        assert_eq!(names(&rig.wait(200)), "route");
    }
    rig.accepted(peer(1));
    rig.scripted(0..1);
    // A token resets the earlier refusals.
    rig.wait(500);
    rig.stream_ended();
    rig.routed(Err(BUSY));
    rig.wait(900);
    assert_eq!(rig.ended, None);
}

const fn none_left(attempts: u32) -> Failure {
    let why = GaveUp::NoneLeft;
    Failure::ProvidersLost {
        attempts,
        why,
        engine_error: None,
    }
}

#[test]
fn search_times_out_after_three_seconds() {
    let mut rig = Rig::new(seed());
    let failure = check(&mut rig, nobody(NoRoute::NoneLeft), &busy(1), 3_000);
    assert_eq!(failure, none_left(0));
}

#[test]
fn partial_answer_extends_search_to_ten_seconds() {
    for no_route in [BUSY, NoRoute::NoneLeft, NoRoute::UnknownModel] {
        let mut rig = Rig::streaming(peer(1), 3);
        rig.stream_ended();
        let failure = check(&mut rig, nobody(no_route), &busy(1), 10_000);
        assert_eq!(failure, none_left(1));
    }
}

#[test]
fn searches_three_more_seconds_after_long_stall() {
    let mut rig = Rig::streaming(peer(1), 3);
    rig.wait(8_000);
    rig.stream_ended();
    check(&mut rig, nobody(NoRoute::NoneLeft), &busy(1), 3_000);
}

#[test]
fn partial_answer_retries_busy_providers_for_10s() {
    const PEERS: [Via; 6] = [LOCAL, peer(1), peer(2), peer(3), peer(4), peer(5)];
    let mut rig = Rig::streaming(peer(9), 3);
    rig.stream_ended();
    // Busy refusals do not count as failed attempts.
    check(&mut rig, among(&PEERS), &busy(1), 10_000);
    assert!(rig.jobs.len() > 60);
}

#[test]
fn gives_up_after_sixteen_failed_attempts() {
    const PEERS: [Via; 3] = [LOCAL, peer(1), peer(2)];
    let mut rig = Rig::new(seed());
    let failure = check(&mut rig, among(&PEERS), &crashed(), 3_000);
    assert_eq!(failure, none_left(9));
    let mut rig = Rig::new(seed());
    for n in 1..=16 {
        rig.accepted(peer(n));
        match n % 2 {
            0 => rig.stream_ended(),
            _ => rig.refused(Refusal::PromptMismatch),
        };
    }
    assert_eq!(rig.ended, lost(16, GaveUp::TooManyFailed));
}

#[test]
fn exclusion_duration_depends_on_failure() {
    for (refusal, pauses, may_return) in [
        // Only its connection was lost.
        (None, 3, true),
        (Some(Refusal::NoModel), 5, true),
        (Some(Refusal::PromptMismatch), 14, false),
    ] {
        let mut rig = Rig::new(seed());
        rig.asked(peer(1));
        match refusal.clone() {
            None => rig.stream_ended(),
            Some(why) => rig.refused(why),
        };
        for _ in 0..pauses {
            assert!(rig.excludes(peer(1)), "{refusal:?}");
            rig.routed(Err(NoRoute::NoneLeft));
            rig.wait(200);
        }
        assert_ne!(rig.excludes(peer(1)), may_return, "{refusal:?}");
    }
}

#[test]
fn unservable_request_fails_immediately() {
    let mut rig = Rig::new(seed());
    rig.routed(Err(NoRoute::UnknownModel));
    assert_eq!(rig.ended, Some(Err(Failure::UnknownModel)));
    let mut rig = Rig::new(seed());
    rig.asked(peer(1));
    // Another provider may have a longer context. If none does, the request fails immediately.
    assert_eq!(names(&rig.refused(CONTEXT)), "route");
    assert_eq!(rig.query.as_ref().unwrap().context_above, 8);
    rig.routed(Err(NoRoute::NoneLeft));
    let exceeded = Failure::ContextExceeded {
        context: 8,
        prompt: 9,
    };
    assert_eq!(rig.ended, Some(Err(exceeded)));
    assert_eq!(rig.outcomes, [(peer(1), Outcome::Lost(Loss::TooShort))]);
    let mut rig = Rig::new(seed());
    rig.asked(peer(1));
    rig.refused(Refusal::Unsupported(Label::truncated("no grammar")));
    let unsupported = Failure::Unsupported(Label::truncated("no grammar"));
    assert_eq!(rig.ended, Some(Err(unsupported)));
}

#[test]
fn provider_that_cannot_finish_its_own_answer_gives_the_reason() {
    let mut rig = Rig::new(seed());
    rig.asked(peer(2));
    rig.refused(Refusal::Draining);
    rig.accepted(peer(1));
    rig.stream_tokens(0..1);
    rig.refused(Refusal::Unsupported(Label::truncated("no text")));
    let unsupported = Failure::Unsupported(Label::truncated("no text"));
    assert_eq!(rig.ended, Some(Err(unsupported)));
}

#[test]
fn reports_when_only_outdated_nodes_have_model() {
    let mut rig = Rig::new(seed());
    rig.routed(Ok(choice(peer(1))));
    rig.opened(1);
    let reply = messages::wire::JobReply::Refused(messages::wire::NOT_UNDERSTOOD);
    rig.reply(reply.of_attempt(1).unwrap());
    rig.routed(Err(NoRoute::NoneLeft));
    let Some(Err(Failure::Unsupported(why))) = &rig.ended else {
        panic!("{:?}", rig.ended)
    };
    assert!(why.contains("older version"), "{why}");
}

#[test]
fn unsupported_infill_tries_next_provider() {
    let why = || Label::truncated("it has no `/infill`");
    let asked = || {
        let prompt = Prompt::Infill(Box::default());
        let mut rig = Rig::new(Seed { prompt, ..seed() });
        rig.asked(peer(1));
        rig.refused(Refusal::Unsupported(why()));
        assert!(rig.ended.is_none() && rig.excludes(peer(1)));
        rig
    };
    let mut rig = asked();
    rig.routed(Err(NoRoute::NoneLeft));
    let unsupported = Failure::Unsupported(Label::truncated(&why()));
    assert_eq!(rig.ended, Some(Err(unsupported)));

    let mut rig = asked();
    rig.accepted(peer(2));
    rig.stream_tokens(0..2);
    rig.stream_ended();
    rig.asked(peer(3));
    let is_cut_alike = |(_, job): &(Via, Job)| {
        let prompt = &job.prompt;
        matches!(prompt, Prompt::Infill(infill) if infill.tokens.is_some())
    };
    let cut_alike: Vec<bool> = rig.jobs.iter().map(is_cut_alike).collect();
    assert_eq!(cut_alike, [false, false, true]);
}

#[test]
fn fails_immediately_after_losing_membership() {
    let network = Label::truncated("friends");
    let mut rig = Rig::streaming(peer(1), 2);
    rig.refused(Refusal::NotAdmitted);
    rig.routed(Err(NoRoute::NotMember(network.clone())));
    assert_eq!(rig.ended, Some(Err(Failure::NotMember(network))));
}

#[test]
fn fails_immediately_when_sole_provider_is_removed() {
    let mut rig = Rig::streaming(peer(1), 2);
    rig.stream_ended();
    rig.routed(Err(NoRoute::Removed));
    let (attempts, why) = (1, GaveUp::Removed);
    let lost = Failure::ProvidersLost {
        attempts,
        why,
        engine_error: None,
    };
    assert_eq!(rig.ended, Some(Err(lost)));
    let mut rig = Rig::new(seed());
    rig.routed(Err(NoRoute::Removed));
    assert_eq!(rig.ended, Some(Err(Failure::UnknownModel)));
}

/// Generates `positions` on a provider whose context ends there. Returns the context length.
fn fill(rig: &mut Rig, via: Via, positions: std::ops::Range<u32>) -> u32 {
    let mut choice = choice(via);
    choice.advert.context = scripted::prompt(&seed().prompt).1 + positions.end;
    let context = choice.advert.context;
    rig.routed(Ok(choice));
    rig.opened(rig.attempt());
    rig.accept();
    rig.stream_tokens(positions.clone());
    rig.end(EndReason::Length, positions.end);
    context
}

/// A request whose first provider ran out of context after four tokens.
fn filled() -> Rig {
    let mut rig = Rig::new(seed());
    fill(&mut rig, peer(1), 0..4);
    rig
}

#[test]
fn resumes_on_longer_context_when_full() {
    let mut rig = Rig::new(seed());
    let context = fill(&mut rig, peer(1), 0..4);
    let query = rig.query.as_ref().unwrap();
    assert_eq!((query.context_above, query.resumable), (context, true));
    fill(&mut rig, peer(2), 4..6);
    assert_eq!(rig.job().resume.len(), 4);
    // No provider has a longer context, so the answer completes immediately.
    assert_eq!(rig.ended, None);
    rig.routed(Err(NoRoute::NoneLeft));
    let (reason, usage, _) = rig.finished();
    assert_eq!((reason, usage.completion), (EndReason::Length, 6));
    let too_short = Outcome::Lost(Loss::TooShort);
    assert_eq!(rig.outcomes, [(peer(1), too_short), (peer(2), too_short)]);
}

#[test]
fn full_context_ends_with_length_if_failover_fails() {
    let mut rig = filled();
    rig.asked(peer(2));
    rig.refused(crashed());
    rig.routed(Err(NoRoute::Busy { retry_after_ms: 9 }));
    while rig.ended.is_none() {
        rig.wait(200);
    }
    assert_eq!(rig.finished().0, EndReason::Length);
}

#[test]
fn fails_when_longer_context_provider_is_lost_midway() {
    let mut rig = filled();
    rig.accepted(peer(2));
    rig.stream_tokens(4..5);
    rig.stream_ended();
    while rig.ended.is_none() {
        rig.routed(Err(NoRoute::NoneLeft));
        rig.wait(200);
    }
    assert!(matches!(rig.ended, Some(Err(_))));
}

#[test]
fn waits_for_prefill_after_context_overflow() {
    let mut rig = filled();
    rig.asked(peer(2));
    rig.silent();
    rig.routed(Err(NoRoute::NoneLeft));
    assert_eq!(rig.ended, None);
    rig.accept();
    rig.stream_tokens(4..6);
    rig.end(EndReason::Stop, 6);
    assert_eq!(rig.finished().0, EndReason::Stop);
}

#[test]
fn ends_when_max_tokens_exactly_fills_context() {
    let mut rig = Rig::limited(4);
    fill(&mut rig, peer(1), 0..4);
    assert_eq!(rig.finished().0, EndReason::Length);
}

#[test]
fn context_refusal_on_resume_excludes_provider() {
    let mut rig = Rig::streaming(peer(1), 2);
    rig.stream_ended();
    rig.asked(peer(2));
    assert_eq!(names(&rig.refused(CONTEXT)), "route");
    rig.wait(2_000);
    assert!(rig.excludes(peer(2)));
}

#[test]
fn fails_when_router_never_replies() {
    let mut rig = Rig::new(seed());
    rig.wait(4_001);
    assert_eq!(rig.ended, lost(0, GaveUp::NoneLeft));
}

#[test]
fn ignores_unsolicited_router_replies() {
    let mut rig = Rig::new(seed());
    rig.query.as_mut().unwrap().attempt = 7;
    assert_eq!(names(&rig.routed(Ok(choice(peer(1))))), "");
    rig.query.as_mut().unwrap().attempt = 1;
    rig.asked(peer(1));
    rig.query.as_mut().unwrap().attempt = 2;
    assert_eq!(names(&rig.routed(Ok(choice(peer(2))))), "");
    assert_eq!(rig.attempt(), 1);
}

/// A request whose provider has just reported it as queued, triggering a router query.
fn waiting() -> Rig {
    let mut rig = Rig::new(seed());
    rig.asked(peer(1));
    rig.wait(400);
    rig.beacon(1);
    assert_eq!(names(&rig.waits()), "route");
    let query = rig.query.clone().unwrap();
    let waited = Micros::from_millis(400);
    assert_eq!(query.waits_at, Some((peer(1), waited)));
    assert!(query.exclude.is_empty(), "it is compared with the others");
    rig
}

#[test]
fn queued_job_moves_to_free_slot() {
    let mut rig = waiting();
    assert_eq!(names(&rig.routed(Ok(choice(peer(2))))), "cancel ask");
    assert_eq!(rig.outcomes, [(peer(1), Outcome::Lost(Loss::Queued))]);
    assert_eq!(
        rig.on.actor.attempts.counted(),
        1,
        "only the last one counts"
    );
    rig.opened(2);
    rig.accept();
    rig.scripted(0..3);
    rig.end(EndReason::Stop, 3);
    assert_eq!(rig.finished().2.providers, 1);
}

#[test]
fn queued_job_stays_if_accepted_or_all_busy() {
    let mut rig = waiting();
    rig.accept();
    assert_eq!(names(&rig.routed(Ok(choice(peer(2))))), "");
    assert_eq!(names(&rig.waits()), "route", "it asks for a handover");
    let mut rig = waiting();
    assert_eq!(names(&rig.routed(Err(BUSY))), "");
    assert_eq!((rig.phase(), rig.jobs.len()), ("Streaming", 1));
}

#[test]
fn queued_job_queries_router_on_every_waits() {
    let mut rig = waiting();
    for steps in 2..30 {
        assert_eq!(names(&rig.routed(Err(BUSY))), "");
        rig.wait(400);
        rig.beacon(steps);
        assert_eq!(names(&rig.waits()), "route");
    }
}

#[test]
fn reports_when_chosen_computer_is_unavailable() {
    let wish = "aedpmp".parse().ok();
    let mut rig = Rig::new(Seed { wish, ..seed() });
    let failure = check(&mut rig, nobody(NoRoute::NoneLeft), &crashed(), 3_000);
    let Failure::Unsupported(why) = failure else {
        panic!("{failure:?}")
    };
    assert!(
        why.starts_with("The chosen computer does not offer"),
        "{why}"
    );
}

#[test]
fn reports_daily_limit_only_if_all_providers_hit_it() {
    for is_everywhere in [true, false] {
        let mut rig = Rig::new(seed());
        rig.asked(peer(1));
        rig.limit_reached();
        rig.asked(peer(2));
        if is_everywhere {
            rig.limit_reached();
        } else {
            rig.stream_ended();
        }
        rig.routed(Err(NoRoute::NoneLeft));
        let limited = Failure::Limited(super::daily_limit());
        let is_limited = rig.ended == Some(Err(limited));
        assert_eq!(is_limited, is_everywhere);
    }
}

#[test]
fn daily_limit_is_final_only_without_alternatives() {
    use messages::router::{Other, WhyNot};
    use messages::{List, NodeId};
    for (provider, why, is_final) in [
        (2, WhyNot::NotShared, false),
        (2, WhyNot::Full, false),
        (2, WhyNot::ShortContext, true),
        (1, WhyNot::NotShared, true),
    ] {
        let mut rig = Rig::new(seed());
        rig.asked(peer(1));
        rig.limit_reached();
        let provider = NodeId([provider; 32]);
        rig.tell(Input::Routed {
            attempt: 2,
            choice: Err(NoRoute::NoneLeft),
            others: List::truncated([Other { provider, why }]),
        });
        let expected = match is_final {
            true => Failure::Limited(super::daily_limit()),
            false => Failure::LimitedOrPaused(super::daily_limit()),
        };
        assert_eq!(rig.ended, Some(Err(expected)), "{why:?}");
    }
}

#[test]
fn reports_daily_limit_after_earlier_busy_refusal() {
    let mut rig = Rig::new(seed());
    rig.asked(peer(1));
    rig.refused(Refusal::Busy { retry_after_ms: 1 });
    rig.wait(200);
    rig.asked(peer(1));
    rig.limit_reached();
    rig.routed(Err(NoRoute::NoneLeft));
    assert_eq!(rig.ended, Some(Err(Failure::Limited(super::daily_limit()))));
}

#[test]
fn queued_job_refused_on_pause_fails_as_busy() {
    let mut rig = Rig::new(seed());
    rig.asked(peer(1));
    rig.beacon(1);
    rig.refused(Refusal::Busy { retry_after_ms: 7 });
    rig.routed(Err(NoRoute::NoneLeft));
    rig.wait(900);
    assert_eq!(rig.ended, Some(Err(Failure::Busy { retry_after_ms: 7 })));
}

#[test]
fn auto_may_retry_same_provider_with_longer_context() {
    let auto = Some(messages::router::Auto::default());
    // A provider that refuses a prompt within its advertised context would be retried forever.
    for (context, is_excluded) in [(1 << 30, false), (8, true)] {
        let auto = auto.clone();
        let mut rig = Rig::new(Seed { auto, ..seed() });
        rig.asked(peer(1));
        let prompt = context + 1;
        rig.refused(Refusal::ContextExceeded { context, prompt });
        let query = rig.query.as_ref().unwrap();
        assert_eq!(query.exclude.contains(&peer(1)), is_excluded);
        assert!(query.auto.is_some() && query.context_above == context);
    }
}

#[test]
fn waits_for_restarting_engine() {
    use messages::router::{Other, WhyNot};
    for (had_provider, limit) in [(false, 3_000), (true, 10_000)] {
        let mut rig = Rig::new(seed());
        if had_provider {
            rig.asked(peer(2));
            rig.stream_ended();
        }
        rig.asked(peer(1));
        rig.refused(Refusal::NoModel);
        let (provider, why) = (peer(1).node(), WhyNot::Withdrawn);
        let mut waited = 0;
        while rig.ended.is_none() && waited < 20_000 {
            rig.tell(Input::Routed {
                attempt: 2 + u32::from(had_provider),
                choice: Err(NoRoute::NoneLeft),
                others: messages::List::truncated([Other { provider, why }]),
            });
            rig.wait(200);
            waited += 200;
        }
        assert!((limit..=limit + 400).contains(&waited), "{waited}");
    }
}

#[test]
fn narrowing_fails_over_only_if_provider_is_excluded() {
    use messages::Audience;
    let mut rig = Rig::streaming(peer(1), 2);
    let both = Audience::only([peer(1).node(), peer(2).node()]);
    assert_eq!(names(&rig.tell(Input::Narrow(both))), "");
    let effects = rig.tell(Input::Narrow(Audience::only([peer(2).node()])));
    assert_eq!(names(&effects), "cancel route");
    // The router answers a stale query.
    assert_eq!(names(&rig.routed(Ok(choice(peer(1))))), "");
    rig.wait(200);
    rig.asked(peer(2));
    let scope = &rig.job().options.scope;
    assert_eq!(scope.audience(), Audience::only([peer(2).node()]));
    assert_eq!(rig.job().resume.len(), 2);
}
