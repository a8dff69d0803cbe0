//! Tracks the pods that may run. Any other labelled pod that a kubelet starts is killed.

#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_protocol::ids::ReplicaId;
use codeco_protocol::units::Micros;

use crate::replica::supervisor::Slot;

/// Scan interval while a pod is being stopped. It bounds the time for which the pod can run unnoticed.
const SCAN_INTERVAL_STOPPING: Micros = Micros::from_millis(50);
/// Scan interval while the kubelet might still try to start a stopped pod.
pub(super) const SCAN_INTERVAL_FAST: Micros = Micros::from_millis(200);
/// Scan interval at all other times.
const SCAN_INTERVAL_IDLE: Micros = Micros::from_secs(1);

/// A pod's name in its cluster. Each run of a replica has a different name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PodName {
    pub(super) namespace: String,
    pub(super) name: String,
}

/// A sandbox, as the container runtime lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ListedSandbox {
    pub(super) sandbox: String,
    pub(super) pod: PodName,
    /// True if a process is running in the sandbox, or could be started in it.
    pub(super) alive: bool,
}

/// Sequence number of a scan.
type ScanNumber = u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PodPermission {
    Allowed,
    /// Asked to terminate gracefully. Holds the number of the last scan at that time.
    Terminating(ScanNumber),
    /// Must be killed whenever a scan finds it.
    Condemned(ScanNumber),
    /// Confirmed as stopped. It is still killed on sight until forgotten, because the kubelet may have been
    /// about to start it.
    Stopped,
}

/// The result of evaluating a scan.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ScanOutcome {
    /// Sandboxes to kill.
    pub(super) condemned: Vec<String>,
    /// Containers that are confirmed to have stopped.
    pub(super) gone: Vec<Slot>,
}

/// The guarded pods and their permissions to run.
#[derive(Debug, Default)]
pub(super) struct PodAllowList {
    pods: BTreeMap<Slot, (PodName, PodPermission)>,
    scans: ScanNumber,
    /// True if the last scan found a sandbox to kill.
    found_forbidden: bool,
}

impl PodAllowList {
    /// Allows a pod to run, replacing any other pod of the same replica.
    pub(super) fn allow(&mut self, slot: Slot, pod: PodName) {
        self.pods.insert(slot, (pod, PodPermission::Allowed));
    }

    /// Records that a pod was asked to terminate, or must be killed.
    pub(super) fn mark_stopping(&mut self, slot: &Slot, kill: bool) -> Option<&PodName> {
        let (pod, hold) = self.pods.get_mut(slot)?;
        *hold =
            if kill { PodPermission::Condemned(self.scans) } else { PodPermission::Terminating(self.scans) };
        Some(pod)
    }

    /// Forgets a replica whose pod is permanently gone.
    pub(super) fn forget(&mut self, replica: &ReplicaId) {
        self.pods.retain(|slot, _| slot.replica != *replica);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pods.is_empty()
    }

    /// Starts a scan and returns its number. The scan cannot confirm stops that are ordered after this call.
    pub(super) fn begin_scan(&mut self) -> ScanNumber {
        self.scans += 1;
        self.scans
    }

    /// Evaluates the sandboxes that a scan has found.
    pub(super) fn evaluate_scan(&mut self, scan: ScanNumber, seen: &[ListedSandbox]) -> ScanOutcome {
        let mut verdict = ScanOutcome::default();
        for found in seen.iter().filter(|found| found.alive) {
            let may_run = |(pod, hold): &(PodName, PodPermission)| {
                *pod == found.pod && matches!(hold, PodPermission::Allowed | PodPermission::Terminating(_))
            };
            if !self.pods.values().any(may_run) {
                verdict.condemned.push(found.sandbox.clone());
            }
        }
        for (slot, (pod, hold)) in &mut self.pods {
            let (PodPermission::Terminating(since) | PodPermission::Condemned(since)) = *hold else {
                continue;
            };
            if scan > since && !seen.iter().any(|found| found.alive && found.pod == *pod) {
                *hold = PodPermission::Stopped;
                verdict.gone.push(slot.clone());
            }
        }
        self.found_forbidden = !verdict.condemned.is_empty();
        verdict
    }

    /// Returns the time until the next scan.
    pub(super) fn scan_interval(&self) -> Micros {
        let any = |wanted: fn(&PodPermission) -> bool| self.pods.values().any(|(_, hold)| wanted(hold));
        if self.found_forbidden
            || any(|hold| matches!(hold, PodPermission::Terminating(_) | PodPermission::Condemned(_)))
        {
            SCAN_INTERVAL_STOPPING
        } else if any(|hold| *hold == PodPermission::Stopped) {
            SCAN_INTERVAL_FAST
        } else {
            SCAN_INTERVAL_IDLE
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

    fn seen(sandbox: &str, name: &str, alive: bool) -> ListedSandbox {
        ListedSandbox { sandbox: sandbox.into(), pod: pod(name), alive }
    }

    #[test]
    fn pod_that_nobody_allowed_is_condemned_and_an_allowed_one_is_not() {
        let mut wards = PodAllowList::default();
        wards.allow(slot(0), pod("web-0"));
        let look = wards.begin_scan();
        let found = [seen("a", "web-0", true), seen("b", "web-1", true), seen("c", "web-2", false)];
        let verdict = wards.evaluate_scan(look, &found);
        assert_eq!(verdict, ScanOutcome { condemned: vec!["b".into()], gone: vec![] });
        // Another run of the replica takes its place.
        wards.allow(slot(0), pod("web-0-again"));
        let look = wards.begin_scan();
        assert_eq!(wards.evaluate_scan(look, &found[..1]).condemned, ["a"]);
    }

    #[test]
    fn end_is_proven_by_a_look_that_began_after_it_and_by_no_other() {
        let mut wards = PodAllowList::default();
        wards.allow(slot(0), pod("web-0"));
        let early = wards.begin_scan();
        assert_eq!(wards.mark_stopping(&slot(0), true), Some(&pod("web-0")));
        assert_eq!(wards.evaluate_scan(early, &[]), ScanOutcome::default(), "it may have been started since");
        let look = wards.begin_scan();
        assert_eq!(wards.evaluate_scan(look, &[seen("a", "web-0", true)]).condemned, ["a"]);
        let look = wards.begin_scan();
        assert_eq!(wards.evaluate_scan(look, &[seen("a", "web-0", false)]).gone, [slot(0)]);
        let look = wards.begin_scan();
        let again = wards.evaluate_scan(look, &[seen("a", "web-0", false), seen("b", "web-0", true)]);
        assert_eq!(
            again,
            ScanOutcome { condemned: vec!["b".into()], gone: vec![] },
            "a kubelet that was late"
        );
    }

    #[test]
    fn pod_that_was_told_to_end_has_its_grace() {
        let mut wards = PodAllowList::default();
        wards.allow(slot(0), pod("web-0"));
        wards.mark_stopping(&slot(0), false);
        let look = wards.begin_scan();
        assert_eq!(wards.evaluate_scan(look, &[seen("a", "web-0", true)]), ScanOutcome::default());
        assert_eq!(wards.scan_interval(), SCAN_INTERVAL_STOPPING);
        wards.mark_stopping(&slot(0), true);
        let look = wards.begin_scan();
        assert_eq!(wards.evaluate_scan(look, &[seen("a", "web-0", true)]).condemned, ["a"]);
    }
}
