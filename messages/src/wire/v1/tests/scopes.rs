//! Tests for scoped jobs (request 6), `Helpers` (reply 14) and split-model audiences.

use super::samples::job;
use crate::ports::engine::{Command, Event};
use crate::splitter::Audiences;
use crate::wire::latest::{Frame, HEADER_BYTES, Helpers, JobReply, JobRequest};
use crate::{Audience, Job, List, NodeId, Scope};

const NODE: NodeId = NodeId([7; 32]);

fn scoped() -> Box<Job> {
    let mut job = Box::new(job());
    job.options.scope = Scope {
        computers: Some(List::truncated([NODE])),
        may_forward: false,
        is_passage: true,
        is_background: false,
    };
    job
}

#[test]
fn scope_and_helpers_match_documented_encoding() {
    let request = JobRequest::from(scoped());
    let bytes = request.encode().unwrap();
    assert_eq!(bytes[HEADER_BYTES - 2..HEADER_BYTES], [6, 0]);
    assert!(bytes.ends_with(&[&[1, 1][..], &NODE.0, &[0, 1, 0]].concat()));
    assert_eq!(request.into_job(), scoped());
    let (attempt, nodes) = (3, List::truncated([NODE]));
    let bytes = JobReply::Helpers(Helpers { attempt, nodes })
        .encode()
        .unwrap();
    assert_eq!(
        bytes[HEADER_BYTES - 2..],
        [&[14, 0, 3, 1][..], &NODE.0].concat()
    );
}

#[test]
fn job_audience_applies_until_engine_confirms_end() {
    let (mut audiences, stepped) = (Audiences::default(), Event::Stepped(Vec::new()));
    audiences.on_command(&Command::Begin(scoped()));
    audiences.on_command(&Command::Step(vec![job().id]));
    audiences.on_command(&Command::End(job().id));
    audiences.on_event(&stepped);
    assert_eq!(audiences.common(), Audience::only([NODE]));
    audiences.on_command(&Command::Step(Vec::new()));
    audiences.on_event(&stepped);
    assert!(audiences.common().is_anyone());
}
