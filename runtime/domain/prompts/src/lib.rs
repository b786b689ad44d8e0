//! The prompts and tool permissions that are in force, out of all that members share.
//!
//! Each member writes only its own registers. What is in force here is a *projection* of them,
//! which is computed on request and stored nowhere. So a record's effect ends with the record, and
//! nodes with the same records and the same settings get the same answer.
//!
//! Of prompts with one id, the newest one by a trusted member counts, or this node's own, as the
//! network is set. Of permissions of one tool, the strictest counts among this node's own and those
//! of trusted members. Others can tighten what a tool may do here, and never loosen it. If their
//! settings are too many to be checked, a user is asked.

mod edit;
mod permissions;
mod prompts;
#[cfg(test)]
mod tests;

pub use edit::{
    EditError, PermissionEdit, PromptEdit, edit_permission, edit_prompt, edit_prompt_and_tools,
    tools_of,
};
pub use edit::{remove_prompt, unset_permission};
pub use permissions::{Decision, Effective, decide, permission, permissions};
pub use prompts::{PromptRow, prompt, prompts};

use messages::gossip_store::Shared;
use messages::{Kind, Record};

/// The records of a kind whose authors count, deletions included.
fn counted(shared: &Shared, kind: Kind) -> impl Iterator<Item = &Record> {
    let records = shared.records.iter().map(|signed| &signed.record);
    records.filter(move |record| {
        record.kind == kind && shared.settings.trusts(shared.me, record.author)
    })
}
