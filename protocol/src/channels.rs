//! The traffic of channels: the ends that a copy has, and the messages of the agents that carry it.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;

use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use serde::{Deserialize, Serialize};

use crate::api::{LossReason, PortProtocol};
use crate::ids::{AppName, Identity, Namespace, ServiceName};
use crate::messages::{HeldPhase, RunPhase};
use crate::services::Address;
use crate::sources::residency::CopyBound;
use crate::units::BitsPerSecond;
use crate::wire::WireMessage;
use crate::workload::ChannelSpec;

/// Maximum number of services in one subscription.
pub const SERVICES_WATCHED_MAX: usize = 4_096;
/// Maximum number of nodes listed for one service.
pub const NODES_LISTED_MAX: usize = 4_096;

/// A channel as its sender uses it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Outlet {
    /// The channel's name.
    pub name: String,
    /// The receiver's application, if it is another one of the namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub app: Option<AppName>,
    /// The receiver.
    pub to: ServiceName,
    /// The receiver's port.
    pub port: u16,
    /// The reserved bandwidth.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<BitsPerSecond>,
}

/// The channels that begin or end at a service. Those without a port carry nothing and are left out.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ChannelEnds {
    /// The channels that begin here.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub outlets: Vec<Outlet>,
    /// The ports at which channels of the same application end.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub ports: BTreeSet<u16>,
}

impl ChannelEnds {
    /// Picks the ends of `service` from the channels of its application.
    #[must_use]
    pub fn of(service: &ServiceName, channels: &[ChannelSpec]) -> Self {
        let outlet = |channel: &ChannelSpec| {
            Some(Outlet {
                name: channel.name.clone(),
                app: channel.to_app.clone(),
                to: channel.to.clone(),
                port: channel.port?,
                // Placement reserves nothing for a channel to another application.
                rate: channel.reserved_bandwidth().filter(|_| channel.to_app.is_none()),
            })
        };
        let ends_here = |channel: &&ChannelSpec| channel.to == *service && channel.to_app.is_none();
        Self {
            outlets: channels.iter().filter(|channel| channel.from == *service).filter_map(outlet).collect(),
            ports: channels.iter().filter(ends_here).filter_map(|channel| channel.port).collect(),
        }
    }
}

/// The fleet-wide name of a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct ServiceKey {
    /// Namespace.
    pub namespace: Namespace,
    /// Application.
    pub app: AppName,
    /// Service.
    pub service: ServiceName,
}

impl ServiceKey {
    /// Returns the receiver of one of this service's channels.
    #[must_use]
    pub fn receiver(&self, outlet: &Outlet) -> Self {
        let app = outlet.app.as_ref().unwrap_or(&self.app).clone();
        Self { namespace: self.namespace.clone(), app, service: outlet.to.clone() }
    }
}

impl fmt::Display for ServiceKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.app, self.service)
    }
}

/// An agent, and the way to reach it.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Agent {
    /// Its identity.
    pub identity: Identity,
    /// Its name, as `CLUSTER/NODE`.
    pub name: String,
    /// The address that it advertises to other clusters, or else the one within its cluster, if known.
    pub address: Option<SocketAddr>,
    /// True if other clusters can dial that address too.
    pub is_public: bool,
}

/// The state of a node's best copy of a service, the most useful first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Serving {
    /// It is ready.
    Ready,
    /// It is not ready yet, or no longer.
    Unready,
    /// It may be there, but the node is not heard.
    Unheard,
    /// It is being stopped. It may still send.
    Stopping,
}

impl Serving {
    /// Returns the state of a copy on a node that is heard.
    #[must_use]
    pub fn of(held: HeldPhase, run: RunPhase) -> Self {
        match (held, run) {
            (HeldPhase::Stopping, _) | (_, RunPhase::Finished | RunPhase::Leaving) => Self::Stopping,
            (_, RunPhase::Ready) => Self::Ready,
            _ => Self::Unready,
        }
    }
}

/// A node with copies of a service.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Host {
    /// The node's agent.
    pub agent: Agent,
    /// The state of its copies.
    pub serving: Serving,
}

/// The services whose hosts the sender wants to know, now and at each change. It replaces the list before.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Subscription(pub BTreeSet<ServiceKey>);

/// The hosts of one service.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct HostList(pub ServiceKey, pub Vec<Host>);

/// The transport protocol of a flow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum FlowKind {
    /// A connection, whose bytes follow on the stream.
    Tcp,
    /// The datagrams of one socket, which last as long as the stream.
    Udp,
}

impl FlowKind {
    /// Returns `None` for a protocol that agents do not carry.
    #[must_use]
    pub fn of(protocol: PortProtocol) -> Option<Self> {
        match protocol {
            PortProtocol::Tcp => Some(Self::Tcp),
            PortProtocol::Udp => Some(Self::Udp),
            PortProtocol::Sctp => None,
        }
    }

    /// Returns the protocol as manifests name it.
    #[must_use]
    pub fn protocol(self) -> PortProtocol {
        match self {
            Self::Tcp => PortProtocol::Tcp,
            Self::Udp => PortProtocol::Udp,
        }
    }
}

/// A sender's request for a flow to a receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FlowRequest {
    /// The protocol.
    pub kind: FlowKind,
    /// The sender.
    pub from: ServiceKey,
    /// The receiver.
    pub to: ServiceKey,
    /// The receiver's port.
    pub port: u16,
    /// The channel's reserved bandwidth.
    pub rate: Option<BitsPerSecond>,
    /// The Service address that the sender has dialled. The layout of 0.3.0 has no room for it, so
    /// [`Opening::ServiceFlow`] sends it beside the request.
    pub address: Option<Address>,
}

impl Encode for FlowRequest {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Self { kind, from, to, port, rate, address: _ } = self;
        (kind, from, to, port, rate).encode(encoder)
    }
}

impl<Context> Decode<Context> for FlowRequest {
    fn decode<D: Decoder<Context = Context>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let (kind, from, to, port, rate) = Decode::decode(decoder)?;
        Ok(Self { kind, from, to, port, rate, address: None })
    }
}

bincode::impl_borrow_decode!(FlowRequest);

/// An agent's word on the residency of the copy at its end of a flow. The default stands for an agent that says
/// nothing.
#[derive(Debug, Clone, PartialEq, Eq, Default, Encode, Decode)]
pub struct Standing {
    /// The bound of the copy.
    pub bound: CopyBound,
    /// The region of the agent's node.
    pub region: Option<String>,
}

/// The first message on each stream of a trunk. New variants must be appended.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Opening {
    /// Begins a flow of bare TCP bytes, or of UDP datagrams in [`Part`]s. This version only receives it: an agent of
    /// 0.3.0 falls back to it whenever another opening ends unanswered, also after a timeout.
    Flow(FlowRequest),
    /// Follows a train, and asks for one of this many datagrams.
    Train(u8),
    /// Begins a flow in a fleet whose sources bind services, or a UDP flow whose datagrams follow on the stream, each
    /// behind a [`RecordHead`].
    StatedFlow(FlowRequest, Standing),
    /// Begins a connection whose stream carries [`Record`]s. It is answered like an [`Opening::StatedFlow`] if it
    /// has a statement.
    FlowOfRecords(FlowRequest, Option<Standing>),
    /// Begins a flow to a Service. TCP is carried as after [`Opening::FlowOfRecords`], and UDP as after
    /// [`Opening::StatedFlow`]. An agent of 0.3.0 ends the stream without an answer.
    ServiceFlow(FlowRequest, Address, Standing),
}

/// The answer to an [`Opening`]. New variants must be appended.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Answer {
    /// The receiver is connected.
    Accepted,
    /// The flow is refused, for this reason.
    Refused(String),
    /// The rate at which the train has arrived.
    Train(Option<BitsPerSecond>),
    /// The receiver of an [`Opening::StatedFlow`] is connected.
    AcceptedBy(Standing),
    /// Residency forbids an [`Opening::StatedFlow`], for this reason.
    Forbidden(String),
    /// The receiver is scaled to zero, and this agent, its lead, has ordered a copy.
    Waking,
}

macro_rules! wire_messages {
    ($($name:ident = $kind:literal, $max:expr;)*) => {
        $(impl WireMessage for $name {
            const KIND: u16 = $kind;
            const MAX_LEN: usize = $max;
            crate::codec!();
        })*
    };
}

wire_messages! {
    Subscription = 112, 1 << 20;
    HostList = 113, 1 << 20;
    Opening = 114, 16 << 10;
    Answer = 115, 16 << 10;
}

/// The word of a UDP flow's receiving agent to the sending one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice {
    /// Asks it to finish the stream. Datagrams are delivered until then.
    Closing,
    /// The flow has made room for another while it had no answer.
    Displaced,
    /// One datagram has not reached the receiver.
    Undelivered(LossReason),
    /// This many answers have overflowed the agent's socket.
    AnswersDropped(u16),
}

/// The beginning of a record on the stream of a UDP flow: its kind, and a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordHead {
    /// A datagram follows.
    Datagram {
        /// Its length.
        len: u16,
    },
    /// Nothing follows.
    Notice(Notice),
}

impl RecordHead {
    /// Its bytes.
    pub const LEN: usize = 3;
    /// The reasons of [`Notice::Undelivered`], by their numbers. New ones must be appended.
    const REASONS: [LossReason; 4] =
        [LossReason::SocketClosed, LossReason::SocketFull, LossReason::TooLong, LossReason::Unreachable];

    /// Returns `None` for an unknown kind.
    #[must_use]
    pub fn read([kind, high, low]: [u8; Self::LEN]) -> Option<Self> {
        let number = u16::from_be_bytes([high, low]);
        let notice = match kind {
            0 => return Some(Self::Datagram { len: number }),
            1 => Notice::Closing,
            2 => Notice::Displaced,
            3 => Notice::Undelivered(
                Self::REASONS.get(usize::from(number)).copied().unwrap_or(LossReason::Other),
            ),
            4 => Notice::AnswersDropped(number),
            _ => return None,
        };
        Some(Self::Notice(notice))
    }

    /// Encodes it.
    #[must_use]
    pub fn write(self) -> [u8; Self::LEN] {
        let (kind, number) = match self {
            Self::Datagram { len } => (0, len),
            Self::Notice(Notice::Closing) => (1, 0),
            Self::Notice(Notice::Displaced) => (2, 0),
            Self::Notice(Notice::Undelivered(reason)) => {
                let listed = (0..).zip(Self::REASONS).find(|(_, listed)| *listed == reason);
                (3, listed.map_or(u16::MAX, |(number, _)| number))
            }
            Self::Notice(Notice::AnswersDropped(count)) => (4, count),
        };
        let [high, low] = u16::to_be_bytes(number);
        [kind, high, low]
    }
}

/// A piece of a connection on its stream. Each record begins with a header: a big-endian number of bytes that follow,
/// or one of two marks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Record<'a> {
    /// Bytes that the program has written. One record may be read in several pieces.
    Data(&'a [u8]),
    /// The program has closed or half-closed.
    End,
    /// The program has reset the connection. This may follow an end.
    Reset,
}

impl Record<'_> {
    /// Bytes of a header.
    pub const HEADER_LEN: usize = 4;
    /// The whole of a [`Record::End`].
    pub const END_HEADER: [u8; 4] = [0; 4];
    /// The whole of a [`Record::Reset`].
    pub const RESET_HEADER: [u8; 4] = [0xff; 4];

    /// Returns the header of `len` bytes, which must be at least one and less than 2 GiB.
    #[must_use]
    pub fn data_header(len: usize) -> [u8; 4] {
        debug_assert!((1..1 << 31).contains(&len));
        u32::try_from(len).map_or(Self::RESET_HEADER, u32::to_be_bytes)
    }
}

/// Reads [`Record`]s from a stream that arrives in pieces of any size. It keeps no data.
#[derive(Debug, Default)]
pub struct Records {
    header: [u8; 4],
    header_len: usize,
    /// The bytes of the present record that are still to come.
    data_left: usize,
}

impl Records {
    /// Removes the next record from `piece`. Returns `None` once the piece is used up.
    pub fn take<'a>(&mut self, piece: &mut &'a [u8]) -> Option<Record<'a>> {
        while self.data_left == 0 {
            self.header[self.header_len] = *piece.split_off_first()?;
            self.header_len = (self.header_len + 1) % Record::HEADER_LEN;
            match self.header {
                _ if self.header_len > 0 => {}
                Record::END_HEADER => return Some(Record::End),
                Record::RESET_HEADER => return Some(Record::Reset),
                header => self.data_left = usize::try_from(u32::from_be_bytes(header)).unwrap_or(usize::MAX),
            }
        }
        let data = piece.split_off(..self.data_left.min(piece.len()))?;
        self.data_left -= data.len();
        (!data.is_empty()).then_some(Record::Data(data))
    }
}

/// A datagram of a trunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Datagram<'a> {
    /// The rate at which the receiver of this datagram may send; `None` is any.
    Allowance(Option<BitsPerSecond>),
    /// A part of a UDP datagram, after an [`Opening::Flow`].
    Part(Part, &'a [u8]),
}

/// The place of a part among the datagrams of a trunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// The index of the flow's stream.
    pub flow: u32,
    /// Counts the flow's datagrams.
    pub number: u16,
    /// The position of this part.
    pub index: u8,
    /// The number of parts.
    pub count: u8,
}

impl<'a> Datagram<'a> {
    /// Bytes before the payload of a part.
    pub const PART_HEADER_LEN: usize = 9;

    /// Returns `None` for a damaged datagram, or one of a later version.
    #[must_use]
    pub fn read(bytes: &'a [u8]) -> Option<Self> {
        match *bytes {
            [0] => Some(Self::Allowance(None)),
            [0, ref rate @ ..] => {
                Some(Self::Allowance(Some(BitsPerSecond(u64::from_be_bytes(rate.try_into().ok()?)))))
            }
            [1, a, b, c, d, e, f, index, count, ref payload @ ..] if index < count => {
                let (flow, number) = (u32::from_be_bytes([a, b, c, d]), u16::from_be_bytes([e, f]));
                Some(Self::Part(Part { flow, number, index, count }, payload))
            }
            _ => None,
        }
    }

    /// Encodes the datagram.
    #[must_use]
    pub fn write(self) -> Vec<u8> {
        match self {
            Self::Allowance(None) => vec![0],
            Self::Allowance(Some(rate)) => [&[0][..], &rate.0.to_be_bytes()].concat(),
            Self::Part(Part { flow, number, index, count }, payload) => {
                [&[1][..], &flow.to_be_bytes(), &number.to_be_bytes(), &[index, count], payload].concat()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read_alike_from_pieces_of_any_size() {
        let data = |bytes: &[u8]| [&Record::data_header(bytes.len())[..], bytes].concat();
        let stream =
            [data(b"abcde"), data(b"f"), Record::END_HEADER.into(), Record::RESET_HEADER.into()].concat();
        for size in 1..=stream.len() {
            let mut records = Records::default();
            let mut read = Vec::new();
            for mut piece in stream.chunks(size) {
                while let Some(record) = records.take(&mut piece) {
                    read.extend_from_slice(match record {
                        Record::Data(bytes) => bytes,
                        Record::End => b" end",
                        Record::Reset => b" reset",
                    });
                }
            }
            assert_eq!(read, b"abcdef end reset", "pieces of {size}");
        }
    }
}
