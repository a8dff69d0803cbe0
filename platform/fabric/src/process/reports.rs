//! The actors that turn what the transport and the sessions report into events.

use std::collections::BTreeMap;

use codeco_protocol::api::EventType;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};
use codeco_session::{DownReason, Event, Sessions};
use codeco_transport::{Refusal, RefusalReason};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::clock::boot_now;
use crate::evidence::{EventLog, NewEvent};
use crate::supervision::{ChildSpec, Policy, consumer_child, subtree, task_child};

/// Number of handshakes in a row that may break off without a warning. One does whenever two members dial each other
/// at once, because one of the two connections is closed.
const BROKEN_OFF_MAX: u32 = 3;
/// Maximum number of peers whose handshakes are counted.
const PEERS_MAX: usize = 16_384;

/// The number of handshakes with each peer that have broken off since its last session.
#[derive(Debug, Default)]
struct Handshakes(BTreeMap<MemberId, u32>);

impl Handshakes {
    /// Notes a handshake that has failed. Returns `true` if that deserves a warning.
    fn note_failure(&mut self, peer: MemberId, reason: &DownReason) -> bool {
        match reason {
            DownReason::WrongName { .. } | DownReason::NoFacade => true,
            // Peers that start together dial each other, and the newer connection carries on.
            DownReason::Detached | DownReason::Replaced => false,
            DownReason::Lost | DownReason::HandshakeTimeout => {
                if self.0.len() >= PEERS_MAX {
                    self.0.clear();
                }
                let count = self.0.entry(peer).or_default();
                *count = count.saturating_add(1);
                *count > BROKEN_OFF_MAX
            }
        }
    }

    fn note_success(&mut self, peer: MemberId) {
        self.0.remove(&peer);
    }
}

/// Number of reports of unknown datagrams that make no event. The transport reports the 1st, 2nd, 4th, 8th and so on.
const STRAY_REPORTS_MAX: u32 = 4;
/// Time within which their number must double to make an event.
const DOUBLING_MAX: Micros = Micros::from_secs(60);

/// The reports of unknown datagrams so far. A few are normal: a probe may arrive just before its connection is known,
/// or just after it has closed.
#[derive(Debug, Default)]
struct Strays {
    reports: u32,
    last_at: BootTime,
}

impl Strays {
    /// Notes a report. Returns `true` if it deserves a warning.
    fn note_report(&mut self, now: BootTime) -> bool {
        self.reports = self.reports.saturating_add(1);
        let since_last = now.since(std::mem::replace(&mut self.last_at, now));
        self.reports > STRAY_REPORTS_MAX && since_last <= DOUBLING_MAX
    }
}

/// Returns the subtree `reports`.
pub(super) fn child(
    events: &EventLog,
    refusals: mpsc::Receiver<Refusal>,
    session_events: mpsc::Receiver<Event>,
    sessions: &Sessions,
) -> ChildSpec {
    let log = events.clone();
    let strays = Mutex::new(Strays::default());
    let connections = consumer_child("connections", refusals, move |refusal| {
        report_refusal(&refusal, &mut strays.lock(), &log);
    });
    let log = events.clone();
    let handshakes = Mutex::new(Handshakes::default());
    let changes = consumer_child("sessions", session_events, move |event| {
        report_session(event, &mut handshakes.lock(), &log);
    });
    // The server cannot be started again. Its watcher fails until it is given up, and the member is not ready.
    let sessions = sessions.clone();
    let server = task_child("session-server", Policy::default(), move || {
        let sessions = sessions.clone();
        async move {
            sessions.ended().await;
            Err("the server of sessions has ended; restart the process".to_owned())
        }
    });
    let server =
        server.refusing_restarts("only watches the server of sessions, which starts only with the process");
    subtree("reports", vec![connections, changes, server])
}

fn report_refusal(refusal: &Refusal, strays: &mut Strays, events: &EventLog) {
    if refusal.reason == RefusalReason::UnknownDatagram && !strays.note_report(boot_now()) {
        tracing::debug!(%refusal, "stray datagram");
        return;
    }
    if refusal.reason == RefusalReason::EndedByPeer {
        // The peer refused the connection and reports that itself. Usually it was one of two simultaneous
        // connections.
        tracing::debug!(%refusal, "connection ended by its other side");
        return;
    }
    events.record(NewEvent {
        kind: EventType::Warning,
        reason: "ConnectionRefused",
        object_kind: "Peer",
        object: refusal.peer.ip().to_string(),
        message: format!("{}: {}", refusal.reason.as_str(), refusal.detail),
    });
}

fn report_session(event: Event, handshakes: &mut Handshakes, events: &EventLog) {
    match event {
        Event::Up(peer) => {
            handshakes.note_success(peer.id);
            tracing::debug!(%peer, "actor session up");
        }
        Event::Down(peer, reason) => tracing::debug!(%peer, %reason, "actor session down"),
        Event::Refused(peer, reason) => {
            if !handshakes.note_failure(peer.id, &reason) {
                tracing::debug!(%peer, %reason, "handshake broken off");
                return;
            }
            events.record(NewEvent {
                kind: EventType::Warning,
                reason: "SessionRefused",
                object_kind: "Member",
                object: peer.to_string().trim_start_matches('/').to_owned(),
                message: format!("no session with it could be opened: {reason}"),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_datagrams_warn_only_if_they_are_many_and_come_fast() {
        let mut strays = Strays::default();
        let mut now = BootTime(1);
        assert!((0..STRAY_REPORTS_MAX).all(|_| !strays.note_report(now)));
        now = now + Micros::from_secs(3_600);
        assert!(!strays.note_report(now));
        assert!(strays.note_report(now + DOUBLING_MAX));
    }

    #[test]
    fn handshake_that_breaks_off_warns_only_if_it_keeps_failing() {
        let mut handshakes = Handshakes::default();
        let peer = MemberId(1);
        for _ in 0..2 {
            handshakes.note_success(peer);
            for _ in 0..BROKEN_OFF_MAX {
                assert!(!handshakes.note_failure(peer, &DownReason::Lost));
            }
        }
        assert!(handshakes.note_failure(peer, &DownReason::HandshakeTimeout));
        assert!(!handshakes.note_failure(peer, &DownReason::Replaced));
        assert!(handshakes.note_failure(MemberId(2), &DownReason::NoFacade), "a wrong peer warns at once");
    }
}
