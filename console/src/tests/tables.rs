//! Tests of the rendered tables and explanations. The last argument of `render` turns colours on or off.

use codeco_protocol::api::BidAnswer;

use super::fleet::{self, NOW};
use crate::render::explain::{render, why};
use crate::render::{Row, TableOptions, table};

/// Renders `rows` with all columns.
fn wide<R: Row>(rows: &[R]) -> String {
    let options = TableOptions { wide: true, all_namespaces: true, paint: false };
    table(rows, NOW).render(options)
}

/// Renders `rows` with the default columns.
fn plain<R: Row>(rows: &[R]) -> String {
    table(rows, NOW).render(TableOptions::default())
}

#[test]
fn table_of_each_kind_is_as_people_know_it() {
    insta::assert_snapshot!(wide(&[fleet::app()]), @r"
    NAMESPACE   NAME    STATUS    READY   CLUSTERS   PROFILE   AGE   GENERATION   DURABLE-ON   ENERGY             UID                                    REASON
    default     media   Running   2/2     edge-1     Latency   3m    2            3            at least 12.3 kJ   00000000-0000-4000-8000-000000000001   -
    ");
    insta::assert_snapshot!(plain(&fleet::replicas()), @r"
    NAME             READY   STATUS            RESTARTS   CLUSTER   NODE       AGE
    media/origin-0   yes     Running           0          edge-1    edge-1-b   30s
    media/cache-1    yes     Running (stale)   0          edge-1    edge-1-b   30s
    ");
    insta::assert_snapshot!(plain(&fleet::nodes()), @r"
    NAME       CLUSTER   STATUS   ROLE   CPU      MEMORY      REPLICAS   VERSION   SEEN
    edge-1-a   edge-1    Ready    lead   250m/4   128Mi/8Gi   1          0.1.0     120ms
    edge-1-b   edge-1    CutOff   -      250m/4   128Mi/8Gi   1          0.1.0     120ms
    ");
    insta::assert_snapshot!(plain(&[fleet::cluster()]), @r"
    NAME     STATUS     NODES   LEAD       TERM   CPU-FREE   MEMORY-FREE   REPLICAS   SEEN
    edge-1   Degraded   1/2     edge-1-a   3      7500m      15.8Gi        2          900ms
    ");
    insta::assert_snapshot!(wide(&fleet::events()), @r"
    NAMESPACE   LAST-SEEN   TYPE      REASON           OBJECT          COUNT   MEMBER     FIRST-SEEN   MESSAGE
    default     40s         Normal    Placed           app/media       1       hub-1      40s          origin-0 runs on edge-1-b
    -           5s          Warning   ActorRestarted   actor/metrics   3       edge-1-a   65s          it panicked:  [31mboom and more
    ");
    insta::assert_snapshot!(plain(&[fleet::node_decision()]), @r"
    AGE   REPLICA          LEVEL   ACTION    CHOSEN     RUNNER-UP   REASON
    31s   media/origin-0   Node    Reserve   edge-1-b   edge-1-a    first placement
    ");
    insta::assert_snapshot!(wide(&fleet::models()), @r"
    PLACE    MODEL             STATE     SINCE   LOSS     BEST-BASELINE   ROUNDS   WHY                                                                   COVERAGE   TRAINED-ON                        TRIAL
    edge-1   load-forecast/3   Active    60s     0.0123   ewma 0.0164     48       model 3 wins: loss 0.0123 against 0.0164 of the best baseline, ewma   95.1 %     -                                 4
    hub-1    load-forecast/4   Learner   30s     0.0123   ewma 0.0164     -        waits for more examples                                               -          800 windows of 3 nodes, 300.0 s   -
    ");
    insta::assert_snapshot!(wide(&fleet::actors()), @r"
    MEMBER     NAME      STATE     RESTARTS   MAILBOX   HANDLED   RATE     WAIT-P50   WAIT-P99   WORK-P50   WORK-P99   CAPACITY   REFUSED   FAILURES   LAST-FAILURE   PARENT   LAST-ERROR   FINDING
    edge-1-a   ledger    Running   0          0         812       12.5/s   16 µs      250 µs     -          -          -          0         0          -              root     -            -
    edge-1-a   metrics   GivenUp   5          7         3         0/s      -          -          -          -          -          0         0          -              root     boom         -
    ");
}

#[test]
fn explanation_of_a_node_shows_every_part_filter_and_age() {
    insta::assert_snapshot!(render(&fleet::node_decision(), NOW, false), @r"
    media/origin-0: which node, decided 31s ago
      action:         Reserve
      chosen:         edge-1-b (score 0.7800)
      runner-up:      edge-1-a (score 1.2600)
      why:            lower load (20 % reserved; edge-1-a: 50 %)
      reason:         first placement
      token:          1.2.3.4
      policy:         heuristic/1, profile Latency
      decision:       00000000-0000-4000-8000-00000000000d
      parts add up:   yes

      CANDIDATE   PART            RAW          NORMALIZED   WEIGHT   CONTRIBUTION   NOTE
      edge-1-b    load            0.2 share    0.6000       0.4      0.2400
                  channel delay   0.8 limits   0.9000       0.6      0.5400
                  total                                              0.7800         chosen
      edge-1-a    load            0.5 share    1.5000       0.4      0.6000
                  channel delay   0.9 limits   1.1000       0.6      0.6600
                  total                                              1.2600

      FILTER                       TOOK-OUT   CANDIDATES
      cpu: wants 250m, 100m free   1          edge-1-c

      INPUT           AGE
      node edge-1-b   120ms
    ");
}

#[test]
fn explanation_of_a_cluster_shows_bids() {
    insta::assert_snapshot!(render(&fleet::cluster_decision(), NOW, false), @r"
    media/origin-0: which cluster, decided 31s ago
      action:         Offer
      chosen:         edge-1 (score 0.8400)
      runner-up:      edge-2 (score 1.1600)
      why:            lower delay (50 % of the delay limit; edge-2: 90 %)
      reason:         first placement
      token:          1.2.3.4
      policy:         heuristic/1, profile Latency
      decision:       00000000-0000-4000-8000-00000000000d
      parts add up:   yes

      CANDIDATE   PART            RAW          NORMALIZED   WEIGHT   CONTRIBUTION   NOTE
      edge-1      load            0.3 share    0.9000       0.4      0.3600
                  channel delay   0.5 limits   0.8000       0.6      0.4800
                  total                                              0.8400         chosen
      edge-2      load            0.4 share    1.1000       0.4      0.4400
                  channel delay   0.9 limits   1.2000       0.6      0.7200
                  total                                              1.1600

      BIDDER   ANSWER   SCORE    VIEW-AGE
      edge-1   yes      0.8400   80ms
      edge-2   silent   1.1600   80ms

      INPUT           AGE
      node edge-1-b   120ms
    ");
}

#[test]
fn explanation_names_a_candidate_whose_parts_do_not_add_up() {
    let mut decision = fleet::node_decision();
    decision.candidates[0].total = Some(9.0);
    let text = render(&decision, NOW, false);
    assert!(text.contains("parts add up:   no: candidate edge-1-a: total is 9"), "{text}");
}

#[test]
fn why_explains_every_outcome() {
    let mut decision = fleet::node_decision();
    assert_eq!(why(&decision), "lower load (20 % reserved; edge-1-a: 50 %)");
    // Candidate 0 is the runner-up `edge-1-a`, and candidate 1 is the best, `edge-1-b`.
    decision.chosen = Some("edge-1-a".to_owned());
    assert_eq!(
        why(&decision),
        "chosen together with other replicas; by itself edge-1-b has lower load (20 % reserved; edge-1-a: 50 %)"
    );
    decision.chosen = Some("edge-1-b".to_owned());
    decision.candidates[0] =
        codeco_protocol::api::Candidate { name: "edge-1-c".to_owned(), ..decision.candidates[1].clone() };
    assert_eq!(why(&decision), "the same score as edge-1-c, and the earlier name");
    decision.candidates[0].total = None;
    assert_eq!(
        why(&decision),
        "the only node that passed the filters; the others: cpu: wants 250m, 100m free"
    );
    decision.chosen = None;
    decision.candidates.retain(|candidate| candidate.filtered_by.is_some());
    assert_eq!(why(&decision), "no node passed the filters");
    decision.candidates.clear();
    assert_eq!(why(&decision), "there was no node");
}

#[test]
fn why_not_explains_each_kind_of_rejected_candidate() {
    let why_not = |decision: &_, name: &str| {
        codeco_api::reasons::why_not_in(decision, name)
            .map(|view| crate::render::explain::why_not("r", &view))
    };
    let node = fleet::node_decision();
    assert_eq!(
        why_not(&node, "edge-1-c").unwrap(),
        "r: edge-1-c was ruled out by a filter\n  - cpu: wants 250m, 100m free\n"
    );
    assert_eq!(
        why_not(&node, "edge-1-a").unwrap(),
        "r: edge-1-a lost to edge-1-b\n  - load: 50 % reserved, versus 20 %\n  - delay: 90 % of the delay \
         limit, versus 80 %\n"
    );
    assert_eq!(why_not(&node, "edge-9"), None);
    let mut cluster = fleet::cluster_decision();
    cluster.candidates[1].bid.as_mut().unwrap().answer = BidAnswer::No;
    assert_eq!(why_not(&cluster, "edge-2").unwrap(), "r: edge-2 refused to bid\n");
}

#[test]
fn run_shows_its_result_with_the_exit_status_and_its_tries() {
    let text = plain(&[fleet::run()]);
    let words: Vec<&str> = text.lines().nth(1).unwrap().split_whitespace().collect();
    let expected =
        "backup/dump-0 20270101T023000Z Schedule BackoffLimitExceeded (exit 3) 3/3 edge-1/edge-1-a";
    assert!(words.join(" ").starts_with(expected) && words.last() == Some(&"12s"), "{text}");
}

#[test]
fn job_that_waits_for_its_time_is_not_called_finished() {
    let mut replica = fleet::replicas().remove(0);
    replica.phase = codeco_protocol::api::ReplicaPhase::Finished;
    assert!(plain(&[replica.clone()]).contains("Finished"));
    replica.next_run_at = Some(NOW);
    assert!(plain(&[replica]).contains("Scheduled"));
}
