//! The members of a community: a file that the operator's commands change while the relay runs.

use crate::community::NODE;
use crate::nostr_server::Change;
use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use messages::limits::ADDRS_MAX;
use messages::observer::NetworkFact;
use messages::ports::control::TicketRow;
use messages::{List, NetworkId, Ticket, TicketError, TicketKey};
use node::operations::{Inspect, NewTicket, Node, NodeStatus, Operation, RevokeTicket, TicketRows};
use node::store::replace;
use nostr::key::PublicKey;
use nostr::nips::nip19::ToBech32;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

/// The most members of one community: half of the 4,096 tickets that the owner of a network may
/// issue in all, because a member who is removed and comes back takes another one.
const MEMBERS_MAX: usize = 2_048;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Member {
    /// The Nostr key that identifies the member.
    pub(crate) key: PublicKey,
    /// The operator's name for the member.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) name: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) role: Role,
    /// The ticket through which the member's nodes belong to the network.
    pub(crate) ticket: String,
    /// Whether it is being removed: its ticket is about to be revoked, or is.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) leaves: bool,
    /// The ids of the member's computers that are shut out one by one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) removed: Vec<String>,
}

impl Member {
    pub(crate) fn ticket_key(&self) -> Result<TicketKey, TicketError> {
        Ok(Ticket::parse(&self.ticket)?.key())
    }

    /// Whether these revocations end the membership. A removal revokes all tickets of a key, so a
    /// later one than this that is revoked ends it too.
    fn is_over(&self, revoked: &[TicketRow]) -> bool {
        // What a later release has written, and this one cannot read, is not revoked.
        let Ok(ticket) = Ticket::parse(&self.ticket) else {
            return false;
        };
        let (name, issued) = (npub(&self.key), ticket.grant.grant.issued);
        let ends = |row: &TicketRow| *row.name == *name && row.issued > issued;
        revoked
            .iter()
            .any(|row| row.ticket == ticket.key() || ends(row))
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = match self.role {
            Role::Member => "",
            Role::Admin => " (admin)",
            Role::Owner => " (owner)",
        };
        // It is one line, whatever the name has in it.
        let name: String = self.name.chars().filter(|c| !c.is_control()).collect();
        write!(f, "{} {name}{role}", npub(&self.key))
    }
}

pub(crate) fn has_owner(members: &[Member]) -> bool {
    members.iter().any(|member| member.role == Role::Owner)
}

pub(crate) const NO_OWNER: &str = "The community has no owner now, so programs cannot name \
                                   admins: name one with mesh-relay members add NPUB --role owner";

/// What a member may do to the list of members, from any program of Nostr.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    /// Leave.
    #[default]
    Member,
    /// Add members, and remove those that are no admins.
    Admin,
    /// Add and remove anybody but owners, and name admins.
    Owner,
}

impl Role {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Admin => "admin",
            Self::Owner => "owner",
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// What tells one version of the list of members from another: the file's number, time and length.
pub(crate) type Version = Option<(u64, i64, i64, u64)>;

/// The file of the members.
#[derive(Debug)]
pub(crate) struct Members {
    home: PathBuf,
}

impl Members {
    pub(crate) fn of(home: &Path) -> Self {
        let home = home.to_owned();
        Self { home }
    }

    fn path(&self) -> PathBuf {
        self.home.join("members.json")
    }

    /// The current version of the list; nothing where there is none yet.
    pub(crate) fn version(&self) -> Version {
        let file = fs::metadata(self.path()).ok()?;
        Some((file.ino(), file.mtime(), file.mtime_nsec(), file.len()))
    }

    pub(crate) fn read(&self) -> Result<Vec<Member>> {
        let path = self.path();
        match fs::read(&path) {
            Ok(found) => serde_json::from_slice(&found)
                .with_context(|| format!("{} is damaged", path.display())),
            Err(error) if error.kind() == ErrorKind::NotFound && self.home.is_dir() => {
                Ok(Vec::new())
            }
            Err(error) => Err(error).with_context(|| {
                format!("{}: name the relay's folder with --home", path.display())
            }),
        }
    }

    /// The tickets of all members; nothing if the list is lost, or cannot be read as a whole.
    pub(crate) fn all_tickets(&self) -> Option<Vec<Ticket>> {
        self.version()?;
        let members = self.read().ok()?;
        let tickets = members.iter().map(|member| Ticket::parse(&member.ticket));
        tickets.collect::<Result<_, _>>().ok()
    }

    fn write(&self, members: &[Member]) -> Result<()> {
        let path = self.path();
        let text = serde_json::to_vec_pretty(members)?;
        replace(&path, &text).with_context(|| format!("{} cannot be written", path.display()))?;
        self.leave_to_relay(&path)
    }

    /// Gives a file to the relay's user, because this command may run as root.
    fn leave_to_relay(&self, path: &Path) -> Result<()> {
        let (folder, file) = (fs::metadata(&self.home)?, fs::metadata(path)?);
        if (folder.uid(), folder.gid()) != (file.uid(), file.gid()) {
            chown(path, Some(folder.uid()), Some(folder.gid())).with_context(|| {
                format!(
                    "{} cannot be given to the user who runs the relay",
                    path.display()
                )
            })?;
        }
        Ok(())
    }

    /// Held while the list is changed: two commands at once would undo each other's change.
    fn lock(&self) -> Result<File> {
        let path = self.home.join("members.lock");
        let file = File::create(&path).context("name the relay's folder with --home")?;
        self.leave_to_relay(&path)?;
        file.lock()?;
        Ok(file)
    }

    /// Carries out a change that a member asked for, if it may still ask for it. Returns false if
    /// nothing is new.
    pub(crate) fn apply(&self, by: PublicKey, change: Change) -> Result<bool> {
        let _lock = self.lock()?;
        let members = self.read()?;
        let role = |key| {
            let mut all = members.iter().filter(|member| !member.leaves);
            all.find(|member| member.key == key)
                .map(|member| member.role)
        };
        let (Change::Add(key, _) | Change::SetRole(key, _) | Change::Remove(key)) = change;
        let (own, known) = (role(by), role(key));
        ensure!(
            own.is_some_and(|own| change.is_allowed((by, own), known)),
            "your role does not allow this any more"
        );
        match change {
            Change::Add(..) if known.is_some() => Ok(false),
            Change::SetRole(..) if known.is_none() => {
                bail!("this key does not belong to a member any more")
            }
            Change::Add(_, role) | Change::SetRole(_, role) => {
                self.put(members, key, String::new(), Some(role))
            }
            Change::Remove(_) => self.take_out(members, key),
        }
    }

    /// Removes everybody whose ticket is revoked, as the relay's node or `is_revoked` knows: the
    /// list may come from an older copy. Ends interrupted removals too.
    pub(crate) fn reconcile(&self, is_revoked: impl Fn(&Ticket) -> bool) -> Result<()> {
        let _lock = self.lock()?;
        let mut members = self.read()?;
        let revoked = match self.tickets_that(|row| row.revoked) {
            // The node restarts or stops.
            Err(_) if !members.iter().any(|member| member.leaves) => return Ok(()),
            found => found?,
        };
        let is_over = |member: &Member| {
            let ticket = Ticket::parse(&member.ticket);
            member.is_over(&revoked) || ticket.is_ok_and(|ticket| is_revoked(&ticket))
        };
        let mut done = Ok(());
        // One that cannot end keeps no other.
        for at in (0..members.len()).rev() {
            let (member, had_owner) = (members[at].clone(), has_owner(&members));
            if !member.leaves && !is_over(&member) {
                continue;
            }
            let ended = self.finish_removal(&mut members, at);
            if ended.is_ok() && !member.leaves {
                tracing::warn!(
                    "{member} is not a member any more: the membership was revoked after this \
                     copy of the list was made. To restore the membership, add the key again"
                );
            }
            if had_owner && !has_owner(&members) {
                tracing::warn!("{NO_OWNER}");
            }
            done = ended.and(done);
        }
        done
    }

    /// Those of the tickets that the relay's node has issued.
    fn tickets_that(&self, are_such: impl Fn(&TicketRow) -> bool) -> Result<Vec<TicketRow>> {
        let mut rows = self.order(TicketRows { network: None })?;
        rows.retain(are_such);
        Ok(rows)
    }

    /// Whether a listed membership was revoked, as far as the relay's node is there to say.
    pub(crate) fn is_revoked(&self, member: &Member) -> bool {
        let revoked = self.tickets_that(|row| row.revoked);
        revoked.is_ok_and(|revoked| member.is_over(&revoked))
    }

    /// Lets the nodes of the owner of this key enter, or changes the member's name or role. Returns
    /// false if nothing is new.
    pub(crate) fn add(&self, key: PublicKey, name: String, role: Option<Role>) -> Result<bool> {
        let _lock = self.lock()?;
        self.put(self.read()?, key, name, role)
    }

    fn put(
        &self,
        mut members: Vec<Member>,
        key: PublicKey,
        name: String,
        role: Option<Role>,
    ) -> Result<bool> {
        match members.iter().position(|member| member.key == key) {
            Some(at) if members[at].leaves || self.is_revoked(&members[at]) => {
                self.finish_removal(&mut members, at)?;
            }
            Some(at) => {
                let known = &mut members[at];
                let before = known.clone();
                if !name.is_empty() {
                    known.name = name;
                }
                known.role = role.unwrap_or(known.role);
                let is_new = *known != before;
                if is_new {
                    self.write(&members)?;
                }
                return Ok(is_new);
            }
            None => {}
        }
        ensure!(
            members.len() < MEMBERS_MAX,
            "a community has at most {MEMBERS_MAX} members"
        );
        let ticket = self.new_ticket(key)?;
        members.push(Member {
            key,
            name,
            role: role.unwrap_or_default(),
            ticket,
            leaves: false,
            removed: Vec::new(),
        });
        self.write(&members)?;
        Ok(true)
    }

    fn new_ticket(&self, key: PublicKey) -> Result<String> {
        let made = self.order(NewTicket {
            name: npub(&key),
            ..NewTicket::default()
        })?;
        Ok(made.ticket.to_string())
    }

    /// Ends the membership of this key's owner, on all nodes at once. False: there was none.
    pub(crate) fn remove(&self, key: PublicKey) -> Result<bool> {
        let _lock = self.lock()?;
        // A removal that begins is finished, even by a later start of the relay.
        self.order(Inspect {})?;
        self.take_out(self.read()?, key)
    }

    fn take_out(&self, mut members: Vec<Member>, key: PublicKey) -> Result<bool> {
        let Some(at) = members.iter().position(|member| member.key == key) else {
            return self.revoke_all_of(key);
        };
        members[at].leaves = true;
        if let Err(error) = self.write(&members) {
            // A full disk must not keep anybody in. A revocation holds without its write.
            let _ = self.revoke_all_of(key);
            return Err(error.context(UNSAVED));
        }
        self.finish_removal(&mut members, at)?;
        Ok(true)
    }

    fn finish_removal(&self, members: &mut Vec<Member>, at: usize) -> Result<()> {
        // A ticket that cannot be read has its member's name too.
        let listed = members[at]
            .ticket_key()
            .map_or(Ok(()), |it| self.revoke(it));
        self.revoke_all_of(members[at].key)?;
        listed?;
        members.remove(at);
        self.write(members)
    }

    /// Revokes all tickets of a key. An older list may lack one of them. False: there was none.
    fn revoke_all_of(&self, key: PublicKey) -> Result<bool> {
        let name = npub(&key);
        let its = self.tickets_that(|row| !row.revoked && *row.name == *name)?;
        // One that is not stored must not keep the others valid.
        let revoked = Vec::from_iter(its.iter().map(|row| self.revoke(row.ticket)));
        revoked.into_iter().collect::<Result<()>>()?;
        Ok(!its.is_empty())
    }

    fn revoke(&self, ticket: TicketKey) -> Result<()> {
        let network = None;
        self.order(RevokeTicket { network, ticket })?;
        Ok(())
    }

    /// The current addresses of the node that owns the network.
    pub(crate) fn addrs_of_owner(&self) -> Option<List<SocketAddr, ADDRS_MAX>> {
        Some(self.own_network()?.1.addrs)
    }

    /// The network of the community, as its owner sees it.
    pub(crate) fn own_network(&self) -> Option<(NetworkId, NetworkFact)> {
        let NodeStatus { about, snapshot } = self.order(Inspect {}).ok()?;
        let mut networks = snapshot.networks();
        let own = networks.find(|(_, fact)| fact.owner == about.node);
        own.map(|(id, fact)| (id, fact.clone()))
    }

    /// Has the relay's own node run an operation.
    pub(crate) fn order<O>(&self, operation: O) -> Result<O::Output>
    where
        O: Operation<Output: serde::de::DeserializeOwned>,
    {
        match Node::new(&self.home.join(NODE)).run(operation) {
            Ok(outcome) if outcome.is_unsaved => bail!(UNSAVED),
            Ok(outcome) => Ok(outcome.value),
            Err(error) if error.is_not_running() => bail!(
                "no relay of a community runs here: start it with mesh-relay serve --community \
                 NAME, and name its folder with --home if it has one of its own"
            ),
            Err(error) => Err(error.into()),
        }
    }
}

const UNSAVED: &str = "the removal could not be stored, and may not survive a restart: free some \
                       disk space, and run this command again";

/// Reads a public key in the form that Nostr's programs show.
pub(crate) fn read_key(text: &str) -> Result<PublicKey> {
    let plain = text.trim().to_ascii_lowercase();
    let plain = plain.strip_prefix("nostr:").unwrap_or(&plain);
    ensure!(
        !plain.starts_with("nsec"),
        "this is a secret key, which nobody else should see: use the public key, which begins \
         with npub"
    );
    let key = PublicKey::parse(plain).ok();
    // Not every number is a key.
    let key = key.filter(|key| key.xonly().is_ok());
    key.with_context(|| {
        format!("{text} is not a public Nostr key (npub1…), or has a typing error: copy it again")
    })
}

/// A key in the form that Nostr's programs show.
pub(crate) fn npub(key: &PublicKey) -> String {
    key.to_bech32().unwrap_or_else(|_| key.to_hex())
}

mod computers;
#[cfg(test)]
mod tests;
