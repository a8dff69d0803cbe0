//! The request for a parcel, and its answer. It takes only a connection between the two members, which is encrypted
//! from end to end also through a relay, and no agent passes it on.
//!
//! A parcel comes in pieces, because each request has a short deadline and a site's link may be slow. An answer is
//! the parcel's length in four bytes, little-endian, and then the piece.

use std::io;
use std::sync::atomic::Ordering::Relaxed;

use codeco_fabric::cores::shell::ask;
use codeco_fabric::parcels::ParcelStore;
use codeco_fabric::peers::{InspectError, InspectRequest, ParcelRequest, inspect};
use codeco_fabric::process::Member;
use codeco_placement::facts::gossiped_leader;
use codeco_protocol::compat::sentences::PAYLOAD_NOT_GIVEN;
use codeco_protocol::ids::{ClusterName, Identity, MemberId};
use codeco_protocol::objects::{Digest, PARCEL_LEN_MAX, Parcel};

use super::Deliveries;
use super::needs::Claim;
use super::ties::Ties;

/// Length of the first piece, and of the shortest. It arrives in time at 32 kbit/s.
const PIECE_LEN_MIN: u32 = 4 << 10;
const PIECE_LEN_MAX: u32 = 128 << 10;
/// Maximum number of pieces of one parcel that may come late.
const LATE_PIECES_MAX: u32 = 8;

/// Runs a call of the member's store on a thread that may block.
pub(super) async fn with_store<T: Send + 'static>(
    member: &Member,
    call: impl FnOnce(&ParcelStore) -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let store = member.parcels.clone();
    let result = tokio::task::spawn_blocking(move || call(&store)).await;
    result
        .map_err(|error| error.to_string())?
        .map_err(|error| format!("the object payload directory: {error}"))
}

/// Collects the ties of a claim. A core that does not answer adds none.
pub(super) async fn ties_of(member: &Member, claim: &Claim) -> Ties {
    let lead = member.fact().lead;
    let deliveries = Deliveries::of(member);
    let (mut ties, is_of_home) = {
        let needs = deliveries.needs.lock();
        (Ties::of(&needs, claim, lead), needs.is_of_home(claim))
    };
    if is_of_home {
        for cluster in mandated_clusters(member, claim.clone()).await.unwrap_or_default() {
            let leader = member.shared_state.with_views(|views| gossiped_leader(views, &cluster));
            ties.clusters.insert(cluster, leader.map(|rank| rank.term.owner));
        }
    }
    if ties.is_led_by(member.shared_state.own.id) {
        ties.nodes.extend(placed_nodes(member, claim.clone()).await.unwrap_or_default());
    }
    ties
}

/// Asks the home for the clusters that hold a mandate of the application. Those that it has written off do not count.
async fn mandated_clusters(member: &Member, claim: Claim) -> Option<Vec<ClusterName>> {
    let home = member.shared_state.router.home()?;
    let clusters = ask(&home, move |home, _, _| {
        let app = home.find(&claim.namespace, &claim.app);
        let replicas = app.into_iter().flat_map(|(_, app)| app.replicas.values());
        let mut clusters: Vec<ClusterName> =
            replicas.filter_map(|replica| Some(replica.mandate.as_ref()?.cluster.clone())).collect();
        clusters.sort();
        clusters.dedup();
        clusters
    });
    clusters.await.ok()
}

/// Asks the lead for the nodes that it has given a copy that makes the claim, or asks for such a copy's images.
async fn placed_nodes(member: &Member, claim: Claim) -> Option<Vec<MemberId>> {
    let elector = member.shared_state.router.cores()?.elector.clone()?;
    let nodes = ask(&elector, move |elector, _, _| {
        let lead = elector.lead();
        let placed =
            lead.mandates().filter(|(_, mandate)| mandate.stage.may_run() && claim.is_of(&mandate.spec));
        let nodes = placed.flat_map(|(replica, it)| {
            let spare = lead.spare_of(replica).map(|(node, _)| node);
            [it.stage.placement().map(|p| p.node), it.fetching_node(), spare]
        });
        nodes.flatten().collect::<Vec<_>>()
    });
    nodes.await.ok()
}

/// Answers the request of `from` for a piece of a parcel.
pub(in crate::acm) async fn answer_parcel(
    member: &Member,
    from: &Identity,
    request: ParcelRequest,
) -> Result<Vec<u8>, String> {
    let digest = request.digest;
    let parcel = with_store(member, move |store| store.get(digest)).await?.ok_or(PAYLOAD_NOT_GIVEN)?;
    let is_allowed = ties_of(member, &Claim::of(&parcel)).await.allow(&member.shared_state.own, from);
    let deliveries = Deliveries::of(member);
    if !is_allowed {
        deliveries.counts.refused.fetch_add(1, Relaxed);
        return Err(PAYLOAD_NOT_GIVEN.to_owned());
    }
    if request.offset == 0 {
        deliveries.counts.given.fetch_add(1, Relaxed);
    }
    Ok(piece_of(&parcel, request))
}

pub(super) fn piece_of(parcel: &Parcel, request: ParcelRequest) -> Vec<u8> {
    let bytes = parcel.as_bytes();
    let rest = bytes.get(request.offset as usize..).unwrap_or_default();
    let piece = &rest[..rest.len().min(request.len_max.min(PIECE_LEN_MAX) as usize)];
    [&u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes()[..], piece].concat()
}

/// Returns a parcel, which is fetched from the lead if the member lacks it. A node needs the pull secrets of a copy
/// before its ledger knows that copy.
///
/// # Errors
/// The reason why the parcel is still missing.
pub async fn fetch_from_lead(member: &Member, digest: Digest) -> Result<Parcel, String> {
    if let Some(parcel) = with_store(member, move |store| store.get(digest)).await? {
        return Ok(parcel);
    }
    let lead = member.fact().lead.filter(|lead| *lead != member.shared_state.own.id);
    let fetched = fetch_from(member, lead.ok_or("it is being fetched")?, digest).await;
    let parcel = fetched.map_err(|why| format!("the leader {why}"))?;
    with_store(member, move |store| store.put(&parcel).map(|()| parcel)).await
}

/// Fetches a parcel from `source`. The error continues a sentence that begins with the source's name.
pub(super) async fn fetch_from(member: &Member, source: MemberId, digest: Digest) -> Result<Parcel, String> {
    let link = member.shared_state.link(source).ok_or("is not connected")?;
    assemble(digest, |request| {
        let link = link.clone();
        async move { inspect(&link, &InspectRequest::Parcel(request)).await }
    })
    .await
}

/// Requests the pieces of a parcel and verifies the whole. Pieces grow while they arrive in time.
pub(super) async fn assemble<F: Future<Output = Result<Vec<u8>, InspectError>>>(
    digest: Digest,
    mut request: impl FnMut(ParcelRequest) -> F,
) -> Result<Parcel, String> {
    let wrong = || "has sent something else".to_owned();
    let mut bytes = Vec::new();
    let mut len_max = PIECE_LEN_MIN;
    let mut ceiling = PIECE_LEN_MAX;
    let mut late = 0;
    loop {
        let offset = u32::try_from(bytes.len()).map_err(|_| wrong())?;
        let answer = match request(ParcelRequest { digest, offset, len_max }).await {
            Ok(answer) => answer,
            Err(InspectError::Unreachable(_)) if offset > 0 && late < LATE_PIECES_MAX => {
                late += 1;
                ceiling = (len_max / 4).max(PIECE_LEN_MIN);
                len_max = ceiling;
                continue;
            }
            Err(InspectError::Refused(why)) if why != PAYLOAD_NOT_GIVEN => {
                return Err(format!("refuses: {why:.200}"));
            }
            Err(error) => return Err(error.to_string()),
        };
        let (total, piece) = answer.split_first_chunk::<4>().ok_or_else(wrong)?;
        let total = u32::from_le_bytes(*total) as usize;
        // Only the last piece may be short, which bounds the number of requests.
        if total > PARCEL_LEN_MAX || piece.len() != total.saturating_sub(bytes.len()).min(len_max as usize) {
            return Err(wrong());
        }
        bytes.extend_from_slice(piece);
        if bytes.len() >= total {
            break;
        }
        len_max = (len_max * 2).min(ceiling);
    }
    if Digest::of(&bytes) != digest {
        return Err(wrong());
    }
    Parcel::from_bytes(bytes).map_err(|error| format!("has it, but {error}"))
}
