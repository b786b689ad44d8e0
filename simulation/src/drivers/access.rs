//! The simulated driver for the access actor. It replies immediately.

use super::DriverOut;
use super::store::{Disk, DiskFault};
use messages::access::{Answer, Clients, Grants, Input, Table, Visitors};
use messages::ports::DriverError;
use messages::ports::access_store::Command;
use messages::{Address, Message};

/// The actor's files on disk. Each is replaced atomically, so writes are never torn.
#[derive(Clone, Debug, Default)]
pub(crate) struct Files {
    pub(crate) visitors: Visitors,
    pub(crate) grants: Grants,
}

/// Per-boot driver state: the last published table and the last reply.
#[derive(Debug, Default)]
pub(crate) struct AccessStore {
    pub(crate) table: Option<Table>,
    pub(crate) answer: Option<Answer>,
}

impl AccessStore {
    pub(crate) fn command(&mut self, disk: &mut Disk, command: Command, out: &mut DriverOut) {
        let (is_full, files) = (disk.fault == DiskFault::Full, &mut disk.access);
        let mut tell = |input| out.tell(Address::AccessStore, Message::Access(input));
        match command {
            Command::Load => {
                let stored = || Clients {
                    visitors: files.visitors.clone(),
                    ..Clients::default()
                };
                tell(Input::Loaded(
                    self.table
                        .as_ref()
                        .map_or_else(stored, |it| it.clients.clone())
                        .into(),
                    false,
                ));
                tell(Input::Grants(files.grants.clone()));
            }
            Command::Publish(table) => self.table = Some(*table),
            Command::Save(token, visitors) if is_full && *visitors != files.visitors => tell(
                Input::Saved(token, Err(DriverError::new("the disk is full"))),
            ),
            Command::Save(token, visitors) => {
                files.visitors = *visitors;
                tell(Input::Saved(token, Ok(())));
            }
            Command::UpdateGrants(before, after) if !is_full && before == files.grants => {
                files.grants.clone_from(&after);
                tell(Input::Grants(after));
            }
            Command::UpdateGrants(..) => {}
            Command::Answer(_, answer) => self.answer = Some(answer),
        }
    }
}
