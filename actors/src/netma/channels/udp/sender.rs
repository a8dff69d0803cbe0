//! The half of a UDP flow at the sender's agent. It also counts what the other half reports as lost.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use codeco_protocol::api::LossReason;
use codeco_protocol::channels::Notice;
use tokio::net::UdpSocket;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};

use super::super::Loss;
use super::super::line::Flow;
use super::super::room::{Party, Place};
use super::backlog::Backlog;
use super::delivery::{Delivery, Sight, Target, Witness};
use super::link::{Broken, Link, Reader, Record, Writer, is_down, until_down};
use super::{ANSWER_DUE, CLOSE_DEADLINE, awaits_answer};

/// Time without a datagram after which the flow of a pod or an outside client ends. A Service forgets the flow then too
/// (`nf_conntrack_udp_timeout_stream` in Linux's nf_conntrack-sysctl). That of a process ends with its socket.
const POD_IDLE_MAX: Duration = Duration::from_secs(120);

/// A socket that sends to an entrance.
pub struct SenderEnd {
    /// The entrance's socket. A flow that is still sending must not keep its address from the next entrance.
    pub entrance: Weak<UdpSocket>,
    /// The entrance's address.
    pub local: SocketAddr,
    /// The sender's address.
    pub peer: SocketAddr,
    /// Tells whether the sender is still there.
    pub witness: Witness,
    /// The datagrams that came from it.
    pub backlog: Arc<Backlog>,
}

impl Target for SenderEnd {
    async fn look(&self) -> Sight {
        self.witness.look(self.local, self.peer)
    }

    async fn send(&self, payload: &[u8]) -> io::Result<()> {
        let entrance = self.entrance.upgrade().ok_or(io::ErrorKind::NotConnected)?;
        entrance.send_to(payload, self.peer).await.map(drop)
    }
}

/// Returns the loss of datagrams that were on their way `to` one end.
fn lost(to: Party, reason: LossReason, count: u64) -> Loss {
    let end = if to == Party::Sender { "sender" } else { "receiver" };
    let detail = match reason {
        LossReason::SocketClosed => format!("the {end} has closed its socket"),
        LossReason::SocketFull => format!("the {end} does not read its socket fast enough"),
        LossReason::TooLong => format!("they are too long for the {end}'s address family"),
        LossReason::Overload => format!("more are sent to the {end} than the channel carries"),
        _ => format!("the {end}'s agent cannot send to it"),
    };
    Loss::datagrams(reason, count, detail)
}

fn displaced(at: &str) -> Loss {
    let detail = format!("the {at}'s agent has too many UDP flows, and ended one that had no answer yet");
    Loss::connection(LossReason::Displaced, detail)
}

struct Half<'a> {
    end: &'a SenderEnd,
    place: &'a Place,
    flow: Option<&'a Flow>,
    count: &'a (dyn Fn(Loss) + Sync),
    /// Notified when the other half asks for the end.
    closing: Notify,
}

/// Carries datagrams until the flow ends. Those that are still in the backlog then need another flow.
pub(super) async fn run(end: &SenderEnd, place: &Place, link: Link<'_>, count: &(dyn Fn(Loss) + Sync)) {
    let Link { mut writer, mut reader, flow } = link;
    let half = Half { end, place, flow, count, closing: Notify::new() };
    end.backlog.restart();
    let ending = tokio::select! {
        broken = half.send_all(&mut writer) => Err(broken),
        ending = half.receive_all(&mut reader) => ending,
    };
    match ending {
        Ok(()) => writer.settle(),
        // A flow that was idle had nothing on its way.
        Err(Broken) if place.latest().0.elapsed() >= ANSWER_DUE => {}
        Err(Broken) => count(Loss::connection(
            LossReason::Broken,
            "the way to the receiver broke, and a UDP flow may have lost its last datagrams",
        )),
    }
}

impl Half<'_> {
    /// Sends the backlog, and then waits for the other half to finish. Returns only if that fails.
    async fn send_all(&self, writer: &mut Writer<'_>) -> Broken {
        while self.wait_for_datagram().await {
            // The datagram stays in the backlog, for a flow to another receiver.
            if is_down(self.flow) {
                return Broken;
            }
            let (payload, too_old) = self.end.backlog.take(Instant::now());
            if too_old > 0 {
                (self.count)(lost(Party::Receiver, LossReason::Overload, too_old));
            }
            let Some(payload) = payload else { continue };
            self.place.touch(Party::Sender);
            let written = tokio::select! {
                biased;
                written = writer.write(Record::Datagram(payload)) => written,
                () = until_down(self.flow) => Err(Broken),
            };
            if written.is_err() {
                return Broken;
            }
        }
        writer.finish().await;
        let holds_others_up = async {
            if !self.end.backlog.wait().await {
                std::future::pending::<()>().await;
            }
            until_down(self.flow).await;
        };
        tokio::select! {
            () = holds_others_up => Broken,
            () = sleep(CLOSE_DEADLINE) => Broken,
        }
    }

    /// Returns `false` if the flow is to end.
    async fn wait_for_datagram(&self) -> bool {
        let idle = async {
            while self.place.latest().0.elapsed() < POD_IDLE_MAX {
                sleep_until(self.place.latest().0 + POD_IDLE_MAX).await;
            }
        };
        tokio::select! {
            biased;
            () = self.closing.notified() => false,
            is_waiting = self.end.backlog.wait() => is_waiting,
            () = self.place.displaced() => {
                if awaits_answer(self.place) {
                    (self.count)(displaced("sender"));
                }
                false
            }
            () = idle, if matches!(self.end.witness, Witness::Pod(_) | Witness::Outside) => false,
        }
    }

    async fn receive_all(&self, reader: &mut Reader<'_>) -> Result<(), Broken> {
        let mut delivery = Delivery::new();
        while let Some(record) = reader.read().await? {
            match record {
                Record::Datagram(payload) => {
                    self.place.touch(Party::Receiver);
                    if let Err(reason) = delivery.deliver(self.end, &payload).await {
                        (self.count)(lost(Party::Sender, reason, 1));
                    }
                }
                Record::Notice(Notice::Closing) => self.closing.notify_one(),
                Record::Notice(Notice::Displaced) => (self.count)(displaced("receiver")),
                Record::Notice(Notice::Undelivered(reason)) => (self.count)(lost(Party::Receiver, reason, 1)),
                Record::Notice(Notice::AnswersDropped(count)) => {
                    (self.count)(lost(Party::Sender, LossReason::Overload, count.into()));
                }
            }
        }
        Ok(())
    }
}
