//! A change that is confirmed must be on the disk.

use super::{caught_if, intercept, met};
use crate::mesh::settings::Choice;
use crate::{Mesh, secs};
use messages::ports::lending_store::Command;
use messages::{Address, Message, gossip_store};

#[test]
fn a_setting_that_is_confirmed_before_its_write_is_caught() {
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
fn a_confirmed_rule_that_a_later_write_undoes_is_caught() {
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
fn a_ticket_that_is_handed_out_although_its_write_failed_is_caught() {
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
