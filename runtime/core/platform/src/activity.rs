//! Detects user activity from keyboard, mouse and GPU usage.

use std::fs;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, SystemTime};

/// Time since the last keyboard or mouse input, or `None` if the OS does not report it.
#[must_use]
pub fn since_input(now: SystemTime) -> Option<Duration> {
    #[cfg(windows)]
    let desktop = crate::windows::input::since_last();
    #[cfg(not(windows))]
    let desktop = if cfg!(target_os = "macos") {
        let text = output("ioreg", "-c IOHIDSystem -d 4");
        let nanos = text.and_then(|text| numbers_after(&text, "\"HIDIdleTime\" = ").min());
        nanos.map(Duration::from_nanos)
    } else {
        linux_desktop()
    };
    let terminals = since_terminal_input(Path::new("/dev"), now);
    // Terminal activity alone cannot rule out a user at the desktop.
    Some(desktop?.min(terminals.unwrap_or(Duration::MAX)))
}

/// GNOME and X11 report idle time. Other desktops give logind an idle hint, and logind also knows
/// when there is no desktop.
#[cfg(not(windows))]
fn linux_desktop() -> Option<Duration> {
    const MUTTER: &str = "--user call org.gnome.Mutter.IdleMonitor \
                          /org/gnome/Mutter/IdleMonitor/Core org.gnome.Mutter.IdleMonitor \
                          GetIdletime";
    let gnome = output("busctl", MUTTER).and_then(|text| numbers_after(&text, "t ").next());
    let millis = gnome.or_else(|| output("xprintidle", "")?.trim().parse().ok());
    millis.map(Duration::from_millis).or_else(|| {
        let seat = output(
            "loginctl",
            "show-seat seat0 --property ActiveSession --value",
        )?;
        let about = output(
            "loginctl",
            &format!("show-session {}", seat.lines().next()?),
        )?;
        idle_time_of(&about)
    })
}

#[cfg(any(not(windows), test))]
fn idle_time_of(session: &str) -> Option<Duration> {
    let has = |line| session.lines().any(|it| it == line);
    if !has("Class=user") || has("LockedHint=yes") {
        return Some(Duration::MAX);
    }
    // A desktop started from a console does not report to logind.
    let is_desktop = has("Type=x11") || has("Type=wayland");
    is_desktop.then(|| {
        if has("IdleHint=no") {
            Duration::ZERO
        } else {
            Duration::MAX
        }
    })
}

/// Uses terminal access times, which are updated by typing, including over SSH.
fn since_terminal_input(devices: &Path, now: SystemTime) -> Option<Duration> {
    let is_terminal = |entry: &fs::DirEntry| {
        let name = entry.file_name().to_string_lossy().into_owned();
        name.trim_start_matches("tty").parse::<u16>().is_ok()
    };
    let folders = [devices.to_owned(), devices.join("pts")].map(fs::read_dir);
    let all = folders.into_iter().flatten().flatten().flatten();
    let read = all
        .filter(is_terminal)
        .filter_map(|it| it.metadata().ok()?.accessed().ok());
    Some(now.duration_since(read.max()?).unwrap_or_default())
}

/// Utilisation of the busiest GPU in percent, or `None` if no driver reports it.
#[must_use]
pub fn gpu_percent() -> Option<u64> {
    let nvidia = output(
        "nvidia-smi",
        "--query-gpu=utilization.gpu --format=csv,noheader,nounits",
    );
    let nvidia = nvidia.and_then(|it| it.lines().filter_map(|it| it.trim().parse().ok()).max());
    let apple = cfg!(target_os = "macos").then(|| output("ioreg", "-r -c IOAccelerator -d 1"));
    let apple = apple.flatten();
    let apple = apple.and_then(|text| numbers_after(&text, "\"Device Utilization %\"=").max());
    nvidia.max(apple).max(amd(Path::new("/sys/class/drm")))
}

fn amd(cards: &Path) -> Option<u64> {
    let cards = fs::read_dir(cards).ok()?.flatten();
    let texts = cards.map(|card| fs::read_to_string(card.path().join("device/gpu_busy_percent")));
    texts
        .filter_map(|text| text.ok()?.trim().parse().ok())
        .max()
}

fn numbers_after<'a>(text: &'a str, key: &'a str) -> impl Iterator<Item = u64> + 'a {
    let rests = text.split(key).skip(1);
    rests.filter_map(|rest| {
        rest.split(|it: char| !it.is_ascii_digit())
            .next()?
            .parse()
            .ok()
    })
}

/// Runs a system program and returns its output, or `None` if it is missing or times out.
fn output(program: &str, words: &str) -> Option<String> {
    let mut command = Command::new(program);
    command.args(words.split_whitespace()).stdin(Stdio::null());
    // `CREATE_NO_WINDOW`: otherwise a node without a console opens one on every call.
    #[cfg(windows)]
    std::os::windows::process::CommandExt::creation_flags(&mut command, 0x0800_0000);
    let command = command.stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().ok()?;
    let (pipe, (sender, printed)) = (child.stdout.take()?, mpsc::channel());
    std::thread::spawn(move || {
        let mut text = String::new();
        let _ = pipe.take(OUTPUT_BYTES_MAX).read_to_string(&mut text);
        let _ = sender.send(text);
    });
    let text = printed.recv_timeout(ANSWER_WAIT);
    let _ = child.kill();
    let _ = child.wait();
    text.ok().filter(|text| !text.is_empty())
}

/// These programs respond within milliseconds unless a driver hangs.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// Output limit, large because macOS lists every device in a class.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{File, FileTimes};

    #[test]
    fn uses_latest_terminal_input_and_busiest_gpu() {
        let root = std::env::temp_dir().join(format!("mesh-activity-{}", std::process::id()));
        let at = |secs| SystemTime::UNIX_EPOCH + Duration::from_secs(secs);
        for (name, secs) in [
            ("tty1", 100),
            ("pts/3", 700),
            ("pts/ptmx", 990),
            ("ttyS0", 990),
        ] {
            fs::create_dir_all(root.join("pts")).unwrap();
            let file = File::create(root.join(name)).unwrap();
            (file.set_times(FileTimes::new().set_accessed(at(secs)))).unwrap();
        }
        let since = since_terminal_input(&root, at(1_000));
        assert_eq!(since, Some(Duration::from_secs(300)));
        assert_eq!(amd(&root), None);
        for (card, busy) in [("card0/device", "3\n"), ("card1/device", "97\n")] {
            fs::create_dir_all(root.join(card)).unwrap();
            fs::write(root.join(card).join("gpu_busy_percent"), busy).unwrap();
        }
        assert_eq!(amd(&root), Some(97));
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn parses_ioreg_and_loginctl_output() {
        let ioreg = "| \"HIDIdleTime\" = 5000\n| \"HIDIdleTime\" = 70\n\"HIDIdleTime\" = x";
        let times: Vec<u64> = numbers_after(ioreg, "\"HIDIdleTime\" = ").collect();
        assert_eq!(times, [5_000, 70]);
        let session = "Type=wayland\nClass=user\nIdleHint=no\nLockedHint=no\n";
        assert_eq!(idle_time_of(session), Some(Duration::ZERO));
        for (old, new, idle) in [
            ("=user", "=greeter", Some(Duration::MAX)),
            ("IdleHint=no", "IdleHint=yes", Some(Duration::MAX)),
            ("LockedHint=no", "LockedHint=yes", Some(Duration::MAX)),
            ("wayland", "tty", None),
        ] {
            assert_eq!(idle_time_of(&session.replace(old, new)), idle, "{new}");
        }
        assert_eq!(output("no such program", ""), None);
    }
}
