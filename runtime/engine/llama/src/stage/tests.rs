//! Compares a three-stage split with the whole model, using random weights for each supported
//! architecture.

use super::pictures::{self, Target};
use crate::forge::Home;
use crate::heartbeat::Heartbeat;
use crate::helper::Helper;
use crate::llama::{BatchToken, Llama, Weights};
use crate::serve::tests::model;
use messages::List;
use messages::splitter::{Computed, Pass};
use messages::wire::stage::{Call, Change, Reply, Span, Token};
use models::gguf::{ARCHITECTURES, Layout, View};
use models::ipc::protocol::{ModelSetup, Setup, StageSetup};
use platform::Locked;
use split::Chain;
use std::collections::VecDeque;
use std::fs::File;
use std::sync::{Arc, Mutex};

pub(crate) mod made_up;

/// Two helpers that run synchronously, one after the other.
#[derive(Default)]
struct Stages {
    helpers: Vec<Helper>,
    replies: VecDeque<Computed>,
    /// The number of tokens replayed to them.
    replayed: usize,
}

struct Shared(Arc<Mutex<Stages>>);

impl Chain for Shared {
    fn send(&mut self, mut pass: Pass) {
        let (stages, is_replay) = (&mut *self.0.locked(), pass.call.is_replay);
        stages.replayed += pass.count() * usize::from(is_replay);
        let mut end = Reply::Done;
        for (helper, is_last) in stages.helpers.iter_mut().zip([false, true]) {
            pass.call.is_replay = is_replay && is_last;
            let (rows, reply) = helper.call(&pass).unwrap();
            pass.rows = rows;
            if reply != Reply::Done {
                (pass.call.tokens, pass.picture, end) = (List::new(), None, reply);
            }
        }
        stages.replies.push_back(Computed {
            rows: pass.rows,
            end,
        });
    }

    fn receive(&mut self) -> Computed {
        self.0.locked().replies.pop_front().unwrap()
    }
}

/// The same model, both whole and split into three stages.
struct Both {
    whole: Llama,
    owner: Llama,
    stages: Arc<Mutex<Stages>>,
    new_helper: Box<dyn Fn(usize) -> Helper>,
    _home: Home,
}

/// The allowed logit difference, relative to their range, when a helper batches tokens differently
/// from the whole model.
const TOLERANCE: f32 = 0.01;
const TODAYS: [&str; 4] = ["qwen35", "qwen35moe", "gemma4", "deepseek2"];

impl Both {
    fn of(architecture: &str, exact: bool) -> Self {
        Self::with(architecture, exact, &[])
    }

    fn with(architecture: &str, exact: bool, keys: &[(&str, u32)]) -> Self {
        let home = Home::new(&format!("stage-{architecture}-{exact}"));
        let path = home.0.join("model.gguf");
        made_up::generate(architecture, keys, &path);
        let layout = Layout::read(&mut [File::open(&path).unwrap()]).unwrap();
        let cut = layout.costs().period.max(4);
        let (output, input) = std::io::pipe().unwrap();
        std::thread::spawn(move || std::io::copy(&mut &output, &mut std::io::sink()));
        let heartbeat = Arc::new(Heartbeat::new(input));
        let all = Setup {
            chunk: 512,
            ..Setup::default()
        };
        let mut whole = model(&path);
        (whole.run.slots, whole.run.exact, whole.state_cache) = (3, exact, 1 << 20);
        let room = &mut whole.rooms.all[0];
        (room.context, room.cells, room.speculates) = (512, 512, !exact);
        whole.snapshots = 3 * u32::from(architecture.starts_with("qwen35"));
        let staged = |view: View, table| ModelSetup {
            stage: Some(StageSetup {
                view,
                table,
                helpers: 2,
            }),
            ..whole.clone()
        };
        let parts = [0, cut].map(|first| {
            let view = layout.stage(Span { first, layers: cut }).unwrap();
            let stage = Layout::read(&mut [view.open(&[&path]).unwrap()]).unwrap();
            let table = stage.table(view.len()).unwrap();
            let own = &layout.costs().layers[first as usize..][..cut as usize];
            assert_eq!(stage.costs().layers, own, "{architecture}");
            (staged(view.clone(), Some(table)), view, table)
        });
        let (beat, settings) = (Arc::clone(&heartbeat), all.clone());
        let new_helper = move |at: usize| {
            let (setup, view, table) = &parts[at];
            Helper::load(setup, &settings, (view, *table), &beat).unwrap()
        };
        let stages = Arc::new(Mutex::new(Stages::default()));
        stages.locked().helpers = vec![new_helper(0), new_helper(1)];
        let last = staged(layout.last(2 * cut), None);
        let weights = Weights::read(&last, &all, &heartbeat).unwrap();
        let weights = weights.helped_by(Box::new(Shared(Arc::clone(&stages))), 2);
        Self {
            owner: Llama::new(weights, &last).unwrap(),
            whole: Llama::new(Weights::read(&whole, &all, &heartbeat).unwrap(), &whole).unwrap(),
            stages,
            new_helper: Box::new(new_helper),
            _home: home,
        }
    }

    fn replace(&self, helper: usize) {
        self.stages.locked().helpers[helper] = (self.new_helper)(helper);
    }

    fn replayed(&self) -> usize {
        self.stages.locked().replayed
    }

    /// A batch that extends each `(slot, count)` sequence by `count` tokens.
    fn places(&self, parts: &[(usize, usize)]) -> Vec<BatchToken> {
        let mut places = Vec::new();
        for (slot, count) in parts.iter().copied() {
            let from = self.whole.length(slot);
            places.extend((from..from + count).map(|position| BatchToken {
                token: i32::try_from((position * 7 + slot) % 64).unwrap(),
                slot,
                position,
                wanted: position + 1 == from + count,
            }));
        }
        places
    }

    /// The largest difference between the two models' logits, relative to their range.
    fn difference(&mut self, places: &[BatchToken]) -> f32 {
        self.whole.decode(places).unwrap();
        self.owner.decode(places).unwrap();
        let rows = (0..places.len()).filter(|row| places[*row].wanted);
        let differences = rows.map(|row| {
            let (whole, split) = (self.whole.logits(row), self.owner.logits(row));
            assert!(whole[0].is_normal() && whole[0] != whole[1] && split[0].is_normal());
            let most = whole
                .iter()
                .zip(split)
                .map(|(one, other)| (one - other).abs());
            let [low, high] = [f32::min, f32::max].map(|of| whole.iter().copied().fold(0.0, of));
            most.fold(0.0, f32::max) / (high - low)
        });
        differences.fold(0.0, f32::max)
    }

    /// Evaluates more tokens. Returns whether both models produced identical logits.
    fn agree_on(&mut self, parts: &[(usize, usize)]) -> bool {
        self.difference(&self.places(parts)) == 0.0
    }

    fn nearly_agree_on(&mut self, parts: &[(usize, usize)]) -> bool {
        self.difference(&self.places(parts)) < TOLERANCE
    }

    fn each(&mut self, change: impl Fn(&mut Llama) -> usize) {
        assert_eq!(change(&mut self.whole), change(&mut self.owner));
    }
}

#[test]
fn split_logits_match_whole_model_in_each_architecture() {
    for architecture in ARCHITECTURES.map(|it| it.name) {
        let mut both = Both::of(architecture, false);
        assert!(both.agree_on(&[(0, 40), (1, 23)]), "{architecture}");
        for _ in 0..4 {
            assert!(both.agree_on(&[(0, 1), (1, 1), (2, 3)]), "{architecture}");
        }
        assert!(both.agree_on(&[(2, 9), (0, 1), (1, 30)]), "{architecture}");
    }
}

#[test]
fn current_models_restore_cache_and_survive_helper_loss() {
    for architecture in TODAYS {
        let mut both = Both::of(architecture, false);
        assert!(both.agree_on(&[(0, 40), (1, 9)]), "{architecture}");
        both.each(|llama| {
            let state = llama.save(0).unwrap();
            llama.keep(0, 0);
            llama.restore(2, &state, 40)
        });
        assert!(both.agree_on(&[(2, 4)]), "{architecture}");
        assert!(both.agree_on(&[(2, 1), (1, 1)]), "{architecture}");
        assert_eq!(
            (both.whole.length(2), both.replayed()),
            (45, 0),
            "{architecture}"
        );
        for helper in [1, 0] {
            both.replace(helper);
            assert!(both.nearly_agree_on(&[(1, 1), (2, 1)]), "{architecture}");
            assert!(both.nearly_agree_on(&[(0, 3), (2, 1)]), "{architecture}");
        }
        assert_eq!(both.replayed(), 10 + 45 + 11 + 47 + 3, "{architecture}");
    }
}

#[test]
fn rolls_back_rejected_drafts_in_every_stage() {
    for architecture in TODAYS {
        let mut both = Both::of(architecture, false);
        assert!(both.agree_on(&[(0, 20), (1, 20)]));
        for wrong in [1, 3, 2] {
            assert!(both.agree_on(&[(0, 4), (1, 2)]), "{architecture}");
            both.each(|llama| llama.roll_back(0, llama.length(0) - wrong));
        }
        assert!(both.agree_on(&[(0, 1), (1, 1)]), "{architecture}");
        assert_eq!(
            (both.whole.length(0), both.replayed()),
            (27, 0),
            "{architecture}"
        );
    }
}

#[test]
fn owner_rebatches_rows_computed_ahead() {
    for architecture in TODAYS {
        let mut both = Both::of(architecture, false);
        for piece in both.places(&[(0, 90)]).chunks(30) {
            assert!(both.owner.partner.as_mut().unwrap().send_ahead(piece));
        }
        assert!(both.nearly_agree_on(&[(0, 45), (1, 2)]), "{architecture}");
        assert!(
            both.nearly_agree_on(&[(0, 20)]) && both.replayed() == 0,
            "{architecture}"
        );
        // A different token from the one sent ahead.
        let mut other = both.places(&[(0, 1)]);
        other[0].token ^= 1;
        assert!(both.difference(&other) < TOLERANCE, "{architecture}");
    }
}

#[test]
fn image_passes_all_stages_and_replays_to_new_helper() {
    // Qwen's rows share positions, and Gemma's use non-causal attention.
    for (architecture, batch, end) in [("qwen35", 10, 11), ("gemma4", 24, 29), ("llama", 10, 29)] {
        let mut both = Both::of(architecture, true);
        assert!(both.agree_on(&[(1, 5)]));
        let place = |at: u32| match architecture {
            "qwen35" => [5, 5 + at / 6, 5 + at % 6, 0],
            _ => [5 + at; 4],
        };
        let rows = (0..24 * 64).flat_map(|at: u16| (f32::from(at % 37) / 9.0 - 2.0).to_le_bytes());
        let target = Target {
            slot: 1,
            position: 5,
            row_bytes: 256,
            batch,
        };
        let (rows, places) = (Vec::from_iter(rows), Vec::from_iter((0..24).map(place)));
        let batches = pictures::batches(&rows, &places, (end, architecture != "gemma4"), target);
        for llama in [&mut both.whole, &mut both.owner] {
            pictures::read(llama, 1, &batches).unwrap();
        }
        let (token, slot, position, wanted) = (7, 1, end as usize, true);
        let behind = [BatchToken {
            token,
            slot,
            position,
            wanted,
        }];
        assert!(
            both.difference(&behind) == 0.0 && both.replayed() == 0,
            "{architecture}"
        );
        both.replace(1);
        assert!(both.agree_on(&[(1, 1)]), "{architecture}");
        assert_eq!(both.replayed(), 5 + 24 + 1);
    }
}

#[test]
fn omits_mtp_layers_and_preserves_deepseek_lite() {
    let cases: [(&str, &[_], usize); 3] = [
        (
            "qwen35",
            &[("block_count", 17), ("nextn_predict_layers", 1)],
            16,
        ),
        ("deepseek2", &[("nextn_predict_layers", 1)], 17),
        ("deepseek2", &[("block_count", 27)], 27),
    ];
    for (architecture, keys, layers) in cases {
        let mut both = Both::with(architecture, false, keys);
        assert!(both.agree_on(&[(0, 9), (1, 3)]), "{keys:?}");
        assert_eq!(both.owner.model.n_layer() as usize, layers - 8);
    }
}

#[test]
fn rejects_gemma_with_cross_layer_dependencies() {
    let (home, cases) = (
        Home::new("stage-refused"),
        [
            ("attention.shared_kv_layers", "share their caches"),
            ("embedding_length_per_layer_input", "embeddings of its own"),
        ],
    );
    for (key, reason) in cases {
        let path = home.0.join(key);
        made_up::generate("gemma4", &[(key, 6)], &path);
        let why = Layout::read(&mut [File::open(&path).unwrap()]).unwrap_err();
        assert!(why.to_string().contains(reason), "{why}");
    }
}

#[test]
fn helpers_mirror_cache_operations_without_replay() {
    let mut both = Both::of("llama", false);
    assert!(both.agree_on(&[(0, 40)]));
    both.each(|llama| llama.keep(0, 35));
    both.each(|llama| llama.copy(0, 1, 20));
    assert!(both.agree_on(&[(0, 2), (1, 5)]));
    both.each(|llama| {
        let state = llama.save(1).unwrap();
        llama.keep(1, 0);
        llama.restore(2, &state, 22)
    });
    assert!(both.agree_on(&[(1, 4), (2, 1)]));
    assert_eq!((both.whole.length(2), both.replayed()), (23, 0));
}

#[test]
fn replacing_helpers_preserves_exact_logits() {
    for architecture in ["smollm3", "gpt-oss", "qwen35"] {
        let mut both = Both::of(architecture, true);
        assert!(both.agree_on(&[(1, 128)]) && both.agree_on(&[(1, 9)]));
        for token in 0..10 {
            both.replace(token % 2);
            assert!(both.agree_on(&[(1, 1)]), "{architecture}");
        }
        assert_eq!(both.replayed(), (137..147).sum::<usize>());
    }
}

#[test]
fn helper_validates_calls_from_owner() {
    let both = Both::of("qwen3", true);
    let call = |change: Option<Change>, (id, slot, position)| {
        let ends_batch = true;
        let call = Call {
            changes: List::truncated(change),
            tokens: List::truncated([Token {
                id,
                slot,
                position,
                ends_batch,
            }]),
            is_replay: false,
        };
        both.stages.locked().helpers[0]
            .call(&call.into())
            .map(|(_, reply)| reply)
    };
    let behind = Ok(Reply::Behind(List::truncated([0; 3])));
    assert_eq!(call(None, (1, 0, u32::MAX)), behind);
    assert!(call(None, (64, 0, 0)).unwrap_err().contains("vocabulary"));
    assert!(call(None, (1, 3, 0)).unwrap_err().contains("sequence"));
    let (from, slot, count, key) = (1, 0, u32::MAX, 9);
    assert!(call(Some(Change::Copy { from, slot, count }), (1, 0, 0)).is_err());
    assert!(call(Some(Change::Save { slot: 3, key }), (1, 0, 0)).is_err());
    assert_eq!(
        call(Some(Change::Keep { slot, count }), (1, 0, 0)),
        Ok(Reply::Done)
    );
    assert_eq!(
        call(Some(Change::Restore { slot, key, count }), (1, 0, 1)),
        behind
    );
}

#[test]
fn rejects_malformed_input_rows() {
    let both = Both::of("qwen3", false);
    let (id, slot, position, ends_batch) = (1, 0, 0, true);
    let call = Call {
        tokens: List::truncated([Token {
            id,
            slot,
            position,
            ends_batch,
        }]),
        ..Call::default()
    };
    for (rows, is_taken) in [
        (vec![], false),
        (vec![0; 255], false),
        (vec![0xFF; 256], false),
        (vec![0; 256], true),
    ] {
        let pass = Pass {
            rows: rows.into(),
            ..call.clone().into()
        };
        assert_eq!(
            both.stages.locked().helpers[1].call(&pass).is_ok(),
            is_taken
        );
    }
}
