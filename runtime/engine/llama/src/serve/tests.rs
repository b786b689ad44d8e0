//! Tests which work the engine loop performs and which it skips.

use super::*;
use crate::forge::Forge;
use crate::forge::Home;
use crate::llama::Weights;
use messages::wire::cache::Source;
use messages::{DeviceId, Digest, ModelId, NodeId, Text, Token};
use models::config::{Allocation, Rooms, Run};
use models::ipc::pipes::Pipes;
use models::ipc::protocol::{ModelSetup, Saved, Setup, decode, receive};
use models::plan::Speculation;
use std::path::Path;
use std::sync::mpsc::{channel, sync_channel};

#[path = "../../tests/it/world.rs"]
#[expect(dead_code, reason = "shared with the tests of the whole engine")]
mod world;

/// A job whose prompt spans many chunks.
pub(crate) fn job(model: ModelId, n: u64) -> Job {
    let text = "all work and no play ".repeat(20);
    world::job(n, model, Prompt::Raw(Text::from(text)))
}

/// Loads a model with a batch size of `chunk`.
pub(crate) fn load(setup: &ModelSetup, chunk: u32) -> Model {
    let all = Setup {
        chunk,
        ..Setup::default()
    };
    let (pipes, _parent) = Pipes::pair().unwrap();
    let weights = Weights::read(setup, &all, &Arc::new(Heartbeat::new(pipes.output)));
    Model::new(weights.unwrap(), setup, &all, &Arc::new(Chat::within())).unwrap()
}

/// Exports a model's only conversation in its on-disk form.
pub(crate) fn exported(model: &mut Model) -> (Saved, bytes::Bytes) {
    let (mut saved, mut state) = (None, Vec::new());
    model.sequences.swap.room = u64::MAX;
    model.export(|frame| {
        if let FromChild::State(part) = frame {
            state.extend(part);
        } else if let FromChild::Saved(it) = frame {
            saved = Some(it);
        }
    });
    (saved.unwrap(), state.into())
}

/// An engine with a loaded model, and the parent's pipes.
fn engine(setup: &ModelSetup, chunk: u32) -> (Engine, Pipes) {
    let (pipes, parent) = Pipes::pair().unwrap();
    let heartbeat = Arc::new(Heartbeat::new(pipes.output));
    let served = Served::Model(Box::new(load(setup, chunk)));
    let engine = Engine::new(served, &heartbeat, Arc::new(Chat::within()), channel().0);
    (engine, parent)
}

/// Runs these commands to completion and returns the number of steps taken.
fn work(setup: &ModelSetup, all: impl IntoIterator<Item = Command>) -> u64 {
    let (mut engine, _parent) = engine(setup, 16);
    let (sender, commands) = sync_channel(1_024);
    for command in all {
        let frame = ToChild::Command(command);
        sender.send(Input::Frame(frame)).unwrap();
    }
    drop(sender);
    let before = engine.heartbeat.steps();
    engine.run(&commands);
    engine.heartbeat.steps() - before
}

fn begin(setup: &ModelSetup, n: u64) -> Command {
    Command::Begin(Box::new(job(setup.id, n)))
}

/// The setup that a parent would send for this model file.
pub(crate) fn model(path: &Path) -> ModelSetup {
    ModelSetup {
        id: ModelId([0; 32]),
        parts: vec![path.to_str().unwrap().to_owned()],
        rooms: Rooms::only(Allocation {
            context: 2_048,
            cells: 2_048,
            speculates: true,
            ..Allocation::default()
        }),
        template: None,
        run: Run {
            threads: 1,
            slots: 4,
            exact: false,
            gpu_layers: None,
            context_max: 2_048,
            keeps_context: false,
        },
        spare: 0,
        state_cache: 1 << 24,
        purpose: models::ipc::protocol::Purpose::Generate,
        heads: models::gguf::Heads::default(),
        speculation: Speculation::Always,
        snapshots: 0,
        draft: None,
        stage: None,
        hears: false,
        projector: None,
        speakers: None,
    }
}

/// The setup that a parent would send for the built-in model.
fn builtin(home: &str) -> ModelSetup {
    let home = std::env::temp_dir().join(format!("{home}-{}", std::process::id()));
    let file = models::files::resolve("builtin", &home).unwrap();
    ModelSetup {
        id: file.id(),
        template: file.header.chat_template.clone(),
        ..model(&file.path)
    }
}

#[test]
fn jobs_cancelled_before_prefill_cost_nothing() {
    let setup = builtin("engine-given-up");
    let work_behind = |given_up: u64| {
        let ended = |n| Command::End(job(setup.id, n).id);
        let cancelled = (0..given_up).flat_map(|n| [begin(&setup, n), ended(n)]);
        let last = [begin(&setup, given_up), Command::Step(vec![])];
        work(&setup, cancelled.chain(last))
    };
    let alone = work_behind(0);
    assert!(alone > 0);
    assert_eq!(work_behind(100), alone);
}

#[test]
fn prefills_shared_prefix_once_per_tenant() {
    let home = Home::new("twins");
    let file = home.0.join("sliding.gguf");
    let mut forge = Forge::tiny(3);
    forge.slide();
    std::fs::write(&file, forge.bytes()).unwrap();
    let models = [builtin("engine-twins"), model(&file)];
    for (model, own_end) in models.iter().flat_map(|model| [(model, 0), (model, 20)]) {
        let read = |count: u8, tenants: u8| {
            let begin = |n: u8| {
                let mut job = job(model.id, n.into());
                let end = n.to_string().repeat(own_end);
                let text = "all work and no play ".repeat(20) + &end;
                job.prompt = Prompt::Raw(Text::from(text));
                job.tenant = Digest([n % tenants; 32]);
                Command::Begin(Box::new(job))
            };
            work(model, (0..count).map(begin))
        };
        let [one, three, foreign] = [read(1, 1), read(3, 1), read(3, 3)];
        let what = format!("{:?}, {own_end}: {one} computations for one", model.parts);
        assert!(three < one + one / 2, "{what}, {three} for three");
        assert!(foreign > 2 * one, "{what}, {foreign} for three tenants");
    }
}

/// A model that cycles through these letters forever.
fn round(letters: &[u8]) -> Vec<u8> {
    const ROW: usize = 64;
    let mut forge = Forge::tiny(3);
    let embedding = forge.tensors[0].data.clone();
    let halves = forge.tensors[1..].iter_mut().filter(|it| it.kind == 1);
    halves.for_each(|tensor| tensor.data.fill(0));
    let output = &mut forge.tensors[1];
    assert_eq!(output.name, "output.weight");
    for (letter, next) in letters.iter().zip(letters.iter().cycle().skip(1)) {
        let (letter, next) = (usize::from(*letter) * ROW, usize::from(*next) * ROW);
        output.data[next..next + ROW].copy_from_slice(&embedding[letter..letter + ROW]);
    }
    forge.bytes()
}

#[test]
fn repetitive_answer_needs_fewer_batches_than_tokens() {
    let home = Home::new("round");
    let file = home.0.join("round.gguf");
    std::fs::write(&file, round(b"abcdefgh")).unwrap();
    let setup = model(&file);
    let (mut engine, _parent) = engine(&setup, 16);
    let mut job = job(setup.id, 1);
    job.prompt = Prompt::Raw(Text::from("h"));
    job.max_tokens = Some(160);
    engine.begin(Box::new(job.clone())).unwrap();
    let before = engine.heartbeat.steps();
    let mut text = Vec::new();
    while engine.jobs[&job.id].over.is_none() {
        engine.compute();
        let running = engine.jobs.get_mut(&job.id).unwrap();
        for drawn in running.drawn.drain(..) {
            let Drawn::Token(piece) = drawn else {
                panic!("{drawn:?}")
            };
            text.extend_from_slice(&piece.bytes);
        }
    }
    assert_eq!(String::from_utf8(text).unwrap(), "abcdefgh".repeat(20));
    let computed = engine.heartbeat.steps() - before;
    assert!(computed < 60, "{computed} computations for 160 tokens");
}

#[test]
fn reuses_cached_prompt_within_tenant() {
    let setup = builtin("engine-cache");
    let (mut engine, _parent) = engine(&setup, 16);
    let mut read = |n: u64, tenant: Digest| {
        let mut job = job(setup.id, n);
        (job.max_tokens, job.tenant) = (Some(1), tenant);
        engine.begin(Box::new(job.clone())).unwrap();
        let before = engine.heartbeat.steps();
        while engine.jobs[&job.id].over.is_none() {
            engine.compute();
        }
        engine.end(job.id);
        engine.heartbeat.steps() - before
    };
    let (me, other) = (Digest([1; 32]), Digest([2; 32]));
    let first = read(1, me);
    assert!(first > 5, "{first} computations");
    assert_eq!(read(2, me), 1);
    assert_eq!(read(3, other), first, "tenants share nothing");
    assert_eq!(read(4, me), 1);
}

#[test]
fn prefills_in_short_turns_on_shared_device() {
    let setup = builtin("engine-beside");
    let (mut engine, _parent) = engine(&setup, 512);
    let job = job(setup.id, 1);
    engine.on_frame(ToChild::Shares(true));
    engine.begin(Box::new(job.clone())).unwrap();
    engine.take_turn();
    assert_eq!((engine.turn, engine.jobs[&job.id].read), (Turn::Asked, 0));
    engine.on_frame(ToChild::Turn);
    engine.take_turn();
    let first = engine.jobs[&job.id].read;
    assert!(
        (1..=30).contains(&first),
        "{first} tokens at a pace of 5 ms each"
    );
    assert_eq!(engine.turn, Turn::Unasked);
}

#[test]
fn recomputes_state_truncated_on_disk() {
    let setup = builtin("engine-disk");
    let job = job(setup.id, 1);
    let (mut first, _parent) = engine(&setup, 512);
    first.begin(Box::new(job.clone())).unwrap();
    while first.jobs[&job.id].drawn.is_empty() {
        first.compute();
    }
    first.end(job.id);
    let Served::Model(model) = &mut first.served else {
        panic!("no model")
    };
    let (saved, state) = exported(model);
    for missing in [0, 1] {
        let (mut next, _parent) = engine(&setup, 16);
        next.on_frame(ToChild::OnDisk(saved.clone()));
        next.begin(Box::new(job.clone())).unwrap();
        next.compute();
        assert!(next.idle && next.jobs[&job.id].awaits == Some(saved.key()));
        for part in [state.slice(missing..), bytes::Bytes::new()] {
            next.on_frame(ToChild::State(part));
        }
        next.compute();
        let running = &next.jobs[&job.id];
        assert_eq!(
            (running.read > 0, running.read >= running.prompt),
            (true, missing == 0)
        );
    }
}

/// Whether the engine has offered to share a prefill since the last call.
fn has_offered_sharing(engine: &Engine, parent: &mut Pipes) -> bool {
    engine.heartbeat.send(&FromChild::Exported);
    let mut has_offered = false;
    loop {
        let frame = receive(&mut parent.input, usize::MAX).unwrap().unwrap();
        let frame: FromChild = decode(&frame).unwrap();
        if matches!(frame, FromChild::Exported) {
            return has_offered;
        }
        has_offered |= matches!(
            frame,
            FromChild::Event(Event::Cache(cache::Event::Shares(..)))
        );
    }
}

#[test]
fn offers_sharing_only_after_an_expected_copy_has_ended() {
    let home = Home::new("engine-shares");
    let file = home.0.join("tiny.gguf");
    std::fs::write(&file, Forge::tiny(3).bytes()).unwrap();
    let setup = model(&file);
    let endings: [fn(&mut Engine, JobId); 2] =
        [Engine::discard, |it, job| it.import(job, Vec::new())];
    for end_copy in endings {
        let (mut engine, mut parent) = engine(&setup, 16);
        let mut job = job(setup.id, 1);
        job.prompt = Prompt::Raw(Text::from("all work and no play ".repeat(40)));
        job.options.transfer.source = Some(Source {
            node: NodeId([1; 32]),
            device: DeviceId(0),
            token: Token(1),
        });
        engine.begin(Box::new(job.clone())).unwrap();
        assert!(!has_offered_sharing(&engine, &mut parent));
        end_copy(&mut engine, job.id);
        assert!(has_offered_sharing(&engine, &mut parent));
        // Each fetched batch also starts with a discard.
        engine.discard(job.id);
        assert!(!has_offered_sharing(&engine, &mut parent));
    }
}
