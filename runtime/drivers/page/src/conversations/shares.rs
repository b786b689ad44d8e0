//! How much each client may store. No client can take the share of another.

use messages::Name;
use std::collections::BTreeMap;

/// Whose share a conversation counts in.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Share {
    /// The node's own page, on this computer or on a phone.
    Owner,
    /// All clients of the API without a named key.
    Api,
    Key(Name),
}

/// What one conversation takes, or what several may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Stored {
    pub(super) conversations: u64,
    pub(super) text_bytes: u64,
    pub(super) pictures: u64,
    pub(super) picture_bytes: u64,
}

/// Why something is not stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Full {
    Conversations(u64),
    Text(u64),
    Pictures,
    Disk,
}

impl Full {
    pub(super) fn message(self) -> String {
        let what = match self {
            Self::Conversations(most) => {
                format!("You have reached the limit of {most} saved chats")
            }
            Self::Text(most) => format!(
                "You have reached the limit of {} MiB of saved text",
                most >> 20
            ),
            Self::Pictures => "You have no room for more pictures on this computer".to_owned(),
            Self::Disk => "This computer's disk is almost full".to_owned(),
        };
        format!("{what}. Delete some chats. You can also use `mesh-node conversations delete`.")
    }
}

impl Share {
    pub(super) const fn limit(&self) -> Stored {
        match self {
            Self::Owner | Self::Api => OWNER_MAX,
            Self::Key(_) => KEY_MAX,
        }
    }

    /// Bytes that its writes must leave free on the disk.
    pub(super) const fn disk_reserve(&self) -> u64 {
        match self {
            Self::Owner => 0,
            Self::Api | Self::Key(_) => DISK_RESERVE,
        }
    }
}

/// What each share holds, by the names of the conversations' files without their ending.
#[derive(Debug, Default)]
pub(super) struct Shares(BTreeMap<Share, BTreeMap<String, Stored>>);

impl Shares {
    pub(super) fn get(&self, stem: &str) -> Option<(Share, Stored)> {
        let mut all = self.0.iter();
        all.find_map(|(share, own)| Some((share.clone(), *own.get(stem)?)))
    }

    pub(super) fn set(&mut self, stem: &str, share: Share, stored: Stored) {
        self.remove(stem);
        (self.0.entry(share).or_default()).insert(stem.to_owned(), stored);
    }

    pub(super) fn remove(&mut self, stem: &str) {
        for own in self.0.values_mut() {
            own.remove(stem);
        }
    }

    /// Forgets the conversations of a share whose files were deleted by hand.
    pub(super) fn retain(&mut self, share: &Share, exists: impl Fn(&str) -> bool) {
        if let Some(own) = self.0.get_mut(share) {
            own.retain(|stem, _| exists(stem));
        }
    }

    /// Checks whether a conversation may become this large. What does not grow always may, so a
    /// share that is over its limit can still be tidied up.
    pub(super) fn check(&self, stem: &str, share: &Share, after: Stored) -> Result<(), Full> {
        let (own, limit) = (self.0.get(share), share.limit());
        let before = own.and_then(|it| it.get(stem)).copied().unwrap_or_default();
        let exceeds = |of: fn(&Stored) -> u64| {
            let total: u64 = own.into_iter().flat_map(BTreeMap::values).map(of).sum();
            of(&after) > of(&before) && total - of(&before) + of(&after) > of(&limit)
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

/// Years of a busy user, and still listed within a moment.
const OWNER_MAX: Stored = Stored {
    conversations: 2_000,
    text_bytes: 2 << 30,
    pictures: 10_000,
    picture_bytes: 2 << 30,
};
/// A tenth of the owner's conversations, with long documents and some hundred photos.
const KEY_MAX: Stored = Stored {
    conversations: 200,
    text_bytes: 64 << 20,
    pictures: 1_000,
    picture_bytes: 192 << 20,
};
/// Room for the database, the rules, the usage and the owner's own conversations.
const DISK_RESERVE: u64 = 64 << 20;
