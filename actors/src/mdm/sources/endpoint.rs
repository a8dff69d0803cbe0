//! The hosts and ports of brokers and probed sources.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::net::Ipv6Addr;

/// Splits `HOST[:PORT]`, and takes an address out of its brackets. A label of Kubernetes cannot hold a colon, so `_`
/// does too.
pub(super) fn host_and_port(text: &str) -> Option<(&str, Option<u16>)> {
    let text = text.trim();
    let with_port =
        text.rsplit_once([':', '_']).and_then(|(host, port)| Some((host, Some(port.parse().ok()?))));
    let (host, port) = with_port.unwrap_or((text, None));
    if let Some(address) = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        return address.parse::<Ipv6Addr>().is_ok().then_some((address, port));
    }
    let is_name = host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'));
    (is_name && !host.is_empty()).then_some((host, port))
}

/// Returns `true` for the names by which each node means itself.
pub(super) fn is_own_host(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || matches!(host, "127.0.0.1" | "::1")
}
