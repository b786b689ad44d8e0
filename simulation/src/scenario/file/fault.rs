//! Faults.

use crate::apps::Action;
use crate::drivers::fetcher::HubIs;
use crate::drivers::processes::Health;
use crate::hostile::{Forged, Garbage, Misdeed, Rows, Unfit};
use crate::mesh::settings::Choice;
use crate::scenario::values::{Span, Who};
use crate::{About, DiskFault, EngineFault, Mode};
use messages::Accepting;
use serde::{Deserialize, Serialize};

/// What can happen to a mesh: `do = { kill = 0 }`,
/// `do = { cut = { between = [0, 1], and = [2] } }`, `do = "heal"`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Fault {
    /// The power fails.
    Kill(Who),
    /// The process ends gracefully: its connections are closed.
    Close(Who),
    /// A node that is down boots, with its disk as it was.
    Start(Who),
    /// The process stands still while its clocks go on.
    Freeze(Who),
    /// The machine sleeps: the process stands still, and so does its monotonic clock, as on Linux.
    Suspend(Who),
    /// A frozen or suspended process goes on.
    Thaw(Who),
    /// No packet passes between two groups.
    Cut { between: Vec<Who>, and: Vec<Who> },
    /// No packet passes from one group to another. The other direction does not change.
    CutOneWay { from: Vec<Who>, to: Vec<Who> },
    /// Packets from one group to another wait for so long, an hour at most, and then arrive.
    Clog {
        from: Vec<Who>,
        to: Vec<Who>,
        lasts: Span,
    },
    /// The paths from one group to another get other properties.
    Path {
        from: Vec<Who>,
        to: Vec<Who>,
        is: PathPart,
    },
    /// Every cut is healed.
    Heal,
    /// A node gets another address.
    Rebind(Who),
    /// Every connection between two groups is reset.
    Reset { between: Vec<Who>, and: Vec<Who> },
    /// The node's transport acknowledges what the other node sends, and the node reads none of it.
    StopReading { node: Who, from: Who },
    /// The node reads all that the other node has sent, and goes on reading.
    ReadAgain { node: Who, from: Who },
    /// The engine takes commands and does not answer.
    Wedge(Who),
    /// The engine answers again.
    Unwedge(Who),
    /// The engine stops serving its model.
    Unload(Who),
    /// The engine reports that it is loading its model again, until it restarts.
    Loading(Who),
    /// An actor or driver crashes.
    KillActor { node: Who, actor: Actor },
    /// The mailboxes of an actor or driver have no room for one more message.
    Fill(Fill),
    /// An actor or driver crashes, or the power fails, between two effects of a step.
    Fall(Fall),
    /// The clients of the requests with this name disconnect.
    HangUp(String),
    /// The clients of the requests `of` read so many bytes a second from now on. Without a number
    /// they read as fast as text arrives.
    SlowReader {
        of: String,
        bytes_per_sec: Option<u64>,
    },
    /// The wall clock of a node jumps ahead.
    ClockAhead { node: Who, by: Span },
    /// The wall clock of a node jumps back.
    ClockBack { node: Who, by: Span },
    /// Both clocks of a node drift so much, in parts per million.
    Drift { node: Who, ppm: i32 },
    /// The disk of a node is faulty, or works again.
    Disk { node: Who, is: DiskFault },
    /// The engines of a node are faulty, or work again.
    Engine { node: Who, is: EngineFault },
    /// The network's owner, or the controller that admitted the node, revokes the node's ticket.
    Revoke(Who),
    /// The owner's steward gives the nodes in `keeps` new tickets, and then revokes the node's. The
    /// mesh needs `steward`.
    Remove {
        node: Who,
        #[serde(default)]
        keeps: Vec<Who>,
    },
    /// The node's actors run for a tenth of each round of `late`, so inputs are handled up to so
    /// late: ten seconds at most. Without `late` they run at any time again, once this round is
    /// over.
    Busy {
        node: Who,
        #[serde(default)]
        late: Span,
    },
    /// The node leaves, as by `mesh-node stop`: it takes no job, dials no peer and begins no
    /// session. Answers have ten seconds to end; then the node stops.
    Drain(Who),
    /// A member sends bytes that are no frame.
    Garbage(Bytes),
    /// A member opens job streams and sends nothing on them. With `tokens` it sends more jobs than
    /// the provider has published room for.
    Streams(Streams),
    /// Every connection that a node has lost delivers late messages.
    StaleMessages(Who),
    /// Forged token frames of the request `of` arrive, which no provider has sent.
    Tokens { of: String, how: Forged },
    /// A node publishes a record under each of some ids.
    Publish(Publish),
    /// The node deletes its records under so many ids, counted from 0.
    Withdraw { node: Who, about: About, ids: u64 },
    /// Whether the node sends and receives opt-in records.
    Share { node: Who, on: bool },
    /// A user lets an idle member keep up with long answers, as by `mesh-node network set standby
    /// on`, or ends that.
    Standby { node: Who, on: bool },
    /// A member forwards an invalid record of session 0 of the node `of`.
    Record {
        from: Who,
        to: Who,
        of: usize,
        how: Unfit,
    },
    /// All broadcasts about new records are lost, until `false`.
    #[serde(alias = "lose_news")]
    LoseUpdates(bool),
    /// The relay is down, until `false`.
    RelayGone(bool),
    /// The relay refuses a node from now on.
    RelayRefuses(Who),
    /// The relay of Nostr is down, until `false`.
    NostrGone(bool),
    /// A member introduces itself as a program of another version does: one field is unknown, one
    /// is missing, and one cannot be read.
    Introduce { from: Who, to: Who },
    /// A member makes up so many other members, by its own ticket if all nodes share one, and tells
    /// a peer. They claim to serve the network's model.
    FalseOffers { from: Who, to: Who, count: u64 },
    /// A member sends a peer well-formed frames that no honest one would send.
    Misbehave { from: Who, to: Who, by: Misdeed },
    /// The database of a node that is down gets further rows.
    Rows { node: Who, of: Rows },
    /// A user asks for a ticket, as by `mesh-node ticket new`.
    Ticket(Who),
    /// A user chooses whom the node serves, as by `mesh-node network set accepting busy`.
    Accepting { node: Who, is: Accepting },
    /// The owner of a running node lends nothing, as after `mesh-node pause`.
    Pause(Who),
    /// The owner of a running node lends again.
    Resume(Who),
    /// The owner of a running node limits the requests of each person in a day. Without a number
    /// there is no limit.
    Limit { node: Who, requests: Option<u64> },
    /// That owner takes so many requests of members at once. Without a number there is no cap.
    AtOnce { node: Who, requests: Option<u32> },
    /// That owner lets members wake the computer, or ends that. The mesh needs `lan`.
    Wakeable { node: Who, on: bool },
    /// That owner turns the local search for lost members on or off. The mesh needs `lan`.
    LocalSearch { node: Who, on: bool },
    /// The user of a running node changes any other setting.
    Set { node: Who, to: Choice },
    /// Somebody has last used a node's keyboard so long ago. From now on its system reports the
    /// idle time, and resets that at each resume.
    Input {
        node: Who,
        #[serde(default)]
        ago: Span,
    },
    /// A model's file is written. The home has its models below `/models`, and its downloads below
    /// `/models/hub`. Files with the same `weights` are copies. Each gibibyte takes five seconds to
    /// digest, and no device serves more than eight.
    PutModel {
        node: Who,
        path: String,
        weights: u64,
        #[serde(default)]
        gib: u64,
    },
    /// A model's file is deleted.
    DeleteModel { node: Who, path: String },
    /// The owner of a running node names a model or a path, as by `mesh-node models load NAME`.
    LoadModel { node: Who, model: String },
    /// That owner unloads one.
    UnloadModel { node: Who, model: String },
    /// A client names a model that nobody serves, so the library looks for it in the home.
    WantModel { node: Who, model: String },
    /// Something happens to a model's process on a `scheduled` node, or to all its processes.
    Process {
        node: Who,
        model: Option<String>,
        is: Health,
    },
    /// The user of a node with `apps` does something with chats or files.
    User { node: Who, does: Action },
    /// The user of a running node with an engine gets a model on its page. The hub has
    /// `org/scripted` and `org/other`, in one and two files of 30.5 MiB. Providers give `scripted`.
    Download { node: Who, model: String },
    /// That user stops a download, and takes it off the list.
    ForgetDownload { node: Who, model: String },
    /// How a node reaches the hub.
    Hub { node: Who, is: HubIs },
    /// A provider gives members another file than that of its model, with digests that fit it.
    WrongFile(Who),
    /// The owner of a running node lends so many gibibytes to split models; 0 ends that.
    LendMemory { node: Who, gib: u64 },
    /// A user at a node chooses what a tool may do there.
    Permit { node: Who, tool: String, mode: Mode },
    /// A user at a node changes a prompt, or adds it.
    Edit {
        node: Who,
        prompt: String,
        says: String,
    },
    /// A node that is down forgets the network. When it starts, it joins again by a new ticket.
    Forget(Who),
    /// Somebody copies the folder of a node.
    Copy(Who),
    /// A node that is down gets its folder back as it was copied.
    Restore(Who),
    /// A node publishes so many records whose keys begin with the same three half bytes as the key
    /// of session 0 of the node `around`.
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
    /// How many ids.
    pub(crate) ids: u64,
    /// The first id.
    #[serde(default)]
    pub(crate) first: u64,
    pub(crate) value: String,
    /// The value is repeated until it has so many bytes.
    #[serde(default)]
    pub(crate) bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Fill {
    pub(crate) node: Who,
    pub(crate) actor: Actor,
    /// Whether messages from the node itself still have room.
    #[serde(default)]
    pub(crate) leaves_reserve: bool,
}

/// What a member sends instead of a frame.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Bytes {
    pub(crate) from: Who,
    pub(crate) to: Who,
    pub(crate) bytes: Garbage,
    /// The seed of the bytes. By default it is drawn.
    pub(crate) noise: Option<u64>,
}

/// A crash between two effects.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Fall {
    pub(crate) node: Who,
    /// With `"any"`, the actor whose step it is. By default the node's power fails.
    pub(crate) actor: Option<Actor>,
    /// So many more effects happen on the node first.
    pub(crate) effects: u64,
}

/// Job streams of a member that breaks the rules.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Streams {
    pub(crate) from: Who,
    pub(crate) to: Who,
    pub(crate) count: u64,
    /// Tokens that each job asks for. By default nothing is sent on the stream.
    pub(crate) tokens: Option<u32>,
}

/// The properties of a path. A delay that is not given is the usual one of the mesh.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PathPart {
    /// The least delay.
    pub(crate) latency: Option<Span>,
    /// The greatest extra delay.
    pub(crate) jitter: Option<Span>,
    /// A rare longer delay on top of the jitter.
    pub(crate) tail: Option<TailPart>,
    /// How many of a thousand packets are lost.
    #[serde(default)]
    pub(crate) loss: u16,
    /// How many of a thousand packets arrive twice.
    #[serde(default)]
    pub(crate) duplicates: u16,
    /// How many of a thousand packets arrive out of order.
    #[serde(default)]
    pub(crate) reordered: u16,
    /// The capacity. By default it is unlimited.
    pub(crate) bytes_per_sec: Option<u64>,
}

/// Rare long delays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TailPart {
    /// How many of a thousand packets take longer.
    pub(crate) permille: u16,
    /// The longest extra delay.
    pub(crate) extra: Span,
}

/// The actors or drivers of one type on a node, or one of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Actor {
    /// The disk's driver.
    Store,
    /// The network's driver.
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
    /// A client of Nostr.
    Nostr,
    /// A `PeerSession`.
    Session,
    /// The `Router`.
    Router,
    /// A `RequestProxy`.
    Request,
    /// The driver that clients talk to.
    Gateway,
    /// The `Observer`.
    Observer,
    /// The `Lender`.
    Lender,
    /// The driver of the lender's files.
    LendingStore,
    /// The driver that measures the idle time.
    IdleProbe,
    /// Who may use and manage a node with `apps`.
    Access,
    /// Its driver.
    AccessStore,
    /// The `Library`.
    Library,
    /// The driver of the library's files.
    ModelStore,
    /// The scheduler of a `scheduled` node.
    Scheduler,
    /// The exchange of a node with `apps`.
    Exchange,
    /// The application actor of this name.
    App(String),
    /// The `Downloader`.
    Downloader,
    /// The driver of downloads.
    Fetcher,
    /// The `Splitter`.
    Splitter,
    /// The splitter's driver.
    SplitStore,
    /// The `StageHost`.
    StageHost,
    /// The driver of stages.
    StageRunner,
    /// Changes of membership that take several steps.
    Steward,
    /// The `Waker`.
    Waker,
    /// The `Locator`.
    Locator,
    /// The driver of both.
    Lan,
    /// One that is drawn from all that are alive, except streams and requests.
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
