//! The arguments of the commands for people and for what they may use.

use super::OfNetwork;
use clap::{Args, Subcommand, ValueEnum};

#[derive(Debug, Args)]
pub(crate) struct Invite {
    /// The person's name. Use it later to see, limit or remove all the computers that join with
    /// this invitation.
    pub(crate) name: Option<String>,
    /// How long the invitation and its memberships last: 90s, 30m, 12h, 7d. By default they never
    /// expire.
    #[arg(long, value_name = "TIME")]
    pub(crate) expires_in: Option<String>,
    /// Let friends join from outside your local network. If the network has no relay, it uses the
    /// public relays run by the makers of iroh from now on, and this computer asks your router to
    /// forward its port. The relays can see who sends how much to whom, but never the content.
    #[arg(long)]
    pub(crate) anywhere: bool,
    #[command(flatten)]
    pub(crate) of: OfNetwork,
}

#[derive(Debug, Args)]
pub(crate) struct Remove {
    /// A person or a computer, as shown by `members`.
    pub(crate) name: String,
    /// Keep this guest of theirs and remove the others. Can be repeated.
    #[arg(long, value_name = "NAME")]
    pub(crate) keep: Vec<String>,
    /// Keep all their guests.
    #[arg(long, conflicts_with = "keep")]
    pub(crate) keep_guests: bool,
    /// Remove all their guests too.
    #[arg(long, conflicts_with_all = ["keep", "keep_guests"])]
    pub(crate) with_guests: bool,
    #[command(flatten)]
    pub(crate) of: OfNetwork,
}

#[derive(Debug, Args)]
pub(crate) struct PerDay {
    /// The maximum number of requests per day.
    #[arg(long, value_name = "N", value_parser = crate::units::count::<u64>)]
    pub(crate) requests_per_day: Option<u64>,
    /// The maximum number of tokens per day, counting both prompts and answers.
    #[arg(long, value_name = "N", value_parser = crate::units::count::<u64>)]
    pub(crate) tokens_per_day: Option<u64>,
}

#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct LimitCommand {
    /// The name on the person's invitation, `guests` for everyone who uses a chat link, or
    /// `unnamed` [default: everyone who has no limit of their own].
    pub(crate) person: Option<String>,
    #[command(flatten)]
    pub(crate) per_day: PerDay,
    /// Allow unlimited use.
    #[arg(long, conflicts_with = "PerDay")]
    pub(crate) none: bool,
    /// Keep only the limits given in this command, and clear the others.
    #[arg(long)]
    pub(crate) only: bool,
    /// Use the default limit for this person.
    #[arg(long, requires = "person", conflicts_with_all = ["PerDay", "none"])]
    pub(crate) unset: bool,
    /// Count what all computers of the network serve, not only this one. Only owners can set this.
    #[arg(long)]
    pub(crate) network_wide: bool,
    /// That network, if this computer is in several.
    #[arg(long, value_name = "NETWORK", requires = "network_wide")]
    pub(crate) network: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Create an API key and print it.
    #[command(after_help = "Example: mesh-node keys new --name editor --tokens-per-day 50000")]
    New(NewKey),
    /// List the API keys and their limits.
    #[command(after_help = "Example: mesh-node keys list")]
    List,
    /// Revoke an API key immediately.
    #[command(after_help = "Example: mesh-node keys revoke editor")]
    Revoke {
        /// The key's name.
        name: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct NewKey {
    /// A name for the key, shown by `usage`.
    #[arg(long)]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) per_day: PerDay,
    /// What the key is for.
    #[arg(long, value_enum, ignore_case = true, default_value = "standard")]
    pub(crate) kind: KindOfKey,
    /// Make the key valid on every entry of a network that you own. They share its limit.
    #[arg(long)]
    pub(crate) network_wide: bool,
    /// The network's name or id, if there are several.
    #[arg(long, value_name = "NAME", requires = "network_wide")]
    pub(crate) network: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum KindOfKey {
    /// A program, or several people. Each browser has its own chats.
    Standard,
    /// One person, who gets the same chats in every browser.
    Personal,
    /// Batch work, which uses only spare capacity.
    Background,
    /// Reading /metrics, and nothing else.
    Metrics,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum By {
    /// The day, in UTC.
    Day,
    /// The name on a member's invitation, or `you` for this computer's own clients.
    Person,
    /// The name of an API key.
    Key,
    /// The model.
    Model,
    /// The member's computer that sent the request, or the one that answered yours.
    Computer,
}
