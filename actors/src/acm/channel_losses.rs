//! The checks of `codeco doctor` for channels that keep refusing or dropping traffic.

use codeco_protocol::api::{ChannelLossView, CheckView, LossReason, TrafficView, Verdict, rfc3339};

/// Maximum number of such checks of one node.
const CHECKS_MAX: usize = 8;
/// The beginning of their names.
pub(super) const CHECK_PREFIX: &str = "channel ";

/// Returns a warning for each lasting loss. Those to residency have a check of their own.
pub(super) fn checks(channels: &[TrafficView]) -> Vec<CheckView> {
    let losses = channels.iter().flat_map(|channel| channel.losses.iter().map(move |loss| (channel, loss)));
    let losses = losses.filter(|(_, loss)| loss.reason != LossReason::Forbidden);
    let mut checks: Vec<_> = losses.filter_map(|(channel, loss)| check(channel, loss)).collect();
    let unnamed = checks.len().saturating_sub(CHECKS_MAX);
    checks.truncate(CHECKS_MAX);
    if let Some(last) = checks.last_mut().filter(|_| unnamed > 0) {
        last.found = format!("{}; `codeco get channels -A -o wide` shows {unnamed} more", last.found);
    }
    checks
}

fn check(channel: &TrafficView, loss: &ChannelLossView) -> Option<CheckView> {
    let name = format!("{CHECK_PREFIX}{}/{}/{}", channel.namespace, channel.app, channel.name);
    let found = format!(
        "traffic has been lost since {}: {} ({})",
        rfc3339(loss.lasting_since?),
        loss.detail,
        loss.reason.label()
    );
    let check = CheckView::new(name, Verdict::Warning, "looked at what it has refused or dropped", found);
    Some(check.with_fix(remedy(loss.reason)))
}

fn remedy(reason: LossReason) -> &'static str {
    match reason {
        LossReason::NoEntrance => {
            "stop the program that listens on that port, or choose another port in the manifest"
        }
        LossReason::Stranger => "give the caller a channel of its own, or stop it",
        LossReason::Unchecked => {
            "run the agent as root on Linux 5.13 with nftables and cgroup v2, or have the sender keep its socket open"
        }
        LossReason::TooManyFlows | LossReason::Displaced => {
            "raise the agents' limit of open files, or spread the senders over more nodes"
        }
        LossReason::NoReceiver => "ask `codeco explain` why the receiver has no ready copy",
        LossReason::Unreachable | LossReason::Broken => "check the receiver's node, and `codeco get links`",
        LossReason::Refused => "check that the receiver listens on the channel's port, and declares it",
        LossReason::SocketClosed => {
            "check that the receiver keeps running, and that the sender waits for its answers"
        }
        LossReason::SocketFull => "make the receiver read faster, or enlarge its socket's buffer",
        LossReason::Overload => "send less, reserve more bandwidth, or raise net.core.rmem_max for bursts",
        LossReason::TooLong => "send datagrams of at most 65,507 bytes",
        LossReason::Forbidden | LossReason::Other => "see `codeco get channels -o wide`",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_lasting_loss_is_a_warning() {
        let loss = |reason: &str, since: Option<u64>| {
            json!({
                "reason": reason, "connections": 0, "datagrams": 9, "detail": "why", "at": 0, "lastingSince": since,
            })
        };
        let channel = json!({
            "namespace": "plant", "app": "line", "name": "data", "from": "a", "node": "eu/n", "to": "line/b:80",
            "status": "Up", "receivers": [], "connections": 0, "failed": 0, "sent": 0, "received": 0,
            "losses": [loss("Stranger", None), loss("Forbidden", Some(0)), loss("SocketFull", Some(0))],
        });
        let channel: TrafficView = serde_json::from_value(channel).unwrap();
        let [check] = &checks(std::slice::from_ref(&channel))[..] else { panic!("one check") };
        assert_eq!((check.check.as_str(), check.verdict), ("channel plant/line/data", Verdict::Warning));
        assert_eq!(check.found, "traffic has been lost since 1970-01-01T00:00:00.000Z: why (socket_full)");
        let many = checks(&vec![channel; CHECKS_MAX + 2]);
        assert!(many[CHECKS_MAX - 1].found.ends_with("shows 2 more"));
    }
}
