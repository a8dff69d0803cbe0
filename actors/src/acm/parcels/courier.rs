//! The actor `parcels`: fetches what the member's cores need, and removes what they no longer do. While nothing is
//! missing or left over, it has no timer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use codeco_fabric::clock::boot_now;
use codeco_fabric::evidence::NewEvent;
use codeco_fabric::parcels::ParcelStore;
use codeco_fabric::process::Member;
use codeco_fabric::supervision::{ChildSpec, Policy, task_child};
use codeco_placement::facts::gossiped_electorate;
use codeco_protocol::api::EventType;
use codeco_protocol::objects::Digest;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;

use super::Deliveries;
use super::exchange::{fetch_from, ties_of, with_store};
use super::ties::TRIES_IN_CLUSTER;
use super::tries::{Tries, Try};

/// Number of failed tries before the one that raises an event. The home has been asked by then.
const FAILURES_UNREPORTED: u32 = TRIES_IN_CLUSTER + 1;
/// Maximum number of sources that the reason for a failure names.
const SOURCES_NAMED_MAX: usize = 3;
/// Time for which changes of the fleet are collected. A large one changes all the time.
const FLEET_PAUSE: Duration = Duration::from_millis(500);

/// Returns the actor `parcels`.
pub(in crate::acm) fn courier_child(member: &Arc<Member>, policy: Policy) -> ChildSpec {
    let member = Arc::clone(member);
    task_child("parcels", policy, move || {
        let deliveries = Deliveries::of(&member);
        Courier { member: Arc::clone(&member), deliveries, tries: Tries::default() }.run()
    })
}

struct Courier {
    member: Arc<Member>,
    deliveries: Arc<Deliveries>,
    tries: Tries,
}

impl Courier {
    async fn run(mut self) -> Result<(), String> {
        let deliveries = Arc::clone(&self.deliveries);
        let mut stored = self.member.parcels.subscribe();
        let mut fleet = self.member.shared_state.subscribe_fleet_changes();
        let mut under_way = FuturesUnordered::new();
        let mut fleet_seen_at = Instant::now();
        loop {
            stored.mark_unchanged();
            let next_review = self.review().await?;
            while let Some(attempt) = self.tries.begin(boot_now()) {
                under_way.push(fetch(Arc::clone(&self.member), attempt));
            }
            let next_try = self.tries.next_due().map(|due| due.since(boot_now()).to_duration());
            let wait = next_try.into_iter().chain(next_review).min();
            let follows_fleet = !self.tries.is_empty() || deliveries.needs.lock().depends_on_seat();
            let pause_end = fleet_seen_at + FLEET_PAUSE;
            let fleet_change = async {
                tokio::time::sleep_until(pause_end.into()).await;
                fleet.changed().await
            };
            // The senders of both watches live as long as the member.
            tokio::select! {
                () = deliveries.needs_changed.notified() => self.tries.hasten(),
                _ = stored.changed() => {}
                Some((attempt, result)) = under_way.next() => self.finish(&attempt, result),
                _ = fleet_change, if follows_fleet => {
                    fleet_seen_at = Instant::now();
                    self.tries.hasten();
                }
                () = tokio::time::sleep(wait.unwrap_or_default()), if wait.is_some() => {}
            }
        }
    }

    /// Compares the store with the needs. Returns the time after which that is due again without a change.
    async fn review(&mut self) -> Result<Option<Duration>, String> {
        let shared_state = &self.member.shared_state;
        let own = &shared_state.own;
        let published = own
            .cluster()
            .and_then(|cluster| shared_state.with_views(|views| gossiped_electorate(views, cluster)));
        let began = Instant::now();
        let (kept, next_judgement) = {
            let mut needs = self.deliveries.needs.lock();
            needs.judge_seat(boot_now(), own.id, published.as_ref().map(|(_, electorate)| electorate));
            (needs.kept(own), needs.next_judgement())
        };
        let next_sweep = match kept {
            Some(kept) => with_store(&self.member, move |store| store.sweep(began, &kept)).await?.next,
            None => None,
        };
        let held = with_store(&self.member, ParcelStore::digests).await?;
        let missing = self.deliveries.needs.lock().missing(&held);
        let digests: BTreeSet<Digest> = missing.keys().map(|claim| claim.digest).collect();
        self.deliveries.counts.held.store(held.len() as u64, Relaxed);
        self.deliveries.counts.missing.store(digests.len() as u64, Relaxed);
        self.deliveries.failures.send_if_modified(|failures| {
            failures.retain(|digest, _| digests.contains(digest));
            false
        });
        self.tries.set_missing(boot_now(), missing);
        let until_sweep = next_sweep.map(|at| at.saturating_duration_since(Instant::now()));
        let until_judgement = next_judgement.map(|at| at.since(boot_now()).to_duration());
        Ok(until_sweep.into_iter().chain(until_judgement).min())
    }

    fn finish(&mut self, attempt: &Try, result: Result<(), String>) {
        let Try { claim, object, failures } = attempt;
        let record = |kind, reason, message| {
            let event = NewEvent { kind, reason, object_kind: "App", object: claim.app.to_string(), message };
            self.member.events.record_in(Some(claim.namespace.clone()), event);
        };
        let name = self.member.full_name();
        match result {
            Ok(()) => {
                self.deliveries.counts.fetched.fetch_add(1, Relaxed);
                if *failures > FAILURES_UNREPORTED {
                    record(
                        EventType::Normal,
                        "ContentArrived",
                        format!("{name} has the content of {object} now"),
                    );
                }
                self.tries.on_fetched(claim);
            }
            Err(why) => {
                self.deliveries.counts.failed.fetch_add(1, Relaxed);
                if *failures == FAILURES_UNREPORTED {
                    let message = format!(
                        "{name} lacks the content of {object}: {why}; it keeps asking. \
                         If no member has it any more, apply the object again"
                    );
                    record(EventType::Warning, "ContentMissing", message);
                }
                self.deliveries
                    .failures
                    .send_if_modified(|failures| failures.insert(claim.digest, why.clone()) != Some(why));
                self.tries.on_failed(boot_now(), claim);
            }
        }
    }
}

async fn fetch(member: Arc<Member>, attempt: Try) -> (Try, Result<(), String>) {
    let result = ask_sources(&member, &attempt).await;
    (attempt, result)
}

/// Asks one source after the other, and stores the parcel.
async fn ask_sources(member: &Member, attempt: &Try) -> Result<(), String> {
    let sources = ties_of(member, &attempt.claim).await.sources(member.shared_state.own.id, attempt.failures);
    let mut reasons = Vec::new();
    for source in sources {
        match fetch_from(member, source, attempt.claim.digest).await {
            Ok(parcel) => return with_store(member, move |store| store.put(&parcel)).await,
            Err(why) => reasons.push(format!("{} {why}", member.shared_state.name_of(source))),
        }
    }
    if reasons.is_empty() {
        return Err("no member is known that could have it".to_owned());
    }
    let unnamed = reasons.len().saturating_sub(SOURCES_NAMED_MAX);
    reasons.truncate(SOURCES_NAMED_MAX);
    reasons.extend((unnamed > 0).then(|| format!("and {unnamed} more did not give it")));
    Err(reasons.join(", "))
}
