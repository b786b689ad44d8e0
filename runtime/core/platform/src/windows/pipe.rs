//! Named pipes between one user's processes.

use super::rights::{Descriptor, is_own};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::AsHandle;
use std::path::Path;
use tokio::net::windows::named_pipe::{NamedPipeServer, ServerOptions};
use windows_sys::Win32::Security::SECURITY_ATTRIBUTES;

/// `SECURITY_IDENTIFICATION`: the server cannot impersonate the client.
const IDENTIFICATION: u32 = 0x1_0000;

/// Creates a pipe instance that only this user, SYSTEM and administrators can open. Creating the
/// first instance fails if the name is taken.
pub fn create(name: &OsStr, is_first: bool) -> io::Result<NamedPipeServer> {
    let rights = Descriptor::own("")?;
    let mut attributes = SECURITY_ATTRIBUTES {
        nLength: u32::try_from(size_of::<SECURITY_ATTRIBUTES>()).unwrap_or(u32::MAX),
        lpSecurityDescriptor: rights.as_ptr(),
        bInheritHandle: 0,
    };
    let mut options = ServerOptions::new();
    options.first_pipe_instance(is_first);
    // SAFETY: the attributes are initialised, and they and the descriptor outlive the call.
    unsafe { options.create_with_security_attributes_raw(name, (&raw mut attributes).cast()) }
}

/// Opens a pipe owned by this user, SYSTEM or an administrator. Nothing is sent to another user who
/// has taken over the name of a closed pipe.
///
/// # Errors
/// [`io::ErrorKind::PermissionDenied`] if another user owns the pipe, or any other OS error.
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
    async fn pipe_opens_and_first_instance_is_exclusive() {
        let name = format!(r"\\.\pipe\mesh-platform-{}", std::process::id());
        let first = create(name.as_ref(), true).unwrap();
        assert!(create(name.as_ref(), true).is_err());
        assert!(create(name.as_ref(), false).is_ok());
        open(name.as_ref()).unwrap();
        drop(first);
    }
}
