//! Who may use a file, a folder or a pipe.

use super::user::{self, ABOVE, text_of};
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

/// A description of rights, which the system allocated.
#[derive(Debug)]
pub(super) struct Descriptor(PSECURITY_DESCRIPTOR);

impl Descriptor {
    /// Everything for this user, the system and administrators, and nothing for others. `inherit`
    /// are the flags by which a folder hands it on.
    pub(super) fn own(inherit: &str) -> io::Result<Self> {
        let own = user::own()?;
        let rights = format!("A;{inherit};FA;;;");
        let text = format!("O:{own}D:P({rights}{own})({rights}SY)({rights}BA)");
        let text = wide(Path::new(&text));
        let mut descriptor = null_mut();
        // SAFETY: the text ends with a zero, and both outlive the call.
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
        // SAFETY: it was allocated for this value, which is its last use.
        unsafe { LocalFree(self.0) };
    }
}

/// Takes a file or a folder from all others than this user, if they may use it.
pub(crate) fn make_private(path: &Path) -> io::Result<()> {
    if is_private(path)? {
        return Ok(());
    }
    // A file has nobody to hand them on to.
    let inherit = if path.is_dir() { "OICI" } else { "" };
    let rights = Descriptor::own(inherit)?;
    let (mut dacl, mut is_there, mut is_default) = (null_mut(), 0, 0);
    // SAFETY: the descriptor is whole, and all outlive the call.
    check(unsafe {
        GetSecurityDescriptorDacl(
            rights.as_ptr(),
            &raw mut is_there,
            &raw mut dacl,
            &raw mut is_default,
        )
    })?;
    let name = wide(path);
    // SAFETY: the path ends with a zero, and the list is a part of the descriptor.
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

/// Whether nobody but this user, the system and administrators may use a file or a folder.
fn is_private(path: &Path) -> io::Result<bool> {
    let name = wide(path);
    let (mut owner, mut dacl, mut descriptor) = (null_mut(), null_mut(), null_mut());
    // SAFETY: the path ends with a zero, and all outlive the call.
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
    // SAFETY: both are parts of the descriptor, which is dropped last.
    unsafe { Ok(is_trusted(owner)? && is_for_trusted(dacl)?) }
}

/// Whether a handle's object belongs to this user, the system or administrators. Nobody else can
/// make one that does.
pub(super) fn is_own(handle: BorrowedHandle<'_>) -> io::Result<bool> {
    let (mut owner, mut descriptor) = (null_mut(), null_mut());
    // SAFETY: the handle is open, and all outlive the call.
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
    // SAFETY: the owner is a part of the descriptor, which is dropped last.
    unsafe { is_trusted(owner) }
}

/// # Safety
/// It has to be a whole identifier, or null.
unsafe fn is_trusted(sid: PSID) -> io::Result<bool> {
    if sid.is_null() {
        return Ok(false);
    }
    // SAFETY: by the caller's word.
    let sid = unsafe { text_of(sid) }?;
    Ok(OWNERS.contains(&&*sid) || ABOVE.contains(&&*sid) || sid == user::own()?)
}

/// Placeholders for the owner of what is made in a folder, and for that of the object itself.
const OWNERS: [&str; 2] = ["S-1-3-0", "S-1-3-4"];

/// # Safety
/// It has to be a whole list, or null, which lets everybody in.
unsafe fn is_for_trusted(dacl: *const ACL) -> io::Result<bool> {
    if dacl.is_null() {
        return Ok(false);
    }
    // SAFETY: by the caller's word.
    let count = unsafe { (*dacl).AceCount };
    for index in 0..u32::from(count) {
        let mut entry: *mut c_void = null_mut();
        // SAFETY: the list is whole, and `entry` outlives the call.
        check(unsafe { GetAce(dacl, index, &raw mut entry) })?;
        // SAFETY: each entry begins with such a head.
        let kind = unsafe { (*entry.cast::<ACE_HEADER>()).AceType };
        let is_trusted = match kind {
            ALLOWS => {
                // SAFETY: the kind says that it is one, which ends with the identifier.
                let sid = unsafe { &raw mut (*entry.cast::<ACCESS_ALLOWED_ACE>()).SidStart };
                // SAFETY: the list has whole identifiers.
                unsafe { is_trusted(sid.cast()) }?
            }
            DENIES => true,
            // Entries with conditions are for servers' shares.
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
    fn a_folder_that_others_can_read_is_taken_from_them_and_what_lies_in_it_too() {
        let folder = std::env::temp_dir().join(format!("mesh rights é {}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let file = folder.join("key");
        std::fs::write(&file, "secret").unwrap();
        // Everybody may read what lies in this folder.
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
