//! Like the real server, the simulated one never completes a response that has a gap.

use super::*;

const REQUEST: RequestId = RequestId { boot: 1, n: 1 };

/// Applies the commands. Returns the client's response and the number of `ClientGone` messages.
fn after(commands: impl IntoIterator<Item = Command>) -> (Answer, usize) {
    let mut gateway = Gateway::default();
    gateway.answers.insert(REQUEST, Answer::asked(0));
    let mut out = DriverOut::default();
    for command in commands {
        gateway.command(0, command, &mut out);
    }
    let gone = Effect::Tell(Message::Proxy(REQUEST, Input::ClientGone));
    let told = out.effects.iter().filter(|(_, effect)| *effect == gone);
    (gateway.answers.remove(&REQUEST).unwrap(), told.count())
}

fn delta(offset: u64, text: &str) -> Command {
    Command::Delta {
        request: REQUEST,
        offset,
        text: text.into(),
    }
}

fn finished(total: u64) -> Command {
    Command::Finished {
        request: REQUEST,
        reason: EndReason::Stop,
        usage: Usage::default(),
        total,
        resumption: Resumption::default(),
        stop: None,
    }
}

#[test]
fn skips_duplicate_deltas() {
    let deltas = [
        delta(0, "one"),
        delta(0, "one"),
        delta(3, "two"),
        delta(3, "tw"),
    ];
    let (answer, told) = after(deltas.into_iter().chain([finished(6)]));
    assert!(matches!(answer.state, State::Finished { .. }));
    assert_eq!((&*answer.text, answer.ends, told), ("onetwo", 1, 0));
}

#[test]
fn gap_aborts_response_with_single_error() {
    let gap = vec![
        delta(0, "one"),
        delta(4, "wo"),
        delta(3, "two"),
        finished(6),
    ];
    let cut = vec![delta(0, "one"), finished(6)];
    let torn = vec![delta(0, "one"), delta(2, "etwo"), finished(6)];
    for commands in [gap, cut, torn] {
        let (answer, told) = after(commands);
        assert_eq!(answer.state, State::Failed(Failure::Internal));
        assert_eq!((&*answer.text, answer.ends, told > 0), ("one", 1, true));
    }
}

#[test]
fn server_crash_ends_response_exactly_once() {
    let mut gateway = Gateway::default();
    gateway.answers.insert(REQUEST, Answer::asked(0));
    let mut gateway = gateway.renewed();
    let started = Command::Started {
        prompt_tokens: 1,
        request: REQUEST,
        served_by: NodeId([1; 32]),
        model: kernel::scripted::advert().into(),
    };
    gateway.command(0, started, &mut DriverOut::default());
    let answer = &gateway.answers[&REQUEST];
    assert_eq!((&answer.state, answer.ends), (&State::Broken, 1));
}

impl Gateway {
    /// Injects a bug for the checkers to catch: buffers `bytes` for a client.
    pub(crate) fn stuff(&mut self, bytes: usize) {
        let (reader, _) = self.readers.entry(REQUEST).or_default();
        reader.lane = "x".repeat(bytes);
    }
}
