//! Leader election among the processes that act in one Kubernetes cluster, by a `Lease`, as in client-go's
//! `leaderelection`.
//!
//! Clocks are never compared between machines: a Lease has expired when its record has not changed for its
//! whole duration, by the local clock. A holder must therefore stop earlier, counting from when it
//! *requested* its last renewal. A machine that is paused in between may still act once afterwards, and users
//! of the Lease must tolerate that.
//!
//! A candidate that is the lead of a CODECO cluster has the term in which it was elected. A higher term takes
//! the Lease at once, and a lower term never takes it from a holder that keeps renewing. So the Kubernetes
//! cluster also records the current lead, and a deposed lead learns of its successor here.

use std::time::Duration;

use codeco_protocol::token::Term;
use codeco_protocol::units::{BootTime, Micros};
use k8s_openapi::api::coordination::v1::{Lease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::MicroTime;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, ObjectMeta, PostParams};
use kube::{Client, ResourceExt as _};
use tokio::sync::watch;

use crate::clock::boot_now;

/// Annotation: the term of the holder, `NUMBER/MEMBER`.
const TERM: &str = "codeco.he-codeco.eu/term";
/// Timeout of a request to the API server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The time until which this process holds the Lease; `None` if it does not hold it.
pub type LeaseExpiry = watch::Receiver<Option<BootTime>>;

/// The settings with which a process competes for a Lease.
#[derive(Debug, Clone)]
pub struct Candidacy {
    /// Name of the Lease, in the namespace of this process's pod or of the kubeconfig's context.
    pub name: String,
    /// The candidate's holder identity.
    pub holder: String,
    /// The term in which the candidate was elected, if any.
    pub term: Option<Term>,
    /// Duration of the Lease in seconds. It is renewed five times within that duration.
    pub duration_seconds: i32,
    /// The consequence of not holding the Lease, for the log.
    pub impact: &'static str,
}

/// The relevant parts of a Lease.
#[derive(Debug, Clone, PartialEq, Default)]
struct Record {
    spec: LeaseSpec,
    term: Option<Term>,
}

#[derive(Debug)]
struct Candidate {
    candidacy: Candidacy,
    /// The current record, and the time when it was first observed.
    observed: Option<(Record, BootTime)>,
}

impl Candidacy {
    fn renew_every(&self) -> Duration {
        Duration::from_secs(u64::try_from(self.duration_seconds).unwrap_or(0)) / 5
    }

    /// Returns two thirds of the Lease's duration: a holder that could not renew it for this long has lost
    /// it.
    fn renew_within(&self) -> Micros {
        Micros::from_secs(u64::try_from(self.duration_seconds).unwrap_or(0) * 2 / 3)
    }
}

impl Candidate {
    /// Returns the spec to write, if any: a renewal or a takeover. `found` is the Lease's current record, if
    /// it exists.
    fn next_spec(&mut self, found: Option<&Record>, now: BootTime, wall: Timestamp) -> Option<LeaseSpec> {
        let time = Some(MicroTime(wall));
        let takeover_spec = |transitions| LeaseSpec {
            holder_identity: Some(self.candidacy.holder.clone()),
            lease_duration_seconds: Some(self.candidacy.duration_seconds),
            acquire_time: time.clone(),
            renew_time: time.clone(),
            lease_transitions: Some(transitions),
            ..LeaseSpec::default()
        };
        let Some(found) = found else { return Some(takeover_spec(0)) };
        let holder = found.spec.holder_identity.as_deref().unwrap_or_default();
        if holder == self.candidacy.holder && found.term == self.candidacy.term {
            return Some(LeaseSpec { renew_time: time, ..found.spec.clone() });
        }
        // The time since which another holder's record has been seen unchanged.
        let since = match &self.observed {
            Some((seen, since)) if seen == found => *since,
            _ => {
                self.observed = Some((found.clone(), now));
                now
            }
        };
        let duration_seconds = found.spec.lease_duration_seconds.unwrap_or(self.candidacy.duration_seconds);
        // The Lease is available if it was released, its holder has a lower term, or it has expired.
        let is_available = holder.is_empty()
            || found.term < self.candidacy.term
            || now.since(since) >= Micros::from_secs(u64::try_from(duration_seconds).unwrap_or(0));
        is_available.then(|| takeover_spec(found.spec.lease_transitions.unwrap_or(0).saturating_add(1)))
    }
}

impl Record {
    fn of(lease: &Lease) -> Self {
        let term = lease.annotations().get(TERM).and_then(|text| {
            let (number, owner) = text.split_once('/')?;
            Some(Term { number: number.parse().ok()?, owner: owner.parse().ok()? })
        });
        Self { spec: lease.spec.clone().unwrap_or_default(), term }
    }
}

async fn with_timeout<T>(request: impl Future<Output = kube::Result<T>>) -> Result<T, String> {
    match tokio::time::timeout(REQUEST_TIMEOUT, request).await {
        Ok(answer) => answer.map_err(|error| super::with_causes(&error)),
        Err(_) => Err(format!("no answer within {} s", REQUEST_TIMEOUT.as_secs())),
    }
}

/// Writes `spec` over `found`. Fails if another process has changed the Lease since it was read.
async fn write(
    api: &Api<Lease>,
    candidacy: &Candidacy,
    found: Option<Lease>,
    spec: LeaseSpec,
) -> Result<Lease, String> {
    let is_new = found.is_none();
    let mut lease = found.unwrap_or_else(|| Lease {
        metadata: ObjectMeta { name: Some(candidacy.name.clone()), ..ObjectMeta::default() },
        spec: None,
    });
    if let Some(term) = candidacy.term {
        lease.annotations_mut().insert(TERM.to_owned(), format!("{}/{}", term.number, term.owner));
    }
    lease.spec = Some(spec);
    let parameters = PostParams::default();
    if is_new {
        with_timeout(api.create(&parameters, &lease)).await
    } else {
        with_timeout(api.replace(&candidacy.name, &parameters, &lease)).await
    }
}

/// Acquires and renews the Lease whenever it is available, and releases it once `stopped` becomes true.
/// `held` receives the time until which this process holds it.
pub async fn keep(
    client: Client,
    candidacy: Candidacy,
    held: watch::Sender<Option<BootTime>>,
    mut stopped: watch::Receiver<bool>,
) {
    let api: Api<Lease> = Api::default_namespaced(client);
    let mut candidate = Candidate { candidacy: candidacy.clone(), observed: None };
    let mut last_written = None;
    let mut has_warned = false;
    loop {
        let result = step(&api, &mut candidate, &mut last_written, &held).await;
        if let Err(error) = &result
            && !has_warned
        {
            tracing::warn!(error, "the Lease {} cannot be acquired: {}", candidacy.name, candidacy.impact);
        }
        has_warned = result.is_err();
        tokio::select! {
            () = tokio::time::sleep(candidacy.renew_every()) => {}
            // A dropped sender also stops the loop.
            _ = stopped.wait_for(|stop| *stop) => break,
        }
    }
    if held.send_replace(None).is_some()
        && let Err(error) = release(&api, &candidacy).await
    {
        tracing::info!(
            error,
            "the Lease {} was not released; it expires in {} s",
            candidacy.name,
            candidacy.duration_seconds
        );
    }
}

/// Runs one round of the election. `last_written` is the Lease as last written, which saves a read while no
/// other process changes it.
async fn step(
    api: &Api<Lease>,
    candidate: &mut Candidate,
    last_written: &mut Option<Lease>,
    held: &watch::Sender<Option<BootTime>>,
) -> Result<(), String> {
    let requested_at = boot_now();
    let found = match last_written.take() {
        Some(written) => Some(written),
        None => with_timeout(api.get_opt(&candidate.candidacy.name)).await?,
    };
    let record = found.as_ref().map(Record::of);
    let Some(spec) = candidate.next_spec(record.as_ref(), boot_now(), Timestamp::now()) else {
        held.send_replace(None);
        return Ok(());
    };
    *last_written = Some(write(api, &candidate.candidacy, found, spec).await?);
    if held.send_replace(Some(requested_at + candidate.candidacy.renew_within())).is_none() {
        tracing::info!("holds the Lease {}", candidate.candidacy.name);
    }
    Ok(())
}

/// Releases the Lease, so that the next candidate can take it at once.
async fn release(api: &Api<Lease>, candidacy: &Candidacy) -> Result<(), String> {
    let Some(found) = with_timeout(api.get_opt(&candidacy.name)).await? else { return Ok(()) };
    let spec = found.spec.clone().unwrap_or_default();
    if spec.holder_identity.as_ref() != Some(&candidacy.holder) {
        return Ok(());
    }
    let free = LeaseSpec { holder_identity: Some(String::new()), lease_duration_seconds: Some(1), ..spec };
    write(api, candidacy, Some(found), free).await.map(drop)
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::MemberId;

    use super::*;

    fn at(seconds: u64) -> BootTime {
        BootTime::default() + Micros::from_secs(seconds)
    }

    fn candidate(holder: &str, term: Option<Term>) -> Candidate {
        let candidacy = Candidacy {
            name: "it".into(),
            holder: holder.into(),
            term,
            duration_seconds: 15,
            impact: "nothing",
        };
        Candidate { candidacy, observed: None }
    }

    fn record(spec: &LeaseSpec, term: Option<Term>) -> Record {
        Record { spec: spec.clone(), term }
    }

    #[test]
    fn lease_is_taken_over_once_unchanged_for_its_duration() {
        let wall = Timestamp::UNIX_EPOCH;
        // Each candidate has its own clock, so the times of `one` and `two` are unrelated. The Lease lasts 15
        // s.
        let (mut one, mut two) = (candidate("one", None), candidate("two", None));
        let first = one.next_spec(None, at(0), wall).unwrap();
        assert_eq!((first.holder_identity.as_deref(), first.lease_transitions), (Some("one"), Some(0)));
        let found = record(&first, None);
        assert_eq!(two.next_spec(Some(&found), at(100), wall), None, "seen only now, whatever its times say");

        let later = wall + std::time::Duration::from_secs(2);
        let renewed = one.next_spec(Some(&found), at(2), later).unwrap();
        assert_eq!(renewed.acquire_time, first.acquire_time);
        assert_ne!(renewed.renew_time, first.renew_time);
        let found = record(&renewed, None);
        assert_eq!(two.next_spec(Some(&found), at(114), wall), None, "renewed");
        assert_eq!(two.next_spec(Some(&found), at(128), wall), None);
        // The record has been unchanged for 15 s, since 114.
        let taken = two.next_spec(Some(&found), at(129), wall).unwrap();
        assert_eq!((taken.holder_identity.as_deref(), taken.lease_transitions), (Some("two"), Some(1)));
        assert_eq!(one.next_spec(Some(&record(&taken, None)), at(30), wall), None, "it has lost it");

        let free = LeaseSpec { holder_identity: Some(String::new()), ..taken };
        assert!(one.next_spec(Some(&record(&free, None)), at(31), wall).is_some(), "given back");
    }

    #[test]
    fn higher_term_takes_the_lease_at_once_and_lower_term_after_expiry() {
        let term = |number| Some(Term { number, owner: MemberId::default() });
        let wall = Timestamp::UNIX_EPOCH;
        let (mut old, mut new) = (candidate("old", term(4)), candidate("new", term(5)));
        let first = record(&old.next_spec(None, at(0), wall).unwrap(), term(4));
        let taken = record(&new.next_spec(Some(&first), at(1), wall).unwrap(), term(5));
        assert_eq!(old.next_spec(Some(&taken), at(2), wall), None, "it hears of its successor");
        // A lower term takes the Lease after 15 s without a renewal. This is needed because terms start over
        // when the agents are reinstalled.
        assert!(old.next_spec(Some(&taken), at(17), wall).is_some());
        let mut reelected = candidate("old", term(6));
        let spec = reelected.next_spec(Some(&first), at(1), wall).unwrap();
        assert_eq!(spec.lease_transitions, Some(1), "elected again");
    }
}
