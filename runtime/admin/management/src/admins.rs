//! The nodes that may look into this one: a file in the home, read at each question.

use driver_store::replace;
use messages::NodeId;
use messages::access::{Binding, Grants, Right};
use messages::observer::Snapshot;
use messages::ports::management::Role;
use std::fs::{File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const FILE: &str = platform::home::ADMINS;
/// More would be a mistake: a person with so many nodes looks into them from one.
const ADMINS_MAX: usize = 256;
const HEAD: &str = "# Computers with access to this one: `viewer`, `operator` or `manager`.\n";
/// Precedes a grant's memberships on its line.
const BOUND: &str = " # memberships: ";
const SUSPENDED: &str = "suspended";
const RIGHTS: [Right; 3] = [Right::Viewer, Right::Operator, Right::Manager];

/// The nodes that may look into one, and what they may do there. Then those that may manage it,
/// which is independent of that: a manager alone sees neither activity nor chats.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Admins(Grants);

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
        let text = match platform::text::read_text(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Self::default()),
            Err(source) => return Err(AdminsError::Io { path, source }),
        };
        let mut admins = Self::default();
        for (at, line) in text.lines().enumerate() {
            let binding = match line.split_once(BOUND).map(|(_, it)| it.trim()) {
                None => Some(Binding::Unknown),
                Some(SUSPENDED) => Some(Binding::Suspended),
                Some(held) => serde_json::from_str(held).ok().map(Binding::Memberships),
            };
            let line = line.split('#').next().unwrap_or_default();
            let mut words = line.split_whitespace();
            let (Some(node), role) = (words.next(), words.next()) else {
                continue;
            };
            let word = role.filter(|_| words.next().is_none());
            let node = node.to_lowercase().parse::<NodeId>().ok();
            let right = RIGHTS
                .into_iter()
                .find(|it| word.is_some_and(|word| word.eq_ignore_ascii_case(it.name())));
            let Some((key, binding)) = node.zip(right).zip(binding) else {
                return Err(AdminsError::Line { path, line: at + 1 });
            };
            admins.insert(key, binding);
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

    /// Writes the file after a revocation. A full disk without a reserve has no room for a second
    /// file, so there the old one is overwritten. A crash may then keep the grant, but gives none.
    pub fn write_revocation(&self, home: &Path) -> Result<(), AdminsError> {
        let overwrite = || -> io::Result<()> {
            let mut file = File::options().write(true).open(home.join(FILE))?;
            let text = self.lines();
            io::Write::write_all(&mut file, text.as_bytes())?;
            file.set_len(text.len() as u64)?;
            file.sync_all()
        };
        self.write(home)
            .or_else(|first| overwrite().map_err(|_| first))
    }

    fn lines(&self) -> String {
        let line = |((node, right), binding): (&(NodeId, Right), &Binding)| {
            let comment = match binding {
                Binding::Unknown => String::new(),
                Binding::Memberships(held) => format!("{BOUND}{}", serde_json::json!(held)),
                Binding::Suspended => format!("{BOUND}{SUSPENDED}"),
            };
            format!("{node} {}{comment}\n", right.name())
        };
        self.0.iter().map(line).collect()
    }

    /// All grants, with what each rests on.
    #[must_use]
    pub fn into_grants(self) -> Grants {
        self.0
    }

    /// Writes the file of a home, unless a command has changed it or is about to. Returns whether
    /// it has written.
    pub fn update(home: &Path, before: &Grants, after: Grants) -> Result<bool, AdminsError> {
        match try_lock(home) {
            Some(_edit) if Self::read(home)?.0 == *before => Self(after).write(home).map(|()| true),
            Some(_) | None => Ok(false),
        }
    }

    /// Binds new grants to the memberships that their computers have now.
    pub fn bind(&mut self, snapshot: &Snapshot) {
        for ((node, _), binding) in &mut self.0 {
            if let Binding::Memberships(held) = binding
                && held.is_empty()
            {
                held.extend(snapshot.members().filter_map(|(network, fact)| {
                    let member = fact.members.iter().find(|it| it.node == *node)?;
                    Some((network, member.person.clone(), member.basis))
                }));
            }
        }
    }

    /// What was granted and revoked since an earlier state, a line each.
    pub(crate) fn changes_since(&self, before: &Self) -> Vec<String> {
        let granted = self.0.keys().filter(|it| !before.0.contains_key(it));
        let granted = granted.map(|(node, right)| match right {
            Right::Manager => format!("{} may manage this computer", node.short()),
            Right::Viewer | Right::Operator => format!(
                "{} has access to this computer as {}",
                node.short(),
                right.name()
            ),
        });
        let revoked = before.0.keys().filter(|it| !self.0.contains_key(it));
        let revoked = revoked.filter_map(|(node, right)| match right {
            Right::Manager => Some(format!("{} may not manage this computer", node.short())),
            _ if self.role(*node).is_some() => None,
            Right::Viewer | Right::Operator => Some(format!(
                "{} no longer has access to this computer",
                node.short()
            )),
        });
        granted.chain(revoked).collect()
    }

    /// What a node may do; nothing where it may not even look.
    #[must_use]
    pub fn role(&self, node: NodeId) -> Option<Role> {
        [Role::Operator, Role::Viewer]
            .into_iter()
            .find(|it| self.0.contains_key(&(node, right_of(*it))))
    }

    /// A node has one role at most.
    fn insert(&mut self, (node, right): (NodeId, Right), binding: Binding) {
        self.0
            .retain(|(of, it), _| *of != node || [*it, right].contains(&Right::Manager));
        self.0.insert((node, right), binding);
    }

    /// Lets a node look in.
    pub fn grant(&mut self, node: NodeId, role: Role) {
        self.insert((node, right_of(role)), Binding::Memberships(Vec::new()));
    }

    /// Whether a node may get, load and delete models here, and pause this node.
    #[must_use]
    pub fn is_manager(&self, node: NodeId) -> bool {
        self.0.contains_key(&(node, Right::Manager))
    }

    /// Allows that, or ends it.
    pub fn set_manager(&mut self, node: NodeId, is_allowed: bool) {
        self.revoke_right(node, Right::Manager);
        if is_allowed {
            self.insert((node, Right::Manager), Binding::Memberships(Vec::new()));
        }
    }

    /// All managers, except those that have to be granted again.
    pub fn managers(&self) -> impl Iterator<Item = NodeId> {
        let valid = self
            .0
            .iter()
            .filter(|((_, right), it)| *right == Right::Manager && **it != Binding::Suspended);
        valid.map(|((node, _), _)| *node)
    }

    /// Ends one right of a node. Says whether it had it.
    pub fn revoke_right(&mut self, node: NodeId, right: Right) -> bool {
        self.0.remove(&(node, right)).is_some()
    }

    /// Ends all access of a node. Says whether it had any.
    pub fn revoke(&mut self, node: NodeId) -> bool {
        RIGHTS.map(|it| self.revoke_right(node, it)).contains(&true)
    }

    /// All grants, by their nodes. A manager with a role has two.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &'static str)> {
        self.0.keys().map(|(node, right)| (*node, right.name()))
    }
}

impl From<Grants> for Admins {
    fn from(grants: Grants) -> Self {
        Self(grants)
    }
}

const fn right_of(role: Role) -> Right {
    match role {
        Role::Viewer => Right::Viewer,
        Role::Operator => Right::Operator,
    }
}

/// Takes the same lock as `operations::lock_home`, unless a command holds it.
fn try_lock(home: &Path) -> Option<File> {
    #[cfg(unix)]
    let file = File::open(home).ok()?;
    #[cfg(windows)]
    let file = File::create(home.join(platform::home::CONFIG_LOCK)).ok()?;
    let is_taken = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    (!is_taken).then_some(file)
}

#[cfg(test)]
mod tests {
    use super::{Admins, AdminsError, FILE};
    use crate::fixtures::Folder;
    use messages::NodeId;
    use messages::ports::management::Role;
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
    fn a_suspended_manager_is_not_shown_as_one() {
        let (home, node) = (Folder::new("suspended"), NodeId([1; 32]));
        fs::write(
            home.0.join(FILE),
            format!("{node} manager # memberships: suspended"),
        )
        .unwrap();
        let admins = Admins::read(&home.0).unwrap();
        assert_eq!((admins.iter().count(), admins.managers().count()), (1, 0));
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
