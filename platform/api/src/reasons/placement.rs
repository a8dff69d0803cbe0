//! Both choices of a replica as one view: the sentence, the funnels, the refusals and the times.

use codeco_fabric::evidence::words;
use codeco_protocol::api::{Candidate, CandidateCounts, DecisionLevel, DecisionView, ReplicaPhase, Standing};

use super::{
    Choices, ClusterFinding, FunnelStep, LeadAnswer, PlacementStep, PlacementStepName, PlacementView,
    Refusal, Survey, failed_filters, rejected_standing,
};

/// Maximum number of places in one view.
const REFUSALS_MAX: usize = 256;

impl Choices {
    /// Builds the view. `survey` has the present answers, if the replica waits.
    #[must_use]
    pub fn placement(self, survey: Option<&Survey>, mut warnings: Vec<String>) -> PlacementView {
        let mut refusals: Vec<Refusal> = survey
            .into_iter()
            .flat_map(|it| &it.findings)
            .flat_map(|finding| self.refusals_now(finding))
            .collect();
        // The records stand in for the levels about which nobody has answered now.
        let of_clusters =
            self.cluster.as_ref().filter(|_| survey.is_none() || self.replica.cluster.is_some());
        let has_nodes = refusals.iter().any(|refusal| refusal.node.is_some());
        refusals.extend(
            of_clusters.into_iter().chain(self.node.as_ref().filter(|_| !has_nodes)).flat_map(rejected),
        );
        warnings.extend(survey.into_iter().flat_map(|survey| survey.warnings.clone()));
        for decision in self.decisions().filter(|decision| decision.left_out > 0 && survey.is_none()) {
            let noun = words::noun(decision.level);
            warnings
                .push(format!("the record of the choice of {noun} leaves out {} {noun}s", decision.left_out));
        }
        if refusals.len() > REFUSALS_MAX {
            warnings.push(format!(
                "{} more places are left out: ask about one of them",
                refusals.len() - REFUSALS_MAX
            ));
            refusals.truncate(REFUSALS_MAX);
        }
        let of_clusters = survey.filter(|_| self.replica.cluster.is_none()).map(surveyed_clusters);
        let of_clusters = of_clusters.or_else(|| self.cluster.as_ref().map(recorded_counts));
        let of_nodes = survey.and_then(surveyed_nodes).or_else(|| self.node.as_ref().map(recorded_counts));
        let stages = |it: CandidateCounts| {
            funnel(&[("clusters", it.known), ("allowed", it.allowed), ("asked", it.asked), ("fit", it.fit)])
        };
        PlacementView {
            sentence: self.sentence(),
            cluster_funnel: of_clusters.map_or_default(stages),
            node_funnel: of_nodes.map_or_default(|it| funnel(&[("nodes", it.known), ("fit", it.fit)])),
            refusals,
            steps: self.steps(),
            warnings,
            cluster: self.cluster,
            node: self.node,
        }
    }

    fn decisions(&self) -> impl Iterator<Item = &DecisionView> {
        self.cluster.iter().chain(&self.node)
    }

    /// Returns the choice of cluster if it has led to the present copy, and not to one that this has replaced.
    fn bidding(&self) -> Option<&DecisionView> {
        let is_first_copy = self.node.as_ref().map_or(self.replica.token.is_none(), words::follows_offer);
        self.cluster.as_ref().filter(|_| is_first_copy)
    }

    fn sentence(&self) -> String {
        let replica = &self.replica;
        let name = self.name();
        let in_cluster = replica.cluster.as_ref().map_or_default(|cluster| format!(" in {cluster}"));
        if let (ReplicaPhase::Lost, Some(cluster), Some(node)) =
            (replica.phase, &replica.cluster, &replica.node)
        {
            let rest = match &self.node {
                Some(search) if search.chosen.is_none() => format!("; {}", search.reason),
                Some(choice) => format!("; the reason for that node was: {}", words::grounds(choice)),
                None => String::new(),
            };
            return format!("{name} ran on {cluster}/{node}, which is unreachable now{rest}");
        }
        if self.is_waiting() {
            let searched = self.node.as_ref().or(self.cluster.as_ref().filter(|it| it.chosen.is_none()));
            let reason = Some(&replica.message).filter(|message| !message.is_empty());
            let reason = reason.or(searched.map(|decision| &decision.reason));
            return format!("{name} waits{in_cluster}{}", reason.map_or_default(|it| format!(": {it}")));
        }
        if replica.is_scheduled() {
            return format!("{name} waits{in_cluster} for its next run");
        }
        let Some((cluster, node)) = replica.cluster.as_ref().zip(replica.node.as_ref()) else {
            return format!("{name} is on no node: {}", replica.message);
        };
        let verb = if replica.phase == ReplicaPhase::Running { "runs" } else { "was placed" };
        let arrival = self.bidding().and_then(words::departure);
        let grounds = match (&self.node, arrival) {
            (Some(choice), Some(arrival)) => format!("{arrival}; why this node: {}", words::grounds(choice)),
            (Some(choice), None) => words::cause_and_grounds(choice),
            (None, _) => "its decision is not on record".to_owned(),
        };
        format!("{name} {verb} on {cluster}/{node}: {grounds}")
    }

    fn recorded_refusals(&self) -> Vec<Refusal> {
        self.decisions().flat_map(rejected).collect()
    }

    fn refusals_now(&self, finding: &ClusterFinding) -> Vec<Refusal> {
        let cluster = finding.cluster.to_string();
        let reasons = finding.cluster_reasons();
        let mut refusals = Vec::new();
        match finding.standing() {
            Some(_) if reasons.is_empty() => {}
            Some(standing) => refusals.push(Refusal { cluster, node: None, standing, reasons }),
            None => {
                refusals.extend(self.recorded_refusals().into_iter().filter(|it| it.cluster == cluster));
                if refusals.is_empty() {
                    refusals.push(Refusal { cluster, node: None, standing: Standing::Silent, reasons });
                }
            }
        }
        refusals.extend(finding.node_refusals());
        refusals
    }

    fn steps(&self) -> Vec<PlacementStep> {
        use PlacementStepName::{Bid, Commit, Offer, Ready, Reserve};
        let mut steps = Vec::new();
        let mut add = |name, at: Option<_>, member: &Option<String>| {
            steps.extend(at.map(|at| PlacementStep { name, at, member: member.clone() }));
        };
        if let Some(decision) = self.bidding() {
            add(Bid, decision.asked_at, &decision.member);
            add(Offer, decision.chosen.as_ref().map(|_| decision.at), &decision.member);
        }
        if let Some(decision) = self.node.as_ref().filter(|decision| decision.chosen.is_some()) {
            add(Reserve, Some(decision.at), &decision.member);
            add(Commit, decision.committed_at, &decision.chosen);
            add(Ready, decision.ready_at, &decision.chosen);
        }
        steps
    }
}

fn funnel(stages: &[(&str, u32)]) -> Vec<FunnelStep> {
    stages.iter().map(|(label, count)| FunnelStep { label: (*label).to_owned(), count: *count }).collect()
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

/// Returns the counts of a record. Older members kept none, so their candidates are counted.
fn recorded_counts(decision: &DecisionView) -> CandidateCounts {
    decision.counts.unwrap_or_else(|| {
        let all = || decision.candidates.iter();
        let known = count(all());
        let asked = if decision.level == DecisionLevel::Node {
            known
        } else {
            count(all().filter(|it| it.bid.is_some()))
        };
        CandidateCounts { known, allowed: known, asked, fit: count(all().filter(|it| it.total.is_some())) }
    })
}

fn surveyed_clusters(survey: &Survey) -> CandidateCounts {
    let all = || survey.findings.iter();
    CandidateCounts {
        known: survey.known,
        allowed: survey.allowed,
        asked: count(all().filter(|it| it.answer != LeadAnswer::NotAsked)),
        fit: count(all().filter(|it| it.standing() == Some(Standing::Fits))),
    }
}

fn surveyed_nodes(survey: &Survey) -> Option<CandidateCounts> {
    let counts = survey.findings.iter().filter_map(ClusterFinding::verdicts).map(|it| (it.known, it.fit));
    let (known, fit) =
        counts.reduce(|sum, one| (sum.0.saturating_add(one.0), sum.1.saturating_add(one.1)))?;
    Some(CandidateCounts { known, allowed: known, asked: known, fit })
}

fn rejected(decision: &DecisionView) -> impl Iterator<Item = Refusal> {
    let refusal = |candidate: &Candidate| {
        let name = candidate.name.as_str();
        let (cluster, node) =
            name.split_once('/').map_or((name, None), |(cluster, node)| (cluster, Some(node)));
        Refusal {
            cluster: cluster.to_owned(),
            node: node.map(str::to_owned),
            standing: rejected_standing(candidate),
            reasons: failed_filters(candidate),
        }
    };
    decision.candidates.iter().filter(|candidate| candidate.total.is_none()).map(refusal)
}
