//! The operator's plan for the agents, which `codeco install ocm` writes as annotations of the
//! `ClusterManagementAddOn`. Both versions of that kind have them in the same place.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use codeco_protocol::units::Micros;

/// Annotation with the name of an `AddOnTemplate`: the wanted one in a plan, and a cluster's own in its record.
pub(super) const TEMPLATE: &str = "codeco.he-codeco.eu/template";
const PLACEMENT: &str = "codeco.he-codeco.eu/placement";
const MAX_FAILURES: &str = "codeco.he-codeco.eu/max-failures";
const DEADLINE_SECONDS: &str = "codeco.he-codeco.eu/update-deadline-seconds";

/// Label of the `ManagedCluster`s that get a new version first. Its value is `true`.
pub const CANARY_LABEL: &str = "codeco.he-codeco.eu/canary";
/// Label that a template gives the nodes of its agents; the value is the template's name. Agents of every release
/// report their labels, so the hub also recognises an earlier image.
pub const TEMPLATE_LABEL: &str = "codeco.he-codeco.eu/addon-template";

/// The number of clusters that may fail without stopping an update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Allowance {
    /// A fixed number.
    Count(u16),
    /// A share of the clusters that have got the update so far.
    Percent(u8),
}

impl Allowance {
    /// Returns the number for `updated` clusters. A share is rounded up, as by OCM (`calculateRolloutSize` in
    /// sdk-go's pkg/apis/cluster/v1alpha1/rollout.go).
    pub(super) fn among(self, updated: usize) -> usize {
        match self {
            Self::Count(count) => usize::from(count),
            Self::Percent(percent) => (updated * usize::from(percent)).div_ceil(100),
        }
    }
}

impl FromStr for Allowance {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let allowance = match text.strip_suffix('%') {
            Some(share) => share.parse::<u8>().ok().filter(|share| *share <= 100).map(Self::Percent),
            None => text.parse().ok().map(Self::Count),
        };
        allowance.ok_or("expected a number, or a share such as 10%")
    }
}

impl fmt::Display for Allowance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(f, "{count}"),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

/// The agents that the clusters should run, and the limits of an update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// Name of the `AddOnTemplate`.
    pub template: String,
    /// The `Placement` that selects the clusters, as `namespace/name`.
    pub placement: String,
    /// Clusters that may fail.
    pub max_failures: Allowance,
    /// Time in which the new agents of a cluster must run.
    pub deadline: Micros,
}

impl Plan {
    /// Returns the annotations that state this plan.
    #[must_use]
    pub fn annotations(&self) -> BTreeMap<String, String> {
        let all = [
            (TEMPLATE, self.template.clone()),
            (PLACEMENT, self.placement.clone()),
            (MAX_FAILURES, self.max_failures.to_string()),
            (DEADLINE_SECONDS, self.deadline.to_duration().as_secs().to_string()),
        ];
        all.map(|(key, value)| (key.to_owned(), value)).into()
    }

    /// Reads a plan. The error names the annotation that is missing or invalid.
    pub(super) fn read(annotations: &BTreeMap<String, String>) -> Result<Self, String> {
        Ok(Self {
            template: parse(annotations, TEMPLATE)?,
            placement: parse(annotations, PLACEMENT)?,
            max_failures: parse(annotations, MAX_FAILURES)?,
            deadline: Micros::from_secs(parse::<u32>(annotations, DEADLINE_SECONDS)?.into()),
        })
    }
}

fn parse<T: FromStr>(annotations: &BTreeMap<String, String>, key: &str) -> Result<T, String> {
    let text = annotations.get(key).filter(|text| !text.is_empty());
    text.and_then(|text| text.parse().ok())
        .ok_or_else(|| format!("its annotation {key} is missing or invalid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_is_read_as_it_was_written_and_a_wrong_annotation_is_named() {
        let plan = Plan {
            template: "codeco-1".to_owned(),
            placement: "codeco/all".to_owned(),
            max_failures: Allowance::Percent(10),
            deadline: Micros::from_secs(600),
        };
        let mut annotations = plan.annotations();
        assert_eq!(Plan::read(&annotations), Ok(plan));
        annotations.insert(MAX_FAILURES.to_owned(), "101%".to_owned());
        assert!(Plan::read(&annotations).unwrap_err().contains(MAX_FAILURES));
    }

    #[test]
    fn share_is_rounded_up_and_a_count_holds_for_any_number_of_clusters() {
        let among = |text: &str, updated| text.parse::<Allowance>().unwrap().among(updated);
        assert_eq!([among("10%", 0), among("10%", 1), among("10%", 50), among("10%", 51)], [0, 1, 5, 6]);
        assert_eq!([among("0", 50), among("60", 50)], [0, 60]);
    }
}
