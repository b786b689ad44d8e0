//! Sample values for every variant, including nested ones.

pub(super) mod gossip;

use crate::tests::{delegated, grant, joined};
use crate::unserved::EngineError;
use crate::wire::{
    Accepted, Beacon, ControlFrame, Deny, End, Hello, Introduction, JobReply, JobRequest, Load,
    Preview, Progress, Refused, Reused, SpareCapacity, UsageReport, Waits,
};
use crate::{
    ChatMessage, Compute, Constraint, Credential, Digest, EndReason, Job, JobId, Kind, Label, List,
    ModelId, NodeId, Options, Output, Prompt, RecordClass, Refusal, RequestId, Role, Sampling,
    Signature, SignedRecord, Text, TokenBatch, TokenId, TokenPiece, TraceContext, Wall,
};
use bytes::Bytes;

pub(super) fn hello() -> Hello {
    Hello {
        version: 0x0203,
        flags: 0x0405_0607_0809_0a0b,
        boot: 300,
    }
}

fn by_ticket() -> Credential {
    Credential::Ticket(joined(grant()).into())
}

fn owner() -> Credential {
    Credential::Owner {
        label: Label::truncated("home"),
    }
}

pub(super) fn record(value: Option<&'static [u8]>) -> SignedRecord {
    let mut record = crate::tests::record();
    record.value = value.map(Bytes::from_static);
    SignedRecord::new(record, Signature::from_bytes(&[8; 64]))
}

/// A deleted opt-in record.
pub(super) fn revocation() -> SignedRecord {
    let mut revocation = record(None);
    revocation.record.class = RecordClass::OptIn;
    revocation.record.kind = Kind::REVOCATION;
    revocation
}

pub(super) fn introduction() -> Introduction {
    Introduction {
        record: record(Some(b"value")),
        credential: owner(),
    }
}

pub(super) fn control() -> Vec<ControlFrame> {
    let load = Load {
        active: 1,
        queued: 2,
        slots: 300,
        queue_max: 4,
    };
    let of_controller = Credential::Controller(joined(grant()).into());
    let frames = [
        ControlFrame::Hello(hello()),
        ControlFrame::Proof(owner().into()),
        ControlFrame::Proof(by_ticket().into()),
        ControlFrame::Proof(of_controller.into()),
        ControlFrame::Proof(delegated(grant()).into()),
        ControlFrame::Admit(()),
        ControlFrame::Deny(Deny::SenderOutdated),
        ControlFrame::Deny(Deny::BadCredential),
        ControlFrame::Deny(Deny::Expired),
        ControlFrame::Deny(Deny::Revoked),
        ControlFrame::Deny(Deny::Full),
        ControlFrame::Deny(Deny::TooSlow),
        ControlFrame::Deny(Deny::Protocol(Label::truncated("twice"))),
        ControlFrame::Deny(Deny::Enough),
        ControlFrame::Ping(300),
        ControlFrame::Pong(u64::MAX),
        ControlFrame::Introductions(List::truncated([introduction()])),
        ControlFrame::Introductions(List::new()),
        ControlFrame::Load(load),
        ControlFrame::Revoke(revocation().into()),
        ControlFrame::Leave(false),
        ControlFrame::Leave(true),
        ControlFrame::Duplicate(()),
        ControlFrame::Room(SpareCapacity {
            model: ModelId([4; 32]),
            nodes: List::truncated([NodeId([1; 32]), NodeId([2; 32])]),
        }),
        ControlFrame::Countersign(List::truncated([crate::Countersignature {
            signer: NodeId([1; 32]),
            credential: owner(),
            signature: joined(grant()).signature,
        }])),
    ];
    frames.into_iter().chain(gossip::frames()).collect()
}

pub(super) fn job() -> Job {
    let said = |role, text: &str| ChatMessage {
        role,
        content: Text::from(text),
    };
    let messages = [
        said(Role::System, "be"),
        said(Role::User, "hi"),
        said(Role::Assistant, "yo"),
        said(Role::Tool, ""),
    ];
    Job {
        id: JobId {
            origin: NodeId([1; 32]),
            request: RequestId { boot: 2, n: 300 },
            attempt: 3,
        },
        trace: TraceContext::new([7; 16], [8; 8], 1).unwrap(),
        model: ModelId([4; 32]),
        prompt: Prompt::Chat(List::truncated(messages)),
        template_time: Wall(1_000),
        sampling: Sampling {
            temperature_e6: 700_000,
            top_p_e6: 1_000_000,
            seed: 9,
        },
        max_tokens: Some(64),
        resume: List::truncated([TokenId(1), TokenId(70_000)]),
        expect: Some(Digest([5; 32])),
        tenant: Digest([6; 32]),
        options: Options::default(),
    }
}

pub(super) fn requests() -> [JobRequest; 3] {
    let first = Job {
        prompt: Prompt::Raw(Text::from("once")),
        max_tokens: None,
        resume: List::new(),
        expect: None,
        ..job()
    };
    let with = Job {
        options: Options {
            media: crate::Media::default(),
            controls: crate::Controls::default(),
            assignment: None,
            person: None,
            scope: crate::Scope::default(),
            transfer: crate::wire::cache::Transfer::default(),
            output: Output::Scores(5),
            form: Constraint::Calls {
                tools: Text::from("[]"),
                required: true,
                several: false,
            },
            top_k: 300,
            min_p_e6: Some(50_000),
            frequency_penalty_e6: -1,
            presence_penalty_e6: 1,
            repeat_penalty_e6: 1_100_000,
            biases: List::truncated([(TokenId(7), -100_000_000)]),
            variables: Text::from("{}"),
        },
        ..job()
    };
    [job(), first, with].map(|job| JobRequest::from(Box::new(job)))
}

pub(super) fn batch() -> TokenBatch {
    let piece = |id, bytes| TokenPiece {
        id: TokenId(id),
        bytes: Bytes::from_static(bytes),
    };
    let tokens = List::truncated([piece(1, b"a"), piece(300, b"\xe2\x82")]);
    TokenBatch {
        attempt: 2,
        first: 500,
        tokens,
    }
}

pub(super) fn replies() -> Vec<JobReply> {
    let (attempt, prompt) = (1, Digest([8; 32]));
    let compute = Compute {
        digest: Digest([7; 32]),
        resumable: true,
    };
    let accepted = Accepted {
        attempt,
        prompt,
        prompt_tokens: 300,
        compute,
    };
    let steps = 1 << 40;
    let end = |reason| End {
        attempt,
        reason,
        tokens: 128,
    };
    let refusals = [
        Refusal::Busy {
            retry_after_ms: 1_000,
        },
        Refusal::NoModel,
        Refusal::ContextExceeded {
            context: 8_192,
            prompt: 9_000,
        },
        Refusal::PromptMismatch,
        Refusal::Unsupported(Label::truncated("images")),
        Refusal::NotAdmitted,
        Refusal::EngineFailed(EngineError::new("images")),
        Refusal::TooSlow,
        Refusal::Draining,
    ];
    let mut replies = vec![
        JobReply::Accepted(accepted),
        JobReply::Tokens(batch()),
        JobReply::Beacon(Beacon { attempt, steps }),
        JobReply::End(end(EndReason::Stop)),
        JobReply::End(end(EndReason::Length)),
    ];
    replies.extend(refusals.map(|why| JobReply::Refused(Refused { attempt, why })));
    let tokens = 300;
    replies.push(JobReply::Reused(Reused { attempt, tokens }));
    replies.push(JobReply::Waits(Waits { attempt }));
    let usage = crate::Usage {
        prompt: 300,
        completion: 7,
        cached: 2,
    };
    replies.push(JobReply::Usage(UsageReport { attempt, usage }));
    replies.push(JobReply::Progress(Progress {
        attempt,
        tokens: 300,
    }));
    replies.push(JobReply::Preview(Preview {
        attempt,
        offset: 2,
        text: "name".into(),
    }));
    replies
}
