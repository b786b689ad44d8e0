//! Maps TCP connections to their owning processes.

use super::check_code;
use super::user::{self, PRIVILEGED};
use crate::connection::Connection;
use std::io;
use windows_sys::Win32::Foundation::ERROR_INSUFFICIENT_BUFFER;
use windows_sys::Win32::NetworkManagement::IpHelper::{
    GetExtendedTcpTable, MIB_TCP6ROW_OWNER_PID, MIB_TCPROW_OWNER_PID,
    TCP_TABLE_OWNER_PID_CONNECTIONS,
};
use windows_sys::Win32::Networking::WinSock::{AF_INET, AF_INET6};

pub(crate) fn is_own(connection: &Connection) -> bool {
    let is_own = || -> io::Result<bool> {
        let process = match connection.client.is_ipv4() {
            true => owner_in(&rows::<MIB_TCPROW_OWNER_PID>(AF_INET)?, connection),
            false => owner_in(&rows::<MIB_TCP6ROW_OWNER_PID>(AF_INET6)?, connection),
        };
        let Some(process) = process else {
            return Ok(false);
        };
        let user = user::of_process(process)?;
        Ok(PRIVILEGED.contains(&&*user) || user == user::own()?)
    };
    is_own().unwrap_or(false)
}

/// The process that owns the client's socket. Only loopback connections have both ends in the
/// table, and the ports distinguish them.
fn owner_in<T: Row>(rows: &[T], connection: &Connection) -> Option<u32> {
    let ports = (connection.client.port(), connection.server.port());
    let mut rows = rows.iter().filter(|row| row.ports() == ports);
    match (rows.next(), rows.next()) {
        (Some(row), None) => Some(row.process()),
        _ => None,
    }
}

trait Row: Copy + Default {
    /// The local and remote ports.
    fn ports(&self) -> (u16, u16);
    fn process(&self) -> u32;
}

/// Extracts the port from the low 16 bits, which are in network byte order.
fn port(field: u32) -> u16 {
    let [high, low, _, _] = field.to_le_bytes();
    u16::from_be_bytes([high, low])
}

impl Row for MIB_TCPROW_OWNER_PID {
    fn ports(&self) -> (u16, u16) {
        (port(self.dwLocalPort), port(self.dwRemotePort))
    }

    fn process(&self) -> u32 {
        self.dwOwningPid
    }
}

impl Row for MIB_TCP6ROW_OWNER_PID {
    fn ports(&self) -> (u16, u16) {
        (port(self.dwLocalPort), port(self.dwRemotePort))
    }

    fn process(&self) -> u32 {
        self.dwOwningPid
    }
}

/// All connections of an address family.
fn rows<T: Row>(family: u16) -> io::Result<Vec<T>> {
    // Retry with a larger buffer if the table grows between calls.
    let mut size = 64 << 10;
    for _ in 0..TRIES {
        let mut table = vec![0_u32; size as usize / 4 + 1];
        // SAFETY: the buffer is at least `size` bytes long.
        let code = unsafe {
            GetExtendedTcpTable(
                table.as_mut_ptr().cast(),
                &raw mut size,
                0,
                family.into(),
                TCP_TABLE_OWNER_PID_CONNECTIONS,
                0,
            )
        };
        if code == ERROR_INSUFFICIENT_BUFFER {
            continue;
        }
        check_code(code)?;
        // The row count is followed by the rows.
        let (count, rows) = (table[0] as usize, &table[1..]);
        let count = count.min(size_of_val(rows) / size_of::<T>());
        // SAFETY: `count` rows fit in the buffer, and the read needs no alignment.
        let row = |index: usize| unsafe { rows.as_ptr().cast::<T>().add(index).read_unaligned() };
        return Ok((0..count).map(row).collect());
    }
    Err(io::ErrorKind::OutOfMemory.into())
}

/// Maximum attempts. Each uses the buffer size that the previous one requested.
const TRIES: usize = 8;
