//! An acknowledged change must be durable.

use super::{caught_if, intercept, met};
use crate::mesh::settings::Choice;
use crate::{Mesh, secs};
use messages::ports::lending_store::Command;
use messages::{Address, Message, gossip_store};

#[test]
fn catches_setting_acked_before_write() {
    for planted in [false, true] {
        let mut mesh = met(Mesh::seed(1).nodes(2));
        let network = mesh.network();
        intercept(&mut mesh, move |_, who, message| {
            if let Message::Store(messages::ports::store::Command::Commit { token, .. }) = message
                && who == Address::GossipStore(network)
                && planted
            {
                *message = Message::GossipStore(network, gossip_store::Input::Committed(*token));
            }
            true
        });
        mesh.choose(0, &Choice::ShareFiles(false));
        mesh.run_for(secs(1));
        caught_if(planted, &mesh, "acknowledgements", "is not stored: Setting");
    }
}

#[test]
fn catches_acked_rule_reverted_by_later_write() {
    for planted in [false, true] {
        let mut mesh = met(Mesh::seed(1).nodes(2));
        for is_paused in [true, false, true] {
            mesh.pause(0, is_paused);
        }
        mesh.run_for(secs(1));
        intercept(&mut mesh, move |_, _, message| {
            if let Message::LendingStore(Command::Save(save)) = message
                && let Some(rules) = &mut save.rules
            {
                rules.is_paused &= !planted;
            }
            true
        });
        mesh.limit(0, Some(3));
        mesh.run_for(secs(3));
        caught_if(planted, &mesh, "acknowledgements", "Rule(Paused(true))");
    }
}

#[test]
fn catches_ticket_issued_after_failed_write() {
    use messages::roster::Input;
    for planted in [false, true] {
        let mut mesh = met(Mesh::seed(1).nodes(2));
        intercept(&mut mesh, move |_, _, message| {
            if let Message::Roster(_, input) = message
                && let (Input::CommitFailed(token), true) = (&*input, planted)
            {
                *input = Input::Committed(*token);
            }
            true
        });
        mesh.disk(0, crate::DiskFault::Full);
        mesh.ask_for_ticket(0);
        mesh.run_for(secs(1));
        caught_if(planted, &mesh, "acknowledgements", "not stored: Ticket");
    }
}
