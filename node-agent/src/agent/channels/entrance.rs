//! Accepts the connections and datagrams of local senders. Connections outlive their entrance.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use codeco_actors::netma::channels::Loss;
use codeco_fabric::supervision::ScopedTask;
use codeco_protocol::api::LossReason;
use codeco_protocol::channels::FlowKind;
use tokio::sync::OwnedSemaphorePermit;

use super::datagrams::receive;
use super::{Carrier, Door, Sender};
use crate::runtime::entrances::{EntranceSockets, Listener, SHARED_ENTRANCE};

/// Pause after a failed accept, whose usual cause is a lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The sockets of a door, and the tasks that read them. Dropping it closes them.
pub(super) struct Entrance {
    pub(super) sockets: EntranceSockets,
    tasks: Vec<ScopedTask>,
}

impl Entrance {
    pub(super) fn open(carrier: &Arc<Carrier>, door: &Door) -> Result<Self, String> {
        let mut entrance = Self { sockets: carrier.ground.open(door)?, tasks: Vec::new() };
        entrance.serve(carrier, door);
        Ok(entrance)
    }

    /// Starts the tasks that read the sockets, in place of any earlier ones.
    pub(super) fn serve(&mut self, carrier: &Arc<Carrier>, door: &Door) {
        let EntranceSockets { tcp, udp, tcp_at, udp_at } = self.sockets.clone();
        let accepting = accept(Arc::clone(carrier), door.clone(), tcp, door.dialled().unwrap_or(tcp_at));
        let receiving = receive(Arc::clone(carrier), door.clone(), udp, udp_at);
        self.tasks = vec![carrier.tasks.spawn_scoped(accepting), carrier.tasks.spawn_scoped(receiving)];
    }
}

impl Carrier {
    /// Returns the sender that has come from the first of `ends`, or records why it is refused.
    async fn admit(
        &self,
        door: &Door,
        kind: FlowKind,
        ends: (SocketAddr, SocketAddr),
    ) -> Option<(Sender, OwnedSemaphorePermit)> {
        let senders = || self.senders_at(door, kind);
        let admitted = async {
            let permit = self.channels.permit().map_err(|why| (LossReason::TooManyFlows, why))?;
            Ok((self.ground.identify(door, senders, kind, ends).await?, permit))
        };
        let count = |(reason, why): &(LossReason, String)| {
            self.count_at(door, kind, Loss::connection(*reason, format!("refused {}: {why}", ends.0.ip())));
        };
        admitted.await.inspect_err(count).ok()
    }

    pub(super) fn senders_at(&self, door: &Door, kind: FlowKind) -> Vec<Sender> {
        self.state().senders_at(door, kind)
    }

    /// Counts a loss at a door, whose caller is not known, for the channel of its first sender.
    pub(super) fn count_at(&self, door: &Door, kind: FlowKind, loss: Loss) {
        if let Some(sender) = self.senders_at(door, kind).first() {
            self.channels.count_loss(&sender.route(&self.channels), loss);
        }
    }
}

async fn accept(carrier: Arc<Carrier>, door: Door, listener: Arc<Listener>, local: SocketAddr) {
    loop {
        let Ok((connection, peer)) = listener.socket().accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let tasks = &carrier.tasks;
        let (carrier, mut door) = (Arc::clone(&carrier), door.clone());
        if let Door::Inside(_, dialled) = &mut door
            && *dialled == SHARED_ENTRANCE
            && let Ok(original) = rustix::net::sockopt::ip_original_dst(&connection)
        {
            *dialled = original;
        }
        tasks.spawn(async move {
            // A refusal is a reset, which no client takes for an empty answer.
            let _ = rustix::net::sockopt::set_socket_linger(&connection, Some(Duration::ZERO));
            if let Some((sender, _permit)) = carrier.admit(&door, FlowKind::Tcp, (peer, local)).await {
                carrier.channels.carry_tcp(&sender.route(&carrier.channels), connection).await;
            }
        });
    }
}
