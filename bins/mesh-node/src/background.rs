//! `mesh-node-background`: runs mesh-node without a window, and again after a crash. The scheduler
//! of Windows does neither. It takes mesh-node's arguments.
#![cfg_attr(windows, windows_subsystem = "windows")]

use std::io;
use std::process::{Command, ExitCode, ExitStatus};
use std::time::Duration;

#[cfg(windows)]
const NO_WINDOW: u32 = 0x0800_0000;
/// Between a crash and the next start.
const RESTART_WAIT: Duration = Duration::from_secs(5);

fn main() -> ExitCode {
    loop {
        match run() {
            // Its user has stopped it.
            Ok(status) if status.success() => return ExitCode::SUCCESS,
            Ok(_) => std::thread::sleep(RESTART_WAIT),
            // The program is gone.
            Err(_) => return ExitCode::FAILURE,
        }
    }
}

fn run() -> io::Result<ExitStatus> {
    let name = format!("mesh-node{}", std::env::consts::EXE_SUFFIX);
    let program = std::env::current_exe()?.with_file_name(name);
    let mut command = Command::new(program);
    command.args(std::env::args_os().skip(1));
    #[cfg(windows)]
    std::os::windows::process::CommandExt::creation_flags(&mut command, NO_WINDOW);
    command.status()
}
