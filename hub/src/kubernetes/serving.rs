//! The step that a round of reconciliation takes for one object: applying or deleting its application, and writing
//! its status and events.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use codeco_api::as_author;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::evidence::NewEvent;
use codeco_protocol::api::{
    AppPhase, AppView, CodecoApp, EventType, EventView, ReplicaView, RolledBack, codes, rfc3339,
};
use codeco_protocol::ids::{AppName, ClusterName, Namespace};
use codeco_protocol::objects::GivenObject;
use codeco_protocol::units::{Micros, WallTime};
use kube::ResourceExt as _;
use kube::api::DynamicObject;

use super::admission::{NotAdmitted, admit};
use super::claim::{ClaimAction, claimed_by};
use super::controller::{Server, key};
use super::events::{AppEventRecorder, events_since, scalings, spec_warnings};
use super::judge::{Judgement, Reason, Sight, Stage};
use super::objects::{FINALIZER, REAPPLY, claim_object, manifest, remove_finalizer, write_status};
use super::scale::Followers;
use super::signs::is_about_objects;
use super::sources::{SourceError, Sources, Watched};
use super::status::{AppHealth, AppStatus, BYPASSED};
use super::tracked::{Attempt, Outcome, Review, TrackedObject, Wait};
use crate::fleet::Filter;
use crate::ocm::Delivery;

/// The name under which the log of changes lists the controller's orders.
const AUTHOR: &str = "Kubernetes";
/// Delay before retrying an apply that was refused temporarily: an application of that name was still being
/// deleted, or the home was full.
const CONFLICT_RETRY: Micros = Micros::from_secs(5);
/// HTTP status of such a temporary refusal.
const CONFLICT: u16 = 409;
/// Delay before retrying an apply that the home has not answered. It leaves a round for the status.
const UNANSWERED_RETRY: Micros = Micros::from_secs(1);
/// Minimum interval between status writes in which only numbers have changed, such as the time for which a
/// node has been silent.
const NUMBERS_ONLY_INTERVAL: Micros = Micros::from_secs(60);
/// Maximum number of applications whose warnings are read in one round, and the timeout of one read.
const EVENT_READS_MAX: usize = 2;
const EVENT_READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of events in one read.
const EVENTS_MAX: u32 = 200;

/// An application, as the fleet lists it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Listed<'a> {
    pub(super) app: &'a AppView,
    pub(super) replicas: &'a [ReplicaView],
}

/// All that the steps of one round share.
pub(super) struct Round<'a> {
    pub(super) server: &'a Server,
    pub(super) recorder: &'a AppEventRecorder,
    /// `None` if no objects travel from this cluster.
    pub(super) sources: Option<&'a Sources>,
    pub(super) unheard: &'a BTreeSet<ClusterName>,
    /// The reason why the fleet lists nothing.
    pub(super) failure: Option<&'a str>,
    pub(super) is_list_complete: bool,
    /// Number of applications that have wanted their warnings read.
    pub(super) event_reads: AtomicUsize,
}

fn objects_changed() -> Judgement {
    let message = "an object that it uses has changed, and is about to be applied";
    Judgement::reconciling(Reason::ObjectsChanged, message.to_owned())
}

/// Withdraws `Ready` from an application whose objects have changed, without waiting for the fleet's lists. Helm
/// reads the status right after its last write, and would take the earlier `Ready` for its own.
pub(super) async fn withdraw_readiness(server: &Server, tracked: &mut TrackedObject) {
    let before = tracked.written_status.as_ref().filter(|it| it.is_ready());
    if before.is_none() || tracked.sources.changed_at().is_none() {
        return;
    }
    let status = AppStatus::new(tracked.generation(), &objects_changed(), &rfc3339(wall_now()));
    let status = status.over(before).with_transition_times(before);
    // After a failure, the next round writes it.
    if write_status(&server.client, &tracked.object, &status).await.is_ok() {
        tracked.written_status = Some(status);
    }
}

impl Round<'_> {
    /// Performs the next step for an object.
    pub(super) async fn step(
        &self,
        tracked: &mut TrackedObject,
        action: ClaimAction,
        listed: Option<Listed<'_>>,
    ) -> Result<(), String> {
        let has_finalizer = tracked.object.finalizers().iter().any(|name| name == FINALIZER);
        let is_deleted = tracked.object.metadata.deletion_timestamp.is_some();
        match action {
            ClaimAction::Ignore => Ok(()),
            // Only other finalizers hold the object, and it was never applied to the fleet.
            _ if is_deleted && !has_finalizer => Ok(()),
            ClaimAction::WriteStatus => self.write_status_for_absent_hub(tracked, listed).await,
            ClaimAction::Serve if is_deleted => self.delete(tracked, listed).await,
            ClaimAction::Serve if has_finalizer => self.serve(tracked, listed).await,
            // Add the finalizer before applying, or a deletion in between would leave the replicas running.
            ClaimAction::Claim | ClaimAction::Serve => {
                let claimed =
                    claim_object(&self.server.client, &tracked.object, self.server.hub_id()).await?;
                // The watch would bring the claimed object only for the next round.
                let Some(claimed) = claimed.filter(|_| !is_deleted) else { return Ok(()) };
                *tracked = TrackedObject::new(claimed);
                self.serve(tracked, listed).await
            }
        }
    }

    /// Returns `true` if the fleet may have the application of an object although it does not list it, because the
    /// home is unreachable.
    async fn may_have_unlisted(&self, object: &DynamicObject) -> bool {
        if self.is_list_complete || self.failure.is_some() {
            return !self.is_list_complete;
        }
        let namespace = Namespace::new(object.namespace().unwrap_or_default());
        let (Ok(namespace), Ok(app)) = (namespace, AppName::new(object.name_any())) else { return false };
        let filter = Filter { namespace: Some(namespace), app: Some(app), ..Filter::default() };
        // Absence is proven only by an answer with neither items nor warnings.
        !self
            .server
            .fleet
            .apps(filter)
            .await
            .is_ok_and(|found| found.items.is_empty() && found.warnings.is_empty())
    }

    /// Deletes the application first, and releases the object once the fleet no longer has it.
    async fn delete(&self, tracked: &mut TrackedObject, listed: Option<Listed<'_>>) -> Result<(), String> {
        let object = &tracked.object;
        let Some(Listed { app, .. }) = listed else {
            if self.may_have_unlisted(object).await {
                return Ok(());
            }
            return remove_finalizer(&self.server.client, object).await;
        };
        if app.phase == AppPhase::Deleting {
            let clusters: Vec<_> = app.clusters.iter().map(ClusterName::as_str).collect();
            let message = format!("it is deleted once its replicas have stopped in: {}", clusters.join(", "));
            return self.report(tracked, &Judgement::reconciling(Reason::Deleting, message), listed).await;
        }
        match as_author(AUTHOR, self.server.fleet.delete(app.namespace.clone(), app.name.clone())).await {
            Err(error) if error.status != 404 => Err(error.body.message),
            _ => Ok(()),
        }
    }

    async fn serve(&self, tracked: &mut TrackedObject, listed: Option<Listed<'_>>) -> Result<(), String> {
        let (namespace, name) = (tracked.object.namespace().unwrap_or_default(), tracked.object.name_any());
        if let Some(bypass) = self.server.objects.of(&namespace, &name).and_then(|object| object.bypass) {
            let message = format!(
                "the application was {} past this object {bypass}; change the spec or the annotation {REAPPLY} to \
                 apply the object again",
                if listed.is_none() && self.is_list_complete { "deleted" } else { "changed" }
            );
            return self.report(tracked, &Judgement::stalled(Reason::Bypassed, message), listed).await;
        }
        if tracked.attempt.is_none() && tracked.was_accepted() && listed.is_some() {
            // A home that has just started may keep an apply waiting, so the status comes first.
            tracked.note_attempt(Outcome::TakenEarlier, Some(Micros::ZERO));
        } else if tracked.is_due(boot_now()) {
            // The status is written in the next round, whose lists are newer than the apply.
            self.apply(tracked).await;
            return Ok(());
        }
        let Some(attempt) = tracked.attempt.clone() else { return Ok(()) };
        let judgement = match (attempt.outcome, listed) {
            (Outcome::Refused(message), _) if attempt.retry_at.is_some() => {
                tracked.wait.judge.judge_passing_refusal(boot_now(), tracked.terms(), message)
            }
            (Outcome::Refused(message), _) => Judgement::refused(Stage::Stalled, message),
            (Outcome::Unanswered(why), _) => Judgement::delayed(Reason::HomeUnavailable, why),
            (Outcome::Taken(_), Some(_)) if tracked.sources.changed_at().is_some() => objects_changed(),
            (Outcome::Taken(_), Some(listed)) => self.judge(tracked, listed).await,
            (Outcome::TakenEarlier, Some(listed)) => {
                let judgement = self.judge(tracked, listed).await;
                // A hub that was restored from a backup may have an earlier spec, so only an apply makes it ready.
                let was_ready = tracked.written_status.as_ref().is_some_and(AppStatus::is_ready);
                if judgement.stage == Stage::Ready && !was_ready {
                    return Ok(());
                }
                judgement
            }
            (_, None) => {
                if !self.may_have_unlisted(&tracked.object).await {
                    // The application was deleted by other means, but the object still exists, so apply it again.
                    tracked.attempt = None;
                    return Ok(());
                }
                Judgement::unknown(self.failure.unwrap_or("the application's home is unreachable").to_owned())
            }
        };
        self.report(tracked, &judgement, listed).await
    }

    /// Applies the object's spec, and notes the outcome.
    async fn apply(&self, tracked: &mut TrackedObject) {
        let wait = Wait::begin();
        let (outcome, retry_after) = match self.admitted_manifest(tracked).await {
            Ok(app) => match self.read_objects(&app, tracked).await {
                Ok(objects) => self.submit(tracked, app, objects).await,
                Err(error) => (Outcome::Refused(error.to_string()), Some(CONFLICT_RETRY)),
            },
            Err(outcome) => {
                tracked.sources = Watched::default();
                outcome
            }
        };
        // A retry that changes nothing continues the wait.
        let is_same = |attempt: &Attempt| match (&attempt.outcome, &outcome) {
            (Outcome::Refused(_), Outcome::Refused(_)) => true,
            (before, after) => before == after,
        };
        if !tracked.current_attempt().is_some_and(is_same) {
            // The apply after a restart of the hub changes nothing, so no node is asked about it.
            if tracked.current_attempt().is_none_or(|attempt| attempt.outcome != Outcome::TakenEarlier) {
                tracked.review = Some(Review::of(&wait));
                tracked.announced.begin_version();
            }
            tracked.begin_wait(wait);
            if let Outcome::Refused(reason) = &outcome {
                self.record_refusal(&tracked.object, reason);
            }
        }
        let refusal = if let Outcome::Refused(reason) = &outcome { Some(reason.clone()) } else { None };
        self.server.objects.set_refusal(&key(&tracked.object), refusal);
        tracked.note_attempt(outcome, retry_after);
    }

    /// Returns the object's manifest if the hub may apply it, and otherwise the outcome and the pause before a retry.
    async fn admitted_manifest(
        &self,
        tracked: &TrackedObject,
    ) -> Result<CodecoApp, (Outcome, Option<Micros>)> {
        let app = manifest(&tracked.object).map_err(|error| (Outcome::Refused(error), None))?;
        match admit(self.server, &tracked.object).await {
            Ok(()) => Ok(app),
            // An administrator may change the namespace's label.
            Err(NotAdmitted::Refused(reason)) => Err((Outcome::Refused(reason), Some(CONFLICT_RETRY))),
            Err(NotAdmitted::Undecided(_)) if tracked.was_accepted() => {
                Err((Outcome::TakenEarlier, Some(CONFLICT_RETRY)))
            }
            Err(NotAdmitted::Undecided(reason)) => Err((Outcome::Unanswered(reason), Some(UNANSWERED_RETRY))),
        }
    }

    /// Makes a refusal visible to `codeco get events`. The fleet has either no such application, or its last version.
    fn record_refusal(&self, object: &DynamicObject, reason: &str) {
        let event = NewEvent {
            kind: EventType::Warning,
            reason: "AppRefused",
            object_kind: "App",
            object: object.name_any(),
            message: format!("its CodecoApp was not applied: {reason}"),
        };
        self.server.member.events.record_in(object.namespace().and_then(|name| name.parse().ok()), event);
    }

    async fn read_objects(
        &self,
        app: &CodecoApp,
        tracked: &mut TrackedObject,
    ) -> Result<Vec<GivenObject>, SourceError> {
        match self.sources {
            Some(sources) => sources.read(app, &mut tracked.sources).await,
            None => Ok(Vec::new()),
        }
    }

    /// Gives an application to the fleet. Returns the outcome, and the pause before a retry.
    async fn submit(
        &self,
        tracked: &TrackedObject,
        app: CodecoApp,
        objects: Vec<GivenObject>,
    ) -> (Outcome, Option<Micros>) {
        match as_author(AUTHOR, self.server.fleet.apply(vec![app], objects, None)).await {
            Ok(applied) => {
                if let Some(applied) = applied.first().filter(|_| !tracked.was_accepted()) {
                    self.recorder.record(&tracked.object, spec_warnings(&applied.warnings));
                }
                (Outcome::Taken(applied.first().map_or(0, |it| it.generation)), None)
            }
            // The hub applied this spec before it restarted, and another member has adopted the application.
            Err(error) if error.body.code == codes::APP_ELSEWHERE.as_str() && tracked.was_accepted() => {
                (Outcome::Taken(0), None)
            }
            // The spec was refused. A conflict ends, the fleet's rules may change, and an object or a class may follow.
            Err(error) if (400..500).contains(&error.status) => {
                let may_pass = error.status == CONFLICT
                    || error.body.code == codes::OBJECT_MISSING.as_str()
                    || error.body.code == codes::SOURCE_CLASS_MISSING.as_str()
                    || error.body.code == codes::RULES_REFUSED.as_str();
                (Outcome::Refused(error.body.message), may_pass.then_some(CONFLICT_RETRY))
            }
            Err(_) if tracked.was_accepted() => (Outcome::TakenEarlier, Some(CONFLICT_RETRY)),
            Err(error) => (Outcome::Unanswered(error.body.message), Some(UNANSWERED_RETRY)),
        }
    }

    fn deliveries(&self, app: &AppView) -> Vec<Delivery> {
        self.server.deliveries.of(app.namespace.as_str(), app.name.as_str())
    }

    fn sight<'a>(
        &'a self,
        tracked: &TrackedObject,
        listed: Listed<'a>,
        deliveries: &'a [Delivery],
    ) -> Sight<'a> {
        let Listed { app, replicas } = listed;
        let generation = match tracked.attempt.as_ref().map(|attempt| &attempt.outcome) {
            Some(Outcome::Taken(generation)) => *generation,
            _ => 0,
        };
        let terms = tracked.terms();
        Sight {
            app,
            replicas,
            deliveries,
            are_deliveries_stale: false,
            unheard: self.unheard,
            generation,
            terms,
        }
    }

    /// Judges an application that the fleet has taken.
    async fn judge(&self, tracked: &mut TrackedObject, listed: Listed<'_>) -> Judgement {
        let has_withdrawn = |rollback: &&RolledBack| {
            manifest(&tracked.object).is_ok_and(|spec| rollback.has_withdrawn_but_for_contents(&spec))
        };
        if let Some(rollback) = listed.app.rolled_back.as_ref().filter(has_withdrawn) {
            return Judgement::stalled(
                Reason::RolledBack,
                format!("{rollback}; change the spec to try again"),
            );
        }
        // The age of the deliveries is read first, so they are at least that new.
        let are_deliveries_stale = tracked.terms().may_be_delivered
            && tracked.attempt.as_ref().is_some_and(|attempt| self.server.deliveries.predate(attempt.at));
        let deliveries = self.deliveries(listed.app);
        let sight = Sight { are_deliveries_stale, ..self.sight(tracked, listed, &deliveries) };
        let judgement = tracked.wait.judge.judge(boot_now(), &sight);
        match judgement.reason {
            Reason::AllReplicasReady => {
                self.review(tracked, listed.app).await;
                tracked.begin_wait(Wait::begin());
            }
            // No pod is being started, so no node has anything to add about one.
            Reason::JobRunning | Reason::JobFailed => self.review(tracked, listed.app).await,
            // Only a lead that is heard can say what the replica of a silent node waits for.
            Reason::ReplicasNotHeard if listed.app.progressing().is_none() && !sight.has_silent_node() => {}
            _ => self.read_warnings(tracked, listed.app).await,
        }
        judgement
    }

    /// Counts a read of warnings, and returns `true` if the round has room for it.
    fn may_read_warnings(&self) -> bool {
        self.event_reads.fetch_add(1, Ordering::Relaxed) < EVENT_READS_MAX
    }

    /// Copies the fleet's warnings about an application to its object, if that is due.
    async fn read_warnings(&self, tracked: &mut TrackedObject, app: &AppView) {
        if !tracked.wait.are_warnings_due(boot_now()) || !self.may_read_warnings() {
            return;
        }
        if tracked.review.is_none() {
            tracked.review = Some(Review::of(&tracked.wait));
        }
        let warnings = self.warnings_about(app, tracked.wait.since).await;
        tracked.wait.note_warnings_read(boot_now());
        let Some(warnings) = warnings else { return };
        tracked.wait.judge.handle_warnings(&warnings);
        self.recorder.record(&tracked.object, tracked.announced.copies_of(&warnings));
    }

    /// Copies the warnings about an application's objects that the wait has missed, if that is due.
    async fn review(&self, tracked: &mut TrackedObject, app: &AppView) {
        let due = tracked.review.take_if(|review| review.comes_due(boot_now()) && self.may_read_warnings());
        let Some(review) = due else { return };
        let mut warnings = self.warnings_about(app, review.since).await.unwrap_or_default();
        warnings.retain(is_about_objects);
        self.recorder.record(&tracked.object, tracked.announced.copies_of(&warnings));
    }

    /// Asks the fleet for its warnings about an application's replicas and objects.
    async fn warnings_about(&self, app: &AppView, since: WallTime) -> Option<Vec<EventView>> {
        let filter = Filter {
            namespace: Some(app.namespace.clone()),
            app: Some(app.name.clone()),
            since: Some(since.0),
            limit: Some(EVENTS_MAX),
            ..Filter::default()
        };
        let read =
            tokio::time::timeout(EVENT_READ_TIMEOUT, self.server.fleet.events(filter, Vec::new())).await;
        let mut warnings = read.ok()?.ok()?.items;
        // An event without a namespace may be about another team's application of this name.
        warnings.retain(|event| {
            event.kind == EventType::Warning
                && (event.object.kind == "Replica" || is_about_objects(event))
                && event.object.namespace.as_ref() == Some(&app.namespace)
        });
        Some(warnings)
    }

    /// Writes the status of an object whose hub is unreachable. Changes to its spec wait, because only that hub
    /// can apply them.
    async fn write_status_for_absent_hub(
        &self,
        tracked: &mut TrackedObject,
        listed: Option<Listed<'_>>,
    ) -> Result<(), String> {
        let generation = tracked.generation();
        let written = tracked.written_status.as_ref();
        // Only that hub knows when a refusal or a bypass ends.
        let stands = |status: &AppStatus| {
            status.observed_generation == generation
                && (status.status == AppHealth::Error || status.holding(BYPASSED).is_some())
        };
        if written.is_some_and(stands) {
            return Ok(());
        }
        // The spec has not changed since the last status, so the fleet's view is up to date.
        if let Some(listed) = listed.filter(|_| tracked.was_accepted()) {
            let judgement = self.judge(tracked, listed).await;
            return self.report(tracked, &judgement, Some(listed)).await;
        }
        let hub = claimed_by(&tracked.object).unwrap_or_default();
        let message =
            format!("hub {hub} serves this and is unreachable: replicas keep running, changes wait for it");
        if tracked.was_accepted() {
            return self.report(tracked, &Judgement::unknown(message), None).await;
        }
        let status = AppStatus::waiting(written, generation, &message, &rfc3339(wall_now()));
        self.write(tracked, status, &[]).await
    }

    async fn report(
        &self,
        tracked: &mut TrackedObject,
        judgement: &Judgement,
        listed: Option<Listed<'_>>,
    ) -> Result<(), String> {
        let mut status = AppStatus::new(tracked.generation(), judgement, &rfc3339(wall_now()));
        let followers = Followers::of(&tracked.object.data["spec"]);
        status.selector = followers.selector(tracked.object.metadata.name.as_deref().unwrap_or_default());
        let Some(listed) = listed else {
            // An autoscaler would read a missing number as zero.
            status.replicas = tracked.written_status.as_ref().and_then(|written| written.replicas);
            return self.write(tracked, status, &[]).await;
        };
        let deliveries = self.deliveries(listed.app);
        status.replicas = followers.replicas(listed.app, &deliveries);
        let status = status.with_replicas(&self.sight(tracked, listed, &deliveries));
        self.write(tracked, status, listed.replicas).await
    }

    /// Writes the status if it has changed, and records events for the changes.
    async fn write(
        &self,
        tracked: &mut TrackedObject,
        status: AppStatus,
        replicas: &[ReplicaView],
    ) -> Result<(), String> {
        let before = tracked.written_status.as_ref();
        let status = status.with_transition_times(before);
        let now = boot_now();
        let is_written_recently = now < tracked.written_at + NUMBERS_ONLY_INTERVAL;
        // Skip the write if nothing has changed, or if only numbers have and the last write was recent.
        if before.is_some_and(|written| {
            *written == status
                || (is_written_recently && written.without_numbers() == status.without_numbers())
        }) {
            return Ok(());
        }
        write_status(&self.server.client, &tracked.object, &status).await?;
        let mut events = events_since(&mut tracked.announced, before, &status, replicas);
        events
            .extend(before.map_or_default(|before| scalings(&tracked.object.data["spec"], before, &status)));
        self.recorder.record(&tracked.object, events);
        tracked.written_status = Some(status);
        tracked.written_at = now;
        Ok(())
    }
}
