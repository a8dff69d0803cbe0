//! Carries the datagrams of one UDP socket, and the answers to it. A flow has a half at each of the two agents.
//!
//! A flow uses a stream, because QUIC datagrams would lose a long payload with any of its fragments,
//! uncounted. The sender gets no ICMP errors, and only replies from the channel's port. Overflows of a pod's
//! or container's socket are not counted. After a flow ends, the receiver sees a new source port.
//!
//! | file | concept |
//! |---|---|
//! | `sender`, `receiver` | the two halves |
//! | `link`, `parts` | the way between them; its form after an `Opening::Flow` |
//! | `backlog` | the datagrams that wait for a flow |
//! | `receiver_end` | the socket towards a receiver, and the search for its address |
//! | `delivery`, `kernel` | the check and the pace of datagrams to a workload's socket |

mod backlog;
mod delivery;
mod kernel;
mod link;
mod parts;
mod receiver;
mod receiver_end;
mod sender;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use codeco_protocol::api::LossReason;
use codeco_protocol::channels::{FlowKind, FlowRequest};
use codeco_protocol::sources::residency::CopyBound;
use quinn::{RecvStream, SendStream};
use tokio::sync::Semaphore;

use super::border::unless;
use super::line::{Flow, Volume};
use super::receiving::Receiver;
use super::room::{Party, Place};
use super::sending::Reached;
use super::{Channels, Loss, Route};
pub use backlog::{Backlog, Offered};
pub use delivery::{PodCheck, Witness};
pub use kernel::{SocketState, buffer_cost, enlarge_buffer, find_socket};
use link::Link;
pub(super) use parts::index_of;
pub use receiver_end::PAYLOAD_LEN_MAX;
pub(super) use receiver_end::ReceiverEnd;
use receiver_end::{Refusals, Wanted};
pub use sender::SenderEnd;

/// The longest wait for the other half to finish.
const CLOSE_DEADLINE: Duration = Duration::from_secs(30);
/// Time within which an answer is expected: the default timeout of resolv.conf(5).
const ANSWER_DUE: Duration = Duration::from_secs(5);

/// The state that all UDP flows of an agent share.
#[derive(Debug)]
pub(super) struct Shared {
    backlog_budget: Arc<Semaphore>,
    refusals: Arc<Refusals>,
}

impl Default for Shared {
    fn default() -> Self {
        Self { backlog_budget: Arc::new(Semaphore::new(backlog::AGENT_BYTES_MAX)), refusals: Arc::default() }
    }
}

/// Returns `true` if the end of a flow may cost its sender an answer.
fn awaits_answer(place: &Place) -> bool {
    let (at, by) = place.latest();
    by == Party::Sender && at.elapsed() < ANSWER_DUE
}

impl Channels {
    /// Returns the backlog for a new sending socket.
    #[must_use]
    pub fn backlog(&self) -> Arc<Backlog> {
        Backlog::new(Arc::clone(&self.udp.backlog_budget))
    }

    /// Carries the datagrams of a sender's socket over one flow. Those that are in its backlog afterwards need
    /// another. Returns `false` if no flow could be opened; the backlog is then dropped and counted.
    pub async fn carry_udp(self: &Arc<Self>, route: &Route, end: &SenderEnd) -> bool {
        let Err(Loss { reason, detail, .. }) = self.run_flow(route, end).await else { return true };
        // The flow's own event names the cause.
        route.tally.add(&Loss::datagrams(reason, end.backlog.clear(), detail));
        false
    }

    async fn run_flow(self: &Arc<Self>, route: &Route, end: &SenderEnd) -> Result<(), Loss> {
        let count = |loss: Loss| self.count_loss(route, loss);
        let place = self.room.place().await.map_err(|why| Loss::connection(LossReason::TooManyFlows, why));
        let place = place.inspect_err(|loss| count(loss.clone()))?;
        let _open = Arc::clone(&route.open);
        let (reached, passage) = self.reach(route, FlowKind::Udp).await?;
        let carry = async {
            match reached {
                Reached::Here(Receiver::Udp(receiver)) => {
                    let visit = self.inflows.visit(&passage.request.to);
                    join(end, receiver, &place, [&route.tally.volume, visit.volume()], &count).await;
                }
                Reached::There(mut flow, super::tcp::Stream { send, receive, .. }) => {
                    sender::run(end, &place, Link::over(&mut flow, send, receive), &count).await;
                }
                Reached::Here(Receiver::Tcp(_)) => {}
            }
        };
        unless(self.cut(route, &passage), carry).await;
        Ok(())
    }

    /// Connects a flow to one of the `addresses` of its receiver.
    pub(super) fn connect_udp(
        &self,
        request: &FlowRequest,
        bounds: &BTreeSet<CopyBound>,
        addresses: Vec<SocketAddr>,
    ) -> io::Result<ReceiverEnd> {
        let wanted = Wanted {
            receivers: Arc::clone(&self.receivers),
            request: request.clone(),
            bounds: bounds.clone(),
        };
        ReceiverEnd::connect(wanted, Arc::clone(&self.udp.refusals), addresses)
    }
}

/// Joins a sender and a receiver on this node.
async fn join(
    sender: &SenderEnd,
    receiver: ReceiverEnd,
    place: &Place,
    volumes: [&Volume; 2],
    count: &(dyn Fn(Loss) + Sync),
) {
    let (near, far) = Link::pair(volumes);
    let _ = tokio::join!(sender::run(sender, place, near, count), receiver::run(receiver, None, far));
}

/// Runs the receiver's half of a flow that another agent has opened. The sender's half counts a break.
pub(super) async fn serve(
    end: ReceiverEnd,
    place: &Place,
    mut flow: Flow,
    send: SendStream,
    receive: RecvStream,
) {
    let _ = receiver::run(end, Some(place), Link::over(&mut flow, send, receive)).await;
}
