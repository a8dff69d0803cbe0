//! ConfigMaps and Secrets that travel with an application, on plain Linux.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use codeco_protocol::api::ClusterView;
use codeco_tests::{Fleet, FleetShape, Lease, Story, story};
use serde_json::{Value, json};

use crate::stage::{codeco, scripts};

pub(crate) const STORIES: &[Story] = &[
    story!(contents_reach_only_their_cluster_outlast_hub_and_lead_and_follow_revisions, members: 7),
    story!(contents_outlast_scaling_and_export_and_serve_only_their_application, members: 2),
    story!(changed_object_restarts_only_its_users_and_names_the_applications_that_it_misses, members: 2),
];

/// The values of the Secret. Each has a multiple of three bytes, so that its Base64 needs no padding.
const FIRST: &str = "first-7c1d9e4b0a62";
const SECOND: &str = "later-f35a80d2c947";

struct Shop {
    fleet: Fleet,
    /// Each copy writes what it was given to a file here, outside all state folders.
    seen: tempfile::TempDir,
}

impl Shop {
    /// Writes a file with the application `name`, its ConfigMap and its Secret.
    fn file(&self, name: &str, password: &str, placement: &Value) -> String {
        let seen = self.seen.path().display();
        let script =
            format!("echo \"$GREETING $PASSWORD\" > {seen}/$CODECO_APP-$CODECO_NODE; exec sleep 1000");
        let mut app = scripts(name, &[("web", &script, json!({}))], placement);
        let pod = &mut app["spec"]["codecoapp-msspec"][0]["podspec"];
        pod["terminationGracePeriodSeconds"] = 0.into();
        pod["containers"][0]["envFrom"] = json!([{"configMapRef": {"name": "texts"}}]);
        pod["containers"][0]["env"] =
            json!([{"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}}]);
        let texts = json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "texts"}, "data": {"GREETING": "hello"},
            "binaryData": {"logo": "/4A="},
        });
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": password},
        });
        let path = self.seen.path().join(format!("{name}.yaml"));
        fs::write(&path, format!("{texts}\n---\n{secret}\n---\n{app}\n")).unwrap();
        path.display().to_string()
    }

    fn codeco(&self, arguments: &[&str]) -> String {
        self.fleet.codeco(arguments).unwrap()
    }

    #[track_caller]
    fn until<T>(&self, what: &str, mut poll: impl FnMut() -> Result<T, String>) -> T {
        self.fleet.until(what, |_| poll()).unwrap()
    }

    fn await_output(&self, arguments: &[&str], text: &str) {
        self.until(text, || {
            let output = self.fleet.codeco(arguments).map_err(|error| error.to_string())?;
            if output.contains(text) { Ok(()) } else { Err(output) }
        });
    }

    /// Waits until the ready copies of `shop` have these passwords in their environment, in the order of their clusters.
    fn await_passwords(&self, expected: &[&str]) {
        self.until(&format!("copies with {expected:?}"), || {
            let mut copies = self.fleet.replicas().map_err(|error| error.to_string())?;
            copies.retain(|copy| copy.ready && copy.app.as_str() == "shop");
            copies.sort_by_key(|copy| copy.cluster.clone());
            let read = |pid: u32| fs::read(format!("/proc/{pid}/environ")).ok();
            let environments = copies.iter().map(|copy| copy.pid.and_then(read).unwrap_or_default());
            let passwords: Vec<&str> = environments
                .map(|found| [FIRST, SECOND].into_iter().find(|value| has(&found, value)).unwrap_or("none"))
                .collect();
            if passwords == expected { Ok(()) } else { Err(format!("{passwords:?}")) }
        });
    }

    /// Returns the state folders of a cluster's agents.
    fn states(&self, cluster: &str) -> Vec<PathBuf> {
        let agents = self.fleet.local.agents().iter();
        agents.filter(|agent| agent.cluster == cluster).map(|agent| agent.state.clone()).collect()
    }

    fn await_parcels(&self, states: &[PathBuf], count: usize) {
        self.until(&format!("{count} parcels in each of {states:?}"), || {
            let counts: Vec<usize> = states.iter().map(|state| parcels(state).len()).collect();
            if counts.iter().all(|found| *found == count) { Ok(()) } else { Err(format!("{counts:?}")) }
        });
    }

    /// Returns all that a viewer is told about `shop`, and the audit trail, a plan and the history.
    fn answers(&self, file: &str) -> String {
        let access = self.fleet.local.access().unwrap();
        let token = self.codeco(&["token", "create", "--api", "viewer", "--name", "watcher"]);
        let context =
            json!({"name": "viewer", "server": access.server, "ca": access.ca, "token": token.trim()});
        let contexts = self.seen.path().join("viewer.yaml");
        let text = json!({"current": "viewer", "contexts": [context]}).to_string();
        codeco_transport::identity::write_private(&contexts, text.as_bytes()).unwrap();
        let mut answers = self.codeco(&["audit"]) + &self.codeco(&["plan", "-f", file, "-o", "json"]);
        answers += &self.codeco(&["history", "app/shop"]);
        for command in [
            &["get", "app/shop", "-o", "yaml"][..],
            &["get", "replicas", "-o", "json"],
            &["get", "events", "-A"],
            &["describe", "app/shop"],
            &["explain", "app/shop", "-o", "wide"],
        ] {
            answers += &codeco(&contexts, command, "").ok();
        }
        answers
    }
}

fn has(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

fn assert_no_secret(bytes: &[u8], place: &str) {
    for value in [FIRST, SECOND] {
        assert!(!has(bytes, value) && !has(bytes, &STANDARD.encode(value)), "{place} has the Secret");
    }
}

/// Searches all files below `folder`, and returns their number.
fn search(folder: &Path) -> usize {
    let mut count = 0;
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            count += search(&path);
        } else if path.is_file() {
            // A temporary file may be gone by now.
            assert_no_secret(&fs::read(&path).unwrap_or_default(), &path.display().to_string());
            count += 1;
        }
    }
    count
}

fn parcels(state: &Path) -> BTreeSet<PathBuf> {
    let files = fs::read_dir(state.join("parcels")).into_iter().flatten().flatten();
    files
        .filter(|file| !file.file_name().to_string_lossy().starts_with('.'))
        .map(|file| file.path())
        .collect()
}

fn contents_reach_only_their_cluster_outlast_hub_and_lead_and_follow_revisions() {
    let shape = FleetShape { clusters: 2, nodes: 3, lease: Lease::Short };
    let mut shop = Shop { fleet: Fleet::start(shape).unwrap(), seen: codeco_tests::folder("seen-").unwrap() };
    let hub = [shop.fleet.local.hub_state()];
    let (here, there) = (shop.states("edge-1"), shop.states("edge-2"));

    println!("the copy starts on the leader of edge-1, and only that cluster gets the contents");
    let clusters: Vec<ClusterView> = shop.fleet.get("clusters").unwrap();
    let lead = clusters.iter().find(|it| it.name.as_str() == "edge-1").unwrap().lead.clone().unwrap();
    let agents = shop.fleet.local.agents();
    let lead_index = agents.iter().position(|it| it.cluster == "edge-1" && it.name == lead.as_str()).unwrap();
    let others = agents.iter().filter(|it| it.cluster == "edge-1" && it.name != lead.as_str());
    let others: Vec<String> = others.map(|agent| agent.name.clone()).collect();
    let mut placement = json!({"each": "cluster", "clusterSelector": {"site": "edge-1"}});
    for node in &others {
        shop.codeco(&["cordon", &format!("edge-1/{node}")]);
    }
    shop.codeco(&["apply", "-f", &shop.file("shop", FIRST, &placement), "--wait", "--timeout", "150s"]);
    let seen = shop.seen.path().to_owned();
    let has_seen = |app: &str, node: &str| {
        fs::read_to_string(seen.join(format!("{app}-{node}")))
            .is_ok_and(|text| text == format!("hello {FIRST}\n"))
    };
    assert!(has_seen("shop", lead.as_str()));
    for node in &others {
        shop.codeco(&["uncordon", &format!("edge-1/{node}")]);
    }
    shop.await_parcels(&here, 2);

    println!("without hub and lead, it heals on another node");
    shop.fleet.local.kill_hub();
    shop.fleet.local.kill_agent(lead_index);
    shop.until("a copy on another node", || {
        if others.iter().any(|node| has_seen("shop", node)) {
            Ok(())
        } else {
            Err("none has started".to_owned())
        }
    });

    println!("a hub that has lost its parcels gets them back from the cluster");
    fs::remove_dir_all(hub[0].join("parcels")).unwrap();
    shop.fleet.local.start_hub().unwrap();
    shop.fleet.local.start_agent(lead_index).unwrap();
    shop.fleet.local.wait_hub().unwrap();
    shop.await_parcels(&hub, 2);
    assert!(there.iter().all(|state| !state.join("parcels").exists()), "edge-2 has no part in it");

    println!("a changed Secret goes in waves, and a rollback brings the old one");
    placement = json!({"each": "cluster", "rollout": {"waves": [1, "100%"], "soak": "1h"}});
    let everywhere = json!({"each": "cluster"});
    shop.codeco(&["apply", "-f", &shop.file("shop", FIRST, &everywhere), "--wait", "--timeout", "150s"]);
    shop.await_passwords(&[FIRST, FIRST]);
    let changed = shop.file("shop", SECOND, &placement);
    shop.codeco(&["apply", "-f", &changed]);
    shop.await_output(&["rollout", "status", "app/shop"], "generation 3 is in 1 of 2 clusters");
    shop.await_passwords(&[SECOND, FIRST]);
    assert_no_secret(shop.answers(&changed).as_bytes(), "an answer");
    assert!(search(shop.fleet.state()) > 50, "the search covers all state folders and logs");
    shop.codeco(&["rollback", "app/shop"]);
    shop.await_passwords(&[FIRST, FIRST]);
    assert_eq!(parcels(&hub[0]).len(), 3, "the history keeps both Secrets");

    println!("a copy says that it waits for a content, and starts when that arrives");
    let of_shop = parcels(&hub[0]);
    shop.codeco(&["delete", "app/shop"]);
    shop.codeco(&["drain", "cluster/edge-2", "--timeout", "150s"]);
    shop.codeco(&["apply", "-f", &shop.file("late", FIRST, &json!({"clusterSelector": {"site": "edge-2"}}))]);
    let of_late: Vec<PathBuf> = parcels(&hub[0]).difference(&of_shop).cloned().collect();
    let aside = |file: &Path| seen.join(file.file_name().unwrap());
    for file in &of_late {
        fs::rename(file, aside(file)).unwrap();
    }
    shop.codeco(&["uncordon", "cluster/edge-2"]);
    for command in ["describe", "explain"] {
        shop.await_output(&[command, "app/late"], "waits for ConfigMap/texts: ");
    }
    for file in &of_late {
        fs::rename(aside(file), file).unwrap();
    }
    shop.fleet.settle(&[("late".to_owned(), 1)]).unwrap();

    println!("the contents go with their application");
    shop.await_parcels(&here, 0);
    shop.await_parcels(&[&hub[..], &there[..]].concat(), of_late.len());
}

fn contents_outlast_scaling_and_export_and_serve_only_their_application() {
    let shape = FleetShape { clusters: 1, nodes: 1, lease: Lease::Short };
    let shop = Shop { fleet: Fleet::start(shape).unwrap(), seen: codeco_tests::folder("seen-").unwrap() };
    let hub = shop.fleet.local.hub_state();
    let run = |verb: &str, text: &str| {
        let path = shop.seen.path().join("text.yaml");
        fs::write(&path, text).unwrap();
        shop.fleet.codeco(&[verb, "-f", path.to_str().unwrap()]).unwrap_or_else(|error| error.to_string())
    };
    let expect = |verb: &str, text: &str, part: &str| {
        let output = run(verb, text);
        assert!(output.contains(part), "{part} in {output}");
        assert_no_secret(output.as_bytes(), "the output");
    };
    let whole = fs::read_to_string(shop.file("shop", FIRST, &json!({}))).unwrap();
    let (_, bare) = whole.rsplit_once("---\n").unwrap();

    println!("a rollback to a revision without contents ends their travel");
    expect("apply", bare, "created");
    expect("plan", &whole, "+ Secret/db: now propagated");
    assert!(parcels(&hub).is_empty(), "a plan stores nothing");
    expect("apply", &whole, "configured");
    shop.codeco(&["rollback", "app/shop"]);
    assert!(!shop.codeco(&["get", "app/shop", "-o", "manifest"]).contains("contents"));

    println!("the same contents change nothing, in whatever way they are named");
    expect("apply", &whole, "configured");
    shop.await_passwords(&[FIRST]);
    let exported = shop.codeco(&["get", "app/shop", "-o", "manifest"]);
    for text in [whole.as_str(), bare, exported.as_str()] {
        expect("apply", text, "unchanged");
    }
    expect("plan", &whole.replace(FIRST, SECOND), "~ Secret/db: content changed");
    shop.codeco(&["scale", "app/shop", "--replicas", "2"]);
    shop.await_passwords(&[FIRST, FIRST]);

    println!("refusals store nothing");
    expect("apply", &exported.replace("name: shop", "name: other"), "object-missing");
    let mut listing: Value = serde_json::from_str(bare).unwrap();
    listing["spec"]["objects"] = json!([{"apiVersion": "batch/v1", "kind": "Job", "name": "once"}]);
    expect("apply", &listing.to_string(), "spec.objects lists Job/once");
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "once"}});
    expect("apply", &format!("{listing}\n---\n{job}"), "have Job.batch in the objectKinds");
    assert_eq!(parcels(&hub).len(), 2);
}

fn changed_object_restarts_only_its_users_and_names_the_applications_that_it_misses() {
    let shape = FleetShape { clusters: 1, nodes: 1, lease: Lease::Long };
    let shop = Shop { fleet: Fleet::start(shape).unwrap(), seen: codeco_tests::folder("seen-").unwrap() };
    let run = |arguments: &[&str], documents: &[&Value]| {
        let text = documents.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n---\n");
        let file = shop.fleet.write_manifest("input", &text).unwrap();
        let command = shop.fleet.spawn_codeco(&[arguments, &["-f", &file]].concat());
        let output = command.unwrap().wait_with_output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{said}");
        assert_no_secret(said.as_bytes(), "the output");
        said
    };
    let secret = |name: &str, value: &str| json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"KEY": value}});
    let apply = ["apply", "--wait"];

    println!("a changed Ingress and a renewed certificate restart no server and rerun no job");
    let starts = shop.seen.path().join("starts");
    let job = format!("echo >> {}", starts.display());
    let server = format!("{job}; exec sleep 1000");
    let once = json!({"podspec": {"restartPolicy": "Never"}});
    let mut site = scripts("site", &[("db", &server, json!({})), ("seed", &job, once)], &json!({}));
    site["spec"]["objects"] = json!([
        {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": "web"},
        {"apiVersion": "v1", "kind": "Secret", "name": "tls"},
    ]);
    let mut fetched = BTreeSet::new();
    for (size, certificate, contents) in [("1m", FIRST, 2), ("8m", FIRST, 3), ("8m", SECOND, 4)] {
        let ingress = json!({
            "apiVersion": "networking.k8s.io/v1", "kind": "Ingress",
            "metadata": {"name": "web", "annotations": {"example.org/body-size": size}},
        });
        run(&apply, &[&site, &ingress, &secret("tls", certificate)]);
        shop.until("the node has the new content, and each service has started once", || {
            fetched.extend(parcels(&shop.states("edge-1")[0]));
            let found = (fetched.len(), fs::read(&starts).unwrap_or_default().len());
            if found == (contents, 2) { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }

    println!("a rotated Secret names the application that keeps the old content");
    let [web, billing] = ["web", "billing"].map(|name| {
        let mut app = scripts(name, &[(name, "exec sleep 1000", json!({}))], &json!({}));
        app["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["envFrom"] =
            json!([{"secretRef": {"name": "db"}}]);
        app
    });
    let (old, new) = (secret("db", FIRST), secret("db", SECOND));
    for (documents, is_missed) in [
        (&[&web, &billing, &old][..], false),
        (&[&web, &new], true),
        (&[&web, &new], true),
        (&[&billing, &new], false),
        (&[&web, &billing, &old], false),
    ] {
        for verb in ["plan", "apply"] {
            let said = run(&[verb], documents);
            assert_eq!(said.contains("also uses"), is_missed, "{said}");
            assert_eq!(said.contains("apply app/billing together with Secret/db"), is_missed, "{said}");
        }
    }
    assert_eq!(fs::read(&starts).unwrap().len(), 2);
}
