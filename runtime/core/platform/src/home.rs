//! The name of every file and folder in a node's home, and what a backup does with each.

/// What an entry of a home holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A backup has an export of the database in its place, because a running node writes it.
    Database,
    /// A backup has a copy.
    Data,
    /// It is not this node's own: neither a backup nor an uninstall touches it.
    Separate,
    /// It can be made again, or means something only while a program runs.
    Cache,
}

macro_rules! entries {
    ($($(#[$doc:meta])* $entry:ident = $name:literal, $kind:ident;)+) => {
        $($(#[$doc])* pub const $entry: &str = $name;)+

        /// All entries. The keys come last: without them the folder is no node's, and a removal
        /// that was cut off could not continue.
        pub const ENTRIES: &[(&str, Kind)] = &[$(($entry, Kind::$kind)),+];
    };
}

entries! {
    /// Networks, tickets, records and their settings.
    STATE = "state.redb", Database;
    /// Marks a home that has had a key and a database.
    BEGUN = "begun", Database;
    /// The user's settings.
    CONFIG = "config.toml", Data;
    /// The pause, limits and API keys.
    RULES = "rules.json", Data;
    /// The nodes that may look into this one.
    ADMINS = "admins", Data;
    /// Whom the names of helpers stand for.
    HELPERS = "helpers.json", Data;
    /// The computers with which its user has agreed to run a model.
    GROUP = "group.json", Data;
    /// A file of usage for each day.
    USAGE = "usage", Data;
    /// Chats and their pictures.
    CONVERSATIONS = "conversations", Data;
    /// What its user tells the model in every chat.
    INSTRUCTIONS = "instructions.txt", Data;
    /// When each member was last connected.
    SEEN = "seen.json", Data;
    /// The models that were loaded while the node ran.
    SERVED = "served", Data;
    /// The UDP port, which tickets name.
    PORT = "port", Data;
    /// The codes that cannot be given out again.
    USED_CODES = "codes.used", Data;
    /// What an import has kept of another program's folder.
    IMPORTED = "imported", Data;
    /// The files of nodes that a restore has replaced.
    REPLACED = "replaced", Separate;
    /// Model files: downloads, their list, and the user's own.
    MODELS = "models", Separate;
    /// The files that members have sent, unless the program names another folder.
    RECEIVED = "received", Separate;
    /// Chats of the user's other computers, while they arrive or are open.
    INCOMING = "incoming", Cache;
    /// The answers of chats, while they are being written.
    DRAFTS = "drafts", Cache;
    /// The tool calls that its user always approves. A backup would bring forgotten ones back.
    APPROVED = "approved.json", Cache;
    /// Which upstream servers are its user's own. An address may mean another one after a move.
    UPSTREAMS = "upstreams.json", Cache;
    /// Files that the page has uploaded, until they are sent.
    OUTGOING = "outgoing", Cache;
    /// Parts of members' models.
    STAGES = "stages", Cache;
    /// Digests of models, and programs for GPUs.
    CACHE = "cache", Cache;
    /// Exports of the database on their way to a backup. Engines may write the cache.
    EXPORTS = "exports", Cache;
    /// The journal of an unfinished import.
    IMPORTING = "importing", Cache;
    /// Marks an unfinished restore.
    RESTORING = "restoring", Cache;
    /// Marks a restore whose user has yet to review who has access.
    RESTORED = "restored", Cache;
    /// The phones and the guest link that may connect. A backup would bring removed ones back.
    VISITORS = "visitors.json", Cache;
    /// The flags of the running node.
    FLAGS = "flags.json", Cache;
    /// Marks a running node whose sandbox is off.
    UNCONFINED = "unconfined", Cache;
    /// Leads a browser to a link that logs it in.
    LOGIN_PAGE = "console.html", Cache;
    /// Held while a command changes the settings.
    CONFIG_LOCK = "config.lock", Cache;
    /// Held by the commands that share a node which one of them has started.
    RUN_LOCK = "run.lock", Cache;
    /// That node's boot.
    RUN_NODE = "run.node", Cache;
    /// That node's log.
    RUN_LOG = "run.log", Cache;
    /// The log of a node without a terminal.
    LOG = "log.txt", Cache;
    /// The part before it.
    OLD_LOG = "log.txt.old", Cache;
    /// The control socket.
    SOCKET = "control.sock", Cache;
    /// Where the control socket is, if not here.
    SOCKET_PATH = "control.path", Cache;
    /// Held while a node runs, and names its process.
    LOCK = "lock", Cache;
    /// The secret keys: the node's, those of co-owned networks, and that for Nostr.
    IDENTITY = "identity", Data;
}

/// A file is replaced by way of `.NAME` with this ending, which a crash can leave behind.
pub const UNFINISHED: &str = ".mesh-node-new";

/// The kind of an entry; nothing if no node writes one of this name.
#[must_use]
pub fn kind_of(name: &str) -> Option<Kind> {
    if name.starts_with('.') && name.ends_with(UNFINISHED) {
        return Some(Kind::Cache);
    }
    let entry = ENTRIES.iter().find(|(known, _)| *known == name);
    entry.map(|(_, kind)| *kind)
}
