//! The built-in model over several nodes: helpers compute its first layers.

use super::builtin::{COUNT, chat, children, counted};
use crate::{
    CHAT, Folder, Node, Stream, json_of, out, post, refused_with, request_with, signal, stream,
    stream_with, ticket, until,
};
use messages::Address;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

pub(super) const BUILTIN: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../runtime/engine/models/model/builtin.gguf"
);

/// A computer of this name in the network of `host`.
pub(super) fn member(name: &str, host: &Node, more: &[&str]) -> Node {
    let home = Folder::new();
    out(&home, &["config", "set", "name", name]);
    // Other tests need the cores too.
    let usual = ["--threads", "1", "--join", &ticket(host)];
    Node::serve(&home, &[&usual[..], more].concat())
}

pub(super) fn helper(name: &str, host: &Node) -> Node {
    let node = member(name, host, &[]);
    out(&node, &["lend-memory", "1GiB"]);
    node
}

fn owner(host: &Node, more: &[&str]) -> Node {
    owner_with("BEN", host, more)
}

fn owner_with(names: &str, host: &Node, more: &[&str]) -> Node {
    let split = ["--model", "builtin", "--with", names];
    member("anna", host, &[&split[..], more].concat())
}

#[track_caller]
pub(super) fn says(node: &Node, text: &str) {
    until(text, || out(node, &["status"]).contains(text));
}

pub(super) fn counting(client: &Node) -> Stream {
    client.wait_for_model("builtin", true);
    let mut answer = stream(&client.api, CHAT, &chat(COUNT, true));
    assert!(answer.read_deltas(2), "{:?}", answer.errors);
    answer
}

#[track_caller]
pub(super) fn is_whole(mut answer: Stream) {
    answer.read_all();
    assert_eq!((answer.errors, answer.text), (Vec::new(), counted()));
}

pub(super) fn stages(node: &Node) -> usize {
    fs::read_dir(node.home.path().join("stages")).map_or(0, Iterator::count)
}

#[test]
fn an_answer_goes_on_with_a_third_computer_when_its_helper_is_killed_or_frozen() {
    let client = Node::serve(&Folder::new(), &[]);
    let mut ben = helper("ben", &client);
    let anna = owner_with("ben,carla", &client, &[]);
    says(&anna, "layers on ben");
    assert!(anna.home.log().contains("tokens/s, with "), "the plan");
    assert_eq!(stages(&ben), 1);
    refused_with(
        &anna,
        &["together", "builtin", "--with", "ben"],
        "already split",
    );
    let carla = helper("carla", &client);
    anna.wait_for_peers(3);

    let answer = counting(&client);
    ben.kill();
    is_whole(answer);
    says(&anna, "layers on carla");

    let _ben = Node::serve(&ben.home, &["--threads", "1"]);
    let answer = counting(&client);
    carla.signal("STOP");
    is_whole(answer);
    says(&anna, "layers on ben");
}

#[test]
fn a_member_that_was_not_named_never_helps() {
    let client = Node::serve(&Folder::new(), &[]);
    let mut ben = helper("ben", &client);
    let carla = helper("carla", &client);
    let anna = owner(&client, &[]);
    says(&anna, "layers on ben");
    anna.wait_for_peers(3);
    let mut answer = counting(&client);
    ben.kill();
    answer.read_all();
    assert_eq!(answer.errors.len(), 1, "{}", answer.text);
    assert_eq!((stages(&carla), children(&carla).len()), (0, 0));
}

#[test]
fn an_ended_answer_goes_to_no_new_helper() {
    let client = Node::serve(&Folder::new(), &[]);
    let mut ben = helper("ben", &client);
    let carla = member("carla", &client, &[]);
    let anna = owner_with("ben,carla", &client, &[]);
    says(&anna, "layers on ben");
    anna.wait_for_peers(3);
    let answer = counting(&client);
    ben.kill();
    // Narrowing the audience ends the job in the same way.
    drop(answer);
    until("the job has ended", || {
        anna.status()["devices"][0]["active"] == 0
    });
    out(&carla, &["lend-memory", "1GiB"]);
    says(&anna, "layers on carla");
    // Carla took over only after the engine was discarded with the job's passes.
    let log = anna.home.log();
    let before = log.split("carla helps").next().unwrap();
    assert!(before.contains("is not served"), "{log}");
}

#[test]
fn a_lost_helper_is_replaced_only_by_a_computer_that_the_request_allows() {
    let client = Node::serve(&Folder::new(), &[]);
    let mut ben = helper("ben", &client);
    let anna = owner_with("ben,carla,dora", &client, &[]);
    says(&anna, "layers on ben");
    let (carla, mut dora) = (helper("carla", &client), helper("dora", &client));
    out(&carla, &["lend-memory", "4GiB"]);
    anna.wait_for_peers(4);
    client.wait_for_model("builtin", true);
    let ask = |only: &str| {
        let header = [("x-mesh-only", only)];
        let mut answer = stream_with(&client.api, CHAT, &header, &chat(COUNT, true));
        assert!(answer.read_deltas(2), "{:?}", answer.errors);
        answer
    };
    let only = [&*anna.id, &ben.id, &dora.id].join(",");
    let answer = ask(&only);
    ben.kill();
    is_whole(answer);
    says(&anna, "layers on dora");
    assert_eq!((stages(&carla), children(&carla).len()), (0, 0));

    // The model may use Carla's computer again once the restricted answer has failed.
    let mut answer = ask(&only);
    dora.kill();
    answer.read_all();
    assert_eq!(answer.errors.len(), 1, "{}", answer.text);
    says(&anna, "layers on carla");
    is_whole(counting(&client));
    let header = ("x-mesh-only", &*only);
    let refusal = request_with(&client.api, ("POST", CHAT), header, &chat(COUNT, false));
    assert!(
        refusal.text().contains("allow more computers"),
        "{}",
        refusal.text()
    );
}

#[test]
fn an_answer_outlasts_a_kill_of_each_actor_of_both_computers() {
    let client = Node::serve(&Folder::new(), &[]);
    let ben = helper("ben", &client);
    let anna = owner(&client, &[]);
    for (node, actor) in [
        (&anna, Address::Splitter),
        (&anna, Address::SplitStore),
        (&ben, Address::StageHost),
        (&ben, Address::StageRunner),
    ] {
        let answer = counting(&client);
        super::restart(&node.home, actor);
        is_whole(answer);
    }
    until("one stage is left", || children(&ben).len() == 1);
}

#[test]
fn with_nobody_left_the_client_gets_one_error_and_the_model_comes_back_with_its_helper() {
    let client = Node::serve(&Folder::new(), &[]);
    let mut ben = helper("ben", &client);
    let anna = owner(&client, &[]);
    let mut answer = counting(&client);
    ben.kill();
    answer.read_all();
    assert_eq!(answer.errors.len(), 1, "{}", answer.text);
    assert!(counted().starts_with(&answer.text));
    says(&anna, "waiting for a helper: BEN is not connected");
    client.wait_for_model("builtin", false);
    assert_eq!(children(&anna), [0; 0], "its memory is free");
    let _ben = Node::serve(&ben.home, &[]);
    is_whole(counting(&client));
}

#[test]
fn another_provider_goes_on_when_the_owner_is_killed_and_the_helper_frees_its_memory() {
    let client = Node::serve(&Folder::new(), &[]);
    let ben = helper("ben", &client);
    let mut anna = owner(&client, &[]);
    client.wait_for_model("builtin", true);
    let _dora = member("dora", &client, &["--model", "builtin"]);
    client.wait_for_providers(2);
    let mut answer = counting(&client);
    while answer.header("x-mesh-served-by") != Some(&anna.id) {
        // A computer that is busy leaves the next question to the other one.
        let _busy = std::mem::replace(&mut answer, counting(&client));
    }
    anna.kill();
    is_whole(answer);
    until("the stage ends", || children(&ben).is_empty());
}

#[test]
fn nothing_is_computed_without_the_consent_of_the_helpers_user() {
    let ben = Folder::new();
    out(&ben, &["config", "set", "name", "ben"]);
    let ben = Node::serve(&ben, &[]);
    let anna = owner(&ben, &[]);
    says(
        &anna,
        "ben: it is not lending memory. Run `mesh-node lend-memory SIZE`",
    );
    refused_with(&ben, &["lend-memory", "20"], "such as 20GiB");
    out(&ben, &["lend-memory", "2 MB"]);
    says(&anna, "ben: it can lend 2 MiB, but its part needs ");
    assert_eq!((children(&ben).len(), stages(&ben)), (0, 0));
    out(&ben, &["lend-memory", "1GiB"]);
    assert_eq!(
        json_of(&ben, &["lend-memory"]),
        json!({ "memory": 1 << 30 })
    );
    says(&ben, "lending    1.0 GiB of memory");
    is_whole(counting(&anna));
    out(&ben, &["pause"]);
    until("the stage ends", || children(&ben).is_empty());
    out(&ben, &["resume"]);
    is_whole(counting(&anna));
    out(&ben, &["lend-memory", "off"]);
    until("the stage ends", || children(&ben).is_empty());
    assert_eq!(stages(&ben), 0);
}

#[test]
fn a_member_of_another_network_does_not_become_the_helper_by_taking_its_name() {
    let (family, eve) = (
        Node::serve(&Folder::new(), &[]),
        Node::serve(&Folder::new(), &[]),
    );
    out(&eve, &["lend-memory", "1GiB"]);
    let mut desktop = helper("desktop", &family);
    let split = ["--model", "builtin", "--with", "desktop"];
    let mut anna = member(
        "anna",
        &family,
        &[&split[..], &["--join", &ticket(&eve)]].concat(),
    );
    says(&anna, "layers on desktop");
    let pinned = format!("({}) in the network", &desktop.id[..10]);
    says(&anna, &pinned);
    desktop.kill();
    out(&eve, &["config", "set", "name", "desktop"]);
    // The second start is that of a released home, which has the name alone.
    for expected in ["desktop is not connected", "desktop is ambiguous"] {
        anna.signal("TERM");
        assert!(anna.wait());
        if expected.ends_with("ambiguous") {
            fs::remove_file(anna.home.path().join("helpers.json")).unwrap();
        }
        anna = Node::serve(&anna.home, &split);
        says(&anna, "desktop~");
        says(&anna, &format!("waiting for a helper: {expected}"));
        assert_eq!((stages(&eve), children(&eve).len()), (0, 0));
    }
}

#[test]
fn a_helper_deletes_the_weights_when_it_or_their_owner_is_removed() {
    for removed in ["ben", "anna"] {
        let host = Node::serve(&Folder::new(), &[]);
        let ben = helper("ben", &host);
        let anna = owner(&host, &[]);
        says(&anna, "layers on ben");
        assert_eq!(stages(&ben), 1);
        out(&host, &["remove", removed]);
        until("the weights are gone", || stages(&ben) == 0);
    }
}

#[test]
fn a_removed_helper_stops_although_it_shares_another_network_with_the_owner() {
    let [family, club] = [(); 2].map(|()| Node::serve(&Folder::new(), &[]));
    let ben = helper("ben", &family);
    let anna = owner(&family, &[]);
    says(&anna, "layers on ben");
    for node in [&anna, &ben] {
        out(node, &["join", &ticket(&club)]);
    }
    ben.wait_for_peers(4);
    out(&family, &["remove", "ben"]);
    until("it has stopped", || {
        children(&ben).is_empty() && stages(&ben) == 0
    });
}

#[test]
fn exact_answers_and_their_likelihoods_are_those_of_the_whole_model_whenever_the_helper_dies() {
    let whole = Node::serve(
        &Folder::new(),
        &["--model", "builtin", "--exact", "--threads", "1"],
    );
    let client = Node::serve(&Folder::new(), &[]);
    let helpers = [helper("ben", &client), helper("carla", &client)];
    let anna = owner_with("ben,carla", &client, &["--exact"]);
    let mut body: Value = serde_json::from_str(&chat(COUNT, false)).unwrap();
    (body["temperature"], body["seed"], body["logprobs"]) = (json!(0.5), json!(7), json!(true));
    let ask = |node: &Node| {
        node.wait_for_model("builtin", true);
        post(&node.api, CHAT, &body.to_string()).json()["choices"][0].take()
    };
    let expected = ask(&whole);
    assert!(
        expected["logprobs"]["content"][100].is_object(),
        "{expected}"
    );
    assert_eq!(ask(&client), expected);
    anna.wait_for_peers(3);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            let asked = scope.spawn(|| ask(&client));
            std::thread::sleep(std::time::Duration::from_millis(100));
            helpers
                .iter()
                .flat_map(children)
                .for_each(|it| signal(it, "KILL"));
            assert_eq!(asked.join().unwrap(), expected);
        }
    });
    // The faster of the two helps.
    let log = anna.home.log();
    assert!(log.contains(": its engine was ended by signal 9"), "{log}");
}

#[test]
fn a_helper_reads_its_own_file_and_a_conversation_is_not_read_twice() {
    let client = Node::serve(&Folder::new(), &[]);
    let ben = helper("ben", &client);
    let models = ben.home.path().join("models");
    fs::create_dir_all(&models).unwrap();
    fs::copy(BUILTIN, models.join("Tiny.gguf")).unwrap();
    let home = Folder::new();
    let table = "[llama.models.tiny]\nwith = \"ben\"\n";
    fs::write(home.path().join("config.toml"), table).unwrap();
    let model = format!("tiny={}", Path::new(BUILTIN).display());
    let anna = Node::serve(&home, &["--model", &model, "--join", &ticket(&client)]);
    says(&anna, "layers on ben");
    client.wait_for_model("tiny", true);
    let ask = || {
        post(
            &client.api,
            CHAT,
            &chat(COUNT, false).replace("builtin", "tiny"),
        )
        .json()
    };
    ask();
    let second = ask();
    assert_eq!(second["choices"][0]["message"]["content"], counted());
    assert!(second["usage"]["prompt_tokens_details"]["cached_tokens"].as_u64() > Some(20));
    assert_eq!(stages(&ben), 0);
}

#[cfg(feature = "real")]
#[test]
fn a_model_that_does_not_fit_says_who_has_room_and_one_that_is_not_tested_says_so() {
    let client = Node::serve(&Folder::new(), &["--memory", "2MiB"]);
    let [smol, embed] =
        ["smol.gguf", "embed.gguf"].map(|it| super::real::file(it).display().to_string());
    let anna = member("anna", &client, &["--model", &smol, "--memory", "135MiB"]);
    says(
        &anna,
        "no connected computer has enough memory for the rest of it",
    );
    let ben = member("ben", &client, &[]);
    says(
        &anna,
        "it could run together with other computers if ben lent memory",
    );
    out(&ben, &["lend-memory", "on"]);
    assert!(out(&anna, &["together"]).contains("lent       ben "));
    says(&anna, "it can run together with ben");
    says(&anna, "`mesh-node together smol` starts that");
    let dora = member("dora", &client, &["--model", &embed, "--with", "ben"]);
    says(&dora, "cannot be split yet");
}

/// The mebibytes that the status names behind this text.
#[cfg(feature = "real")]
fn mebibytes_after(node: &Node, text: &str) -> u64 {
    says(node, text);
    let status = out(node, &["status"]);
    let number = status.split_once(text).unwrap().1.split(' ').next();
    number.unwrap().parse().unwrap()
}

#[cfg(feature = "real")]
#[test]
fn three_computers_hold_what_no_two_can_and_a_fourth_takes_over_from_one() {
    let client = Node::serve(&Folder::new(), &[]);
    let mut helpers = ["ben", "carla"].map(|name| member(name, &client, &[]));
    let smol = super::real::file("smol.gguf").display().to_string();
    let flags = [
        "--model",
        &smol,
        "--context",
        "512",
        "--parallel",
        "1",
        "--exact",
    ];
    let split = ["--with", "ben,carla,dora", "--memory", "150MiB"];
    out(&helpers[0], &["lend-memory", "1MiB"]);
    let anna = member("anna", &client, &[&flags[..], &split].concat());
    // About 50 MiB go into each process, whatever its layers are.
    let room = format!("{}MiB", mebibytes_after(&anna, "its part needs ") / 2 + 32);
    let dora = member("dora", &client, &[]);
    for helper in &helpers {
        out(helper, &["lend-memory", &room]);
    }
    says(&anna, "layers on ben");
    says(&anna, "layers on carla");
    out(&dora, &["lend-memory", &room]);
    client.wait_for_model("smol", true);
    let question = "Write a long story about the sea. ".repeat(20);
    let mut body: Value = serde_json::from_str(&chat(&question, true)).unwrap();
    (body["model"], body["max_tokens"], body["temperature"]) = (json!("smol"), json!(48), json!(0));
    let ask = || stream(&client.api, CHAT, &body.to_string());
    let mut expected = ask();
    expected.read_all();
    let mut answer = ask();
    assert!(answer.read_deltas(2));
    helpers[1].kill();
    answer.read_all();
    assert_eq!((answer.errors, answer.text), (Vec::new(), expected.text));
    says(&anna, "layers on dora");
}
