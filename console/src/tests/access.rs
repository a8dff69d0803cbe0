//! Pins who may call each released route. The list is written apart from the table of routes, so that a slip in
//! the table cannot open a route unnoticed.

use codeco_api::ApiRole::{self, Admin, Operator, Viewer};
use codeco_api::AuditEntry;
use codeco_protocol::api::List;

use self::Confined::{Always, InOwnNamespace, Never};
use self::Trail::{Recorded, Unrecorded};
use super::fixture::Fixture;
use super::roles::request;

/// The admission of an operator's token that is confined to a namespace.
#[derive(Debug, PartialEq)]
enum Confined {
    Always,
    InOwnNamespace,
    Never,
}

/// The fate of an allowed request in the audit trail.
#[derive(Debug, PartialEq)]
enum Trail {
    Recorded,
    Unrecorded,
}

/// Method, path, weakest role, and the treatment by scope and trail. `NS` stands for a namespace.
const RELEASED: &[(&str, &str, ApiRole, Confined, Trail)] = &[
    ("GET", "apps?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("HEAD", "apps?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("POST", "apps", Operator, Always, Recorded),
    ("POST", "plan", Operator, Always, Recorded),
    ("DELETE", "apps/NS/web", Operator, InOwnNamespace, Recorded),
    ("POST", "apps/NS/web/restart", Operator, InOwnNamespace, Recorded),
    ("POST", "apps/NS/web/repin", Operator, InOwnNamespace, Recorded),
    ("POST", "apps/NS/web/run", Operator, InOwnNamespace, Recorded),
    ("GET", "graph?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "runs?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "service-endpoints?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "service-endpoints/prometheus?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "scalers?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "scalers/NS/web/origin", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "manifests?namespace=NS", Operator, InOwnNamespace, Recorded),
    ("HEAD", "manifests?namespace=NS", Operator, InOwnNamespace, Recorded),
    ("GET", "history/NS/web", Operator, InOwnNamespace, Recorded),
    ("POST", "homes/NS/web", Admin, Never, Recorded),
    ("GET", "replicas?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "usage?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "usage/services?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "usage/nodes?namespace=NS", Viewer, Never, Unrecorded),
    ("GET", "recommendations?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "decisions?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "decisions/NS/00000000-0000-4000-8000-00000000000d", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "placements/NS/web/s/0", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "placements/NS/web/s/0/why-not?cluster=a", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "placements/NS/web/s/0/what-if?profile=Cost", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "logs/NS/web/s/0", Viewer, InOwnNamespace, Recorded),
    ("GET", "logs/NS/web/s/0/page", Viewer, InOwnNamespace, Recorded),
    ("POST", "exec/NS/web/s/0", Admin, Never, Recorded),
    ("POST", "exec/NS/web/s/0/stream", Admin, Never, Recorded),
    ("POST", "port-forward/NS/web/s/0/80", Operator, InOwnNamespace, Recorded),
    ("GET", "nodes", Viewer, Always, Unrecorded),
    ("GET", "sources?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("POST", "nodes/NS/a/upkeep", Admin, Never, Recorded),
    ("POST", "nodes/NS/a/leave", Admin, Never, Recorded),
    ("POST", "nodes/NS/a/forget", Operator, Never, Recorded),
    ("GET", "clusters", Viewer, Always, Unrecorded),
    ("POST", "clusters/NS/upkeep", Admin, Never, Recorded),
    ("POST", "clusters/NS/lost", Admin, Never, Recorded),
    ("POST", "clusters/NS/forget", Admin, Never, Recorded),
    ("POST", "clusters/NS/brake/release", Operator, Never, Recorded),
    ("POST", "clusters/NS/electorate", Admin, Never, Recorded),
    ("GET", "clusters/NS/rebalance", Viewer, Never, Unrecorded),
    ("POST", "clusters/NS/rebalance", Operator, Never, Recorded),
    ("POST", "tokens", Admin, Never, Recorded),
    ("POST", "api-tokens", Admin, Never, Recorded),
    ("GET", "tokens", Admin, Never, Unrecorded),
    ("POST", "tokens/revoke", Admin, Never, Recorded),
    ("GET", "audit", Admin, Never, Recorded),
    ("GET", "source-classes", Viewer, Always, Unrecorded),
    ("POST", "source-classes", Admin, Never, Recorded),
    ("DELETE", "source-classes/NS", Admin, Never, Recorded),
    ("GET", "apps/NS/web/values", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "privacy", Viewer, Always, Unrecorded),
    ("GET", "rules", Viewer, Always, Unrecorded),
    ("POST", "rules", Admin, Never, Recorded),
    // The fixture offers no sign-in, so these need a token.
    ("GET", "sign-in", Viewer, Never, Unrecorded),
    ("POST", "sign-in", Admin, Never, Recorded),
    ("POST", "sign-in/device", Viewer, Never, Unrecorded),
    ("POST", "sign-in/device/poll", Viewer, Never, Unrecorded),
    ("GET", "endpoints", Viewer, Always, Unrecorded),
    ("GET", "certs?namespace=NS", Viewer, Never, Unrecorded),
    ("POST", "certs/revoke", Admin, Never, Recorded),
    ("GET", "ca", Viewer, Never, Unrecorded),
    ("GET", "ca/api", Viewer, Always, Unrecorded),
    ("POST", "ca/rotate", Admin, Never, Recorded),
    ("GET", "summary", Viewer, Always, Unrecorded),
    ("GET", "summary/apps?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "summary/nodes", Viewer, Always, Unrecorded),
    ("GET", "summary/replicas?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "changes?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("GET", "watch", Viewer, Always, Unrecorded),
    ("GET", "whoami", Viewer, Always, Unrecorded),
    ("GET", "version", Viewer, Always, Unrecorded),
    ("GET", "events", Viewer, Always, Unrecorded),
    ("GET", "links?namespace=NS", Viewer, Never, Unrecorded),
    ("GET", "channels?namespace=NS", Viewer, InOwnNamespace, Unrecorded),
    ("POST", "measure", Operator, Never, Recorded),
    ("GET", "alto/directory", Viewer, Never, Unrecorded),
    ("GET", "alto/network-map", Viewer, Never, Unrecorded),
    ("POST", "alto/endpoint-costs", Viewer, Never, Unrecorded),
    ("POST", "alto/updates", Viewer, Never, Unrecorded),
    ("GET", "actors?namespace=NS", Viewer, Never, Unrecorded),
    ("GET", "actors/worst", Viewer, Never, Unrecorded),
    ("GET", "actors/tree", Viewer, Never, Unrecorded),
    ("POST", "actors/restart", Operator, Never, Recorded),
    ("GET", "models?namespace=NS", Viewer, Never, Unrecorded),
    ("GET", "models/versions", Viewer, Never, Unrecorded),
    ("GET", "models/export", Operator, Never, Recorded),
    ("POST", "models/promote", Operator, Never, Recorded),
    ("POST", "models/rollback", Operator, Never, Recorded),
    ("GET", "shadows?namespace=NS", Viewer, Never, Unrecorded),
    ("GET", "doctor?namespace=NS", Viewer, Never, Unrecorded),
    ("POST", "faults", Admin, Never, Recorded),
    ("POST", "faults/panic", Admin, Never, Recorded),
    // Requests that match no route.
    ("GET", "unknown?namespace=NS", Viewer, Never, Unrecorded),
    ("POST", "unknown", Admin, Never, Recorded),
    ("PUT", "nodes", Admin, Never, Recorded),
];

#[test]
fn released_routes_keep_their_role_scope_and_place_in_the_trail() {
    let fixture = Fixture::new();
    let confined =
        fixture.run(&["token", "create", "--api", "operator", "--name", "team", "-n", "own"]).stdout;
    let recorder = fixture.tokens.create("recorder", Admin).unwrap();
    let send = |method, path: &str, token| fixture.raw(request(method, path, "", token).as_bytes());
    let refusals = || fixture.refusals.counts().iter().map(|(_, count)| count).sum::<u64>();
    // The bodies are empty, so a request that gets past the guard may still fail.
    let is_admitted = |method, path: &str, token: Option<&str>| {
        let before = refusals();
        let answer = fixture.raw(request(method, path, "", token).as_bytes());
        assert!(answer.starts_with("HTTP/1.1"), "{method} {path}: {answer}");
        refusals() == before
    };
    for (method, path, role, scope, _) in RELEASED {
        let own = path.replace("NS", "own");
        assert!(!is_admitted(method, &own, None), "{method} {path} without a token");
        for offered in ApiRole::ALL {
            let token = if offered == Admin { recorder.clone() } else { fixture.token_of(offered) };
            assert_eq!(
                is_admitted(method, &own, Some(&token)),
                offered >= *role,
                "{method} {path} as {offered}"
            );
        }
        let at_home = is_admitted(method, &own, Some(confined.trim()));
        let elsewhere = is_admitted(method, &path.replace("NS", "other"), Some(confined.trim()));
        assert_eq!(at_home, *scope != Never, "{method} {path} in its own namespace");
        assert_eq!(elsewhere, *scope == Always, "{method} {path} in another namespace");
    }

    let admin = fixture.token_of(Admin);
    let answer = send("GET", "audit?name=recorder", Some(&admin));
    let trail: List<AuditEntry> = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
    for (method, path, _, _, expected) in RELEASED {
        let request = format!("{method} /api/v1/{}", path.split('?').next().unwrap().replace("NS", "own"));
        let is_recorded = trail.items.iter().any(|entry| entry.request == request);
        assert_eq!(is_recorded, *expected == Recorded, "{request}");
    }
}
