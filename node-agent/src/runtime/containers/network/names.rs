//! The names that a copy can resolve: its /etc/hosts and its /etc/resolv.conf.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::Path;
use std::sync::Arc;

use codeco_protocol::channels::Outlet;
use codeco_protocol::ids::{Namespace, ReplicaId};
use codeco_protocol::services::{Catalog, dns_aliases};
use codeco_protocol::workload::Workload;
use serde_json::Value;

use super::addresses::{AddressPlan, entrance_of};
use crate::guard::image::host_name;

/// The node's resolver, then the upstream servers behind the stubs of systemd-resolved (systemd-resolved(8)) and of
/// NetworkManager. A stub listens on the node's loopback, which a copy does not reach.
const RESOLVER_FILES: [&str; 3] =
    ["/etc/resolv.conf", "/run/systemd/resolve/resolv.conf", "/run/NetworkManager/no-stub-resolv.conf"];

fn texts(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// The names that one copy resolves without DNS.
#[derive(Debug, Clone)]
pub(super) struct Names {
    replica: ReplicaId,
    namespace: Namespace,
    host_name: String,
    outlets: Vec<Outlet>,
    /// The lines for the pod's `hostAliases`.
    aliases: Vec<String>,
    /// The only part that changes while the copy runs.
    pub(super) catalog: Arc<Catalog>,
}

impl Names {
    pub(super) fn of(workload: &Workload, pod: &Value) -> Self {
        let Workload { replica, spec, .. } = workload;
        let line = |alias: &Value| {
            let names: Vec<_> = texts(&alias["hostnames"]).collect();
            Some(format!("{}\t{}", alias["ip"].as_str()?, names.join(" ")))
        };
        Self {
            replica: replica.clone(),
            namespace: spec.namespace.clone(),
            host_name: host_name(pod, &format!("{}-{}-{}", spec.app, replica.service, replica.index)),
            outlets: spec.channel_ends().outlets,
            aliases: pod["hostAliases"].as_array().into_iter().flatten().filter_map(line).collect(),
            catalog: spec.catalog().into(),
        }
    }

    pub(super) fn plan(&self) -> AddressPlan<'_> {
        AddressPlan::new(&self.replica.service, &self.outlets, &self.catalog)
    }

    /// Returns the text of /etc/hosts for the copy, whose address is `own`.
    pub(super) fn hosts(&self, own: IpAddr) -> String {
        let Self { replica, namespace, host_name, outlets, .. } = self;
        let mut lines =
            vec!["127.0.0.1\tlocalhost".to_owned(), "::1\tlocalhost ip6-localhost ip6-loopback".to_owned()];
        let mut own_names = host_name.clone();
        let receivers: BTreeSet<_> =
            outlets.iter().map(|it| (*entrance_of(outlets, it).ip(), &it.to)).collect();
        for (address, name) in receivers {
            lines.push(format!("{address}\t{name} {name}.channel {}", dns_aliases(name.as_str(), namespace)));
        }
        for (address, host) in self.plan().service_hosts() {
            let names = format!("{host} {}", dns_aliases(&host.to_string(), namespace));
            // A replica may listen at its own name, and `hostname -f` prints the first name of the line.
            if host.replica == Some((replica.service.clone(), replica.index)) {
                own_names = format!("{host}.{namespace}.svc.cluster.local {host_name} {names}");
            } else {
                lines.push(format!("{address}\t{names}"));
            }
        }
        lines.insert(2, format!("{own}\t{own_names}"));
        lines.extend_from_slice(&self.aliases);
        lines.join("\n") + "\n"
    }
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

/// Writes a file that every user of a container can read. A bind mount refers to the inode, so the file is not
/// replaced. Blank lines pad the text, so that no reader sees the tail of the old content.
pub(crate) fn write_in_place(path: &Path, text: &str) -> io::Result<()> {
    let file = File::options().write(true).create(true).truncate(false).open(path)?;
    let mut bytes = text.as_bytes().to_vec();
    bytes.resize(bytes.len().max(usize::try_from(file.metadata()?.len()).unwrap_or(0)), b'\n');
    file.set_permissions(Permissions::from_mode(0o644))?;
    file.write_all_at(&bytes, 0)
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
        let pod = json!({ "hostAliases": [{ "ip": "192.0.2.1", "hostnames": ["a", "b"] }] });
        let manifest = json!({
            "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "CodecoApp", "metadata": { "name": "a", "namespace": "shop" },
            "spec": { "codecoapp-msspec": [{ "serviceName": "web", "podspec": { "containers": [{ "name": "c", "image": "i" }] } }] },
        });
        let app: codeco_protocol::api::CodecoApp = serde_json::from_value(manifest).unwrap();
        let web = app.resolve(1).unwrap().services.remove(0);
        let replica = ReplicaId { app: codeco_protocol::ids::AppUid(1), service: web.name, index: 0 };
        let mut workload = Workload { replica, token: Default::default(), spec: web.workload };
        workload.spec.settings_mut().channel_ends.outlets = outlets.into();
        let text = Names::of(&workload, &pod).hosts([10, 227, 128, 2].into());
        let expected = [
            "10.227.128.2\ta-web-0",
            "127.128.0.1\tdb db.channel db.shop db.shop.svc db.shop.svc.cluster.local db.shop.svc.cluster.local.",
            "127.128.0.2\tapp app.channel app.shop app.shop.svc app.shop.svc.cluster.local app.shop.svc.cluster.local.",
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
