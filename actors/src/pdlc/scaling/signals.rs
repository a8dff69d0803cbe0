//! Asks the nodes for their samples, and Prometheus for the result of a query.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codeco_fabric::clock::wall_now;
use codeco_fabric::monitoring::{Series, Server};
use codeco_fabric::peers::{InspectRequest, inspect};
use codeco_fabric::process::Member;
use codeco_placement::lead::Range;
use codeco_protocol::api::ScalingFault;
use codeco_protocol::ids::{NodeId, ReplicaId};
use codeco_protocol::scaling::{PROBES_MAX, Probe, ScalingRequest, Signal};
use futures::future::join_all;
use tokio::sync::Semaphore;

use super::gauge::{Load, Sampled, Source};
use super::scalers::name_of;

/// Deadline of a query, with its wait for a turn.
const QUERY_DEADLINE: Duration = Duration::from_secs(10);
/// Maximum number of queries at a time. Each takes a thread.
const QUERIES_MAX: usize = 8;

/// Returns the sources of a service's load, each with its probe. A query has none, and neither has a service
/// without a ready copy: its callers wait elsewhere, so its load would only look low.
pub(super) fn probes_of(range: &Range) -> BTreeMap<Source, Probe> {
    let Some(signal) = range.scaling.signal().filter(|_| range.ready() > 0) else { return BTreeMap::new() };
    let probes = range.replicas.iter().filter_map(|awake| {
        let (node, token) = awake.copy?;
        let replica = ReplicaId { app: range.uid, service: range.service.clone(), index: awake.index };
        let of_node = |probe| Some((Source { node, copy: None }, probe));
        let of_copy =
            |probe| awake.is_ready.then_some((Source { node, copy: Some((awake.index, token)) }, probe));
        match signal {
            Signal::Cpu => of_copy(Probe::Cpu(replica, token)),
            Signal::Memory => of_copy(Probe::Memory(replica, token)),
            Signal::Metric { name, port, path } => {
                let probe =
                    Probe::Metric { replica, token, name: name.to_owned(), port, path: path.to_owned() };
                Some((Source { node, copy: Some((awake.index, token)) }, probe))
            }
            Signal::Connections => of_node(Probe::Connections(name_of(range))),
            Signal::Traffic => of_node(Probe::Traffic(name_of(range))),
            Signal::Prometheus { .. } => None,
        }
    });
    probes.collect()
}

/// Returns the copies that are not ready.
pub(super) fn unready_sources(range: &Range) -> BTreeSet<Source> {
    let unready = range.replicas.iter().filter(|awake| !awake.is_ready);
    unready
        .filter_map(|awake| awake.copy.map(|(node, token)| Source { node, copy: Some((awake.index, token)) }))
        .collect()
}

/// Asks all nodes at once. Each probe comes with the position of its range, and so does each answer.
pub(super) async fn sample(
    member: &Arc<Member>,
    ranges: &[Range],
    probes: Vec<(usize, Source, Probe)>,
) -> Vec<Vec<(Source, Sampled)>> {
    let nodes: BTreeSet<NodeId> = probes.iter().map(|(_, source, _)| source.node).collect();
    let of_node =
        |node: NodeId| probes.iter().filter(|(_, source, _)| source.node == node).cloned().collect();
    let by_node: Vec<(NodeId, Vec<_>)> = nodes.into_iter().map(|node| (node, of_node(node))).collect();
    let mut batches = Vec::new();
    for (node, probes) in &by_node {
        batches.extend(probes.chunks(PROBES_MAX).map(|batch| (*node, batch)));
    }
    let mut requests = Vec::new();
    for (node, batch) in &batches {
        requests.push(ask_node(member, *node, batch.iter().map(|(.., probe)| probe.clone()).collect()));
    }
    let replies = join_all(requests).await;
    let mut answers = vec![Vec::new(); ranges.len()];
    for ((node, batch), reply) in batches.into_iter().zip(replies) {
        for (number, (position, source, _)) in batch.iter().enumerate() {
            let answer = match &reply {
                Ok(samples) => samples[number].clone(),
                Err(why) => Err(ScalingFault::SignalMissing.because(why)),
            };
            let answer = answer.map_err(|problem| {
                let node = member.shared_state.name_of(node);
                let copy = source.copy.map(|(index, _)| format!("{}-{index} on ", ranges[*position].service));
                problem.reason.because(format!("{}{node}: {}", copy.unwrap_or_default(), problem.message))
            });
            answers[*position].push((*source, answer));
        }
    }
    answers
}

/// Returns exactly one answer for each probe.
async fn ask_node(member: &Arc<Member>, node: NodeId, probes: Vec<Probe>) -> Result<Vec<Sampled>, String> {
    let count = probes.len();
    let request = ScalingRequest::Sample(probes);
    let own = &member.shared_state.own;
    let reply = if node == own.id {
        super::answer(member, own, request).await?
    } else {
        let link = member.shared_state.link(node).ok_or("it is not connected")?;
        inspect(&link, &InspectRequest::Scaling(request)).await.map_err(|error| error.to_string())?
    };
    let samples = serde_json::from_slice::<Vec<Sampled>>(&reply).ok().filter(|all| all.len() == count);
    samples.ok_or_else(|| "its answer cannot be read".to_owned())
}

/// The agent's Prometheus.
#[derive(Debug, Clone)]
pub(super) struct Queries {
    server: Option<Server>,
    turns: Arc<Semaphore>,
}

impl Queries {
    pub(super) fn new(server: Option<Server>) -> Self {
        Self { server, turns: Arc::new(Semaphore::new(QUERIES_MAX)) }
    }

    /// Returns this cluster's part of the load, or `None` if the range has another signal.
    pub(super) async fn load(&self, cluster: &str, range: &Range) -> Option<Load> {
        let Signal::Prometheus { query } = range.scaling.signal()? else { return None };
        let share = if range.is_per_cluster {
            1.0
        } else {
            f64::from(range.ceiling) / f64::from(range.scaling.max.max(1))
        };
        let late = || Err(format!("Prometheus gave no answer within {} s", QUERY_DEADLINE.as_secs()));
        let result = tokio::time::timeout(QUERY_DEADLINE, self.ask(query.replace("$cluster", cluster))).await;
        Some(match result.unwrap_or_else(|_| late()) {
            Ok(series) => load_of(&series, share.min(1.0)),
            Err(why) => Load::unknown(ScalingFault::SignalMissing.because(why)),
        })
    }

    async fn ask(&self, query: String) -> Result<Vec<Series>, String> {
        let server = self
            .server
            .clone()
            .ok_or("the leader's agent has no Prometheus; give all agents --prometheus")?;
        let turn = Arc::clone(&self.turns).acquire_owned().await;
        let asking = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            server.query(&query, wall_now())
        });
        asking.await.map_err(|error| error.to_string())?
    }
}

fn load_of(result: &[Series], share: f64) -> Load {
    let problem = match result {
        [] => ScalingFault::SignalMissing
            .because("the query gives no series; if that means no load, end it with `or vector(0)`"),
        [series] => match series.points[..] {
            [(_, value)] if value >= 0.0 => return Load::whole(value * share),
            _ => ScalingFault::SignalAbsurd.because("the query gives no single number of 0 or more"),
        },
        _ => ScalingFault::SignalAbsurd.because("the query gives several series; add them up with sum()"),
    };
    Load::unknown(problem)
}

#[cfg(test)]
mod tests {
    use codeco_protocol::units::WallTime;

    use super::*;

    #[test]
    fn only_one_series_with_one_value_is_a_load() {
        let series = |values: &[f64]| Series {
            labels: BTreeMap::new(),
            points: values.iter().map(|value| (WallTime(0), *value)).collect(),
        };
        let fault = |result: &[Series]| load_of(result, 1.0).problem.map(|problem| problem.reason);
        assert_eq!(load_of(&[series(&[80.0])], 0.25), Load::whole(20.0));
        assert_eq!(fault(&[]), Some(ScalingFault::SignalMissing));
        for result in [vec![series(&[])], vec![series(&[-1.0])], vec![series(&[1.0]), series(&[2.0])]] {
            assert_eq!(fault(&result), Some(ScalingFault::SignalAbsurd), "{result:?}");
        }
    }
}
