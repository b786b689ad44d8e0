//! Job objects, which limit this process and terminate its descendants.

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

/// Irreversibly stops this process from spawning others or showing a crash dialogue, and caps its
/// memory at `memory` bytes if given.
///
/// The process may already be in a job, as scheduled tasks are. Windows nests jobs only if neither
/// sets UI restrictions.
pub fn confine(memory: Option<u64>) -> io::Result<()> {
    // The job outlives this handle and lasts as long as the process.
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

/// While this guard exists, Windows kills all descendants of this process as soon as it exits, for
/// whatever reason.
#[derive(Debug)]
pub struct Descendants(OwnedHandle);

impl Descendants {
    /// Covers all processes spawned from now on.
    ///
    /// Children inherit the job at creation because this process is in it. If they were assigned
    /// afterwards, a child whose parent died first would stay suspended forever.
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
        // Clear the limit, or closing the handle would kill this process before it reports its exit
        // status.
        let _ = limit(&self.0, &with_flags(0));
    }
}

fn with_flags(flags: u32) -> JOBOBJECT_EXTENDED_LIMIT_INFORMATION {
    let mut limits = JOBOBJECT_EXTENDED_LIMIT_INFORMATION::default();
    limits.BasicLimitInformation.LimitFlags = flags;
    limits
}

fn new() -> io::Result<OwnedHandle> {
    // SAFETY: null arguments create an unnamed job with default security.
    let job = unsafe { CreateJobObjectW(null(), null()) };
    if job.is_null() {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the handle is new and has no other owner.
    Ok(unsafe { OwnedHandle::from_raw_handle(job) })
}

fn limit(job: &OwnedHandle, limits: &JOBOBJECT_EXTENDED_LIMIT_INFORMATION) -> io::Result<()> {
    let size = u32::try_from(size_of_val(limits)).unwrap_or(u32::MAX);
    let (class, limits) = (JobObjectExtendedLimitInformation, &raw const *limits);
    // SAFETY: the struct matches the information class and outlives the call.
    check(unsafe { SetInformationJobObject(job.as_raw_handle(), class, limits.cast(), size) })
}

/// Terminates this process immediately, skipping the crash report that would hold its memory.
pub fn end() -> ! {
    // SAFETY: the call takes no pointers.
    unsafe { TerminateProcess(GetCurrentProcess(), 1) };
    std::process::abort()
}
