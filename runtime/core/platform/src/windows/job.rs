//! Job objects: limits of this process, and the end of those that it started.

use super::check;
use std::io;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::ptr::null;
use windows_sys::Win32::System::JobObjects::{
    AssignProcessToJobObject, CreateJobObjectW, JOB_OBJECT_LIMIT_ACTIVE_PROCESS,
    JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION, JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE,
    JOB_OBJECT_LIMIT_PROCESS_MEMORY, JOBOBJECT_EXTENDED_LIMIT_INFORMATION,
    JobObjectExtendedLimitInformation, SetInformationJobObject,
};
use windows_sys::Win32::System::Threading::{GetCurrentProcess, TerminateProcess};

/// From now on this process starts no other, shows no window if it fails, and has at most so many
/// bytes of memory, if any are named. Nothing lifts this again.
///
/// The process may be in a job already, as those of the scheduler are. Windows puts it into another
/// one only if neither limits what it does with windows.
///
/// # Errors
/// The system's.
pub fn confine(memory: Option<u64>) -> io::Result<()> {
    // The job lives as long as its process, also without this handle.
    let job = new()?;
    let mut limits =
        with_flags(JOB_OBJECT_LIMIT_ACTIVE_PROCESS | JOB_OBJECT_LIMIT_DIE_ON_UNHANDLED_EXCEPTION);
    limits.BasicLimitInformation.ActiveProcessLimit = 1;
    if let Some(memory) = memory {
        limits.BasicLimitInformation.LimitFlags |= JOB_OBJECT_LIMIT_PROCESS_MEMORY;
        limits.ProcessMemoryLimit = usize::try_from(memory).unwrap_or(usize::MAX);
    }
    limit(&job, &limits)?;
    // SAFETY: both handles are open.
    check(unsafe { AssignProcessToJobObject(job.as_raw_handle(), GetCurrentProcess()) })
}

/// While this lives, Windows ends the processes that this one starts, and those that they start, as
/// soon as this one is gone: however it ends, and whatever they are doing.
#[derive(Debug)]
pub struct Descendants(OwnedHandle);

impl Descendants {
    /// Holds the processes that are started from now on.
    ///
    /// They are in the job from their first moment, since this process is. If they were put there,
    /// one whose parent dies before that would wait for ever for its own start.
    ///
    /// # Errors
    /// The system's.
    pub fn hold() -> io::Result<Self> {
        let job = new()?;
        limit(&job, &with_flags(JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE))?;
        // SAFETY: both handles are open.
        check(unsafe { AssignProcessToJobObject(job.as_raw_handle(), GetCurrentProcess()) })?;
        Ok(Self(job))
    }
}

impl Drop for Descendants {
    fn drop(&mut self) {
        // Closing the handle would end this process too, before it has told how it ended. If this
        // fails, that is what happens.
        let _ = limit(&self.0, &with_flags(0));
    }
}

fn with_flags(flags: u32) -> JOBOBJECT_EXTENDED_LIMIT_INFORMATION {
    let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
    limits.BasicLimitInformation.LimitFlags = flags;
    limits
}

fn new() -> io::Result<OwnedHandle> {
    // SAFETY: the job has no name, and the rights that are usual.
    let job = unsafe { CreateJobObjectW(null(), null()) };
    if job.is_null() {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the handle is new, and nobody else closes it.
    Ok(unsafe { OwnedHandle::from_raw_handle(job) })
}

fn limit(job: &OwnedHandle, limits: &JOBOBJECT_EXTENDED_LIMIT_INFORMATION) -> io::Result<()> {
    let size = u32::try_from(size_of_val(limits)).unwrap_or(u32::MAX);
    let (class, limits) = (JobObjectExtendedLimitInformation, &raw const *limits);
    // SAFETY: the structure is the one of this class, and outlives the call.
    check(unsafe { SetInformationJobObject(job.as_raw_handle(), class, limits.cast(), size) })
}

/// Ends this process at once, without a report of a fault, which would hold its memory.
pub fn end() -> ! {
    // SAFETY: the call takes no pointers.
    unsafe { TerminateProcess(GetCurrentProcess(), 1) };
    std::process::abort()
}
