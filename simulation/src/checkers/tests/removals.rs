//! Tests each member removal invariant under a fault that could violate it.

use super::{caught_if, intercept};
use crate::{DiskFault, Mesh, millis, secs};
use messages::roster::{AdminRequest, Input as Roster, Offer};
use messages::steward::{Input, RosterAnswer};
use messages::{Address, List, MemberFact, Message, Wall};

fn household() -> Mesh {
    let mut builder = Mesh::seed(1).nodes(3).engines(&[0]).checked();
    (builder.steward, builder.one_ticket) = (true, true);
    let mut mesh = builder.build();
    mesh.run_for(secs(12));
    mesh
}

#[test]
fn catches_removal_lost_on_full_disk() {
    for planted in [false, true] {
        let mut mesh = household();
        intercept(&mut mesh, move |_, _, message| {
            if let Message::Steward(Input::Roster(_, answer @ RosterAnswer::Unsaved)) = message
                && planted
            {
                *answer = RosterAnswer::Done;
            }
            true
        });
        mesh.remove(1, &[2]);
        assert!(mesh.run_until(secs(1), |mesh| mesh.unfinished_changes(0) == 1));
        mesh.disk(0, DiskFault::Full);
        mesh.run_for(secs(3));
        assert!(!mesh.is_active(0, 1));
        caught_if(planted, &mesh, "removals", "not on its disk");
    }
}

#[test]
fn catches_resumed_removal_revoking_before_renewal() {
    for planted in [false, true] {
        let mut mesh = household();
        mesh.remove(1, &[2]);
        assert!(mesh.run_until(secs(1), |mesh| mesh.unfinished_changes(0) == 1));
        mesh.kill(0);
        let ticket = mesh.credential(mesh.id(1)).own_ticket().unwrap();
        intercept(&mut mesh, move |_, who, message| {
            if let Message::Roster(_, Roster::Admin { request, .. }) = message
                && planted
                && who == Address::Steward
            {
                *request = AdminRequest::TicketRevoke { ticket };
            }
            true
        });
        mesh.run_for(millis(500));
        mesh.start(0);
        mesh.run_for(secs(20));
        caught_if(planted, &mesh, "removals", "before those who stay");
        assert_eq!(mesh.is_active(0, 2), !planted);
    }
}

#[test]
fn catches_replacement_ticket_with_more_rights() {
    for planted in [false, true] {
        let mut mesh = household();
        intercept(&mut mesh, move |_, _, message| {
            if let Message::Roster(_, Roster::Admin { request, .. }) = message
                && let AdminRequest::Invite { offer, .. } = request
                && planted
            {
                *offer = Offer::Usual;
            }
            true
        });
        mesh.remove(1, &[2]);
        mesh.run_for(secs(3));
        caught_if(planted, &mesh, "removals", "more rights");
    }
}

#[test]
fn catches_replacement_ticket_with_later_expiry() {
    for planted in [false, true] {
        let mut mesh = household();
        intercept(&mut mesh, move |_, _, message| {
            if let Message::Steward(Input::Network(view)) = message {
                let expires = planted.then_some(Wall(u64::MAX));
                let members = view.members.members.iter().cloned();
                view.members.members =
                    List::truncated(members.map(|it| MemberFact { expires, ..it }));
            }
            true
        });
        // Restart the steward so that it receives the member list again.
        mesh.kill_actor(0, Address::Steward);
        mesh.run_for(secs(3));
        mesh.remove(1, &[2]);
        mesh.run_for(secs(3));
        caught_if(planted, &mesh, "removals", "expires later");
    }
}
