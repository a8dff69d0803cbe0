//! A site of one node, inside the benchmark's process: a real member that joins the hub, with its own QUIC
//! endpoint, gossip and home. Only its lead is a stand-in (`lead.rs`).

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use codeco_actors::acm::home::home_child;
use codeco_actors::pdlc::usage::share;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::cores::router::Cores;
use codeco_fabric::peers::{InspectRequest, Inspector, LinksConfig, LinksObserver, links_child};
use codeco_fabric::process::{Member, MemberConfig};
use codeco_fabric::supervision::{Policy, Strategy, SupervisorSpec};
use codeco_membership::{Liveness, RingConfig};
use codeco_protocol::gossip::ReplicaFact;
use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_protocol::usage::{HOUR_MS_DEFAULT, ProfileBatch, ServiceKey};
use codeco_transport::identity::{JoinToken, MemberKey, Trust, TrustClock};
use codeco_transport::{JoinConfig, join_fleet};
use rustix::process::{Resource, getrlimit, setrlimit};

use super::lead::{NODE_NAME, lead_child};
use crate::testbed::Error;

const JOIN_DEADLINE: Duration = Duration::from_secs(30);
/// The sites are dealt out to these in turn.
const REGIONS: [&str; 5] = ["north", "east", "south", "west", "centre"];
/// The sites that accept a fault of their network. They are neighbours in one region.
pub(super) const SILENCEABLE: [usize; 4] = [5, 10, 15, 20];

/// Returns a folder for the sites' journals. It is in memory if possible: real sites do not share the hub's
/// disk.
pub(super) fn state_folder() -> std::io::Result<tempfile::TempDir> {
    tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir())
}

/// Allows as many open files as the system does; each site has a socket, a journal and two logs.
pub(super) fn raise_file_limit() -> Result<(), Error> {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    Ok(setrlimit(Resource::Nofile, limit)?)
}

/// A site, which runs as long as this is kept.
pub(super) struct RunningSite {
    pub(super) member: Arc<Member>,
    pub(super) reminders: tokio::task::AbortHandle,
    site: Arc<Site>,
    _tree: Box<dyn std::any::Any>,
}

impl RunningSite {
    pub(super) fn count_questions(&self) -> u64 {
        self.site.questions.load(Ordering::Relaxed)
    }
}

pub(super) fn name(number: usize) -> Result<ClusterName, Error> {
    Ok(ClusterName::new(format!("site-{number}"))?)
}

/// Joins the hub and starts the site.
pub(super) async fn start(
    number: usize,
    token: JoinToken,
    hub: SocketAddr,
    state: PathBuf,
) -> Result<RunningSite, Error> {
    std::fs::create_dir_all(&state)?;
    let (listen, clock) = (SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), TrustClock::system());
    let join = JoinConfig { bind: listen, issuer: hub, token, clock: clock.clone(), deadline: JOIN_DEADLINE };
    let credentials = join_fleet(&join, &MemberKey::generate()?).await?;
    let config = MemberConfig {
        privacy: None,
        name: NODE_NAME.into(),
        state: state.clone(),
        listen,
        advertise: None,
        dial_out_only: false,
        began: wall_now(),
        conditions: Vec::new(),
        faults: SILENCEABLE.contains(&number),
        trust: Trust::of(&credentials)?,
        renew: None,
    };
    let member = Member::start(config, &credentials, clock, None).await?;
    let (shared_state, policy) = (&member.shared_state, Policy::default());
    let site = Arc::new(Site { id: shared_state.own.id, questions: AtomicU64::new(0) });
    let seed = u64::try_from(shared_state.own.id.0 >> 64)?;
    let links = LinksConfig {
        hubs: codeco_fabric::process::Hubs::new(&[codeco_fabric::process::HubAddress::Numeric(hub)]),
        peers: Vec::new(),
        relays: Vec::new(),
        observer: site.clone(),
        membership: RingConfig::lan(),
        // A thousand sites that dial each other would take the hub's processor time.
        neighbours: 0,
        seed,
    };
    let (links, _) = links_child(Arc::clone(shared_state), links, policy);
    let (home, home_ref) = home_child(&state, &member, seed, policy);
    let (lead, lead_ref, reminders) =
        lead_child(&member, name(number)?, REGIONS[number % REGIONS.len()], policy)?;
    shared_state.router.set_cores(Cores { ledger: None, elector: Some(lead_ref), home: Some(home_ref) });
    shared_state.inspector.get_or_init(|| site.clone());
    let tree = member
        .supervise(SupervisorSpec::new(
            "site",
            Strategy::OneForOne,
            vec![member.reports.clone(), home, lead, links],
        ))
        .await?;
    member.publish_readiness();
    Ok(RunningSite { member, reminders, site, _tree: Box::new(tree) })
}

/// Sends the hub a profile of full size for each service of the site, as its lead's learner does. Returns their
/// number.
pub(super) async fn share_profiles(member: &Member) -> Result<usize, Error> {
    let links = member.shared_state.links();
    let hub = links.values().find(|link| link.connection.identity().is_hub()).ok_or("a site has no hub")?;
    let profile = crate::learners::full_profile(HOUR_MS_DEFAULT);
    let of_service = |fact: &ReplicaFact| {
        let service = fact.replica.service.clone();
        (
            ServiceKey { namespace: fact.namespace.clone(), app: fact.app.clone(), service },
            Arc::clone(&profile),
        )
    };
    let profiles: Vec<_> = member.shared_state.own_view(boot_now()).replicas().map(of_service).collect();
    for some in profiles.chunks(ProfileBatch::REQUEST_MAX) {
        share(&hub.connection, &ProfileBatch { profiles: some.to_vec(), ..ProfileBatch::default() }).await?;
    }
    Ok(profiles.len())
}

/// The site's answers to its connections. Its one member is its lead.
struct Site {
    id: MemberId,
    /// The number of inspection requests so far.
    questions: AtomicU64,
}

impl LinksObserver for Site {
    fn lead(&self) -> Option<MemberId> {
        Some(self.id)
    }

    fn on_liveness_change(&self, _: &Identity, _: Liveness) {}

    fn on_cut_off(&self, _: bool) {}

    fn on_superseded(&self) {}

    fn on_peer_addresses(&self, _: Vec<SocketAddr>) {}
}

#[async_trait]
impl Inspector for Site {
    async fn answer(&self, _: &Identity, request: InspectRequest) -> Result<Vec<u8>, String> {
        self.questions.fetch_add(1, Ordering::Relaxed);
        match request {
            // The stand-in has one node, and so decides nothing.
            InspectRequest::Decisions(_) | InspectRequest::Events | InspectRequest::SelectEvents(_) => {
                Ok(b"[]".to_vec())
            }
            _ => Err("a site of the benchmark does not answer this request".into()),
        }
    }
}
