//! Whether the system has set up a network card for Wake-on-LAN. No program can read the
//! firmware's own switch.

use super::{Finding, ok, warning};
use messages::observer::Snapshot;
use node::Interface;
use std::process::Command;

const ABOUT: &str = "wake";
const NEXT: &str = if cfg!(windows) {
    "In Device Manager, open the card's Power Management tab, and turn on \"Allow this device to \
     wake the computer\"."
} else if cfg!(target_os = "macos") {
    "Turn on \"Wake for network access\" in System Settings, under Energy or Battery."
} else {
    "Run `sudo ethtool -s CARD wol g`, or turn on Wake-on-LAN in the connection's settings. Most \
     Wi-Fi cards cannot do this."
};

pub(super) fn examine(snapshot: &Snapshot) -> Finding {
    let mut cards = node::interfaces();
    let listens = |card: &Interface| {
        snapshot
            .networks()
            .any(|(_, it)| card.port_among(&it.addrs).is_some())
    };
    cards.retain(listens);
    if !cards.is_empty() && cards.iter().all(|it| it.card.mac.is_none()) {
        return warning(
            ABOUT,
            "the system does not report the network card's hardware address, so nobody can wake \
             this computer",
            "Connect this computer by another card, or keep it awake in its power settings.",
        );
    }
    cards.retain(|it| it.card.mac.is_some());
    of_cards(&Vec::from_iter(
        cards.iter().map(|it| (&*it.name, is_armed(it))),
    ))
}

/// Each card with whether it is armed, where the system says.
fn of_cards(cards: &[(&str, Option<bool>)]) -> Finding {
    match cards.iter().max_by_key(|(_, is_armed)| *is_armed) {
        Some((name, Some(true))) => Finding {
            next: Some("Wake-on-LAN must also be on in the computer's firmware (BIOS or UEFI)."),
            ..ok(
                ABOUT,
                format!("the network card {name} is set up to wake this computer"),
            )
        },
        Some((name, Some(false))) => warning(
            ABOUT,
            format!("the network card {name} is not set up to wake this computer"),
            NEXT,
        ),
        Some((name, None)) => warning(
            ABOUT,
            format!("the network card {name} does not say that it can wake this computer"),
            NEXT,
        ),
        None => warning(
            ABOUT,
            "mesh-node does not listen on any local network, so nobody can wake this computer",
            "Connect this computer to your router, ideally by cable.",
        ),
    }
}

fn is_armed(card: &Interface) -> Option<bool> {
    if cfg!(windows) {
        let armed = output("powercfg", &["/devicequery", "wake_armed"])?;
        Some(lists(&armed, card.description.as_deref()?))
    } else if cfg!(target_os = "macos") {
        wakes_on_magic_packet(&output("pmset", &["-g"])?)
    } else {
        // `ethtool` needs root to read the setting. Drivers mirror it in this file.
        let path = format!("/sys/class/net/{}/device/power/wakeup", card.name);
        Some(std::fs::read_to_string(path).ok()?.trim() == "enabled")
    }
}

fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let output = Command::new(program).args(arguments).output().ok()?;
    (output.status.success()).then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// `powercfg` prints one device on each line.
fn lists(devices: &str, description: &str) -> bool {
    devices
        .lines()
        .any(|it| it.trim().eq_ignore_ascii_case(description))
}

/// `pmset` prints one setting on each line.
fn wakes_on_magic_packet(settings: &str) -> Option<bool> {
    let value = settings
        .lines()
        .find_map(|it| it.trim().strip_prefix("womp "))?;
    Some(value.trim() == "1")
}

#[cfg(test)]
mod tests {
    use super::super::Level;
    use super::*;

    #[test]
    fn one_armed_card_is_enough() {
        let found = of_cards(&[("wlan0", None), ("eth0", Some(true)), ("eth1", Some(false))]);
        assert!(found.level == Level::Ok && found.evidence.contains("eth0"));
        let found = of_cards(&[("wlan0", None), ("eth1", Some(false))]);
        assert!(found.level == Level::Warning && found.evidence.contains("eth1 is not set up"));
        assert_eq!(of_cards(&[]).level, Level::Warning);
    }

    #[test]
    fn the_answers_of_windows_and_macos_are_read() {
        let devices = "HID Keyboard Device\r\nRealtek PCIe GbE Family Controller\r\n\r\n";
        assert!(lists(devices, "Realtek PCIe GbE Family Controller"));
        assert!(!lists(devices, "Realtek PCIe GbE Family Controller #2"));
        let settings = |womp| format!("Currently in use:\n sleep                1\n{womp}");
        assert_eq!(
            wakes_on_magic_packet(&settings(" womp                 1\n")),
            Some(true)
        );
        assert_eq!(
            wakes_on_magic_packet(&settings(" womp                 0\n")),
            Some(false)
        );
        assert_eq!(wakes_on_magic_packet(&settings("")), None);
    }
}
