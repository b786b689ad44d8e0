//! The arguments of `mesh-node conversations`.

use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args, Subcommand};

#[derive(Debug, Subcommand)]
pub(crate) enum ConversationsCommand {
    /// List conversations, newest first, including those on your linked computers.
    #[command(after_help = "Example: mesh-node conversations list --node NODE")]
    List {
        /// List those on another computer. It must have given this one the operator role.
        #[arg(long, value_name = "ID")]
        node: Option<String>,
    },
    /// Show the messages of a conversation.
    #[command(after_help = "Example: mesh-node conversations show ID")]
    Show {
        /// The conversation's id, as shown by `conversations list`.
        id: String,
        /// Read it from another computer. It must have given this one the operator role.
        #[arg(long, value_name = "ID")]
        node: Option<String>,
    },
    /// Delete a conversation, also from your linked computers.
    #[command(after_help = "Example: mesh-node conversations delete ID")]
    Delete {
        /// The conversation's id, as shown by `conversations list`.
        id: String,
    },
    /// Put a conversation into a folder.
    #[command(after_help = "Example: mesh-node conversations folder ID Recipes")]
    Folder {
        /// The conversation's id, as shown by `conversations list`.
        id: String,
        /// The folder. Without one, the conversation is taken out of its folder.
        name: Option<String>,
    },
    /// Link two of your own computers, so that both have your chats.
    ///
    /// Run it without a code on one computer, and with that code on the other. Never enter a code
    /// from someone else's computer: it would get all of your chats.
    #[command(after_help = "Examples:\n  mesh-node conversations link\n  \
                            mesh-node conversations link CODE")]
    Link {
        /// The code that your other computer shows.
        code: Vec<String>,
    },
    /// Stop sharing your chats with a computer.
    ///
    /// It keeps the chats that are on it. Name this computer to end all of its links.
    #[command(after_help = "Example: mesh-node conversations unlink laptop")]
    Unlink {
        /// Its name or id.
        computer: String,
    },
    /// List your linked computers.
    #[command(after_help = "Example: mesh-node conversations computers")]
    Computers,
    /// Keep a copy of every chat on all of your linked computers.
    #[command(after_help = "Example: mesh-node conversations copies on")]
    Copies {
        /// With `off`, each chat stays only on the computer where it was last continued or moved.
        #[arg(value_name = "on|off", action = ArgAction::Set, hide_possible_values = true,
              value_parser = BoolishValueParser::new())]
        are_kept: bool,
    },
    /// Move conversations from your linked computers to this one.
    #[command(after_help = "Example: mesh-node conversations pull ID")]
    Pull(Selection),
    /// Move conversations to one of your linked computers.
    #[command(after_help = "Example: mesh-node conversations push ID --to desktop")]
    Push {
        #[command(flatten)]
        selection: Selection,
        /// Its name or id. Not needed if only one computer is linked.
        #[arg(long, value_name = "COMPUTER")]
        to: Option<String>,
    },
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Selection {
    /// Their ids, as shown by `conversations list`.
    #[arg(value_name = "ID")]
    pub(crate) ids: Vec<String>,
    /// All of your conversations.
    #[arg(long)]
    pub(crate) all: bool,
    /// Those in this folder.
    #[arg(long, value_name = "NAME")]
    pub(crate) folder: Option<String>,
}
