//! Checks every cell of the documented transition tables against the machine.

use super::*;
use messages::NetworkId;
use messages::wire::Beacon;

const PHASES: [&str; 7] = [
    "loading",
    "failed",
    "idle",
    "queued",
    "beginning",
    "running",
    "leaving",
];
kernel::page_rows!(pub(super) rows_of, TOLD, Input {
    Input::Job { .. } => ["job", "same job again", "newer try"],
    Input::Sink { flow: Flow::Full, .. } => ["sink full"],
    Input::Sink { flow: Flow::Ready, .. } | Input::Read { .. } => ["sink ready"],
    Input::Cancel { .. } => ["cancel"],
    Input::Attach(_) => ["attach"],
    Input::Drain => ["drain"],
    Input::Engine(Event::Ready { .. }) => ["ready"],
    Input::Engine(Event::Note { .. }) => ["note"],
    Input::Engine(Event::Failed { .. }) => ["engine failed"],
    Input::Engine(Event::Began { .. }) => ["began", "began otherwise"],
    Input::Engine(Event::Reused { .. }) => ["reused"],
    Input::Engine(Event::Usage { .. }) => ["usage"],
    Input::Engine(Event::Progress { .. }) => ["progress"],
    Input::Engine(Event::Preview { .. }) => ["preview"],
    Input::Engine(Event::Rejected { .. }) => ["rejected"],
    Input::Engine(Event::Stepped(_)) => [
        "drew a token", "drew nothing yet", "drew the end", "could not draw",
    ],
    Input::Engine(Event::Beacon { .. }) => ["engine beacon"],
    Input::Engine(Event::Loading { .. }) => ["loading"],
    Input::Engine(Event::Network(_)) => ["network"],
    Input::Engine(Event::Waiting(_)) => ["waiting"],
    // `caches.rs` covers these inputs during a copy.
    Input::Permit { .. } | Input::Asked(..) | Input::Answered(..)
    | Input::Link(_) => ["stray answer"],
    Input::Engine(Event::Cache(_)) => ["keeps"],
    Input::Engine(Event::Unloading(_)) => ["unloading"],
});
kernel::page_rows!(pub(super) rows_of_signal, SIGNALLED, Signal {
    Signal::Started(_) => ["started"],
    Signal::Down { .. } => [
        "sink down", "engine down", "engine absent", "router down", "router absent",
        "observer down", "observer absent", "another down",
    ],
    Signal::Returned { .. } => [
        "reply busy", "reply lost", "begin returned", "step returned", "attach returned",
        "publisher busy", "publisher lost", "router returned", "observer returned",
        "another returned",
    ],
});
/// The rows whose input is elapsed time.
const DEADLINES: &[&str] = &["400 ms", "31 s"];

/// Inputs that set a deadline, with its delay in milliseconds and its possible outputs.
const LATER: [(&str, u64, &[&str]); 10] = [
    ("engine failed", 1_000, &["attach"]),
    ("step returned", 1_000, &["attach"]),
    ("engine absent", 250, &["attach"]),
    ("router absent", 250, &["local"]),
    ("observer absent", 250, &["fact"]),
    ("attach returned", 1_000, &["attach"]),
    ("publisher busy", 1_000, &["models", "load"]),
    ("publisher lost", 1_000, &["models", "load"]),
    ("router returned", 1_000, &["local"]),
    ("observer returned", 1_000, &["fact"]),
];

#[test]
fn documented_transitions_match_behaviour() {
    let page = include_str!("../lib.rs").split("\n//!\n");
    let tables: Vec<&str> = page.filter(|part| part.starts_with("//! | ")).collect();
    let [of_any, of_none, of_new, of_running] = tables[..] else {
        panic!("the page has {} tables", tables.len())
    };
    let inputs = [TOLD, SIGNALLED, DEADLINES].concat();
    let (always, others): (Vec<&str>, Vec<&str>) = inputs.into_iter().partition(|input| {
        let first = cell(PHASES[0], input);
        first != "-" && PHASES.iter().all(|phase| cell(phase, input) == first)
    });
    kernel::check_page(of_any, &["any phase"], &always, |_, input| {
        cell(PHASES[0], input)
    });
    for (table, phases) in [
        (of_none, &PHASES[..3]),
        (of_new, &PHASES[3..5]),
        (of_running, &PHASES[5..]),
    ] {
        let does = |input: &&str| phases.iter().any(|phase| cell(phase, input) != "-");
        let rows: Vec<&str> = others.iter().copied().filter(does).collect();
        kernel::check_page(table, phases, &rows, |at, input| cell(phases[at], input));
    }
}

/// Computes a table cell, and checks that it is the same for remote and local sinks.
fn cell(phase: &str, input: &str) -> String {
    let [of_peer, of_own] = [stream(1), proxy(1)].map(|sink| {
        let mut bench = enter(phase, sink);
        let did = outputs(&mut bench, input, sink);
        let is_its = bench.rows.contains(&input) || DEADLINES.contains(&input);
        assert!(is_its, "{input} is another input");
        did
    });
    assert_eq!(of_peer, of_own, "{input} while {phase}");
    of_peer
}

const SUBJECT: JobId = id('a', 1, 1);

/// Builds a worker in the given phase. The job under test has an expected prompt digest.
fn enter(phase: &str, sink: Sink) -> Bench {
    let mut bench = Bench::new(1, 4, 4);
    bench.start();
    match phase {
        "loading" => {}
        "failed" => {
            bench.engine(failed());
            bench.wait(500);
        }
        _ => drop(bench.engine(ready())),
    }
    if phase == "queued" {
        bench.job(id('b', 1, 1), stream(2));
        bench.began(id('b', 1, 1));
    }
    if matches!(phase, "queued" | "beginning" | "running" | "leaving") {
        bench.tell(subject_job(sink));
    }
    if matches!(phase, "running" | "leaving") {
        bench.began(SUBJECT);
    }
    if phase == "leaving" {
        bench.tell(Input::Drain);
    }
    bench
}

/// The network whose publisher attaches.
const NETWORK: NetworkId = NetworkId([1; 32]);

fn subject_job(sink: Sink) -> Input {
    let job = Job {
        expect: Some(Digest([7; 32])),
        ..job(SUBJECT)
    };
    Input::Job {
        network: None,
        sink,
        job: Box::new(job),
        limited: false,
    }
}

/// Returns a cell's outputs: those of the input, then those of any deadline it sets.
fn outputs(bench: &mut Bench, input: &str, sink: Sink) -> String {
    if input.ends_with("absent") {
        // Flush the periodic report first, so that it is not mistaken for the expected one.
        bench.wait(300);
    }
    let did = give(bench, input, sink);
    let mut said = words(&did, |word| word != "fact" || input == "observer down");
    if let Some((_, millis, of)) = LATER.iter().find(|(setter, ..)| *setter == input) {
        bench.wait(millis - 1);
        let next = words(&bench.wait(1), |word| of.contains(&word));
        if !next.is_empty() {
            said.push("later".to_owned());
            said.extend(next);
        }
    }
    match said.is_empty() {
        true => "-".to_owned(),
        false => said.join(" "),
    }
}

/// The first word of each line, filtered by `belongs`.
fn words(lines: &[String], belongs: impl Fn(&str) -> bool) -> Vec<String> {
    let words = lines.iter().filter_map(|line| line.split(' ').next());
    let kept = words.filter(|word| belongs(word));
    kept.map(str::to_owned).collect()
}

fn give(bench: &mut Bench, input: &str, sink: Sink) -> Vec<String> {
    let job = SUBJECT;
    match input {
        "job" => bench.job(id('c', 1, 1), stream(3)),
        "same job again" => bench.tell(subject_job(sink)),
        "newer try" => bench.job(id('a', 1, 2), sink),
        "sink full" => bench.tell(full(sink)),
        "sink ready" => bench.tell(has_room(sink)),
        "cancel" => bench.tell(Input::Cancel { sink, attempt: 1 }),
        "attach" => bench.tell(Input::Attach(NETWORK)),
        "drain" => bench.tell(Input::Drain),
        "ready" => bench.engine(ready()),
        "note" => {
            let text = Label::truncated("odd is not served");
            bench.engine(Event::Note { text })
        }
        "engine failed" => bench.engine(failed()),
        "began" => bench.began(job),
        "began otherwise" => bench.engine(began(job, Digest([8; 32]))),
        "reused" => bench.engine(Event::Reused { job, tokens: 1 }),
        "progress" => bench.engine(Event::Progress { job, tokens: 1 }),
        "preview" => bench.engine(Event::Preview {
            job,
            text: "{".into(),
        }),
        "usage" => bench.engine(Event::Usage {
            job,
            usage: messages::Usage::default(),
        }),
        "rejected" => {
            let why = unsupported();
            bench.engine(Event::Rejected { job, why })
        }
        "drew a token" => bench.drew(&[job]),
        "drew nothing yet" => bench.engine(drawn(job, Drawn::Later)),
        "drew the end" => bench.engine(drawn(job, Drawn::End(EndReason::Stop))),
        "could not draw" => bench.engine(drawn(job, Drawn::Failed(unsupported()))),
        "loading" => bench.engine(loading()),
        "network" => bench.engine(Event::Network(messages::NetworkId([9; 32]))),
        "waiting" => {
            let Event::Loading { models } = loading() else {
                unreachable!()
            };
            bench.engine(Event::Waiting(Some(models[0].clone().into())))
        }
        "engine beacon" => bench.engine(Event::Beacon { steps: 5 }),
        "stray answer" | "keeps" | "unloading" => bench.tell(about_caches(input)),
        "400 ms" => {
            bench.later(400);
            bench.wake()
        }
        "31 s" => {
            bench.later(31_000);
            bench.wake()
        }
        _ => give_signal(bench, input, sink),
    }
}

/// Builds a cache input that concerns an unrelated job or model.
fn about_caches(input: &str) -> Input {
    use messages::wire::cache::{Answer, Part, Question};
    let (device, token, part) = (DEVICE, messages::Token(1), Part::Close);
    let question = Question {
        device,
        token,
        part,
    };
    match input {
        "keeps" => Input::Engine(Event::Cache(messages::ports::cache::Event::Keeps(id(
            'z', 1, 1,
        )))),
        "unloading" => Input::Engine(Event::Unloading(messages::ModelId([0xee; 32]))),
        _ => Input::Answered(node('s'), question, Answer::Refused),
    }
}

fn give_signal(bench: &mut Bench, input: &str, sink: Sink) -> Vec<String> {
    let (engine, lost) = (Address::Engine(DEVICE), ReturnReason::NoActor);
    match input {
        "started" => bench.start(),
        "sink down" => bench.down(sink.address(), Exit::Normal),
        "engine down" => bench.down(engine, Exit::Killed),
        "router down" => bench.down(Address::Router, Exit::Killed),
        "observer down" => bench.down(Address::Observer, Exit::Killed),
        "engine absent" => bench.down(engine, Exit::NoActor),
        "router absent" => bench.down(Address::Router, Exit::NoActor),
        "observer absent" => bench.down(Address::Observer, Exit::NoActor),
        "another down" => {
            let engine = Address::Engine(DeviceId(9));
            let others = [engine, Address::Publisher(NETWORK), Address::Gateway];
            others.map(|who| bench.down(who, Exit::Killed)).concat()
        }
        "publisher busy" => publisher_returns(bench, ReturnReason::Busy),
        "publisher lost" => publisher_returns(bench, lost),
        "reply lost" => bench.returned(beacon(sink), lost),
        "another returned" => {
            let end = Message::Engine(DEVICE, Command::End(SUBJECT));
            let did = bench.returned(end, ReturnReason::Busy);
            let attach = Message::Engine(DEVICE, Command::Attach);
            [did, bench.returned(attach, lost)].concat()
        }
        _ => bench.returned(unsent(input, sink), ReturnReason::Busy),
    }
}

/// Builds the message that bounces off a full mailbox.
fn unsent(input: &str, sink: Sink) -> Message {
    let (network, peer) = (NETWORK, node('p'));
    let to_engine = |command| Message::Engine(DEVICE, command);
    match input {
        "reply busy" => beacon(sink),
        "begin returned" => to_engine(Command::Begin(Box::new(job(SUBJECT)))),
        "step returned" => to_engine(Command::Step(vec![])),
        "attach returned" => to_engine(Command::Attach),
        "router returned" => Message::Router(router::Input::PeerGone {
            network,
            peer,
            is_final: false,
        }),
        "observer returned" => {
            let device = observer::FactKey::Device(DEVICE);
            Message::Observer(observer::Input::Forget(device))
        }
        other => panic!("no such input: {other}"),
    }
}

/// A non-final reply.
fn beacon(sink: Sink) -> Message {
    let (attempt, steps) = (1, 0);
    sink.reply(JobReply::Beacon(Beacon { attempt, steps }))
}

/// Attaches a publisher and bounces a report from it. A lost publisher must be removed.
fn publisher_returns(bench: &mut Bench, why: ReturnReason) -> Vec<String> {
    bench.tell(Input::Attach(NETWORK));
    let (device, load) = (DEVICE, bench.on.actor.load());
    let load = catalog_publisher::Input::Load { device, load };
    let did = bench.returned(Message::Publisher(NETWORK, load), why);
    let is_known = bench.on.actor.report.networks.contains(&NETWORK);
    assert_eq!(is_known, why == ReturnReason::Busy);
    did
}
