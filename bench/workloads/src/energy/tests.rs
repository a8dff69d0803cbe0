//! Tests of the energy workload.

use super::*;
use crate::policies::{KubeScheduler, PowerModel, Scorer, Watts};

const HEAD: &str = "Date Submitted,Nodes,Total Memory (GB),ssj_ops @ 100%,avg. watts @ 100%,avg. watts @ active idle,\
                    Result (Overall ssj_ops/watt)";

#[test]
fn curve_has_the_mean_power_that_was_published() {
    // On average half the throughput, at 5,000 operations per watt, gives 100 W.
    let text =
        format!("{HEAD}\n\"May 1, 2019\",1,64,\"1,000,000\",200,40,5000\n\"May 1, 2009\",1,64,1,2,1,1\n");
    let all = parse(&text).unwrap();
    let curve = all[0].curve;
    let mean = (0..=10).map(|load| curve.power(f64::from(load) / 10.0)).sum::<f64>() / 11.0;
    assert!((mean - 100.0).abs() < 1e-6, "{mean}");
    assert_eq!((all.len(), all[0].node.cpu), (1, 10_000));
    let PowerModel { k0, .. } = curve.model();
    assert!(k0.is_finite() && (curve.model().power(50.0) - curve.power(0.5)).abs() < 1e-6);
    assert!(parse("a,b\n").is_err() && parse(HEAD).is_err());
}

#[test]
fn pods_that_are_kept_together_draw_less_than_those_that_are_spread() {
    let text = format!("{HEAD}\n\"May 1, 2019\",1,64,\"2,000,000\",200,40,10000\n");
    let mut fleet = fleet(&parse(&text).unwrap(), 6, 10, 1);
    let days = days(&fleet, 1, 1);
    let spread = run_policy(&fleet, &days, &mut KubeScheduler::new(Scorer::LeastAllocated, 1), 10);
    let kept = run_policy(&fleet, &days, &mut Watts::moving(fleet.curves()), 10);
    assert!(kept.energy < 0.8 * spread.energy, "{kept:?} {spread:?}");
    assert!(kept.carbon > 0.0 && kept.moves > 0 && spread.moves == 0, "{kept:?} {spread:?}");
    assert!(kept.unplaced <= spread.unplaced, "{kept:?} {spread:?}");
    fleet.is_always_on = true;
    let on = run_policy(&fleet, &days, &mut Watts::moving(fleet.curves()), 10);
    assert!(on.energy > kept.energy, "{on:?} {kept:?}");
}
