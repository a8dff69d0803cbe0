//! Requests to members that this one has no connection to. Agents pass them on, along a route that the sender names.
//!
//! The receiver sees only the last agent on the way. So no order and no person's proof travels like this, and a hub,
//! whose word would count for more, passes nothing on.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use codeco_fabric::clock::boot_now;
use codeco_fabric::peers::{ActorRequest, InspectError, InspectReply, InspectRequest, SharedState, inspect};
use codeco_fabric::process::{Member, Metric, catalog};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::token_bucket::{Rate, TokenBucket};
use codeco_protocol::wire;
use codeco_transport::PeerConnection;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::orders::with_person;

/// Maximum number of members on a route.
pub(super) const ROUTE_MAX: usize = 24;
/// Maximum number of requests under way: half of the streams of a connection, because all may take the same.
const UNDER_WAY_MAX: usize = 16;
/// Requests in a second, and in a burst. Both stay below the budget that a peer has for streams.
const PER_SECOND_MAX: u64 = 40;
const BURST_MAX: u64 = 300;
/// Maximum time for which a request waits for its turn.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The numbers of requests that this member has sent along a route, as their origin or on the way.
#[derive(Debug, Default)]
struct Counts {
    answered: AtomicU64,
    failed: AtomicU64,
    shed: AtomicU64,
}

/// Returns the numbers of requests that took a route through other agents, by result.
#[must_use]
#[allow(clippy::cast_precision_loss)]
pub fn passed_requests_metric(member: &Member) -> Metric {
    let counts = member.shared_state.components.get::<Counts>();
    let results = [("answered", &counts.answered), ("failed", &counts.failed), ("shed", &counts.shed)];
    let samples = results
        .map(|(result, count)| (vec![("result", result.to_owned())], count.load(Ordering::Relaxed) as f64));
    catalog::PASSED_REQUESTS.with(samples.into())
}

/// The limits that those requests share.
#[derive(Debug)]
struct Turns {
    under_way: Semaphore,
    bucket: Mutex<TokenBucket>,
}

impl Default for Turns {
    fn default() -> Self {
        Self { under_way: Semaphore::new(UNDER_WAY_MAX), bucket: Mutex::default() }
    }
}

impl Turns {
    /// Takes a token, or returns the time until there is one.
    fn take(&self) -> Result<(), Duration> {
        let now = boot_now();
        let rate = Rate::per_second(PER_SECOND_MAX, BURST_MAX);
        let mut bucket = self.bucket.lock();
        if bucket.try_take(now, rate, 1) {
            return Ok(());
        }
        Err(Duration::from_micros(bucket.wait_for(now, rate, 1).0))
    }
}

/// Makes a request once it is its turn. The outer error means that it has waited too long, and was not sent.
async fn inspect_in_turn(
    shared_state: &SharedState,
    link: &PeerConnection,
    request: &InspectRequest,
) -> Result<Result<Vec<u8>, InspectError>, String> {
    let turns = shared_state.components.get::<Turns>();
    let counts = shared_state.components.get::<Counts>();
    let turn = async {
        let permit = turns.under_way.acquire().await;
        while let Err(wait) = turns.take() {
            tokio::time::sleep(wait).await;
        }
        permit
    };
    let Ok(_permit) = tokio::time::timeout(WAIT_MAX, turn).await else {
        counts.shed.fetch_add(1, Ordering::Relaxed);
        let why = "too many nodes are asked through other agents; name a cluster or a node";
        return Err(why.to_owned());
    };
    let answer = inspect(link, request).await;
    let count = if answer.is_ok() { &counts.answered } else { &counts.failed };
    count.fetch_add(1, Ordering::Relaxed);
    Ok(answer)
}

/// Returns `true` for a view that a node gives to the other nodes of its own cluster.
pub(super) fn passes_within_cluster(request: &InspectRequest) -> bool {
    request.crosses_clusters() || matches!(request, InspectRequest::Links | InspectRequest::Doctor)
}

/// Asks the last member of `route`. This member must be connected to the first.
pub(super) async fn ask_along(
    shared_state: &SharedState,
    route: &[MemberId],
    request: InspectRequest,
) -> Result<Vec<u8>, InspectError> {
    let not_connected = || InspectError::Unreachable("is not connected".to_owned());
    let (first, rest) = route.split_first().ok_or_else(not_connected)?;
    let link = shared_state.link(*first).ok_or_else(not_connected)?;
    if rest.is_empty() {
        return inspect(&link, &with_person(shared_state, *first, request)).await;
    }
    let request = wire::encode(&request).map_err(|error| InspectError::Refused(error.to_string()))?;
    let outer = InspectRequest::PassOn { route: rest.to_vec(), request };
    let reply = inspect_in_turn(shared_state, &link, &outer).await.map_err(InspectError::Refused)?;
    let reply = reply.map_err(|error| match error {
        // A member on the way has refused, so the last one was never asked.
        InspectError::Refused(why) | InspectError::Unreachable(why) => InspectError::Unreachable(why),
    })?;
    let InspectReply(answer) =
        wire::decode(&reply).map_err(|error| InspectError::Unreachable(error.to_string()))?;
    answer.map_err(InspectError::Refused)
}

/// Returns `true` if the member `own` may pass a request of `from` on to its peer `to`.
fn may_pass(own: &Identity, from: &Identity, to: &Identity, request: &InspectRequest) -> bool {
    let stays_in_cluster = from.cluster() == own.cluster() && to.cluster() == own.cluster();
    // A hub shows its actors to every node, and one hub has no other way to those of another.
    let is_view_of_actors =
        matches!(request, InspectRequest::Actor(ActorRequest::Digest | ActorRequest::Tree));
    !own.is_hub()
        && (!to.is_hub() || is_view_of_actors)
        && if stays_in_cluster { passes_within_cluster(request) } else { request.crosses_clusters() }
}

/// Passes a request of `from` on to the first member of `route`. Returns the last member's reply, encoded.
pub(super) async fn pass_on(
    shared_state: &SharedState,
    from: &Identity,
    route: &[MemberId],
    encoded: Vec<u8>,
) -> Result<Vec<u8>, String> {
    let (next, rest) =
        route.split_first().filter(|_| route.len() < ROUTE_MAX).ok_or("the route is empty or too long")?;
    let link = shared_state.link(*next).ok_or("is not connected")?;
    let request: InspectRequest = wire::decode(&encoded).map_err(|error| error.to_string())?;
    if !may_pass(&shared_state.own, from, link.identity(), &request) {
        return Err("this request is not passed on".to_owned());
    }
    if !rest.is_empty() {
        let outer = InspectRequest::PassOn { route: rest.to_vec(), request: encoded };
        let reply = inspect_in_turn(shared_state, &link, &outer).await?;
        return reply.map_err(|(InspectError::Refused(why) | InspectError::Unreachable(why))| why);
    }
    let answer = match inspect_in_turn(shared_state, &link, &request).await? {
        Ok(answer) => Ok(answer),
        Err(InspectError::Refused(why)) => Err(why),
        Err(InspectError::Unreachable(why)) => return Err(why),
    };
    wire::encode(&InspectReply(answer)).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{ClusterName, Role};

    use super::*;

    #[test]
    fn passing_on_gives_a_sender_nothing_that_it_could_not_ask_for_itself() {
        let node = |cluster: &str| Identity {
            role: Role::Node(ClusterName::new(cluster).unwrap()),
            id: MemberId(1),
        };
        let hub = Identity { role: Role::Hub, id: MemberId(2) };
        let here = node("here");
        let there = node("there");
        assert!(may_pass(&here, &there, &here, &InspectRequest::Actors));
        assert!(may_pass(&here, &here, &here, &InspectRequest::Doctor));
        assert!(!may_pass(&here, &there, &here, &InspectRequest::Doctor));
        assert!(!may_pass(&hub, &there, &here, &InspectRequest::Actors));
        assert!(!may_pass(&here, &here, &hub, &InspectRequest::Actors));
        assert!(may_pass(&here, &hub, &hub, &InspectRequest::Actor(ActorRequest::Tree)));
        assert!(!may_pass(&here, &hub, &hub, &InspectRequest::Actor(ActorRequest::Restart("api".into()))));
        let for_person = InspectRequest::ForPerson { proof: String::new(), request: Vec::new() };
        let digest = codeco_protocol::objects::Digest::of(b"");
        let parcel =
            InspectRequest::Parcel(codeco_fabric::peers::ParcelRequest { digest, offset: 0, len_max: 1 });
        for order in [InspectRequest::Leave, InspectRequest::Forget(MemberId(3)), for_person, parcel] {
            assert!(!may_pass(&here, &here, &here, &order), "{order:?}");
        }
    }
}
