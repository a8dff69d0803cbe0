//! The intents that a decision lists.

use codeco_protocol::demands::{Level, PlaceRules, Priority, SpreadPreference};
use codeco_protocol::ids::{AppName, AppUid, Namespace};
use codeco_protocol::messages::AppContext;

use super::*;
use crate::ranking::decision::describe_intents;

#[test]
fn decision_lists_only_intents_that_have_an_effect() {
    let mut context = AppContext {
        uid: AppUid(1),
        namespace: Namespace::new("default").unwrap(),
        name: AppName::new("a").unwrap(),
        profile: Profile::Balanced,
        channels: vec![],
        demands: Default::default(),
    };
    let mut rules = PlaceRules::default();
    context.demands.security = Level::Low;
    assert_eq!(describe_intents(&context, &rules), [""; 0]);

    context.demands.priority = Priority::Gold;
    context.demands.compliance = Level::High;
    context.demands.apart = SpreadPreference::Nodes;
    context.demands.energy_limit_percent = Some(50);
    rules.power_max = Some(MilliWatts(2_000));
    rules.regions = vec!["eu".into()];
    rules.spread.per_zone = Some(2);
    rules.uplink.0 = 1_000;
    let sentences = describe_intents(&context, &rules);
    let subjects: Vec<&str> = sentences.iter().filter_map(|it| it.split(':').next()).collect();
    assert_eq!(
        subjects,
        [
            "qosClass Gold",
            "complianceClass High",
            "appFailureTolerance Medium",
            "appEnergyLimit 50 %",
            "residency",
            "spread",
            "ASSURED channels"
        ]
    );
}
