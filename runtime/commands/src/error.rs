//! Why a command is not carried out.

use crate::client::ConfigError;
use crate::remove::{Guest, Obstacle};
use driver_control::{ClientError, LocalError};
use driver_store::HomeError;
use management::JoinError;
use messages::lending::PERSONS_MAX;
use messages::{Name, NotFound, Rank, TicketError, library, steward};
use std::io;
use std::path::{Path, PathBuf};

/// Why a command is not carried out. Its text is a sentence for the user, and [`Error::code`] is
/// for programs.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the sentence of each variant describes it")]
pub enum Error {
    #[error(transparent)]
    Socket(#[from] ClientError),
    #[error(transparent)]
    Local(#[from] LocalError),
    /// The node's own sentence.
    #[error("{0}")]
    Refused(String),
    #[error("the node's answer does not fit the request")]
    OtherAnswer,
    #[error(transparent)]
    Home(#[from] HomeError),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The rules or the usage cannot be read or written.
    #[error("{0}")]
    Storage(String),
    #[error("the change is saved, and holds from the node's next start on: {0}")]
    NotApplied(Box<Self>),
    #[error("the system gives no random numbers, or no threads: {0}")]
    System(String),

    #[error(
        "{0:?} is no name: a name has letters, digits, blanks and - _ . and is {max} bytes at most",
        max = Name::BYTES_MAX
    )]
    InvalidName(String),
    #[error("write a number with its unit, as in 20GiB or 500MiB, or off")]
    InvalidSize,
    #[error("{}", no_lender(.0))]
    NoLender(Vec<String>),
    #[error("{0} is already split by the setting `with`. Remove that, and start the node again")]
    SplitByFlag(String),
    #[error("Two different models are called {0}. Delete or rename one of them first.")]
    SharedName(String),
    #[error("{text} fits several computers: {}. Name them one by one", fitting.join(", "))]
    AmbiguousLender { text: String, fitting: Vec<String> },

    #[error(
        "the running node does not report that network: `mesh-node status` lists its networks. \
         After an update, start the node again"
    )]
    NoNetwork,
    #[error("{text} is not a network id: {why}")]
    NoNetworkId { text: String, why: Box<Self> },
    #[error("{text} is not a network id, nor a network's name: {why}")]
    UnknownNetwork { text: String, why: NotFound },
    #[error(
        "this computer has joined several networks ({}): name one with --network",
        .0.join(", ")
    )]
    SeveralNetworks(Vec<String>),
    #[error("--network {text} fits several networks: {}. Write the id of one", fitting.join(", "))]
    AmbiguousNetwork { text: String, fitting: Vec<String> },
    #[error("{text}: {why}")]
    UnknownMember { text: String, why: NotFound },
    #[error("{0} is this computer")]
    ThisComputer(String),
    #[error("{text} is not a member of {network}")]
    NotMember { text: String, network: String },

    #[error("This computer cannot invite to {network}.{} Ask {}.", later(*rank), any_of(others))]
    MayNotInvite {
        network: String,
        rank: Rank,
        /// Some members that may.
        others: Vec<String>,
    },
    #[error(
        "no other computer can use a code: the node listens only on this computer. Start it with \
         another address in --listen, or in `listen` of config.toml"
    )]
    ListensLocally,
    #[error(
        "this is a public id, not a ticket: on the node that invites you, `mesh-node ticket new` \
         prints one"
    )]
    IdForTicket,
    #[error("this is the address of a community: mesh-node network add joins it")]
    CommunityForTicket,
    #[error("a code has 8 digits, as in 4821-9037: {0}")]
    InvalidCode(String),
    #[error("write the relay's name after the @, as in 4821-9037@relay.example.org:8443")]
    InvalidRelay,
    /// Nobody has exchanged the code for a ticket.
    #[error("{0}")]
    CodeRefused(String),
    #[error(transparent)]
    Ticket(#[from] TicketError),
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error("this is neither a ticket nor a ticket's key: {0}")]
    NoTicketKey(Box<Self>),
    #[error("this is neither a ticket nor a ticket's key, nor the name of one")]
    UnknownTicket,
    #[error("several tickets fit: name one by its key, as `ticket list` shows it")]
    AmbiguousTicket,

    #[error("{name} cannot be removed: {why}")]
    MayNotRemove { name: String, why: Obstacle },
    #[error(
        "these guests would go too: {}. Add --keep-guests, --with-guests, or --keep NAME for each \
         who stays",
        Vec::from_iter(.0.iter().map(|it| &*it.name)).join(", ")
    )]
    GuestsUndecided(Vec<Guest>),
    #[error("--keep {0}: nobody of that name would go too")]
    UnknownGuest(String),
    #[error(
        "--keep {text} fits several invitations ({}): write the whole name of each who stays",
        fitting.join(", ")
    )]
    AmbiguousGuest { text: String, fitting: Vec<String> },
    #[error(transparent)]
    Steward(#[from] steward::Error),

    #[error("{0} has no limit of their own")]
    NoLimit(Name),
    #[error("at most {PERSONS_MAX} persons have a limit of their own")]
    TooManyLimits,
    #[error("this computer is not connected to a network: connect it first")]
    Offline,

    #[error(transparent)]
    Library(#[from] library::Error),
    #[error("there is no model {0} on this disk: `mesh-node list` shows them")]
    NoModel(String),
    /// The node has looked for a file of this name too, and says where.
    #[error("{0}")]
    NoFile(String),
    #[error("the built-in model is part of the program")]
    BuiltIn,
    #[error("{0} is being downloaded: stop that first, in its terminal or on the page")]
    Downloading(String),
    #[error(
        "{name} belongs to {owner}, and `rm` deletes only what mesh-node has downloaded: {}",
        path.display()
    )]
    NotDownloaded {
        name: String,
        owner: &'static str,
        path: PathBuf,
    },
}

const fn later(rank: Rank) -> &'static str {
    if matches!(rank, Rank::Guest) {
        " It can once it has met a computer of an owner, if the owners let members invite."
    } else {
        ""
    }
}

fn any_of(names: &[String]) -> String {
    if names.is_empty() {
        "its owner".to_owned()
    } else {
        names.join(" or ")
    }
}

fn no_lender(named: &[String]) -> String {
    let who = match named {
        [] => "No connected computer lends memory".to_owned(),
        [one] => format!("{one} is not connected, or lends no memory"),
        _ => format!(
            "No network has {} all connected and lending memory",
            named.join(", ")
        ),
    };
    format!("{who}. Turn on \"Lend memory\" on the page of each computer that should help.")
}

impl Error {
    pub(crate) fn file(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        |source| Self::File { path, source }
    }

    /// Whether no node runs on the home.
    #[must_use]
    pub const fn is_not_running(&self) -> bool {
        matches!(self, Self::Socket(ClientError::NotRunning(_)))
    }

    /// The kind of error, in a word that stays the same in later releases.
    #[must_use]
    pub fn code(&self) -> &'static str {
        use library::Error as Library;
        use steward::Error as Steward;
        match self {
            Self::Socket(ClientError::NotRunning(_)) => "not_running",
            Self::Local(LocalError::Closed)
            | Self::Steward(Steward::Busy)
            | Self::Library(Library::Busy) => "busy",
            Self::Socket(ClientError::Io { .. })
            | Self::Local(LocalError::Lost)
            | Self::Steward(Steward::Timeout)
            | Self::Library(Library::Pending(_)) => "timeout",
            Self::Socket(ClientError::Protocol(_)) | Self::OtherAnswer => "protocol_error",
            Self::Refused(_) | Self::SplitByFlag(_) | Self::Steward(Steward::Refused(_)) => {
                "refused"
            }
            Self::Home(_)
            | Self::File { .. }
            | Self::Storage(_)
            | Self::Steward(Steward::NotWritten | Steward::NotDeleted(_)) => "storage_error",
            Self::NotApplied(_) | Self::Library(Library::NeedsRestart) => "needs_restart",
            Self::Config(_) => "config_error",
            Self::System(_) => "system_error",
            Self::NoNetworkId { why, .. } | Self::NoTicketKey(why) => why.code(),
            Self::InvalidName(_) => "invalid_name",
            Self::InvalidSize => "invalid_size",
            Self::NoLender(_) => "no_lender",
            Self::SeveralNetworks(_)
            | Self::AmbiguousNetwork { .. }
            | Self::UnknownNetwork {
                why: NotFound::Several(_),
                ..
            }
            | Self::UnknownMember {
                why: NotFound::Several(_),
                ..
            }
            | Self::AmbiguousTicket
            | Self::SharedName(_)
            | Self::AmbiguousLender { .. }
            | Self::AmbiguousGuest { .. }
            | Self::Library(Library::Ambiguous { .. }) => "ambiguous_name",
            Self::NoNetwork | Self::UnknownNetwork { .. } | Self::Steward(Steward::NoNetwork) => {
                "network_not_found"
            }
            Self::UnknownMember { .. } | Self::NotMember { .. } | Self::UnknownGuest(_) => {
                "member_not_found"
            }
            Self::ThisComputer(_) | Self::MayNotInvite { .. } | Self::MayNotRemove { .. } => {
                "not_allowed"
            }
            Self::ListensLocally | Self::Offline => "not_reachable",
            Self::IdForTicket
            | Self::CommunityForTicket
            | Self::InvalidCode(_)
            | Self::InvalidRelay
            | Self::Ticket(_)
            | Self::Join(_) => "invalid_ticket",
            Self::CodeRefused(_) => "code_refused",
            Self::UnknownTicket => "ticket_not_found",
            Self::GuestsUndecided(_) => "guests_undecided",
            Self::NoLimit(_) => "limit_not_found",
            Self::TooManyLimits | Self::Library(Library::TooMany) => "too_many",
            Self::NoModel(_) | Self::NoFile(_) | Self::Library(Library::NotFound(_)) => {
                "model_not_found"
            }
            Self::Library(_) => "model_not_served",
            Self::BuiltIn | Self::Downloading(_) | Self::NotDownloaded { .. } => "not_deletable",
        }
    }
}
