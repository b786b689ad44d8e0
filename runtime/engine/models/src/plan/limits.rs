//! Reads Linux memory limits from cgroups (as set for services and containers) and `ulimit`.

use std::fs::read_to_string;
use std::path::Path;

/// The bytes still available, or `None` if unlimited. `root` contains `proc` and `sys`.
pub(super) fn left(root: &Path) -> Option<u64> {
    least(root, u64::saturating_sub)
}

/// The tightest limit, ignoring current usage.
pub(super) fn total(root: &Path) -> Option<u64> {
    least(root, |limit, _| limit)
}

/// `room` is called with each cgroup's limit and usage.
fn least(root: &Path, room: fn(u64, u64) -> u64) -> Option<u64> {
    let own = |name: &str| read_to_string(root.join("proc/self").join(name)).unwrap_or_default();
    let groups = own("cgroup");
    let groups = groups
        .lines()
        .filter_map(|line| by_groups(root, line, room));
    groups.chain(by_ulimit(&own("limits"))).min()
}

/// The minimum over the cgroup in this `/proc/self/cgroup` line and its ancestors.
fn by_groups(root: &Path, line: &str, room: fn(u64, u64) -> u64) -> Option<u64> {
    let mut fields = line.splitn(3, ':').skip(1);
    let (mount, [limit, usage], prefix) = match fields.next()? {
        "" => ("", ["memory.max", "memory.current"], ""),
        "memory" => (
            "memory",
            ["memory.limit_in_bytes", "memory.usage_in_bytes"],
            "total_",
        ),
        _ => return None,
    };
    let left = |group: &Path| {
        let folder = root.join("sys/fs/cgroup").join(mount).join(group);
        let text = |name: &str| read_to_string(folder.join(name)).ok();
        let number = |name: &str| text(name)?.trim().parse::<u64>().ok();
        let stat = text("memory.stat").unwrap_or_default();
        // The kernel reclaims the page cache before it kills a process.
        let cached = ["active_file ", "inactive_file "]
            .map(|key| first_number(&stat, &format!("{prefix}{key}")));
        let used = number(usage)?.saturating_sub(cached.into_iter().flatten().sum());
        Some(room(number(limit)?, used))
    };
    let group = Path::new(fields.next()?.trim_start_matches('/'));
    group.ancestors().filter_map(left).min()
}

/// Parses the per-process limits in `/proc/self/limits`.
fn by_ulimit(limits: &str) -> Option<u64> {
    let limits = ["Max data size", "Max address space"].map(|key| first_number(limits, key));
    Some(
        limits
            .into_iter()
            .flatten()
            .min()?
            .saturating_sub(ADDRESS_SPACE_OVERHEAD),
    )
}

/// Parses the number after `key` on the first line that starts with it.
fn first_number(text: &str, key: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(key))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Address space that an engine reserves but does not use, for thread stacks and heaps.
const ADDRESS_SPACE_OVERHEAD: u64 = 512 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn applies_tightest_limit_and_ignores_page_cache() {
        let root = std::env::temp_dir().join(format!("mesh-limits-{}", std::process::id()));
        let with = |files: &[(&str, &str)]| {
            for (name, text) in files {
                let path = root.join(name);
                std::fs::create_dir_all(path.parent().unwrap()).unwrap();
                std::fs::write(path, text).unwrap();
            }
            left(&root)
        };
        let unlimited = "Max data size  unlimited  unlimited  bytes\n";
        assert_eq!(with(&[("proc/self/limits", unlimited)]), None);
        let limited = format!(
            "{unlimited}Max address space {} unlimited",
            ADDRESS_SPACE_OVERHEAD + 900
        );
        assert_eq!(with(&[("proc/self/limits", &limited)]), Some(900));
        let second = [
            (
                "proc/self/cgroup",
                "4:memory:/old\n3:cpu:/\n0::/users/node\n",
            ),
            ("sys/fs/cgroup/users/node/memory.max", "max\n"),
            ("sys/fs/cgroup/users/node/memory.current", "5\n"),
            ("sys/fs/cgroup/users/memory.max", "800\n"),
            ("sys/fs/cgroup/users/memory.current", "700\n"),
            (
                "sys/fs/cgroup/users/memory.stat",
                "inactive_file 200\nactive_file 300\n",
            ),
        ];
        assert_eq!(with(&second), Some(600));
        let first = [
            ("sys/fs/cgroup/memory/old/memory.limit_in_bytes", "500\n"),
            ("sys/fs/cgroup/memory/old/memory.usage_in_bytes", "400\n"),
            (
                "sys/fs/cgroup/memory/old/memory.stat",
                "active_file 1\ntotal_active_file 50\n",
            ),
        ];
        assert_eq!(with(&first), Some(150));
        std::fs::remove_dir_all(&root).unwrap();
    }
}
