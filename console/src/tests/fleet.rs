//! Canned views of a small fleet.

use codeco_hub::api::{MoveView, RebalanceView, StayView, TermView};
use codeco_protocol::api::{
    ActorView, AppView, Bid, BidAnswer, Candidate, ClusterView, DecisionView, DoctorView, EventView,
    FilterCount, InputAge, LinkView, ModelView, NodeView, PlannedAction, PlannedReplica, ReplicaView,
    ScorePart,
};
use codeco_protocol::ids::{ClusterName, NodeName};
use codeco_protocol::units::WallTime;
use serde_json::json;

/// The current time used to render all tables in tests.
pub(crate) const NOW: WallTime = WallTime(1_800_000_000_000);

pub(super) fn ago(seconds: u64) -> u64 {
    NOW.0 - seconds * 1_000
}

pub(crate) fn app() -> AppView {
    serde_json::from_value(json!({
        "namespace": "default", "name": "media", "uid": "00000000-0000-4000-8000-000000000001",
        "generation": 2, "observedGeneration": 2, "phase": "Running", "profile": "Latency",
        "replicasWanted": 2, "replicasReady": 2, "clusters": ["edge-1"], "createdAt": ago(200), "durableOn": 3,
        "conditions": [{"type": "Ready", "status": "True", "reason": "AllRun", "message": "every replica runs",
                        "lastTransitionTime": ago(190)}],
        "services": [{"name": "origin", "replicasWanted": 1, "replicasReady": 1,
                      "resources": {"cpu": 250, "memory": 134_217_728}, "partitionPolicy": "fence"}],
        "channels": [{"name": "source", "from": "origin", "to": "cache", "assured": true,
                      "bandwidth": 25_000_000, "delayMax": 20_000}],
        "energy": {"used": [{"source": "kepler", "microjoules": 12_345_678_901_u64}], "unknownOn": ["edge-1/edge-1-b"]},
    }))
    .unwrap()
}

pub(crate) fn replicas() -> Vec<ReplicaView> {
    let replica = |service: &str, index: u32, stale: bool| {
        json!({
            "app": "media", "namespace": "default", "service": service, "index": index, "cluster": "edge-1",
            "node": "edge-1-b", "phase": "Running", "ready": true, "token": "1.2.3.4", "since": ago(30),
            "restarts": 0, "pid": 4711, "stale": stale, "ageMs": 350, "message": "",
        })
    };
    serde_json::from_value(json!([replica("origin", 0, false), replica("cache", 1, true)])).unwrap()
}

pub(crate) fn nodes() -> Vec<NodeView> {
    let node = |name: &str, lead: bool, status: &str| {
        json!({
            "name": name, "cluster": "edge-1", "id": "00000000-0000-4000-8000-000000000002",
            "ready": status == "Ready", "status": status, "lead": lead,
            "capacity": {"cpu": 4000, "memory": 8_589_934_592_u64}, "used": {"cpu": 250, "memory": 134_217_728},
            "free": {"cpu": 3750, "memory": 8_455_716_864_u64}, "replicas": 1, "version": "0.1.0", "ageMs": 120,
            "address": "127.0.0.1:7001", "labels": {"zone": "a"}, "certificateExpires": NOW.0 + 3_600_000,
            "facts": [{"name": "os", "value": "Debian 13", "source": "Discovered", "ageMs": 30_120},
                      {"name": "data-source/camera", "value": "rtsp://c", "source": "Declared", "ageMs": 120}],
        })
    };
    serde_json::from_value(json!([node("edge-1-a", true, "Ready"), node("edge-1-b", false, "CutOff")]))
        .unwrap()
}

pub(crate) fn cluster() -> ClusterView {
    serde_json::from_value(json!({
        "name": "edge-1", "lead": "edge-1-a", "term": 3, "nodesReady": 1, "nodes": 2,
        "capacity": {"cpu": 8000, "memory": 17_179_869_184_u64}, "free": {"cpu": 7500, "memory": 16_911_433_728_u64},
        "replicas": 2, "status": "Degraded", "ageMs": 900,
    }))
    .unwrap()
}

pub(crate) fn events() -> Vec<EventView> {
    serde_json::from_value(json!([
        {"at": ago(40), "type": "Normal", "reason": "Placed",
         "object": {"kind": "App", "name": "media", "namespace": "default"},
         "member": "hub-1", "message": "origin-0 runs on edge-1-b", "count": 1, "firstAt": ago(40)},
        {"at": ago(5), "type": "Warning", "reason": "ActorRestarted",
         "object": {"kind": "Actor", "name": "metrics"}, "member": "edge-1-a",
         "message": "it panicked: \u{1b}[31mboom\nand more", "count": 3, "firstAt": ago(65)},
    ]))
    .unwrap()
}

/// Returns a rebalancing plan with one move that spreads two copies. Its `terms` are the parts of the score.
pub(crate) fn rebalanced(cluster: ClusterName, applied: bool) -> RebalanceView {
    let node_name = |text: &str| text.parse().unwrap();
    let step = MoveView {
        namespace: "default".parse().unwrap(),
        app: "shop".parse().unwrap(),
        service: "web".parse().unwrap(),
        index: 1,
        from: node_name("a"),
        to: node_name("b"),
        gain: 0.75,
    };
    let term = |name: &str, before, after| TermView { name: name.to_owned(), before, after };
    let terms = vec![term("load", 1.0, 1.0), term("spread", 1.0, 0.0), term("moves", 0.0, 0.25)];
    let staying = vec![StayView {
        namespace: step.namespace.clone(),
        app: step.app.clone(),
        service: "db".parse().unwrap(),
        index: 0,
        node: node_name("a"),
        volumes: "claim books".to_owned(),
    }];
    RebalanceView {
        cluster,
        replicas: 4,
        moves: vec![step],
        staying,
        terms,
        before: 2.0,
        after: 1.25,
        applied,
    }
}

pub(crate) fn links() -> Vec<LinkView> {
    serde_json::from_value(json!([
        {"from": "edge-1/edge-1-a", "to": "edge-1/edge-1-b", "status": "Up", "source": "Measured", "rttUs": 1_234,
         "rttMinUs": 900, "jitterUs": 87, "loss": 0.004, "mtu": 1452, "ageMs": 600},
        {"from": "edge-1/edge-1-b", "to": "edge-1/edge-1-a", "status": "Down", "source": "Measured", "ageMs": 9_000},
        {"from": "edge-1/edge-1-a", "to": "edge-2/edge-2-a", "status": "Unmeasured", "source": "Estimated",
         "rttUs": 24_600, "error": 0.12, "ageMs": 700},
    ]))
    .unwrap()
}

pub(super) fn doctor() -> DoctorView {
    serde_json::from_value(json!({
        "now": now(), "hubs": [],
        "checks": [
            {"member": "edge-1/edge-1-a", "check": "disk", "verdict": "Ok", "did": "asked", "found": "9Gi of 10Gi free"},
            {"member": "edge-1/edge-1-b", "check": "certificate", "verdict": "Failed", "did": "compared",
             "found": "has expired", "next": "reach a hub"},
        ],
    }))
    .unwrap()
}

fn now() -> WallTime {
    codeco_transport::identity::TrustClock::system().now()
}

/// Returns an unsorted supervision tree with one busy actor and one that its supervisor has given up on.
pub(crate) fn tree() -> Vec<ActorView> {
    // `depth` is the number of messages in the actor's mailbox.
    let actor = |name: &str, parent: Option<&str>, state: &str, depth: u64, restarts: u64| {
        json!({"member": "edge-1/edge-1-a", "name": name, "parent": parent, "state": state, "restarts": restarts,
               "mailboxDepth": depth, "handled": 100, "handledPerSecond": 4.0, "waitP50Us": 8, "waitP99Us": 1024})
    };
    let mut given_up = actor("agent/mdm", Some("agent"), "GivenUp", 0, 5);
    given_up["lastError"] = json!("panicked: a fault was injected");
    serde_json::from_value(json!([
        actor("agent/swm/node/ledger", Some("agent/swm/node"), "Running", 3, 1),
        given_up,
        actor("agent", None, "Running", 0, 0),
        actor("agent/swm", Some("agent"), "Running", 0, 0),
        actor("agent/swm/node", Some("agent/swm"), "Running", 0, 0),
    ]))
    .unwrap()
}

pub(super) fn actors() -> Vec<ActorView> {
    serde_json::from_value(json!([
        {"member": "edge-1-a", "name": "ledger", "parent": "root", "state": "Running", "restarts": 0,
         "mailboxDepth": 0, "handled": 812, "handledPerSecond": 12.5, "waitP50Us": 16, "waitP99Us": 250},
        {"member": "edge-1-a", "name": "metrics", "parent": "root", "state": "GivenUp", "restarts": 5,
         "mailboxDepth": 7, "handled": 3, "lastError": "boom"},
    ]))
    .unwrap()
}

/// Returns two forecast models: one that is active in a cluster, and one that the hub still trains.
pub(super) fn models() -> Vec<ModelView> {
    let losses = json!([{"name": "model", "loss": 0.0123}, {"name": "last", "loss": 0.02},
                        {"name": "ewma", "loss": 0.0164}]);
    serde_json::from_value(json!([
        {"place": "edge-1", "cluster": "edge-1", "model": "load-forecast", "version": 3, "trial": 4, "state": "Active",
         "since": ago(60), "reason": "model 3 wins: loss 0.0123 against 0.0164 of the best baseline, ewma",
         "rounds": 48, "coverage": 0.951, "losses": losses, "ageMs": 120},
        {"place": "hub-1", "model": "load-forecast", "version": 4, "state": "Learner", "since": ago(30),
         "reason": "waits for more examples", "windows": 800, "nodes": 3, "stepMs": 300_000, "losses": losses,
         "ageMs": 0},
    ]))
    .unwrap()
}

/// Builds a candidate with two score parts. `load` and `delay` are each a raw and a normalized value.
fn candidate(name: &str, load: (f64, f64), delay: (f64, f64), bid: Option<BidAnswer>) -> Candidate {
    let parts = vec![
        // The arguments are the name, the raw value with its unit, the normalized value and the weight.
        ScorePart::new("load", (load.0, "share"), load.1, 0.4),
        ScorePart::new("channel delay", (delay.0, "limits"), delay.1, 0.6),
    ];
    let total = Some(parts.iter().map(|part| part.contribution).sum());
    let bid = bid.map(|answer| Bid { answer, age_ms: Some(80), total });
    Candidate { name: name.to_owned(), total, parts, bid, ..Candidate::default() }
}

fn decision(level: &str, chosen: &str, runner_up: &str, candidates: Vec<Candidate>) -> DecisionView {
    let mut decision: DecisionView = serde_json::from_value(json!({
        "id": "00000000-0000-4000-8000-00000000000d", "at": ago(31), "level": level, "app": "media",
        "namespace": "default", "service": "origin", "index": 0, "action": "Reserve", "chosen": chosen,
        "runnerUp": runner_up, "policy": "heuristic/1", "profile": "Latency", "reason": "first placement",
        "token": "1.2.3.4",
    }))
    .unwrap();
    decision.candidates = candidates;
    decision.inputs = vec![InputAge { name: "node edge-1-b".to_owned(), age_ms: 120 }];
    decision
}

pub(crate) fn node_decision() -> DecisionView {
    let mut filtered = candidate("edge-1-c", (0.0, 0.0), (0.0, 0.0), None);
    (filtered.total, filtered.parts, filtered.filtered_by) =
        (None, Vec::new(), Some("cpu: wants 250m, 100m free".to_owned()));
    let candidates = vec![
        candidate("edge-1-a", (0.5, 1.5), (0.9, 1.1), None),
        candidate("edge-1-b", (0.2, 0.6), (0.8, 0.9), None),
        filtered,
    ];
    let mut decision = decision("Node", "edge-1-b", "edge-1-a", candidates);
    decision.filters = vec![FilterCount {
        reason: "cpu: wants 250m, 100m free".to_owned(),
        count: 1,
        candidates: vec!["edge-1-c".to_owned()],
    }];
    decision
}

pub(crate) fn cluster_decision() -> DecisionView {
    let candidates = vec![
        candidate("edge-1", (0.3, 0.9), (0.5, 0.8), Some(BidAnswer::Yes)),
        candidate("edge-2", (0.4, 1.1), (0.9, 1.2), Some(BidAnswer::Silent)),
    ];
    let mut decision = decision("Cluster", "edge-1", "edge-2", candidates);
    "Offer".clone_into(&mut decision.action);
    decision
}

/// Returns a plan for two replicas: one is created, and one waits because no node fits.
pub(super) fn planned() -> Vec<PlannedReplica> {
    let (cluster, node): (ClusterName, NodeName) = ("edge-1".parse().unwrap(), "edge-1-a".parse().unwrap());
    let web = PlannedReplica {
        service: "web".parse().unwrap(),
        index: 0,
        action: PlannedAction::Create,
        cluster: Some(cluster),
        node: Some(node),
        from_cluster: None,
        from_node: None,
        reason: "it needs a cluster: edge-1 is the only candidate left".to_owned(),
        obstacle: None,
        intents: Vec::new(),
        candidates: cluster_decision().candidates,
    };
    let reason =
        "2 candidates: 2 lack label disk=ssd; it would fit on another node with label disk=ssd".to_owned();
    let waiting = PlannedReplica {
        index: 1,
        action: PlannedAction::Wait,
        cluster: None,
        node: None,
        reason,
        intents: Vec::new(),
        candidates: Vec::new(),
        ..web.clone()
    };
    vec![web, waiting]
}

pub(crate) fn scaler() -> codeco_protocol::api::ScalerView {
    let view = serde_json::json!({
        "namespace": "default", "app": "media", "service": "origin", "cluster": "edge-1", "signal": "traffic",
        "mode": "ahead", "limits": {"min": 1, "max": 20}, "replicas": 9, "ready": 4, "load": 6.1e7, "perReplica": 2e7,
        "targetPercent": 80, "reason": "load rises at this time on weekdays, and a start takes 4 min",
    });
    serde_json::from_value(view).unwrap()
}

/// Returns a run of a job that has used up its retries.
pub(crate) fn run() -> codeco_protocol::api::RunView {
    let run = json!({
        "name": "20270101T023000Z", "namespace": "default", "app": "backup", "uid": app().uid, "service": "dump",
        "index": 0, "trigger": "Schedule", "scheduledAt": 1_798_770_600_000_u64, "generation": 1,
        "node": "edge-1/edge-1-a", "token": "1.1.1.1", "startedAt": 1_000, "endedAt": 13_000, "tries": 3,
        "triesMax": 3, "result": "BackoffLimitExceeded", "exitCode": 3,
    });
    serde_json::from_value(run).unwrap()
}
