//! RequestProxy: serves one request.
//!
//! # Role
//! Finds a provider for one client request, forwards its answer, and fails over when the provider
//! is lost. Owns the token log and the text sent so far. The gateway spawns it, and it stops when
//! the answer ends.
//!
//! # Inputs
//! `request_proxy::Input`: `Routed` from the router; `Opened` and `NotOpened` from a session;
//! `Reply` from a stream or a worker; `Sending` and `StreamEnded` from a stream; `Silent` from a
//! session; `Client`, `Taken`, `Narrow` and `ClientGone` from the gateway. `Down` for the gateway
//! and for the current worker or stream.
//!
//! # Output
//! To the router: `Route`, and one `Outcome` per attempt. To a provider: the job, flow control and
//! cancellation. To the gateway: `Started` once, then `Delta`s, then exactly one `Finished` or
//! `Failed`, unless the client disconnected. `Ignored` reports parameters that a provider drops.
//! Each job carries the request's trace, with a separate span per attempt.
//!
//! A `Delta` is sent only after the previous one is `Taken`, and carries all text buffered in the
//! meantime. The buffer is flushed when the answer ends, so a slow gateway has at most two per
//! request in its mailbox. While there is no text, an `Interim` (prefill progress, or a tool call
//! preview) is sent instead of a `Delta`.
//!
//! *Routing*: waiting for the router to choose a provider. *Opening*: the job was sent, with no
//! reply yet. *Streaming*: the provider has replied. *Suspecting*: the provider is overdue; it may
//! still recover while the router looks for another. *Done*: the request has ended.
//!
//! "route" queries the router, "ask" sends the job to a provider, "cancel" withdraws it, "flow"
//! forwards Full or Ready; "begin" is Started, or Moved after a failover; "text", "end" and "fail"
//! are Delta, Finished and Failed; "quit" stops without notifying the gateway. `>` and a letter
//! give the next phase (`>U` is Suspecting, `>X` is Done); "·" means no effect, and "later" marks
//! the effect of a deadline that this input sets. "another" is an actor or message unrelated to the
//! attempt. Inputs without a row send nothing. Every attempt sends its Outcome when it ends.
//!
//! | input         | Routing | Opening        | Streaming      | Suspecting         | Done   |
//! |---------------|---------|----------------|----------------|--------------------|--------|
//! | Started       | route   | ·              | ·              | ·                  | ·      |
//! | routed        | ask >O  | ·              | ·              | cancel ask >O      | ·      |
//! | unknown model | fail >X | ·              | ·              | ·                  | ·      |
//! | Opened        | cancel  | ·              | ·              | ·                  | cancel |
//! | Opened, late  | cancel  | cancel         | cancel         | cancel             | cancel |
//! | NotOpened     | ·       | route >R       | route >R       | route >R           | ·      |
//! | Accepted      | ·       | begin >S       | ·              | ·                  | ·      |
//! | Tokens        | ·       | cancel route >R | text           | text >S            | ·      |
//! | Tokens, gap   | ·       | cancel route >R | cancel route >R | cancel route >R    | ·      |
//! | Tokens, stop  | ·       | cancel route >R | text cancel end >X | text cancel end >X | ·      |
//! | Beacon        | ·       | >S             | ·              | >S                 | ·      |
//! | Beacon, still | ·       | >S             | ·              | ·                  | ·      |
//! | Waits         | ·       | route          | route          | ·                  | ·      |
//! | Limited       | ·       | route >R       | route >R       | route >R           | ·      |
//! | End           | ·       | cancel route >R | end >X         | end >X             | ·      |
//! | Refused       | ·       | route >R       | route >R       | route >R           | ·      |
//! | no context    | ·       | route >R       | route >R       | route >R           | ·      |
//! | StreamEnded   | ·       | route >R       | route >R       | route >R           | ·      |
//! | Silent        | ·       | route >U       | route >U       | ·                  | ·      |
//! | stream down   | ·       | later route >R | later route >R | later route >R     | ·      |
//! | worker down   | ·       | route >R       | route >R       | route >R           | ·      |
//! | gateway down  | quit >X | cancel quit >X | cancel quit >X | cancel quit >X     | ·      |
//! | ClientGone    | quit >X | cancel quit >X | cancel quit >X | cancel quit >X     | ·      |
//! | Full          | ·       | flow           | flow           | flow >S            | ·      |
//! | Taken         | text    | text           | text           | text               | ·      |
//! | Narrow        | ·       | cancel route >R | cancel route >R | cancel route >R    | ·      |
//! | job returned  | ·       | route >R       | route >R       | route >R           | ·      |
//! | job busy      | ·       | route >R       | route >R       | route >R           | ·      |
//! | route returned | later route | ·              | ·              | later route        | ·      |
//! | text returned | fail >X | cancel fail >X | cancel fail >X | cancel fail >X     | ·      |
//! | overdue       | route   | route >U       | route >U       | route              | ·      |
//! | out of time   | fail >X | cancel fail >X | cancel fail >X | cancel fail >X     | ·      |
//!
//! # Invariants
//! No token is repeated or missing: the log is contiguous, and text comes only from logged tokens.
//! Sent text never changes. There is exactly one Finished or Failed, and nothing after it. A job
//! resumes only on a provider that serves the same model, supports resuming and derives the same
//! prompt tokens. At most [`ATTEMPTS_MAX`] attempts are counted. An attempt is not counted if it is
//! refused as Busy, if it leaves a queue for a free slot elsewhere, or if it is replaced before any
//! reply while the total is below `router::EXCLUDED_MAX`.
//!
//! Progress means a new token, a `Progress` that increased and is within the prompt, or a Beacon
//! whose step count increased within the attempt. An answer may run as long as tokens or `Progress`
//! keep arriving; without them it fails at the client's timeout. These cases end the request, or
//! trigger a failover, sooner:
//!
//! - Resets, crashes, early ends and refusals, before or after Accepted: 16 such attempts, or 3 s
//!   after first running out of providers. Only a token resets the 3 s. If just one provider
//!   accepted and lost the job, the request waits until at least 10 s after its last progress,
//!   since that provider may return. It also waits 10 s if it lost a provider while another's
//!   engine is restarting.
//! - Silence, a partial frame, a repeated Accepted, replies to other attempts, duplicate or empty
//!   Tokens, a Beacon that does not advance: the provider is suspected after a timeout based on its
//!   pace, then replaced. With no other provider, the limit is 10 s for the attempt, and 13 s
//!   including the search and all later attempts.
//! - The same faults on successive providers: 30 s without progress.
//! - Slow or stalled prefill, measured by this node's clock: fail over as soon as the router
//!   expects another provider to finish in half the time (`proxy/moves.rs`).
//! - Advancing Beacons without a token or a `Progress`: fail over after 10 s, or 60 s before
//!   Accepted, doubled with each suspicion. A long prompt is allowed the time a slow computer needs
//!   for the remaining prefill; in a queue and between tokens, 20 ms per prompt token. With no
//!   other provider, the client's timeout applies.
//! - Sporadic tokens: the pace-based timeout, at most 10 s without an advancing Beacon; with such
//!   Beacons, the limits above. Tokens without text count against `max_tokens` and the provider's
//!   context.
//! - Busy: 0.9 s, or the limits of the first case once a provider has accepted the job. Busy after
//!   another reply counts as an attempt.
//! - `PromptMismatch`, or Accepted with a different prompt after the first token: the provider is
//!   excluded permanently; 16 attempts. Accepted with a different `compute` changes no limit. A
//!   provider that has sent tokens and does not support resuming cannot be replaced: the request
//!   fails after 10 s of silence.
//! - A slow upload of the job that advances every second: the client's timeout. The job is not
//!   queued yet, so it has no queue position to lose.
//! - A sleeping computer: 90 s, with status updates to the client, then 10 s for it to start
//!   serving.
//! - All these limits are suspended while the client applies backpressure, and while a
//!   background request waits for spare capacity.
//!
//! A provider that sends Waits after Accepted is requesting a handover. It keeps the job until
//! another provider accepts it (`handover.rs`). A suspected provider that has prefilled 1,024
//! tokens keeps its job for 10 s, and takes the request back if it is ahead again by then
//! (`stalled.rs`).
//!
//! A long conversation moves with its KV cache, under a permit from this request (`permit.rs`). A
//! follower copies the cache while the provider keeps decoding, before a handover or as a standby
//! (`follower.rs`). Follower jobs are not attempts, and the table omits them. A standby may finish
//! its round after the answer ends, which delays the request's stop. `Seen` lists the computers
//! that received the request but did not answer it (`witnesses.rs`).
//!
//! Idle computers may prefill the first layers of a long prompt (`helpers.rs`). Their jobs are not
//! attempts either. They are named to the client first, and end with the provider's prefill.
//!
//! No job or permit is sent outside the request's audience. Narrowing the audience immediately
//! cancels the jobs it excludes, and the answer resumes elsewhere.
//!
//! An answer that fills its provider's context resumes on a provider with a longer one. If there is
//! none, it ends with the reason `length`.
//!
//! # Failure
//! The actor itself never fails. Any provider fault ends the attempt. A Delta that is returned
//! because the gateway's mailbox is full fails the request, since an answer with a gap must not
//! look complete. If a later Delta arrives first, the gateway detects the gap from its offset.
//!
//! # After restart
//! The actor is Temporary and is not restarted. The gateway sees it exit and sends one clear error;
//! streams and workers drop its job.

mod answer;
mod attempt;
mod budget;
mod conversation;
mod delivery;
mod follower;
mod handover;
mod helpers;
mod limits;
mod log;
mod permit;
mod prefill;
mod proxy;
mod refusals;
mod request;
mod scores;
mod search;
mod stalled;
mod text;
mod witnesses;

pub use proxy::RequestProxy;

/// Maximum number of counted attempts; Busy refusals do not count. If more providers fail, the
/// request itself is probably at fault.
pub const ATTEMPTS_MAX: u32 = 16;

#[cfg(test)]
mod tests;
