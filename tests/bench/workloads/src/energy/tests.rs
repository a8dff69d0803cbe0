//! Tests of the energy workload.

use codeco_protocol::messages::Profile;

use super::*;
use crate::policies::{KubeScheduler, Lead, PowerModel, Scorer};

/// The header line of a SPECpower results file.
const HEADER: &str = "Date Submitted,Nodes,Total Memory (GB),ssj_ops @ 100%,avg. watts @ 100%,avg. watts @ active idle,\
                    Result (Overall ssj_ops/watt)";

#[test]
fn curve_matches_the_published_mean_power() {
    // The mean throughput is half of 1,000,000 operations; at 5,000 per watt that takes 100 W. The second
    // result is too old and is skipped.
    // The columns are those of `HEADER`.
    let text =
        format!("{HEADER}\n\"May 1, 2019\",1,64,\"1,000,000\",200,40,5000\n\"May 1, 2009\",1,64,1,2,1,1\n");
    let servers = parse(&text).unwrap();
    let curve = servers[0].curve;
    let mean = (0..=10).map(|load| curve.power(f64::from(load) / 10.0)).sum::<f64>() / 11.0;
    assert!((mean - 100.0).abs() < 1e-6, "{mean}");
    assert_eq!((servers.len(), servers[0].node.cpu), (1, 10_000));
    let PowerModel { k0, .. } = curve.model();
    assert!(k0.is_finite() && (curve.model().power(50.0) - curve.power(0.5)).abs() < 1e-6);
    assert!(parse("a,b\n").is_err() && parse(HEADER).is_err());
}

#[ignore = "full tier: .ci/run full"]
#[test]
fn packed_pods_use_less_energy_than_spread_pods() {
    let text = format!("{HEADER}\n\"May 1, 2019\",1,64,\"2,000,000\",200,40,10000\n");
    // Six servers and ten single-board computers, with seed 1.
    let mut fleet = fleet(&parse(&text).unwrap(), 6, 10, 1);
    // One day, with seed 1.
    let days = days(&fleet, 1, 1);
    let spread = run_policy(&fleet, &days, &mut KubeScheduler::new(Scorer::LeastAllocated, 1), 10);
    let mut green = Lead::new(Profile::Greenness, &fleet.curves()).rebalancing();
    let packed = run_policy(&fleet, &days, &mut green, 10);
    assert!(packed.energy < 0.8 * spread.energy, "{packed:?} {spread:?}");
    assert!(
        packed.carbon > 0.0 && packed.moves > 0 && spread.moves == 0 && packed.unplaced <= spread.unplaced,
        "{packed:?} {spread:?}"
    );
    fleet.is_always_on = true;
    let always_on = run_policy(&fleet, &days, &mut green, 10);
    assert!(always_on.energy > packed.energy, "{always_on:?} {packed:?}");
}
