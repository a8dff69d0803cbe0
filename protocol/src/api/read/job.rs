//! Reads the rules of `spec.placement` that only jobs have.

use super::path::Path;
use super::{Fields, Report};
use crate::api::classes::Restart;
use crate::api::manifest::{AppSpec, ServiceSpec};
use crate::api::placement::{Placement, PlacementRules};
use crate::job::BACKOFF_LIMIT_MAX;
use crate::zone::Zone;

pub(super) fn read_time_zone(fields: &Fields<'_>) -> Option<String> {
    let node = fields.non_empty("timeZone")?;
    let text = node.text()?;
    text.parse::<Zone>().map_err(|expected| node.report_expected(expected)).ok().map(|_| text)
}

pub(super) fn read_backoff_limit(fields: &Fields<'_>) -> Option<u32> {
    u32::try_from(fields.get("backoffLimit")?.integer(0, u64::from(BACKOFF_LIMIT_MAX))?).ok()
}

/// Reports a rule that none of its services can use. One for all services passes over the others.
pub(super) fn check_job_rules(report: &Report, path: &Path, spec: &AppSpec, placement: &Placement) {
    let is_job =
        |service: &ServiceSpec| !matches!(service.pod_spec.restart_policy, None | Some(Restart::Always));
    let is_scheduled = |service: &ServiceSpec| placement.rules_for(&service.service_name).schedule.is_some();
    let check = |path: &Path, rules: &PlacementRules, services: &[ServiceSpec]| {
        if rules.backoff_limit.is_some() && !services.iter().any(is_job) {
            let expected =
                "restartPolicy OnFailure or Never in the pod spec: only a job has a limit on retries";
            report.add(&path.key("backoffLimit"), "no job", expected, None);
        }
        if rules.time_zone.is_some() && !services.iter().any(is_scheduled) {
            report.add(
                &path.key("timeZone"),
                "no schedule",
                "a schedule, whose times are in that zone",
                None,
            );
        }
    };
    check(path, &placement.all, &spec.services);
    for service in &spec.services {
        if let Some(own) = placement.services.get(&service.service_name) {
            check(&path.key("services").key(&service.service_name), own, std::slice::from_ref(service));
        }
    }
}
