//! Metrics of the process, with the names that all clients of Prometheus use. Linux provides them in `/proc`; on other
//! systems, most are missing.

use std::fs;
use std::sync::OnceLock;

use procfs_core::FromRead;
use procfs_core::process::Stat;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};
use rustix::process::{Resource, getrlimit};
use rustix::time::clock_gettime;

use crate::clock::Clock;
use crate::platform::BOOT_CLOCK;

/// Units per second in which Linux reports CPU and start times. It is the same on all architectures that matter.
const USER_HZ: f64 = 100.0;

/// Registers the metrics of this process. `to` must not have a prefix.
pub fn register_process(to: &mut Registry) {
    if let Some(bytes) = resident_bytes() {
        let help = "Resident memory size in bytes";
        to.register_with_unit("process_resident_memory", help, Unit::Bytes, ConstGauge::new(bytes));
    }
    if let Ok(files) = fs::read_dir("/proc/self/fd") {
        to.register("process_open_fds", "Number of open file descriptors", ConstGauge::new(files.count()));
    }
    if let Some(max) = getrlimit(Resource::Nofile).current {
        to.register("process_max_fds", "Maximum number of open file descriptors", ConstGauge::new(max));
    }
    if let Some((cpu, start)) = times() {
        let help = "Total user and system CPU time spent in seconds";
        to.register_with_unit("process_cpu", help, Unit::Seconds, ConstCounter::new(cpu));
        let help = "Start time of the process since the Unix epoch in seconds";
        to.register_with_unit("process_start_time", help, Unit::Seconds, ConstGauge::new(start));
    }
}

/// Returns the resident memory.
fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse().ok().map(|kib: u64| kib * 1024)
}

/// Returns the CPU time that this process has used, and when it started since the Unix epoch, both in seconds.
fn times() -> Option<(f64, f64)> {
    /// Computed once, so that it does not move with the clock.
    static START: OnceLock<f64> = OnceLock::new();
    let stat = Stat::from_file("/proc/self/stat").ok()?;
    let seconds = |ticks: u64| ticks as f64 / USER_HZ;
    // The systemd unit hides `/proc/stat`, which has the time of the boot.
    let start = (Clock::system().now().as_millis() / 1000 - clock_gettime(BOOT_CLOCK).tv_sec) as f64
        + seconds(stat.starttime);
    Some((seconds(stat.utime + stat.stime), *START.get_or_init(|| start)))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::metrics::{Format, Metrics};

    #[test]
    fn the_process_has_its_memory_files_and_times() {
        let mut now = Registry::default();
        register_process(&mut now);
        let page = Metrics::new().text(&now, Format::Classic);
        let value = |name: &str| {
            let found = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            found.and_then(|value| value.parse::<f64>().ok()).unwrap_or_default()
        };
        assert!(value("process_resident_memory_bytes") > 1e6, "{page}");
        assert!((1.0..=value("process_max_fds")).contains(&value("process_open_fds")), "{page}");
        assert!(value("process_start_time_seconds") > 1.6e9, "{page}");
        assert!(page.contains("\nprocess_cpu_seconds_total "), "{page}");
    }
}
