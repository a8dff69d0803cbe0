//! The common steps of the network lab stories: start a settled fleet, inject a fault, and check the
//! invariants.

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
/// Fenced and autonomous replicas, each, of the long-lived application.
const EACH: u32 = 6;
/// The same for the short-lived applications. An «order» replaces one of these with the next.
const EACH_ORDERED: u32 = 2;
/// Maximum orders given to provoke a fault's effect, and the pause between them.
const ORDERS_MAX: u32 = 40;
const BETWEEN_ORDERS: Duration = Duration::from_millis(1_500);

pub(crate) fn plan() -> LabPlan {
    let seed = std::env::var("CODECO_TEST_SEED").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    LabPlan { seed, shape: SHAPE, behind_nat: Vec::new(), own_clock: Vec::new(), small_disk: Vec::new() }
}

/// A lab fleet with replicas on every machine.
pub(crate) struct Trial {
    pub(crate) lab_fleet: LabFleet,
    watch: Watch,
    /// The journals as last read.
    books: FleetJournals,
    /// Processes of the long-lived application, by machine.
    work: BTreeMap<Place, Vec<WorkloadProcess>>,
    /// Machines that a fault has affected.
    affected: BTreeSet<Place>,
    /// The wanted applications, with their replica counts.
    wanted: BTreeMap<String, u32>,
    /// Uids of the deleted applications.
    deleted: Vec<String>,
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
        let field = LabFleet::start(plan).unwrap();
        let watch = Watch::start(field.fleet.state());
        let first = "order-1".to_owned();
        for (name, each) in [("alpha", EACH), (&first, EACH_ORDERED)] {
            let file = field.fleet.write_manifest(name, &app(name, each, each)).unwrap();
            field.fleet.codeco(&["apply", "-f", &file]).unwrap();
        }
        let wanted = BTreeMap::from([("alpha".to_owned(), 2 * EACH), (first, 2 * EACH_ORDERED)]);
        let books = field.fleet.settle(&wanted.clone().into_iter().collect::<Vec<_>>()).unwrap();
        let alpha = field.fleet.apps().unwrap().into_iter().find(|app| app.name.as_str() == "alpha").unwrap();
        let of_alpha = format!("{}/", alpha.uid);
        let mut work: BTreeMap<Place, Vec<WorkloadProcess>> = BTreeMap::new();
        for process in workloads(|mark| books.node_of(mark).is_some()) {
            let (node, _) = books.node_of(&process.guard).unwrap();
            let named = |at: &usize| {
                let agent = &field.fleet.local.agents()[*at];
                node == format!("{}-{}", agent.cluster, agent.name)
            };
            let at = (0..field.fleet.local.agents().len()).find(named).unwrap();
            // Keep only group leaders: the script's `sleep` processes come and go.
            if process.pid == process.group && process.replica.starts_with(&of_alpha) {
                work.entry(Place::Agent(at)).or_default().push(process);
            }
        }
        println!("ready with work after {:.1} s", began.elapsed().as_secs_f64());
        let (struck, deleted) = (BTreeSet::new(), Vec::new());
        Self {
            lab_fleet: field,
            watch,
            books,
            work,
            affected: struck,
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
    pub(crate) fn fenced_have_ended(&self, at: usize) {
        let mine =
            self.work.get(&Place::Agent(at)).into_iter().flatten().filter(|process| is_fenced(process));
        let mine: Vec<_> = mine.collect();
        let poll = || {
            self.check_processes();
            let left: Vec<_> = mine.iter().filter(|process| is_alive(process)).collect();
            if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
        };
        until("what needs a lease has ended with it", poll).unwrap();
    }

    /// Waits until all replicas of the long-lived application are ready on machines other than this agent's.
    pub(crate) fn replaced(&self, at: usize) {
        let agent = &self.lab_fleet.fleet.local.agents()[at];
        let (cluster, node) = (agent.cluster.clone(), agent.name.clone());
        self.until("all that ran there is ready elsewhere", |fleet| {
            let rows = fleet.replicas().map_err(|e| e.to_string())?;
            let is_there = |row: &ReplicaView| {
                row.cluster.as_ref().is_some_and(|name| name.as_str() == cluster)
                    && row.node.as_ref().is_some_and(|name| name.as_str() == node)
            };
            let ready = rows.iter().filter(|row| row.app.as_str() == "alpha" && row.ready && !is_there(row));
            let ready: BTreeSet<String> = ready.map(|row| format!("{}-{}", row.service, row.index)).collect();
            if ready.len() == 2 * EACH as usize { Ok(()) } else { Err(format!("only {ready:?}")) }
        });
    }

    /// Number of the initial processes that have exited.
    pub(crate) fn moved(&self) -> usize {
        self.work.values().flatten().filter(|process| !is_alive(process)).count()
    }

    /// Asserts that the autonomous replicas on the selected machines still have their original processes.
    fn assert_autonomous_alive(&self, on: impl Fn(Place) -> bool, when: &str) {
        for (place, processes) in &self.work {
            for process in processes.iter().filter(|process| on(*place) && !is_fenced(process)) {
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
        let file = fleet.write_manifest(&name, &app(&name, EACH_ORDERED, EACH_ORDERED)).unwrap();
        fleet.codeco(&["apply", "-f", &file]).unwrap();
        self.wanted.insert(name, 2 * EACH_ORDERED);
    }

    /// Waits until the fleet has converged to all orders, and checks the journals.
    fn settle(&mut self) {
        self.lab_fleet.wait_ready().unwrap();
        let wanted: Vec<(String, u32)> = self.wanted.clone().into_iter().collect();
        self.until("every node is as good as any", |fleet| {
            let nodes: Vec<NodeView> = fleet.nodes().map_err(|e| e.to_string())?;
            let well = nodes.iter().filter(|node| node.ready && node.status == NodeStatus::Ready).count();
            if well == self.lab_fleet.fleet.local.agents().len() {
                Ok(())
            } else {
                Err(format!("{nodes:#?}"))
            }
        });
        let books = self.lab_fleet.fleet.settle(&wanted).unwrap();
        TestError::unless_empty(lost_records(&self.books, &books)).unwrap();
        TestError::unless_empty(unexplained_closes(&books)).unwrap();
        self.books = books;
    }

    /// Runs `cordon` or `uncordon`, as given by `what`, on all nodes except one.
    pub(crate) fn cordon_all_but(&self, at: usize, what: &str) {
        for (_, agent) in
            self.lab_fleet.fleet.local.agents().iter().enumerate().filter(|(other, _)| *other != at)
        {
            self.lab_fleet.fleet.codeco(&[what, &format!("{}/{}", agent.cluster, agent.name)]).unwrap();
        }
    }

    /// Gives orders until the closure returns `Ok`. Some faults affect a member only when it has something to
    /// journal or send.
    pub(crate) fn order_until<T>(&mut self, what: &str, poll: impl Fn(&Self) -> Result<T, String>) -> T {
        for _ in 0..ORDERS_MAX {
            let soon = Instant::now() + BETWEEN_ORDERS;
            while Instant::now() < soon {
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
        let strikes_hub = matches!(fault, Fault::Kill(Process::Hub) | Fault::Pause(Process::Hub));
        if strikes_hub {
            self.order();
        }
        self.mark_affected(&fault);
        let all_run_on = fault.leaves_work_alone();
        let (began, lasting) = (Instant::now(), fault.apply(&mut self.lab_fleet).unwrap());
        if !strikes_hub {
            self.order();
        }
        // Killing or stopping the hub takes effect at once, so no order is sent to it here.
        let effect = self.order_until("the fault has an effect", |trial| lasting.evidence(&trial.lab_fleet));
        during(self);
        let hold = hold.max(self.lab_fleet.fleet.lease() + Duration::from_secs(1));
        std::thread::sleep(hold.saturating_sub(began.elapsed()));
        self.check_processes();
        self.assert_autonomous_alive(|_| all_run_on, &format!("by {name}"));
        self.check_journals();
        let lasted = began.elapsed();
        lasting.heal(&mut self.lab_fleet).unwrap();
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
    pub(crate) fn order_anything(&mut self, random: &mut fastrand::Rng) {
        let name = format!("storm-{}", random.u32(0..3));
        let each = if random.u8(0..3) == 0 { None } else { Some(random.u32(1..=3)) };
        let done = self.ask_hub(&name, each);
        self.storm
            .insert(name.clone(), if done { OrderOutcome::Accepted(each) } else { OrderOutcome::Unknown });
    }

    /// Sends an order to the hub only, so that no other member becomes the home. Returns `true` if it was
    /// accepted.
    fn ask_hub(&mut self, name: &str, each: Option<u32>) -> bool {
        let fleet = &self.lab_fleet.fleet;
        if let Some(each) = each {
            let file = fleet.write_manifest(name, &app(name, each, each)).unwrap();
            return fleet.codeco_at_hub(&["apply", "-f", &file]).is_ok();
        }
        let listed = fleet.codeco_at_hub(&["get", "apps", "-o", "json"]).unwrap_or_default();
        let apps = serde_json::from_str::<List<AppView>>(&listed).map(|list| list.items).unwrap_or_default();
        let uid = apps.iter().find(|app| app.name.as_str() == name).map(|app| app.uid.to_string());
        let done = fleet.codeco_at_hub(&["delete", "app", name]).is_ok();
        self.deleted.extend(uid.filter(|_| done));
        done
    }

    /// Replaces each order of unknown outcome with a new one, and waits until the fleet has converged.
    pub(crate) fn settle_orders(&mut self) {
        self.lab_fleet.wait_ready().unwrap();
        for (name, known) in std::mem::take(&mut self.storm) {
            let each = match known {
                OrderOutcome::Accepted(each) => each,
                OrderOutcome::Unknown => {
                    let again = until("the hub takes an order", || {
                        if self.ask_hub(&name, Some(2)) { Ok(()) } else { Err(name.clone()) }
                    });
                    again.unwrap();
                    Some(2)
                }
            };
            if let Some(each) = each {
                self.wanted.insert(name, 2 * each);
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
        let (books, found) = audit(self.lab_fleet.fleet.state()).unwrap();
        TestError::unless_empty(found).unwrap();
        TestError::unless_empty(lost_records(&self.books, &books)).unwrap();
        self.books = books;
    }

    /// Checks that the fleet still accepts an order, and runs the final checks.
    pub(crate) fn end(mut self) {
        let at_rest = self.books.clone();
        let gone = self.deleted.clone();
        self.order();
        self.settle();
        for uid in gone {
            TestError::unless_empty(resurrected(&at_rest, &self.books, &uid)).unwrap();
        }
        self.check_processes();
        self.check_journals();
        let watched = self.watch.end();
        assert!(watched.seen > 0, "a watch that sees nothing proves nothing");
        never("two copies of what may run once", &watched.doubles);
        assert_eq!(self.lab_fleet.fleet.stop().unwrap(), Vec::<String>::new(), "left over");
    }
}
