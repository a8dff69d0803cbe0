//! Tests on a made-up trace with hourly steps. Its services request two cores and 8 GiB. A third of them idle, and the
//! others use their request for three hours a day, either at night or at noon.

use std::fmt::Write as _;
use std::io;
use std::path::Path;

use codeco_protocol::usage::{Admission, Maturity, Version};

use super::cluster::{self, App};
use super::history::History;
use super::judge::{Course, overload_percent};
use super::peers::{self, Claims};
use super::sweep::{Outcome, best_of};
use super::trace::{Series, Service, amounts};
use super::*;

const DAY_STEPS: usize = 24;
const DAYS: usize = 8;

fn service(request: Use, cpu: impl FnMut(usize) -> Option<u32>, mebibytes: u32) -> Service {
    let cpu = Series::new(&(0..DAYS * DAY_STEPS).map(cpu).collect::<Vec<_>>()).unwrap();
    let memory = Series::new(&[Some(mebibytes); DAYS * DAY_STEPS]).unwrap();
    Service { name: "s".to_owned(), request, cpu, memory }
}

fn trace_of(services: Vec<Service>) -> Trace {
    Trace { step_minutes: 60, days: DAYS, services }
}

fn study(node_millicores: u32) -> Study {
    let mut random = fastrand::Rng::with_seed(1);
    let busy_hours = [0..0, 1..4, 11..14].into_iter().cycle().take(18);
    let services = busy_hours.map(|hours| {
        let cpu = |step| Some(random.u32(..20) + if hours.contains(&(step % DAY_STEPS)) { 1_900 } else { 0 });
        service(amounts(2_000, 8_192), cpu, 1_000)
    });
    let settings =
        Settings { node_size: amounts(node_millicores, 32_768), rounds: 4, requested_share: 0.75, seed: 1 };
    Study::new(trace_of(services.collect()), settings).unwrap()
}

#[test]
fn lead_that_learns_avoids_the_overload_of_placing_by_requests() {
    // A node carries two busy replicas, and the three nodes just carry all.
    let table = study(4_000).answer(Question::SameNodes(3)).unwrap();
    let overload = |rule| table.row(rule).unwrap().overload_percent.mean;
    assert_eq!(table.request_factor, Some(0.25));
    assert!(overload(Rule::Requests) > 1.0, "{table}");
    for rule in [Rule::Codeco, Rule::CodecoAfterADay] {
        assert!(overload(rule) <= overload(Rule::Requests) / 4.0, "{table}");
    }
}

#[test]
fn lead_with_consent_and_a_week_packs_peaks_that_take_turns() {
    let study = study(8_000);
    let table = study.answer(Question::NodesNeeded(Owners::AsTraced, Sizing::CpuAndMemory)).unwrap();
    let nodes = |rule| table.row(rule).unwrap().nodes.mean;
    assert_eq!([nodes(Rule::Requests), nodes(Rule::CodecoAfterADay)], [5.0; 2], "{table}");
    assert_eq!([nodes(Rule::Codeco), nodes(Rule::Future)], [2.0; 2], "{table}");
    assert!(nodes(Rule::Krr) >= 3.0, "{table}");
    assert_eq!(table.row(Rule::Codeco).unwrap().overload_percent.high, 0.0, "{table}");
    let table = study.answer(Question::NodesNeeded(Owners::AsTraced, Sizing::MemoryAsRequested)).unwrap();
    assert!(table.rows.iter().all(|row| row.nodes.mean == 5.0), "{table}");
}

#[test]
fn peers_choose_nodes_as_a_lead_does() {
    let mut random = fastrand::Rng::with_seed(2);
    let requests: Vec<Use> = (0..40).map(|_| amounts(random.u32(..2_000), random.u32(..8_192))).collect();
    let app = |(service, request): (usize, &Use)| App::new(service, *request, Admission::default()).unwrap();
    let apps: Vec<App> = requests.iter().enumerate().map(app).collect();
    let order: Vec<usize> = (0..requests.len()).collect();
    for count in [NodeCount::Fixed(8), NodeCount::AsNeeded] {
        let nodes = Nodes { size: amounts(8_000, 32_768), count };
        let by_lead = cluster::place(nodes, None, &apps).unwrap();
        assert_eq!(peers::place(nodes, &Claims::of(requests.clone()), &order), Ok(by_lead));
    }
    let too_few = Nodes { size: amounts(8_000, 32_768), count: NodeCount::Fixed(2) };
    assert_eq!(cluster::place(too_few, None, &apps), Err(ReplayError::NoRoom(2)));
}

#[test]
fn rules_learn_their_own_figures_and_nothing_from_gaps_or_the_judged_day() {
    // The first day has 1,000 millicores, the second is a gap, and the judged one has 9,000.
    let cpu = |step| match step / DAY_STEPS {
        0 => Some(1_000),
        1 => None,
        7 => Some(9_000),
        _ => Some(100),
    };
    let trace = trace_of(vec![service(Use::default(), cpu, 1_000)]);
    let history = History { trace: &trace, service: &trace.services[0], days: 0..7 };
    assert_eq!(history.peak(), Some(amounts(1_000, 1_000)));
    assert_eq!(history.krr(), Some(amounts(1_000, 1_150)));
    // VPA has all but forgotten the first day. Its buckets end at 110 millicores and at 1,077 MB.
    let vpa = history.vpa().unwrap();
    assert_eq!((vpa.cpu.0, vpa.memory.0 / 1_000_000), (127, 1_238));
    let week = history.week(Version::default()).unwrap();
    assert_eq!((week.known_hours, week.maturity), (144, Maturity::Whole));
    assert_eq!(week.peak(), amounts(1_000, 1_000));
}

#[test]
fn overload_counts_the_time_of_each_replica_on_a_node_short_of_cpu_or_memory() {
    let spike = |step| Some(if step == 0 { 600 } else { 500 });
    let services = [10, 10, 10, 101].map(|mebibytes| service(Use::default(), spike, mebibytes));
    let used = services.map(|service| Course::of(&service, 0..10));
    let overload = |placement| overload_percent(&placement, &used, amounts(1_000, 100));
    assert_eq!(overload(vec![vec![0, 1], vec![2], vec![3]]), 30.0);
}

#[test]
fn sweep_ends_at_the_allowed_overload_between_two_whole_numbers_of_nodes() {
    let outcome =
        |nodes, overload| Outcome { factors: Factors::NONE, nodes: vec![nodes], overloads: vec![overload] };
    let nodes_of = |tried: &[Outcome]| best_of(tried).unwrap().nodes[0];
    assert_eq!(nodes_of(&[outcome(20.0, 0.0), outcome(16.0, 0.0), outcome(12.0, 0.2)]), 14.0);
    assert_eq!(nodes_of(&[outcome(10.0, 0.5), outcome(12.0, 0.2)]), 12.0);
}

#[test]
fn interval_of_one_bad_day_is_lopsided_and_not_negative() {
    let mut days = [0.0; 20];
    days[7] = 20.0;
    assert_eq!(Interval::of_days(&days), Interval { low: 0.0, mean: 1.0, high: 3.0 });
}

#[test]
fn cost_is_measured_on_leads_that_place_every_replica() {
    assert!(measure_cost(8, 2, 4).is_ok_and(|cost| !cost.by_use.is_zero()));
    assert_eq!(measure_cost(17, 1, 17), Err(ReplayError::NoRoom(1)));
}

/// Returns a file of use, in which the service `b` has a gap in the third hour.
fn use_file() -> String {
    let mut text = "minute,a,b\n".to_owned();
    for step in 0..DAYS * DAY_STEPS {
        writeln!(text, "{},{step},{}", step * 60, if step == 2 { "" } else { "250" }).unwrap();
    }
    text
}

const REQUESTS: &str = "name,cpu_milli,memory_mib\nb,500,64\na,100,32\n";

fn read(cpu: &str, requests: Option<&str>) -> Result<Trace, String> {
    let file = |path: &Path| match path.to_str().unwrap() {
        "data/usage/t-cpu.csv" => codeco_protocol::text::read(cpu.as_bytes(), usize::MAX / 2),
        "data/usage/t-memory.csv" => Ok(use_file()),
        _ => requests.map(str::to_owned).ok_or(io::ErrorKind::NotFound.into()),
    };
    Trace::read_with("data".as_ref(), "t", file).map_err(|error| error.to_string())
}

#[test]
fn trace_reads_the_same_as_a_spreadsheet_saves_it_and_keeps_its_gaps() {
    let trace = read(&use_file(), Some(REQUESTS)).unwrap();
    let saved = format!(
        "\u{feff}{};;\r\n",
        use_file().replace(',', ";").replace("250\n", "249,5\n").replace('\n', "\r\n")
    );
    assert_eq!(read(&saved, Some(REQUESTS)).as_ref(), Ok(&trace));
    let Service { request, cpu, .. } = &trace.services[1];
    assert_eq!((*request, cpu.at(2), cpu.filled(2..3)), (amounts(500, 64), None, &[250][..]));
    let without_a_line = read(&use_file().replace("\n300,5,250", ""), Some(REQUESTS)).unwrap();
    assert_eq!([4, 5, 6].map(|step| without_a_line.services[0].cpu.at(step)), [Some(4), None, Some(6)]);
    let Service { request, cpu, memory, .. } = &read(&use_file(), None).unwrap().services[1];
    assert_eq!((*request, cpu.at(0), memory.at(0)), (amounts(4_000, 16_384), Some(1_000), Some(4_096)));
}

#[test]
fn faulty_trace_is_refused_with_its_file_and_cause() {
    for (from, to, cause) in [
        ("minute,", "time,", "t-cpu.csv: the first line must name the columns"),
        ("\n60,1,250", "\n60,1", "t-cpu.csv: line 3 has 2 cells"),
        ("\n60,1,250", "\n60,-1,250", "t-cpu.csv: line 3: a is \"-1\""),
        ("\n60,1,250", "\n0,1,250", "t-cpu.csv: line 3: the minutes must rise"),
        ("\n60,1,250", "\n67,1,250", "t-cpu.csv: line 4: the minutes must rise"),
        ("\n11460,191,250", "", "t-cpu.csv: it covers 7 whole days"),
        ("\n11460,", "\n99999960,", "t-memory.csv: its first minute, its step or its number of days"),
        (",250\n", ",\n", "t-cpu.csv: the column b has no value"),
        (",a,b", ",a,a", "t-cpu.csv: the service a appears twice"),
        (",a,b", ",a,c", "t-memory.csv: it lacks the service c"),
    ] {
        let error = read(&use_file().replace(from, to), Some(REQUESTS)).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    let error = read(&use_file(), Some(&REQUESTS.replace("\nb,", "\nc,"))).unwrap_err();
    assert!(error.ends_with("t-requests.csv: it lacks the service b"), "{error}");
}
