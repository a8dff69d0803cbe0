//! A summary for `codeco explain` and `codeco doctor` of the peers reached through relays, and of those
//! unreachable for lack of a relay.

use std::collections::BTreeSet;

use codeco_protocol::api::{CheckView, TrafficStatus, TrafficView, Verdict};
use codeco_protocol::ids::ClusterName;

use super::Member;

/// Maximum number of names in one message.
const NAMES_MAX: usize = 8;

/// A snapshot of a member's use of relays.
#[derive(Debug, Clone, Default)]
pub struct RelayStatus {
    own_cluster: Option<ClusterName>,
    // True if members of other clusters cannot dial this one.
    dial_out_only: bool,
    /// Connected members that relay for this member.
    relays: Vec<String>,
    /// Members connected through a relay, each with its relay.
    relayed: Vec<(String, String)>,
    /// Other clusters of which a member is connected.
    connected_clusters: BTreeSet<ClusterName>,
}

impl RelayStatus {
    /// Takes a snapshot of `member`'s connections.
    #[must_use]
    pub fn of(member: &Member) -> Self {
        let shared_state = &member.shared_state;
        let own_cluster = shared_state.own.cluster().cloned();
        let mut status = Self { own_cluster, dial_out_only: member.dial_out_only, ..Self::default() };
        status.relays = shared_state.relays().into_iter().map(|relay| shared_state.name_of(relay)).collect();
        for (id, linked) in shared_state.links().iter() {
            if let Some(relay) = shared_state.via(&linked.connection) {
                status.relayed.push((shared_state.name_of(*id), shared_state.name_of(relay)));
            }
            let cluster = linked.connection.identity().cluster();
            status
                .connected_clusters
                .extend(cluster.filter(|cluster| Some(*cluster) != status.own_cluster.as_ref()).cloned());
        }
        status
    }

    /// Returns the relays outside this member's cluster. Its own leader reaches no more clusters than it does.
    fn outside_relays(&self) -> Vec<&String> {
        let Some(own_cluster) = &self.own_cluster else { return Vec::new() };
        let own_prefix = format!("{own_cluster}/");
        self.relays.iter().filter(|relay| !relay.starts_with(&own_prefix)).collect()
    }

    /// Returns a warning if any of these channels reaches all its backends through this member's only relay.
    #[must_use]
    pub fn check_channel_paths(&self, channels: &[TrafficView]) -> Option<CheckView> {
        let [relay] = self.outside_relays()[..] else { return None };
        let depends_on_relay = |channel: &&TrafficView| {
            let mut usable =
                channel.receivers.iter().filter(|it| it.status != TrafficStatus::Down).peekable();
            usable.peek().is_some() && usable.all(|receiver| receiver.via.as_ref() == Some(relay))
        };
        let name = |channel: &TrafficView| format!("{}/{}/{}", channel.namespace, channel.app, channel.name);
        let names: BTreeSet<String> = channels.iter().filter(depends_on_relay).map(name).collect();
        if names.is_empty() {
            return None;
        }
        let method = "looked at the paths of the channels that begin on this node";
        let found = format!("{relay} is the only path of {}; calls fail while it is down", listed(&names));
        Some(CheckView::new("channel paths", Verdict::Warning, method, found).with_fix(
            "if the clusters' nodes can reach each other, allow UDP 7400 between them and set hostPort=7400 in the \
             agents' chart (`codeco join --host-port 7400`, or an agent's --advertise); otherwise add a second hub",
        ))
    }

    /// Returns a warning if the member can only dial out and has no relay to other clusters.
    #[must_use]
    pub fn isolation_warning(&self) -> Option<String> {
        let own_cluster = self.own_cluster.as_ref()?;
        if !self.dial_out_only || !self.outside_relays().is_empty() {
            return None;
        }
        let reached = if self.connected_clusters.is_empty() {
            format!("its own cluster {own_cluster}")
        } else {
            format!(
                "its own cluster {own_cluster}, and of the others those it has dialled itself: {}",
                listed(&self.connected_clusters)
            )
        };
        Some(format!(
            "this member can only dial out and is connected to no hub or other relay: it reaches just {reached}; clusters \
             that can only dial out too are not considered. Start a hub and name it with --hub, or name a relay with \
             --relay"
        ))
    }

    /// Returns the status as a health check; `None` if no connection is relayed and none needs to be.
    #[must_use]
    pub fn check(&self) -> Option<CheckView> {
        if !self.dial_out_only && self.relayed.is_empty() {
            return None;
        }
        let method = "looked at which connections go through relays";
        if let Some(warning) = self.isolation_warning() {
            let check = CheckView::new("relays", Verdict::Warning, method, warning);
            return Some(check.with_fix("start a hub and name it with --hub, or name a relay with --relay"));
        }
        let found = if self.relayed.is_empty() {
            format!("none does; {} would relay", listed(&self.relays))
        } else {
            let via = self.relayed.iter().map(|(peer, relay)| format!("{peer} via {relay}"));
            listed(&via.collect::<Vec<_>>())
        };
        Some(CheckView::new("relays", Verdict::Ok, method, found))
    }
}

/// Joins names for a message, at most `NAMES_MAX` of them.
fn listed<'a, T: std::fmt::Display + 'a>(names: impl IntoIterator<Item = &'a T>) -> String {
    let names: Vec<String> = names.into_iter().map(ToString::to_string).collect();
    match names.len() {
        0 => "nobody".into(),
        count if count > NAMES_MAX => {
            format!("{} and {} more", names[..NAMES_MAX].join(", "), count - NAMES_MAX)
        }
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(name: &str) -> ClusterName {
        ClusterName::new(name).unwrap()
    }

    #[test]
    fn dial_out_only_member_without_a_relay_gets_an_isolation_warning() {
        let mut status =
            RelayStatus { own_cluster: Some(cluster("west")), dial_out_only: true, ..RelayStatus::default() };
        let warning = status.isolation_warning().unwrap();
        assert!(
            warning.contains("reaches just its own cluster west;") && warning.contains("--relay"),
            "{warning}"
        );
        assert_eq!(status.check().unwrap().verdict, Verdict::Warning);
        status.relays = vec!["west/lead".into()];
        assert!(status.isolation_warning().is_some(), "its leader relays within the cluster alone");
        status.connected_clusters.insert(cluster("east"));
        assert!(status.isolation_warning().unwrap().contains("dialled itself: east"));
        status.relays.push("hub-1".into());
        assert_eq!(status.isolation_warning(), None);
        status.relays.clear();
        status.dial_out_only = false;
        assert_eq!(status.isolation_warning(), None, "others may dial it");
    }

    #[test]
    fn channel_gets_a_warning_unless_it_has_a_direct_backend_or_a_second_relay() {
        let warns = |relays: &[&str], receivers: &[(&str, Option<&str>)]| {
            let receiver =
                |(status, via): &(_, _)| serde_json::json!({"node": "east/n", "status": status, "via": via});
            let channel = serde_json::json!({
                "namespace": "shop", "app": "web", "name": "db", "from": "a", "node": "west/n", "to": "web/db:80",
                "status": "Up", "connections": 0, "failed": 0, "sent": 0, "received": 0,
                "receivers": receivers.iter().map(receiver).collect::<Vec<_>>(),
            });
            let relays = relays.iter().map(ToString::to_string).collect();
            let status = RelayStatus { own_cluster: Some(cluster("west")), relays, ..RelayStatus::default() };
            status.check_channel_paths(&[serde_json::from_value(channel).unwrap()]).is_some()
        };
        let relayed = ("Up", Some("hub"));
        assert!(warns(&["hub", "west/leader"], &[relayed, ("Down", None)]));
        assert!(!warns(&["hub"], &[relayed, ("Up", None)]));
        assert!(!warns(&["hub", "hub-2"], &[relayed]));
        assert!(!warns(&["hub"], &[]));
    }

    #[test]
    fn relay_check_lists_relayed_members_or_is_omitted() {
        let mut status = RelayStatus { own_cluster: Some(cluster("west")), ..RelayStatus::default() };
        assert_eq!(status.check(), None);
        status.relays = vec!["hub-1".into()];
        status.relayed = (0..9).map(|n| (format!("east/n{n}"), "hub-1".into())).collect();
        let check = status.check().unwrap();
        assert_eq!(check.verdict, Verdict::Ok);
        assert!(check.found.starts_with("east/n0 via hub-1, ") && check.found.ends_with(" and 1 more"));
        status.relayed.clear();
        status.dial_out_only = true;
        assert_eq!(status.check().unwrap().found, "none does; hub-1 would relay");
    }
}
