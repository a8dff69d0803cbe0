//! The check of `doctor` for the networks of copies.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::process::Member;
use codeco_fabric::supervision::spawn_bounded;
use codeco_protocol::api::{CheckView, Verdict};

use super::firewall::GROUP;
use super::names::Resolver;
use super::trial::{self, Forwarding};
use super::{Network, Subnet};

const CHECK_TIME_MAX: Duration = Duration::from_secs(120);

impl Network {
    pub(crate) fn offer_check(self: &Arc<Self>, member: &Member) {
        let network = Arc::clone(self);
        codeco_actors::acm::doctor::set_network_check(member, move || {
            let network = Arc::clone(&network);
            // A task of its own removes the trial's networks even if the caller gives up.
            let (done, result) = tokio::sync::oneshot::channel();
            spawn_bounded(CHECK_TIME_MAX, async move { drop(done.send(network.check().await)) });
            Box::pin(async {
                result.await.unwrap_or_else(|_| check(Verdict::Warning, "it has timed out".to_owned()))
            })
        });
    }

    /// Describes the CNI plugins that are not installed.
    pub(crate) fn missing_plugins(&self) -> Option<String> {
        self.plugins.folder().err()
    }

    /// Checks the plugins and the subnet, without changing the machine. Returns the plugins' folder.
    pub(crate) fn check_settings(&self) -> Result<&Path, Box<CheckView>> {
        let plugins = self.plugins.folder().map_err(|why| {
            failed(why, "install containernetworking-plugins, or name their folder with --cni-plugins")
        })?;
        self.check_subnet().map_err(|why| failed(why, "choose another one with --container-subnet"))?;
        Ok(plugins)
    }

    /// Returns the first thing that does not work, or else what the node has.
    pub(crate) async fn check(&self) -> CheckView {
        let plugins = match self.check_settings() {
            Ok(folder) => folder.display(),
            Err(check) => return *check,
        };
        self.firewall.distrust().await;
        if let Err(error) = self.ensure_rules().await {
            return failed(error.to_string(), &error.remedy());
        }
        match trial::forwarding(&self.plugins, self.subnet).await {
            Ok(Forwarding::Open) => {}
            Ok(Forwarding::Closed) => {
                let found =
                    "the node's firewall forwards no packets of containers, so they reach no other machine";
                return failed(found.to_owned(), &remedy_for_forwarding(self.subnet));
            }
            Err(why) => return failed(why, "run the agent as root, on a kernel with the module veth"),
        }
        if Resolver::of_node().servers.is_empty() {
            let found = "containers resolve only their channels' names: the node has no DNS server of IPv4 outside its loopback";
            return check(Verdict::Warning, found.to_owned())
                .with_fix("name one in /etc/resolv.conf, or in the dnsConfig of the services that need it");
        }
        let count = self.attached.lock().len();
        check(Verdict::Ok, format!("plugins in {plugins}; addresses in use in {}: {count}", self.subnet))
    }
}

fn check(verdict: Verdict, found: String) -> CheckView {
    let did =
        "made a trial network, sent a packet through the node's forwarding, and looked for a DNS server";
    CheckView::new("container network", verdict, did, found)
}

fn failed(found: String, remedy: &str) -> CheckView {
    check(Verdict::Failed, found).with_fix(remedy)
}

/// The agent does not open the firewall itself, because its owner may have closed it on purpose.
fn remedy_for_forwarding(subnet: Subnet) -> String {
    if Path::new("/run/firewalld").exists() {
        return format!(
            "run `firewall-cmd --permanent --zone=trusted --add-source={subnet}` and `firewall-cmd --reload`"
        );
    }
    format!(
        "accept packets from and to {subnet} ahead of the rule that rejects forwarding: with iptables, \
         `iptables -I FORWARD -s {subnet} -m devgroup ! --dst-group {GROUP} -j ACCEPT` and \
         `iptables -I FORWARD -d {subnet} -m conntrack --ctstate RELATED,ESTABLISHED,DNAT -j ACCEPT`"
    )
}
