use codeco_protocol::api::{Profile, ScorePart};
use codeco_protocol::units::WallTime;
use serde_json::json;

use super::*;

fn replica(phase: ReplicaPhase) -> ReplicaView {
    let mut replica = json!({
        "app": "shop", "namespace": "default", "service": "web", "index": 0, "phase": phase,
        "ready": false, "since": 0, "restarts": 0, "stale": false, "ageMs": 0, "message": "",
    });
    if phase == ReplicaPhase::Running {
        for (field, value) in [("cluster", "east"), ("node", "a"), ("token", "1.1.1.1")] {
            replica[field] = value.into();
        }
    }
    serde_json::from_value(replica).unwrap()
}

/// Returns a candidate with the weights of `Latency`.
fn scored(name: &str, delay: f64, watts: f64) -> Candidate {
    let parts = vec![
        ScorePart::new("channel delay", (delay, "limits"), delay, 3.0),
        ScorePart::new("energy", (watts, "W"), watts, 0.25),
    ];
    let total = Some(parts.iter().map(|part| part.contribution).sum());
    Candidate { name: name.to_owned(), total, parts, ..Candidate::default() }
}

fn rejected(name: &str, standing: Standing, filters: &[&str]) -> Candidate {
    Candidate {
        name: name.to_owned(),
        filtered_by: Some(filters[0].to_owned()),
        failed_filters: filters.iter().map(ToString::to_string).collect(),
        standing: Some(standing),
        ..Candidate::default()
    }
}

fn decision(level: DecisionLevel, candidates: Vec<Candidate>) -> DecisionView {
    let chosen = candidates.first().filter(|best| best.total.is_some()).map(|best| best.name.clone());
    let decision = json!({
        "id": "00000000-0000-4000-8000-00000000000d", "at": 20, "level": level, "app": "shop", "namespace": "default",
        "service": "web", "index": 0, "action": "place", "policy": "p", "profile": "Latency", "reason": "new replica",
        "token": "1.1.1.1", "chosen": chosen,
    });
    DecisionView { candidates, ..serde_json::from_value(decision).unwrap() }
}

fn records() -> [DecisionView; 2] {
    let clusters = vec![
        scored("east", 0.1, 1.0),
        scored("west", 0.5, 1.0),
        rejected("north", Standing::NotAsked, &["not in this round's sample"]),
        rejected("south", Standing::Silent, &["it has not answered yet, and is retried automatically"]),
    ];
    let nodes = vec![
        scored("east/a", 0.1, 2.0),
        scored("east/b", 0.4, 1.0),
        rejected("east/c", Standing::Refused, &["no gpu", "no cpu"]),
    ];
    [
        DecisionView { asked_at: Some(WallTime(10)), ..decision(DecisionLevel::Cluster, clusters) },
        DecisionView {
            at: WallTime(30),
            ready_at: Some(WallTime(50)),
            ..decision(DecisionLevel::Node, nodes)
        },
    ]
}

fn running() -> Choices {
    Choices::of(replica(ReplicaPhase::Running), &records())
}

fn survey(cluster: &str, answer: LeadAnswer) -> Survey {
    let finding = ClusterFinding { cluster: cluster.parse().unwrap(), reasons: Vec::new(), answer };
    Survey { known: 4, allowed: 3, findings: vec![finding], ..Survey::default() }
}

fn refusing_node(name: &str) -> LeadAnswer {
    let reasons = vec!["no gpu".to_owned(), "no cpu".to_owned()];
    let node = NodeVerdict { name: name.to_owned(), standing: Standing::Refused, reasons };
    LeadAnswer::Nodes(NodeVerdicts { known: 1, fit: 0, nodes: vec![node] })
}

fn place(text: &str) -> Place {
    text.parse().unwrap()
}

#[test]
fn placement_has_sentence_funnels_refusals_and_only_known_times() {
    let view = running().placement(None, Vec::new());
    assert_eq!(view.sentence, "shop/web-0 runs on east/a: lower delay (10 % of the delay limit; b: 40 %)");
    let counts: Vec<_> = view.node_funnel.iter().map(|step| (step.label.as_str(), step.count)).collect();
    assert_eq!(counts, [("nodes", 3), ("fit", 2)]);
    let standings: Vec<_> = view.refusals.iter().map(|refusal| refusal.standing).collect();
    assert_eq!(standings, [Standing::NotAsked, Standing::Silent, Standing::Refused]);
    assert_eq!(view.refusals[2].reasons, ["no gpu", "no cpu"]);
    let steps: Vec<_> = view.steps.iter().map(|step| format!("{:?} {}", step.name, step.at.0)).collect();
    assert_eq!(steps, ["Bid 10", "Offer 20", "Reserve 30", "Ready 50"]);
}

#[test]
fn moved_copy_names_its_cause_first_and_has_no_steps_of_the_earlier_bid() {
    let planned = "a better place than b was planned, together with other moves";
    let meeting = "leaves b: its peak meets that of db";
    for (cause, usage, expected) in [
        ("node lost", "", "its node was lost"),
        (planned, "", planned),
        (planned, meeting, "on b its peak meets that of db"),
        (&format!("channel c took 9 ms; {planned}"), "", "channel c took 9 ms"),
    ] {
        let [cluster, mut node] = records();
        node.reason = format!("{cause}: chose a, 1 W against 2 W on b");
        node.usage = vec![usage.to_owned()];
        let view = Choices::of(replica(ReplicaPhase::Running), &[cluster, node]).placement(None, Vec::new());
        let beginning = format!("shop/web-0 runs on east/a: moved there because {expected}; why this node: ");
        assert!(view.sentence.starts_with(&beginning), "{}", view.sentence);
        assert_eq!(format!("{:?}", view.steps[0].name), "Reserve");
    }
}

#[test]
fn decision_of_another_copy_is_not_passed_off_as_the_reason() {
    let successor = ReplicaView { token: Some("1.1.2.1".to_owned()), ..replica(ReplicaPhase::Running) };
    let choices = Choices::of(successor, &records());
    assert!(choices.node.is_none() && choices.lacks_a_record());
    assert!(choices.placement(None, Vec::new()).sentence.ends_with("its decision is not on record"));
}

#[test]
fn why_not_tells_the_standings_apart() {
    for (name, standing) in [
        ("east", Standing::Chosen),
        ("east/a", Standing::Chosen),
        ("east/b", Standing::Worse),
        ("east/c", Standing::Refused),
        ("east/joined-later", Standing::NotAsked),
        ("west/a", Standing::Worse),
        ("north/a", Standing::NotAsked),
        ("south", Standing::Silent),
    ] {
        let view = running().why_not(&place(name), None);
        assert!(view.standing == standing && view.sentence.starts_with(name), "{view:?}");
    }
    assert!(!running().needs_survey(&place("east/c")) && running().needs_survey(&place("north/a")));
}

#[test]
fn present_answer_is_marked_as_such_beside_the_record() {
    let view = running().why_not(&place("north/a"), Some(&survey("north", refusing_node("a"))));
    assert_eq!(view.standing, Standing::NotAsked);
    assert_eq!(view.reasons, ["not in this round's sample", "now: no gpu", "now: no cpu"]);
}

#[test]
fn waiting_replica_is_answered_by_the_leads_or_else_by_its_record() {
    let searched =
        decision(DecisionLevel::Cluster, vec![rejected("east", Standing::Refused, &["1× no gpu"])]);
    let waiting = Choices::of(replica(ReplicaPhase::Pending), &[searched]);
    let ask = |answer| waiting.why_not(&place("east/a"), Some(&survey("east", answer)));
    assert_eq!(ask(refusing_node("a")).reasons, ["no gpu", "no cpu"]);
    assert_eq!(ask(LeadAnswer::Silent("no answer".to_owned())).standing, Standing::Silent);
    assert_eq!(ask(LeadAnswer::Unable("too old".to_owned())).reasons, ["1× no gpu", "now: too old"]);
    assert!(
        !Choices::of(replica(ReplicaPhase::Pending), &[]).why_not(&place("east/a"), None).sentence.is_empty()
    );

    let view = waiting.placement(Some(&survey("east", refusing_node("a"))), Vec::new());
    assert_eq!(group_by_reason(&view.refusals), ["no gpu: east/a", "no cpu: east/a"]);
    assert_eq!(view.cluster_funnel.iter().map(|step| step.count).collect::<Vec<_>>(), [4, 3, 1, 0]);
}

#[test]
fn replica_on_a_silent_site_keeps_its_reason_and_its_recorded_refusals() {
    let lost = ReplicaView { phase: ReplicaPhase::Lost, ..replica(ReplicaPhase::Running) };
    let silent = survey("east", LeadAnswer::Silent("no answer".to_owned()));
    let view = Choices::of(lost, &records()).placement(Some(&silent), Vec::new());
    assert!(
        view.sentence.starts_with("shop/web-0 ran on east/a, which is unreachable now; "),
        "{}",
        view.sentence
    );
    let places: Vec<_> = view.refusals.iter().map(|it| (it.cluster.as_str(), it.node.as_deref())).collect();
    assert_eq!(places, [("east", None), ("north", None), ("south", None), ("east", Some("c"))]);
}

#[test]
fn what_if_weighs_the_record_anew_or_leaves_a_place_out() {
    let green = running().what_if(Some(Profile::Greenness), None);
    assert_eq!((green.level, green.chosen.as_deref()), (DecisionLevel::Node, Some("east/b")));
    assert!(green.sentence.contains("lower estimated power (1 W; a: 2 W)"), "{}", green.sentence);
    for (without, chosen) in [("east/a", "east/b"), ("east/b", "east/a"), ("east", "west")] {
        assert_eq!(running().what_if(None, Some(&place(without))).chosen.as_deref(), Some(chosen));
    }
    let unknown = Choices::of(replica(ReplicaPhase::Running), &[]).what_if(Some(Profile::Cost), None);
    assert_eq!(unknown.sentence, "no choice of cluster is on record for shop/web-0");
}

#[test]
fn place_is_a_cluster_or_one_of_its_nodes() {
    assert_eq!(place("east/a").to_string(), "east/a");
    for wrong in ["", "east/", "/a", "east/a/b"] {
        assert!(wrong.parse::<Place>().is_err(), "{wrong}");
    }
}
