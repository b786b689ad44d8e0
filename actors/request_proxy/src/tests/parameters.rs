//! Stop strings, the model's defaults, and providers that drop parameters.

use super::{Rig, choice, peer, seed};
use crate::text::Pipeline;
use messages::preset::{Parameter, Preset};
use messages::request_proxy::Seed;
use messages::router::Choice;
use messages::{ChatMessage, Label, List, Output, Prompt, Role};

fn chat(stop: &str) -> Seed {
    let (role, content) = (Role::User, "Hi".into());
    Seed {
        prompt: Prompt::Chat(List::truncated([ChatMessage { role, content }])),
        stops: List::truncated([Label::truncated(stop)]),
        ..seed()
    }
}

/// Checks the output for every chunk size.
#[track_caller]
fn check(seed: &Seed, answer: &str, expected: &str) {
    for length in 1..=answer.len() {
        let (mut pipeline, mut out) = (Pipeline::of(seed), String::new());
        if !(answer.as_bytes().chunks(length)).any(|it| pipeline.feed(it, &mut out)) {
            out += &pipeline.finish();
        }
        assert_eq!(out, expected, "{length}");
    }
}

#[test]
fn stop_strings_do_not_match_inside_reasoning() {
    let thought = "<think>Then END.</think>";
    check(
        &chat("END"),
        &format!("{thought}4 END more"),
        &format!("{thought}4 "),
    );
    check(
        &chat("\n"),
        "<think>\na\n</think>\n\n4\n5",
        "<think>\na\n</think>\n\n4",
    );
    check(&chat("END"), "4 <think> END", "4 <think> ");
    check(&chat("<th"), "<thing>", "");
    check(&chat("END"), "<th", "<th");
    check(&chat("</think>"), &format!("{thought}4"), thought);
    let text = Seed {
        prompt: seed().prompt,
        ..chat("END")
    };
    check(&text, thought, "<think>Then ");
}

#[test]
fn stop_string_truncates_tokens_with_logprobs() {
    let mut seed = chat("bc");
    seed.options.output = Output::Scores(0);
    // The tokens are "x", "ab" and "c", or "d".
    check(&seed, "eA==:-1\nYWI=:-2\nYw==:-3\n", "eA==:-1\nYQ==:-2\n");
    let whole = "eA==:-1\nYWI=:-2\nZA==:-3\n";
    check(&seed, whole, whole);
}

#[test]
fn resolves_defaults_once_for_all_providers() {
    let with = |via, temperature| {
        let mut preset = Preset {
            system: format!("At {temperature}").into(),
            ..Preset::default()
        };
        preset.of_file.set(Parameter::Temperature, temperature);
        preset.of_file.set(Parameter::TopP, 0.1);
        Ok(Choice {
            preset,
            ..choice(via)
        })
    };
    let mut seed = chat("never");
    seed.given.insert(Parameter::TopP);
    let mut rig = Rig::new(seed);
    rig.routed(with(peer(1), 0.5));
    rig.opened(1);
    rig.accept();
    rig.stream_tokens(0..3);
    rig.stream_ended();
    rig.routed(with(peer(2), 1.5));
    let [(_, first), (_, second)] = &rig.jobs[..] else {
        panic!("{:?}", rig.jobs)
    };
    let sampling = first.sampling;
    assert_eq!(
        (sampling.temperature_e6, sampling.top_p_e6),
        (500_000, 1_000_000)
    );
    assert_eq!(*first.prompt.texts()[0], "At 0.5".into());
    assert_eq!((second.sampling, &second.prompt), (sampling, &first.prompt));
}

#[test]
fn upstream_server_is_told_all_tools_and_the_client_what_it_may_ignore() {
    for is_upstream in [false, true] {
        let (role, content) = (Role::System, messages::tools::TOOLS_CLOSE.into());
        let mut seed = seed();
        seed.prompt = Prompt::Chat(List::truncated([ChatMessage { role, content }]));
        seed.options.controls.deferred_tools = "lamp\n".into();
        seed.options.controls.reasoning_budget = Some(9);
        let (mut rig, mut chosen) = (Rig::new(seed), choice(peer(1)));
        assert!(rig.query.as_ref().unwrap().has_controls);
        chosen.advert.compute.resumable = !is_upstream;
        rig.routed(Ok(chosen));
        rig.opened(1);
        rig.accept();
        assert_eq!(
            rig.job().prompt.texts()[0].0.starts_with(b"lamp"),
            is_upstream
        );
        assert_eq!(
            rig.ignored,
            Vec::from_iter(is_upstream.then_some("budget_tokens"))
        );
    }
}

#[test]
fn preset_stop_strings_disable_previews() {
    let preset = Preset {
        stops: chat("END").stops,
        ..Preset::default()
    };
    let mut rig = Rig::new(seed());
    rig.routed(Ok(Choice {
        preset,
        ..choice(peer(1))
    }));
    rig.opened(1);
    rig.accept();
    rig.stream_tokens(0..2);
    rig.preview(0, "abc");
    assert_eq!(rig.interims, []);
}
