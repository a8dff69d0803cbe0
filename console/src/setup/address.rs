//! The address of this machine, and the ports that a member needs at it.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, ToSocketAddrs as _, UdpSocket};

use codeco_fabric::process::HubAddress;
use codeco_node_agent::guard::likely_addresses;
use codeco_transport::{any_address_like, source_towards};

use super::{ask, can_ask, refused};
use crate::failure::Failure;
use crate::session::Session;

pub(super) const HUB_PORT: u16 = 7300;
const NAME_IT: &str = "name an address of this machine with --address";

/// Reads the address of a hub, whose port may be left out.
pub(super) fn parse_hub(text: &str) -> Result<HubAddress, String> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Ok(HubAddress::Numeric(SocketAddr::new(address, HUB_PORT)));
    }
    text.parse().or_else(|error| format!("{text}:{HUB_PORT}").parse().map_err(|_: String| error))
}

/// Returns the address that the machine's routes suggest, or asks for one.
pub(super) fn of_machine(session: &mut Session<'_>) -> Result<IpAddr, Failure> {
    let found = likely_addresses();
    let listed = match &found[..] {
        [only] => return Ok(*only),
        [] => return Err(refused("this machine has no address besides its loopback", NAME_IT)),
        several => several.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", "),
    };
    if !can_ask() {
        return Err(refused(
            format!("this machine has no default route, and the addresses {listed}"),
            NAME_IT,
        ));
    }
    let answer = ask(&format!("Address at which the others reach this machine ({listed})"), session)?;
    answer.parse().map_err(|_| refused(format!("{answer:?} is no IP address"), NAME_IT))
}

/// Returns the address that stands for all of this machine's, in the family with which it reaches a hub. A node that
/// listens there keeps working when DHCP gives it another address.
pub(super) fn wildcard_for(hub: &HubAddress) -> Result<IpAddr, Failure> {
    let source = |target| source_towards(target).map(any_address_like);
    let found: io::Result<IpAddr> = hub.to_string().to_socket_addrs().and_then(|targets| {
        targets.map(source).reduce(Result::or).unwrap_or_else(|| Err(io::ErrorKind::NotFound.into()))
    });
    found.map_err(|error| {
        refused(format!("this machine finds no way to the hub {hub}: {error}"), "check --hub and the network")
    })
}

/// Fails unless a member could listen at these addresses. One that runs holds its ports itself.
pub(super) fn check_ports(udp: SocketAddr, tcp: &[SocketAddr], is_running: bool) -> Result<(), Failure> {
    let of_udp = ("UDP", udp, UdpSocket::bind(udp).map(drop));
    let of_tcp = tcp.iter().map(|address| ("TCP", *address, TcpListener::bind(address).map(drop)));
    for (protocol, address, bound) in std::iter::once(of_udp).chain(of_tcp) {
        let Err(error) = bound else { continue };
        let remedy = match error.kind() {
            io::ErrorKind::AddrInUse if is_running => continue,
            io::ErrorKind::AddrInUse => {
                "stop the process that has the port, or choose another with --set listen=…, api=… or http=…"
            }
            _ => NAME_IT,
        };
        return Err(refused(format!("cannot listen on {protocol} {address}: {error}"), remedy));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hub_without_a_port_gets_the_usual_one() {
        for (given, meant) in [
            ("192.0.2.1", "192.0.2.1:7300"),
            ("192.0.2.1:9", "192.0.2.1:9"),
            ("2001:db8::1", "[2001:db8::1]:7300"),
            ("hub.example", "hub.example:7300"),
        ] {
            assert_eq!(parse_hub(given).unwrap().to_string(), meant);
        }
        assert!(parse_hub("192.0.2").is_err());
    }

    #[test]
    fn taken_port_is_refused_unless_the_member_runs() {
        let holder = TcpListener::bind("127.0.0.1:0").unwrap();
        let (udp, tcp) = ("127.0.0.1:0".parse().unwrap(), [holder.local_addr().unwrap()]);
        let text = check_ports(udp, &tcp, false).unwrap_err().to_text();
        assert!(text.contains(&format!("TCP {}", tcp[0])) && text.contains("nothing was changed"), "{text}");
        assert_eq!(check_ports(udp, &tcp, true), Ok(()));
    }
}
