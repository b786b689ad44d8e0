//! A member that claims to serve a model, takes jobs, and answers none of them as it should. What
//! it could say in well-formed frames, the tests of the request proxy say.

use super::peer::{Control, read_frame};
use iroh::endpoint::SendStream;
use messages::Job;
use messages::wire::{Beacon, Frame, HEADER_BYTES, JobReply, JobRequest, Preface};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::task::JoinSet;

/// What it does with a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Misdeed {
    /// Bytes that are no frame.
    Noise,
    /// A frame whose body does not match its kind.
    Malformed,
    /// A reply of an unknown kind, then nothing.
    UnknownKind,
    Reset,
    /// The stream ends without a reply.
    Finish,
    /// A reply and the head of another one, then nothing.
    HalfFrame,
    /// Nothing, for ever.
    Silence,
}

impl Misdeed {
    pub(super) const ALL: [Self; 7] = [
        Self::Noise,
        Self::Malformed,
        Self::UnknownKind,
        Self::Reset,
        Self::Finish,
        Self::HalfFrame,
        Self::Silence,
    ];

    /// What is sent at once.
    fn bytes(self, job: &Job) -> Vec<u8> {
        match self {
            Self::Noise => vec![0xff; 256],
            Self::Malformed => vec![3, 0, 0, 0, 1, 0, 0xff],
            Self::UnknownKind => vec![4, 0, 0, 0, 0xee, 0x7f, 1, 2],
            Self::HalfFrame => {
                let attempt = job.id.attempt;
                let beacon = JobReply::Beacon(Beacon { attempt, steps: 1 });
                let beacon = beacon.encode().unwrap();
                [&beacon[..], &beacon[..HEADER_BYTES]].concat()
            }
            Self::Reset | Self::Finish | Self::Silence => Vec::new(),
        }
    }

    /// Answers the job this way, and holds the stream open where that is a part of it.
    async fn with(self, job: &Job, mut send: SendStream) {
        // The node may reset the stream before all is written.
        let _ = send.write_all(&self.bytes(job)).await;
        match self {
            Self::Reset => drop(send.reset(7_u32.into())),
            Self::Finish => drop(send.finish()),
            Self::Noise | Self::Malformed | Self::UnknownKind | Self::HalfFrame | Self::Silence => {
                drop(send.stopped().await)
            }
        }
    }
}

/// Keeps a session alive and takes jobs, as long as the link lasts.
pub(super) async fn serve(mut control: Control, misdeed: Misdeed, asked: Arc<AtomicU32>) {
    let conn = control.conn.clone();
    let take_jobs = async {
        let mut jobs = JoinSet::new();
        while let Ok((send, mut recv)) = conn.accept_bi().await {
            let mut preface = [0; Preface::BYTES];
            if recv.read_exact(&mut preface).await.is_err() {
                continue;
            }
            if let Some(request) = read_frame::<JobRequest>(&mut recv).await {
                let job = request.into_job().unwrap();
                asked.fetch_add(1, Ordering::Relaxed);
                jobs.spawn(async move { misdeed.with(&job, send).await });
            }
        }
    };
    let upkeep = async { while control.hear().await.is_some() {} };
    tokio::join!(take_jobs, upkeep);
}
