//! Fuzz target for what learners that federate send and store.

/// Calls and answers of a round, checkpoints, jobs, and stored models. An answer takes the place of a true one of
/// its kind in a round of three sites.
pub(crate) mod federation {
    use std::collections::BTreeMap;
    use std::mem::discriminant;

    use codeco_federation::rehearsal::{Stage, StandIn, rehearse};
    use codeco_federation::{Answer, Call, SharedModel, Site, SiteConfig, Terms};
    use codeco_learning::dataset::{EXAMPLES_MIN, Example};
    use codeco_learning::forecaster::Forecaster;
    use codeco_learning::input::ForecastInput;
    use codeco_learning::job::Job;
    use codeco_protocol::gossip::{ModelFact, SignedCard, StoredModel};
    use codeco_protocol::ids::{ClusterName, MemberId};

    fn site(examples: usize) -> Site {
        let mut site = Site::new(SiteConfig { group: "fleet".into(), step_ms: 600 }, [0; 32]);
        let past = ForecastInput { window: [0.5; _], season: None, mean: 0.5, median: 0.5 };
        (0..examples as u64).for_each(|step| site.dataset().add(step, Example { past, actual: [0.5; _] }));
        site
    }

    #[derive(Default)]
    struct Wire {
        false_answer: Option<Answer>,
        /// All messages to and from the first site.
        seen: Vec<Vec<u8>>,
    }

    impl Stage for Wire {
        fn train(&mut self, _: &ClusterName, job: Job) -> Option<Forecaster> {
            let Job::Continue { weights, .. } = job else { return None };
            Forecaster::new(weights).ok()
        }

        fn delivers(&mut self, site: &ClusterName, call: &Call) -> bool {
            self.seen.extend((site.as_str() == "a").then(|| call.to_bytes()));
            // Judging a result is slow in a debug build, and parses nothing.
            !matches!(call, Call::Result(_))
        }

        fn returns(&mut self, site: &ClusterName, answer: Answer) -> Option<Answer> {
            if site.as_str() != "a" {
                return Some(answer);
            }
            self.seen.push(answer.to_bytes());
            self.false_answer.take_if(|it| discriminant(it) == discriminant(&answer)).or(Some(answer))
        }
    }

    fn round(false_answer: Option<Answer>) -> Vec<Vec<u8>> {
        let names: Vec<_> =
            ["a", "b", "c"].into_iter().filter_map(|name| ClusterName::new(name).ok()).collect();
        let mut sites: BTreeMap<_, _> = names.iter().map(|name| (name.clone(), site(EXAMPLES_MIN))).collect();
        let terms = Terms { id: 1, group: "fleet".into(), step_ms: 600, model: SharedModel::first() };
        let mut wire = Wire { false_answer, seen: Vec::new() };
        assert!(rehearse(0, terms, &names, &mut sites, &mut wire).is_some(), "every round ends");
        wire.seen
    }

    pub(crate) fn run(data: &[u8]) {
        if let (Ok(call), Ok(name)) = (Call::from_bytes(data), ClusterName::new("a")) {
            assert_eq!(call.to_bytes(), data, "round trip");
            let mut site = site(0);
            site.handle_call(0, MemberId(0), call, &StandIn(name));
            assert!(site.shared().is_none_or(|shared| shared.forecaster().is_some()));
        }
        if let Ok(answer) = Answer::from_bytes(data) {
            round(Some(answer));
        }
        let _ = site(0).restore(data);
        let _ = Job::from_bytes(data);
        let _ = StoredModel::from_bytes(data).and_then(|(_, signed)| signed.card());
    }

    pub(crate) fn seeds() -> Vec<Vec<u8>> {
        let job =
            Job::Continue { weights: vec![0.5; 4], examples: site(1).dataset().sample(0, 1), rate: 0.01 };
        let card = SignedCard { json: "{\"version\":1}".into(), chain: vec![vec![1]], signature: vec![2] };
        let mut seeds = round(None);
        seeds.extend([site(2).checkpoint(), job.to_bytes()]);
        seeds.extend(StoredModel::to_bytes(&ModelFact::NONE, &card));
        seeds
    }
}
