//! Tests of manifests as editors, shells and other tools save them: each loads as the same application, or
//! fails with an error that names the cause.

use std::time::Duration;

use codeco_protocol::api::{
    CodecoApp, Probe, ProbeAction, ProbeKind, ignored_by_processes, load_manifests, needs_kubernetes,
};
use codeco_protocol::text::decode;
use serde_json::{Value, json};

use super::{app_with, errors_of, folder, load_one};

/// Returns a manifest whose only container has these extra fields.
fn container(fields: &str) -> String {
    app_with(&format!("{{containers: [{{name: c, image: i, {fields}}}]}}"))
}

/// Returns a manifest whose pod spec has these extra fields.
fn pod(fields: &str) -> String {
    app_with(&format!("{{{fields}, containers: [{{name: c, image: i}}]}}"))
}

/// Loads a manifest and returns its first pod spec as JSON.
fn pod_of(text: &str) -> Value {
    serde_json::to_value(&load_one(text).spec.services[0].pod_spec).unwrap()
}

#[track_caller]
fn assert_only_error(text: &str, part: &str) {
    let errors = errors_of(text);
    assert!(errors.len() == 1 && errors[0].contains(part), "{part} in {errors:#?}");
}

#[test]
fn example_saved_in_any_way_is_the_same_application_without_warnings() {
    for entry in std::fs::read_dir(folder("../deploy/examples")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|end| end != "yaml") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let apps = load_manifests("a.yaml", &text).unwrap();
        // `[""; 0]` is the empty list.
        assert_eq!(apps.iter().flat_map(CodecoApp::warnings).collect::<Vec<_>>(), [""; 0], "{path:?}");
        let list = json!({"apiVersion": "v1", "kind": "List", "items": apps});
        let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let forms = [
            ("mac.yaml", text.replace('\n', "\r").into_bytes()),
            ("powershell.yaml", windows.encode_utf16().flat_map(u16::to_le_bytes).collect()),
            ("notepad.yaml", windows.into_bytes()),
            ("yaml.json", text.into_bytes()),
            ("list.json", serde_json::to_vec_pretty(&list).unwrap()),
            ("list.yaml", serde_yaml_ng::to_string(&list).unwrap().into_bytes()),
        ];
        for (name, bytes) in forms {
            assert_eq!(
                load_manifests(name, &decode(&bytes).unwrap()).as_ref(),
                Ok(&apps),
                "{path:?} as {name}"
            );
        }
    }
}

#[test]
fn thousand_applications_are_read_as_documents_as_lines_and_as_a_list() {
    let one = load_one(&container(&format!("args: [{}]", "x".repeat(300))));
    let named = |number| {
        let mut app = one.clone();
        app.metadata.name = format!("a{number}");
        app
    };
    let apps: Vec<CodecoApp> = (0..1_000).map(named).collect();
    let lines: Vec<String> = apps.iter().map(|app| serde_json::to_string(app).unwrap()).collect();
    let list = json!({"kind": "CodecoAppList", "items": apps});
    for text in
        [lines.join("\n---\n"), lines.join("\n"), list.to_string(), serde_yaml_ng::to_string(&list).unwrap()]
    {
        assert_eq!(load_manifests("all.json", &text).map(|read| read == apps), Ok(true));
    }
    let twice = json!({"kind": "List", "items": [one, one]}).to_string();
    assert_only_error(&twice, "items[1].metadata.name: found \"a\" a second time");
    let broken = load_manifests("a.json", &format!("{}\n{{,\n", lines[0])).unwrap_err();
    assert_eq!((broken[0].document, broken[0].line), (2, Some(2)));
}

#[test]
fn document_that_only_mentions_a_list_keeps_the_normal_limits() {
    assert_only_error(&format!("# kind: List\na: {}", "x".repeat(300_000)), "at most 256 KiB");
    // Each document expands to about 1 MB, just within its own limit; 70 of them exceed the limit of the
    // file.
    let heavy = container(&format!("args: [&a {}, {}]", "x".repeat(2_000), vec!["*a"; 500].join(", ")));
    let many: Vec<String> =
        (0..70).map(|index| heavy.replace("{name: a}", &format!("{{name: a{index}}}"))).collect();
    assert_only_error(&many.join("---\n"), "too much once aliases are written out");
}

#[test]
fn typo_in_a_pod_spec_is_an_error_with_a_hint() {
    for (text, meant) in [
        (pod("nodeselector: {disk: ssd}"), "did you mean \"nodeSelector\"?"),
        (pod("node_selector: {disk: ssd}"), "did you mean \"nodeSelector\"?"),
        (pod("Volumes: []"), "did you mean \"volumes\"?"),
        (pod("securityContext: {runasuser: 1000}"), "did you mean \"runAsUser\"?"),
        (container("securityContext: {runAsUser: nobody}"), "expected a whole number"),
        (container("comand: [a]"), "did you mean \"command\"?"),
        (container("livenessProb: {}"), "did you mean \"livenessProbe\"?"),
        (container("env: [{name: A, Value: b}]"), "did you mean \"value\"?"),
        (container("imagePullPolicy: Sometimes"), "expected one of Always, IfNotPresent, Never"),
        (container("resources: {cpu: 64}"), "cpu belongs in requests"),
        (container("resources: {requests: {memory: 128MB}}"), "did you mean 128Mi?"),
        (container("command: [“sleep”]"), "a word processor's"),
        (container("readinessProbe: {periodSeconds: 1}"), "found no check"),
        (container("readinessProbe: {tcpSocket: {port: web}}"), "the name of one of the container's ports"),
        (
            container("readinessProbe: {tcpSocket: {port: 1}, periodSecond: 1}"),
            "did you mean \"periodSeconds\"?",
        ),
        (app_with("{containers: [{name: c, image: “busybox”}]}"), "a word processor's"),
        (app_with("{containers: [{name: c, image: '${IMAGE}'}]}"), "fill this placeholder in"),
        (app_with("{containers: [{name: c, image: 'web '}]}"), "remove ' '"),
    ] {
        assert_only_error(&text, meant);
    }
}

#[test]
fn hint_quotes_a_number_as_typed() {
    for typed in ["1.10", "1e3", "0x1F", "+49301234", "1234567e12", "12345678901234567890123", "True"] {
        let text = container(&format!("env: [{{name: V, value: {typed}}}]"));
        assert_only_error(
            &text,
            &format!("found {typed}, expected text (line 7); write it in quotes: \"{typed}\""),
        );
    }
}

#[test]
fn yaml_1_1_booleans_and_file_modes_are_read_like_kubectl() {
    let read = pod_of(&pod(
        "hostNetwork: yes, nodeSelector: {tty: no}, volumes: [{name: c, configMap: {defaultMode: 0644, optional: Off}}]",
    ));
    assert_eq!(read["hostNetwork"], true);
    // 420 is octal 644.
    assert_eq!(read["volumes"][0]["configMap"], json!({"defaultMode": 420, "optional": false}));
    assert_eq!(read["nodeSelector"]["tty"], "no");
}

#[test]
fn syntax_error_names_its_cause_and_line() {
    let block =
        |line: &str| app_with(&format!("\n      containers:\n      - name: c\n{line}\n        args: [a]"));
    for (line, cause) in [
        ("        image:\u{a0}i", "found a no-break space (U+00A0), expected a space (line 10)"),
        ("        image\u{ff1a}i", "found a full-width colon (U+FF1A), expected ':' (line 10)"),
        ("```", "found a code fence"),
        ("        image: {{ .Values.image }}", "found a template that was not rendered"),
    ] {
        assert_only_error(&block(line), cause);
    }
    let indented = errors_of(&block("        \u{a0}image: i"));
    assert!(indented.iter().any(|error| error.contains("this line has a no-break space")), "{indented:#?}");
}

#[test]
fn manifest_of_another_tool_gets_one_error_with_advice() {
    for (text, found) in [
        ("apiVersion: batch/v1\nkind: Job\n", "\"Job\""),
        ("apiVersion: v1\nkind: Pod\n", "\"Pod\""),
        ("services:\n  web: {image: i}\n", "a Compose file"),
        ("job \"web\" {\n  type = \"service\"\n}\n", "a Nomad job"),
        ("{\"sla_version\": \"v2.0\"}", "an Oakestra SLA"),
    ] {
        assert_only_error(text, &format!("found {found}, expected CodecoApp"));
        assert_only_error(text, "goes to spec.codecoapp-msspec[].podspec");
    }
}

#[test]
fn printed_state_gets_the_command_that_prints_a_manifest() {
    for text in ["name: web\nreplicasWanted: 1\nservices: []\n", "kind: AppList\nitems: []\n"] {
        assert_only_error(text, "-o manifest");
    }
}

#[test]
fn suspicious_values_and_ignored_fields_get_warnings() {
    // Builds a manifest with one channel. `os: {}` is a filler without effect, here and below.
    let channel = |settings: &str| {
        format!(
            "{}    serviceChannels: [{{otherService: {{appName: o, serviceName: t}}, advancedChannelSettings: {settings}}}]",
            pod("os: {}")
        )
    };
    for (text, warning) in [
        (container("resources: {requests: {memory: 512m}}"), "memory: 512m is 1 B; did you mean 512Mi?"),
        (container("resources: {limits: {memory: 512}}"), "did you mean 512Mi?"),
        (container("resources: {requests: {cpu: 500}}"), "500 is 500 cores; did you mean 500m?"),
        (container("colour: green"), "containers[0].colour is no field"),
        (
            pod(
                "affinity: {podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: k}]}}",
            ),
            "affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution counts for nothing in placement",
        ),
        (pod("topologySpreadConstraints: [{maxSkew: 1}]"), "topologySpreadConstraints counts for nothing"),
        (channel("{minBandwidth: 100m}"), "100m is 1 bit/s: m is a thousandth; did you mean 100M?"),
        (channel("{maxDelay: 20}"), "maxDelay 20 is 20 seconds; did you mean 20ms?"),
    ] {
        let warnings = load_one(&text).warnings();
        assert!(warnings.len() == 1 && warnings[0].contains(warning), "{warning} in {warnings:#?}");
    }
    let as_kubectl_prints_it = container("resources: {requests: {memory: 1288490188800m}}");
    assert_eq!(load_one(&as_kubectl_prints_it).warnings(), [""; 0]);
    assert_eq!(load_one(&pod("affinity: {}")).warnings(), [""; 0]);
}

#[test]
fn probe_has_the_defaults_of_kubernetes_and_finds_its_port_by_name() {
    let read = pod_of(&container(
        "ports: [{name: web, containerPort: 81}], livenessProbe: {tcpSocket: {port: web}}",
    ));
    let expected = Probe {
        check: ProbeAction::Tcp { host: None, port: 81 },
        initial_delay: Duration::ZERO,
        period: Duration::from_secs(10),
        timeout: Duration::from_secs(1),
        successes: 1,
        failures: 3,
        grace: None,
    };
    assert_eq!(Probe::from_container(&read["containers"][0], ProbeKind::Liveness), Ok(Some(expected)));
    assert_eq!(Probe::from_container(&read["containers"][0], ProbeKind::Readiness), Ok(None));
}

#[test]
fn process_runtime_lists_only_unsupported_fields() {
    let pod = json!({
        "initContainers": [{"name": "first", "volumeMounts": [{"name": "far"}]}],
        "securityContext": {"runAsUser": 1, "fsGroup": 2},
        "volumes": [{"name": "far", "nfs": {}}, {"name": "near", "emptyDir": {}}],
        "containers": [{
            "env": [
                {"name": "A", "valueFrom": {"secretKeyRef": {}}},
                {"name": "B", "valueFrom": {"fieldRef": {"fieldPath": "spec.serviceAccountName"}}},
                {"name": "C", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            ],
            "volumeMounts": [{"name": "near"}, {"name": "far"}],
            "resources": {"limits": {"cpu": "1"}},
        }],
    });
    assert_eq!(
        needs_kubernetes(&pod),
        [
            "containers[0].env[B].valueFrom",
            "containers[0].volumeMounts[1]",
            "initContainers[0].volumeMounts[0]"
        ]
    );
    // The flag tells if the nodes enforce CPU and memory limits.
    assert_eq!(ignored_by_processes(&pod, true), ["securityContext.fsGroup"]);
    assert_eq!(
        ignored_by_processes(&pod, false),
        ["securityContext.fsGroup", "containers[0].resources.limits.cpu"]
    );
}

#[test]
fn affinity_node_name_and_host_ports_become_rules_of_placement() {
    let service = |text: &str| {
        assert_eq!(load_one(text).warnings(), [""; 0]);
        load_one(text).resolve(1).unwrap().services.remove(0)
    };
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let terms = "[{matchExpressions: [{key: disk, operator: In, values: [ssd]}, {key: old, operator: DoesNotExist}]}, \
                 {matchExpressions: [{key: cores, operator: Gt, values: ['8']}]}, {}]";
    let selector =
        service(&pod(&format!("affinity: {{nodeAffinity: {{{required}: {{nodeSelectorTerms: {terms}}}}}}}")))
            .node_selector;
    let meets = |labels: &[(&str, &'static str)]| {
        let label = |key: &str| labels.iter().find(|(name, _)| *name == key).map(|(_, value)| *value);
        codeco_protocol::api::meets_affinity(&selector[codeco_protocol::api::NODE_AFFINITY], label)
    };
    assert!(meets(&[("disk", "ssd")]) && meets(&[("cores", "9")]));
    assert!(!meets(&[]) && !meets(&[("disk", "ssd"), ("old", ""), ("cores", "8")]));
    assert_eq!(service(&pod("nodeName: n")).node_selector["kubernetes.io/hostname"], "n");

    let app_name = load_one(&pod("os: {}")).metadata.name;
    let term = format!(
        "{{topologyKey: topology.kubernetes.io/zone, labelSelector: {{matchLabels: {{app: {app_name}}}}}}}"
    );
    assert_eq!(
        service(&pod(&format!("affinity: {{podAntiAffinity: {{{required}: [{term}]}}}}")))
            .spread
            .max_per_zone,
        Some(1)
    );
    let with_host_port = service(&container(
        "ports: [{containerPort: 80, hostPort: 8080, protocol: UDP}, {containerPort: 81}]",
    ));
    assert_eq!(
        (with_host_port.spread.max_per_node, with_host_port.workload.host_ports()),
        (Some(1), ["8080/UDP".to_owned()].into())
    );
}

#[test]
fn conflicting_rules_are_refused_with_advice() {
    for (placement, part) in [
        ("{each: node, replicas: 2}", "either replicas or each"),
        ("{each: node, disruptionBudget: {maxUnavailable: 0}}", "a copy stops before the next one starts"),
        ("{schedule: '@daily'}", "restartPolicy OnFailure or Never"),
        ("{schedule: '0 25 * * *'}", "hours of 0 to 23"),
        ("{values: {edge-1/node-1: {A: b}}}", "values by node need each: node"),
        ("{values: {edge-1: {CODECO_INDEX: b}}}", "a variable that is not set for you"),
    ] {
        assert_only_error(&format!("{}\n  placement: {placement}\n", pod("os: {}").trim_end()), part);
    }
}
