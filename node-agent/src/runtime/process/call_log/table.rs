//! The table of nftables in which the kernel notes calls. `nft list ruleset` shows its one chain so:
//!
//! ```text
//! ip daddr != 127.0.0.0/8 accept
//! ENTRANCE != @entrances accept
//! tcp flags ! syn accept
//! ENTRANCE . GROUP @senders update @calls { CALL . GROUP }
//! ENTRANCE . GROUP @senders accept
//! update @strangers { CALL } accept
//! drop
//! ```
//!
//! `ENTRANCE` is the address and the port of the destination, `CALL` has the protocol and the source port before
//! them, and `GROUP` is the socket's control group. Only a stranger that cannot be noted gets to the last rule.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddrV4;

use codeco_protocol::channels::FlowKind;

use super::netlink::{
    ACCEPT, Command, DROP, EQUAL, IP_HEADER, Netfilter, REGISTER, TCP, TRANSPORT_HEADER, UDP, UNEQUAL,
    attribute, compare, data, expression, message, nested, number, payload, text, value_among, verdict,
};

const CHAIN: &str = "output";
/// Time for which a call is kept, in milliseconds. A set holds 65,535 calls (`nft_dynset_init`).
const KEPT_MS: u64 = 30_000;
/// Interval at which the kernel frees older calls, in milliseconds.
const SWEEP_MS: u32 = 10_000;
/// Maximum number of elements in one message, whose attributes have 16 bits for their length.
const ELEMENTS_MAX: usize = 1_024;

/// A part of a set's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Field {
    Protocol,
    SourcePort,
    Address,
    Port,
    Group,
}

impl Field {
    /// Returns the number of its type in nft's include/datatype.h, by which nft prints a set.
    fn data_type(self) -> u32 {
        match self {
            Self::Address => 7,
            Self::Protocol => 12,
            Self::SourcePort | Self::Port => 13,
            Self::Group => 46,
        }
    }

    fn registers(self) -> u32 {
        if self == Self::Group { 2 } else { 1 }
    }

    /// Returns the expression that loads it. `level` is the depth of the containers' groups.
    fn load(self, register: u32, level: u32) -> Vec<u8> {
        match self {
            // `NFT_META_L4PROTO`.
            Self::Protocol => expression("meta", &[number(1, register), number(2, 16)]),
            Self::SourcePort => payload(register, TRANSPORT_HEADER, 0, 2),
            Self::Address => payload(register, IP_HEADER, 16, 4),
            Self::Port => payload(register, TRANSPORT_HEADER, 2, 2),
            // `NFT_SOCKET_CGROUPV2`, which Linux has since 5.13.
            Self::Group => expression("socket", &[number(1, 3), number(2, register), number(3, level)]),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Set {
    Entrances,
    Senders,
    Calls,
    Strangers,
}

impl Set {
    fn name(self) -> &'static str {
        match self {
            Self::Entrances => "entrances",
            Self::Senders => "senders",
            Self::Calls => "calls",
            Self::Strangers => "strangers",
        }
    }

    fn fields(self) -> &'static [Field] {
        use Field::{Address, Group, Port, Protocol, SourcePort};
        match self {
            Self::Entrances => &[Address, Port],
            Self::Senders => &[Address, Port, Group],
            Self::Calls => &[Protocol, SourcePort, Address, Port, Group],
            Self::Strangers => &[Protocol, SourcePort, Address, Port],
        }
    }

    fn definition(self, table: &str) -> Vec<u8> {
        let key_type = self.fields().iter().fold(0, |all, field| (all << 6) | field.data_type());
        let key_len = self.fields().iter().map(|field| 4 * field.registers()).sum();
        let mut attributes =
            vec![text(1, table), text(2, self.name()), number(4, key_type), number(5, key_len)];
        attributes.push(number(10, self as u32));
        if matches!(self, Self::Calls | Self::Strangers) {
            // The flags `NFT_SET_TIMEOUT` and `NFT_SET_EVAL`.
            attributes.extend([number(3, 0x30), attribute(11, &KEPT_MS.to_be_bytes()), number(12, SWEEP_MS)]);
        }
        message(Command::NewSet, &attributes)
    }

    /// Returns the expressions that load a packet's key.
    fn load(self, level: u32) -> Vec<u8> {
        let mut register = REGISTER;
        let mut expressions = Vec::new();
        for field in self.fields() {
            expressions.extend(field.load(register, level));
            register += field.registers();
        }
        expressions
    }

    fn has(self, level: u32) -> Vec<u8> {
        [self.load(level), expression("lookup", &[text(1, self.name()), number(2, REGISTER)])].concat()
    }

    fn lacks(self, level: u32) -> Vec<u8> {
        // The flag `NFT_LOOKUP_F_INV`.
        let lookup = expression("lookup", &[text(1, self.name()), number(2, REGISTER), number(5, 1)]);
        [self.load(level), lookup].concat()
    }

    fn note(self, level: u32) -> Vec<u8> {
        // The operation `NFT_DYNSET_OP_UPDATE`. The rule ends here if the set is full.
        let update = expression("dynset", &[text(1, self.name()), number(3, 1), number(4, REGISTER)]);
        [self.load(level), update].concat()
    }

    fn elements(self, command: Command, table: &str, keys: &[Vec<u8>]) -> Vec<u8> {
        let elements: Vec<_> = keys.iter().map(|key| nested(1, &[data(1, key)])).collect();
        message(command, &[text(1, table), text(2, self.name()), nested(3, &elements)])
    }
}

/// Returns the expressions of each rule.
fn rules(level: u32) -> [Vec<Vec<u8>>; 7] {
    let keep_syn = [number(1, REGISTER), number(2, REGISTER), number(3, 1), data(4, &[2]), data(5, &[0])];
    [
        vec![payload(REGISTER, IP_HEADER, 16, 1), compare(UNEQUAL, &[127]), verdict(ACCEPT)],
        vec![Set::Entrances.lacks(level), verdict(ACCEPT)],
        vec![
            Field::Protocol.load(REGISTER, level),
            compare(EQUAL, &[TCP]),
            payload(REGISTER, TRANSPORT_HEADER, 13, 1),
            expression("bitwise", &keep_syn),
            compare(EQUAL, &[0]),
            verdict(ACCEPT),
        ],
        vec![Set::Senders.has(level), Set::Calls.note(level)],
        vec![Set::Senders.has(level), verdict(ACCEPT)],
        vec![Set::Strangers.note(level), verdict(ACCEPT)],
        vec![verdict(DROP)],
    ]
}

/// Each field of a key fills whole registers.
fn entrance_key(entrance: SocketAddrV4) -> Vec<u8> {
    [&entrance.ip().octets()[..], &entrance.port().to_be_bytes(), &[0; 2]].concat()
}

fn with_group(key: &[u8], group: u64) -> Vec<u8> {
    [key, &group.to_ne_bytes()].concat()
}

/// A connection or a datagram to an entrance.
#[derive(Debug, Clone, Copy)]
pub(super) struct Call {
    pub(super) kind: FlowKind,
    pub(super) source_port: u16,
    pub(super) entrance: SocketAddrV4,
}

impl Call {
    fn key(self) -> Vec<u8> {
        let protocol = if self.kind == FlowKind::Tcp { TCP } else { UDP };
        let port = self.source_port.to_be_bytes();
        [&[protocol, 0, 0, 0][..], &port, &[0; 2], &entrance_key(self.entrance)].concat()
    }
}

/// A table, which the kernel removes when this is dropped or the process dies. No other program can change it.
#[derive(Debug)]
pub(super) struct Table {
    name: String,
    /// The depth of the groups that it knows.
    pub(super) level: u32,
    owner: Netfilter,
}

impl Table {
    /// Makes a table without entrances. This may block.
    pub(super) fn create(level: u32) -> io::Result<Self> {
        let name = format!("codeco-{}", uuid::Uuid::new_v4());
        // The hook `NF_INET_LOCAL_OUT`, at priority 0.
        let hook = nested(4, &[number(1, 3), number(2, 0)]);
        let mut messages = vec![
            // The flag `NFT_TABLE_F_OWNER`.
            message(Command::NewTable, &[text(1, &name), number(2, 2)]),
            message(Command::NewChain, &[text(1, &name), text(3, CHAIN), hook, text(7, "filter")]),
        ];
        messages.extend(
            [Set::Entrances, Set::Senders, Set::Calls, Set::Strangers].map(|it| it.definition(&name)),
        );
        for expressions in rules(level) {
            messages
                .push(message(Command::NewRule, &[text(1, &name), text(2, CHAIN), nested(4, &expressions)]));
        }
        let owner = Netfilter::open()?;
        owner.change(&messages)?;
        Ok(Self { name, level, owner })
    }

    /// Replaces the entrances, and the groups that may call at each. This may block.
    pub(super) fn set_senders(&self, senders: &BTreeSet<(SocketAddrV4, u64)>) -> io::Result<()> {
        let mut entrances: Vec<_> = senders.iter().map(|(entrance, _)| entrance_key(*entrance)).collect();
        entrances.dedup();
        let senders: Vec<_> =
            senders.iter().map(|(at, group)| with_group(&entrance_key(*at), *group)).collect();
        let mut messages = Vec::new();
        for (set, keys) in [(Set::Entrances, entrances), (Set::Senders, senders)] {
            messages.push(message(Command::DeleteElements, &[text(1, &self.name), text(2, set.name())]));
            let add = |keys| set.elements(Command::NewElements, &self.name, keys);
            messages.extend(keys.chunks(ELEMENTS_MAX).map(add));
        }
        self.owner.change(&messages)
    }

    /// Returns a reader, whose questions do not wait for a change.
    pub(super) fn reader(&self) -> io::Result<Reader> {
        Ok(Reader { table: self.name.clone(), socket: Netfilter::open()? })
    }
}

/// Reads the calls in a table.
#[derive(Debug)]
pub(super) struct Reader {
    table: String,
    socket: Netfilter,
}

impl Reader {
    /// Returns `true` if a socket outside the senders' groups has lately made such a call.
    pub(super) fn has_stranger(&self, call: Call) -> io::Result<bool> {
        Ok(self.time_left(Set::Strangers, call.key())?.is_some())
    }

    /// Returns a number that is the higher the later a socket of `group` has made such a call.
    pub(super) fn recency(&self, call: Call, group: u64) -> io::Result<Option<u64>> {
        self.time_left(Set::Calls, with_group(&call.key(), group))
    }

    fn time_left(&self, set: Set, key: Vec<u8>) -> io::Result<Option<u64>> {
        let answer = match self.socket.ask(&set.elements(Command::GetElements, &self.table, &[key])) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            answer => answer?,
        };
        // The list of elements, its first one, and `NFTA_SET_ELEM_EXPIRATION`.
        let left = [3, 1, 5].into_iter().try_fold(&answer[..], value_among);
        Ok(Some(left.and_then(<[u8]>::first_chunk).copied().map_or(0, u64::from_be_bytes)))
    }
}
