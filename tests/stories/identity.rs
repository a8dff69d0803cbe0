//! Member identity with real processes: clusters that renew their own certificates, members that return with
//! an expired one, wrong wall clocks, revocation, and CA rotation.

use std::ffi::OsString;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use codeco_console::local::{RuntimeKind, free_address};
use codeco_protocol::units::WallTime;
use codeco_tests::accounts::{audit, duplicate_promises, mismatches};
use codeco_tests::{CURL, LedgerJournal, Story, TestError, Watch, app, never, story, workloads};
use codeco_transport::identity::Credentials;
use serde_json::Value;

use crate::stage::{Stage, until, workspace};

pub(crate) const STORIES: &[Story] = &[
    story!(cut_off_cluster_renews_its_own_certificates_and_keeps_working, members: 4),
    story!(cluster_with_expired_certificates_restarts_without_a_hub, members: 3),
    story!(node_with_an_expired_certificate_is_flagged_and_renews_on_return, members: 3),
    story!(nodes_with_clocks_in_1970_work_and_are_flagged, members: 3),
    story!(revoked_node_is_refused_by_all_members_even_after_restarts, members: 3),
    story!(ca_rotation_loses_no_connection_or_replica, members: 5).needs(&CURL),
    story!(node_with_a_cloned_disk_is_superseded_by_the_later_process, members: 3),
];

/// Lifetime of short-lived certificates.
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(30);

/// Hub arguments for short-lived certificates.
fn short_lived() -> Vec<OsString> {
    vec!["--certificate-seconds".into(), CERTIFICATE_LIFETIME.as_secs().to_string().into()]
}

fn wall_now_ms() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis()).unwrap()
}

/// Loads an agent's credentials from its state folder.
fn stored_credentials(state: &Path) -> Credentials {
    Credentials::load(&state.join("member.key"), &state.join("member.pem")).unwrap()
}

fn cert(stage: &Stage, member: &str) -> Value {
    let certs = stage.list(&["get", "certs"]);
    certs
        .iter()
        .find(|cert| cert["member"] == member)
        .cloned()
        .unwrap_or_else(|| panic!("{member}: {certs:#?}"))
}

fn node(stage: &Stage, member: &str) -> Value {
    let (cluster, name) = member.split_once('/').unwrap();
    let nodes = stage.list(&["get", "nodes"]);
    let found = nodes.iter().find(|node| node["cluster"] == cluster && node["name"] == name);
    found.cloned().unwrap_or_else(|| panic!("{member}: {nodes:#?}"))
}

fn has_condition(node: &Value, condition: &str) -> bool {
    let conditions = node["conditions"].as_array().unwrap();
    conditions.iter().any(|c| c["type"] == condition && c["status"] == "True")
}

fn disconnects(stage: &Stage, member: &str) -> usize {
    stage.log(member).lines().filter(|line| line.contains("disconnected")).count()
}

/// The certificates of a cut-off cluster never expire, because its lead is an issuer: the hub lets it sign
/// certificates for its cluster. The cluster keeps its lead, places replicas, and readmits an agent whose
/// certificate had expired.
fn cut_off_cluster_renews_its_own_certificates_and_keeps_working() {
    // One cluster of three nodes.
    let mut stage = Stage::with_hub(1, 3, RuntimeKind::Simulated, Vec::new(), short_lived(), |_| {});
    stage.apply(&workspace("deploy/examples/media-streaming.yaml"));
    let members = ["edge-1/node-1", "edge-1/node-2", "edge-1/node-3"];
    let lead = until("the leader to be made an issuer", || {
        let cert = cert(&stage, members[0]);
        if cert["issuesUntil"].is_u64() { Ok(cert) } else { Err(format!("{cert:#}")) }
    });
    assert_eq!(lead["issuer"], "authority");
    stage.event(members[0], "IssuerGranted", "while no hub can be reached", 1);
    let issuer = stage.agent(members[0]).state.join("issuer.pem");
    let mode = std::os::unix::fs::MetadataExt::mode(&std::fs::metadata(&issuer).unwrap());
    assert_eq!(mode & 0o777, 0o600);

    // Every member renews while workloads run, without any effect on connections or replicas.
    let tokens = stage.tokens();
    let before: Vec<usize> = members.iter().map(|member| disconnects(&stage, member)).collect();
    until("all agents to have renewed at the hub", || {
        let certs = stage.list(&["get", "certs", "--cluster", "edge-1"]);
        let renewed = certs.iter().filter(|cert| cert["renewals"].as_u64() >= Some(2)).count();
        if renewed == 3 { Ok(()) } else { Err(format!("{certs:#?}")) }
    });
    stage.assert_undisturbed(&tokens, "renewals");
    let after: Vec<usize> = members.iter().map(|member| disconnects(&stage, member)).collect();
    assert_eq!(after, before, "a connection ended");

    // The agent with this index stays down until its certificate has expired.
    let away = 2;
    let expires = stored_credentials(&stage.fleet.agents()[away].state).validity().not_after;
    stage.fleet.kill(Some(away));
    // Cut the hub off from all members, including restarted ones, until the partition is healed below.
    stage.run(&["fault", "partition", "hub", "--for", "15m"]).ok();
    let cut_at = WallTime(wall_now_ms());
    until("two certificate lifetimes to pass", || {
        let issued_at: Vec<u64> = [0, 1]
            .map(|agent| stored_credentials(&stage.fleet.agents()[agent].state).validity().not_before.0)
            .to_vec();
        let threshold = cut_at.0 + 2 * u64::try_from(CERTIFICATE_LIFETIME.as_millis()).unwrap();
        if issued_at.iter().all(|issued_at| *issued_at > threshold) {
            Ok(())
        } else {
            Err(format!("{issued_at:?} of {threshold}"))
        }
    });
    for agent in [0, 1] {
        let chain = stored_credentials(&stage.fleet.agents()[agent].state).summary().unwrap();
        let lead = stored_credentials(&stage.fleet.agents()[0].state).identity().id;
        assert_eq!(chain.issuer.expect("signed by the cluster's issuer").holder, lead);
    }
    assert!(expires.0 < wall_now_ms(), "the absent agent's certificate has expired");
    assert_eq!(stored_credentials(&stage.fleet.agents()[away].state).validity().not_after, expires);
    stage.fleet.start_agent(away).unwrap();
    // Ready means that the lead has granted it a lease.
    if let Err(error) = stage.fleet.wait_agent(away) {
        panic!("{error}\n{}", stage.log(members[away]));
    }
    let renewed = stored_credentials(&stage.fleet.agents()[away].state);
    assert!(renewed.validity().not_after > expires);
    assert!(renewed.summary().unwrap().issuer.is_some(), "signed by the cluster's issuer");
    // An agent accepts a new application and places it inside the cluster.
    let inside = stage.folder().join("inside.yaml");
    std::fs::write(&inside, codeco_tests::app("inside", 1, 2)).unwrap();
    stage.run_at(0, &["apply", "-f", inside.to_str().unwrap()]).ok();
    until("the application inside to be ready", || {
        let result = stage.run_at(0, &["get", "apps", "-o", "json"]);
        let list: Value = serde_json::from_str(&result.stdout).unwrap_or_default();
        let apps = list["items"].as_array().cloned().unwrap_or_default();
        let inside_app = apps.iter().find(|app| app["name"] == "inside");
        let ready = inside_app.is_some_and(|app| app["replicasReady"] == app["replicasWanted"]);
        if ready { Ok(()) } else { Err(format!("{}{}", result.stdout, result.stderr)) }
    });

    stage.run(&["fault", "heal", "hub"]).ok();
    stage.nodes_ready();
    // The lead has moved the replicas of the node that was away.
    let tokens_now = stage.replicas_ready();
    for (name, token) in &tokens {
        let moved = token.starts_with("edge-1/node-3 ");
        assert!(moved || tokens_now.get(name) == Some(token), "{name}: {token} became {tokens_now:?}");
    }
    until("all agents to renew at the hub again", || {
        let certs = stage.list(&["get", "certs", "--cluster", "edge-1"]);
        let inside_app = certs.iter().filter(|cert| cert["issuer"] == "authority").count();
        if inside_app == 3 { Ok(()) } else { Err(format!("{certs:#?}")) }
    });
}

/// A cluster is off for longer than its certificates live, and has no hub. It restarts from its disks.
fn cluster_with_expired_certificates_restarts_without_a_hub() {
    let mut stage = Stage::with_hub(1, 2, RuntimeKind::Simulated, Vec::new(), short_lived(), |_| {});
    stage.event("edge-1/node-1", "IssuerGranted", "while no hub can be reached", 1);
    // Both agents, and the hub (`None`).
    for member in [Some(0), Some(1), None] {
        stage.fleet.kill(member);
    }
    let states: Vec<_> = stage.fleet.agents().iter().map(|agent| agent.state.clone()).collect();
    let last_expiry =
        states.iter().map(|state| stored_credentials(state).validity().not_after.0).max().unwrap();
    until("the certificates to expire", || {
        let now = wall_now_ms();
        if now > last_expiry + 1_000 { Ok(()) } else { Err(format!("{} ms left", last_expiry + 1_000 - now)) }
    });
    for agent in [1, 0] {
        stage.fleet.start_agent(agent).unwrap();
    }
    for agent in [0, 1] {
        stage.fleet.wait_agent(agent).unwrap();
        assert!(
            stored_credentials(&states[agent]).validity().not_after.0 > last_expiry,
            "node {agent} has a fresh certificate"
        );
    }
}

fn node_with_an_expired_certificate_is_flagged_and_renews_on_return() {
    let mut stage = Stage::with_hub(1, 2, RuntimeKind::Simulated, Vec::new(), short_lived(), |_| {});
    stage.fleet.kill(Some(1));
    until("the certificate of node-2 to expire", || {
        let node = node(&stage, "edge-1/node-2");
        if has_condition(&node, "CertificateExpired") { Ok(()) } else { Err(format!("{node:#}")) }
    });
    let table = stage.run(&["get", "nodes"]).ok();
    assert!(table.contains("CertificateExpired"), "{table}");
    assert_eq!(cert(&stage, "edge-1/node-2")["state"], "Expired");
    stage.fleet.start_agent(1).unwrap();
    stage.fleet.wait_agent(1).unwrap();
    until("node-2 to be ready with a fresh certificate", || {
        let node = node(&stage, "edge-1/node-2");
        let is_renewed = node["status"] == "Ready" && !has_condition(&node, "CertificateExpired");
        if is_renewed { Ok(()) } else { Err(format!("{node:#}")) }
    });
    stage.event("edge-1/node-2", "CertificateRenewed", "a fresh certificate", 1);
}

/// The hub's clock is right, but every node's clock starts in 1970.
fn nodes_with_clocks_in_1970_work_and_are_flagged() {
    let offset_seconds = (wall_now_ms() / 1_000).to_string();
    let agent_args: Vec<OsString> = vec![format!("--wall-clock-off-by=-{offset_seconds}").into()];
    let mut stage = Stage::with_hub(1, 2, RuntimeKind::Process, agent_args, short_lived(), |_| {});
    apply_both_kinds(&stage, "alpha");
    let state = stage.folder().join("fleet");
    let watch = Watch::start(&state);
    let tokens = stage.tokens();
    for member in ["edge-1/node-1", "edge-1/node-2"] {
        stage.event(member, "ClockUnknown", "set the clock", 1);
        assert!(has_condition(&node(&stage, member), "ClockUnknown"));
    }
    let table = stage.run(&["get", "nodes"]).ok();
    assert!(table.contains("Ready,ClockUnknown"), "{table}");
    until("all agents to have renewed", || {
        let certs = stage.list(&["get", "certs", "--cluster", "edge-1"]);
        let renewed = certs.iter().filter(|cert| cert["renewals"].as_u64() >= Some(2)).count();
        if renewed == 2 { Ok(()) } else { Err(format!("{certs:#?}")) }
    });
    stage.assert_undisturbed(&tokens, "renewals by an unknown clock");
    // A restarted agent counts as the later life, although its clock starts in 1970 again.
    stage.fleet.kill(Some(1));
    stage.fleet.start_agent(1).unwrap();
    stage.fleet.wait_agent(1).unwrap();
    stage.nodes_ready();
    stage.replicas_ready();
    // The accounts balance if the journals and the running processes correspond one to one.
    until("the accounts to balance", || {
        let (journals, violations) = audit(&state).unwrap();
        TestError::from_violations(violations).unwrap();
        let violations = mismatches(&journals, &workloads(|guard_id| journals.node_of(guard_id).is_some()));
        if violations.is_empty() { Ok(()) } else { Err(violations.join("; ")) }
    });
    let watched = watch.end();
    never("two copies of what may run once", &watched.doubles);
    assert!(watched.seen > 0, "{watched:?}");
}

/// Two replicas that need a lease, and two that do not.
fn apply_both_kinds(stage: &Stage, name: &str) {
    let file = stage.folder().join(format!("{name}.yaml"));
    std::fs::write(&file, app(name, 2, 2)).unwrap();
    stage.apply(&file);
}

fn revoked_node_is_refused_by_all_members_even_after_restarts() {
    let mut stage = Stage::new(1, 3, RuntimeKind::Simulated);
    let operator_token = stage.run(&["token", "create", "--api", "operator", "--name", "op"]).ok();
    stage.run_with(&["context", "add", "op"], &operator_token).ok();
    let printed = stage.run(&["cert", "revoke", "edge-1/node-3"]).failed_with_exit_code(4);
    assert!(printed.contains("admin"), "{printed}");
    stage.run(&["context", "use", "admin"]).ok();
    let printed = stage.run(&["cert", "revoke", "edge-1/node-9"]).failed_with_exit_code(3);
    assert!(printed.contains("edge-1/node-9") && printed.contains("get certs"), "{printed}");
    // Voters are added one at a time, and of two neither can do without the other.
    until("all three nodes to vote", || {
        let clusters = stage.list(&["get", "clusters"]);
        let electorate = &clusters.first().ok_or("no cluster is listed")?["electorate"];
        let voters = electorate["voters"].as_array().map_or(0, Vec::len);
        if voters == 3 { Ok(()) } else { Err(format!("{electorate:#}")) }
    });

    let output = stage.run(&["cert", "revoke", "edge-1/node-3"]).ok();
    assert!(output.contains("edge-1/node-3") && output.contains("revoked"), "{output}");
    stage.event("hub", "Revoked", "edge-1/node-3", 1);
    for member in ["hub", "edge-1/node-1", "edge-1/node-2"] {
        stage.event(member, "ConnectionRefused", "revoked", 1);
    }
    until("all other members to use the new trust list", || {
        let certs = stage.list(&["get", "certs"]);
        let others = certs.iter().filter(|cert| cert["member"] != "edge-1/node-3");
        // `trust` is the version of the trust list that a member has.
        let behind: Vec<_> = others.filter(|cert| cert["trust"] != 1).collect();
        if behind.is_empty() { Ok(()) } else { Err(format!("{behind:#?}")) }
    });
    assert_eq!(cert(&stage, "edge-1/node-3")["state"], "Revoked");
    until("node-3 to be unknown", || {
        let node = node(&stage, "edge-1/node-3");
        let gone = node["ready"] == false && has_condition(&node, "CertificateRevoked");
        if gone { Ok(()) } else { Err(format!("{node:#}")) }
    });
    let again = stage.run(&["cert", "revoke", "edge-1/node-3"]).ok();
    assert!(again.contains("was revoked before"), "{again}");

    // Every member has persisted the trust list: after all restart, the revoked node is still refused.
    stage.fleet.kill(None);
    for agent in 0..3 {
        stage.fleet.kill(Some(agent));
    }
    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    for agent in 0..3 {
        stage.fleet.start_agent(agent).unwrap();
    }
    for agent in 0..2 {
        stage.fleet.wait_agent(agent).unwrap();
    }
    for member in ["hub", "edge-1/node-1"] {
        until(&format!("{member} to refuse it"), || {
            let refused = "codeco_transport_refusals_total{reason=\"revoked\"}";
            match stage.metric(member, refused) {
                counted if counted >= 1.0 => Ok(()),
                counted => Err(counted.to_string()),
            }
        });
    }
    until("only node-1 and node-2 to be ready", || {
        let nodes = stage.list(&["get", "nodes"]);
        let ready: Vec<_> =
            nodes.iter().filter(|node| node["ready"] == true).map(|node| &node["name"]).collect();
        if ready == ["node-1", "node-2"] { Ok(()) } else { Err(format!("{nodes:#?}")) }
    });
}

/// Asks the API at `server` with curl, which takes it for `name` and trusts `authority`. The token is the password
/// of Basic. Returns curl's exit code, and the answer with its head.
fn curl(stage: &Stage, authority: &str, name: &str, server: &str, more: &[&str]) -> (i32, String) {
    let file = stage.folder().join("trusted.pem");
    std::fs::write(&file, authority).unwrap();
    let user = format!("any:{}", stage.fleet.access().unwrap().token);
    let route = format!("::{}", server.trim_start_matches("https://"));
    let mut curl = std::process::Command::new("curl");
    curl.args(["-si", "--noproxy", "*", "--max-time", "120", "--user", &user, "--connect-to", &route]);
    curl.args(more).arg("--cacert").arg(file).arg(format!("https://{name}/api/v1/alto/directory"));
    let output = curl.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

/// The authorities with which ordinary clients verify the APIs of the hub and of the first node.
struct ApiAuthorities {
    hub: String,
    node: String,
}

impl ApiAuthorities {
    /// curl's exit code for a certificate that it cannot verify.
    const UNVERIFIED: i32 = 60;

    fn print(stage: &Stage) -> Self {
        let server = format!("https://{}", stage.fleet.agents()[0].api());
        let of_node = |node: &str| stage.run(&["ca", "api", "--node", node, "--server", &server]);
        let node = until("the node to print its authority", || match of_node("edge-1/node-1") {
            printed if printed.code == 0 => Ok(printed.stdout),
            failed => Err(failed.stderr),
        });
        assert!(of_node("edge-1/node-2").failed_with_exit_code(5).contains("was expected"));
        Self { hub: stage.run(&["ca", "api"]).ok(), node }
    }

    fn assert_verified_by_curl(&self, stage: &Stage) {
        let hub = stage.fleet.access().unwrap().server;
        let [node, other] = [0, 1].map(|agent| stage.fleet.agents()[agent].api().to_string());
        let both = format!("{}{}", self.hub, self.node);
        for (name, server) in [("hub.example.org", &hub), ("127.0.0.1", &hub), ("node.example.org", &node)] {
            let (code, answer) = curl(stage, &both, name, server, &[]);
            assert!(code == 0 && answer.contains("network-map"), "{name}: {code} {answer}");
        }
        // The other node has given itself the hub's name.
        for server in [&node, &other] {
            assert_eq!(curl(stage, &both, "hub.example.org", server, &[]).0, Self::UNVERIFIED);
        }
        assert_eq!(curl(stage, &both, "node.example.org", &other, &[]).0, Self::UNVERIFIED);
        let fleet = stage.fleet.access().unwrap().ca;
        assert_eq!(curl(stage, &fleet, "hub.example.org", &hub, &[]).0, Self::UNVERIFIED);
        let (_, refusal) = curl(stage, &both, "hub.example.org", &hub, &["-H", "sec-fetch-site: cross-site"]);
        assert!(refusal.starts_with("HTTP/1.1 401") && !refusal.contains("Basic"), "{refusal}");
    }
}

fn ca_rotation_loses_no_connection_or_replica() {
    let agent_args = vec!["--api-name=node.example.org".into()];
    let hub_args = vec!["--api-name=hub.example.org,127.0.0.1".into()];
    let mut stage = Stage::with_hub(2, 2, RuntimeKind::Simulated, agent_args, hub_args, |fleet| {
        fleet.add_agent_args(1, ["--api-name=hub.example.org"]);
    });
    let api_authorities = ApiAuthorities::print(&stage);
    api_authorities.assert_verified_by_curl(&stage);
    stage.apply(&workspace("deploy/examples/media-streaming.yaml"));
    let tokens = stage.tokens();
    let members = ["hub", "edge-1/node-1", "edge-1/node-2", "edge-2/node-1", "edge-2/node-2"];
    let before: Vec<usize> = members.iter().map(|member| disconnects(&stage, member)).collect();
    let ca = |stage: &Stage, arguments: &[&str]| -> Value {
        let mut all = arguments.to_vec();
        all.extend(["-o", "json"]);
        serde_json::from_str(&stage.run(&all).ok()).unwrap()
    };
    // Here `handover` is the state of the change from one CA to the next.
    let old = ca(&stage, &["ca", "status"]);
    assert_eq!((old["handover"].as_str(), old["trusted"].as_array().unwrap().len()), (Some("none"), 1));
    let begun = ca(&stage, &["ca", "rotate"]);
    assert_eq!(begun["trusted"].as_array().unwrap().len(), 2, "{begun:#}");
    let new = until("the hand-over to be over", || {
        let now = ca(&stage, &["ca", "status"]);
        if now["handover"] == "none" { Ok(now) } else { Err(format!("{now:#}")) }
    });
    assert_ne!(new["authority"], old["authority"]);
    assert_eq!(new["trusted"], serde_json::json!([new["authority"]]));
    for cert in stage.list(&["get", "certs"]) {
        assert_eq!(cert["authority"], new["authority"], "{cert:#}");
    }
    stage.event("hub", "AuthorityHandover", "the old one is trusted no more", 1);
    stage.assert_undisturbed(&tokens, "the hand-over");
    let after: Vec<usize> = members.iter().map(|member| disconnects(&stage, member)).collect();
    assert_eq!(after, before, "a connection ended");
    let folder = stage.fleet.hub_state().join("ca");
    for gone in ["former.pem", "next.pem"] {
        assert!(!folder.join(gone).exists(), "{gone} is still there");
    }

    // Restarted and newly joined members know only the new CA.
    stage.fleet.kill(None);
    stage.fleet.kill(Some(3));
    std::fs::remove_dir_all(&stage.fleet.agents()[3].state).unwrap();
    stage.fleet.start_hub().unwrap();
    stage.fleet.wait_hub().unwrap();
    stage.fleet.start_agent(3).unwrap();
    stage.fleet.wait_agent(3).unwrap();
    stage.replicas_ready();
    api_authorities.assert_verified_by_curl(&stage);
}

/// A machine's disk is cloned and both machines run. The later process wins, and the conflict is visible.
fn node_with_a_cloned_disk_is_superseded_by_the_later_process() {
    // The later process is ready once the lease of the first has ended.
    let lease = ["--lease-ms", "5000"].map(OsString::from).to_vec();
    let stage = Stage::with(1, 2, RuntimeKind::Simulated, lease, |_| {});
    apply_both_kinds(&stage, "alpha");
    let original = &stage.fleet.agents()[1];
    let clone = stage.folder().join("copy");
    copy_folder(&original.state, &clone);
    let (udp, http) = (free_address().unwrap(), free_address().unwrap());
    let pairs = [
        ("--state", clone.display().to_string()),
        ("--name", "node-2".to_owned()),
        ("--api", "none".to_owned()),
        ("--listen", udp.to_string()),
        ("--http", http.to_string()),
        ("--hub", stage.udp("hub").to_string()),
        ("--runtime", "simulated".to_owned()),
        ("--lease-ms", "5000".to_owned()),
        ("--cpu", "4".to_owned()),
        ("--memory", "4Gi".to_owned()),
    ];
    let log = std::fs::File::create(stage.folder().join("copy.log")).unwrap();
    let mut process = std::process::Command::new(codeco_tests::program())
        .arg("agent")
        .args(pairs.iter().flat_map(|(flag, value)| [(*flag).to_owned(), value.clone()]))
        .env("CODECO_EXIT_WITH_STDIN", "true")
        .env_remove("CODECO_JOIN")
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::null())
        .stderr(log)
        .spawn()
        .unwrap();
    let id = stored_credentials(&original.state).identity().to_string();
    for member in ["hub", "edge-1/node-1"] {
        let event = stage.event(member, "ConnectionRefused", "superseded: ", 2);
        let message = event["message"].as_str().unwrap();
        assert!(message.contains(&id) && message.contains("copy of the other's disk"), "{message}");
    }
    until("the later process to be the node", || {
        let node = node(&stage, "edge-1/node-2");
        let is_the_clone = node["address"] == udp.to_string() && node["status"] == "Ready";
        if is_the_clone { Ok(()) } else { Err(format!("{node:#}")) }
    });
    assert_eq!(stage.list(&["get", "nodes"]).len(), 2);
    // Cordon the other node, which could otherwise take all replicas.
    stage.run(&["cordon", "edge-1/node-1"]).ok();
    apply_both_kinds(&stage, "beta");
    // Both journals have grown since the clone was made. No promise may be in both, and none may be made
    // twice.
    let (journals, violations) = audit(&stage.folder().join("fleet")).unwrap();
    TestError::from_violations(violations).unwrap();
    let (_, original_ledger) = journals.ledgers.iter().find(|(node, _)| node.ends_with("node-2")).unwrap();
    let mut cloned_ledger = LedgerJournal::read(&clone, "edge-1".to_owned()).unwrap();
    // Keep only the records that the clone has written since it was made.
    let shared =
        original_ledger.records.iter().zip(&cloned_ledger.records).take_while(|(a, b)| a == b).count();
    cloned_ledger.records.drain(..shared);
    assert!(
        !cloned_ledger.committed().is_empty(),
        "the later process has been given work in the node's place"
    );
    let mut both = journals.clone();
    both.ledgers.insert("copy".to_owned(), cloned_ledger);
    TestError::from_violations(duplicate_promises(&both)).unwrap();
    // Closing its standard input makes the agent exit.
    drop(process.stdin.take());
    process.wait().unwrap();
}

/// Copies a folder, except for locks and sockets.
fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let (kind, target) = (entry.file_type().unwrap(), to.join(entry.file_name()));
        if kind.is_dir() {
            copy_folder(&entry.path(), &target);
        } else if kind.is_file() && entry.file_name() != "lock" {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}
