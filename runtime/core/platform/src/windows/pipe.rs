//! Named pipes between programs of one user.

use super::rights::{Descriptor, is_own};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::AsHandle;
use std::path::Path;
use tokio::net::windows::named_pipe::{NamedPipeServer, ServerOptions};
use windows_sys::Win32::Security::SECURITY_ATTRIBUTES;

/// `SECURITY_IDENTIFICATION`: who serves the pipe cannot act as the one who asks.
const IDENTIFICATION: u32 = 0x1_0000;

/// Makes an instance of a pipe that only this user, the system and administrators can open. The
/// first one fails if the name is taken.
///
/// # Errors
/// The system's.
pub fn create(name: &OsStr, is_first: bool) -> io::Result<NamedPipeServer> {
    let rights = Descriptor::own("")?;
    let mut attributes = SECURITY_ATTRIBUTES {
        nLength: u32::try_from(size_of::<SECURITY_ATTRIBUTES>()).unwrap_or(u32::MAX),
        lpSecurityDescriptor: rights.as_ptr(),
        bInheritHandle: 0,
    };
    let mut options = ServerOptions::new();
    options.first_pipe_instance(is_first);
    // SAFETY: the attributes are whole, and outlive the call with what they point to.
    unsafe { options.create_with_security_attributes_raw(name, (&raw mut attributes).cast()) }
}

/// Opens a pipe that a program of this user, the system or an administrator serves. Another user
/// may have taken the name of one that is gone, and learns nothing.
///
/// # Errors
/// The system's, and [`io::ErrorKind::PermissionDenied`] for a pipe of another user.
pub fn open(name: &Path) -> io::Result<File> {
    let mut options = File::options();
    options.read(true).write(true);
    let pipe = options.security_qos_flags(IDENTIFICATION).open(name)?;
    if is_own(pipe.as_handle())? {
        return Ok(pipe);
    }
    let why = "another user of this computer has taken the pipe's name";
    Err(io::Error::new(io::ErrorKind::PermissionDenied, why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_pipe_is_found_and_its_name_is_taken_once() {
        let name = format!(r"\\.\pipe\mesh-platform-{}", std::process::id());
        let first = create(name.as_ref(), true).unwrap();
        assert!(create(name.as_ref(), true).is_err());
        assert!(create(name.as_ref(), false).is_ok());
        open(name.as_ref()).unwrap();
        drop(first);
    }
}
