//! The nodes that may look into this one: a file in the home, read at each question.

use crate::grants::{Membership, Reports, State, member_of, review};
use driver_control::Role;
use driver_store::replace;
use messages::NodeId;
use messages::observer::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const FILE: &str = platform::home::ADMINS;
/// More would be a mistake: a person with so many nodes looks into them from one.
const ADMINS_MAX: usize = 256;
const HEAD: &str = "# Computers with access to this one: `viewer`, `operator` or `manager`.\n";
const MANAGER: &str = "manager";
/// Precedes a grant's memberships on its line. Earlier releases read them as a comment.
const BOUND: &str = " # memberships: ";

/// The memberships that each grant ends with, by its node and the name of its role.
type Bindings = BTreeMap<(NodeId, &'static str), Vec<Membership>>;

/// The nodes that may look into one, and what they may do there. Then those that may manage it,
/// which is independent of that: a manager alone sees neither activity nor chats.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Admins(BTreeMap<NodeId, Role>, BTreeSet<NodeId>, Bindings);

/// Why the file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum AdminsError {
    /// The system refuses.
    #[error("{path}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// A line is none of the file's.
    #[error(
        "{path}, line {line}: expected a computer's id, followed by viewer, operator or manager"
    )]
    Line {
        /// The file.
        path: PathBuf,
        /// Counted from one.
        line: usize,
    },
    /// Too many.
    #[error("At most {ADMINS_MAX} computers can have access to this one.")]
    TooMany,
}

impl Admins {
    /// Reads the file of a home; without one nobody may.
    ///
    /// # Errors
    /// [`AdminsError`]. Nobody may look in then.
    pub fn read(home: &Path) -> Result<Self, AdminsError> {
        let path = home.join(FILE);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            Err(source) => return Err(AdminsError::Io { path, source }),
        };
        let mut admins = Self::default();
        for (at, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            let held = line.split_once(BOUND).map_or("[]", |(_, held)| held);
            let held = serde_json::from_str::<Vec<Membership>>(held).ok();
            let line = line.split('#').next().unwrap_or_default();
            let mut words = line.split_whitespace();
            let (Some(node), role) = (words.next(), words.next()) else {
                continue;
            };
            let word = role.filter(|_| words.next().is_none());
            let node = node.to_lowercase().parse::<NodeId>().ok();
            match (node.zip(held), word.and_then(role_of), word) {
                (Some((node, held)), Some(role), _) => {
                    admins.grant(node, role);
                    admins.set_memberships(node, name_of(role), held);
                }
                (Some((node, held)), None, Some(word)) if word.eq_ignore_ascii_case(MANAGER) => {
                    admins.set_manager(node, true);
                    admins.set_memberships(node, MANAGER, held);
                }
                _ => return Err(AdminsError::Line { path, line: at + 1 }),
            }
        }
        Ok(admins)
    }

    /// Writes the file of a home.
    ///
    /// # Errors
    /// [`AdminsError`]. The file has its old content then.
    pub fn write(&self, home: &Path) -> Result<(), AdminsError> {
        if self.iter().count() > ADMINS_MAX {
            return Err(AdminsError::TooMany);
        }
        let path = home.join(FILE);
        let written = replace(&path, format!("{HEAD}{}", self.lines()).as_bytes());
        written.map_err(|source| AdminsError::Io { path, source })
    }

    /// Writes the file after a revocation. A full disk has no room for a second file, so there the
    /// old one is overwritten. A crash may then keep the grant, but gives none.
    ///
    /// # Errors
    /// [`AdminsError`].
    pub fn write_revocation(&self, home: &Path) -> Result<(), AdminsError> {
        let overwrite = || -> io::Result<()> {
            let mut file = fs::File::options().write(true).open(home.join(FILE))?;
            let text = self.lines();
            io::Write::write_all(&mut file, text.as_bytes())?;
            file.set_len(text.len() as u64)?;
            file.sync_all()
        };
        self.write(home)
            .or_else(|first| overwrite().map_err(|_| first))
    }

    fn lines(&self) -> String {
        let line = |(node, role): (NodeId, &'static str)| match self.2.get(&(node, role)) {
            Some(held) => format!("{node} {role}{BOUND}{}\n", serde_json::json!(held)),
            None => format!("{node} {role}\n"),
        };
        self.iter().map(line).collect()
    }

    fn set_memberships(&mut self, node: NodeId, role: &'static str, held: Vec<Membership>) {
        if !held.is_empty() {
            self.2.insert((node, role), held);
        }
    }

    /// Binds new grants to the memberships that their computers have now.
    pub fn bind(&mut self, snapshot: &Snapshot) {
        let unbound = Vec::from_iter(self.iter().filter(|it| !self.2.contains_key(it)));
        for (node, role) in unbound {
            let held = snapshot.members().filter_map(|(network, fact)| {
                member_of(fact, node).map(|it| (network, it.person.clone(), it.basis))
            });
            self.set_memberships(node, role, held.collect());
        }
    }

    /// The grants whose state `keeps` accepts, with their memberships brought up to date.
    pub(crate) fn reviewed(&self, reports: &Reports, keeps: fn(State) -> bool) -> Self {
        let mut next = Self::default();
        for (node, name) in self.iter() {
            let mut held = self.2.get(&(node, name)).cloned().unwrap_or_default();
            if keeps(review(node, &mut held, reports)) {
                match role_of(name) {
                    Some(role) => next.grant(node, role),
                    None => next.set_manager(node, true),
                }
                next.set_memberships(node, name, held);
            }
        }
        next
    }

    /// What was granted and revoked since an earlier state, a line each.
    pub(crate) fn changes_since(&self, before: &Self) -> Vec<String> {
        let is_new = |(node, role): &(&NodeId, &Role)| before.0.get(*node) != Some(*role);
        let granted = self.0.iter().filter(is_new);
        let granted = granted.map(|(node, role)| {
            format!(
                "{} has access to this computer as {}",
                node.short(),
                name_of(*role)
            )
        });
        let is_gone = |node: &&NodeId| !self.0.contains_key(*node);
        let revoked = before.0.keys().filter(is_gone);
        let revoked =
            revoked.map(|node| format!("{} no longer has access to this computer", node.short()));
        let managers = self.1.symmetric_difference(&before.1).map(|node| {
            let may = if self.is_manager(*node) {
                "may"
            } else {
                "may not"
            };
            format!("{} {may} manage this computer", node.short())
        });
        granted.chain(revoked).chain(managers).collect()
    }

    /// What a node may do; nothing where it may not even look.
    #[must_use]
    pub fn role(&self, node: NodeId) -> Option<Role> {
        self.0.get(&node).copied()
    }

    /// Lets a node look in.
    pub fn grant(&mut self, node: NodeId, role: Role) {
        if let Some(before) = self.0.insert(node, role) {
            self.2.remove(&(node, name_of(before)));
        }
    }

    /// Whether a node may get, load and delete models here, and pause this node.
    #[must_use]
    pub fn is_manager(&self, node: NodeId) -> bool {
        self.1.contains(&node)
    }

    /// Allows that, or ends it.
    pub fn set_manager(&mut self, node: NodeId, is_allowed: bool) {
        self.2.remove(&(node, MANAGER));
        if is_allowed {
            self.1.insert(node);
        } else {
            self.1.remove(&node);
        }
    }

    /// All managers.
    pub fn managers(&self) -> impl Iterator<Item = NodeId> {
        self.1.iter().copied()
    }

    /// Ends all access of a node. Says whether it had any.
    pub fn revoke(&mut self, node: NodeId) -> bool {
        self.2.retain(|(of, _), _| *of != node);
        self.0.remove(&node).is_some() | self.1.remove(&node)
    }

    /// All grants, by their nodes. A manager with a role has two.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &'static str)> {
        let roles = self.0.iter().map(|(node, role)| (*node, name_of(*role)));
        roles.chain(self.managers().map(|node| (node, MANAGER)))
    }
}

fn role_of(word: &str) -> Option<Role> {
    match word.to_lowercase().as_str() {
        "viewer" => Some(Role::Viewer),
        "operator" => Some(Role::Operator),
        _ => None,
    }
}

const fn name_of(role: Role) -> &'static str {
    match role {
        Role::Viewer => "viewer",
        Role::Operator => "operator",
    }
}

#[cfg(test)]
mod tests {
    use super::{Admins, AdminsError, FILE};
    use crate::fixtures::Folder;
    use driver_control::Role;
    use messages::NodeId;
    use std::fs;

    #[test]
    fn grants_are_kept_and_end() {
        let home = Folder::new("kept");
        assert_eq!(Admins::read(&home.0).unwrap(), Admins::default());
        let (one, other) = (NodeId([1; 32]), NodeId([2; 32]));
        let mut admins = Admins::default();
        admins.grant(one, Role::Viewer);
        admins.grant(other, Role::Operator);
        admins.write(&home.0).unwrap();
        let short = |node: NodeId| node.short();
        let granted = format!("{} has access to this computer as operator", short(other));
        assert!(admins.changes_since(&Admins::default()).contains(&granted));
        let revoked = format!("{} no longer has access to this computer", short(one));
        assert!(Admins::default().changes_since(&admins).contains(&revoked));
        assert_eq!(admins.changes_since(&admins), [""; 0]);
        let mut read = Admins::read(&home.0).unwrap();
        assert_eq!(read.role(one), Some(Role::Viewer));
        assert_eq!(read.role(other), Some(Role::Operator));
        assert!(read.revoke(one) && !read.revoke(one));
        read.write(&home.0).unwrap();
        assert_eq!(Admins::read(&home.0).unwrap().role(one), None);
    }

    #[test]
    fn managing_is_independent_of_a_role() {
        let (home, node) = (Folder::new("manager"), NodeId([1; 32]));
        let mut admins = Admins::default();
        admins.set_manager(node, true);
        assert_eq!(admins.role(node), None);
        admins.grant(node, Role::Operator);
        admins.write(&home.0).unwrap();
        assert_eq!(Admins::read(&home.0).unwrap(), admins);
        admins.set_manager(node, false);
        assert_eq!(Vec::from_iter(admins.iter()), [(node, "operator")]);
        admins.set_manager(node, true);
        assert!(admins.revoke(node) && admins == Admins::default());
    }

    #[test]
    fn the_file_may_be_written_by_hand() {
        let home = Folder::new("hand");
        let node = NodeId([7; 32]);
        let by_hand = format!(
            "\u{feff}# mine\r\n\r\n  {}\tViewer  # the lab\r\n",
            node.to_string().to_uppercase()
        );
        fs::write(home.0.join(FILE), by_hand).unwrap();
        assert_eq!(
            Admins::read(&home.0).unwrap().role(node),
            Some(Role::Viewer)
        );
        for wrong in [
            "x viewer",
            &format!("{node}"),
            &format!("{node} viewer now"),
        ] {
            fs::write(home.0.join(FILE), format!("# a\n{wrong}\n")).unwrap();
            let error = Admins::read(&home.0).unwrap_err();
            assert!(
                matches!(error, AdminsError::Line { line: 2, .. }),
                "{error}"
            );
        }
    }
}
