//! The arguments of the commands for people and for what they may use.

use super::OfNetwork;
use clap::{Args, Subcommand, ValueEnum};

#[derive(Debug, Args)]
pub(crate) struct Invite {
    /// The person: all computers that join by this invitation are shown, limited and removed by
    /// this name.
    pub(crate) name: Option<String>,
    /// How long the invitation and its memberships last: 90s, 30m, 12h, 7d. By default they never
    /// expire.
    #[arg(long, value_name = "TIME")]
    pub(crate) expires_in: Option<String>,
    /// Let friends in other homes join: a network without a relay uses the public relays of iroh's
    /// makers from now on, and this node asks your router to forward its port. The relays see who
    /// sends how much to whom, but never the content.
    #[arg(long)]
    pub(crate) anywhere: bool,
    #[command(flatten)]
    pub(crate) of: OfNetwork,
}

#[derive(Debug, Args)]
pub(crate) struct Remove {
    /// A person, or a computer, as `members` shows them.
    pub(crate) name: String,
    /// A guest of theirs who stays; repeat for more. The other guests go too.
    #[arg(long, value_name = "NAME")]
    pub(crate) keep: Vec<String>,
    /// All their guests stay.
    #[arg(long, conflicts_with = "keep")]
    pub(crate) keep_guests: bool,
    /// All their guests go too.
    #[arg(long, conflicts_with_all = ["keep", "keep_guests"])]
    pub(crate) with_guests: bool,
    #[command(flatten)]
    pub(crate) of: OfNetwork,
}

#[derive(Debug, Args)]
pub(crate) struct PerDay {
    /// Requests a day at most.
    #[arg(long, value_name = "N", value_parser = crate::units::count::<u64>)]
    pub(crate) requests_per_day: Option<u64>,
    /// Tokens a day at most, of prompts and answers together.
    #[arg(long, value_name = "N", value_parser = crate::units::count::<u64>)]
    pub(crate) tokens_per_day: Option<u64>,
}

#[derive(Debug, Args)]
pub(crate) struct LimitCommand {
    /// The name in that person's invitation, `guests` for all who use a chat link, or `unnamed`
    /// [default: each person who has no other limit].
    pub(crate) person: Option<String>,
    #[command(flatten)]
    pub(crate) per_day: PerDay,
    /// No limit.
    #[arg(long, conflicts_with = "PerDay")]
    pub(crate) none: bool,
    /// Keep no other limit than those that are named now.
    #[arg(long)]
    pub(crate) only: bool,
    /// The same limit as everybody else.
    #[arg(long, requires = "person", conflicts_with_all = ["PerDay", "none"])]
    pub(crate) unset: bool,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Make a key and print only the key.
    #[command(after_help = "Example: mesh-node keys new --name editor --tokens-per-day 50000")]
    New {
        /// What `usage` calls it.
        #[arg(long)]
        name: String,
        #[command(flatten)]
        per_day: PerDay,
    },
    /// List the keys and their limits.
    #[command(after_help = "Example: mesh-node keys list")]
    List,
    /// End a key at once.
    #[command(after_help = "Example: mesh-node keys revoke editor")]
    Revoke {
        /// Its name.
        name: String,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum By {
    /// The day, in UTC.
    Day,
    /// The name in a member's invitation; `you` for this node's own clients.
    Person,
    /// The name of an API key.
    Key,
    /// The model.
    Model,
    /// The member's computer that asked, or the one that answered a client of this node.
    Computer,
}
