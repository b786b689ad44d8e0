//! Access control for files, folders and pipes.

use super::user::{self, PRIVILEGED, text_of};
use super::{check, check_code, wide};
use std::ffi::c_void;
use std::io;
use std::os::windows::io::{AsRawHandle, BorrowedHandle};
use std::path::Path;
use std::ptr::null_mut;
use windows_sys::Win32::Foundation::LocalFree;
use windows_sys::Win32::Security::Authorization::{
    ConvertStringSecurityDescriptorToSecurityDescriptorW, GetNamedSecurityInfoW, GetSecurityInfo,
    SDDL_REVISION_1, SE_FILE_OBJECT, SE_KERNEL_OBJECT, SetNamedSecurityInfoW,
};
use windows_sys::Win32::Security::{
    ACCESS_ALLOWED_ACE, ACE_HEADER, ACL, DACL_SECURITY_INFORMATION, GetAce,
    GetSecurityDescriptorDacl, OWNER_SECURITY_INFORMATION, PROTECTED_DACL_SECURITY_INFORMATION,
    PSECURITY_DESCRIPTOR, PSID,
};

/// A security descriptor allocated by the OS.
#[derive(Debug)]
pub(super) struct Descriptor(PSECURITY_DESCRIPTOR);

impl Descriptor {
    /// Grants full access to this user, SYSTEM and administrators only. `inherit` holds the
    /// inheritance flags for a folder.
    pub(super) fn own(inherit: &str) -> io::Result<Self> {
        let own = user::own()?;
        let rights = format!("A;{inherit};FA;;;");
        let text = format!("O:{own}D:P({rights}{own})({rights}SY)({rights}BA)");
        let text = wide(Path::new(&text));
        let mut descriptor = null_mut();
        // SAFETY: the string is NUL-terminated, and both pointers outlive the call.
        check(unsafe {
            ConvertStringSecurityDescriptorToSecurityDescriptorW(
                text.as_ptr(),
                SDDL_REVISION_1,
                &raw mut descriptor,
                null_mut(),
            )
        })?;
        Ok(Self(descriptor))
    }

    pub(super) const fn as_ptr(&self) -> PSECURITY_DESCRIPTOR {
        self.0
    }
}

impl Drop for Descriptor {
    fn drop(&mut self) {
        // SAFETY: this value owns the allocation, and this is its last use.
        unsafe { LocalFree(self.0) };
    }
}

/// Revokes other users' access to a file or folder, if they have any.
pub(crate) fn make_private(path: &Path) -> io::Result<()> {
    if is_private(path)? {
        return Ok(());
    }
    // Only folders need inheritance flags.
    let inherit = if path.is_dir() { "OICI" } else { "" };
    let rights = Descriptor::own(inherit)?;
    let (mut dacl, mut is_there, mut is_default) = (null_mut(), 0, 0);
    // SAFETY: the descriptor is valid, and all pointers outlive the call.
    check(unsafe {
        GetSecurityDescriptorDacl(
            rights.as_ptr(),
            &raw mut is_there,
            &raw mut dacl,
            &raw mut is_default,
        )
    })?;
    let name = wide(path);
    // SAFETY: the path is NUL-terminated, and the DACL points into the live descriptor.
    let code = unsafe {
        let what = DACL_SECURITY_INFORMATION | PROTECTED_DACL_SECURITY_INFORMATION;
        let none = null_mut();
        SetNamedSecurityInfoW(
            name.as_ptr(),
            SE_FILE_OBJECT,
            what,
            none,
            none,
            dacl,
            none.cast(),
        )
    };
    check_code(code)?;
    if is_private(path)? {
        return Ok(());
    }
    Err(io::Error::other(
        "other users of this computer can read it. Choose a folder of your own, on a disk that \
         supports permissions (NTFS)",
    ))
}

/// Whether only this user, SYSTEM and administrators can access a file or folder.
fn is_private(path: &Path) -> io::Result<bool> {
    let name = wide(path);
    let (mut owner, mut dacl, mut descriptor) = (null_mut(), null_mut(), null_mut());
    // SAFETY: the path is NUL-terminated, and all pointers outlive the call.
    let code = unsafe {
        GetNamedSecurityInfoW(
            name.as_ptr(),
            SE_FILE_OBJECT,
            OWNER_SECURITY_INFORMATION | DACL_SECURITY_INFORMATION,
            &raw mut owner,
            null_mut(),
            &raw mut dacl,
            null_mut(),
            &raw mut descriptor,
        )
    };
    check_code(code)?;
    let _descriptor = Descriptor(descriptor);
    // SAFETY: both point into the descriptor, which is dropped last.
    unsafe { Ok(is_trusted(owner)? && is_for_trusted(dacl)?) }
}

/// Whether the handle's object is owned by this user, SYSTEM or administrators. Other users cannot
/// forge that ownership.
pub(super) fn is_own(handle: BorrowedHandle<'_>) -> io::Result<bool> {
    let (mut owner, mut descriptor) = (null_mut(), null_mut());
    // SAFETY: the handle is open, and all pointers outlive the call.
    let code = unsafe {
        GetSecurityInfo(
            handle.as_raw_handle(),
            SE_KERNEL_OBJECT,
            OWNER_SECURITY_INFORMATION,
            &raw mut owner,
            null_mut(),
            null_mut(),
            null_mut(),
            &raw mut descriptor,
        )
    };
    check_code(code)?;
    let _descriptor = Descriptor(descriptor);
    // SAFETY: `owner` points into the descriptor, which is dropped last.
    unsafe { is_trusted(owner) }
}

/// # Safety
/// `sid` must be a valid SID or null.
unsafe fn is_trusted(sid: PSID) -> io::Result<bool> {
    if sid.is_null() {
        return Ok(false);
    }
    // SAFETY: guaranteed by the caller.
    let sid = unsafe { text_of(sid) }?;
    Ok(OWNERS.contains(&&*sid) || PRIVILEGED.contains(&&*sid) || sid == user::own()?)
}

/// The placeholder SIDs CREATOR OWNER and OWNER RIGHTS.
const OWNERS: [&str; 2] = ["S-1-3-0", "S-1-3-4"];

/// # Safety
/// `dacl` must be a valid ACL or null. A null DACL grants access to everyone.
unsafe fn is_for_trusted(dacl: *const ACL) -> io::Result<bool> {
    if dacl.is_null() {
        return Ok(false);
    }
    // SAFETY: guaranteed by the caller.
    let count = unsafe { (*dacl).AceCount };
    for index in 0..u32::from(count) {
        let mut entry: *mut c_void = null_mut();
        // SAFETY: the ACL is valid, and `entry` outlives the call.
        check(unsafe { GetAce(dacl, index, &raw mut entry) })?;
        // SAFETY: every entry starts with an `ACE_HEADER`.
        let kind = unsafe { (*entry.cast::<ACE_HEADER>()).AceType };
        let is_trusted = match kind {
            ALLOWS => {
                // SAFETY: the type identifies an `ACCESS_ALLOWED_ACE`, which ends with the SID.
                let sid = unsafe { &raw mut (*entry.cast::<ACCESS_ALLOWED_ACE>()).SidStart };
                // SAFETY: a valid ACL contains valid SIDs.
                unsafe { is_trusted(sid.cast()) }?
            }
            DENIES => true,
            // Conditional entries are meant for server shares.
            _ => false,
        };
        if !is_trusted {
            return Ok(false);
        }
    }
    Ok(true)
}

/// `ACCESS_ALLOWED_ACE_TYPE`.
const ALLOWS: u8 = 0;
/// `ACCESS_DENIED_ACE_TYPE`.
const DENIES: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn make_private_covers_folder_and_contents() {
        let folder = std::env::temp_dir().join(format!("mesh rights é {}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let file = folder.join("key");
        std::fs::write(&file, "secret").unwrap();
        // Grant everyone read access to the folder's contents.
        let granted = Command::new("icacls")
            .arg(&folder)
            .args(["/grant", "*S-1-1-0:(OI)(CI)R"])
            .output()
            .unwrap();
        assert!(granted.status.success());
        make_private(&folder).unwrap();
        assert!(is_private(&folder).unwrap());
        assert!(is_private(&file).unwrap());
        std::fs::remove_dir_all(folder).unwrap();
    }
}
