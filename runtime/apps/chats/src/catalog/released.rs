//! Reads rows in this version's format or in that of version 0.4.

use crate::Ctx;
use crate::record::{Entry, Record};
use crate::store::{Clock, Digest, Label};
use crate::version::Version;
use actor::Error;
use serde::{Deserialize, Serialize};

/// The names are part of the saved fingerprint.
#[derive(Serialize, Deserialize)]
struct Held {
    version: Version,
    digest: Digest,
    turns: u32,
    label: Label,
    writer: Option<u64>,
}

pub(super) fn held(ctx: &Ctx, key: &str) -> Result<Option<super::Held>, Error> {
    let upgrade = |Held {
                       version,
                       digest,
                       turns,
                       label,
                       writer,
                   }| super::Held {
        version,
        digest,
        content: None,
        history: Vec::new(),
        is_flat: true,
        first: Clock::default(),
        turns,
        label,
        writer,
    };
    ctx.load(key).or_else(|_| Ok(ctx.load(key)?.map(upgrade)))
}

pub(super) fn entry(ctx: &Ctx, key: &str) -> Result<Option<(u64, Entry)>, Error> {
    let upgrade = |(number, record): (u64, Record)| (number, record.into());
    ctx.load(key).or_else(|_| Ok(ctx.load(key)?.map(upgrade)))
}
