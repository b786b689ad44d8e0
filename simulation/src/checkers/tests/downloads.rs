//! Tests each downloader invariant under a fault that could violate it.

use super::{caught_if, intercept};
use crate::{Mesh, millis, secs};
use messages::downloader::{Input, Request};
use messages::ports::fetcher::{Command, Disconnect, Event, Operation, Outcome};
use messages::{Message, Micros};

/// Builds a mesh with a download in progress on node 1.
fn downloading(asked: &str, since: Micros) -> Mesh {
    let mut mesh = Mesh::seed(1).nodes(2).engines(&[0, 1]).checked().build();
    mesh.run_for(secs(6));
    mesh.ask_downloader(1, Request::Start(asked.to_owned()));
    mesh.run_for(since);
    mesh
}

#[test]
fn catches_download_lost_in_power_failure() {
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
fn catches_truncated_file_treated_as_complete() {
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
fn catches_chunk_written_at_wrong_offset() {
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
