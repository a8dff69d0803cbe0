//! The names that a copy can resolve: its /etc/hosts and its /etc/resolv.conf.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use codeco_protocol::channels::Outlet;
use codeco_protocol::workload::Workload;
use serde_json::Value;

use crate::guard::image::host_name;

/// The node's resolver, then the upstream servers behind the stubs of systemd-resolved (systemd-resolved(8)) and of
/// NetworkManager. A stub listens on the node's loopback, which a copy does not reach.
const RESOLVER_FILES: [&str; 3] =
    ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf", "/run/NetworkManager/no-stub-resolv.conf"];
/// The address of a copy's first receiver, on the copy's own loopback.
const FIRST_RECEIVER: Ipv4Addr = Ipv4Addr::new(127, 128, 0, 1);

/// Returns the address that a copy with these `outlets` dials for one of them. It depends on nothing else, so it holds
/// before any receiver exists, and wherever that moves.
pub(crate) fn entrance_of(outlets: &[Outlet], outlet: &Outlet) -> SocketAddrV4 {
    let position = outlets.iter().position(|other| other.to == outlet.to).unwrap_or_default();
    let address = FIRST_RECEIVER.to_bits() + u32::from(u16::try_from(position).unwrap_or(u16::MAX));
    SocketAddrV4::new(Ipv4Addr::from_bits(address), outlet.port)
}

/// The copy for which a hosts file is written.
struct Host<'a> {
    name: &'a str,
    address: IpAddr,
    namespace: &'a str,
}

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Returns the text of /etc/hosts for a copy at `address`.
pub(super) fn hosts_of(workload: &Workload, pod: &Value, address: IpAddr) -> String {
    let Workload { replica, spec, .. } = workload;
    let name = host_name(pod, &format!("{}-{}-{}", spec.app, replica.service, replica.index));
    let host = Host { name: &name, address, namespace: spec.namespace.as_str() };
    hosts(&host, &spec.channel_ends().outlets, pod)
}

/// A receiver has the names of its Service on Kubernetes.
fn hosts(host: &Host<'_>, outlets: &[Outlet], pod: &Value) -> String {
    let mut lines = vec![
        "127.0.0.1\tlocalhost".to_owned(),
        "::1\tlocalhost ip6-localhost ip6-loopback".to_owned(),
        format!("{}\t{}", host.address, host.name),
    ];
    let receivers: BTreeSet<_> = outlets.iter().map(|it| (*entrance_of(outlets, it).ip(), &it.to)).collect();
    for (address, name) in receivers {
        let long = format!("{name}.{}", host.namespace);
        lines.push(format!("{address}\t{name} {name}.channel {long} {long}.svc {long}.svc.cluster.local"));
    }
    for alias in pod["hostAliases"].as_array().into_iter().flatten() {
        let names: Vec<_> = texts(&alias["hostnames"]).collect();
        lines.extend(alias["ip"].as_str().map(|address| format!("{address}\t{}", names.join(" "))));
    }
    lines.join("\n") + "\n"
}

/// The settings of resolv.conf(5) that a copy gets.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Resolver {
    pub(super) servers: Vec<String>,
    searches: Vec<String>,
    options: Vec<String>,
}

impl Resolver {
    /// Returns the first of the node's resolvers that has a server which a copy can reach.
    pub(super) fn of_node() -> Self {
        Self::first_usable(RESOLVER_FILES.iter().filter_map(|file| fs::read_to_string(file).ok()))
    }

    fn first_usable(texts: impl Iterator<Item = String>) -> Self {
        texts.map(|text| Self::read(&text)).find(|resolver| !resolver.servers.is_empty()).unwrap_or_default()
    }

    fn read(text: &str) -> Self {
        let is_reachable = |server: &String| {
            server
                .parse::<Ipv4Addr>()
                .is_ok_and(|address| !address.is_loopback() && !address.is_unspecified())
        };
        let mut resolver = Self::default();
        for line in text.lines() {
            let mut words = line.split_ascii_whitespace().map(str::to_owned);
            match words.next().as_deref() {
                Some("nameserver") => resolver.servers.extend(words.next().filter(is_reachable)),
                Some("search" | "domain") => resolver.searches = words.collect(),
                Some("options") => resolver.options.extend(words),
                _ => {}
            }
        }
        resolver
    }

    /// Returns the text of /etc/resolv.conf, with the pod's `dnsPolicy` and `dnsConfig` (core/v1 `PodSpec`).
    pub(super) fn text_for(self, pod: &Value) -> String {
        let mut all = if pod["dnsPolicy"] == "None" { Self::default() } else { self };
        let own = &pod["dnsConfig"];
        all.servers.extend(texts(&own["nameservers"]).map(str::to_owned));
        all.searches.extend(texts(&own["searches"]).map(str::to_owned));
        for option in own["options"].as_array().into_iter().flatten() {
            let name = option["name"].as_str().unwrap_or_default();
            all.options
                .push(option["value"].as_str().map_or(name.to_owned(), |value| format!("{name}:{value}")));
        }
        let mut lines: Vec<_> = all.servers.iter().map(|server| format!("nameserver {server}\n")).collect();
        for (keyword, words) in [("search", all.searches), ("options", all.options)] {
            if !words.is_empty() {
                lines.push(format!("{keyword} {}\n", words.join(" ")));
            }
        }
        lines.concat()
    }
}

/// Writes a file that every user of a container can read.
pub(super) fn write(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text)?;
    fs::set_permissions(path, Permissions::from_mode(0o644))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn receiver_has_one_address_for_all_its_ports() {
        let outlet = |to: &str, port| Outlet {
            name: String::new(),
            app: None,
            to: to.parse().unwrap(),
            port,
            rate: None,
        };
        let outlets = [outlet("db", 5432), outlet("app", 80), outlet("db", 9187)];
        let entrances = outlets.each_ref().map(|it| entrance_of(&outlets, it).to_string());
        assert_eq!(entrances, ["127.128.0.1:5432", "127.128.0.2:80", "127.128.0.1:9187"]);
        let host = Host { name: "web-0", address: [10, 227, 128, 2].into(), namespace: "shop" };
        let pod = json!({ "hostAliases": [{ "ip": "192.0.2.1", "hostnames": ["a", "b"] }] });
        let text = hosts(&host, &outlets, &pod);
        let expected = [
            "10.227.128.2\tweb-0",
            "127.128.0.1\tdb db.channel db.shop db.shop.svc db.shop.svc.cluster.local",
            "127.128.0.2\tapp app.channel app.shop app.shop.svc app.shop.svc.cluster.local",
            "192.0.2.1\ta b",
        ];
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn stub_on_loopback_gives_way_to_the_servers_behind_it() {
        let files = [
            "nameserver 127.0.0.53\noptions edns0\n",
            "# x\nnameserver fe80::1\nnameserver 192.0.2.53\nsearch lan\n",
        ];
        let node = || Resolver::first_usable(files.into_iter().map(str::to_owned));
        assert_eq!(node().text_for(&json!({})), "nameserver 192.0.2.53\nsearch lan\n");
        let own = json!({ "nameservers": ["192.0.2.9"], "options": [{ "name": "ndots", "value": "2" }] });
        let text = node().text_for(&json!({ "dnsPolicy": "None", "dnsConfig": own }));
        assert_eq!(text, "nameserver 192.0.2.9\noptions ndots:2\n");
    }
}
