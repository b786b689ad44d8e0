//! How much each client may store. No client can take the share of another.

use crate::{CHAT_BYTES_MAX, FileName};
use chats::store::IDS_MAX;
use messages::Name;
use std::collections::BTreeMap;

/// Whose share a conversation counts in.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Share {
    /// The node's own page, on this computer or on a phone.
    Owner,
    /// All clients of the API without a named key.
    Api,
    /// The clients with this named key.
    Key(Name),
}

/// What one conversation takes, or what several may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) conversations: u64,
    pub(crate) text_bytes: u64,
    pub(crate) pictures: u64,
    pub(crate) picture_bytes: u64,
}

/// Why something is not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Full {
    /// The share has so many chats.
    Conversations(u64),
    /// The share has so many bytes of text.
    Text(u64),
    /// The share has no room for pictures.
    Pictures,
    /// The disk is full.
    Disk,
    /// This one chat is too large.
    Chat,
}

impl Full {
    pub(crate) fn message(self) -> String {
        let what = match self {
            Self::Conversations(most) => {
                format!("You have reached the limit of {most} saved chats")
            }
            Self::Text(most) => format!(
                "You have reached the limit of {} MiB of saved text",
                most >> 20
            ),
            Self::Chat => {
                return format!(
                    "A chat can hold {} MiB of text and {IDS_MAX} pictures. Start a new chat.",
                    CHAT_BYTES_MAX >> 20
                );
            }
            Self::Pictures => "You have no room for more pictures on this computer".to_owned(),
            Self::Disk => "This computer's disk is almost full".to_owned(),
        };
        format!("{what}. Delete some chats. You can also use `mesh-node conversations delete`.")
    }
}

impl Share {
    pub(crate) const fn limit(&self) -> Stored {
        match self {
            Self::Owner => OWNER_MAX,
            Self::Api => API_MAX,
            Self::Key(_) => KEY_MAX,
        }
    }

    /// Bytes that its writes must leave free on the disk.
    pub(crate) const fn disk_reserve(&self) -> u64 {
        match self {
            Self::Owner => 0,
            Self::Api | Self::Key(_) => DISK_RESERVE,
        }
    }
}

/// What each share holds.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    chats: BTreeMap<FileName, (Share, Stored)>,
    totals: BTreeMap<Share, Stored>,
}

impl Stored {
    pub(crate) fn zip(self, other: Self, with: fn(u64, u64) -> u64) -> Self {
        Self {
            conversations: with(self.conversations, other.conversations),
            text_bytes: with(self.text_bytes, other.text_bytes),
            pictures: with(self.pictures, other.pictures),
            picture_bytes: with(self.picture_bytes, other.picture_bytes),
        }
    }

    pub(crate) fn text(is_new: bool, bytes: u64) -> Self {
        Self {
            conversations: is_new.into(),
            text_bytes: bytes,
            ..Self::default()
        }
    }

    pub(crate) fn picture(is_new: bool, bytes: u64) -> Self {
        Self {
            pictures: is_new.into(),
            picture_bytes: bytes,
            ..Self::default()
        }
    }
}

impl Shares {
    pub(crate) fn get(&self, name: FileName) -> Option<&(Share, Stored)> {
        self.chats.get(&name)
    }

    /// A chat stays in the share in which it began.
    pub(crate) fn add(&mut self, name: FileName, share: &Share, more: Stored) {
        let (share, stored) = self
            .chats
            .entry(name)
            .or_insert_with(|| (share.clone(), Stored::default()));
        for it in [stored, self.totals.entry(share.clone()).or_default()] {
            *it = it.zip(more, u64::saturating_add);
        }
    }

    pub(crate) fn remove(&mut self, name: FileName) {
        if let Some((share, stored)) = self.chats.remove(&name) {
            self.totals
                .entry(share)
                .and_modify(|it| *it = it.zip(stored, u64::saturating_sub));
        }
    }

    /// Checks whether a share may grow by so much, up to this percentage of its limit.
    pub(crate) fn check(&self, share: &Share, more: Stored, percent: u64) -> Result<(), Full> {
        let (total, limit) = (
            self.totals.get(share).copied().unwrap_or_default(),
            share.limit(),
        );
        let exceeds = |of: fn(&Stored) -> u64| {
            of(&more) > 0 && of(&total) + of(&more) > of(&limit) * percent / 100
        };
        if exceeds(|it| it.conversations) {
            Err(Full::Conversations(limit.conversations))
        } else if exceeds(|it| it.text_bytes) {
            Err(Full::Text(limit.text_bytes))
        } else if exceeds(|it| it.pictures) || exceeds(|it| it.picture_bytes) {
            Err(Full::Pictures)
        } else {
            Ok(())
        }
    }
}

/// Two computers with 20,000 chats each fit on both, and are still listed within a moment.
const OWNER_MAX: Stored = Stored {
    conversations: 50_000,
    text_bytes: 16 << 30,
    pictures: 100_000,
    picture_bytes: 32 << 30,
};
/// Years of daily use, on a part of the disk that its owner can spare.
const API_MAX: Stored = Stored {
    conversations: 25_000,
    text_bytes: 2 << 30,
    pictures: 10_000,
    picture_bytes: 2 << 30,
};
/// Months of chats, with long documents and some hundred photos.
const KEY_MAX: Stored = Stored {
    conversations: 200,
    text_bytes: 64 << 20,
    pictures: 1_000,
    picture_bytes: 192 << 20,
};
/// Room for the database, the rules, the usage and the owner's own conversations.
const DISK_RESERVE: u64 = 64 << 20;
