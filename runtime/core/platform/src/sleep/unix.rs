//! Inhibits sleep by running a system utility. The utility watches this process, so it also exits
//! after a crash.

use super::REASON;
use rustix::process::{Pid, Signal, kill_process_group};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

#[derive(Debug, Default)]
pub(super) struct Inhibitor {
    running: Option<Child>,
    /// The number of utilities tried so far.
    tried: usize,
}

impl Inhibitor {
    /// Starts the next utility unless one is running. Each exits at once if its desktop is absent.
    pub(super) fn hold(&mut self) {
        let running = self.running.as_mut();
        if running.is_some_and(|child| matches!(child.try_wait(), Ok(None))) {
            return;
        }
        let all = programs(cfg!(target_os = "macos"));
        self.running = all.into_iter().skip(self.tried).find_map(|words| {
            self.tried += 1;
            let mut command = Command::new(&words[0]);
            command.args(&words[1..]).process_group(0);
            command.stdin(Stdio::null()).stdout(Stdio::null());
            command.stderr(Stdio::null()).spawn().ok()
        });
    }
}

impl Drop for Inhibitor {
    fn drop(&mut self) {
        if let Some(mut child) = self.running.take() {
            // Both calls fail only if the child has already exited.
            let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
            let _ = child.wait();
        }
    }
}

/// The commands to try, in order. GNOME ignores logind's idle inhibitors, and under KDE they
/// prevent screen locking. logind's sleep inhibitors would also block user-requested sleep.
fn programs(is_macos: bool) -> Vec<Vec<String>> {
    let me = std::process::id().to_string();
    let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    if is_macos {
        // Only `-s` works in a dark wake (network wake, screen off), and it needs mains power.
        return vec![owned(&["/usr/bin/caffeinate", "-i", "-s", "-w", &me])];
    }
    let gnome = [
        "gnome-session-inhibit",
        "--app-id",
        "mesh-node",
        "--reason",
        REASON,
        "--inhibit",
        "suspend",
    ];
    let kde = ["kde-inhibit", "--power", "--"];
    let logind = [
        "systemd-inhibit",
        "--what=idle",
        "--who=mesh-node",
        "--why",
        REASON,
    ];
    let wait = ["tail", "--pid", &me, "-f", "/dev/null"];
    let all = [&gnome[..], &kde, &logind];
    all.map(|words| owned(&[words, &wait].concat())).into()
}

#[cfg(test)]
mod tests {
    #[test]
    fn mac_stays_awake_on_battery_and_in_dark_wake() {
        let command = super::programs(true).concat().join(" ");
        assert!(command.contains("caffeinate -i -s "), "{command}");
    }
}
