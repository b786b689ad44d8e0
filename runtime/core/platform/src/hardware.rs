//! Detects CPU core types and the vendors of installed GPUs.

#[cfg(any(target_os = "linux", test))]
use std::{collections::BTreeSet, fs, path::Path};

/// The number of physical cores excluding efficiency cores, or `None` if unknown.
#[must_use]
pub fn performance_cores() -> Option<usize> {
    #[cfg(target_os = "linux")]
    let count = linux_cores(Path::new("/"));
    #[cfg(windows)]
    let count = of_best_class(&crate::windows::hardware::core_classes());
    #[cfg(target_os = "macos")]
    let count = of_levels(&macos_levels());
    #[cfg(not(any(target_os = "linux", target_os = "macos", windows)))]
    let count = 0;
    Some(count).filter(|count| *count > 0)
}

/// A vendor whose GPUs outperform the host CPU. Intel is omitted because most of its GPUs do not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are the companies of these names")]
pub enum Maker {
    Nvidia,
    Amd,
    Apple,
}

/// The vendors of this computer's GPUs, whether or not a driver is installed.
#[must_use]
pub fn gpu_makers() -> Vec<Maker> {
    #[cfg(target_os = "linux")]
    let vendors = linux_vendors(Path::new("/"));
    #[cfg(windows)]
    let vendors = crate::windows::hardware::display_vendors();
    #[cfg(not(any(target_os = "linux", windows)))]
    let vendors = Vec::from_iter(cfg!(target_vendor = "apple").then_some(APPLE));
    let maker = |vendor| match vendor {
        NVIDIA => Some(Maker::Nvidia),
        AMD => Some(Maker::Amd),
        APPLE if cfg!(target_arch = "aarch64") => Some(Maker::Apple),
        _ => None,
    };
    vendors.into_iter().filter_map(maker).collect()
}

/// Only Intel hybrid CPUs have a `cpu_core` directory. It lists threads, such as `0-11,16`.
#[cfg(any(target_os = "linux", test))]
fn linux_cores(root: &Path) -> usize {
    let text = |path: &str| fs::read_to_string(root.join("sys/devices").join(path)).ok();
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
    };
    let list = text("cpu_core/cpus").unwrap_or_default();
    let threads = list.trim().split(',').filter_map(range).flatten();
    let core = |thread| text(&format!("system/cpu/cpu{thread}/topology/thread_siblings"));
    BTreeSet::from_iter(threads.filter_map(core)).len()
}

#[cfg(any(target_os = "linux", test))]
fn linux_vendors(root: &Path) -> Vec<u16> {
    let vendor = |device: fs::DirEntry| {
        let text = |name| fs::read_to_string(device.path().join(name)).ok();
        let is_display = text("class")?.starts_with("0x03");
        let vendor = text("vendor").filter(|_| is_display)?;
        u16::from_str_radix(vendor.trim().strip_prefix("0x")?, 16).ok()
    };
    let devices = fs::read_dir(root.join("sys/bus/pci/devices")).into_iter();
    devices.flatten().flatten().filter_map(vendor).collect()
}

/// Counts the cores in the highest Windows efficiency class, which is the fastest.
#[cfg(any(windows, test))]
fn of_best_class(classes: &[u8]) -> usize {
    let best = classes.iter().max();
    classes.iter().filter(|it| Some(*it) == best).count()
}

/// Counts the cores in all fast macOS performance levels. The larger M5 chips have two.
#[cfg(any(target_os = "macos", test))]
fn of_levels(levels: &[(String, usize)]) -> usize {
    let fast = levels.iter().filter(|(name, _)| name != "Efficiency");
    fast.map(|(_, cores)| cores).sum()
}

#[cfg(target_os = "macos")]
#[expect(unsafe_code, reason = "the C API of macOS")]
fn macos_levels() -> Vec<(String, usize)> {
    let read = |level: u8, key: &str| {
        let name = std::ffi::CString::new(format!("hw.perflevel{level}.{key}")).ok()?;
        let mut value = [0_u8; 64];
        let (to, mut length) = (value.as_mut_ptr().cast(), value.len());
        // SAFETY: the name is NUL-terminated, and the call writes at most `length` bytes.
        let code = unsafe {
            libc::sysctlbyname(name.as_ptr(), to, &raw mut length, std::ptr::null_mut(), 0)
        };
        (code == 0).then_some(value)
    };
    let level = |level| {
        let (name, cores) = (read(level, "name")?, read(level, "physicalcpu")?);
        let name = std::ffi::CStr::from_bytes_until_nul(&name).ok()?;
        let cores = u32::from_ne_bytes(*cores.first_chunk()?);
        Some((name.to_string_lossy().into_owned(), cores as usize))
    };
    (0..u8::MAX).map_while(level).collect()
}

// PCI vendor ids.
const NVIDIA: u16 = 0x10de;
const AMD: u16 = 0x1002;
const APPLE: u16 = 0x106b;

#[cfg(test)]
mod tests {
    use super::*;

    fn with_files<T>(name: &str, files: &[(String, String)], read: fn(&Path) -> T) -> T {
        let root = std::env::temp_dir().join(format!("hardware-{name}-{}", std::process::id()));
        for (path, text) in files {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), format!("{text}\n")).unwrap();
        }
        let found = read(&root);
        fs::remove_dir_all(root).unwrap();
        found
    }

    #[test]
    fn linux_counts_intel_hybrid_performance_cores() {
        for (name, list, threads_per_core, expected) in [
            ("i5-13600K", Some("0-11"), 2, 6),
            ("Ultra 7 265K", Some("0-1,6-9,18,19"), 1, 8),
            ("Ryzen", None, 2, 0),
            ("garbled", Some("x-"), 2, 0),
        ] {
            let siblings = (0..20).map(|thread| {
                let path = format!("sys/devices/system/cpu/cpu{thread}/topology/thread_siblings");
                (path, (thread / threads_per_core).to_string())
            });
            let list = list.map(|it| ("sys/devices/cpu_core/cpus".to_owned(), it.to_owned()));
            let files = Vec::from_iter(siblings.chain(list));
            assert_eq!(with_files("cores", &files, linux_cores), expected, "{name}");
        }
    }

    #[test]
    fn windows_and_macos_count_performance_cores() {
        assert_eq!(of_best_class(&[1, 1, 1, 0, 0, 0, 0]), 3);
        assert_eq!((of_best_class(&[0; 8]), of_best_class(&[])), (8, 0));
        for (levels, expected) in [
            (&[("Performance", 4), ("Efficiency", 6)][..], 4),
            (&[("Super", 6), ("Performance", 12)], 18),
            (&[], 0),
        ] {
            let levels = Vec::from_iter(levels.iter().map(|it| (it.0.to_owned(), it.1)));
            assert_eq!(of_levels(&levels), expected);
        }
    }

    #[test]
    fn linux_finds_driverless_gpu_and_ignores_audio() {
        let devices = [("0", "0x030000", "0x10de"), ("1", "0x040300", "0x1002")];
        let files = devices.map(|(slot, class, vendor)| {
            [("class", class), ("vendor", vendor)]
                .map(|(name, text)| (format!("sys/bus/pci/devices/{slot}/{name}"), text.into()))
        });
        assert_eq!(with_files("pci", &files.concat(), linux_vendors), [NVIDIA]);
    }
}
