//! What Linux allows this process, and what it has used. Elsewhere nothing is known.

pub mod headroom;
pub mod spare_memory;

use std::path::{Path, PathBuf};
use std::time::Duration;

/// The unit of times in `/proc`.
const TICK_MS: u64 = 10;

/// The files `/proc` and `/sys` below a directory.
#[derive(Clone, Copy, Debug)]
pub struct Machine<'a>(pub &'a Path);

impl Machine<'_> {
    /// The one that this process runs on.
    pub fn own() -> Self {
        Self(Path::new("/"))
    }

    /// The least of the machine's memory and the limits of this process's control groups.
    pub fn memory_mb(self) -> Option<u64> {
        let total_kb: u64 = read(self.0.join("proc/meminfo"))?.lines().find_map(|line| {
            line.strip_prefix("MemTotal:")?.split_whitespace().next()?.parse().ok()
        })?;
        let limits = self.control_groups("memory").into_iter().filter_map(|group| {
            let limit = read(group.join("memory.max"));
            limit.or_else(|| read(group.join("memory.limit_in_bytes")))?.trim().parse::<u64>().ok()
        });
        Some(limits.map(|bytes| bytes >> 20).fold(total_kb >> 10, u64::min))
    }

    /// The resident memory of this process that no file backs.
    fn private_bytes(self) -> Option<usize> {
        let status = read(self.0.join("proc/self/status"))?;
        let field = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
        field.split_whitespace().next()?.parse::<usize>().ok().map(|kb| kb << 10)
    }

    /// How often this thread has touched a page for the first time.
    fn thread_page_faults(self) -> Option<u64> {
        let status = read(self.0.join("proc/thread-self/stat"))?;
        // The thread's name, which may have spaces, is followed by seven other fields.
        status.rsplit_once(')')?.1.split_whitespace().nth(7)?.parse().ok()
    }

    /// The least of `cores` and the quotas of this process's control groups, which may be a
    /// fraction of a core.
    pub fn cores(self, cores: usize) -> f64 {
        let quotas = self.control_groups("cpu").into_iter().filter_map(|group| {
            let both = read(group.join("cpu.max")).or_else(|| {
                Some(
                    read(group.join("cpu.cfs_quota_us"))? + &read(group.join("cpu.cfs_period_us"))?,
                )
            })?;
            let mut numbers = both.split_whitespace().map(|number| number.parse::<u32>().ok());
            Some(f64::from(numbers.next()??) / f64::from(numbers.next()??))
        });
        quotas.fold(cores as f64, f64::min)
    }

    /// The user and system time of all threads of this process.
    pub fn cpu_time(self) -> Option<Duration> {
        let status = read(self.0.join("proc/self/stat"))?;
        // The program's name, in parentheses, may have any characters.
        let times = status.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
        times.map(|ticks| Some(Duration::from_millis(TICK_MS * ticks.parse::<u64>().ok()?))).sum()
    }

    /// The directories of this process's groups of a controller, of version 1 or 2, and of their
    /// ancestors.
    fn control_groups(self, controller: &str) -> Vec<PathBuf> {
        let (lines, mut found) = (read(self.0.join("proc/self/cgroup")), Vec::new());
        for line in lines.iter().flat_map(|lines| lines.lines()) {
            let own = line.split_once(':').and_then(|(_, rest)| rest.split_once(":/"));
            let (mount, group) = match own {
                Some(("", group)) => ("", group),
                Some((names, group)) if names.split(',').any(|name| name == controller) => {
                    (controller, group)
                }
                _ => continue,
            };
            let mount = self.0.join("sys/fs/cgroup").join(mount);
            found.extend(Path::new(group).ancestors().map(|group| mount.join(group)));
        }
        found
    }
}

fn read(path: PathBuf) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask<T>(files: &[(&str, &str)], question: impl Fn(Machine<'_>) -> T) -> T {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        question(Machine(root.path()))
    }

    fn available(files: &[(&str, &str)]) -> Option<u64> {
        ask(files, |machine| machine.memory_mb())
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
    fn a_quota_gives_a_fraction_of_a_core() {
        let cores = |files: &[(&str, &str)]| ask(files, |machine| machine.cores(4));
        let second = ("proc/self/cgroup", "0::/a\n");
        assert_eq!(cores(&[second, ("sys/fs/cgroup/a/cpu.max", "max 100000\n")]), 4.0);
        assert_eq!(cores(&[second, ("sys/fs/cgroup/cpu.max", "150000 100000\n")]), 1.5);
        let first = ("proc/self/cgroup", "2:cpuset:/b\n1:cpu,cpuacct:/a\n");
        let period = ("sys/fs/cgroup/cpu/a/cpu.cfs_period_us", "100000\n");
        let quota = "sys/fs/cgroup/cpu/a/cpu.cfs_quota_us";
        assert_eq!(cores(&[first, period, (quota, "-1\n")]), 4.0);
        assert_eq!(cores(&[first, period, (quota, "25000\n")]), 0.25);
    }

    #[test]
    fn cpu_time_is_found_whatever_the_program_is_called() {
        let status = ("proc/self/stat", "7 (a) b) S 1 7 7 0 -1 4194560 90 0 0 0 120 30 5 5 20 0");
        assert_eq!(ask(&[status], |it| it.cpu_time()), Some(Duration::from_millis(1_500)));
        let old = ("proc/self/stat", "7 (a) S 1 7 7 0 -1 4194560 90 0 0 0 5000000000 0 5 5 20 0");
        assert_eq!(ask(&[old], |it| it.cpu_time()), Some(Duration::from_secs(50_000_000)));
    }
}
