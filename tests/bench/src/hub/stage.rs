//! A real hub, and sites that have joined it.

use std::sync::Arc;

use codeco_console::local::{Api, LocalFleet, LocalOptions, RuntimeKind};
use codeco_fabric::process::Member;
use codeco_hub::fleet::NewToken;
use codeco_protocol::ids::Role;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::site::{self, RunningSite};
use super::{ready_clusters, until};
use crate::testbed::Error;

/// Number of sites that join together; a join mostly waits.
const JOINS_AT_ONCE: usize = 10;

/// The fields are dropped in this order, so the folders outlast those who write to them.
pub(super) struct Stage {
    pub(super) fleet: LocalFleet,
    pub(super) api: Api,
    sites: Vec<RunningSite>,
    runtime: Runtime,
    pub(super) hub_folder: TempDir,
    site_folder: TempDir,
}

impl Stage {
    /// Starts the hub, and returns once it knows all `clusters` as ready.
    pub(super) fn start(clusters: usize) -> Result<Self, Error> {
        site::raise_file_limit()?;
        let hub_folder = tempfile::tempdir()?;
        let mut fleet = LocalFleet::prepare(LocalOptions {
            program: crate::fleet_program()?,
            state: hub_folder.path().join("state"),
            clusters: 0,
            nodes: 0,
            runtime: RuntimeKind::Simulated,
            faults: false,
            agent_args: Vec::new(),
            hub_args: Vec::new(),
        })?;
        fleet.start()?;
        let mut stage = Self {
            api: Api::new(&fleet.access()?, Vec::new())?,
            fleet,
            sites: Vec::new(),
            runtime: tokio::runtime::Builder::new_multi_thread().enable_all().build()?,
            hub_folder,
            site_folder: site::state_folder()?,
        };
        for first in (0..clusters).step_by(JOINS_AT_ONCE) {
            stage.join(first..clusters.min(first + JOINS_AT_ONCE))?;
            if stage.sites.len().is_multiple_of(100) {
                eprintln!("hub: {} of {clusters} sites have joined", stage.sites.len());
            }
        }
        until("all clusters are ready", || Ok(ready_clusters(&stage.api)? == clusters))?;
        Ok(stage)
    }

    fn join(&mut self, numbers: std::ops::Range<usize>) -> Result<(), Error> {
        let mut joins = Vec::new();
        for number in numbers {
            let cluster = site::name(number)?;
            let request = serde_json::json!({"scope": Role::Node(cluster.clone()), "ttlSeconds": 600});
            let token: NewToken = self.api.request("tokens", Some(request.to_string().as_bytes()))?;
            let state = self.site_folder.path().join(cluster.as_str());
            joins.push(site::start(number, token.token.parse()?, self.fleet.hub_udp(), state));
        }
        self.sites.extend(self.runtime.block_on(futures::future::try_join_all(joins))?);
        Ok(())
    }

    /// Returns the member of each site, by its number.
    pub(super) fn members(&self) -> impl ExactSizeIterator<Item = &Arc<Member>> {
        self.sites.iter().map(|site| &site.member)
    }

    /// Returns the number of inspection requests that the sites have received.
    pub(super) fn count_questions(&self) -> u64 {
        self.sites.iter().map(RunningSite::count_questions).sum()
    }

    pub(super) fn hub_pid(&self) -> Result<u32, Error> {
        Ok(self.fleet.hub_pid().ok_or("the hub has exited")?)
    }

    /// Lets every site send the profiles of its services. Returns their number.
    pub(super) fn share_profiles(&self) -> Result<usize, Error> {
        self.members().map(|member| self.runtime.block_on(site::share_profiles(member))).sum()
    }

    /// Ends the rounds in which the sites remind the hub of their mandates.
    pub(super) fn stop_reminders(&self) {
        for site in &self.sites {
            site.reminders.abort();
        }
    }

    pub(super) fn stop(mut self) -> Result<(), Error> {
        let still_running = self.fleet.stop();
        self.runtime.shutdown_background();
        if still_running.is_empty() { Ok(()) } else { Err("the hub did not stop in time".into()) }
    }
}
