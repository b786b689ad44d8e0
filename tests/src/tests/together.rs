//! A model that runs together with a group that its user has agreed to, without flags.

use super::builtin::{COUNT, chat, children};
use super::split::{counting, helper, is_whole, member, says, stages};
use crate::{CHAT, Folder, Node, json_of, out, post, refused_with, ticket, until};

#[test]
fn a_group_serves_its_own_network_without_a_restart_and_only_it_replaces_a_helper() {
    let (family, club) = (
        Node::serve(&Folder::new(), &[]),
        Node::serve(&Folder::new(), &[]),
    );
    let mut anna = member("anna", &family, &["--join", &ticket(&club)]);
    anna.wait_for_peers(2);
    refused_with(
        &anna,
        &["together", "builtin"],
        "No connected computer lends memory",
    );
    assert_eq!(
        json_of(&anna, &["status"])["devices"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    let [ben, carla, dora] = ["ben", "carla", "dora"].map(|name| helper(name, &family));
    until("all lend", || {
        json_of(&anna, &["together"])["pools"][0]["computers"][2].is_object()
    });
    refused_with(
        &anna,
        &["together", "builtin", "--with", "eve"],
        "eve is not connected",
    );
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
        error["reason"] == "no_helper" && why.contains("ben: its user lends nothing at the moment")
    });
    assert_eq!((stages(&dora), children(&dora).len()), (0, 0));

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
