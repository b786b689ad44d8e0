//! The schema for faults.

use crate::apps::Action;
use crate::drivers::fetcher::HubIs;
use crate::drivers::processes::Health;
use crate::hostile::{Forged, Garbage, Misdeed, Rows, Unfit};
use crate::mesh::settings::Choice;
use crate::scenario::values::{Span, Who};
use crate::{About, DiskFault, EngineFault, Mode};
use messages::Accepting;
use serde::{Deserialize, Serialize};

/// A fault to inject: `do = { kill = 0 }`, `do = { cut = { between = [0, 1], and = [2] } }`, `do =
/// "heal"`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fault {
    /// The node loses power.
    Kill(Who),
    /// The process exits gracefully, closing its connections.
    Close(Who),
    /// A node that is down boots from its existing disk.
    Start(Who),
    /// The process is paused while its clocks keep running.
    Freeze(Who),
    /// The computer sleeps: both the process and its monotonic clock stop, as on Linux.
    Suspend(Who),
    /// A frozen or suspended process resumes.
    Thaw(Who),
    /// Partitions two groups from each other.
    Cut { between: Vec<Who>, and: Vec<Who> },
    /// Blocks packets from one group to another. The reverse direction is unaffected.
    CutOneWay { from: Vec<Who>, to: Vec<Who> },
    /// Holds packets from one group to another for this long, up to an hour, then delivers them.
    Clog {
        from: Vec<Who>,
        to: Vec<Who>,
        lasts: Span,
    },
    /// Changes the properties of the paths from one group to another.
    Path {
        from: Vec<Who>,
        to: Vec<Who>,
        is: PathPart,
    },
    /// Heals all cuts.
    Heal,
    /// A node gets a new address.
    Rebind(Who),
    /// Resets all connections between two groups.
    Reset { between: Vec<Who>, and: Vec<Who> },
    /// The node stops reading from a peer, while its transport keeps acknowledging packets.
    StopReading { node: Who, from: Who },
    /// The node resumes reading from a peer, starting with the backlog.
    ReadAgain { node: Who, from: Who },
    /// The engine accepts commands but does not respond.
    Wedge(Who),
    /// The engine responds again.
    Unwedge(Who),
    /// The engine stops serving its model.
    Unload(Who),
    /// The engine reports its model as loading until it restarts.
    Loading(Who),
    /// An actor or driver crashes.
    KillActor { node: Who, actor: Actor },
    /// Fills the mailboxes of an actor or driver.
    Fill(Fill),
    /// An actor or driver crashes, or the node loses power, between two effects of a step.
    Fall(Fall),
    /// The clients of the requests with this name disconnect.
    HangUp(String),
    /// Throttles the clients of the requests `of` to this many bytes per second. Omit the number to
    /// remove the limit.
    SlowReader {
        of: String,
        bytes_per_sec: Option<u64>,
    },
    /// A node's wall clock jumps forward.
    ClockAhead { node: Who, by: Span },
    /// A node's wall clock jumps back.
    ClockBack { node: Who, by: Span },
    /// Both of a node's clocks drift at this rate, in parts per million.
    Drift { node: Who, ppm: i32 },
    /// Injects or clears a disk fault on a node.
    Disk { node: Who, is: DiskFault },
    /// Injects or clears a fault in a node's engines.
    Engine { node: Who, is: EngineFault },
    /// The network's owner, or the controller that admitted the node, revokes the node's ticket.
    Revoke(Who),
    /// The owner's steward reissues tickets to the nodes in `keeps`, then revokes the node's
    /// ticket. Requires `steward`.
    Remove {
        node: Who,
        #[serde(default)]
        keeps: Vec<Who>,
    },
    /// The node's actors run for only a tenth of each `late` period, which delays inputs by up to
    /// `late` (at most ten seconds). Omit `late` to return to normal after the current period.
    Busy {
        node: Who,
        #[serde(default)]
        late: Span,
    },
    /// The node drains, as with `mesh-node stop`: it accepts no jobs, dials no peers and starts no
    /// sessions. It stops after giving running jobs ten seconds to finish.
    Drain(Who),
    /// A member sends bytes that are not a valid frame.
    Garbage(Bytes),
    /// A member opens job streams and leaves them idle. With `tokens`, it sends more jobs than the
    /// provider's advertised capacity.
    Streams(Streams),
    /// Late messages arrive on every connection that a node has lost.
    StaleMessages(Who),
    /// Forged token frames arrive for the request `of`.
    Tokens { of: String, how: Forged },
    /// A node publishes one record for each id in a range.
    Publish(Publish),
    /// The node deletes its records with this many ids, starting at 0.
    Withdraw { node: Who, about: About, ids: u64 },
    /// Whether the node sends and receives opt-in records.
    Share { node: Who, on: bool },
    /// Enables or disables standbys for long responses, as with `mesh-node network set standby on`.
    Standby { node: Who, on: bool },
    /// A member forwards an invalid record for session 0 of node `of`.
    Record {
        from: Who,
        to: Who,
        of: usize,
        how: Unfit,
    },
    /// Drops all record update broadcasts until set to `false`.
    LoseUpdates(bool),
    /// Takes the relay down until set to `false`.
    RelayGone(bool),
    /// The relay refuses a node from now on.
    RelayRefuses(Who),
    /// Takes the Nostr relay down until set to `false`.
    NostrGone(bool),
    /// A member sends an introduction as if from another version: one field is unknown, one is
    /// missing and one is unparsable.
    Introduce { from: Who, to: Who },
    /// A member invents this many members and announces them to a peer, using its own ticket if all
    /// nodes share one. They claim to serve the network's model.
    FalseOffers { from: Who, to: Who, count: u64 },
    /// A member sends a peer well-formed frames that an honest node would never send.
    Misbehave { from: Who, to: Who, by: Misdeed },
    /// Adds rows to the database of a node that is down.
    Rows { node: Who, of: Rows },
    /// A user requests a ticket, as with `mesh-node ticket new`.
    Ticket(Who),
    /// A user changes the node's admission setting, as with `mesh-node network set accepting busy`.
    Accepting { node: Who, is: Accepting },
    /// The owner of a running node pauses lending, as with `mesh-node pause`.
    Pause(Who),
    /// The owner of a running node resumes lending.
    Resume(Who),
    /// The owner of a running node sets a daily request limit per user. Omit the number for no
    /// limit.
    Limit { node: Who, requests: Option<u64> },
    /// The node's owner caps concurrent requests from members. Omit the number for no cap.
    AtOnce { node: Who, requests: Option<u32> },
    /// The node's owner allows or forbids members to wake the computer. Requires `lan`.
    Wakeable { node: Who, on: bool },
    /// The node's owner turns LAN discovery of lost members on or off. Requires `lan`.
    LocalSearch { node: Who, on: bool },
    /// The user of a running node changes any other setting.
    Set { node: Who, to: Choice },
    /// The node's last keyboard input was this long ago. From now on its OS reports the idle time,
    /// and resets it on every resume.
    Input {
        node: Who,
        #[serde(default)]
        ago: Span,
    },
    /// Writes a model file. Models live under `/models`, and downloads under `/models/hub`. Files
    /// with the same `weights` are identical. Hashing takes five seconds per GiB, and no device
    /// serves more than 8 GiB.
    PutModel {
        node: Who,
        path: String,
        weights: u64,
        #[serde(default)]
        gib: u64,
    },
    /// Deletes a model file.
    DeleteModel { node: Who, path: String },
    /// The owner of a running node loads a model by name or path, as with `mesh-node models load
    /// NAME`.
    LoadModel { node: Who, model: String },
    /// The node's owner unloads a model.
    UnloadModel { node: Who, model: String },
    /// A client requests a model that no node serves, so the library searches the home directory.
    WantModel { node: Who, model: String },
    /// Changes the health of a model's process, or of all processes, on a `scheduled` node.
    Process {
        node: Who,
        model: Option<String>,
        is: Health,
    },
    /// The user of a node acts on chats, files or updates. The first two need `apps`.
    User { node: Who, does: Action },
    /// The user of a running node with an engine downloads a model from the web UI. The hub has
    /// `org/scripted` (one file) and `org/other` (two), at 30.5 MiB per file. Providers share
    /// `scripted`.
    Download { node: Who, model: String },
    /// The user cancels a download and removes it from the list.
    ForgetDownload { node: Who, model: String },
    /// Sets a node's connectivity to the hub.
    Hub { node: Who, is: HubIs },
    /// A provider sends members the wrong file for its model, with matching digests.
    WrongFile(Who),
    /// The owner of a running node lends this many GiB to split models. 0 stops lending.
    LendMemory { node: Who, gib: u64 },
    /// A user sets a tool's permission on a node.
    Permit { node: Who, tool: String, mode: Mode },
    /// A user edits or adds a prompt on a node.
    Edit {
        node: Who,
        prompt: String,
        says: String,
    },
    /// A node that is down forgets the network. On its next start it rejoins with a new ticket.
    Forget(Who),
    /// Backs up a node's folder.
    Copy(Who),
    /// Restores the folder of a node that is down from the backup.
    Restore(Who),
    /// A node publishes this many records whose keys share their first three nibbles with the key
    /// for session 0 of node `around`.
    Crowd {
        node: Who,
        around: usize,
        ids: usize,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Publish {
    pub(crate) node: Who,
    pub(crate) about: About,
    /// The number of ids.
    pub(crate) ids: u64,
    /// The first id.
    #[serde(default)]
    pub(crate) first: u64,
    pub(crate) value: String,
    /// The value is repeated until it reaches this many bytes.
    #[serde(default)]
    pub(crate) bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Fill {
    pub(crate) node: Who,
    pub(crate) actor: Actor,
    /// Whether to leave room for the node's own messages.
    #[serde(default)]
    pub(crate) leaves_reserve: bool,
}

/// Garbage that a member sends instead of a frame.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bytes {
    pub(crate) from: Who,
    pub(crate) to: Who,
    pub(crate) bytes: Garbage,
    /// The seed for the bytes. Random by default.
    pub(crate) noise: Option<u64>,
}

/// A crash between two effects.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Fall {
    pub(crate) node: Who,
    /// `"any"` crashes whichever actor is running the step. By default the node loses power.
    pub(crate) actor: Option<Actor>,
    /// The number of effects that the node executes before the crash.
    pub(crate) effects: u64,
}

/// Job streams opened by a misbehaving member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Streams {
    pub(crate) from: Who,
    pub(crate) to: Who,
    pub(crate) count: u64,
    /// The number of tokens that each job requests. By default the streams stay idle.
    pub(crate) tokens: Option<u32>,
}

/// The properties of a path. Omitted delays default to those of the mesh.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PathPart {
    /// The minimum delay.
    pub(crate) latency: Option<Span>,
    /// The maximum extra delay.
    pub(crate) jitter: Option<Span>,
    /// Tail latency, added on top of the jitter.
    pub(crate) tail: Option<TailPart>,
    /// Packets lost per thousand.
    #[serde(default)]
    pub(crate) loss: u16,
    /// Packets duplicated per thousand.
    #[serde(default)]
    pub(crate) duplicates: u16,
    /// Packets reordered per thousand.
    #[serde(default)]
    pub(crate) reordered: u16,
    /// The bandwidth. Unlimited by default.
    pub(crate) bytes_per_sec: Option<u64>,
}

/// Tail latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TailPart {
    /// Packets delayed per thousand.
    pub(crate) permille: u16,
    /// The maximum extra delay.
    pub(crate) extra: Span,
}

/// Selects actors or drivers on a node, by type or individually.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Actor {
    /// The disk driver.
    Store,
    /// The network driver.
    Transport,
    /// An engine.
    Engine,
    /// An `InferenceWorker`.
    Worker,
    /// A `Roster`.
    Roster,
    /// A `GossipStore`.
    Records,
    /// A `CatalogPublisher`.
    Publisher,
    /// A `RelaySignaler`.
    Signaler,
    /// A Nostr client.
    Nostr,
    /// A `PeerSession`.
    Session,
    /// The `Router`.
    Router,
    /// A `RequestProxy`.
    Request,
    /// The driver that serves clients.
    Gateway,
    /// The `Observer`.
    Observer,
    /// The `Lender`.
    Lender,
    /// The lender's storage driver.
    LendingStore,
    /// The driver that measures idle time.
    IdleProbe,
    /// The access control actor on a node with `apps`.
    Access,
    /// The access control actor's storage driver.
    AccessStore,
    /// The `Library`.
    Library,
    /// The library's storage driver.
    ModelStore,
    /// The scheduler of a `scheduled` node.
    Scheduler,
    /// The exchange of a node with `apps`.
    Exchange,
    /// The application actor with this name.
    App(String),
    /// The `Downloader`.
    Downloader,
    /// The download driver.
    Fetcher,
    /// The `Splitter`.
    Splitter,
    /// The splitter's driver.
    SplitStore,
    /// The `StageHost`.
    StageHost,
    /// The driver that runs stages.
    StageRunner,
    /// The actor that carries out multi-step membership changes.
    Steward,
    /// The `Placer`.
    Placer,
    /// The `Waker`.
    Waker,
    /// The `Locator`.
    Locator,
    /// The driver shared by the waker and the locator.
    Lan,
    /// A random live actor, excluding streams and requests.
    Any,
    /// The engine of this device.
    EngineOf(u16),
    /// The worker of this device.
    WorkerOf(u16),
    /// The session with this node.
    SessionWith(usize),
    /// The proxy of the request with this name.
    RequestOf(String),
}
