//! A member's health checks for `codeco doctor`. Each check reports its method, its result and a remedy.

use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use codeco_fabric::clock::wall_now;
use codeco_fabric::mailbox::{ActorReport, ActorState};
use codeco_fabric::process::{Conditions, Member, RelayStatus};
use codeco_protocol::api::{CheckUp, CheckView, LinkStatus, TrafficView, Verdict};
use codeco_protocol::units::{Bytes, Micros, WallTime};
use codeco_transport::{ReachError, probe_udp};
use futures::future::{BoxFuture, OptionFuture, join_all};

use crate::netma::NetworkMonitor;

/// Timeout for a UDP reply. Together with the other checks it stays below the caller's timeout.
const UDP_TIMEOUT: Duration = Duration::from_millis(900);
/// Number of disk syncs to measure.
const SYNCS: usize = 8;
/// Time limit for measuring all [`SYNCS`].
const SYNCS_WITHIN: Duration = Duration::from_millis(900);
/// Bytes of one measured write: more than most records of a journal.
const SYNC_LEN: usize = 1_024;
/// A slower sync causes a warning.
const SYNC_SLOW: Duration = Duration::from_millis(20);
/// A slower sync fails the check: it delays journalled replies so much that leases expire.
const SYNC_FAILED: Duration = Duration::from_millis(250);
/// Smallest path MTU that QUIC needs, in bytes (RFC 9000 §14).
const MTU_MIN: u16 = 1_200;
/// Free disk space in bytes: below `.0` the check warns, and below `.1` it fails.
const DISK_LOW: (u64, u64) = (1 << 30, 64 << 20);
/// Remaining lifetime below which a certificate should already have been renewed.
pub(super) const CERTIFICATE_LOW_MS: u64 = 4 * 3_600_000;
/// Maximum number of forbidden channels that a check names.
const CHANNELS_NAMED_MAX: usize = 8;

/// Runs a check of a member's API server.
type ApiServerCheckFn = dyn Fn() -> BoxFuture<'static, CheckView> + Send + Sync;

#[derive(Default)]
struct ApiServerCheck(OnceLock<Box<ApiServerCheckFn>>);

/// Gives a member that uses Kubernetes its check of the API server. Only the first call counts.
pub fn set_api_server_check(
    member: &Member,
    check: impl Fn() -> BoxFuture<'static, CheckView> + Send + Sync + 'static,
) {
    let _ = member.components.get::<ApiServerCheck>().0.set(Box::new(check));
}

type PermissionChecksFn = dyn Fn() -> BoxFuture<'static, Vec<CheckView>> + Send + Sync;

#[derive(Default)]
struct PermissionChecks(OnceLock<Box<PermissionChecksFn>>);

/// Gives a member that uses Kubernetes its checks of what an administrator should tighten. Only the first call counts.
pub fn set_permission_checks(
    member: &Member,
    checks: impl Fn() -> BoxFuture<'static, Vec<CheckView>> + Send + Sync + 'static,
) {
    let _ = member.components.get::<PermissionChecks>().0.set(Box::new(checks));
}

#[derive(Default)]
struct NetworkCheck(OnceLock<Box<dyn Fn() -> BoxFuture<'static, CheckView> + Send + Sync>>);

/// Gives an agent that runs containers the check of their networks. Only the first call counts.
pub fn set_network_check(
    member: &Member,
    check: impl Fn() -> BoxFuture<'static, CheckView> + Send + Sync + 'static,
) {
    let _ = member.components.get::<NetworkCheck>().0.set(Box::new(check));
}

#[derive(Default)]
struct ContainerdCheck(OnceLock<Box<ApiServerCheckFn>>);

/// Gives an agent that pulls images its check of containerd. Only the first call counts.
pub fn set_containerd_check(
    member: &Member,
    check: impl Fn() -> BoxFuture<'static, CheckView> + Send + Sync + 'static,
) {
    let _ = member.components.get::<ContainerdCheck>().0.set(Box::new(check));
}

type SignInCheckFn = dyn Fn() -> BoxFuture<'static, Option<CheckView>> + Send + Sync;

#[derive(Default)]
struct SignInCheck(OnceLock<Box<SignInCheckFn>>);

/// Gives a hub its check of the identity provider, if the rules name one. Only the first call counts.
pub fn set_sign_in_check(
    member: &Member,
    check: impl Fn() -> BoxFuture<'static, Option<CheckView>> + Send + Sync + 'static,
) {
    let _ = member.components.get::<SignInCheck>().0.set(Box::new(check));
}

/// Runs all checks of this process.
pub async fn check_up(member: &Arc<Member>) -> CheckUp {
    let hubs = member.hubs.get().cloned().unwrap_or_default();
    let udp = join_all(hubs.addresses().into_iter().map(|hub| check_hub(member, hub)));
    let state = member.state.clone();
    let disk = tokio::task::spawn_blocking(move || vec![journal_sync(&state), disk_free(&state)]);
    let api_server =
        OptionFuture::from(member.components.get::<ApiServerCheck>().0.get().map(|check| check()));
    let sign_in = OptionFuture::from(member.components.get::<SignInCheck>().0.get().map(|check| check()));
    let containerd =
        OptionFuture::from(member.components.get::<ContainerdCheck>().0.get().map(|check| check()));
    let permissions =
        OptionFuture::from(member.components.get::<PermissionChecks>().0.get().map(|checks| checks()));
    let (udp, own_port, disk, api_server, sign_in, containerd, permissions) =
        tokio::join!(udp, check_own_port(member), disk, api_server, sign_in, containerd, permissions);
    let mut checks = udp;
    checks.extend(api_server);
    checks.extend(permissions.unwrap_or_default());
    checks.extend(containerd);
    checks.extend(sign_in.flatten());
    checks.extend(hubs.unresolved().into_iter().map(|(name, why)| {
        let mut check = CheckView::new(format!("hub {name}"), Verdict::Failed, "looked up its name", why);
        check.next = Some("check the name, and the DNS servers of this node".to_owned());
        check
    }));
    let network = member.components.get::<NetworkCheck>().0.get().map(|check| check());
    checks.extend(OptionFuture::from(network).await);
    checks.extend(super::offline_failover::check(member).await);
    checks.extend(check_actors(member));
    checks.extend(Conditions::checks(member));
    checks.extend(own_port);
    checks.extend(check_links(member));
    let relays = RelayStatus::of(member);
    checks.extend(relays.check());
    checks.extend(member.components.get::<GuardCheck>().0.get().map(|check| check()));
    checks.extend(crate::mdm::sources::checks(member));
    checks.extend(member.components.get::<CarbonCheck>().0.get().and_then(|check| check()));
    checks.extend(check_classes(member));
    checks.extend(crate::pdlc::scaling::Scalers::of(member).check());
    checks.extend(codeco_fabric::monitoring::RemoteWrite::check_of(member));
    checks.extend(member.components.get::<super::history::HistoryCheck>().latest());
    checks.extend(member.components.get::<AddonChecks>().0.get().into_iter().flat_map(|checks| checks()));
    let channels = member.components.get::<OwnChannels>().0.get().map_or_default(|list| list());
    checks.extend(check_channels(&channels));
    checks.extend(relays.check_channel_paths(&channels));
    checks.extend(super::channel_losses::checks(&channels));
    checks.push(check_certificate(member.fact().certificate_expires, wall_now()));
    // The task is cancelled only when the process is ending.
    checks.extend(disk.unwrap_or_default());
    CheckUp { now: wall_now(), checks }
}

#[derive(Default)]
struct GuardCheck(std::sync::OnceLock<Box<dyn Fn() -> CheckView + Send + Sync>>);

/// Gives an agent whose guard runs apart from it the check of that guard. Only the first call counts.
pub fn set_guard_check(member: &Member, check: impl Fn() -> CheckView + Send + Sync + 'static) {
    let _ = member.components.get::<GuardCheck>().0.set(Box::new(check));
}

#[derive(Default)]
struct AddonChecks(OnceLock<Box<dyn Fn() -> Vec<CheckView> + Send + Sync>>);

/// Gives a hub its checks as an add-on of Open Cluster Management. Only the first call counts.
pub fn set_addon_checks(member: &Member, checks: impl Fn() -> Vec<CheckView> + Send + Sync + 'static) {
    let _ = member.components.get::<AddonChecks>().0.set(Box::new(checks));
}

#[derive(Default)]
struct CarbonCheck(OnceLock<Box<dyn Fn() -> Option<CheckView> + Send + Sync>>);

/// Gives an agent the check of its source of carbon intensities. Only the first call counts.
pub fn set_carbon_check(member: &Member, check: impl Fn() -> Option<CheckView> + Send + Sync + 'static) {
    let _ = member.components.get::<CarbonCheck>().0.set(Box::new(check));
}

#[derive(Default)]
struct RefusedClasses(OnceLock<String>);

/// Notes why a hub has applied no class of its file, which it reads only at its start.
pub fn note_refused_classes(member: &Member, why: String) {
    let _ = member.components.get::<RefusedClasses>().0.set(why);
}

/// Returns the reason given to [`note_refused_classes`].
pub(super) fn refused_classes(member: &Member) -> Option<String> {
    member.components.get::<RefusedClasses>().0.get().cloned()
}

fn check_classes(member: &Member) -> Option<CheckView> {
    let check =
        CheckView::new("source classes", Verdict::Warning, "read their file", refused_classes(member)?);
    Some(check.with_fix("correct the file, or the chart's value sourceClasses, and restart the hub"))
}

#[derive(Default)]
struct OwnChannels(OnceLock<Box<dyn Fn() -> Vec<TrafficView> + Send + Sync>>);

/// Gives an agent the list of the channels that begin on its node. Only the first call counts.
pub fn set_channels(member: &Member, list: impl Fn() -> Vec<TrafficView> + Send + Sync + 'static) {
    let _ = member.components.get::<OwnChannels>().0.set(Box::new(list));
}

/// Returns a warning if residency forbids any of these channels.
fn check_channels(channels: &[TrafficView]) -> Option<CheckView> {
    let reasons = channels.iter().filter_map(|it| {
        Some(format!(
            "{} of app {}/{} is forbidden: {}",
            it.name,
            it.namespace,
            it.app,
            it.forbidden.as_ref()?
        ))
    });
    let reasons: BTreeSet<String> = reasons.collect();
    let unnamed = reasons.len().saturating_sub(CHANNELS_NAMED_MAX);
    let mut found: Vec<String> = reasons.into_iter().take(CHANNELS_NAMED_MAX).collect();
    found.extend((unnamed > 0).then(|| format!("and {unnamed} more")));
    let method = "looked at the channels that begin on this node";
    (!found.is_empty()).then(|| {
        CheckView::new("channels", Verdict::Warning, method, found.join("; ")).with_fix(
            "apply the apps at both ends again; or have an admin take the change of the class back, or release the \
             channel",
        )
    })
}

/// Returns a failed check for each actor that its supervisor has given up.
fn check_actors(member: &Member) -> Vec<CheckView> {
    let given_up = member.actors.list().into_iter().filter(|actor| actor.state == ActorState::GivenUp);
    let check = |actor: ActorReport| {
        let cause = actor.last_error.unwrap_or_default();
        let mut check =
            CheckView::new(format!("actor {}", actor.name), Verdict::Failed, "restarted it", cause);
        check.next = Some("fix the cause; the actor is retried every half minute".to_owned());
        check
    };
    given_up.map(check).collect()
}

/// Checks that a hub is reachable: by the existing connection, or else with a UDP probe.
async fn check_hub(member: &Member, hub: SocketAddr) -> CheckView {
    let links = member.shared_state.links();
    let linked = links
        .values()
        .find(|linked| linked.connection.identity().is_hub() && linked.connection.remote_addr() == hub);
    if let Some(linked) = linked {
        let is_silent = NetworkMonitor::of(member).is_silent(linked.connection.identity().id);
        if !is_silent {
            let found = format!("connected, round trip {}", Micros::from(linked.connection.rtt()));
            return CheckView::new(
                format!("hub {hub}"),
                Verdict::Ok,
                "looked at the connection to it",
                found,
            );
        }
    }
    // No working connection: even a successful UDP probe is worth only a warning.
    downgrade_to_warning(
        udp(&format!("hub {hub}"), hub, UDP_TIMEOUT).await,
        "UDP works, but there is no connection: the log and `codeco get events` say whose certificate was refused",
    )
}

/// Turns a passed check into a warning: a working UDP path does not help if there is still no connection.
fn downgrade_to_warning(mut check: CheckView, next: &str) -> CheckView {
    if check.verdict == Verdict::Ok {
        check.verdict = Verdict::Warning;
        check.next = Some(next.to_owned());
    }
    check
}

/// Checks that UDP packets reach `address` and that replies come back.
pub async fn udp(check: &str, address: SocketAddr, within: Duration) -> CheckView {
    let method = format!("sent UDP datagrams of 1200 bytes to {address} that any QUIC server answers");
    match probe_udp(address, within).await {
        Ok(round_trip) => {
            CheckView::new(check, Verdict::Ok, method, format!("answered after {}", Micros::from(round_trip)))
        }
        Err(error) => {
            let next = match error {
                ReachError::Closed => {
                    format!("start the hub or agent at {address}, or correct the address")
                }
                ReachError::Unanswered { .. } => format!(
                    "check that its machine is on, and allow UDP to {address} and its answers back in every firewall between; TCP alone is not enough"
                ),
                ReachError::Local(_) => "check this machine's network interfaces and routes".to_owned(),
            };
            CheckView::new(check, Verdict::Failed, method, error.to_string()).with_fix(next)
        }
    }
}

/// Checks that this member's own UDP port answers, over loopback if it listens on all addresses.
async fn check_own_port(member: &Member) -> Option<CheckView> {
    let listen_address = member.shared_state.address()?;
    let target = match listen_address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => {
            SocketAddr::from((Ipv4Addr::LOCALHOST, listen_address.port()))
        }
        IpAddr::V6(ip) if ip.is_unspecified() => {
            SocketAddr::from((Ipv6Addr::LOCALHOST, listen_address.port()))
        }
        _ => listen_address,
    };
    Some(udp(&format!("port {listen_address}/udp"), target, UDP_TIMEOUT).await)
}

/// Checks this member's network measurements (NetMA) for peers that are silent (suspected) or down, and for a
/// small path MTU.
fn check_links(member: &Member) -> Vec<CheckView> {
    let links = NetworkMonitor::of(member).links(&member.name);
    let count = |status| links.iter().filter(|link| link.status == status).count();
    // Names at most eight peers whose link has this status.
    let broken = links.iter().filter(|link| matches!(link.status, LinkStatus::Silent | LinkStatus::Down));
    let broken: Vec<&str> = broken.map(|link| &*link.to).take(8).collect();
    let (up, silent, down) = (count(LinkStatus::Up), count(LinkStatus::Silent), count(LinkStatus::Down));
    let method = "looked at the links that NetMA measures";
    // Fails if no link is up and at least one is broken.
    let verdict = match (up, silent + down) {
        (0, 1..) => Verdict::Failed,
        (_, 0) => Verdict::Ok,
        _ => Verdict::Warning,
    };
    let found = match verdict {
        Verdict::Ok => format!("{up} up"),
        _ => format!("{up} of its connections work, but it cannot reach {}", broken.join(", ")),
    };
    let mut checks = vec![CheckView::new("links", verdict, method, found).with_fix(
        "start whatever is named here if it is down (`codeco status` shows that); otherwise check the network to it",
    )];
    if let Some(mtu) = links.iter().filter_map(|link| link.mtu).min() {
        let (verdict, found) = if mtu <= MTU_MIN {
            (Verdict::Warning, format!("some path is known to carry {mtu} bytes only"))
        } else {
            (Verdict::Ok, format!("every path carries at least {mtu} bytes"))
        };
        checks.push(
            CheckView::new(
                "mtu",
                verdict,
                "read the MTU that QUIC discovered for each path (RFC 8899)",
                found,
            )
            .with_fix("small packets work but are less efficient; look for a tunnel that drops larger ones"),
        );
    }
    checks
}

fn check_certificate(expires: WallTime, now: WallTime) -> CheckView {
    let method = "compared the certificate's expiry with the clock";
    match expires.0.checked_sub(now.0) {
        None | Some(0) => CheckView::new("certificate", Verdict::Failed, method, "has expired".into())
            .with_fix("reach a hub, where an expired certificate may still renew itself; or join again with a new token"),
        Some(remaining_ms) => {
            let verdict = if remaining_ms < CERTIFICATE_LOW_MS { Verdict::Warning } else { Verdict::Ok };
            CheckView::new("certificate", verdict, method, remaining_life(remaining_ms))
                .with_fix("it renews itself at two thirds of its lifetime, at a hub: see the checks of hubs above")
        }
    }
}

/// Checks the latency of syncing a journal to disk.
fn journal_sync(state: &Path) -> CheckView {
    let path = state.join("doctor.tmp");
    let method = format!("wrote and synced {SYNC_LEN} bytes up to {SYNCS} times in {}", state.display());
    let measured = measure_syncs(&path);
    // The file is only needed for the measurement. If it cannot be removed, the next check reports the cause.
    let _ = std::fs::remove_file(&path);
    match measured {
        Err(error) => CheckView::new("journal sync", Verdict::Failed, method, format!("failed: {error}"))
            .with_fix("nothing can be journalled while writes fail: free some space, or repair the disk"),
        Ok(mut times) => {
            times.sort_unstable();
            let median = times.get(times.len() / 2).copied().unwrap_or_default();
            let worst = times.last().copied().unwrap_or_default();
            let verdict = match median {
                median if median >= SYNC_FAILED => Verdict::Failed,
                median if median >= SYNC_SLOW => Verdict::Warning,
                _ => Verdict::Ok,
            };
            CheckView::new(
                "journal sync",
                verdict,
                method,
                format!("median {}, worst {}", Micros::from(median), Micros::from(worst)),
            )
            .with_fix("every journalled reply waits for this: put the state folder on a faster disk")
        }
    }
}

fn measure_syncs(path: &PathBuf) -> std::io::Result<Vec<Duration>> {
    let began = Instant::now();
    let mut file = OpenOptions::new().create(true).truncate(true).write(true).open(path)?;
    let mut times = Vec::with_capacity(SYNCS);
    // Take at least one measurement, however slow the disk is.
    while times.len() < SYNCS && (times.is_empty() || began.elapsed() < SYNCS_WITHIN) {
        let before = Instant::now();
        file.write_all(&[0; SYNC_LEN])?;
        file.sync_data()?;
        times.push(before.elapsed());
    }
    Ok(times)
}

fn disk_free(state: &Path) -> CheckView {
    let method = format!("asked the file system of {}", state.display());
    match rustix::fs::statvfs(state) {
        Err(error) => CheckView::new("disk", Verdict::Failed, method, format!("failed: {error}"))
            .with_fix("repair the file system"),
        Ok(stat) => {
            let free = stat.f_bavail.saturating_mul(stat.f_frsize);
            let total = stat.f_blocks.saturating_mul(stat.f_frsize);
            let verdict = match free {
                free if free < DISK_LOW.1 => Verdict::Failed,
                free if free < DISK_LOW.0 => Verdict::Warning,
                _ => Verdict::Ok,
            };
            CheckView::new("disk", verdict, method, format!("{} of {} free", Bytes(free), Bytes(total)))
                .with_fix(format!(
                    "keep at least {} free: a member whose journal cannot grow takes no work",
                    Bytes(DISK_LOW.0)
                ))
        }
    }
}

/// Puts the remaining life of a certificate into words.
fn remaining_life(remaining_ms: u64) -> String {
    match remaining_ms / 60_000 {
        minutes @ ..120 => format!("valid for {minutes} more minutes"),
        minutes @ ..2_880 => format!("valid for {} more hours", minutes / 60),
        minutes => format!("valid for {} more days", minutes / 1_440),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_check_warns_near_expiry_and_fails_after_it() {
        // The argument is the remaining lifetime in milliseconds.
        let with_remaining = |left: u64| check_certificate(WallTime(1_000_000 + left), WallTime(1_000_000));
        assert_eq!(with_remaining(24 * 3_600_000).verdict, Verdict::Ok);
        assert_eq!(with_remaining(24 * 3_600_000).next, None, "nothing is to be done");
        assert_eq!(with_remaining(60_000).verdict, Verdict::Warning);
        let expired = check_certificate(WallTime(1), WallTime(2));
        assert_eq!(expired.verdict, Verdict::Failed);
        assert!(expired.next.unwrap().contains("renew"));
    }

    #[test]
    fn channel_check_names_each_forbidden_channel_once_up_to_its_limit() {
        let channel = |number: usize, forbidden: Option<&str>| -> TrafficView {
            let view = serde_json::json!({
                "namespace": "plant", "app": "line", "name": format!("c{number}"), "from": "a", "node": "eu/n",
                "to": "line/b:80", "status": "Down", "receivers": [], "connections": 0, "failed": 0, "sent": 0,
                "received": 0, "forbidden": forbidden,
            });
            serde_json::from_value(view).unwrap()
        };
        assert_eq!(check_channels(&[channel(0, None)]), None);
        let cut = channel(1, Some("in us"));
        let check = check_channels(&[channel(0, None), cut.clone(), cut]).unwrap();
        assert_eq!(check.verdict, Verdict::Warning);
        assert_eq!(check.found, "c1 of app plant/line is forbidden: in us");
        let many: Vec<_> = (0..CHANNELS_NAMED_MAX + 2).map(|number| channel(number, Some("in us"))).collect();
        assert!(check_channels(&many).unwrap().found.ends_with("in us; and 2 more"));
    }

    #[test]
    fn journal_sync_check_passes_in_a_folder_and_fails_without_one() {
        let folder = tempfile::tempdir().unwrap();
        let check = journal_sync(folder.path());
        assert!(check.found.starts_with("median "), "{check:?}");
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0, "nothing is left behind");
        let check = journal_sync(&folder.path().join("nowhere"));
        assert_eq!(check.verdict, Verdict::Failed, "{check:?}");
        assert_eq!(disk_free(&folder.path().join("nowhere")).verdict, Verdict::Failed);
    }
}
