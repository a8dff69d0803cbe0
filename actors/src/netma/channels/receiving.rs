//! The receiver's side of a channel: checks each flow that another agent asks for, and connects it to a copy.
//!
//! The receiver translates a Service port to its target, so versions with different target ports can serve
//! side by side.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_protocol::channels::{Answer, FlowKind, FlowRequest, Host, Opening, ServiceKey, Standing};
use codeco_protocol::sources::residency::CopyBound;
use codeco_transport::{read_frame, write_frame};
use parking_lot::Mutex;
use quinn::{RecvStream, SendStream};
use tokio::sync::watch;
use tokio::time::timeout;

use super::border::{FORBIDDEN, Passage, Side, unless};
use super::finder::{Hosts, Reach, watch_hosts};
use super::line::Line;
use super::udp::ReceiverEnd;
use super::{Channels, PodCheck, measuring, tcp, udp};

/// Deadline for the first message of a stream, and for its answer.
const FRAME_DEADLINE: Duration = Duration::from_secs(15);
/// The longest wait for word that a node runs the sender, which may have started a moment ago.
const SENDER_DEADLINE: Duration = Duration::from_secs(10);
/// Deadline for connecting to a copy on this node.
const CONNECT_DEADLINE: Duration = Duration::from_secs(3);
/// Maximum number of services that one line may claim to send for.
const SENDERS_MAX: usize = 256;

/// The copies on this node, as receivers.
#[async_trait]
pub trait Receivers: Send + Sync {
    /// Returns the addresses at which copies take a flow, the best first.
    ///
    /// # Errors
    /// The reason why none does, for the sender's user.
    fn addresses(&self, request: &FlowRequest) -> Result<Vec<SocketAddr>, String>;

    /// Returns those of the [addresses](Self::addresses) at which the flow would now end at a copy with one of
    /// the `bounds`, and not at another program.
    ///
    /// # Errors
    /// The reason why there is none, for the sender's user.
    async fn own_addresses(
        &self,
        request: &FlowRequest,
        bounds: &BTreeSet<CopyBound>,
    ) -> Result<Vec<SocketAddr>, String>;

    /// Returns the check that a pod of the service keeps this address, or `None` if copies are not pods.
    fn pod_check(&self, service: &ServiceKey, ip: IpAddr) -> Option<PodCheck>;

    /// Returns the bounds of a service's copies, also of those that are being stopped.
    fn bounds(&self, service: &ServiceKey) -> BTreeSet<CopyBound>;

    /// Returns a receiver that is marked before each new copy starts.
    fn subscribe_new_copies(&self) -> watch::Receiver<()>;
}

/// The reason why a node does not take a flow, for the sender's user.
pub(super) enum Refused {
    /// Residency forbids it.
    Forbidden(String),
    /// The node leads a cluster in which the receiver's first copy is on its way.
    Waking,
    Otherwise(String),
}

impl From<String> for Refused {
    fn from(why: String) -> Self {
        Self::Otherwise(why)
    }
}

/// A connection to a copy on this node.
pub(super) enum Receiver {
    Tcp(tcp::Socket),
    Udp(ReceiverEnd),
}

/// The hosts of the services that a line has sent for.
type Senders = Mutex<BTreeMap<ServiceKey, Hosts>>;

impl Channels {
    /// Serves the streams of a line that another agent has dialled.
    pub(super) async fn serve(self: &Arc<Self>, line: &Arc<Line>) {
        let senders = Arc::new(Senders::default());
        while let Ok((send, receive)) = line.trunk.quic().accept_bi().await {
            let (channels, line, senders) = (Arc::clone(self), Arc::clone(line), Arc::clone(&senders));
            self.tasks.spawn(async move { channels.serve_stream(&line, &senders, send, receive).await });
        }
    }

    async fn serve_stream(
        &self,
        line: &Arc<Line>,
        senders: &Senders,
        mut send: SendStream,
        mut receive: RecvStream,
    ) {
        let mut flow = line.enter(None);
        let (request, standing, form) = match read_frame(&mut receive, FRAME_DEADLINE).await {
            Ok(Opening::Flow(request)) => (request, None, tcp::Form::Plain),
            Ok(Opening::StatedFlow(request, standing)) => (request, Some(standing), tcp::Form::Plain),
            Ok(Opening::FlowOfRecords(request, standing)) => (request, standing, tcp::Form::Records),
            Ok(Opening::ServiceFlow(request, address, standing)) => {
                (FlowRequest { address: Some(address), ..request }, Some(standing), tcp::Form::Records)
            }
            Ok(Opening::Train(count)) => {
                let answer = measuring::answer_train(line, count);
                return drop(write_frame(&mut send, &answer, FRAME_DEADLINE).await);
            }
            Err(_) => return,
        };
        let is_stated = standing.is_some();
        let admitted = async {
            let permit = match request.kind {
                FlowKind::Tcp => (Some(self.permit()?), None),
                FlowKind::Udp => (None, Some(self.room.place().await?)),
            };
            self.check_sender(line, senders, &request).await?;
            let sender = Side::There(line.trunk.peer().clone(), standing.unwrap_or_default());
            Ok::<_, Refused>((permit, self.connect_here(&request, sender).await?))
        };
        let ((_permit, place), (receiver, passage)) = match admitted.await {
            Ok(admitted) => admitted,
            Err(refused) => {
                let answer = match refused {
                    Refused::Forbidden(why) if is_stated => Answer::Forbidden(why),
                    Refused::Forbidden(why) => Answer::Refused(why),
                    Refused::Waking => Answer::Waking,
                    Refused::Otherwise(why) => Answer::Refused(why),
                };
                return drop(write_frame(&mut send, &answer, FRAME_DEADLINE).await);
            }
        };
        let visit = self.inflows.visit(&request.to);
        flow.counted = Some(Arc::clone(visit.volume()));
        let FlowRequest { from, to, port, rate, .. } = request;
        line.state().reserved = rate.map(|rate| ((from, to, port), rate));
        if matches!(receiver, Receiver::Udp(_)) && !is_stated {
            flow.expect_parts(udp::index_of(&send));
        }
        let accepted = if is_stated {
            Answer::AcceptedBy(self.standing_of(&passage.receiver))
        } else {
            Answer::Accepted
        };
        if write_frame(&mut send, &accepted, FRAME_DEADLINE).await.is_err() {
            return;
        }
        let cut = async {
            let why = self.until_forbidden(&passage).await;
            let FlowRequest { from, to, .. } = &passage.request;
            self.report(FORBIDDEN, to, &format!("ended a connection of {from}: {why}"));
        };
        match (receiver, place) {
            (Receiver::Tcp(socket), _) => {
                tcp::carry(socket, &flow, tcp::Stream { send, receive, form }, cut).await;
            }
            (Receiver::Udp(end), Some(place)) => {
                unless(cut, udp::serve(end, &place, flow, send, receive)).await;
            }
            (Receiver::Udp(_), None) => {}
        }
    }

    /// Returns what this agent states of a receiver. The bounds that one flow may reach have the same regions, or
    /// do not matter to it.
    fn standing_of(&self, receiver: &Side) -> Standing {
        match receiver {
            Side::Here(bounds) => bounds.first().map_or_default(|bound| self.law().standing(bound)),
            Side::There(_, standing) => standing.clone(),
        }
    }

    /// Checks that the node at the other end of `line` runs the sender.
    async fn check_sender(
        &self,
        line: &Line,
        senders: &Senders,
        request: &FlowRequest,
    ) -> Result<(), String> {
        // A flow that no copy would take causes no subscription.
        if !self.scalers.can_wake(&request.to) {
            self.receivers.addresses(request)?;
        }
        let peer = line.trunk.peer();
        if request.comes_from_outside() && peer.cluster() == self.shared_state().own.cluster() {
            return Ok(());
        }
        let mut hosts = {
            let mut senders = senders.lock();
            if senders.len() >= SENDERS_MAX && !senders.contains_key(&request.from) {
                senders.clear();
            }
            let watch = || watch_hosts(self.shared_state(), request.from.clone(), Reach::Fleet);
            senders.entry(request.from.clone()).or_insert_with(watch).clone()
        };
        // Every node of a cluster that has the service takes its clients in.
        let vouches = |host: &&Host| {
            let identity = &host.agent.identity;
            identity == peer || (request.comes_from_outside() && identity.cluster() == peer.cluster())
        };
        let find =
            |hosts: &Option<Arc<[Host]>>| hosts.as_ref()?.iter().find(vouches).map(|host| host.agent.clone());
        let listed = timeout(SENDER_DEADLINE, hosts.wait_for(|hosts| find(hosts).is_some())).await;
        if let Some(agent) = listed.ok().and_then(|hosts| find(&*hosts.ok()?)) {
            if agent.identity == *peer {
                line.state().agent = Some(agent);
            }
            return Ok(());
        }
        let why = format!("{peer} is not known to run {}", request.from);
        self.report("ChannelRefused", &request.to, &why);
        Err(why)
    }

    /// Connects to a copy of the receiver on this node, if residency allows it. A lead wakes a receiver at zero.
    pub(super) async fn connect_here(
        &self,
        request: &FlowRequest,
        sender: Side,
    ) -> Result<(Receiver, Passage), Refused> {
        if self.scalers.can_wake(&request.to) && self.receivers.addresses(request).is_err() {
            self.scalers.wake(&self.member, request).await?;
            return Err(Refused::Waking);
        }
        let bounds = self.permitted_bounds(request, &sender).map_err(|why| {
            self.report(
                FORBIDDEN,
                &request.to,
                &format!("refused {}, whose agent tries each connection many times: {why}", request.from),
            );
            Refused::Forbidden(why.to_string())
        })?;
        let receiver = self.connect_to_copy(request, &bounds).await?;
        Ok((receiver, Passage { request: request.clone(), sender, receiver: Side::Here(bounds) }))
    }

    async fn connect_to_copy(
        &self,
        request: &FlowRequest,
        bounds: &BTreeSet<CopyBound>,
    ) -> Result<Receiver, String> {
        let addresses = self.receivers.own_addresses(request, bounds).await?;
        let connected = match request.kind {
            FlowKind::Tcp => connect_tcp(addresses).await,
            FlowKind::Udp => self.connect_udp(request, bounds, addresses).map(Receiver::Udp),
        };
        connected.map_err(|error| format!("port {} of {}: {}", request.port, request.to, error.kind()))
    }
}

/// Connects to the first of the `addresses` that takes the connection.
async fn connect_tcp(addresses: Vec<SocketAddr>) -> std::io::Result<Receiver> {
    let mut error = std::io::Error::from(std::io::ErrorKind::NotFound);
    for address in addresses {
        let connect = tcp::Socket::connect(address);
        match timeout(CONNECT_DEADLINE, connect).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(socket) => return Ok(Receiver::Tcp(socket)),
            Err(failure) => error = failure,
        }
    }
    Err(error)
}
