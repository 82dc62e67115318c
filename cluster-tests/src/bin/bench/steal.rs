//! Measures how much CPU time the host of a virtual machine gives to others. Linux calls this steal time.

/// The times of all processors since the boot, in clock ticks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CpuTimes {
    total: u64,
    stolen: u64,
}

impl CpuTimes {
    /// Returns the current times, or `None` on a system without `/proc/stat`.
    pub(crate) fn now() -> Option<Self> {
        let stat = std::fs::read_to_string("/proc/stat").ok()?;
        let times: Vec<u64> = stat.split_whitespace().skip(1).map_while(|time| time.parse().ok()).collect();
        // Steal time is the eighth number. The later ones are already included in the first two.
        let stolen = *times.get(7)?;
        Some(Self { total: times[..8].iter().sum(), stolen })
    }

    /// Returns the share of steal time since `earlier`, or `None` if it is below 1%.
    pub(crate) fn stolen_percent_since(self, earlier: Self) -> Option<u64> {
        let stolen = self.stolen.saturating_sub(earlier.stolen);
        (100 * stolen).checked_div(self.total.saturating_sub(earlier.total)).filter(|percent| *percent > 0)
    }
}
