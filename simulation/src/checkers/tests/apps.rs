//! Disks that lose a message, or hold a wrong file.

use super::{caught_if, met};
use crate::apps::Action;
use crate::{Mesh, secs};

#[test]
fn a_lost_message_and_a_damaged_file_are_caught() {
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
            apps.disks[&0].files().saved.clear();
            apps.files.write(&mesh, 0, "received/photo", b"damaged");
        }
        mesh.act(0, &Action::Copies(true));
        mesh.run_for(secs(1));
        caught_if(planted, &mesh, "chats", "`hello` is on no disk");
        caught_if(planted, &mesh, "transfers", "differs");
    }
}
