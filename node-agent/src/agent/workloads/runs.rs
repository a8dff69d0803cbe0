//! The status of each copy on this node. Changes and probations are indexed, so an event costs the same among any
//! number of copies.

use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::token::Token;
use codeco_protocol::units::BootTime;

use super::RunStatus;
use crate::replica::copies::{self, CopyId};

#[derive(Debug, Default)]
pub(super) struct Runs {
    by_copy: BTreeMap<CopyId, RunStatus>,
    /// The replicas whose status may differ from the published one.
    changed: BTreeSet<ReplicaId>,
    probation_ends: BTreeSet<(BootTime, CopyId)>,
    is_private: bool,
}

impl Runs {
    pub(super) fn get(&self, replica: &ReplicaId, token: Token) -> Option<&RunStatus> {
        self.by_copy.get(&(replica.clone(), token))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&ReplicaId, &RunStatus)> {
        self.by_copy.iter().map(|((replica, _), run)| (replica, run))
    }

    pub(super) fn insert(&mut self, replica: &ReplicaId, run: RunStatus) {
        let end = run.probation.until;
        let token = run.token;
        // A late event may have brought back the status of a copy that has ended. No start has filled that one in.
        let ended = copies::of(&self.by_copy, replica)
            .find(|(_, other)| other.container_count == 0)
            .map(|(ended, _)| ended);
        if let Some(ended) = ended {
            self.remove(replica, ended);
        }
        let former_end =
            self.by_copy.insert((replica.clone(), token), run).and_then(|run| run.probation.until);
        self.note_change(replica, token, former_end, end);
    }

    /// Changes the status of a copy, if it has one.
    pub(super) fn update(&mut self, replica: &ReplicaId, token: Token, change: impl FnOnce(&mut RunStatus)) {
        let Some(run) = self.by_copy.get_mut(&(replica.clone(), token)) else { return };
        let former_end = run.probation.until;
        change(run);
        let end = run.probation.until;
        self.note_change(replica, token, former_end, end);
    }

    pub(super) fn remove(&mut self, replica: &ReplicaId, token: Token) {
        let Some(former_end) = self.get(replica, token).map(|run| run.probation.until) else { return };
        self.by_copy.remove(&(replica.clone(), token));
        self.note_change(replica, token, former_end, None);
    }

    fn note_change(
        &mut self,
        replica: &ReplicaId,
        token: Token,
        former_end: Option<BootTime>,
        end: Option<BootTime>,
    ) {
        if let Some(former_end) = former_end {
            self.probation_ends.remove(&(former_end, (replica.clone(), token)));
        }
        self.probation_ends.extend(end.map(|end| (end, (replica.clone(), token))));
        self.changed.insert(replica.clone());
    }

    /// Notes the cluster's privacy, on which the published message of every copy depends.
    pub(super) fn set_private(&mut self, is_private: bool) {
        if std::mem::replace(&mut self.is_private, is_private) != is_private {
            self.changed.extend(self.by_copy.keys().map(|(replica, _)| replica.clone()));
        }
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<ReplicaId> {
        std::mem::take(&mut self.changed)
    }

    pub(super) fn next_probation_end(&self) -> Option<BootTime> {
        self.probation_ends.first().map(|(end, _)| *end)
    }

    /// Ends the probations that are over, and returns their copies.
    pub(super) fn finish_probations(&mut self, now: BootTime) -> Vec<(ReplicaId, Token)> {
        let mut passed = Vec::new();
        while self.next_probation_end().is_some_and(|end| end <= now)
            && let Some((_, copy)) = self.probation_ends.pop_first()
        {
            if let Some(run) = self.by_copy.get_mut(&copy)
                && run.probation.passes(now)
            {
                run.message = None;
                self.changed.insert(copy.0.clone());
                passed.push(copy);
            }
        }
        passed
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppUid, ServiceName};
    use codeco_protocol::token::Attempt;
    use codeco_protocol::units::Micros;

    use super::*;

    fn replica(index: u32) -> ReplicaId {
        ReplicaId { app: AppUid(1), service: ServiceName::new("web").unwrap(), index }
    }

    /// Returns five published copies, each with a probation that ends at the time of its index.
    fn on_probation() -> Runs {
        let mut runs = Runs::default();
        for index in 0..5 {
            runs.insert(&replica(index), RunStatus::new(Token::default(), Micros::ZERO));
            runs.update(&replica(index), Token::default(), |run| {
                run.probation.until = Some(BootTime(index.into()));
            });
        }
        runs.take_changed();
        runs
    }

    #[test]
    fn probation_of_a_removed_replaced_or_interrupted_copy_never_ends() {
        let mut runs = on_probation();
        let token = Token::default();
        runs.remove(&replica(0), token);
        runs.insert(&replica(1), RunStatus::new(Token { attempt: Attempt(2), ..token }, Micros::ZERO));
        runs.update(&replica(2), token, |run| run.probation.until = None);
        assert_eq!(runs.next_probation_end(), Some(BootTime(3)));
        assert_eq!(runs.finish_probations(BootTime(3)), [(replica(3), token)]);
        assert_eq!(runs.next_probation_end(), Some(BootTime(4)));
        assert_eq!(runs.take_changed(), (0..4).map(replica).collect());
    }

    #[test]
    fn change_of_privacy_changes_every_copy_once() {
        let mut runs = on_probation();
        let counts = [false, true, true, false].map(|is_private| {
            runs.set_private(is_private);
            runs.take_changed().len()
        });
        assert_eq!(counts, [0, 5, 0, 5]);
    }
}
