//! Checks that at the end no disk contains a secret that was deleted or replaced.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use campanile_core::machine::Machine;

use super::SimRun;

/// Name of the violations that this file finds.
const ERASED: &str = "removed secrets are erased";
/// The prefixes of a plain and of an encrypted secret.
const PREFIXES: [&[u8]; 2] = [b"whsec_", b"enc1:"];
/// The length of a plain secret; see `workload/operations.rs`. That much also identifies an encrypted one.
const LENGTH: usize = 38;

impl SimRun {
    /// Compares the secrets on each disk with those in the state of the same node, because a disconnected node cannot
    /// know of a removal.
    pub(super) fn is_erased(&mut self) {
        for sim_node in self.sim_nodes.iter() {
            let Some(running) = sim_node.running() else { continue };
            let machine = running.consensus.machine();
            let mut stored = BTreeSet::new();
            // Later entries may never be committed.
            for (_, entry) in sim_node.disk().entries_up_to(machine.applied().0) {
                texts(&entry, &mut stored);
            }
            texts_below(sim_node.disk().folder(), &mut stored);
            for text in stored.difference(&texts_of(&machine)) {
                self.checker
                    .found
                    .add(ERASED, || format!("machine {} still stores {text}", sim_node.place()));
            }
        }
    }
}

fn texts_of(machine: &Machine) -> BTreeSet<String> {
    let secrets = machine.secrets_after(None).map(|(_, secret)| secret);
    let stored = secrets.flat_map(|secret| {
        let previous = secret.previous.as_ref().map(|(text, _)| text);
        std::iter::once(&secret.current).chain(previous)
    });
    let mut found = BTreeSet::new();
    stored.for_each(|text| texts(text.expose().as_bytes(), &mut found));
    found
}

fn texts_below(folder: &Path, found: &mut BTreeSet<String>) {
    for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        match path.is_dir() {
            true => texts_below(&path, found),
            false => texts(&fs::read(&path).unwrap_or_default(), found),
        }
    }
}

fn texts(bytes: &[u8], found: &mut BTreeSet<String>) {
    let whole =
        bytes.windows(LENGTH).filter(|window| PREFIXES.iter().any(|prefix| window.starts_with(prefix)));
    found.extend(whole.map(|text| String::from_utf8_lossy(text).into_owned()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_found_at_any_offset() {
        let (one, other) = ("whsec_".to_owned() + &"a".repeat(32), "enc1:".to_owned() + &"b".repeat(33));
        let mut found = BTreeSet::new();
        texts(format!("..{one}{other}. whsec_short").as_bytes(), &mut found);
        assert_eq!(found, BTreeSet::from([one, other]));
    }
}
