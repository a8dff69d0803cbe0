//! CODECO's side: a hub and one cluster with the runtime `process`, with the default lease.

use codeco_console::local::{LocalAgent, RuntimeKind};
use codeco_protocol::api::ClusterView;
use serde_json::json;

use super::work::{Job, NODES, Orchestrator, POLL_PAUSE, WAIT_MAX};
use crate::testbed::{self, Error, FleetShape, Polling, Testbed};

pub(super) struct Codeco(Testbed);

impl Codeco {
    pub(super) fn start() -> Result<Self, Error> {
        let shape =
            FleetShape { clusters: 1, nodes: NODES, runtime: RuntimeKind::Process, agent_args: Vec::new() };
        Testbed::start(shape, Polling { deadline: WAIT_MAX, pause: POLL_PAUSE }).map(Self)
    }
}

impl Orchestrator for Codeco {
    const NAME: &'static str = "CODECO";

    fn submit(&self, job: &Job<'_>) -> Result<(), Error> {
        let container = json!({
            "name": "work", "command": ["/bin/sh", "-c", job.script],
            "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
        });
        let placement = json!({"replicas": job.replicas});
        let mut app = testbed::app(job.name, &container, &placement);
        // Spreads the replicas, as Nomad does by default, so that the killed nodes have like shares.
        app["spec"]["appFailureTolerance"] = json!("Medium");
        self.0.apply(&app)
    }

    fn remove(&self, name: &str) -> Result<(), Error> {
        self.0.codeco(&["delete", "app", name]).map(drop)
    }

    fn workers(&self) -> Result<Vec<u32>, Error> {
        let clusters: Vec<ClusterView> = self.0.get(&["clusters"])?;
        let lead =
            clusters.into_iter().find_map(|cluster| cluster.lead).ok_or("the cluster has no leader")?;
        let others = self.0.fleet.agents().iter().filter(|agent| agent.name != lead.as_str());
        Ok(others.filter_map(LocalAgent::pid).collect())
    }
}
