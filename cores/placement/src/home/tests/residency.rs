//! Bounds at the home. The cluster `east` is in `eu`, and `west` in `us`.

use std::sync::Arc;

use codeco_protocol::api::{API_VERSION, load_manifests};
use codeco_protocol::demands::REGION_LABEL;
use codeco_protocol::sources::residency::{BOUND_CLASSES_MAX, Borders};
use codeco_protocol::sources::{Needs, SOURCES_LABEL};

use super::*;
use crate::residency::{Regime, consequences};
use crate::sources::testing::need;
use crate::spec::app_spec;

const NEED: &str = "needs: [{source: press, preferred: true}]";

/// Each service is its name, the `APP/SERVICE` that it sends to, if any, and its placement rules.
pub(super) fn spec(name: &str, services: &[(&str, &str, &str)]) -> AppSpec {
    let service = |(service, to, _): &(&str, &str, &str)| {
        let channel = to.split_once('/').map(|(app, to)| {
            format!(", serviceChannels: [{{otherService: {{appName: {app}, serviceName: {to}, port: 80}}}}]")
        });
        format!(
            "{{serviceName: {service}, podspec: {{containers: [{{name: c, image: i}}]}}{}}}",
            channel.unwrap_or_default()
        )
    };
    let listed: Vec<String> = services.iter().map(service).collect();
    let rules: Vec<String> =
        services.iter().map(|(service, _, rules)| format!("{service}: {{{rules}}}")).collect();
    let text = format!(
        "apiVersion: {API_VERSION}\nkind: CodecoApp\nmetadata: {{name: {name}}}\nspec:\n  codecoapp-msspec: [{}]\n  \
         placement: {{services: {{{}}}}}\n",
        listed.join(", "),
        rules.join(", ")
    );
    let manifest = load_manifests("test.yaml", &text).unwrap().remove(0);
    app_spec(manifest.resolve(0).unwrap(), &manifest, AppUid(name.bytes().map(u128::from).sum()))
}

fn borders(classes: &[(&str, &str)]) -> Borders {
    let mut borders = Borders::default();
    for (class, regions) in classes {
        borders.set_class(class, &regions.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
    }
    borders
}

fn regime() -> Regime {
    let sites = [(cluster(EAST), "eu".to_owned()), (cluster(WEST), "us".to_owned())];
    let labels = sites.clone().map(|(name, site)| (name, [("site".to_owned(), site)].into()));
    Regime { borders: borders(&[("press", "eu")]), regions: sites.into(), labels: labels.into() }
}

fn complete() -> Elsewhere {
    Elsewhere { apps: Vec::new(), knowledge: Knowledge::Complete }
}

fn fleet() -> Fixture {
    let mut fixture = Fixture::new();
    let site = |(lead, region): (MemberId, &str)| {
        let labels =
            [(REGION_LABEL, region), ("site", region)].map(|(key, it)| (key.to_owned(), it.to_owned()));
        let free = Resources::new(MilliCpu(1_000), Bytes(1 << 30));
        ClusterFacts {
            labels: labels.into(),
            capacity: free.clone(),
            free,
            ..facts(cluster(lead), term(1, lead), true)
        }
    };
    fixture.feed(HomeInput::Clusters([(EAST, "eu"), (WEST, "us")].map(site).into()));
    fixture.home.set_borders(Arc::new(borders(&[("press", "eu"), ("badge", "us"), ("clock", "")])));
    fixture
}

impl Fixture {
    /// Applies as the API does. Returns the warnings and the messages.
    fn apply_bound(&mut self, spec: AppSpec, elsewhere: &Elsewhere) -> (Vec<String>, Vec<(MemberId, M)>) {
        let Binding { spec, others, warnings } = self.home.bind(spec, elsewhere).unwrap();
        let mut out = vec![];
        let sent = self.apply(spec);
        self.home.rebind(self.now, &others, &mut out);
        self.carry_out(out);
        (warnings, sent)
    }

    fn refusal(&self, spec: AppSpec, elsewhere: &Elsewhere) -> String {
        self.home.bind(spec, elsewhere).unwrap_err().to_string()
    }

    /// Returns the regions and the generation of each service.
    fn regions(&self) -> BTreeMap<String, String> {
        let of_app = |(_, app): (AppUid, &App)| -> Vec<(String, String)> {
            let row = |it: &ServiceSpec| {
                (app.spec.key_of(&it.name).to_string(), format!("{:?} {}", it.regions, it.spec.generation))
            };
            app.spec.services.iter().map(row).collect()
        };
        self.home.apps().flat_map(of_app).collect()
    }
}

#[test]
fn manifest_that_touches_no_bound_class_stays_as_it_is() {
    let plain = spec("line", &[("reader", "line/cleaner", "needs: [{source: clock}]"), ("cleaner", "", "")]);
    let binding = fleet().home.bind(plain.clone(), &complete()).unwrap();
    assert_eq!(binding, Binding { spec: plain, others: vec![], warnings: vec![] });
}

#[test]
fn inherited_regions_reach_the_leads_and_keep_older_agents_out() {
    let line = spec("line", &[("reader", "", NEED), ("report", "line/reader", "residency: [eu, us]")]);
    let (_, asked) = fleet().apply_bound(line, &complete());
    let demands = asked.iter().flat_map(|(_, message)| match message.plain() {
        M::BidRequest { demands, .. } => demands.clone(),
        _ => vec![],
    });
    let demands: Vec<Demand> = demands.filter(|it| it.replica.service.as_str() == "report").collect();
    assert!(!demands.is_empty());
    for demand in demands {
        assert_eq!(demand.rules.regions, ["eu"]);
        assert!(demand.node_selector.iter().any(|(key, _)| key == SOURCES_LABEL));
    }
}

#[test]
fn service_that_cannot_stay_in_the_regions_is_refused_with_its_path() {
    let line = |rules| spec("line", &[("cleaner", "line/report", NEED), ("report", "", rules)]);
    let in_us = "press → cleaner → report, in us: the data of class press must stay in eu";
    for rules in [
        "residency: [us]",
        "clusterSelector: {site: us}",
        "nodeSelector: {topology.kubernetes.io/region: us}",
    ] {
        assert_eq!(fleet().refusal(line(rules), &complete()), in_us, "{rules}");
    }
    let refusal = fleet().refusal(line("needs: [{source: badge}]"), &complete());
    assert_eq!(
        refusal,
        "no region is left for line/cleaner: badge → report → cleaner must stay in us; \
         press → cleaner must stay in eu"
    );
}

#[test]
fn other_application_is_bound_and_freed_with_the_one_that_reads() {
    let mut fixture = fleet();
    fixture.apply_bound(
        spec("office", &[("report", "line/reader", "residency: [eu, us]"), ("mail", "", "")]),
        &complete(),
    );
    let (warnings, _) = fixture.apply_bound(spec("line", &[("reader", "", NEED)]), &complete());
    assert_eq!(
        warnings,
        ["office/report restarts, because it is bound to eu (press → line/reader → office/report)"]
    );
    assert_eq!(fixture.regions()["office/report"], r#"["eu"] 2"#);
    assert_eq!(fixture.regions()["office/mail"], "[] 1");
    fixture.apply_bound(spec("line", &[("reader", "", NEED)]), &complete());
    assert_eq!(fixture.regions()["office/report"], r#"["eu"] 2"#, "a repeated apply restarts nothing");
    fixture.apply_bound(spec("line", &[("reader", "", "")]), &complete());
    assert_eq!(fixture.regions()["office/report"], r#"["eu", "us"] 3"#);
}

#[test]
fn application_that_runs_outside_or_has_another_home_is_not_bound_unasked() {
    let mut fixture = fleet();
    let office = spec("office", &[("report", "", "")]);
    let line = spec("line", &[("reader", "office/report", NEED)]);
    let foreign = Elsewhere { apps: vec![(office.clone(), "hub-2".to_owned())], ..complete() };
    assert!(
        fixture.refusal(line.clone(), &foreign).contains("office/report, which only its home hub-2 can bind")
    );
    let (_, asked) = fixture.apply_bound(office, &complete());
    fixture.answer_bids(&asked, WEST);
    assert!(
        fixture.journal.iter().any(|it| matches!(it, HomeRecord::Mandated { .. })),
        "{:?}",
        fixture.notes
    );
    let error = fixture.home.bind(line.clone(), &complete()).unwrap_err();
    assert!(error.to_string().starts_with("press → line/reader → office/report, in us"), "{error}");
    assert!(error.remedy().contains(NEED), "{}", error.remedy());

    // The remedy works at another home too.
    let prepared = fixture.home.bind(spec("office", &[("report", "", NEED)]), &complete()).unwrap().spec;
    let foreign = Elsewhere { apps: vec![(prepared, "hub-2".to_owned())], ..complete() };
    assert_eq!(fleet().home.bind(line.clone(), &foreign).unwrap().warnings, [""; 0]);

    let mut released = borders(&[("press", "eu")]);
    let (from, to) = line.ends_of(&line.context.channels[0]);
    released.release(from, to);
    fixture.home.set_borders(Arc::new(released));
    fixture.apply_bound(line, &complete());
    assert_eq!(fixture.regions()["office/report"], "[] 1");
}

#[test]
fn bound_outlasts_a_silent_home_and_a_deleted_class() {
    let mut fixture = fleet();
    let line = fixture.home.bind(spec("line", &[("reader", "", NEED)]), &complete()).unwrap().spec;
    let office = spec("office", &[("report", "line/reader", "")]);
    let heard = Elsewhere { apps: vec![(line, "hub-2".to_owned())], ..complete() };
    fixture.apply_bound(office.clone(), &heard);
    let (warnings, _) = fixture.apply_bound(office.clone(), &Elsewhere::default());
    assert!(warnings[0].starts_with("service report stays bound to eu"), "{warnings:?}");
    fixture.home.set_borders(Arc::default());
    fixture.apply_bound(office.clone(), &heard);
    assert_eq!(fixture.regions()["office/report"], r#"["eu"] 1"#);
    fixture.apply_bound(office, &complete());
    assert_eq!(fixture.regions()["office/report"], "[] 2");
}

#[test]
fn plain_residency_only_warns_of_a_channel_that_leads_out() {
    let warnings = |rules| {
        let line = spec("line", &[("camera", "line/sink", "residency: [eu]"), ("sink", "", rules)]);
        let binding = fleet().home.bind(line.clone(), &complete()).unwrap();
        assert_eq!(binding.spec, line);
        binding.warnings
    };
    assert!(
        warnings("")[0].contains("leads out of the residency of line/camera: line/sink may run outside eu")
    );
    assert_eq!([warnings("residency: [eu]"), warnings("clusterSelector: {site: eu}")].concat(), [""; 0]);
}

#[test]
fn class_that_gains_a_residency_names_the_channel_that_it_cuts() {
    let mut fixture = fleet();
    let before = Regime { borders: borders(&[("press", "")]), ..regime() };
    fixture.home.set_borders(Arc::new(before.borders.clone()));
    let (_, asked) =
        fixture.apply_bound(spec("line", &[("reader", "line/sink", NEED), ("sink", "", "")]), &complete());
    fixture.answer_bids(&asked, EAST);
    let after = Regime { borders: borders(&[("press", "eu")]), ..before.clone() };
    let apps: Vec<&App> = fixture.home.apps().map(|(_, app)| app).collect();
    let warnings = consequences(&apps, &before, &after);
    assert_eq!(
        warnings[0],
        "this cuts channel reader-sink of app default/line: residency: line/reader is bound to eu, \
         but line/sink is not bound"
    );
    assert!(warnings[2].starts_with("line/sink belongs in eu now (press → reader → sink)"), "{warnings:?}");
    assert_eq!(consequences(&apps, &after, &after), [""; 0]);
}

/// Returns the warnings for a change of the regions of `press`. Its reader runs in `eu`, and sends to a service of
/// another application, which runs in `us` with `rules`.
fn warnings_of_change(from: &str, to: &str, rules: &str) -> Vec<String> {
    let [before, after] =
        [from, to].map(|regions| Regime { borders: borders(&[("press", regions)]), ..regime() });
    let mut fixture = fleet();
    fixture.home.set_borders(Arc::new(before.borders.clone()));
    let line = spec("line", &[("reader", "office/sink", NEED)]);
    for (spec, lead) in [(line, EAST), (spec("office", &[("sink", "", rules)]), WEST)] {
        let (_, asked) = fixture.apply_bound(spec, &complete());
        fixture.answer_bids(&asked, lead);
    }
    consequences(&fixture.home.apps().map(|(_, app)| app).collect::<Vec<_>>(), &before, &after)
}

#[test]
fn narrowed_class_warns_of_the_stranded_service_and_blames_only_its_application() {
    let warnings = warnings_of_change("eu us", "eu", "residency: [us]");
    let [channel, reader, sink] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(channel.ends_with("office/sink is in us, and the data must stay in eu"), "{channel}");
    assert!(reader.contains("no new one starts outside") && reader.contains("restart app/line"), "{reader}");
    assert!(sink.contains("placed as before; app office cannot follow"), "{sink}");
}

#[test]
fn widened_or_lifted_residency_restricts_no_placement() {
    for (regions, change) in [("eu uk us", "belongs in eu"), ("", "is no longer bound")] {
        let warnings = warnings_of_change("eu us", regions, "");
        assert_eq!(warnings.len(), 2, "{warnings:?}");
        assert!(
            warnings.iter().all(|it| it.contains(change) && it.contains("placed as before")),
            "{warnings:?}"
        );
    }
}

#[test]
fn versions_with_different_needs_are_interchangeable_only_without_channels() {
    let line = |to, rules| spec("line", &[("reader", to, rules), ("sink", "", "")]);
    assert!(line("line/sink", NEED).has_needs_of(&line("line/sink", NEED)));
    assert!(!line("line/sink", NEED).has_needs_of(&line("line/sink", "")));
    assert!(line("", NEED).has_needs_of(&line("", "")));
}

#[test]
fn withdrawn_release_advises_a_restart_only_if_that_updates_the_bound() {
    for rules in ["", "residency: [eu, us]", "residency: [us]", "clusterSelector: {site: us}"] {
        let mut fixture = fleet();
        let office = spec("office", &[("dash", "line/reader", rules)]);
        let mut before = regime();
        let (from, to) = office.ends_of(&office.context.channels[0]);
        before.borders.release(from, to);
        fixture.home.set_borders(Arc::new(before.borders.clone()));
        fixture.apply_bound(spec("line", &[("reader", "", NEED)]), &complete());
        fixture.apply_bound(office.clone(), &complete());
        fixture.home.set_borders(Arc::new(regime().borders));
        let apps: Vec<&App> = fixture.home.apps().map(|(_, app)| app).collect();
        let warning = consequences(&apps, &before, &regime()).pop().unwrap();
        match fixture.home.bind(office, &complete()) {
            Ok(_) => assert!(warning.contains("`codeco restart app/office -n default`"), "{warning}"),
            Err(why) => {
                assert!(warning.ends_with(&why.remedy()) && !warning.contains("restart"), "{warning}");
            }
        }
    }
}

#[test]
fn conflict_between_two_new_applications_is_found_before_either_is_stored() {
    let line = spec("line", &[("reader", "office/report", NEED)]);
    let conflict = |rules| {
        let office = spec("office", &[("report", "", rules)]);
        regime().conflict_among(&[&line, &office], &[]).map(|why| why.to_string())
    };
    assert_eq!(conflict("residency: [eu, us]"), None);
    assert_eq!(
        conflict("residency: [us]").as_deref(),
        Some("press → line/reader → office/report, in us: the data of class press must stay in eu")
    );
}

#[test]
fn refusal_names_the_class_that_forbids_the_region() {
    let mut fixture = fleet();
    fixture.home.set_borders(Arc::new(borders(&[("alarm", "eu us"), ("press", "eu")])));
    let needs = "needs: [{source: alarm}, {source: press}]";
    let (_, asked) = fixture.apply_bound(spec("office", &[("report", "", "")]), &complete());
    fixture.answer_bids(&asked, WEST);
    let selecting = spec("line", &[("reader", "", &format!("{needs}, residency: [us]"))]);
    for line in [selecting, spec("line", &[("reader", "office/report", needs)])] {
        let refusal = fixture.refusal(line, &complete());
        assert!(refusal.ends_with("in us: the data of class press must stay in eu"), "{refusal}");
    }
}

#[test]
fn node_selector_for_a_region_counts_like_a_residency() {
    for (region, is_outside) in [("eu", false), ("us", true)] {
        let selector = format!("nodeSelector: {{{REGION_LABEL}: {region}}}");
        let bound = spec("line", &[("reader", "line/sink", NEED), ("sink", "", &selector)]);
        assert_eq!(regime().conflict_among(&[&bound], &[]).is_some(), is_outside);
        let plain = spec("line", &[("camera", "line/sink", "residency: [eu]"), ("sink", "", &selector)]);
        assert_eq!(fleet().home.bind(plain, &complete()).unwrap().warnings.len(), usize::from(is_outside));
    }
}

#[test]
fn accepted_selector_stays_valid_while_its_cluster_is_out_of_sight() {
    let line =
        |site: &str| spec("line", &[("reader", "", &format!("{NEED}, clusterSelector: {{site: {site}}}"))]);
    let mut fixture = fleet();
    fixture.apply_bound(line("eu"), &complete());
    assert!(fixture.refusal(line("us"), &complete()).contains("in us"));
    fixture.home.clusters.remove(&cluster(EAST));
    fixture.home.clusters.get_mut(&cluster(WEST)).unwrap().labels.insert("site".into(), "eu".into());
    assert!(fixture.home.bind(line("eu"), &complete()).is_ok());
}

#[test]
fn outdated_bound_at_another_home_is_a_warning_only_for_connected_applications() {
    let mut fixture = fleet();
    let line = spec("line", &[("reader", "", NEED)]);
    fixture.apply_bound(line.clone(), &complete());
    let office = spec("office", &[("report", "line/reader", "")]);
    let foreign = Elsewhere { apps: vec![(office, "hub-2".to_owned())], ..complete() };
    let [warning] = fixture.home.bind(line, &foreign).unwrap().warnings.try_into().unwrap();
    assert!(warning.starts_with("office/report has an outdated bound"), "{warning}");
    assert_eq!(fixture.home.bind(spec("shop", &[("web", "", "")]), &foreign).unwrap().warnings, [""; 0]);
}

#[test]
fn unreachable_home_keeps_no_bound_whose_cause_is_known_to_have_ended() {
    let mut fixture = fleet();
    fixture.apply_bound(spec("line", &[("reader", "", NEED)]), &complete());
    let (warnings, _) = fixture.apply_bound(spec("line", &[("reader", "", "")]), &Elsewhere::default());
    assert_eq!(warnings, [""; 0]);
    assert_eq!(fixture.regions()["line/reader"], "[] 2");
}

#[test]
fn bound_from_an_unreachable_home_is_passed_on_until_its_class_loses_its_residency() {
    let mut fixture = fleet();
    let office = spec("office", &[("report", "line/reader", "")]);
    let line = fixture.home.bind(spec("line", &[("reader", "", NEED)]), &complete()).unwrap().spec;
    let heard = Elsewhere { apps: vec![(line, "hub-2".to_owned())], ..complete() };
    fixture.apply_bound(office.clone(), &heard);
    let shop =
        fixture.home.bind(spec("shop", &[("web", "office/report", "")]), &Elsewhere::default()).unwrap();
    assert_eq!(shop.spec.services[0].regions, ["eu"]);
    fixture.home.set_borders(Arc::new(borders(&[("press", "")])));
    fixture.apply_bound(office, &Elsewhere::default());
    assert_eq!(fixture.regions()["office/report"], "[] 2");
}

#[test]
fn every_connected_application_of_the_home_is_bound() {
    let mut fixture = fleet();
    for name in ["depot", "office"] {
        fixture.apply_bound(spec(name, &[("report", "line/reader", "")]), &complete());
    }
    fixture.apply_bound(spec("line", &[("reader", "", NEED)]), &complete());
    assert_eq!(
        ["depot/report", "office/report"].map(|key| fixture.regions()[key].clone()),
        [r#"["eu"] 2"#; 2]
    );
}

#[test]
fn service_that_too_many_classes_would_bind_is_refused() {
    for (count, expected) in
        [(BOUND_CLASSES_MAX, None), (BOUND_CLASSES_MAX + 1, Some(Hindrance::TooManyClasses))]
    {
        let classes = Vec::from_iter((0..count).map(|number| format!("c{number}")));
        let (mut fixture, mut spec) = (fleet(), app(1, 100));
        fixture
            .home
            .set_borders(Arc::new(borders(&Vec::from_iter(classes.iter().map(|it| (it.as_str(), "eu"))))));
        spec.services[0]
            .spec
            .extensions
            .set(&Needs { list: classes.iter().map(|it| need(it)).collect() })
            .unwrap();
        assert_eq!(fixture.home.bind(spec, &complete()).err().map(|error| error.hindrance), expected);
    }
}
