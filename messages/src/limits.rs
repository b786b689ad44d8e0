//! The limits that both ends of a mailbox or a wire must agree on, each with its reason.

/// A control frame: a Hello, a verdict, a handful of records. 64 KiB holds 30 records of 2 KiB.
pub const CONTROL_FRAME_BYTES_MAX: usize = 64 * 1024;
/// A job as it is asked for. Any job within the limits fits, also when it is resumed at the end of
/// the longest answer: the sum is asserted below.
pub const JOB_FRAME_BYTES_MAX: usize = 1792 * 1024;
/// The same without options, as nodes of the first release take it.
pub const PLAIN_JOB_FRAME_BYTES_MAX: usize = 1664 * 1024;
/// A reply: the largest batch of tokens, which the sum below fits in.
pub const REPLY_FRAME_BYTES_MAX: usize = 272 * 1024;
/// All messages of one prompt together: a context of [`TOKENS_MAX`] at seven bytes a token.
pub const PROMPT_BYTES_MAX: usize = 960 * 1024;
/// Messages of one chat: longer ones exceed every context we serve.
pub const MESSAGES_MAX: usize = 4096;
/// Other files in the prompt of a code completion. Editors send 16 to 64 excerpts.
pub const INFILL_FILES_MAX: usize = 256;
/// Tokens of one request, and so of a resume log: the largest context in common use.
pub const TOKENS_MAX: usize = 131_072;
/// Tokens of one frame: a decode step yields one per job; a re-sent backlog is cut at this.
pub const BATCH_TOKENS_MAX: usize = 256;
/// Bytes of one token: the longest in published vocabularies is under 300.
pub const TOKEN_BYTES_MAX: usize = 1024;
/// Bytes of one piece of a tool call's preview: seconds of the fastest engine's output.
pub const PREVIEW_BYTES_MAX: usize = 16 * 1024;
/// Stop strings of one request: OpenAI's API allows 4; role-play apps send dozens.
pub const STOPS_MAX: usize = 128;
/// Bytes of a control token's name in a stop string: published ones have under 40.
pub const STOP_TOKEN_BYTES_MAX: usize = 64;
/// Sequence breakers of the DRY sampler: clients send four, and the names of their characters.
pub const BREAKERS_MAX: usize = 128;
/// Bytes of one of them: llama.cpp cuts them to this length.
pub const BREAKER_BYTES_MAX: usize = 40;
/// Bytes of a model's preset: a system prompt of 8,000 tokens.
pub const PRESET_BYTES_MAX: usize = 32 * 1024;
/// Bytes of one stop string.
pub const STOP_BYTES_MAX: usize = 256;
/// Bytes of a schema or grammar that an answer must match: fifty tools with all their parameters.
/// A job's form, the schema beside it and its deferred tools share this limit.
pub const FORM_BYTES_MAX: usize = 128 * 1024;
/// Bytes of the variables that a request sets in a chat template: published ones know under ten.
pub const VARIABLES_BYTES_MAX: usize = 4 * 1024;
/// Tokens whose likelihood a request changes: OpenAI's API allows 300.
pub const BIASES_MAX: usize = 300;
/// Pictures of one job: at some hundred tokens each, more fill every usual context.
pub const ATTACHMENTS_MAX: usize = 64;
/// Bytes of a job's files together: an hour of sound as phones record it, or plain at 16 kHz.
pub const MEDIA_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Bytes of a language's code or name: the longest that Whisper knows has 14.
pub const LANGUAGE_BYTES_MAX: usize = 16;
/// Models one node advertises.
pub const MODELS_MAX: usize = 64;
/// Models of one engine that users are shown: those that it serves, and as many that it cannot.
pub const ENGINE_MODELS_MAX: usize = 2 * MODELS_MAX;
/// Models of a mesh that clients are shown: those of four nodes that serve as many as they may.
pub const LISTED_MAX: usize = 256;
/// Addresses one node advertises: interfaces times address families, reflected ones included.
pub const ADDRS_MAX: usize = 16;
/// Bytes of a name (model, network, ticket).
pub const NAME_BYTES_MAX: usize = 128;
/// Lines on a node's hardware: a processor, its memory, and as many GPUs as a large machine has.
pub const HARDWARE_MAX: usize = 16;
/// Features of a program that a node names.
pub const FEATURES_MAX: usize = 32;
/// Bytes of a model's family or mode: published ones have under 32.
pub const LINEAGE_BYTES_MAX: usize = 48;
/// Bytes of a reason shown to a user.
pub const REASON_BYTES_MAX: usize = 256;
/// Bytes of a line of the log that a console shows: longer ones are rare, and cut.
pub const LOG_LINE_BYTES_MAX: usize = 1024;
/// Members of one network that a node remembers; a mesh of this design holds 10,000.
pub const MEMBERS_MAX: usize = 16_384;
/// Members that are shown as dialled and not reached: users look into the first few.
pub const UNREACHED_MAX: usize = 16;
/// Records in one Introductions frame: 32 records of at most 1.9 KiB fit a control frame.
pub const INTRODUCTIONS_MAX: usize = 32;
/// Bytes of one record's value: a prompt of a page. A node keeps 4,096 of one author, 16 MiB.
pub const RECORD_BYTES_MAX: usize = 4096;
/// Bytes of a capabilities record's value: 32 of them fit a frame.
pub const CAPABILITIES_BYTES_MAX: usize = 1024;
/// Bytes of one text of a shared prompt; all of it together is a record.
pub const PROMPT_TEXT_BYTES_MAX: usize = 3072;
/// Commands of a tool that are always accepted.
pub const COMMANDS_MAX: usize = 32;
/// Bytes of one of them.
pub const COMMAND_BYTES_MAX: usize = 512;
/// Members that a network's prompts and permissions are taken from, where not all are trusted.
pub const TRUSTED_MAX: usize = 64;
/// Job streams that one peer may hold open at a worker's node: a gateway's thousand clients over
/// one hop. The transport's windows and queues limit the cost of each.
pub const JOBS_PER_PEER_MAX: usize = 1024;
/// Bytes of control frames that wait in one session's mailbox: sixteen of the largest. An honest
/// peer sends 128 KiB of members every 20 ms at most.
pub const FRAMES_WAITING_BYTES_MAX: usize = 1024 * 1024;
/// Networks that one node carries: each costs a digest per incoming stream, and a roster.
pub const NETWORKS_MAX: usize = 64;
/// Relays of one network: one nearby on each of a few continents. Its members look for each other
/// at all of them.
pub const RELAYS_MAX: usize = 4;
/// Bytes of a relay's address: the longest of a common provider has 60.
pub const RELAY_URL_BYTES_MAX: usize = 96;
/// Memberships that one pass to a relay proves. One of them is enough to be served.
pub const PASS_MEMBERS_MAX: usize = 16;
/// Revoked tickets that one pass names; more take several.
pub const PASS_REVOCATIONS_MAX: usize = 16;
/// Peers that may be in the handshake at once, per network: each costs a session and a deadline.
pub const HANDSHAKES_MAX: usize = 64;

/// The longest form of a `u32` in a frame.
const NUMBER_BYTES_MAX: usize = 5;
/// What a job holds besides messages and tokens: ids, digests, numbers.
const JOB_REST_BYTES: usize = 1024;
/// A job without options.
const PLAIN_JOB_BYTES_MAX: usize = PROMPT_BYTES_MAX
    + MESSAGES_MAX * (1 + NUMBER_BYTES_MAX)
    + TOKENS_MAX * NUMBER_BYTES_MAX
    + JOB_REST_BYTES;

const _: () = assert!(
    PLAIN_JOB_BYTES_MAX <= PLAIN_JOB_FRAME_BYTES_MAX
        && PLAIN_JOB_BYTES_MAX
            + FORM_BYTES_MAX
            + VARIABLES_BYTES_MAX
            + BIASES_MAX * 2 * NUMBER_BYTES_MAX
            + STOPS_MAX * (1 + STOP_TOKEN_BYTES_MAX)
            + BREAKERS_MAX * (1 + BREAKER_BYTES_MAX)
            + ATTACHMENTS_MAX * (1 + 32 + NUMBER_BYTES_MAX)
            <= JOB_FRAME_BYTES_MAX,
    "a job that was taken could not be resumed elsewhere"
);
const _: () = assert!(
    BATCH_TOKENS_MAX * (TOKEN_BYTES_MAX + 2 * NUMBER_BYTES_MAX) + JOB_REST_BYTES
        <= REPLY_FRAME_BYTES_MAX,
    "a batch of tokens could not be sent"
);
/// How far a stamp may be ahead of the local wall clock without being from the future, in
/// microseconds: clocks that nobody sets differ by less.
pub const AHEAD_MAX: u64 = 5 * 60 * 1_000_000;
/// Members of one network that users are shown by name: a status with all of them has 200 kB.
pub const NAMED_MAX: usize = 1_024;
/// Network cards in a record: a cable, Wi-Fi, and two more.
pub const CARDS_MAX: usize = 4;
/// The members of a network that the locator and the waker know of: a neighbourhood.
pub const PLACES_MAX: usize = 256;
/// Children of one application actor. Idle ones take about 1.1 GB.
pub const CHILDREN_MAX: usize = 100_000;
/// Children of all application actors of a node, and their children.
pub const CHILDREN_OF_NODE_MAX: usize = 2 * CHILDREN_MAX;
