//! Checks that the memory of this process does not grow after the first days.

use crate::invariants::Findings;

/// The name under which a violation is reported.
pub(super) const FLAT: &str = "memory is flat";

/// The first day that counts. Snapshots, caches and retention have reached their final sizes by then.
pub(super) const WARM_UP_DAYS: u64 = 10;
/// Allowed growth since that day in bytes, for allocator overhead and snapshots in progress.
pub(super) const MAX_GROWTH: u64 = 12 << 20;

#[derive(Debug, Default, Clone)]
pub(super) struct Memory {
    /// The day and the size; 0 if it could not be read.
    samples: Vec<(u64, u64)>,
}

impl Memory {
    /// Adds the sample of a day.
    pub(super) fn sample(&mut self, day: u64, bytes: u64) {
        self.samples.push((day, bytes));
    }

    /// Returns the first, the largest and the last sample that count.
    pub(super) fn counted(&self) -> Option<[u64; 3]> {
        let mut counted =
            self.samples.iter().filter(|(day, _)| *day >= WARM_UP_DAYS).map(|(_, bytes)| *bytes);
        let first = counted.next()?;
        Some(counted.fold([first; 3], |[_, peak, _], bytes| [first, peak.max(bytes), bytes]))
    }

    /// Checks that the memory has not grown.
    pub(super) fn check(&self, found: &mut Findings) {
        let Some([first, peak, _]) = self.counted() else { return };
        if first == 0 || peak > first + MAX_GROWTH {
            found.add(FLAT, || {
                let mib = |bytes: u64| bytes >> 20;
                format!(
                    "{} MiB after {WARM_UP_DAYS} days, {} MiB later; {} more are allowed",
                    mib(first),
                    mib(peak),
                    mib(MAX_GROWTH)
                )
            });
        }
    }
}

/// Returns the resident size of this process in bytes; 0 if the system does not report it.
pub(super) fn resident() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).map_or(0, |kib| kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(growth: u64) -> bool {
        let mut memory = Memory::default();
        (1..=60).for_each(|day| memory.sample(day, (200 << 20) + day * growth));
        let mut found = Findings::default();
        memory.check(&mut found);
        !found.is_clean()
    }

    #[test]
    fn memory_growth_of_half_a_mebibyte_a_day_is_found() {
        assert!(found(1 << 19));
        assert!(!found(200 << 10));
        assert!(!found(0));
    }
}
