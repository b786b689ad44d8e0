//! The files and folders in a node's home, and how backups treat each.

/// How backups treat an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Backed up as a database export, because a running node writes to it.
    Database,
    /// Copied into backups.
    Data,
    /// Not part of this node's state, so backup and uninstall leave it alone.
    Separate,
    /// Can be regenerated, or is only meaningful while a program runs.
    Cache,
}

macro_rules! entries {
    ($($(#[$doc:meta])* $entry:ident = $name:literal, $kind:ident;)+) => {
        $($(#[$doc])* pub const $entry: &str = $name;)+

        /// All entries. The keys come last because they identify the folder as a home, which an
        /// interrupted removal needs in order to resume.
        pub const ENTRIES: &[(&str, Kind)] = &[$(($entry, Kind::$kind)),+];
    };
}

entries! {
    /// Networks, tickets, records and their settings.
    STATE = "state.redb", Database;
    /// Marks a home that was initialised with a key and a database.
    BEGUN = "begun", Database;
    /// The user's settings.
    CONFIG = "config.toml", Data;
    /// The pause state, limits and API keys.
    RULES = "rules.json", Data;
    /// The nodes allowed to inspect this one.
    ADMINS = "admins", Data;
    /// Maps helper names to the computers they resolved to.
    HELPERS = "helpers.json", Data;
    /// The computers with which the user has agreed to run a model.
    GROUP = "group.json", Data;
    /// Usage records, one file per day.
    USAGE = "usage", Data;
    /// Chats and their images.
    CONVERSATIONS = "conversations", Data;
    /// The user's custom instructions for every chat.
    INSTRUCTIONS = "instructions.txt", Data;
    /// The last connection time of each member.
    SEEN = "seen.json", Data;
    /// The models that were loaded while the node ran.
    SERVED = "served", Data;
    /// The UDP port advertised in tickets.
    PORT = "port", Data;
    /// Used invitation codes, which must not be reissued.
    USED_CODES = "codes.used", Data;
    /// Files kept by an import from another program's folder.
    IMPORTED = "imported", Data;
    /// The files of nodes replaced by a restore.
    REPLACED = "replaced", Separate;
    /// Downloaded and user-supplied models, and the download list.
    MODELS = "models", Separate;
    /// Files received from members, unless the program specifies another folder.
    RECEIVED = "received", Separate;
    /// Chats from the user's other computers, while in transfer or open.
    INCOMING = "incoming", Cache;
    /// Chat answers still being generated.
    DRAFTS = "drafts", Cache;
    /// Tool calls the user always approves. Restoring a backup would revive revoked approvals.
    APPROVED = "approved.json", Cache;
    /// Upstream servers marked as the user's own. After a move, an address may be another server.
    UPSTREAMS = "upstreams.json", Cache;
    /// Files uploaded from the web page and not yet sent.
    OUTGOING = "outgoing", Cache;
    /// Stages of members' split models.
    STAGES = "stages", Cache;
    /// Model digests and compiled GPU kernels.
    CACHE = "cache", Cache;
    /// Database exports staged for a backup. Kept out of the cache, which engines can write to.
    EXPORTS = "exports", Cache;
    /// Space for storing revocations on a full disk. No user's file in another folder has its name.
    RESERVE = "mesh-node.reserve", Cache;
    /// The journal of an unfinished import.
    IMPORTING = "importing", Cache;
    /// Marks an unfinished restore.
    RESTORING = "restoring", Cache;
    /// Marks a restore whose user has yet to review who has access.
    RESTORED = "restored", Cache;
    /// Phones and the guest link allowed to connect. Restoring a backup would revive removed ones.
    VISITORS = "visitors.json", Cache;
    /// Marks a node that has started, and has not stopped cleanly since.
    RUNNING = "running", Cache;
    /// The flags of the running node.
    FLAGS = "flags.json", Cache;
    /// Marks a running node whose sandbox is off.
    UNCONFINED = "unconfined", Cache;
    /// Redirects a browser to a login link.
    LOGIN_PAGE = "console.html", Cache;
    /// Held while a command changes the settings.
    CONFIG_LOCK = "config.lock", Cache;
    /// Held by commands that share a node started by one of them.
    RUN_LOCK = "run.lock", Cache;
    /// The shared node's boot number.
    RUN_NODE = "run.node", Cache;
    /// The shared node's log.
    RUN_LOG = "run.log", Cache;
    /// The log of a node without a terminal.
    LOG = "log.txt", Cache;
    /// The previous log file.
    OLD_LOG = "log.txt.old", Cache;
    /// The control socket.
    SOCKET = "control.sock", Cache;
    /// The control socket's path, if it is outside the home.
    SOCKET_PATH = "control.path", Cache;
    /// Held while a node runs. Contains its process id.
    LOCK = "lock", Cache;
    /// Secret keys for the node, co-owned networks and Nostr.
    IDENTITY = "identity", Data;
}

/// Suffix of the `.NAME` temporary file used for replacing a file. A crash can leave one behind.
pub const UNFINISHED: &str = ".mesh-node-new";

/// Whether a restore has suspended access that its user has yet to confirm. An empty marker
/// suspends nothing.
#[must_use]
pub fn is_restored(home: &std::path::Path) -> bool {
    std::fs::metadata(home.join(RESTORED)).is_ok_and(|it| it.len() > 0)
}

/// The kind of an entry, or `None` if nodes never write that name.
#[must_use]
pub fn kind_of(name: &str) -> Option<Kind> {
    if name.starts_with('.') && name.ends_with(UNFINISHED) {
        return Some(Kind::Cache);
    }
    let entry = ENTRIES.iter().find(|(known, _)| *known == name);
    entry.map(|(_, kind)| *kind)
}
