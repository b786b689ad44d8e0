//! The downloader's promises, each under the fault that threatens it.

use super::{caught_if, intercept};
use crate::{Mesh, millis, secs};
use messages::downloader::{Input, Request};
use messages::ports::fetcher::{Command, Disconnect, Event, Operation, Outcome};
use messages::{Message, Micros};

/// Node 1 has begun a download.
fn downloading(asked: &str, since: Micros) -> Mesh {
    let mut mesh = Mesh::seed(1).nodes(2).engines(&[0, 1]).checked().build();
    mesh.run_for(secs(6));
    mesh.ask_downloader(1, Request::Start(asked.to_owned()));
    mesh.run_for(since);
    mesh
}

#[test]
fn a_download_that_a_power_cut_loses_is_caught() {
    for planted in [false, true] {
        let mut mesh = downloading("org/other", secs(1));
        mesh.kill(1);
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Fetcher(Command::Work(_, operation)), true) = (&mut *message, planted)
                && let Operation::Resolve(asked) = operation
            {
                "unknown".clone_into(asked);
            }
            if let (Message::Downloader(Input::Fetcher(event)), true) = (message, planted)
                && let Event::Loaded(list) = &mut **event
            {
                list[0].file = None;
            }
            true
        });
        mesh.start(1);
        mesh.run_for(secs(20));
        caught_if(planted, &mesh, "downloads", "org/other is lost");
        assert_eq!(mesh.downloads(1).has("other"), !planted);
    }
}

#[test]
fn a_cut_file_that_is_taken_for_whole_is_caught() {
    for planted in [false, true] {
        let mut mesh = downloading("org/other", secs(1));
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Downloader(Input::Fetcher(event)), true) = (message, planted)
                && let Event::Worked(_, outcome) = &mut **event
                && let Outcome::Disconnected(Disconnect::Cut(_)) = outcome
            {
                *outcome = Outcome::Finished;
            }
            true
        });
        mesh.downloads_mut(1).hub = crate::drivers::fetcher::HubIs::Cutting;
        mesh.run_for(secs(60));
        caught_if(planted, &mesh, "downloads", "not whole and sound");
        assert!(mesh.are_downloads_over(1));
    }
}

#[test]
fn a_piece_at_the_wrong_place_is_caught() {
    for planted in [false, true] {
        let mut mesh = downloading("scripted", millis(1));
        intercept(&mut mesh, move |_, _, message| {
            if let (Message::Fetcher(Command::Work(_, operation)), true) = (message, planted)
                && let Operation::Append(offset, _) = operation
            {
                *offset = 0;
            }
            true
        });
        mesh.run_for(secs(10));
        caught_if(planted, &mesh, "downloads", "at the place of another");
    }
}
