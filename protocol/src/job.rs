//! The settings of a job that 0.2.0 lacks, and the name and the cause of a run.
//!
//! The settings are extensions of a [`WorkloadSpec`]. Their defaults leave no trace, so that they change no
//! specification of an earlier release.

use crate::api::{RunTrigger, rfc3339};
use crate::extension::{Content, ExtensionError, numbers};
use crate::units::{Micros, WallTime};
use crate::workload::{RestartPolicy, WorkloadSpec};
use crate::zone::Zone;

/// Variable with the name of a job's run.
pub const ENV_RUN: &str = "CODECO_RUN";
/// The highest `backoffLimit`.
pub const BACKOFF_LIMIT_MAX: u32 = 1_000;

#[derive(Clone, PartialEq, prost::Message)]
struct BackoffLimitField {
    #[prost(uint32, tag = "1")]
    retries: u32,
}

impl Content for BackoffLimitField {
    const NUMBER: u16 = numbers::BACKOFF_LIMIT;
}

#[derive(Clone, PartialEq, prost::Message)]
struct TimeZoneField {
    #[prost(string, tag = "1")]
    name: String,
}

impl Content for TimeZoneField {
    const NUMBER: u16 = numbers::TIME_ZONE;
}

impl WorkloadSpec {
    /// Returns the number of times that a run is retried after a failure, if the job has a limit.
    #[must_use]
    pub fn backoff_limit(&self) -> Option<u32> {
        let field: BackoffLimitField = self.extensions.get().ok()??;
        self.is_job().then_some(field.retries)
    }

    /// Sets or removes the limit on retries.
    ///
    /// # Errors
    /// [`ExtensionError::Full`], only if the specification had no limit before.
    pub fn set_backoff_limit(&mut self, limit: Option<u32>) -> Result<(), ExtensionError> {
        self.extensions.remove(numbers::BACKOFF_LIMIT);
        limit.map_or(Ok(()), |retries| self.extensions.set(&BackoffLimitField { retries }))
    }

    /// Returns the policy for a container that exits after `retries` retries of this copy. With a limit, a job is
    /// retried under either of its policies, as the pods of a Job are
    /// (kubernetes.io/docs/concepts/workloads/controllers/job, «Pod backoff failure policy»).
    #[must_use]
    pub fn restart_policy_after(&self, retries: u32) -> RestartPolicy {
        match self.backoff_limit() {
            None => self.restart,
            Some(limit) if retries < limit => RestartPolicy::OnFailure,
            Some(_) => RestartPolicy::Never,
        }
    }

    /// Takes the retries and the time that a run has used on this node from its limits. A runtime counts both anew
    /// for each start, and each retry of a pod is one.
    pub fn deduct_from_run(&mut self, retries: u32, elapsed: Micros) {
        if let Some(limit) = self.backoff_limit() {
            // The limit takes the place of the earlier one, so there is room for it.
            let _ = self.set_backoff_limit(Some(limit.saturating_sub(retries)));
        }
        let Some(deadline) = self.run_deadline().filter(|_| elapsed >= Micros::from_secs(1)) else { return };
        let Ok(mut pod) = serde_json::from_str::<serde_json::Value>(&self.pod_spec_json) else { return };
        // Kubernetes accepts no deadline of zero.
        let seconds_left = deadline.0.saturating_sub(elapsed.0).div_ceil(1_000_000).max(1);
        pod["activeDeadlineSeconds"] = seconds_left.into();
        self.pod_spec_json = pod.to_string();
    }

    /// Returns the name of the schedule's time zone, unless that is UTC.
    #[must_use]
    pub fn time_zone(&self) -> Option<String> {
        self.extensions.get::<TimeZoneField>().ok()?.map(|field| field.name)
    }

    /// Sets the time zone of the schedule.
    ///
    /// # Errors
    /// [`ExtensionError::Full`].
    pub fn set_time_zone(&mut self, zone: Zone) -> Result<(), ExtensionError> {
        self.extensions.remove(numbers::TIME_ZONE);
        match zone.name() {
            "UTC" | "Etc/UTC" => Ok(()),
            name => self.extensions.set(&TimeZoneField { name: name.to_owned() }),
        }
    }

    /// Returns the text of the schedule, followed by its time zone unless that is UTC.
    #[must_use]
    pub fn schedule_text(&self) -> Option<String> {
        let text = self.settings.schedule.as_ref()?.as_str();
        Some(self.time_zone().map_or_else(|| text.to_owned(), |zone| format!("{text} in {zone}")))
    }

    /// Returns the generation that a copy's run stands for; `None` for a run at a scheduled time.
    #[must_use]
    pub fn run_ordered_in(&self) -> Option<u64> {
        if self.settings.schedule.is_none() {
            return Some(self.generation);
        }
        let run = self.run();
        run.is_ordered.then_some(run.served_order)
    }

    /// Returns the time for which a copy's run was due.
    #[must_use]
    pub fn run_scheduled_at(&self) -> Option<WallTime> {
        self.run_name().filter(|_| self.run_ordered_in().is_none())
    }

    /// Returns the cause of a copy's run.
    #[must_use]
    pub fn run_trigger(&self) -> RunTrigger {
        let orders = self.run_orders();
        match self.run_ordered_in() {
            None => RunTrigger::Schedule,
            Some(generation) if generation == orders.restarted_in => RunTrigger::Restart,
            Some(generation) if generation == orders.ordered_in => RunTrigger::Run,
            Some(_) if self.settings.schedule.is_some() => RunTrigger::Run,
            Some(_) => RunTrigger::Apply,
        }
    }

    /// Returns the name by which users know a copy's run: its scheduled time in UTC, as in `20270101T023000Z`, or
    /// the generation that asked for it, as in `g7`. All tries of a run have the same, on any node.
    #[must_use]
    pub fn run_label(&self) -> String {
        match self.run_scheduled_at() {
            Some(at) => format!("{:.15}Z", rfc3339(at).replace(['-', ':'], "")),
            None => format!("g{}", self.run_ordered_in().unwrap_or(self.generation)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::{ManifestError, load_manifests, parse_rfc3339};
    use crate::run::{Run, RunOrders};

    fn read(policy: &str, placement: &str) -> Result<WorkloadSpec, Vec<ManifestError>> {
        let text = format!(
            "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: shop}}
spec:
  codecoapp-msspec:
    - serviceName: job
      podspec: {{restartPolicy: {policy}, activeDeadlineSeconds: 60, containers: [{{name: c, image: i}}]}}
    - serviceName: web
      podspec: {{containers: [{{name: c, image: i}}]}}
  placement: {{{placement}}}
"
        );
        let mut services = load_manifests("shop.yaml", &text)?.remove(0).resolve(3)?.services;
        assert!(services[1].workload.extensions.is_empty(), "the settings of jobs change no server");
        Ok(services.remove(0).workload)
    }

    #[test]
    fn limit_decides_on_retries_under_either_policy() {
        for policy in ["Never", "OnFailure"] {
            let job = read(policy, "backoffLimit: 2").unwrap();
            assert_eq!(job.restart_policy_after(1), RestartPolicy::OnFailure);
            assert_eq!(job.restart_policy_after(2), RestartPolicy::Never);
            let unlimited = read(policy, "").unwrap();
            assert!(unlimited.extensions.is_empty());
            assert_eq!(unlimited.restart_policy_after(9), unlimited.restart);
        }
    }

    #[test]
    fn later_start_has_only_the_rest_of_retries_and_deadline() {
        let mut job = read("Never", "backoffLimit: 2").unwrap();
        job.deduct_from_run(1, Micros::from_millis(20_500));
        assert_eq!((job.backoff_limit(), job.run_deadline()), (Some(1), Some(Micros::from_secs(40))));
        job.deduct_from_run(5, Micros::from_secs(99));
        assert_eq!((job.backoff_limit(), job.run_deadline()), (Some(0), Some(Micros::from_secs(1))));
    }

    #[test]
    fn zone_reaches_the_schedule_and_utc_changes_nothing() {
        let daily = "services: {job: {schedule: '0 2 * * *'}}";
        let mut job = read("Never", &format!("timeZone: asia/tokyo, {daily}")).unwrap();
        assert_eq!(job.schedule_text().unwrap(), "0 2 * * * in Asia/Tokyo");
        assert_eq!(job.schedule().unwrap().next_after(WallTime(0)), parse_rfc3339("1970-01-01T17:00:00Z"));
        assert_eq!(read("Never", &format!("timeZone: UTC, {daily}")), read("Never", daily));

        job.extensions.set(&TimeZoneField { name: "Mars/Jezero".to_owned() }).unwrap();
        assert_eq!(
            job.schedule().unwrap().next_after(WallTime(0)),
            None,
            "a later version's zone is not guessed"
        );
    }

    #[test]
    fn setting_that_no_service_can_use_is_refused() {
        for (policy, placement, expected) in [
            ("Never", "timeZone: Asia/Tokyo", "a schedule"),
            ("Never", "services: {job: {schedule: '@daily', timeZone: Asia/Tokio}}", "Asia/Tokyo"),
            ("Never", "services: {web: {backoffLimit: 1}}", "OnFailure or Never"),
            ("Always", "backoffLimit: 1", "OnFailure or Never"),
        ] {
            let errors = read(policy, placement).unwrap_err();
            assert!(matches!(&errors[..], [only] if only.expected.contains(expected)), "{errors:?}");
        }
    }

    #[test]
    fn run_is_named_by_its_time_or_by_its_order() {
        let named = |job: &WorkloadSpec| (job.run_label(), job.run_trigger());
        assert_eq!(named(&read("Never", "").unwrap()), ("g3".to_owned(), RunTrigger::Apply));
        let mut job = read("Never", "services: {job: {schedule: '@daily'}}").unwrap();
        let name_ms = parse_rfc3339("2027-01-02T00:00:00Z").unwrap().0;
        job.set_run_orders(RunOrders { ordered_in: 2, ..RunOrders::default() });
        job.set_run(Run { name_ms, served_order: 2, ..Run::default() });
        assert_eq!(named(&job), ("20270102T000000Z".to_owned(), RunTrigger::Schedule));
        assert_eq!(job.told_variables(), [(ENV_RUN, job.run_label())]);
        job.set_run(Run { is_ordered: true, ..job.run() });
        assert_eq!(named(&job), ("g2".to_owned(), RunTrigger::Run));
    }
}
