//! The state of scheduled jobs whose home is unreachable.
//!
//! A job has no copy before its first run, and a backup has no reports. So only the leader can tell one that waits
//! for its time from one that fits nowhere, or that it has never got.

use std::collections::{BTreeMap, BTreeSet};

use codeco_fabric::cores::shell::{CoreMessage, ask};
use codeco_fabric::peers::InspectRequest;
use codeco_fabric::supervision::ChildRef;
use codeco_placement::election::elector::Elector;
use codeco_placement::home::App;
use codeco_protocol::ids::{AppUid, ClusterName, ServiceName};
use codeco_protocol::token::MandateId;
use futures::future::join_all;
use serde::{Deserialize, Serialize};

use super::fleet::MemberFleet;

/// Maximum number of leaders that are asked for one list. The jobs of other clusters stay unknown.
const CLUSTERS_MAX: usize = 64;

/// A replica that waits for its next time: an item of the answer to [`InspectRequest::ScheduledJobs`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ScheduledJob {
    app: AppUid,
    service: ServiceName,
    index: u32,
    assignment: u64,
    generation: u64,
}

/// Returns the scheduled jobs that wait for their next time in the cluster that this member leads.
///
/// # Errors
/// This member does not lead.
pub async fn scheduled_jobs(elector: &ChildRef<CoreMessage<Elector>>) -> Result<Vec<ScheduledJob>, String> {
    let reply = ask(elector, |elector, _, _| {
        let waiting = elector.elected_lead()?.mandates().filter(|(_, held)| held.awaits_schedule());
        let jobs = waiting.map(|(replica, held)| ScheduledJob {
            app: replica.app,
            service: replica.service.clone(),
            index: replica.index,
            assignment: held.mandate.0,
            generation: held.spec.generation,
        });
        Some(jobs.collect())
    });
    reply.await.map_err(|error| error.to_string())?.ok_or_else(|| "it is no longer the leader".to_owned())
}

fn clusters_with_schedules(app: &App) -> impl Iterator<Item = &ClusterName> {
    let scheduled = app.spec.services.iter().filter(|service| service.spec.schedule().is_some());
    let names: Vec<_> = scheduled.map(|service| &service.name).collect();
    let replicas = app.replicas.iter().filter(move |((service, _), _)| names.contains(&service));
    replicas.filter_map(|(_, replica)| Some(&replica.mandate.as_ref()?.cluster))
}

impl MemberFleet {
    /// Adds to backups what the leaders would report to their home about scheduled jobs.
    pub(super) async fn add_schedule_reports(&self, mut backups: BTreeMap<AppUid, &mut App>) {
        let clusters: BTreeSet<ClusterName> =
            backups.values().flat_map(|app| clusters_with_schedules(app)).cloned().collect();
        let requests = clusters.iter().take(CLUSTERS_MAX).map(|cluster| async move {
            let leader = self.find_lead(cluster).await?;
            let answer = self.inspect_node(leader, InspectRequest::ScheduledJobs).await.ok()?;
            Some((cluster, serde_json::from_slice::<Vec<ScheduledJob>>(&answer).ok()?))
        });
        for (cluster, jobs) in join_all(requests).await.into_iter().flatten() {
            for ScheduledJob { app, service, index, assignment, generation } in jobs {
                if let Some(app) = backups.get_mut(&app) {
                    app.note_awaited_schedule(&(service, index), cluster, MandateId(assignment), generation);
                }
            }
        }
    }
}
