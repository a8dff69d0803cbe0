//! Labels from files, which count as changed only once the change has lasted.
//!
//! A file that is being rewritten lacks its labels for a moment, and a missing label ends the replicas that are
//! pinned by it.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_protocol::units::{BootTime, Micros};

use crate::mdm::Labels;

/// A change that has not lasted yet.
#[derive(Debug)]
struct Pending {
    /// The new value; `None` if the label is missing.
    value: Option<String>,
    due: BootTime,
}

#[derive(Debug)]
pub(super) struct Settling {
    settled: Labels,
    pending: BTreeMap<String, Pending>,
}

impl Settling {
    pub(super) fn new(settled: Labels) -> Self {
        Self { settled, pending: BTreeMap::new() }
    }

    pub(super) fn labels(&self) -> &Labels {
        &self.settled
    }

    /// Takes a reading. A new label counts at once; any other change if readings still show it after `wait`.
    pub(super) fn observe(&mut self, now: BootTime, read: Labels, wait: Micros) {
        let mut earlier = std::mem::take(&mut self.pending);
        let differing = self.settled.iter().filter(|(key, value)| read.get(*key) != Some(value));
        let differing: Vec<String> = differing.map(|(key, _)| key.clone()).collect();
        for key in differing {
            let value = read.get(&key).cloned();
            let due = earlier.remove(&key).filter(|it| it.value == value).map_or(now + wait, |it| it.due);
            if due <= now {
                self.settled.remove(&key);
            } else {
                self.pending.insert(key, Pending { value, due });
            }
        }
        for (key, value) in read {
            self.settled.entry(key).or_insert(value);
        }
    }

    /// Returns the time at which a reading can confirm a change.
    pub(super) fn next_due(&self) -> Option<BootTime> {
        self.pending.values().map(|pending| pending.due).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_comes_at_once_and_changes_or_goes_only_if_that_lasts() {
        let mut settling = Settling::new(Labels::new());
        let mut observe = |now: u64, value: Option<&str>| {
            // Another label never rests, and must not hold this one up.
            let mut read = Labels::from([("busy".to_owned(), now.to_string())]);
            read.extend(value.map(|value| ("zone".to_owned(), value.to_owned())));
            settling.observe(BootTime(now), read, Micros(10));
            settling.labels().get("zone").cloned().unwrap_or_default()
        };
        assert_eq!(observe(0, Some("north")), "north");
        assert_eq!([observe(1, None), observe(9, Some("no")), observe(12, Some("north"))], ["north"; 3]);
        assert_eq!([observe(20, Some("south")), observe(30, Some("south"))], ["north", "south"]);
        assert_eq!([observe(40, None), observe(49, None), observe(50, None)], ["south", "south", ""]);
    }
}
