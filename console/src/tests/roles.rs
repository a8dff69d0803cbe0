//! Authorization tests: every role on every route.

use std::collections::BTreeMap;

use codeco_hub::api::{ApiRole, RefusalReason};
use codeco_protocol::api::ErrorBody;

use super::fixture::Fixture;
use crate::failure::ExitClass;

const APP: &str = "apiVersion: codeco.he-codeco.eu/v1alpha1\nkind: CodecoApp\nmetadata: {name: web}\n\
    spec: {codecoapp-msspec: [{serviceName: s, podspec: {containers: [{name: c, image: i}]}}]}\n";

/// Every route: method, path, a valid body, and the least privileged role that may call it.
const ROUTES: &[(&str, &str, &str, ApiRole)] = &[
    ("GET", "version", "", ApiRole::Viewer),
    ("GET", "apps", "", ApiRole::Viewer),
    ("GET", "replicas?app=media", "", ApiRole::Viewer),
    ("GET", "nodes", "", ApiRole::Viewer),
    ("GET", "clusters", "", ApiRole::Viewer),
    ("GET", "events?limit=3", "", ApiRole::Viewer),
    ("GET", "decisions", "", ApiRole::Viewer),
    ("GET", "actors", "", ApiRole::Viewer),
    ("GET", "logs/default/media/origin/0?tailBytes=10", "", ApiRole::Viewer),
    ("GET", "manifests", "", ApiRole::Operator),
    ("POST", "apps", APP, ApiRole::Operator),
    ("DELETE", "apps/default/web", "", ApiRole::Operator),
    ("POST", "tokens", r#"{"scope":{"node":"edge-1"},"ttlSeconds":60}"#, ApiRole::Admin),
    ("GET", "tokens", "", ApiRole::Admin),
    ("GET", "audit", "", ApiRole::Admin),
    ("GET", "endpoints", "", ApiRole::Viewer),
    ("POST", "api-tokens", r#"{"name":"new","role":"viewer"}"#, ApiRole::Admin),
    ("POST", "faults/panic", r#"{"member":"m","actor":"a","times":1}"#, ApiRole::Admin),
];

/// Builds a raw HTTP request.
pub(super) fn request(method: &str, path: &str, body: &str, token: Option<&str>) -> String {
    let auth_header = token.map_or_default(|token| format!("authorization: Bearer {token}\r\n"));
    let length = body.len();
    format!(
        "{method} /api/v1/{path} HTTP/1.1\r\nhost: hub\r\n{auth_header}content-length: {length}\r\nconnection: close\r\n\r\n{body}"
    )
}

pub(super) fn status(answer: &str) -> u16 {
    answer.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or_else(|| panic!("{answer:?}"))
}

fn error(answer: &str) -> ErrorBody {
    serde_json::from_str(answer.split("\r\n\r\n").nth(1).unwrap()).unwrap()
}

#[test]
fn every_route_requires_its_role_or_a_higher_one() {
    let fixture = Fixture::new();
    let revoked = fixture.tokens.create("old", ApiRole::Admin).unwrap();
    fixture.tokens.revoke("old").unwrap();
    for (method, path, body, needed) in ROUTES {
        let send = |token: Option<&str>| fixture.raw(request(method, path, body, token).as_bytes());
        // No token, a revoked one, and one that was never issued.
        for token in [None, Some(revoked.as_str()), Some("codeco-api.admin.AAAA")] {
            let answer = send(token);
            assert_eq!(status(&answer), 401, "{method} {path}: {answer}");
            assert!(answer.to_lowercase().contains("www-authenticate: bearer"), "{answer}");
            assert_eq!(error(&answer).code, "unauthenticated");
        }
        for role in ApiRole::ALL {
            let answer = send(Some(&fixture.token_of(role)));
            if role < *needed {
                assert_eq!(status(&answer), 403, "{role} {method} {path}: {answer}");
                assert_eq!(error(&answer).code, "forbidden");
            } else {
                assert!(matches!(status(&answer), 200 | 202), "{role} {method} {path}: {answer}");
            }
        }
    }
    // No denied request has reached the fleet. Each count equals the number of roles that may make the call:
    // 3 from viewer upwards, 2 from operator upwards, and 1 for admin.
    let calls = fixture.fleet.calls();
    let mut by_kind: BTreeMap<&str, usize> = BTreeMap::new();
    for call in &calls {
        *by_kind.entry(call.split(' ').next().unwrap()).or_default() += 1;
    }
    let expected = BTreeMap::from([("apply", 2), ("delete", 2), ("logs", 3), ("panic", 1), ("token", 1)]);
    assert_eq!(by_kind, expected, "{calls:?}");
}

#[test]
fn refusals_are_all_counted_but_reported_once_per_reason() {
    let mut fixture = Fixture::new();
    let viewer = fixture.token_of(ApiRole::Viewer);
    for _ in 0..5 {
        fixture.raw(request("GET", "apps", "", None).as_bytes());
        fixture.raw(request("GET", "apps", "", Some("wrong")).as_bytes());
        fixture.raw(request("DELETE", "apps/default/web", "", Some(&viewer)).as_bytes());
    }
    let reasons = [RefusalReason::NoToken, RefusalReason::BadToken, RefusalReason::WrongRole];
    assert_eq!(reasons.map(|reason| fixture.refusal_count(reason)), [5, 5, 5]);
    let reports = [fixture.next_report(), fixture.next_report(), fixture.next_report()];
    assert_eq!(reports.clone().map(|report| report.reason), reasons);
    let last = &reports[2];
    assert_eq!((last.role, last.name.as_deref()), (Some(ApiRole::Viewer), Some("viewer")));
    assert_eq!(last.route, "DELETE /api/v1/apps/default/web");
    assert!(last.peer.is_loopback());
    assert!(fixture.reports.try_recv().is_err(), "reported once");
}

#[test]
fn bad_requests_get_structured_errors_after_authentication() {
    let fixture = Fixture::new();
    let admin = fixture.token_of(ApiRole::Admin);
    let send = |method, path, token| fixture.raw(request(method, path, "", token).as_bytes());
    assert_eq!(status(&send("GET", "secrets", None)), 401);
    let unknown = send("GET", "secrets", Some(&admin));
    assert_eq!((status(&unknown), error(&unknown).code.as_str()), (404, "no-such-route"));
    let wrong_method = send("PUT", "apps", Some(&admin));
    assert_eq!((status(&wrong_method), error(&wrong_method).code.as_str()), (405, "method-not-allowed"));
    // A misspelt parameter, an invalid namespace, and a replica index that is no number.
    for path in ["apps?nmespace=a", "apps?namespace=A_B", "logs/default/media/origin/x"] {
        let answer = send("GET", path, Some(&admin));
        assert_eq!((status(&answer), error(&answer).code.as_str()), (400, "invalid-request"), "{path}");
    }
}

#[test]
fn command_with_a_weak_role_or_bad_token_is_refused_with_advice() {
    let fixture = Fixture::new();
    let output = fixture.run(&["--context", "viewer", "delete", "app/web"]);
    assert_eq!(output.class, ExitClass::Refused);
    assert!(output.stderr.contains("needs operator [forbidden]"), "{}", output.stderr);
    let output = fixture.run(&["--context", "operator", "token", "create", "--hub"]);
    assert_eq!(output.class, ExitClass::Refused, "{}", output.stderr);
    fixture.add_context("stale", "codeco-api.admin.AAAA");
    let output = fixture.run(&["get", "apps"]);
    assert_eq!(output.class, ExitClass::Refused);
    assert!(
        output.stderr.contains("[unauthenticated]") && output.stderr.contains("next: "),
        "{}",
        output.stderr
    );
    assert!(fixture.fleet.calls().is_empty());
}

#[test]
fn created_api_token_has_its_role_and_a_unique_name() {
    let fixture = Fixture::new();
    let create = ["--context", "admin", "token", "create", "--api", "viewer", "--name", "grafana"];
    let created = fixture.run(&create);
    assert_eq!(created.class, ExitClass::Done, "{}", created.stderr);
    assert!(created.stderr.contains("For grafana, as viewer"), "{}", created.stderr);
    fixture.add_context("grafana", created.stdout.trim());
    assert_eq!(fixture.run(&["get", "apps"]).class, ExitClass::Done);
    let refused = fixture.run(&["delete", "app/web"]);
    assert_eq!(refused.class, ExitClass::Refused);
    assert!(refused.stderr.contains(r#"token "grafana" is of role viewer"#), "{}", refused.stderr);
    let again = fixture.run(&create);
    assert!(again.stderr.contains(r#"there is an API token "grafana" already"#), "{}", again.stderr);
    // An unknown role, a missing name, a name for a hub's join token, and two kinds of token at once.
    for wrong in [
        &["token", "create", "--api", "root", "--name", "a"][..],
        &["token", "create", "--api", "viewer"],
        &["token", "create", "--hub", "--name", "a"],
        &["token", "create", "--api", "viewer", "--name", "a", "--hub"],
    ] {
        assert_eq!(fixture.run(wrong).class, ExitClass::Usage, "{wrong:?}");
    }
}

#[test]
fn confined_token_reaches_its_namespaces_and_nothing_else() {
    let fixture = Fixture::new();
    let token = fixture.run(&["token", "create", "--api", "operator", "--name", "team", "-n", "shop,bar"]);
    assert!(token.stderr.contains("as operator, namespace bar,shop, baseline pods;"), "{}", token.stderr);
    let send = |method, path, body: &str| {
        fixture.raw(request(method, path, body, Some(token.stdout.trim())).as_bytes())
    };
    let own = APP.replace("{name: web}", "{name: web, namespace: shop}");
    let on_host = own.replace("podspec: {", "podspec: {hostPID: true, ");
    for (method, path, body) in [
        ("GET", "apps", ""),
        ("GET", "apps?namespace=default", ""),
        ("GET", "apps?namespace=shop&namespace=default", ""),
        ("GET", "manifests?app=media", ""),
        ("GET", "replicas", ""),
        ("GET", "decisions", ""),
        ("GET", "actors?namespace=shop", ""),
        ("GET", "logs/default/media/origin/0?namespace=shop", ""),
        ("GET", "history/default/media", ""),
        ("DELETE", "apps/default/web", ""),
        ("POST", "apps/default/web/restart", "{}"),
        ("POST", "apps/default/web/repin", "{}"),
        ("POST", "nodes/shop/a/forget", "{}"),
        ("POST", "clusters/shop/brake/release", ""),
        ("POST", "plan", APP),
        ("POST", "apps", &format!("{own}---\n{}", APP.replace("web", "other"))),
        ("POST", "apps", &on_host),
    ] {
        assert_eq!(status(&send(method, path, body)), 403, "{method} {path} {body}");
    }
    assert_eq!(fixture.fleet.calls(), Vec::<String>::new());
    assert!(error(&send("POST", "apps", &on_host)).message.contains("service s of web sets hostPID"));
    for (method, path, body) in [
        ("GET", "apps?namespace=bar", ""),
        ("GET", "nodes", ""),
        ("POST", "apps", own.as_str()),
        ("DELETE", "apps/shop/web", ""),
    ] {
        assert!(matches!(status(&send(method, path, body)), 200 | 202), "{method} {path}");
    }
    let admin = fixture.run(&["token", "create", "--api", "admin", "--name", "boss", "-n", "shop"]);
    assert!(admin.stderr.contains("cannot be confined"), "{}", admin.stderr);
}

#[test]
fn token_ends_or_is_revoked_and_the_trail_names_its_bearer() {
    let fixture = Fixture::new();
    for (name, ttl) in [("guest", "1h"), ("leaver", "2d")] {
        let created = fixture.run(&[
            "--context",
            "admin",
            "token",
            "create",
            "--api",
            "operator",
            "--name",
            name,
            "--ttl",
            ttl,
        ]);
        fixture.add_context(name, created.stdout.trim());
    }
    let run = |context: &str, arguments: &[&str]| fixture.run(&[&["--context", context], arguments].concat());
    assert_eq!(fixture.run_with(&["--context", "guest", "apply", "-f", "-"], APP).class, ExitClass::Done);
    fixture.ahead_ms.store(3_600_000, std::sync::atomic::Ordering::Relaxed);
    assert!(run("guest", &["get", "apps"]).stderr.contains("token \"guest\" expired at "));
    assert_eq!(run("leaver", &["get", "apps"]).class, ExitClass::Done);
    assert!(run("admin", &["token", "list"]).stdout.contains("leaver"));
    assert_eq!(run("admin", &["token", "revoke", "leaver"]).stdout, "token/leaver revoked\n");
    assert_eq!(run("leaver", &["get", "apps"]).class, ExitClass::Refused);
    assert_eq!(run("admin", &["token", "revoke", "leaver"]).class, ExitClass::NotFound);

    let trail = run("admin", &["audit"]).stdout;
    // The columns after the time.
    let mut rows: Vec<String> = trail
        .lines()
        .skip(1)
        .map(|line| line.split_whitespace().skip(1).collect::<Vec<_>>().join(" "))
        .collect();
    rows.sort();
    let expected = [
        "- 127.0.0.1 refused GET /apps",
        "admin 127.0.0.1 done POST /api-tokens token/guest as operator",
        "admin 127.0.0.1 done POST /api-tokens token/leaver as operator",
        "admin 127.0.0.1 done POST /tokens/revoke token/leaver",
        "admin 127.0.0.1 failed (404) POST /tokens/revoke token/leaver",
        "guest 127.0.0.1 done POST /apps app/default/web",
        "guest 127.0.0.1 refused GET /apps",
    ];
    assert_eq!(rows, expected, "{trail}");
}

#[test]
fn workload_cannot_steer_a_terminal() {
    let hostile = "\x1b[1;31mred\x1b[0m\ta\n\x1b]52;c;cm0=\x07\x1b[2J\r\u{9b}1A";
    assert_eq!(crate::render::clean_output(hostile), "\x1b[1;31mred\x1b[0m\ta\n ]52;c;cm0=  [2J  1A");
}

#[test]
fn token_with_an_empty_list_of_namespaces_is_refused() {
    let fixture = Fixture::new();
    let admin = fixture.token_of(ApiRole::Admin);
    let body = r#"{"name":"team","role":"operator","namespaces":[]}"#;
    let answer = fixture.raw(request("POST", "api-tokens", body, Some(&admin)).as_bytes());
    assert!(error(&answer).message.contains("`namespaces` has no entry"), "{answer}");
}

#[test]
fn file_that_is_refused_halfway_names_what_was_applied() {
    let fixture = Fixture::new();
    let created = fixture.run(&["token", "create", "--api", "operator", "--name", "team", "-n", "default"]);
    assert!(created.stderr.contains("warning: the fleet has no rules"), "{}", created.stderr);
    fixture.add_context("team", created.stdout.trim());
    let file =
        [APP, &APP.replace("web", "two, namespace: other"), &APP.replace("web", "three")].join("---\n");
    let refused = fixture.run_with(&["apply", "-f", "-"], file);
    assert_eq!(refused.class, ExitClass::Refused);
    assert_eq!(fixture.fleet.calls(), ["apply default/web"]);
    assert!(
        refused.stderr.contains("first 1 of 3 applications were applied (app/web)"),
        "{}",
        refused.stderr
    );
    assert!(!refused.stderr.contains("nothing was"), "{}", refused.stderr);
}

#[test]
fn follower_of_a_log_is_in_the_trail_once_a_minute_whatever_mark_it_sends() {
    let fixture = Fixture::new();
    let entries_after_reading = |role: ApiRole, service: &str| {
        let path = format!("logs/default/media/{service}/0?after=0.0");
        assert_eq!(
            status(&fixture.raw(request("GET", &path, "", Some(&fixture.token_of(role))).as_bytes())),
            200
        );
        fixture.run(&["audit"]).stdout.matches("GET /logs/").count()
    };
    assert_eq!(entries_after_reading(ApiRole::Viewer, "origin"), 1);
    assert_eq!(entries_after_reading(ApiRole::Viewer, "origin"), 1);
    assert_eq!(entries_after_reading(ApiRole::Viewer, "cache"), 2);
    assert_eq!(entries_after_reading(ApiRole::Operator, "cache"), 3);
    fixture.ahead_ms.store(60_000, std::sync::atomic::Ordering::Relaxed);
    assert_eq!(entries_after_reading(ApiRole::Viewer, "origin"), 4);
}
