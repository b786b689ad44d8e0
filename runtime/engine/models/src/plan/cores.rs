//! Chooses the number of CPU cores to use for inference.

use sysinfo::{CpuRefreshKind, RefreshKind, System};

/// With fewer performance cores, such as a thin laptop's two of ten, using all cores is faster.
const PERFORMANCE_CORES_MIN: usize = 4;

/// Returns `None` if the OS does not report a core count.
pub(super) fn for_computing() -> Option<usize> {
    let is_amd = || {
        let look = RefreshKind::nothing().with_cpu(CpuRefreshKind::nothing());
        let system = System::new_with_specifics(look);
        system.is_ok_and(|it| {
            it.cpus()
                .iter()
                .any(|cpu| cpu.vendor_id() == "AuthenticAMD")
        })
    };
    let performance = platform::hardware::performance_cores();
    choose(performance, System::physical_core_count().ok(), is_amd)
}

/// AMD's compact cores differ only in clock speed, although Windows ranks them lower.
fn choose(
    performance: Option<usize>,
    all: Option<usize>,
    is_amd: impl Fn() -> bool,
) -> Option<usize> {
    let enough = performance.filter(|it| *it >= PERFORMANCE_CORES_MIN && !is_amd());
    enough.or(all)
}

#[cfg(test)]
mod tests {
    #[test]
    fn uses_efficiency_cores_only_when_beneficial() {
        for (name, performance, all, expected) in [
            ("Core i7-13700K", Some(8), 16, 8),
            ("Apple M4", Some(4), 10, 4),
            ("Core i5-1235U", Some(2), 10, 10),
            ("Ryzen AI 9 HX 370", Some(4), 12, 12),
            ("Core i7-9700", None, 8, 8),
        ] {
            let found = super::choose(performance, Some(all), || name.starts_with("Ryzen"));
            assert_eq!(found, Some(expected), "{name}");
        }
    }
}
