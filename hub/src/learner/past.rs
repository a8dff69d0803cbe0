//! Past load from a Prometheus, so that a hub that has just started need not collect examples for hours.

use std::collections::BTreeMap;

use codeco_fabric::monitoring::{Series, Server};
use codeco_fabric::process::catalog;
use codeco_learning::history::{History, LoadSample, thousandths};
use codeco_protocol::gossip::LoadFact;
use codeco_protocol::units::WallTime;

/// Number of steps to read: two days of the default length, so that the second has a season.
const STEPS: u64 = 576;
/// Maximum number of nodes. Their examples already fill the dataset.
const NODES_MAX: usize = 16;

/// The summaries that some nodes would have published, each node's in order.
pub type PastLoad = Vec<Vec<LoadFact>>;

/// Reads the load before `now`. `selector` picks the fleet's series. Blocks.
///
/// # Errors
/// The server, and the reason.
pub fn read_past_load(
    server: &Server,
    selector: &str,
    step_ms: u32,
    now: WallTime,
) -> Result<PastLoad, String> {
    let (step, metric) =
        (u64::from(step_ms), format!("{}{selector}", catalog::NODE_LOAD_RATIO.exported_name()));
    let end = now.0 - now.0 % step;
    // The `@ end()` keeps the same nodes for the whole range. The busiest have the most to teach.
    let busiest = format!(
        "topk({NODES_MAX}, max without (resource) (max_over_time({metric}[{}ms] @ end())))",
        STEPS * step
    );
    let range = (WallTime(end.saturating_sub(STEPS * step)), WallTime(end));
    Ok(summaries(
        server.query_range(&format!("{metric} and ignoring (resource) {busiest}"), range, step)?,
        step_ms,
    ))
}

fn summaries(all: Vec<Series>, step_ms: u32) -> PastLoad {
    let mut nodes = BTreeMap::<_, BTreeMap<WallTime, [Option<u16>; 2]>>::new();
    for mut series in all {
        let resource = usize::from(series.labels.remove("resource").as_deref() == Some("memory"));
        let loads = nodes.entry(series.labels).or_default();
        series
            .points
            .into_iter()
            .for_each(|(at, share)| loads.entry(at).or_default()[resource] = thousandths(share));
    }
    let replay = |loads: BTreeMap<WallTime, [Option<u16>; 2]>| {
        let mut history = History::new(step_ms);
        let summary = |(at, [cpu, memory]): (WallTime, [Option<u16>; 2])| {
            history.add(at, LoadSample { cpu: cpu?, memory: memory?, promised_cpu: 0, promised_memory: 0 });
            history.summary(at)
        };
        loads.into_iter().filter_map(summary).collect()
    };
    nodes.into_values().take(NODES_MAX).map(replay).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_of_a_node_become_its_summaries_and_one_without_memory_gives_none() {
        let series = |node: &str, resource: &str, share| Series {
            labels: [("instance".to_owned(), node.to_owned()), ("resource".to_owned(), resource.to_owned())]
                .into(),
            points: (1_000..1_030).map(|step| (WallTime(step * 60_000), share)).collect(),
        };
        let past = summaries(
            vec![series("a", "cpu", 0.25), series("b", "cpu", 0.1), series("a", "memory", 0.5)],
            60_000,
        );
        assert_eq!(past.iter().map(Vec::len).collect::<Vec<_>>(), [6, 0]);
        assert_eq!((past[0][0].cpu.mean, past[0][0].memory.mean, past[0][5].newest), (250, 500, 1_028));
    }
}
