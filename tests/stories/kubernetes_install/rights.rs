//! Compares a service account's granted permissions (its roles) with those it used (the audit log). They must
//! be equal: a missing one causes errors on a user's cluster, and an extra one helps an attacker who takes
//! over a pod.

use std::collections::BTreeSet;

use codeco_console::kubernetes::Cluster;
use serde_json::Value;

use super::pods::object;
use codeco_tests::{Story, story};

pub(crate) const STORIES: &[Story] =
    &[story!(missing_and_superfluous_rules_are_both_reported, members: 1).on_every_change()];

/// A permission as in RBAC rules: API group, resource with subresource, and verb.
type Right = (String, String, String);

fn strings(value: &Value) -> impl Iterator<Item = String> {
    value.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned)
}

/// The permissions of all roles bound to an account.
pub(crate) fn granted(cluster: &Cluster, namespace: &str, account: &str) -> BTreeSet<Right> {
    let mut rights = BTreeSet::new();
    let bindings = object(cluster, &["-A", "clusterrolebindings,rolebindings"]);
    for binding in bindings["items"].as_array().unwrap() {
        let mut subjects = binding["subjects"].as_array().into_iter().flatten();
        if !subjects.any(|subject| subject["namespace"] == namespace && subject["name"] == account) {
            continue;
        }
        let role = &binding["roleRef"];
        let (kind, name) = (role["kind"].as_str().unwrap(), role["name"].as_str().unwrap());
        let role_namespace = binding["metadata"]["namespace"].as_str().unwrap_or("default");
        for rule in object(cluster, &["-n", role_namespace, kind, name])["rules"].as_array().unwrap() {
            for group in strings(&rule["apiGroups"]) {
                for resource in strings(&rule["resources"]) {
                    let all = strings(&rule["verbs"]).map(|verb| (group.clone(), resource.clone(), verb));
                    rights.extend(all);
                }
            }
        }
    }
    rights
}

/// The permissions that an account has used.
pub(crate) fn used(cluster: &Cluster, namespace: &str, account: &str) -> BTreeSet<Right> {
    let user = format!("system:serviceaccount:{namespace}:{account}");
    let log = std::fs::read_to_string(cluster.audit_log()).unwrap();
    let mut rights = BTreeSet::new();
    // The last line may still be being written.
    for event in log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        let target = &event["objectRef"];
        // Skip other users, and requests that concern no resource.
        let (Some(resource), true) =
            (target["resource"].as_str(), event["user"]["username"] == user.as_str())
        else {
            continue;
        };
        let subresource =
            target["subresource"].as_str().map_or_default(|subresource| format!("/{subresource}"));
        let group = target["apiGroup"].as_str().unwrap_or_default().to_owned();
        let mut add_right =
            |verb: &str| rights.insert((group.clone(), format!("{resource}{subresource}"), verb.to_owned()));
        let verb = event["verb"].as_str().unwrap();
        add_right(verb);
        // A server-side apply that creates the object also needs `create`.
        if verb == "patch" && event["responseStatus"]["code"] == 201 {
            add_right("create");
        }
    }
    rights
}

/// Fails with a list of the missing and superfluous rules of a chart's role.
pub(crate) fn compare(chart: &str, granted: &BTreeSet<Right>, used: &BTreeSet<Right>) -> Result<(), String> {
    let rule = |(group, resource, verb): &Right| {
        let group = if group.is_empty() { "\"\"" } else { group };
        format!("  apiGroups: [{group}], resources: [{resource}], verbs: [{verb}]")
    };
    let missing: Vec<String> = used.difference(granted).map(rule).collect();
    let unused: Vec<String> = granted.difference(used).map(rule).collect();
    let mut report = String::new();
    if !missing.is_empty() {
        report += &format!("asked for, but not granted; add:\n{}\n", missing.join("\n"));
    }
    if !unused.is_empty() {
        report += &format!(
            "granted, but never asked for; take out, or have `life.rs` do what needs it:\n{}\n",
            unused.join("\n")
        );
    }
    if report.is_empty() { Ok(()) } else { Err(format!("deploy/helm/{chart}/templates/rbac.yaml\n{report}")) }
}

fn missing_and_superfluous_rules_are_both_reported() {
    // A permission on pods, whose API group is the empty string.
    let right = |verb: &str| (String::new(), "pods".to_owned(), verb.to_owned());
    let granted_rights = BTreeSet::from([right("get"), right("list")]);
    let used_rights = BTreeSet::from([right("get"), right("watch")]);
    compare("hub", &granted_rights, &granted_rights).unwrap();
    let report = compare("hub", &granted_rights, &used_rights).unwrap_err();
    let (missing, unused) = report.split_once("never asked for").unwrap();
    assert!(
        missing.contains("[watch]") && unused.contains("[list]") && !report.contains("[get]"),
        "{report}"
    );
}
