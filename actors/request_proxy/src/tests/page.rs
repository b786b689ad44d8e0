//! Checks every cell of the documented transition table, with a remote and a local provider.

use super::{LOCAL, Rig, choice, names, peer, piece, seed};
use kernel::{Effect, ReturnReason, Signal};
use messages::ports::{gateway::Command, stream};
use messages::request_proxy::{Failure, Flow, Input, NotOpened, Seed};
use messages::router::{Input as ToRouter, Loss, NoRoute, Outcome, Via};
use messages::unserved::EngineError;
use messages::wire::{Beacon, JobReply};
use messages::{
    Address, DeviceId, EndReason, Label, List, Message, Refusal, StreamId, Text,
    inference_worker::{Input as ToWorker, Sink},
};

const PHASES: [&str; 5] = ["Routing", "Opening", "Streaming", "Suspecting", "Done"];

kernel::page_rows!(pub(super) rows_of, TOLD, Input {
    Input::Routed { choice: Ok(_), .. } => ["routed"],
    Input::Routed { choice: Err(_), .. } => ["no route", "unknown model"],
    Input::Opened { .. } => ["Opened", "Opened, late"],
    Input::NotOpened { .. } => ["NotOpened"],
    Input::Reply(JobReply::Accepted(_)) => ["Accepted"],
    Input::Reply(JobReply::Tokens(_)) => ["Tokens", "Tokens, gap", "Tokens, stop"],
    // Before any job is sent, an `Accepted` can only come from an earlier attempt.
    Input::Reply(JobReply::Beacon(_)) => ["Beacon", "Beacon, still", "reply, late", "Accepted"],
    Input::Reply(JobReply::Reused(_)) => ["Reused"],
    Input::Reply(JobReply::Usage(_)) => ["Usage"],
    Input::Reply(JobReply::Progress(_)) => ["Progress"],
    Input::Reply(JobReply::Preview(_)) => ["Preview"],
    Input::Reply(JobReply::Keeps(_) | JobReply::Copied(_) | JobReply::Helpers(_)) => ["Keeps"],
    // The simulator's tests cover these with helpers.
    Input::Reply(JobReply::Shares(_)) | Input::Helpers { .. } => ["Keeps"],
    Input::Reply(JobReply::Waits(_)) => ["Waits"],
    Input::Reply(JobReply::End(_)) => ["End"],
    Input::Reply(JobReply::Refused(_)) => ["Refused", "no context", "Limited"],
    Input::StreamEnded { .. } => ["StreamEnded"],
    Input::Sending { .. } => ["Sending"],
    Input::Silent { .. } => ["Silent"],
    Input::ClientGone => ["ClientGone"],
    Input::Client(Flow::Full) => ["Full"],
    Input::Client(Flow::Ready) => ["Ready"],
    Input::Taken => ["Taken"],
    Input::Narrow(_) => ["Narrow"],
});
kernel::page_rows!(pub(super) rows_of_signal, SIGNALLED, Signal {
    Signal::Started(_) => ["Started"],
    Signal::Down { .. } => ["gateway down", "worker down", "stream down", "another down"],
    Signal::Returned { .. } => [
        "job returned", "job busy", "route returned", "text returned", "another returned",
    ],
});
const DEADLINES: &[&str] = &["overdue", "out of time"];
/// The inputs that set a deadline, and the milliseconds until it is due.
const LATER: [(&str, u64); 2] = [("stream down", 50), ("route returned", 200)];

/// A request in `phase`, served by `via` and with one token if the phase allows.
fn in_phase(phase: &str, via: Via) -> Rig {
    let stops = List::truncated([Label::truncated("STOP")]);
    let mut rig = Rig::new(Seed { stops, ..seed() });
    rig.wait(10);
    if phase != "Routing" {
        rig.asked(via);
    }
    if matches!(phase, "Streaming" | "Suspecting" | "Done") {
        rig.accept();
        rig.tokens(0, vec![piece(0, b"a ")]);
        rig.beacon(1);
    }
    match phase {
        "Suspecting" => {
            rig.wait(1_000);
            rig.routed(Err(NoRoute::NoneLeft));
        }
        "Done" => {
            rig.end(EndReason::Stop, 1);
        }
        _ => {}
    }
    assert_eq!(rig.phase(), phase);
    rig
}

/// Whether the input can occur with this kind of provider.
fn concerns(input: &str, via: Via) -> bool {
    match input {
        "Opened" | "Opened, late" | "NotOpened" | "StreamEnded" | "Sending" | "Silent"
        | "stream down" => via != LOCAL,
        "worker down" => via == LOCAL,
        _ => true,
    }
}

fn give(rig: &mut Rig, input: &str) -> Vec<Effect> {
    let attempt = rig.attempt();
    let received = u32::from(!rig.text.is_empty());
    if rig.phase() == "Suspecting" && matches!(input, "routed" | "route returned") {
        // Wait for the next router query.
        rig.wait(500);
    }
    match input {
        "routed" => rig.routed(Ok(choice(peer(2)))),
        "no route" => rig.routed(Err(NoRoute::NoneLeft)),
        "unknown model" => rig.routed(Err(NoRoute::UnknownModel)),
        "Opened" => rig.opened(attempt.max(1)),
        "Opened, late" => rig.opened(0),
        "NotOpened" => {
            let why = NotOpened::Refused(Refusal::NotAdmitted);
            rig.tell(Input::NotOpened { attempt, why })
        }
        "Accepted" if attempt == 0 => rig.beacon(1),
        "Accepted" => rig.accept(),
        "Tokens" => rig.tokens(received, vec![piece(7, b"b ")]),
        "Tokens, gap" => rig.tokens(received + 1, vec![piece(7, b"b ")]),
        "Tokens, stop" => rig.tokens(received, vec![piece(7, b"b STOP c"), piece(8, b"d")]),
        "Beacon" => rig.beacon(2),
        "Beacon, still" => rig.beacon(1),
        "Reused" => rig.reused(1),
        "Usage" => rig.usage(messages::Usage::default()),
        "Progress" => rig.progress(1),
        "Preview" => rig.preview(0, "{"),
        "Keeps" => {
            let device = DeviceId(0);
            rig.reply(JobReply::Keeps(messages::wire::Keeps { attempt, device }))
        }
        "Waits" => rig.waits(),
        "Limited" => rig.limit_reached(),
        "End" => rig.end(EndReason::Length, received),
        "Refused" => rig.refused(Refusal::EngineFailed(EngineError::default())),
        "no context" => {
            let (context, prompt) = (8, 9);
            rig.refused(Refusal::ContextExceeded { context, prompt })
        }
        "reply, late" => {
            let (attempt, steps) = (99, 9);
            rig.reply(JobReply::Beacon(Beacon { attempt, steps }))
        }
        "StreamEnded" => rig.stream_ended(),
        "Sending" => rig.tell(Input::Sending { attempt }),
        "Silent" => rig.silent(),
        "ClientGone" => rig.tell(Input::ClientGone),
        "Full" => rig.flow(Flow::Full),
        "Ready" => rig.flow(Flow::Ready),
        "Taken" => taken(rig),
        "Narrow" => rig.tell(Input::Narrow(messages::Audience::only([]))),
        "overdue" => {
            let due = rig.on.deadline();
            rig.on.now.mono = due.map_or(rig.on.now.mono, |due| due.at);
            rig.deadline()
        }
        "out of time" => {
            rig.on.now.mono = rig.on.now.mono + seed().silence;
            rig.deadline()
        }
        _ => give_signal(rig, input),
    }
}

/// Acknowledges a delta. Unless the request is done, more text is already buffered.
fn taken(rig: &mut Rig) -> Vec<Effect> {
    if rig.phase() != "Done" {
        (rig.begun, rig.behind) = (true, true);
        for text in ["b ", "c "] {
            let effects = rig.on.step(|proxy, _, out| {
                proxy.delivery.buffer().push_str(text);
                proxy.delivery.send(out);
                Ok(())
            });
            rig.after(effects);
        }
    }
    rig.tell(Input::Taken)
}

fn give_signal(rig: &mut Rig, input: &str) -> Vec<Effect> {
    // With no current attempt, return a job from an earlier one.
    let earlier = || in_phase("Opening", LOCAL).ask;
    let job = rig.ask.clone().or_else(earlier);
    match input {
        "Started" => {
            if rig.phase() == "Routing" {
                *rig = Rig::unborn(seed());
            }
            rig.start()
        }
        "gateway down" => rig.down(Address::Gateway),
        "worker down" => rig.down(Address::Worker(DeviceId(0))),
        "stream down" => rig.down(Address::Stream(rig.stream())),
        "another down" => {
            let (stream, worker) = (Address::Stream(StreamId(99)), Address::Worker(DeviceId(9)));
            let others = [stream, worker, Address::Router];
            others.map(|who| rig.down(who)).concat()
        }
        "job returned" => rig.returned(job.unwrap(), ReturnReason::NoActor),
        "job busy" => rig.returned(job.unwrap(), ReturnReason::Busy),
        "route returned" => {
            let query = Box::new(rig.query.clone().unwrap());
            rig.returned(Message::Router(ToRouter::Route(query)), ReturnReason::Busy)
        }
        "text returned" => {
            let delta = Command::Delta {
                request: super::REQUEST,
                offset: 0,
                text: Text::from("a"),
            };
            rig.returned(Message::Gateway(delta), ReturnReason::Busy)
        }
        "another returned" => {
            let returned = |message| rig.returned(message, ReturnReason::NoActor);
            others().map(returned).concat()
        }
        _ => panic!("the page names an input without a test: {input}"),
    }
}

/// Messages whose return is ignored.
fn others() -> [Message; 4] {
    let (request, attempt) = (super::REQUEST, 1);
    let sink = Sink::Proxy(request);
    let outcome = ToRouter::Outcome {
        via: LOCAL,
        result: Outcome::Lost(Loss::Silent),
    };
    let failed = Command::Failed {
        request,
        why: Failure::Internal,
    };
    [
        Message::Router(outcome),
        Message::Worker(DeviceId(0), ToWorker::Cancel { sink, attempt }),
        Message::Stream(StreamId(1), stream::Command::Cancel),
        Message::Gateway(failed),
    ]
}

/// The effects of the deadline that an input sets.
fn planned(rig: &mut Rig, input: &str) -> String {
    let planned = LATER.iter().find(|(planner, _)| *planner == input);
    planned.map_or_else(String::new, |(_, after)| {
        assert_eq!(names(&rig.wait(after - 1)), "");
        names(&rig.wait(1))
    })
}

#[test]
fn documented_transitions_match_behaviour() {
    let inputs = [TOLD, SIGNALLED, DEADLINES].concat();
    let does = |input: &&str| PHASES.iter().any(|phase| cell(phase, input) != "·");
    let rows: Vec<&str> = inputs.into_iter().filter(does).collect();
    let page = include_str!("../lib.rs");
    kernel::check_page(page, &PHASES, &rows, |at, input| cell(PHASES[at], input));
}

/// The table cell for an input and phase, with both a remote and a local provider.
fn cell(phase: &str, input: &str) -> String {
    let providers = [peer(1), LOCAL].into_iter();
    let providers = providers.filter(|via| concerns(input, *via));
    let mut did: Vec<String> = providers.map(|via| cell_at(phase, input, via)).collect();
    did.dedup();
    did.join(" or ")
}

fn cell_at(phase: &str, input: &str, via: Via) -> String {
    let mut rig = in_phase(phase, via);
    let outcomes = rig.outcomes.len();
    let did = names(&give(&mut rig, input));
    let is_its = rig.rows.contains(&input) || DEADLINES.contains(&input);
    assert!(is_its, "{input} is another input");
    let planned = planned(&mut rig, input);
    let later = if planned.is_empty() { "" } else { "later" };
    let next = match rig.phase() {
        next if next == phase => "",
        "Routing" => ">R",
        "Opening" => ">O",
        "Streaming" => ">S",
        "Suspecting" => ">U",
        _ => ">X",
    };
    let mut found = vec![&*did, later, &*planned, next];
    found.retain(|words| !words.is_empty());
    // The router gets exactly one outcome per finished attempt.
    let had = matches!(phase, "Opening" | "Streaming" | "Suspecting");
    let lost = had && (matches!(rig.phase(), "Routing" | "Done") || did.contains("ask"));
    let told = rig.outcomes.len() - outcomes;
    assert_eq!(told, usize::from(lost), "{input} while {phase}");
    match found.is_empty() {
        true => "·".to_owned(),
        false => found.join(" "),
    }
}
