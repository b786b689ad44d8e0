//! Tests for scoped jobs, `Helpers` (reply 14) and split-model audiences.

use super::samples::job;
use crate::ports::engine::{Command, Event};
use crate::splitter::Audiences;
use crate::wire::{Frame, HEADER_BYTES, Helpers, JobReply, JobRequest};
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
    assert!(bytes.ends_with(&[&[1, 1][..], &NODE.0, &[0, 1, 0, 0, 0]].concat()));
    assert_eq!(request.into_job(), Some(scoped()));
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
fn ended_job_stays_with_its_helpers_until_engine_confirms() {
    let (other, end) = (NodeId([77; 32]), Command::End(job().id));
    for (begun, is_stepped) in [(scoped(), true), (job().into(), true), (scoped(), false)] {
        let mut all = Audiences::default();
        let own = begun.options.scope.audience();
        all.on_command(&Command::Begin(begun), [NODE]);
        let steps = Vec::from_iter(is_stepped.then_some(job().id));
        all.on_command(&Command::Step(steps), [NODE]);
        assert_eq!(all.common(), own);
        let left = is_stepped.then(|| Audience::only([NODE]));
        assert_eq!(all.on_command(&end, [NODE]), left);
        all.on_command(&Command::Step(Vec::new()), [other]);
        all.on_event(&Event::Stepped(Vec::new()));
        assert_eq!(all.common(), left.unwrap_or_default());
        all.on_ended();
        assert!(all.common().is_anyone());
    }
}
