//! A model that runs together with a group that its user has agreed to, without flags.

use super::builtin::{COUNT, chat, children};
use super::hub::hub_with;
use super::rules::Client;
use super::split::{counting, helper, is_whole, member, says, stages};
use crate::{
    CHAT, Folder, Node, command, finish, json_of, out, post, refused_with, serving, ticket, until,
    why_failed,
};
use serde_json::json;

/// Starts three computers that lend memory. Nothing runs on them until `owner` names them.
fn helpers_of(owner: &Node, host: &Node) -> [Node; 3] {
    let together = ["together", "builtin"];
    refused_with(owner, &together, "No connected computer is lending memory");
    let status = json_of(owner, &["status"]);
    assert_eq!(status["devices"].as_array().unwrap().len(), 1);
    let helpers = ["ben", "carla", "dora"].map(|name| helper(name, host));
    until("all lend", || {
        json_of(owner, &["together"])["pools"][0]["computers"][2].is_object()
    });
    let with_stranger = ["together", "builtin", "--with", "eve"];
    refused_with(owner, &with_stranger, "eve is not connected");
    refused_with(owner, &together, "Choose which computers may read");
    helpers
}

#[test]
fn a_group_serves_its_own_network_without_a_restart_and_only_it_replaces_a_helper() {
    let (family, club) = (
        Node::serve(&Folder::new(), &[]),
        Node::serve(&Folder::new(), &[]),
    );
    let mut anna = member("anna", &family, &["--join", &ticket(&club)]);
    anna.wait_for_peers(2);
    let [ben, carla, dora] = helpers_of(&anna, &family);
    out(&anna, &["together", "builtin", "--with", "Ben,carla"]);

    let answer = counting(&family);
    let helped_by = answer.header("x-mesh-helped-by").unwrap().to_owned();
    is_whole(answer);
    let (first, second) = if helped_by == ben.id {
        (&ben, &carla)
    } else {
        (&carla, &ben)
    };
    assert_eq!(helped_by, first.id);
    says(first, "helping    anna with builtin: layers 1 to ");
    until("the help counts", || {
        out(first, &["usage"]).contains("builtin")
    });
    assert_eq!(post(&club.api, CHAT, &chat(COUNT, false)).status, 404);

    let answer = counting(&family);
    out(first, &["pause"]);
    is_whole(answer);
    says(second, "helping    anna");
    out(second, &["pause"]);
    until("the askers are told why", || {
        let error = &post(&family.api, CHAT, &chat(COUNT, false)).json()["error"];
        let why = error["message"].as_str().unwrap_or_default();
        error["reason"] == "no_helper"
            && why.contains("ben, but it is not lending memory at the moment")
    });
    assert_eq!((stages(&dora), children(&dora).len()), (0, 0));

    out(&anna, &["models", "unload", "builtin"]);
    until("it waits no more", || {
        post(&family.api, CHAT, &chat(COUNT, false)).json()["error"]["reason"] != "no_helper"
    });
    out(&anna, &["models", "load", "builtin"]);

    out(first, &["resume"]);
    anna.kill();
    let anna = Node::serve(&anna.home, &["--threads", "1"]);
    says(first, "helping    anna");
    is_whole(counting(&family));
    out(&anna, &["together", "--stop"]);
    until("its memory is free", || {
        children(first).is_empty() && children(&anna).is_empty()
    });
    family.wait_for_model("builtin", false);
    out(&anna, &["models", "load", "builtin"]);
    is_whole(counting(&club));
}

#[test]
fn a_model_that_cannot_be_split_is_refused_by_its_header() {
    let file = |is_unknown: bool| {
        let mut file = json!({ "type": "file", "path": "Big-Q4_0.gguf", "size": 1_u64 << 40 });
        file["is_unknown"] = json!(is_unknown);
        hub_with(json!([file])).0
    };
    let start = |hub: &str| {
        let home = Folder::new();
        Node::start(&home, serving(&home, &[]).env("HF_ENDPOINT", hub))
    };
    let task = json!({ "task": "can_split", "repository": "org/Big-GGUF" }).to_string();
    let ask = |node: &Node| Client::page(node).send("POST", "/api/tasks", &task);
    assert_eq!(ask(&start(&file(false))).json()["done"], true);
    let (hub, why) = (file(true), "llamz architecture cannot be split");
    let anna = start(&hub);
    assert!(ask(&anna).text().contains(why));
    let _ben = helper("ben", &anna);
    until("ben lends", || out(&anna, &["together"]).contains("ben"));
    out(&anna, &["together", "org/Big-GGUF", "--with", "ben"]);
    let pull = finish(command(&anna, &["pull", "org/Big-GGUF:Q4_0"]).env("HF_ENDPOINT", &hub));
    assert!(why_failed(&pull).contains(why), "{pull:?}");
}
