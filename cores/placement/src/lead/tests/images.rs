//! A copy that must stop first waits for the images of the next.

use codeco_protocol::api::load_manifests;
use codeco_protocol::extension::Extension;
use codeco_protocol::image_pulls::{FetchImages, ImageStock, ImagesState};

use super::super::image_search::ASK_EVERY;
use super::super::images::{FETCHING_NODE, PULLING_NODE};
use super::super::spare_images::{self, SpareState};
use super::preempt::mark;
use super::workloads::*;
use super::*;

/// Places a ready `fence` copy on `N1`, in a cluster whose nodes pull images.
fn serving() -> (Harness, Token) {
    serving_among(PULLING_NODE)
}

/// Like [`serving`], in a cluster whose nodes have this label.
fn serving_among((key, value): (&str, &str)) -> (Harness, Token) {
    let mut harness = Harness::with_nodes();
    let (node, token) = harness.place_replica(PartitionPolicy::Fence);
    assert_eq!(node, N1);
    harness.request_lease(N1, 900, vec![brief(token)]);
    for member in harness.lead.members.values_mut() {
        member.facts.as_mut().unwrap().labels = vec![(key.to_owned(), value.to_owned())];
    }
    (harness, token)
}

fn asked(sent: &[(MemberId, M)]) -> Option<(NodeId, u64)> {
    sent.iter().find_map(|(to, message)| match message {
        M::Extension(kind) => Some((*to, kind.get::<FetchImages>().unwrap()?.read()?.1.generation)),
        _ => None,
    })
}

fn answer(generation: u64, lack: Option<&str>) -> M {
    M::Extension(Extension::of(&ImagesState::new(&replica(), generation, lack.map(str::to_owned))))
}

#[test]
fn copy_stops_only_once_the_asked_node_has_the_images_of_the_new_version() {
    let (mut harness, _) = serving();
    assert_eq!(asked(&harness.send_offer(1, 2, PartitionPolicy::Fence)), Some((N1, 2)));
    let sent = harness.receive(N1, answer(2, Some("cannot pull x")));
    assert_eq!(reported_wait(&sent).unwrap(), "its replacement waits: node n1 cannot pull x");
    harness.receive(N1, answer(1, None));
    harness.receive(N2, answer(2, None));
    harness.now = harness.now + Micros::from_secs(1);
    assert_eq!(asked(&harness.feed(LeadInput::Tick)), Some((N1, 2)));
    assert!(matches!(harness.stage(), Stage::Held(_)));
    harness.receive(N1, answer(2, None));
    assert!(matches!(harness.stage(), Stage::Closing(_)));
}

#[test]
fn copy_that_is_not_ready_for_a_moment_still_waits_for_the_images() {
    let (mut harness, token) = serving();
    harness.send_offer(1, 2, PartitionPolicy::Fence);
    let run = RunPhase::Starting;
    harness.receive(N1, M::Status { replica: replica(), token, run, order: ReportOrder::default() });
    harness.now = harness.now + Micros::from_secs(1);
    assert_eq!(asked(&harness.feed(LeadInput::Tick)), Some((N1, 2)));
    assert!(matches!(harness.stage(), Stage::Held(_)));
}

#[test]
fn next_copy_goes_to_the_node_with_its_images_although_another_has_more_room() {
    let (mut harness, token) = serving();
    harness.send_offer(1, 2, PartitionPolicy::Fence);
    harness.receive(N1, answer(2, None));
    let closed = M::Closed { replica: replica(), token, reason: ClosedReason::Stopped, free: size(200) };
    assert_eq!(find_reserve(&harness.receive(N1, closed)).map(|(node, _)| node), Some(N1));
}

#[test]
fn drained_copy_waits_for_the_images_on_the_node_that_takes_it() {
    let (mut harness, _) = serving();
    let facts = harness.lead.members.get_mut(&N1).unwrap().facts.as_mut().unwrap();
    facts.cordoned = true;
    facts.draining = true;
    assert_eq!(asked(&harness.send_offer(1, 1, PartitionPolicy::Fence)), Some((N2, 1)));
    assert!(matches!(harness.stage(), Stage::Held(_)));
    harness.receive(N2, answer(1, None));
    assert!(matches!(harness.stage(), Stage::Closing(_)));
}

#[test]
fn copy_waits_for_programs_only_on_a_node_that_says_that_it_fetches_them() {
    let manifest = format!(
        "{{apiVersion: codeco.he-codeco.eu/v1alpha1, kind: CodecoApp, metadata: {{name: a}}, spec: \
         {{codecoapp-msspec: [{{serviceName: s, programs: [{{name: web, url: 'https://files.example/web', sha256: {}}}], \
         podspec: {{containers: [{{name: c, command: [web]}}]}}}}]}}}}",
        "a".repeat(64)
    );
    let app = load_manifests("a.yaml", &manifest).unwrap().remove(0).resolve(1).unwrap();
    for (label, waits) in [(FETCHING_NODE, true), (("fact/runtime", "process"), false)] {
        let (mut harness, _) = serving_among(label);
        let mut offer = harness.offer(1, 2, PartitionPolicy::Fence);
        let M::Offer { spec, .. } = &mut offer else { unreachable!() };
        spec.extensions.clone_from(&app.services[0].workload.extensions);
        assert_eq!(asked(&harness.receive(HOME, offer)).is_some(), waits, "{label:?}");
        assert_eq!(matches!(harness.stage(), Stage::Held(_)), waits, "{label:?}");
    }
}

fn asked_for_stock(sent: &[(MemberId, M)]) -> Vec<NodeId> {
    let is_question = |message: &M| match message {
        M::Extension(kind) => kind.get::<FetchImages>().unwrap().unwrap().read().unwrap().1.is_stock_question,
        _ => false,
    };
    sent.iter().filter(|(_, message)| is_question(message)).map(|(to, _)| *to).collect()
}

fn stock(generation: u64, stock: ImageStock) -> M {
    M::Extension(Extension::of(&ImagesState::of_stock(&replica(), generation, stock)))
}

/// Lets the time until the lead's question pass, without the end of any lease.
fn await_question(harness: &mut Harness, copy: &HeldBrief) -> Vec<NodeId> {
    let mut asked = Vec::new();
    let end = harness.now + ASK_EVERY + Micros::from_millis(500);
    while harness.now < end {
        harness.now = harness.now + Micros::from_millis(250);
        for (node, held) in [(N1, vec![copy.clone()]), (N2, Vec::new())] {
            harness.nonce += 1;
            let facts = harness.lead.members[&node].facts.clone().unwrap();
            let request = M::LeaseRequest {
                nonce: harness.nonce,
                term_seen: harness.lead.term(),
                incarnation: facts.incarnation,
                facts: Some(facts),
                held,
                order: ReportOrder::default(),
            };
            asked.extend(asked_for_stock(&harness.receive(node, request)));
        }
        asked.extend(asked_for_stock(&harness.feed(LeadInput::Tick)));
    }
    asked
}

#[test]
fn copy_that_cannot_pull_goes_to_the_node_that_has_its_images() {
    let (mut harness, token) = serving();
    assert_eq!(await_question(&mut harness, &HeldBrief { run: RunPhase::Waiting, ..brief(token) }), [N1]);
    harness.receive(N2, stock(1, ImageStock::Held));
    assert_eq!(asked_for_stock(&harness.receive(N1, stock(1, ImageStock::Missing))), []);
    assert_eq!(asked_for_stock(&harness.receive(N1, stock(1, ImageStock::Unreachable))), [N2]);
    harness.receive(N2, stock(1, ImageStock::Missing));
    assert!(matches!(harness.stage(), Stage::Held(_)));

    harness.receive(N2, stock(1, ImageStock::Held));
    assert!(matches!(harness.stage(), Stage::Closing(_)));
    let closed = M::Closed { replica: replica(), token, reason: ClosedReason::Stopped, free: size(1_000) };
    assert_eq!(find_reserve(&harness.receive(N1, closed)).map(|(node, _)| node), Some(N2));
}

#[test]
fn serving_copy_stops_once_another_node_has_the_images_that_its_own_cannot_pull() {
    let (mut harness, token) = serving();
    harness.send_offer(1, 2, PartitionPolicy::Fence);
    assert_eq!(await_question(&mut harness, &brief(token)), [N1]);
    harness.receive(N1, stock(2, ImageStock::Unreachable));
    harness.receive(N2, stock(2, ImageStock::Held));
    harness.feed(LeadInput::Tick);
    assert!(matches!(harness.stage(), Stage::Held(_)));
    harness.receive(N2, answer(2, None));
    assert!(matches!(harness.stage(), Stage::Closing(_)));
}

#[test]
fn pull_error_stays_in_reports_across_retries_until_the_version_changes() {
    let (mut harness, _) = serving();
    harness.send_offer(1, 2, PartitionPolicy::Fence);
    harness.receive(N1, answer(2, Some("cannot pull x")));
    for (generation, has_error) in [(2, true), (3, false)] {
        harness.send_offer(1, generation, PartitionPolicy::Fence);
        harness.now = harness.now + Micros::from_secs(1);
        assert_eq!(asked(&harness.feed(LeadInput::Tick)), Some((N1, generation)));
        let wait = reported_wait(&harness.send_offer(1, generation, PartitionPolicy::Fence)).unwrap();
        assert_eq!(wait.contains("cannot pull x"), has_error, "generation {generation}: {wait}");
    }
}

#[test]
fn only_a_starting_copy_on_a_pulling_node_causes_questions() {
    for (label, run, asked) in [
        (PULLING_NODE, RunPhase::Starting, vec![N1]),
        (PULLING_NODE, RunPhase::Failed, vec![]),
        (("fact/runtime", "process"), RunPhase::Starting, vec![]),
    ] {
        let (mut harness, token) = serving_among(label);
        assert_eq!(
            await_question(&mut harness, &HeldBrief { run, ..brief(token) }),
            asked,
            "{label:?}, {run:?}"
        );
    }
}

#[test]
fn only_the_pulling_node_starts_or_ends_a_search() {
    let (mut harness, token) = serving();
    let waiting = HeldBrief { run: RunPhase::Waiting, ..brief(token) };
    await_question(&mut harness, &waiting);
    assert_eq!(asked_for_stock(&harness.receive(N2, stock(1, ImageStock::Unreachable))), []);
    harness.receive(N1, stock(1, ImageStock::Held));
    assert_eq!(await_question(&mut harness, &waiting), []);
}

#[test]
fn slow_move_causes_questions_only_if_its_old_node_is_drained() {
    for (is_drained, asked) in [(true, vec![N2]), (false, vec![])] {
        let mut harness = Harness::with_nodes();
        facts_of(&mut harness, N2).labels = label(PULLING_NODE.0, PULLING_NODE.1);
        let (_, token) = Workload::of_app(1).run(&mut harness).unwrap();
        harness
            .lead
            .transfer(harness.now, vec![Transfer { replica: replica(), token, to: N2, gain: Some(1.0) }])
            .unwrap();
        let sent = harness.feed(LeadInput::Tick);
        start_reserved(&mut harness, &sent, RunPhase::Waiting);
        if is_drained {
            drain(&mut harness, N1);
        }
        assert_eq!(asked_for_stock(&pass_time(&mut harness, 4_000, &[])), asked);
    }
}

#[test]
fn pull_error_is_reported_once_and_only_for_the_asked_node_and_version() {
    let (mut harness, _) = serving();
    harness.send_offer(1, 2, PartitionPolicy::Fence);
    for (node, generation, reports) in [(N2, 2, 0), (N1, 1, 0), (N1, 2, 1), (N1, 2, 0)] {
        assert_eq!(harness.receive(node, answer(generation, Some("cannot pull x"))).len(), reports);
    }
}

#[test]
fn failed_or_preempted_copy_stops_without_waiting_for_images() {
    for is_preempted in [false, true] {
        let ((mut harness, _), copy) = (serving(), Workload::of_app(1));
        if is_preempted {
            mark(&mut harness, &copy);
        } else {
            copy.report(&mut harness, RunPhase::Failed);
        }
        harness.send_offer(1, 2, PartitionPolicy::Fence);
        pass_time(&mut harness, 1_000, &[]);
        assert!(matches!(harness.stage(), Stage::Closing(_)), "{is_preempted}");
    }
}

#[test]
fn images_are_requested_only_from_a_node_that_can_take_the_next_copy() {
    let (mut harness, _) = serving();
    harness.join_node(MemberId(3), 200);
    facts_of(&mut harness, MemberId(3)).labels = label(PULLING_NODE.0, PULLING_NODE.1);
    harness.send_offer(1, 2, PartitionPolicy::Fence);
    for (cordoned, next) in [(N1, N2), (N2, MemberId(3))] {
        facts_of(&mut harness, cordoned).cordoned = true;
        assert_eq!(asked(&pass_time(&mut harness, 1_000, &[])), Some((next, 2)));
    }
}

#[test]
fn second_node_is_asked_for_spare_images_until_it_has_them() {
    let (mut harness, _) = serving();
    harness.lead.spare_images = spare_images::SpareImages::default();
    assert!(harness.lead.awaits_spare(&replica()));
    let mut round = |answer: Option<M>| {
        let mut out = Vec::new();
        if let Some(M::Extension(answer)) = answer {
            harness.lead.handle_images_state(harness.now, N2, &answer, &mut out);
        }
        harness.now = harness.now + spare_images::ROUND;
        harness.lead.ask_for_spare_images(harness.now, &mut out);
        let state = harness.lead.spare_of(&replica()).map(|(node, state)| (node, state.clone()));
        (out.len(), state.unwrap())
    };
    assert_eq!(round(None), (1, (N2, SpareState::Asked)));
    assert_eq!(round(Some(answer(1, Some("pulls")))), (1, (N2, SpareState::Lacks("pulls".to_owned()))));
    assert_eq!(round(Some(answer(1, None))), (0, (N2, SpareState::Held)));
    assert!(!harness.lead.awaits_spare(&replica()));
}
