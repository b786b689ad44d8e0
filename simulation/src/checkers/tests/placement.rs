//! Tests each placement invariant against a bug that violates it.

use super::{caught_if, intercept};
use crate::drivers::fetcher::Numbered;
use crate::tests::placement::{copies, pool};
use crate::{Mesh, secs};
use messages::placer::Order;
use messages::ports::fetcher::Command;
use messages::{Message, Target, downloader};

const MODEL: Numbered = Numbered(1);

#[test]
fn catches_orders_without_consent_or_room() {
    for (budget, words) in [
        (0, "without its user's consent"),
        (1, "exceeds the disk budget"),
    ] {
        for planted in [false, true] {
            let mut mesh = pool(1, &[0, budget], MODEL);
            let (network, nodes) = (mesh.network, vec![mesh.id(0)]);
            let (name, model) = (MODEL.name(), MODEL.id());
            let source = downloader::Served { name, model, nodes };
            let order = Order {
                network,
                source,
                bytes_max: u64::MAX,
            };
            intercept(&mut mesh, move |node, _, message| {
                if planted
                    && node == 1
                    && matches!(
                        message,
                        Message::Observer(messages::observer::Input::Fact(
                            messages::observer::FactKey::Placement(_),
                            _
                        ))
                    )
                {
                    *message =
                        Message::Downloader(downloader::Input::Place(Some(order.clone().into())));
                }
                true
            });
            mesh.keep(0, MODEL, 2, Target::GRACE);
            mesh.run_for(secs(30));
            caught_if(planted, &mesh, "placement", words);
        }
    }
}

#[test]
fn catches_removal_of_a_needed_copy() {
    for planted in [false, true] {
        let mut mesh: Mesh = pool(2, &[0, 99], MODEL);
        mesh.keep(0, MODEL, 2, Target::GRACE);
        mesh.run_for(secs(30));
        let folders = mesh.downloads(1).folders();
        intercept(&mut mesh, move |node, _, message| {
            if let (Message::Fetcher(Command::Placed(_, delete, _)), 1, true) =
                (message, node, planted)
            {
                delete.clone_from(&folders);
            }
            true
        });
        mesh.run_for(secs(70));
        caught_if(planted, &mesh, "placement", "removed while 1 of 2 remain");
        assert_eq!(copies(&mesh, MODEL).len(), 2 - usize::from(planted));
    }
}
