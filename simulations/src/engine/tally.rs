//! Counts how often each invariant was checked, and how often an exemption applied.
//!
//! A run has one thread, so the counts are thread-local, and no check needs to be handed a counter.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use crate::engine::exemption::Exemption;
use crate::engine::invariant::Invariant;

thread_local! {
    static CHECKED: [Cell<u64>; Invariant::ALL.len()] = const { [const { Cell::new(0) }; Invariant::ALL.len()] };
    static EXEMPTED: RefCell<BTreeMap<(Invariant, Exemption), u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// The checks of one run or of many. A check counts as exempted even if it would have passed without its exemption.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Tally {
    checked: BTreeMap<Invariant, u64>,
    exempted: BTreeMap<(Invariant, Exemption), u64>,
}

impl Tally {
    pub(super) fn count(invariant: Invariant, exemption: Option<Exemption>) {
        CHECKED.with(|counts| counts[invariant as usize].update(|count| count + 1));
        if let Some(exemption) = exemption {
            EXEMPTED.with_borrow_mut(|counts| *counts.entry((invariant, exemption)).or_default() += 1);
        }
    }

    /// Returns the checks that this thread has made since the last call.
    pub(crate) fn take() -> Self {
        let all = Invariant::ALL.iter().map(|it| (*it, CHECKED.with(|counts| counts[*it as usize].take())));
        Self { checked: all.filter(|(_, count)| *count > 0).collect(), exempted: EXEMPTED.take() }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        add_all(&mut self.checked, &other.checked);
        add_all(&mut self.exempted, &other.exempted);
    }

    fn exemptions_of(&self, invariant: Invariant) -> impl Iterator<Item = (Exemption, u64)> {
        let own = self.exempted.iter().filter(move |((other, _), _)| *other == invariant);
        own.map(|((_, exemption), count)| (*exemption, *count))
    }

    /// Returns each count with its label.
    #[must_use]
    pub fn lines(&self) -> Vec<(String, u64)> {
        let mut lines = Vec::new();
        for (invariant, checked) in &self.checked {
            lines.push((format!("checked {invariant:?}"), *checked));
            for (exemption, count) in self.exemptions_of(*invariant) {
                lines.push((format!("exempted {invariant:?}: {exemption:?}"), count));
            }
        }
        lines
    }

    /// Returns the invariants that were exempted in more than a tenth of their checks.
    #[must_use]
    pub fn too_often_exempted(&self) -> Vec<Invariant> {
        let exempted = |invariant| self.exemptions_of(invariant).map(|(_, count)| count).sum::<u64>();
        self.checked.keys().copied().filter(|it| 10 * exempted(*it) > self.checked[it]).collect()
    }
}

pub(crate) fn add_all<K: Ord + Copy>(sums: &mut BTreeMap<K, u64>, counts: &BTreeMap<K, u64>) {
    for (key, count) in counts {
        *sums.entry(*key).or_default() += count;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::invariant::{check, check_unless};

    #[test]
    fn exemption_counts_also_where_the_invariant_holds() {
        for _ in 0..9 {
            check(true, Invariant::Single, String::new).unwrap();
        }
        check_unless(Some(Exemption::TwoHomes), false, Invariant::Single, String::new).unwrap();
        let mut tally = Tally::take();
        assert_eq!(tally.too_often_exempted(), []);

        check_unless(Some(Exemption::TwoHomes), true, Invariant::Single, String::new).unwrap();
        tally.add(&Tally::take());
        assert_eq!(tally.lines(), [("checked Single".into(), 11), ("exempted Single: TwoHomes".into(), 2)]);
        assert_eq!(tally.too_often_exempted(), [Invariant::Single]);
    }
}
