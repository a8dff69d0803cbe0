//! Fuzzing entry points of the relay. See [`crate::hostile`].

use std::net::SocketAddr;

use codeco_protocol::ids::MemberId;
use codeco_protocol::units::BootTime;

use super::frame::{Frame, header};
use super::table::{Incoming, Neighbour, Table};

/// The member under test. Members 2 to 4 are connected to it, and member 2 is its relay.
const OWN: MemberId = MemberId(1);

fn address(member: u8) -> SocketAddr {
    SocketAddr::from(([192, 0, 2, member], 7_400))
}

/// Feeds datagrams to a member that both relays and uses a relay. Each datagram is paired with its sender's
/// number. Returns the number of datagrams forwarded or delivered.
///
/// # Panics
/// Panics if a frame does not round-trip, or if a replacement header has a different length.
#[must_use]
pub fn relayed(datagrams: &[(u8, &[u8])]) -> usize {
    // 7 is an arbitrary key for deriving virtual addresses, the local stand-ins for relayed peers.
    let mut table = Table::new(OWN, 7);
    table.set_serves(true);
    for member in 2..=4 {
        // Each member's tag, which proves the origin of its packets, is its number repeated.
        let neighbour = Neighbour {
            connection: usize::from(member),
            address: address(member),
            source: None,
            send_tag: [9; 8],
            receive_tag: [member; 8],
            relays: member == 2,
        };
        table.admit(MemberId(u128::from(member)), neighbour);
    }
    let mut accepted = 0;
    for (index, (from, datagram)) in (0_u64..).zip(datagrams) {
        if let Some(frame) = Frame::read(datagram) {
            let again = [&header(frame.kind, frame.tag, frame.member)[..], frame.inner].concat();
            assert_eq!(again, *datagram, "a frame is written as it was read");
        }
        match table.incoming(BootTime(index * 1_000), address(*from), datagram) {
            Ok(Incoming::Forward(hop)) => {
                let onward = [&hop.header[..], &datagram[hop.header.len()..]].concat();
                assert!(Frame::read(&onward).is_some(), "what is passed on is a frame");
                accepted += 1;
            }
            Ok(Incoming::Deliver(address)) => {
                assert!(super::is_relayed(address), "a relayed peer has a virtual address");
                accepted += 1;
            }
            Ok(Incoming::Trunk { .. }) => accepted += 1,
            Err(_) => {}
        }
    }
    accepted
}

/// Builds a datagram from member `from`: a request to forward to `member` if `to_relay`, otherwise a packet
/// forwarded on behalf of `member`.
#[must_use]
pub fn relayed_sample(from: u8, to_relay: bool, member: u128, inner: &[u8]) -> Vec<u8> {
    let kind = if to_relay { super::frame::Kind::To } else { super::frame::Kind::From };
    [&header(kind, [from; 8], MemberId(member))[..], inner].concat()
}
