//! Plain data types for all actor messages and wire formats.
//!
//! Nothing here performs I/O, reads a clock or draws a number. A [`Message`] goes to one actor; its
//! [`Address`] is derived from it. The bytes between peers live in [`wire`]; the messages to an
//! actor live in the module of its name; the commands and events of the drivers live in [`ports`].

#![expect(
    missing_docs,
    reason = "a field has no comment if its name and type say it all"
)]

mod actor_name;
mod actors;
mod audience;
mod base32;
mod bounded;
mod call;
mod chat;
mod conversation;
mod delivery;
mod digest;
mod encoding;
mod ids;
mod invitation;
mod inviters;
mod job;
mod json;
mod meeting;
mod members;
mod name;
mod neighbourhood;
mod network_view;
mod pace;
mod proof;
mod record;
mod relay;
mod replacement;
mod schema;
mod seed;
mod tenure;
mod text;
mod ticket;
mod time;
mod trace;
mod welcome;

#[cfg(test)]
mod tests;

pub mod access;
pub mod activity;
pub mod app;
pub mod catalog_publisher;
pub mod downloader;
pub mod exchange;
pub mod gossip_store;
pub mod group;
pub mod inference_worker;
pub mod lan;
pub mod lender;
pub mod lending;
pub mod library;
pub mod limits;
pub mod locator;
pub mod memory;
pub mod model_name;
pub mod observer;
pub mod peer_session;
pub mod placer;
pub mod ports;
pub mod preset;
pub mod reasoning;
pub mod relay_signaler;
pub mod request_proxy;
pub mod roster;
pub mod router;
pub mod scheduler;
pub mod shared_prefill;
pub mod splitter;
pub mod stage_host;
pub mod steward;
pub mod tools;
pub mod unserved;
pub mod waker;
pub mod wire;

pub use actor_name::{ActorName, InvalidName};
pub use actors::{Address, Branch, LAST_STOP, MailboxLimits, Message, Profile, Restart};
pub use audience::{Audience, SCOPE_MAX, Scope};
pub use bounded::{Label, List, TooLong};
pub use call::{Attempt, Call};
pub use chat::{Chat, ChatEvent, ChatRequest, ModelError, Tool, ToolCall};
pub use conversation::{Conversation, Speaker, Turn};
pub use delivery::{Class, Coalesce, WrongActor};
pub use digest::{Digest, Hasher};
pub use encoding::read_whole;
pub use ids::{
    DeviceId, IdError, JobId, LinkId, ModelId, NetworkId, NodeId, NostrKey, QueryId, RequestId,
    StreamId, TicketKey, Token,
};
pub use invitation::{Basis, Mark, Origin, Rank, plain_name};
pub use inviters::Inviters;
pub use job::{
    Attachment, ChatMessage, Compute, Constraint, Controls, Counted, DailyLimit, Dry, EndReason,
    Infill, Job, Media, MediaKind, Options, OtherBytes, Output, Passage, Prompt, Refusal, Role,
    Sampling, Segment, SourceFile, TokenBatch, TokenId, TokenPiece, Usage, Word, Xtc,
};
pub use json::without_lone_surrogates;
pub use meeting::{Meeting, OFFERS_NAMED_MAX, PUBLIC_DIGITS};
pub use members::{EarlierTicket, MemberFact, MembersFact, Names, NotFound};
pub use name::Name;
pub use neighbourhood::{HIGH_WATERMARK_MAX, Neighbourhood, NeighbourhoodFault};
pub use network_view::{Follower, NetworkView, Sharing, Standing, Suspended};
pub use pace::{Pace, Paces};
pub use proof::{COUNTERSIGNATURES_MAX, Countersignature, Countersignatures, Proof};
pub use record::{
    Abilities, Accepting, BadAccepting, BadPrefix, Budget, Capabilities, Condition, CopyState,
    Hold, Holding, Holdings, Kind, Lineage, ModelAdvert, ModelDetails, Prefix, PromptTools, Record,
    RecordClass, RecordError, RecordKey, SharedKey, SharedLimit, SharedPrompt, SharedUsage,
    Signature, SignedRecord, SplitDetails, Stamp, Target, Title, ToolMode, ToolPermission,
};
pub use relay::{
    Pass, Relay, RelayAccess, RelayError, SecondPort, Serves, pin_of, url_of as relay_url,
};
pub use replacement::{Holder, Predecessor, Replacement};
pub use seed::Seed;
pub use tenure::{Tenure, Tenures};
pub use text::Text;
pub use ticket::{
    Credential, Delegate, Delegated, Grant, Joined, Right, SignedGrant, Ticket, TicketError,
    key_under, network_of,
};
pub use time::{Micros, Mono, Now, Wall};
pub use trace::TraceContext;
pub use welcome::Welcome;
