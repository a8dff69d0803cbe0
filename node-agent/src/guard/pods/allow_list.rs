//! Tracks the pods that may run. Any other pod with the guard's label is condemned, which means that it is to
//! be killed. A scan is one listing of the container runtime's sandboxes, the environments of its pods. A
//! `Slot` identifies a replica's pod.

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
    /// Asked to terminate gracefully. Holds the number of the last scan that began before the order.
    Terminating(ScanNumber),
    /// Must be killed whenever a scan finds it. Holds the number of the last scan that began before the
    /// order.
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
    last_scan: ScanNumber,
    /// True if the last scan found a sandbox to kill.
    found_forbidden: bool,
}

impl PodAllowList {
    /// Allows a pod to run, replacing any other pod of the same replica.
    pub(super) fn allow(&mut self, slot: Slot, pod: PodName) {
        self.pods.insert(slot, (pod, PodPermission::Allowed));
    }

    /// Records that a pod must be killed (`kill`), or was asked to terminate. Returns its name, if it is
    /// known.
    pub(super) fn mark_stopping(&mut self, slot: &Slot, kill: bool) -> Option<&PodName> {
        let (pod, permission) = self.pods.get_mut(slot)?;
        *permission = if kill {
            PodPermission::Condemned(self.last_scan)
        } else {
            PodPermission::Terminating(self.last_scan)
        };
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
        self.last_scan += 1;
        self.last_scan
    }

    /// Evaluates the sandboxes that a scan has found.
    pub(super) fn evaluate_scan(&mut self, scan: ScanNumber, seen: &[ListedSandbox]) -> ScanOutcome {
        let mut outcome = ScanOutcome::default();
        for found in seen.iter().filter(|found| found.alive) {
            let may_run = |(pod, permission): &(PodName, PodPermission)| {
                *pod == found.pod
                    && matches!(permission, PodPermission::Allowed | PodPermission::Terminating(_))
            };
            if !self.pods.values().any(may_run) {
                outcome.condemned.push(found.sandbox.clone());
            }
        }
        for (slot, (pod, permission)) in &mut self.pods {
            let (PodPermission::Terminating(ordered_after) | PodPermission::Condemned(ordered_after)) =
                *permission
            else {
                continue;
            };
            // Only a scan that began after the stop was ordered can confirm it.
            if scan > ordered_after && !seen.iter().any(|found| found.alive && found.pod == *pod) {
                *permission = PodPermission::Stopped;
                outcome.gone.push(slot.clone());
            }
        }
        self.found_forbidden = !outcome.condemned.is_empty();
        outcome
    }

    /// Returns the time until the next scan.
    pub(super) fn scan_interval(&self) -> Micros {
        let any = |predicate: fn(&PodPermission) -> bool| {
            self.pods.values().any(|(_, permission)| predicate(permission))
        };
        if self.found_forbidden
            || any(|permission| {
                matches!(permission, PodPermission::Terminating(_) | PodPermission::Condemned(_))
            })
        {
            SCAN_INTERVAL_STOPPING
        } else if any(|permission| *permission == PodPermission::Stopped) {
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
        Slot {
            replica: ReplicaId { app: AppUid(1), service, index },
            token: Default::default(),
            container: 0,
        }
    }

    fn pod(name: &str) -> PodName {
        PodName { namespace: "default".into(), name: name.into() }
    }

    /// Builds the entry of a scan for the pod `name`. `alive` is `true` if something runs or can start in its
    /// sandbox.
    fn listed(sandbox: &str, name: &str, alive: bool) -> ListedSandbox {
        ListedSandbox { sandbox: sandbox.into(), pod: pod(name), alive }
    }

    #[test]
    fn only_pods_that_are_not_allowed_are_condemned() {
        let mut allow_list = PodAllowList::default();
        allow_list.allow(slot(0), pod("web-0"));
        let scan = allow_list.begin_scan();
        let found = [listed("a", "web-0", true), listed("b", "web-1", true), listed("c", "web-2", false)];
        let verdict = allow_list.evaluate_scan(scan, &found);
        assert_eq!(verdict, ScanOutcome { condemned: vec!["b".into()], gone: vec![] });
        // Another run of the replica takes its place.
        allow_list.allow(slot(0), pod("web-0-again"));
        let scan = allow_list.begin_scan();
        assert_eq!(allow_list.evaluate_scan(scan, &found[..1]).condemned, ["a"]);
    }

    #[test]
    fn stop_is_confirmed_only_by_a_later_scan() {
        let mut allow_list = PodAllowList::default();
        allow_list.allow(slot(0), pod("web-0"));
        let early = allow_list.begin_scan();
        // `true` orders a kill.
        assert_eq!(allow_list.mark_stopping(&slot(0), true), Some(&pod("web-0")));
        assert_eq!(
            allow_list.evaluate_scan(early, &[]),
            ScanOutcome::default(),
            "it may have been started since"
        );
        let scan = allow_list.begin_scan();
        assert_eq!(allow_list.evaluate_scan(scan, &[listed("a", "web-0", true)]).condemned, ["a"]);
        let scan = allow_list.begin_scan();
        assert_eq!(allow_list.evaluate_scan(scan, &[listed("a", "web-0", false)]).gone, [slot(0)]);
        let scan = allow_list.begin_scan();
        // A slow kubelet starts the stopped pod in a new sandbox.
        let again =
            allow_list.evaluate_scan(scan, &[listed("a", "web-0", false), listed("b", "web-0", true)]);
        assert_eq!(
            again,
            ScanOutcome { condemned: vec!["b".into()], gone: vec![] },
            "a kubelet that was late"
        );
    }

    #[test]
    fn terminating_pod_is_spared_until_it_is_killed() {
        let mut allow_list = PodAllowList::default();
        allow_list.allow(slot(0), pod("web-0"));
        // `false` asks for a graceful end, and `true` below orders a kill.
        allow_list.mark_stopping(&slot(0), false);
        let scan = allow_list.begin_scan();
        assert_eq!(allow_list.evaluate_scan(scan, &[listed("a", "web-0", true)]), ScanOutcome::default());
        assert_eq!(allow_list.scan_interval(), SCAN_INTERVAL_STOPPING);
        allow_list.mark_stopping(&slot(0), true);
        let scan = allow_list.begin_scan();
        assert_eq!(allow_list.evaluate_scan(scan, &[listed("a", "web-0", true)]).condemned, ["a"]);
    }
}
