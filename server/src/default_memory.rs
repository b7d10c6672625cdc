//! The memory budget of a process that is given none: it follows the machine, or the control group
//! if that allows less.

use std::path::Path;

/// The budget where the machine's memory is not known, and the least on a machine that has twice as
/// much.
pub(crate) const USUAL_MB: u64 = 2_048;

/// The budget on this machine.
pub(crate) fn budget_mb() -> u64 {
    available_mb(Path::new("/")).map_or(USUAL_MB, budget_of)
}

/// A quarter, which leaves room for the system's file cache and for other nodes.
fn budget_of(available_mb: u64) -> u64 {
    (available_mb / 4).max(USUAL_MB.min(available_mb / 2))
}

/// The least of the machine's memory and the limits of this process's control groups, of version 1
/// or 2, and of their ancestors.
fn available_mb(root: &Path) -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(root.join(path)).ok();
    let total = read(Path::new("proc/meminfo"))?;
    let total_kb: u64 = total
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok())?;
    let groups = read(Path::new("proc/self/cgroup")).unwrap_or_default();
    let limits = groups.lines().filter_map(limit_file).flat_map(|(mount, group, name)| {
        Path::new(group).ancestors().filter_map(move |group| {
            read(&Path::new(mount).join(group).join(name))?.trim().parse::<u64>().ok()
        })
    });
    Some(limits.map(|bytes| bytes >> 20).fold(total_kb >> 10, u64::min))
}

/// For a line of `/proc/self/cgroup` that concerns memory: the mount point, the group and the name
/// of the file with its limit.
fn limit_file(line: &str) -> Option<(&'static str, &str, &'static str)> {
    let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
    match controllers {
        "" => Some(("sys/fs/cgroup", group, "memory.max")),
        _ if controllers.split(',').any(|name| name == "memory") => {
            Some(("sys/fs/cgroup/memory", group, "memory.limit_in_bytes"))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn available(files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        available_mb(root.path())
    }

    #[test]
    fn the_lowest_limit_counts() {
        let machine = ("proc/meminfo", "MemTotal:       16777216 kB\nMemFree: 1 kB\n");
        assert_eq!(available(&[]), None);
        assert_eq!(available(&[machine]), Some(16_384));
        let (own, parent) = ("sys/fs/cgroup/a/b/memory.max", "sys/fs/cgroup/a/memory.max");
        assert_eq!(
            available(&[
                machine,
                ("proc/self/cgroup", "0::/a/b\n"),
                (own, "max\n"),
                (parent, "1073741824\n")
            ]),
            Some(1_024)
        );
        // In a container the group's own directory is the root.
        let limit = ("sys/fs/cgroup/memory/memory.limit_in_bytes", "536870912\n");
        assert_eq!(
            available(&[machine, ("proc/self/cgroup", "5:cpu:/x\n4:memory:/docker/c\n"), limit]),
            Some(512)
        );
    }

    #[test]
    fn small_machines_give_half_and_large_ones_a_quarter() {
        assert_eq!([512, 4_096, 8_192, 65_536].map(budget_of), [256, 2_048, 2_048, 16_384]);
    }
}
