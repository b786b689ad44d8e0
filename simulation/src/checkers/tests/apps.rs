//! Injects bugs that violate the chat, file and grant invariants.

use super::{caught_if, intercept, met};
use crate::apps::Action;
use crate::apps::chat_disk::FolderChange;
use crate::{DiskFault, Mesh, secs};
use chats::store::{Clock, Operation};
use messages::access::{Answer, Input, Link, Request, Table};
use messages::ports::access_store::Command;
use messages::{Address, Digest, Message, QueryId, Wall};

#[test]
fn catches_lost_message_and_corrupt_file() {
    for planted in [false, true] {
        let mut builder = Mesh::seed(1).nodes(1);
        builder.add_apps(&[0]);
        let mut mesh = met(builder);
        mesh.act(
            0,
            &Action::Say {
                chat: 1,
                text: "hello".to_owned(),
            },
        );
        mesh.run_for(secs(1));
        if planted {
            let apps = &mesh.world.plan.apps;
            apps.disks[&0].files().change(FolderChange::Lose(1));
            apps.files.write(&mesh, 0, "received/photo", b"damaged");
        }
        mesh.act(0, &Action::Copies(true));
        mesh.run_for(secs(1));
        caught_if(planted, &mesh, "chats", "`hello` is on no disk");
        caught_if(planted, &mesh, "transfers", "differs");
    }
}

fn household() -> Mesh {
    let mut builder = Mesh::seed(1).nodes(3);
    builder.add_apps(&[0, 1, 2]);
    builder.steward = true;
    met(builder)
}

/// Node 0 deletes a chat while node 1 appends to it across a partition.
fn deleted_apart(bug: Option<fn(&mut Operation)>) -> Mesh {
    let mut mesh = household();
    mesh.world.plan.apps.disks[&1].files().tamper = bug;
    let say = |text: &str| Action::Say {
        chat: 1,
        text: text.to_owned(),
    };
    for (node, action) in [
        (0, Action::Link(1)),
        (0, Action::Copies(true)),
        (0, say("old")),
        (0, Action::Delete(1)),
        (1, say("new")),
    ] {
        if action == Action::Delete(1) {
            mesh.cut(&[0], &[1]);
        }
        mesh.act(node, &action);
        mesh.run_for(secs(20));
    }
    mesh.heal();
    mesh.run_for(secs(100));
    mesh
}

#[test]
fn catches_excessive_or_incomplete_deletion() {
    let too_much: fn(&mut Operation) = |it| {
        if let Operation::Prune(id, ..) = *it {
            *it = Operation::Remove(id);
        }
    };
    let too_little: fn(&mut Operation) = |it| {
        if let Operation::Prune(.., deleted) = it {
            deleted.clock = Some(Clock::default());
        }
    };
    for planted in [false, true] {
        caught_if(
            planted,
            &deleted_apart(planted.then_some(too_much)),
            "chats",
            "`new` is on no disk",
        );
        caught_if(
            planted,
            &deleted_apart(planted.then_some(too_little)),
            "deletions",
            "`old` is back",
        );
    }
}

fn access(mesh: &Mesh, node: usize) -> (Table, Option<Answer>) {
    let driver = &mesh.world.nodes[node].boot.as_ref().unwrap().drivers.access;
    (driver.table.clone().unwrap(), driver.answer.clone())
}

#[test]
fn catches_stale_grant_on_node_offline_during_removal() {
    for planted in [false, true] {
        let mut mesh = household();
        mesh.act(1, &Action::Grant(2));
        mesh.run_for(secs(1));
        let granted = access(&mesh, 1).0.grants;
        assert_eq!(granted.len(), 1);
        intercept(&mut mesh, move |_, _, message| {
            if let Message::AccessStore(Command::Publish(table)) = message
                && planted
            {
                table.grants.clone_from(&granted);
            }
            true
        });
        mesh.kill(1);
        mesh.remove(2, &[]);
        mesh.run_for(secs(30));
        mesh.kill(2);
        mesh.forget(2);
        [2, 1].into_iter().for_each(|it| mesh.start(it));
        mesh.run_for(secs(100));
        assert!(mesh.is_active(1, 2) && mesh.world.nodes[1].disk.access.grants.is_empty());
        caught_if(planted, &mesh, "grants", "revoked");
    }
}

#[test]
fn unsaved_revocation_survives_actor_crash_and_is_saved_later() {
    let mut mesh = household();
    let link = Link {
        digest: Digest([1; 32]),
        until: Wall(u64::MAX),
        networks: Vec::new(),
    };
    for (guests, disk, is_stored) in [
        (Some((link, 1)), DiskFault::None, true),
        (None, DiskFault::Full, false),
        (None, DiskFault::Full, false),
    ] {
        mesh.disk(0, disk);
        mesh.tell(
            0,
            Message::Access(Input::Request(QueryId(1), Request::Guests(guests).into())),
        );
        mesh.run_for(secs(1));
        assert!(matches!(
            (access(&mesh, 0).1, is_stored),
            (Some(Answer::Done), true) | (Some(Answer::Unsaved(_)), false)
        ));
    }
    for (disk, is_on_disk) in [(DiskFault::Full, true), (DiskFault::None, false)] {
        mesh.disk(0, disk);
        assert!(!is_on_disk || mesh.kill_actor(0, Address::Access));
        mesh.run_for(secs(10));
        assert_eq!(access(&mesh, 0).0.clients.visitors.guests, None);
        assert_eq!(
            mesh.world.nodes[0].disk.access.visitors.guests.is_some(),
            is_on_disk
        );
    }
}
