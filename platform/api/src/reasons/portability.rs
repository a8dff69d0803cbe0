//! The portability of a service, from the survey for one of its replicas.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use codeco_protocol::api::{Bar, Portability, Standing};
use codeco_protocol::ids::ClusterName;

use super::{ClusterFinding, LeadAnswer, Survey};

impl Survey {
    /// Counts the clusters that could run the service. Those in `running` can, also if they have no room for more.
    #[must_use]
    pub fn portability(&self, running: &BTreeSet<ClusterName>) -> Portability {
        let count = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let mut able = running.clone();
        let mut clusters_by_reason: BTreeMap<String, Vec<ClusterName>> = BTreeMap::new();
        // A survey names only some clusters, but counts all that the home's filters allow.
        let mut unknown = self.allowed;
        let mut unlisted_running = count(running.len());
        for finding in &self.findings {
            let is_running = running.contains(&finding.cluster);
            let is_allowed = finding.answer != LeadAnswer::NotAsked;
            unlisted_running -= u32::from(is_running);
            match finding.standing() {
                _ if is_running => {}
                Some(Standing::Fits) => drop(able.insert(finding.cluster.clone())),
                Some(Standing::Refused) => {
                    clusters_by_reason.entry(bar_of(finding)).or_default().push(finding.cluster.clone());
                }
                _ => continue,
            }
            unknown = unknown.saturating_sub(u32::from(is_allowed));
        }
        let mut bars: Vec<Bar> =
            clusters_by_reason.into_iter().map(|(reason, clusters)| Bar { reason, clusters }).collect();
        bars.sort_by_key(|bar| Reverse(bar.clusters.len()));
        Portability {
            clusters: self.known.max(count(able.len())),
            able: count(able.len()),
            unknown: unknown.saturating_sub(unlisted_running),
            bars,
        }
    }
}

/// Returns the first filter that a cluster fails, or else its node that comes nearest to fitting.
fn bar_of(finding: &ClusterFinding) -> String {
    let of_node = || finding.verdicts()?.nodes.first()?.reasons.first();
    finding.reasons.first().or_else(of_node).map_or_else(|| "it has no node".to_owned(), Clone::clone)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reasons::{NodeVerdict, NodeVerdicts};

    fn finding(cluster: &str, reasons: &[&str], answer: LeadAnswer) -> ClusterFinding {
        let reasons = reasons.iter().map(ToString::to_string).collect();
        ClusterFinding { cluster: cluster.parse().unwrap(), reasons, answer }
    }

    fn one_node(failed: Option<&str>) -> LeadAnswer {
        let standing = if failed.is_some() { Standing::Refused } else { Standing::Fits };
        let reasons = failed.map(str::to_owned).into_iter().collect();
        let nodes = vec![NodeVerdict { name: "n".to_owned(), standing, reasons }];
        LeadAnswer::Nodes(NodeVerdicts { known: 1, fit: u32::from(failed.is_none()), nodes })
    }

    #[test]
    fn drain_finds_no_place_in_the_place_that_it_leaves() {
        let standing = |other: LeadAnswer, leaving: &str| {
            let findings = vec![finding("own", &[], one_node(None)), finding("other", &[], other)];
            let survey = Survey { known: 2, allowed: 2, findings, ..Survey::default() };
            survey.elsewhere(&leaving.parse().unwrap()).standing
        };
        for leaving in ["own", "own/n"] {
            assert_eq!(standing(one_node(None), leaving), Standing::Fits);
            assert_eq!(standing(one_node(Some("no camera")), leaving), Standing::Refused);
            assert_eq!(standing(LeadAnswer::Silent(String::new()), leaving), Standing::Silent);
        }
        assert_eq!(standing(one_node(Some("no camera")), "own/m"), Standing::Fits);
    }

    #[test]
    fn silent_and_unasked_clusters_are_neither_able_nor_barred() {
        let findings = vec![
            finding("full-of-it", &[], one_node(Some("not enough cpu"))),
            finding("free", &[], one_node(None)),
            finding("small", &[], one_node(Some("not enough cpu"))),
            finding("off", &[], LeadAnswer::Silent("no answer".to_owned())),
            finding("us-1", &["wrong region"], LeadAnswer::NotAsked),
            finding("us-2", &["wrong region"], LeadAnswer::NotAsked),
        ];
        // Two more are allowed and were not asked; one of them runs the service.
        let survey = Survey { known: 8, allowed: 6, findings, ..Survey::default() };
        let running = ["full-of-it", "unasked"].map(|name| name.parse().unwrap()).into();
        let Portability { clusters, able, unknown, bars } = survey.portability(&running);
        assert_eq!((clusters, able, unknown), (8, 3, 2));
        let bars: Vec<_> = bars.iter().map(|bar| (bar.reason.as_str(), bar.clusters.len())).collect();
        assert_eq!(bars, [("wrong region", 2), ("not enough cpu", 1)]);
    }
}
