//! The check of `doctor` for the networks of copies.

use std::sync::Arc;

use codeco_fabric::process::Member;
use codeco_protocol::api::{CheckView, Verdict};

use super::Network;
use super::names::Resolver;

impl Network {
    pub(crate) fn offer_check(self: &Arc<Self>, member: &Member) {
        let network = Arc::clone(self);
        codeco_actors::acm::doctor::set_network_check(member, move || {
            let network = Arc::clone(&network);
            Box::pin(async move { network.check().await })
        });
    }

    /// Describes the CNI plugins that are not installed.
    pub(crate) fn missing_plugins(&self) -> Option<String> {
        self.plugins.folder().err()
    }

    /// Returns the first thing that is missing, or else what the node has.
    pub(crate) async fn check(&self) -> CheckView {
        let did = "looked for the CNI plugins, the rules of iptables, a free subnet and a DNS server";
        let check = |verdict, found: String| CheckView::new("container network", verdict, did, found);
        let plugins = match self.plugins.folder() {
            Ok(folder) => folder.display().to_string(),
            Err(why) => {
                return check(Verdict::Failed, why).with_fix(
                    "install containernetworking-plugins, or name their folder with --cni-plugins",
                );
            }
        };
        if let Err(why) = self.check_subnet() {
            return check(Verdict::Failed, why).with_fix("choose another one with --container-subnet");
        }
        let count = self.attached.lock().len();
        match self.firewall.is_complete().await {
            Err(why) => {
                return check(Verdict::Failed, why).with_fix("install iptables, and run the agent as root");
            }
            Ok(false) if count > 0 => {
                return check(
                    Verdict::Failed,
                    "another program has removed the agent's rules of iptables".to_owned(),
                )
                .with_fix("restart the agent, which stops no container");
            }
            Ok(_) => {}
        }
        if Resolver::of_node().servers.is_empty() {
            let found = "containers resolve only their channels' names: the node has no DNS server of IPv4 outside its loopback";
            return check(Verdict::Warning, found.to_owned())
                .with_fix("name one in /etc/resolv.conf, or in the dnsConfig of the services that need it");
        }
        check(Verdict::Ok, format!("plugins in {plugins}; addresses in use in {}: {count}", self.subnet))
    }
}
