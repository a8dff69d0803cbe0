//! The common steps of the network lab stories: start a settled fleet, inject a fault, and check the
//! invariants. An order is a change that a user requests. The storm is the story with many random faults at
//! once (`all_at_once.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use codeco_protocol::api::{AppView, List, NodeStatus, NodeView, ReplicaView};
use codeco_tests::accounts::{audit, lost_records, resurrected, unexplained_closes};
pub(crate) use codeco_tests::netlab::LabPlan;
use codeco_tests::netlab::{Fault, LabFleet, Place, Process};
use codeco_tests::{
    FENCED, Fleet, FleetJournals, FleetShape, Lease, TestError, Watch, WorkloadProcess, app, is_alive, never,
    until, workloads,
};

const SHAPE: FleetShape = FleetShape { clusters: 2, nodes: 3, lease: Lease::Short };
/// Fenced and autonomous replicas, each, of the long-lived application `alpha`.
const REPLICAS_PER_KIND: u32 = 6;
/// The same for the short-lived applications. Outside the storm, an order replaces one of these with the
/// next.
const ORDERED_REPLICAS_PER_KIND: u32 = 2;
/// Maximum orders given to provoke a fault's effect, and the pause between them.
const ORDERS_MAX: u32 = 40;
const BETWEEN_ORDERS: Duration = Duration::from_millis(1_500);

/// The default setup: no agent has a router, clock or disk of its own.
pub(crate) fn plan() -> LabPlan {
    let seed = std::env::var("CODECO_TEST_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    LabPlan { seed, shape: SHAPE, behind_nat: Vec::new(), own_clock: Vec::new(), small_disk: Vec::new() }
}

/// A lab fleet with replicas on every machine.
pub(crate) struct Trial {
    pub(crate) lab_fleet: LabFleet,
    watch: Watch,
    /// The journals as last read.
    last_journals: FleetJournals,
    /// Processes of the long-lived application, by machine.
    initial_processes: BTreeMap<Place, Vec<WorkloadProcess>>,
    /// Machines that a fault has affected.
    affected: BTreeSet<Place>,
    /// The wanted applications, with their replica counts.
    wanted: BTreeMap<String, u32>,
    /// Uids of the deleted applications.
    deleted: Vec<String>,
    // Number of short-lived applications so far; the current one is `order-N`.
    orders: u32,
    /// The outcome of the last order for each application during the storm.
    storm: BTreeMap<String, OrderOutcome>,
}

/// The outcome of the last order for an application.
#[derive(Debug, Clone, Copy)]
enum OrderOutcome {
    /// Accepted, with the number of replicas of each kind, or `None` for a deletion.
    Accepted(Option<u32>),
    /// The response was lost, or the order was refused.
    Unknown,
}

fn is_fenced(process: &WorkloadProcess) -> bool {
    process.replica.contains(FENCED)
}

impl Trial {
    pub(crate) fn start(plan: &LabPlan) -> Self {
        let began = Instant::now();
        let lab_fleet = LabFleet::start(plan).unwrap();
        let watch = Watch::start(lab_fleet.fleet.state());
        let first = "order-1".to_owned();
        for (name, per_kind) in [("alpha", REPLICAS_PER_KIND), (&first, ORDERED_REPLICAS_PER_KIND)] {
            let file = lab_fleet.fleet.write_manifest(name, &app(name, per_kind, per_kind)).unwrap();
            lab_fleet.fleet.codeco(&["apply", "-f", &file]).unwrap();
        }
        let wanted = BTreeMap::from([
            ("alpha".to_owned(), 2 * REPLICAS_PER_KIND),
            (first, 2 * ORDERED_REPLICAS_PER_KIND),
        ]);
        let last_journals = lab_fleet.fleet.settle(&wanted.clone().into_iter().collect::<Vec<_>>()).unwrap();
        let alpha =
            lab_fleet.fleet.apps().unwrap().into_iter().find(|app| app.name.as_str() == "alpha").unwrap();
        let alpha_prefix = format!("{}/", alpha.uid);
        let mut initial_processes: BTreeMap<Place, Vec<WorkloadProcess>> = BTreeMap::new();
        for process in workloads(|guard_id| last_journals.node_of(guard_id).is_some()) {
            let (node, _) = last_journals.node_of(&process.guard).unwrap();
            let is_that_node = |index: &usize| {
                let agent = &lab_fleet.fleet.local.agents()[*index];
                node == format!("{}-{}", agent.cluster, agent.name)
            };
            let index = (0..lab_fleet.fleet.local.agents().len()).find(is_that_node).unwrap();
            // Keep only group leaders: the script's `sleep` processes come and go.
            if process.pid == process.group && process.replica.starts_with(&alpha_prefix) {
                initial_processes.entry(Place::Agent(index)).or_default().push(process);
            }
        }
        println!("ready with work after {:.1} s", began.elapsed().as_secs_f64());
        let (affected, deleted) = (BTreeSet::new(), Vec::new());
        Self {
            lab_fleet,
            watch,
            last_journals,
            initial_processes,
            affected,
            wanted,
            deleted,
            orders: 1,
            storm: BTreeMap::new(),
        }
    }

    pub(crate) fn until<T>(&self, what: &str, poll: impl FnMut(&Fleet) -> Result<T, String>) -> T {
        self.lab_fleet.fleet.until(what, poll).unwrap()
    }

    /// Waits until no fenced replica runs on that agent's machine.
    pub(crate) fn await_fenced_ended(&self, agent: usize) {
        let fenced = self
            .initial_processes
            .get(&Place::Agent(agent))
            .into_iter()
            .flatten()
            .filter(|process| is_fenced(process));
        let fenced: Vec<_> = fenced.collect();
        let poll = || {
            self.check_processes();
            let left: Vec<_> = fenced.iter().filter(|process| is_alive(process)).collect();
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
        };
        until("what needs a lease has ended with it", poll).unwrap();
    }

    /// Waits until all replicas of the long-lived application are ready on machines other than this agent's.
    pub(crate) fn await_replaced(&self, index: usize) {
        let agent = &self.lab_fleet.fleet.local.agents()[index];
        let (cluster, node) = (agent.cluster.clone(), agent.name.clone());
        self.until("all that ran there is ready elsewhere", |fleet| {
            let rows = fleet.replicas().map_err(|e| e.to_string())?;
            let is_on_node = |row: &ReplicaView| {
                row.cluster.as_ref().is_some_and(|name| name.as_str() == cluster)
                    && row.node.as_ref().is_some_and(|name| name.as_str() == node)
            };
            let ready =
                rows.iter().filter(|row| row.app.as_str() == "alpha" && row.ready && !is_on_node(row));
            let ready: BTreeSet<String> = ready.map(|row| format!("{}-{}", row.service, row.index)).collect();
            if ready.len() == 2 * REPLICAS_PER_KIND as usize {
                Ok(())
            } else {
                Err(format!("only {ready:?}"))
            }
        });
    }

    /// Number of the initial processes that have exited.
    pub(crate) fn exited_count(&self) -> usize {
        self.initial_processes.values().flatten().filter(|process| !is_alive(process)).count()
    }

    /// Asserts that the autonomous replicas on the selected machines still have their original processes.
    fn assert_autonomous_alive(&self, is_selected: impl Fn(Place) -> bool, when: &str) {
        for (place, processes) in &self.initial_processes {
            for process in processes.iter().filter(|process| is_selected(*place) && !is_fenced(process)) {
                assert!(
                    is_alive(process),
                    "{process:?} on {place:?} was ended {when}; events:\n{}",
                    self.lab_fleet.fleet.codeco(&["get", "events"]).unwrap_or_default()
                );
            }
        }
    }

    /// Deletes the current short-lived application and applies the next.
    fn order(&mut self) {
        let fleet = &self.lab_fleet.fleet;
        let name = format!("order-{}", self.orders);
        let apps = fleet.apps().unwrap();
        let uid = apps.iter().find(|app| app.name.as_str() == name).unwrap().uid;
        fleet.codeco(&["delete", "app", &name]).unwrap();
        self.deleted.push(uid.to_string());
        self.wanted.remove(&name);
        self.orders += 1;
        let name = format!("order-{}", self.orders);
        let file = fleet
            .write_manifest(&name, &app(&name, ORDERED_REPLICAS_PER_KIND, ORDERED_REPLICAS_PER_KIND))
            .unwrap();
        fleet.codeco(&["apply", "-f", &file]).unwrap();
        self.wanted.insert(name, 2 * ORDERED_REPLICAS_PER_KIND);
    }

    /// Waits until the fleet has converged to all orders, and checks the journals.
    fn settle(&mut self) {
        self.lab_fleet.wait_ready().unwrap();
        let wanted: Vec<(String, u32)> = self.wanted.clone().into_iter().collect();
        self.until("every node is ready", |fleet| {
            let nodes: Vec<NodeView> = fleet.nodes().map_err(|e| e.to_string())?;
            let ready = nodes.iter().filter(|node| node.ready && node.status == NodeStatus::Ready).count();
            if ready == self.lab_fleet.fleet.local.agents().len() {
                Ok(())
            } else {
                Err(format!("{nodes:#?}"))
            }
        });
        let journals = self.lab_fleet.fleet.settle(&wanted).unwrap();
        TestError::from_violations(lost_records(&self.last_journals, &journals)).unwrap();
        TestError::from_violations(unexplained_closes(&journals)).unwrap();
        self.last_journals = journals;
    }

    /// Runs `command`, which is `cordon` or `uncordon`, on all nodes except one.
    pub(crate) fn run_on_all_nodes_but(&self, except: usize, command: &str) {
        for (_, agent) in
            self.lab_fleet.fleet.local.agents().iter().enumerate().filter(|(other, _)| *other != except)
        {
            self.lab_fleet.fleet.codeco(&[command, &format!("{}/{}", agent.cluster, agent.name)]).unwrap();
        }
    }

    /// Gives orders until the closure returns `Ok`. Some faults affect a member only when it has something to
    /// journal or send.
    pub(crate) fn order_until<T>(&mut self, what: &str, poll: impl Fn(&Self) -> Result<T, String>) -> T {
        for _ in 0..ORDERS_MAX {
            let next_order = Instant::now() + BETWEEN_ORDERS;
            while Instant::now() < next_order {
                match poll(self) {
                    Ok(found) => return found,
                    Err(_) => std::thread::sleep(Duration::from_millis(50)),
                }
            }
            self.order();
        }
        panic!("gave {ORDERS_MAX} orders in vain until {what}: {:?}", poll(self).err());
    }

    /// Injects one fault, heals it, and waits for convergence. Orders are given during the fault, or just
    /// before it if it hits the hub. The fault lasts at least `hold`, longer than a lease, and until `during`
    /// returns.
    pub(crate) fn run_fault(
        &mut self,
        name: &str,
        fault: Fault,
        hold: Duration,
        during: impl FnOnce(&mut Self),
    ) {
        let hits_hub = matches!(fault, Fault::Kill(Process::Hub) | Fault::Pause(Process::Hub));
        if hits_hub {
            self.order();
        }
        self.mark_affected(&fault);
        let spares_autonomous = fault.spares_autonomous_copies();
        let (began, active) = (Instant::now(), fault.apply(&mut self.lab_fleet).unwrap());
        if !hits_hub {
            self.order();
        }
        // Killing or stopping the hub takes effect at once, so no order is sent to it here.
        let effect = self.order_until("the fault has an effect", |trial| active.evidence(&trial.lab_fleet));
        during(self);
        let hold = hold.max(self.lab_fleet.fleet.lease() + Duration::from_secs(1));
        std::thread::sleep(hold.saturating_sub(began.elapsed()));
        self.check_processes();
        // Check all machines if the fault spares autonomous copies, and otherwise none.
        self.assert_autonomous_alive(|_| spares_autonomous, &format!("by {name}"));
        self.check_journals();
        let lasted = began.elapsed();
        active.heal(&mut self.lab_fleet).unwrap();
        let healed = Instant::now();
        self.settle();
        println!(
            "{name}: lasted {:.1} s, effect: {effect}; converged {:.1} s after it",
            lasted.as_secs_f64(),
            healed.elapsed().as_secs_f64()
        );
    }

    /// Applies, changes or deletes one of a few applications at random. An order whose response was lost has
    /// an unknown outcome, which [`Self::settle_orders`] resolves.
    pub(crate) fn order_at_random(&mut self, rng: &mut fastrand::Rng) {
        let name = format!("storm-{}", rng.u32(0..3));
        // One order in three is a deletion.
        let per_kind = if rng.u8(0..3) == 0 { None } else { Some(rng.u32(1..=3)) };
        let is_accepted = self.ask_hub(&name, per_kind);
        self.storm.insert(
            name.clone(),
            if is_accepted { OrderOutcome::Accepted(per_kind) } else { OrderOutcome::Unknown },
        );
    }

    /// Applies `name` with `per_kind` replicas of each kind, or deletes it for `None`. The order goes to the
    /// hub only, so that no other member becomes the home. Returns `true` if it was accepted.
    fn ask_hub(&mut self, name: &str, per_kind: Option<u32>) -> bool {
        let fleet = &self.lab_fleet.fleet;
        if let Some(per_kind) = per_kind {
            let file = fleet.write_manifest(name, &app(name, per_kind, per_kind)).unwrap();
            return fleet.codeco_at_hub(&["apply", "-f", &file]).is_ok();
        }
        let listed = fleet.codeco_at_hub(&["get", "apps", "-o", "json"]).unwrap_or_default();
        let apps = serde_json::from_str::<List<AppView>>(&listed).map_or_default(|list| list.items);
        let uid = apps.iter().find(|app| app.name.as_str() == name).map(|app| app.uid.to_string());
        let is_accepted = fleet.codeco_at_hub(&["delete", "app", name]).is_ok();
        self.deleted.extend(uid.filter(|_| is_accepted));
        is_accepted
    }

    /// Replaces each order of unknown outcome with a new one, and waits until the fleet has converged.
    pub(crate) fn settle_orders(&mut self) {
        self.lab_fleet.wait_ready().unwrap();
        for (name, outcome) in std::mem::take(&mut self.storm) {
            let per_kind = match outcome {
                OrderOutcome::Accepted(per_kind) => per_kind,
                OrderOutcome::Unknown => {
                    let again = until("the hub takes an order", || {
                        // The new order asks for two replicas of each kind.
                        if self.ask_hub(&name, Some(2)) { Ok(()) } else { Err(name.clone()) }
                    });
                    again.unwrap();
                    Some(2)
                }
            };
            if let Some(per_kind) = per_kind {
                self.wanted.insert(name, 2 * per_kind);
            }
        }
        self.settle();
    }

    /// Marks the fault's machines as affected.
    pub(crate) fn mark_affected(&mut self, fault: &Fault) {
        self.affected.extend(fault.affected());
    }

    /// Checks the invariants on processes: no fenced replica runs twice, and autonomous replicas keep running
    /// on machines that no fault has affected.
    pub(crate) fn check_processes(&self) {
        never("two copies of what may run once", &self.watch.so_far().doubles);
        self.assert_autonomous_alive(
            |place| !self.affected.contains(&place),
            "though nothing has happened to its machine",
        );
    }

    /// Checks the invariants on journals: every running process was promised, and no record is lost.
    pub(crate) fn check_journals(&mut self) {
        let (journals, violations) = audit(self.lab_fleet.fleet.state()).unwrap();
        TestError::from_violations(violations).unwrap();
        TestError::from_violations(lost_records(&self.last_journals, &journals)).unwrap();
        self.last_journals = journals;
    }

    /// Checks that the fleet still accepts an order, and runs the final checks.
    pub(crate) fn end(mut self) {
        let settled_journals = self.last_journals.clone();
        let gone = self.deleted.clone();
        self.order();
        self.settle();
        for uid in gone {
            TestError::from_violations(resurrected(&settled_journals, &self.last_journals, &uid)).unwrap();
        }
        self.check_processes();
        self.check_journals();
        let watched = self.watch.end();
        assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
        never("two copies of what may run once", &watched.doubles);
        assert_eq!(self.lab_fleet.fleet.stop().unwrap(), Vec::<String>::new(), "left over");
    }
}
