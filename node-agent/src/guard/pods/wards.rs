//! Tracks the pods that may run. Any other labelled pod that a kubelet starts is killed.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::units::Micros;

use crate::runtime::supervisor::Slot;

/// Scan interval while a pod is being stopped. It bounds the time for which the pod can run unnoticed.
const PACE_ENDING: Micros = Micros::from_millis(50);
/// Scan interval while the kubelet might still try to start a stopped pod.
pub(super) const PACE_WARY: Micros = Micros::from_millis(200);
/// Scan interval at all other times.
const PACE_CALM: Micros = Micros::from_secs(1);

/// A pod's name in its cluster. Each run of a replica has a different name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PodName {
    pub(super) namespace: String,
    pub(super) name: String,
}

/// A sandbox, as the container runtime lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) sandbox: String,
    pub(super) pod: PodName,
    /// True if a process is running in the sandbox, or could be started in it.
    pub(super) alive: bool,
}

/// Sequence number of a scan.
type Look = u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hold {
    Allowed,
    /// Asked to terminate gracefully. Holds the number of the last scan at that time.
    Leaving(Look),
    /// Must be killed whenever a scan finds it.
    Condemned(Look),
    /// Confirmed as stopped. It is still killed on sight until forgotten, because the kubelet may have been
    /// about to start it.
    Over,
}

/// The result of evaluating a scan.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    /// Sandboxes to kill.
    pub(super) condemned: Vec<String>,
    /// Containers that are confirmed to have stopped.
    pub(super) gone: Vec<Slot>,
}

/// The guarded pods and their permissions to run.
#[derive(Debug, Default)]
pub(super) struct Wards {
    wards: BTreeMap<Slot, (PodName, Hold)>,
    looks: Look,
    /// True if the last scan found a sandbox to kill.
    strict: bool,
}

impl Wards {
    /// Allows a pod to run, replacing any other pod of the same replica.
    pub(super) fn allow(&mut self, slot: Slot, pod: PodName) {
        self.wards.insert(slot, (pod, Hold::Allowed));
    }

    /// Records that a pod was asked to terminate, or must be killed.
    pub(super) fn end(&mut self, slot: &Slot, kill: bool) -> Option<&PodName> {
        let (pod, hold) = self.wards.get_mut(slot)?;
        *hold = if kill { Hold::Condemned(self.looks) } else { Hold::Leaving(self.looks) };
        Some(pod)
    }

    /// Forgets a replica whose pod is permanently gone.
    pub(super) fn forget(&mut self, replica: &ReplicaId) {
        self.wards.retain(|slot, _| slot.replica != *replica);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.wards.is_empty()
    }

    /// Starts a scan and returns its number. The scan cannot confirm stops that are ordered after this call.
    pub(super) fn begin_look(&mut self) -> Look {
        self.looks += 1;
        self.looks
    }

    /// Evaluates the sandboxes that a scan has found.
    pub(super) fn judge(&mut self, look: Look, seen: &[Seen]) -> Verdict {
        let mut verdict = Verdict::default();
        for found in seen.iter().filter(|found| found.alive) {
            let may_run = |(pod, hold): &(PodName, Hold)| {
                *pod == found.pod && matches!(hold, Hold::Allowed | Hold::Leaving(_))
            };
            if !self.wards.values().any(may_run) {
                verdict.condemned.push(found.sandbox.clone());
            }
        }
        for (slot, (pod, hold)) in &mut self.wards {
            let (Hold::Leaving(since) | Hold::Condemned(since)) = *hold else { continue };
            if look > since && !seen.iter().any(|found| found.alive && found.pod == *pod) {
                *hold = Hold::Over;
                verdict.gone.push(slot.clone());
            }
        }
        self.strict = !verdict.condemned.is_empty();
        verdict
    }

    /// Returns the time until the next scan.
    pub(super) fn pace(&self) -> Micros {
        let any = |wanted: fn(&Hold) -> bool| self.wards.values().any(|(_, hold)| wanted(hold));
        if self.strict || any(|hold| matches!(hold, Hold::Leaving(_) | Hold::Condemned(_))) {
            PACE_ENDING
        } else if any(|hold| *hold == Hold::Over) {
            PACE_WARY
        } else {
            PACE_CALM
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppUid, ServiceName};

    use super::*;

    fn slot(index: u32) -> Slot {
        let service = ServiceName::new("web").unwrap();
        Slot { replica: ReplicaId { app: AppUid(1), service, index }, container: 0 }
    }

    fn pod(name: &str) -> PodName {
        PodName { namespace: "default".into(), name: name.into() }
    }

    fn seen(sandbox: &str, name: &str, alive: bool) -> Seen {
        Seen { sandbox: sandbox.into(), pod: pod(name), alive }
    }

    #[test]
    fn pod_that_nobody_allowed_is_condemned_and_an_allowed_one_is_not() {
        let mut wards = Wards::default();
        wards.allow(slot(0), pod("web-0"));
        let look = wards.begin_look();
        let found = [seen("a", "web-0", true), seen("b", "web-1", true), seen("c", "web-2", false)];
        let verdict = wards.judge(look, &found);
        assert_eq!(verdict, Verdict { condemned: vec!["b".into()], gone: vec![] });
        // Another run of the replica takes its place.
        wards.allow(slot(0), pod("web-0-again"));
        let look = wards.begin_look();
        assert_eq!(wards.judge(look, &found[..1]).condemned, ["a"]);
    }

    #[test]
    fn end_is_proven_by_a_look_that_began_after_it_and_by_no_other() {
        let mut wards = Wards::default();
        wards.allow(slot(0), pod("web-0"));
        let early = wards.begin_look();
        assert_eq!(wards.end(&slot(0), true), Some(&pod("web-0")));
        assert_eq!(wards.judge(early, &[]), Verdict::default(), "it may have been started since");
        let look = wards.begin_look();
        assert_eq!(wards.judge(look, &[seen("a", "web-0", true)]).condemned, ["a"]);
        let look = wards.begin_look();
        assert_eq!(wards.judge(look, &[seen("a", "web-0", false)]).gone, [slot(0)]);
        let look = wards.begin_look();
        let again = wards.judge(look, &[seen("a", "web-0", false), seen("b", "web-0", true)]);
        assert_eq!(again, Verdict { condemned: vec!["b".into()], gone: vec![] }, "a kubelet that was late");
    }

    #[test]
    fn pod_that_was_told_to_end_has_its_grace() {
        let mut wards = Wards::default();
        wards.allow(slot(0), pod("web-0"));
        wards.end(&slot(0), false);
        let look = wards.begin_look();
        assert_eq!(wards.judge(look, &[seen("a", "web-0", true)]), Verdict::default());
        assert_eq!(wards.pace(), PACE_ENDING);
        wards.end(&slot(0), true);
        let look = wards.begin_look();
        assert_eq!(wards.judge(look, &[seen("a", "web-0", true)]).condemned, ["a"]);
    }
}
