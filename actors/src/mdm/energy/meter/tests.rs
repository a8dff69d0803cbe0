//! Tests of the energy meter.

use codeco_protocol::wire;
use proptest::prelude::*;

use super::super::{Exposition, read_kepler};
use super::*;

/// Maximum value of the fake register.
const LARGEST: u64 = 5_000_000;

/// A fake node with the energy exporter Kepler, before version 0.10 if `legacy` is set. It tracks the true
/// consumption.
#[derive(Debug, Clone)]
struct FakeKepler {
    legacy: bool,
    /// Total energy used by the node and its pods, in microjoules.
    node: u64,
    pods: [u64; 2],
    /// The part of the totals that was used before Kepler's last start.
    before_restart: (u64, [u64; 2]),
}

impl FakeKepler {
    fn new(legacy: bool) -> Self {
        Self { legacy, node: 0, pods: [0; 2], before_restart: (0, [0; 2]) }
    }

    /// Lets a pod use `energy`; the node uses half as much again.
    fn consume(&mut self, pod: usize, energy: u64) {
        self.node += energy + energy / 2;
        self.pods[pod] += energy;
    }

    fn restart(&mut self) {
        self.before_restart = (self.node, self.pods);
    }

    /// Renders the metrics as Kepler does: joules in Go's float format.
    fn text(&self) -> String {
        #[allow(clippy::cast_precision_loss)]
        let joules = |energy: u64| format!("{:e}", energy as f64 / 1e6);
        let (node, pods) = &self.before_restart;
        let mut text = if self.legacy {
            format!(
                "kepler_node_package_joules_total{{package=\"0\",mode=\"dynamic\"}} {}\n",
                joules(self.node - node)
            )
        } else {
            // The register starts at an arbitrary value and wraps.
            let register = joules((self.node + 4_000_000) % LARGEST);
            format!(
                "kepler_node_cpu_joules_total{{zone=\"package\",path=\"/sys/intel-rapl:0\"}} {register}\n"
            )
        };
        for (at, (used, before_restart)) in self.pods.iter().zip(pods).enumerate() {
            let counted = joules(used - before_restart);
            text += &if self.legacy {
                format!(
                    "kepler_container_joules_total{{container_id=\"c\",container_namespace=\"s\",pod_name=\"p{at}\",mode=\"dynamic\"}} {counted}\n"
                )
            } else {
                format!(
                    "kepler_pod_cpu_joules_total{{pod_name=\"p{at}\",pod_namespace=\"s\",state=\"running\",zone=\"package\"}} {counted}\n"
                )
            };
        }
        text
    }
}

fn pod(index: usize) -> PodName {
    PodName { namespace: "s".into(), name: format!("p{index}") }
}

fn replica(index: usize, pod: Option<PodName>) -> MeteredReplica {
    MeteredReplica {
        service: String::new(),
        app: AppUid(index as u128),
        name: ("s".into(), format!("a{index}")),
        cpu: MilliCpu(500),
        presence: Presence::WHOLE,
        pod,
    }
}

fn reading(at: u64, text: &str) -> Reading {
    let read = read_kepler(text.as_bytes(), |_| true, |_| Some(MicroJoules(LARGEST)));
    let Exposition { zones, pods, .. } = read.unwrap();
    Reading {
        at: BootTime(at),
        source: EnergySource::Kepler,
        node: NodeConsumption::Counters(zones),
        pods,
        replicas: (0..2).map(|at| replica(at, Some(pod(at)))).collect(),
        capacity: MilliCpu(4_000),
        last_power: None,
    }
}

/// Returns the metered energy of the node, and of the applications 0 and 1.
fn used(meter: &Meter) -> (u64, [u64; 2]) {
    let app_energy =
        |app: u128| meter.apps().filter(|(uid, ..)| uid.0 == app).map(|(.., account)| account.energy.0).sum();
    (meter.node().map(|(_, energy)| energy.0).sum(), [app_energy(0), app_energy(1)])
}

/// A step of a generated test schedule.
#[derive(Debug, Clone)]
enum Step {
    // The pod with this index uses this many microjoules.
    Uses(usize, u64),
    Read,
    /// An old response, chosen by this index, arrives late.
    Late(usize),
    /// Kepler restarts just after a reading.
    Restart,
    /// The agent is killed and resumes from its last saved state.
    Kill,
    Save,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        6 => (0..2_usize, 0..1_000_000_u64).prop_map(|(pod, energy)| Step::Uses(pod, energy)),
        4 => Just(Step::Read),
        2 => (0..100_usize).prop_map(Step::Late),
        1 => Just(Step::Restart),
        1 => Just(Step::Kill),
        2 => Just(Step::Save),
    ];
    prop::collection::vec(step, 1..120)
}

proptest! {
    #[test]
    fn accounts_stay_exact_under_restarts_wraps_and_late_responses(
        steps in steps(), legacy: bool,
    ) {
        let mut kepler = FakeKepler::new(legacy);
        let mut meter = Meter::default().resume("boot");
        let mut answers = vec![reading(1, &kepler.text())];
        meter.record(&answers[0]);
        let mut saved = wire::encode(&meter).unwrap();
        // An upper bound on the node's energy since the last reading. It is kept below `LARGEST`, because a
        // full wrap of a register between two readings cannot be detected.
        let mut unread = 0;
        for step in steps.into_iter().chain([Step::Read]) {
            match step {
                Step::Uses(pod, energy) => {
                    if unread + energy * 2 < LARGEST {
                        unread += energy * 2;
                        kepler.consume(pod, energy);
                    }
                }
                Step::Read | Step::Restart => {
                    answers.push(reading(answers.len() as u64 + 1, &kepler.text()));
                    meter.record(answers.last().unwrap());
                    saved = wire::encode(&meter).unwrap();
                    unread = 0;
                    if matches!(step, Step::Restart) {
                        kepler.restart();
                        // A restart cannot be detected if the counter passes its old value before the next
                        // reading.
                        answers.push(reading(answers.len() as u64 + 1, &kepler.text()));
                        meter.record(answers.last().unwrap());
                    }
                }
                Step::Late(at) => {
                    meter.record(&answers[at % answers.len()]);
                }
                Step::Save => saved = wire::encode(&meter).unwrap(),
                Step::Kill => {
                    // State saved before Kepler's restart does not reflect the restart, so the kill is
                    // skipped unless Kepler's counters were never reset or the saved state is current.
                    if kepler.before_restart.0 == 0 || saved == wire::encode(&meter).unwrap() {
                        meter = wire::decode::<Meter>(&saved).unwrap().resume("boot");
                    }
                }
            }
        }
        prop_assert_eq!(used(&meter), (kepler.node, kepler.pods));
    }
}

#[test]
fn energy_just_before_a_kepler_restart_is_lost_not_overcounted() {
    let mut kepler = FakeKepler::new(false);
    let mut meter = Meter::default().resume("boot");
    kepler.consume(0, 700_000);
    meter.record(&reading(1, &kepler.text()));
    assert_eq!(used(&meter), (0, [700_000, 0]), "a pod's count is all its own; the node's began before");
    kepler.consume(0, 50_000);
    kepler.restart();
    kepler.consume(0, 9_000);
    meter.record(&reading(2, &kepler.text()));
    assert_eq!(used(&meter).1, [709_000, 0]);
    // One and a half times the 59,000 that the pod used since the first reading.
    assert_eq!(used(&meter).0, 88_500, "a register outlives Kepler");
}

#[test]
fn reboot_resets_pod_counters_and_the_register_baseline() {
    let mut kepler = FakeKepler::new(false);
    let mut meter = Meter::default().resume("first");
    kepler.consume(1, 100_000);
    meter.record(&reading(900, &kepler.text()));
    let mut meter = meter.resume("second");
    kepler.restart();
    kepler.consume(1, 300_000);
    assert_eq!(meter.record(&reading(5, &kepler.text())), None);
    assert_eq!(used(&meter), (0, [0, 400_000]));
}

#[test]
fn energy_without_pod_counters_is_split_by_cpu_request() {
    let zone = |value| Zone {
        name: "package-0".into(),
        value: MicroJoules(value),
        kind: CounterKind::Register(None),
    };
    let rapl_reading = |at: u64, value| Reading {
        at: BootTime(at * 1_000_000),
        source: EnergySource::Rapl,
        node: NodeConsumption::Counters(vec![zone(value)]),
        pods: BTreeMap::new(),
        replicas: vec![replica(0, None)],
        capacity: MilliCpu(4_000),
        last_power: None,
    };
    let mut meter = Meter::default().resume("boot");
    assert_eq!(meter.record(&rapl_reading(1, 1_000)), None);
    assert_eq!(meter.apps().count(), 0, "unknown is not zero");
    assert_eq!(meter.record(&rapl_reading(3, 80_001_000)), Some(MilliWatts(40_000)));
    // The replica requests 500 of 4,000 millicores, and so gets an eighth.
    assert_eq!(used(&meter), (80_000_000, [10_000_000, 0]));
    assert_eq!(meter.record(&rapl_reading(4, 0)), None, "the register wrapped at an unknown maximum");
    assert_eq!((used(&meter).0, meter.gaps()), (80_000_000, 1));
}

#[test]
fn energy_of_a_declared_power_is_not_counted_while_the_machine_slept() {
    let power_reading = |seconds: u64| Reading {
        at: BootTime(seconds * 1_000_000),
        source: EnergySource::Curve,
        node: NodeConsumption::Power(MilliWatts(60_000)),
        pods: BTreeMap::new(),
        replicas: vec![],
        capacity: MilliCpu(4_000),
        last_power: None,
    };
    let mut meter = Meter::default().resume("boot");
    for seconds in [10, 40, 40_000, 40_030] {
        meter.record(&power_reading(seconds));
    }
    // Two intervals of 30 s at 60 W count; the long one between them is a gap.
    assert_eq!((used(&meter).0, meter.gaps()), (2 * 30 * 60_000_000, 1));
}

#[test]
fn least_recently_seen_applications_are_evicted() {
    let mut meter = Meter::default().resume("boot");
    for at in 0..400_usize {
        let single_reading = Reading {
            replicas: vec![replica(at, None)],
            at: BootTime(at as u64 * 1_000_000 + 1),
            source: EnergySource::Curve,
            node: NodeConsumption::Power(MilliWatts(1_000)),
            pods: BTreeMap::new(),
            capacity: MilliCpu(1_000),
            last_power: None,
        };
        meter.record(&single_reading);
    }
    assert_eq!(meter.apps().count(), APPS_METERED_MAX);
    assert!(meter.apps().all(|(app, ..)| app.0 >= 400 - APPS_METERED_MAX as u128));
    assert!(wire::encode(&meter).is_ok(), "it can be written down");
}

/// Meters a node with two sockets from its summed counter at each second. Returns the joules, the gaps, and the
/// highest power in watts.
fn metered_sum(counts: &[(u64, u64)]) -> (u64, u64, u64) {
    let mut meter = Meter::default().resume("boot");
    let mut last_power = None;
    let mut watts_max = 0;
    for (second, joules) in counts {
        let text = format!(
            "kepler_node_cpu_joules_total{{path=\"aggregated-package\",zone=\"package\"}} {joules}\n"
        );
        last_power = meter.record(&Reading { last_power, ..reading(second * 1_000_000, &text) });
        watts_max = watts_max.max(last_power.map_or(0, |power| power.0 / 1_000));
    }
    (used(&meter).0 / 1_000_000, meter.gaps(), watts_max)
}

#[test]
fn jump_of_a_summed_counter_at_a_kepler_restart_is_a_gap() {
    // The node draws 100 W. The ranges are those of a package and of memory.
    for range in [262_143, 65_712] {
        for pause in [1, 30, 300] {
            let after = 3_000 + 100 * pause + range;
            let counts = [(10, 0), (40, 3_000), (40 + pause, after), (70 + pause, after + 3_000)];
            assert_eq!(metered_sum(&counts), (6_000, 1, 100), "{range} J after {pause} s");
        }
    }
    assert_eq!(
        metered_sum(&[(10, 0), (40, 265_143), (70, 268_143)]),
        (3_000, 1, 100),
        "before any power is known"
    );
    assert_eq!(metered_sum(&[(10, 300_000), (40, 40_857), (70, 43_857)]), (3_000, 1, 100), "downwards");
}

#[test]
fn step_of_the_load_and_a_long_pause_are_no_jumps() {
    assert_eq!(metered_sum(&[(10, 0), (40, 3_000), (70, 30_000)]), (30_000, 0, 900));
    assert_eq!(metered_sum(&[(10, 0), (40, 3_000), (2_040, 203_000)]), (203_000, 0, 100));
}

#[test]
fn gpu_energy_of_a_pod_goes_to_its_application() {
    let text = |cpu: u64, gpu: u64| {
        let pod = r#"pod_name="p0",pod_namespace="s",state="running""#;
        format!(
            r#"kepler_node_cpu_joules_total{{zone="package",path="a"}} {cpu}
kepler_node_gpu_joules_total{{gpu="0"}} {gpu}
kepler_node_gpu_joules_total{{gpu="1"}} {gpu}
kepler_pod_cpu_joules_total{{{pod},zone="package"}} {cpu}
kepler_pod_gpu_joules_total{{{pod},gpu="0"}} {gpu}
kepler_pod_gpu_joules_total{{{pod},gpu="1"}} {gpu}
"#
        )
    };
    let mut meter = Meter::default().resume("boot");
    meter.record(&reading(1, &text(0, 0)));
    meter.record(&reading(2, &text(1, 20)));
    assert_eq!(used(&meter), (41_000_000, [41_000_000, 0]));
}
