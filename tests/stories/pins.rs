//! Tags that are pinned to digests, and programs that nodes fetch by URL.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use codeco_protocol::objects::Digest;
use codeco_tests::{Daemon, Fleet, FleetShape, Lease, REGISTRY, ROOT, Story, story, until};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::stage::{codeco, scripts};

pub(crate) const STORIES: &[Story] = &[
    story!(long_tag_is_resolved_once_and_its_digest_comes_back_with_a_rollback, members: 2).needs(&REGISTRY),
    story!(long_program_is_fetched_by_checksum_and_a_rollback_needs_no_server, members: 2).needs(&ROOT),
];

const SHAPE: FleetShape = FleetShape { clusters: 1, nodes: 1, lease: Lease::Short };
/// The account `team` with the password `open-sesame`, in bcrypt.
const ACCOUNT: &str = "team:$2b$04$abcdefghijklmnopqrstuuXcjcm5avyCiJoD2uS24xa2lb6fjMB3G";
const MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";
const INDEX: &str = "application/vnd.docker.distribution.manifest.list.v2+json";

/// Debian's registry, with a login.
struct Registry {
    url: String,
    _daemon: Daemon,
}

impl Registry {
    fn start(folder: &Path) -> Self {
        fs::write(folder.join("accounts"), ACCOUNT).unwrap();
        let config = json!({
            "version": "0.1",
            "storage": {"inmemory": {}},
            "http": {"addr": "127.0.0.1:0"},
            "auth": {"htpasswd": {"realm": "test", "path": folder.join("accounts")}},
        });
        let file = folder.join("registry.yaml");
        let log = folder.join("registry.log");
        fs::write(&file, config.to_string()).unwrap();
        let daemon = Daemon::start("docker-registry", &format!("serve {}", file.display()), &log);
        let address = until("the registry listens", || {
            let log = fs::read_to_string(&log).unwrap();
            let address = log.split_once("listening on ").and_then(|(_, rest)| rest.split_once('"'));
            address.map(|(address, _)| address.to_owned()).ok_or_else(|| log.clone())
        });
        Self { url: format!("http://{}", address.unwrap()), _daemon: daemon }
    }

    /// Sends `body`, and returns the header `Location`.
    fn send(method: &str, url: &str, media_type: &str, body: &str) -> String {
        let mut curl = Command::new("curl");
        curl.args([
            "-fsS",
            "--noproxy",
            "*",
            "-u",
            "team:open-sesame",
            "-w",
            "%header{location}",
            "-X",
            method,
        ]);
        let output =
            curl.args(["-H", &format!("content-type: {media_type}"), "-d", body, url]).output().unwrap();
        assert!(output.status.success(), "{url}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Pushes an index with one image as `web:TAG`, and returns the digest of the index.
    fn push(&self, tag: &str, content: &str) -> String {
        let digest = |body: &str| format!("sha256:{}", Digest::of(body.as_bytes()));
        let pointer = |media_type: &str, body: &str| json!({"mediaType": media_type, "size": body.len(), "digest": digest(body)});
        let base = format!("{}/v2/library/web", self.url);
        let bytes = "application/octet-stream";
        let config = json!({"author": content}).to_string();
        let upload = Self::send("POST", &format!("{base}/blobs/uploads/"), bytes, "");
        Self::send("PUT", &format!("{upload}&digest={}", digest(&config)), bytes, &config);
        let config = pointer("application/vnd.docker.container.image.v1+json", &config);
        let manifest =
            json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": []}).to_string();
        Self::send("PUT", &format!("{base}/manifests/{}", digest(&manifest)), MANIFEST, &manifest);
        let mut entry = pointer(MANIFEST, &manifest);
        entry["platform"] = json!({"os": "linux", "architecture": "amd64"});
        let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [entry]}).to_string();
        Self::send("PUT", &format!("{base}/manifests/{tag}"), INDEX, &index);
        digest(&index)
    }
}

/// Runs a command that must succeed, and returns its output with its warnings.
#[track_caller]
fn run(fleet: &Fleet, arguments: &[&str]) -> String {
    let output = codeco(fleet.contexts(), arguments, "");
    assert_eq!(output.code, 0, "{output:?}");
    output.stdout + &output.stderr
}

#[track_caller]
fn assert_says(output: &str, text: &str) {
    assert!(output.contains(text), "no {text:?} in: {output}");
}

fn shop(script: &str, fields: Value) -> Value {
    let mut app = scripts("shop", &[("web", script, fields)], &json!({"minReady": "100ms"}));
    app["spec"]["codecoapp-msspec"][0]["podspec"]["terminationGracePeriodSeconds"] = 0.into();
    app
}

fn has_file_with(folder: &Path, text: &str) -> bool {
    let files = fs::read_dir(folder).unwrap().flatten().filter(|entry| entry.path().is_file());
    files
        .filter_map(|entry| fs::read(entry.path()).ok())
        .any(|it| String::from_utf8_lossy(&it).contains(text))
}

fn long_tag_is_resolved_once_and_its_digest_comes_back_with_a_rollback() {
    let folder = codeco_tests::folder("registry-").unwrap();
    let registry = Registry::start(folder.path());
    let mirror = format!("--registry=docker.io={}", registry.url);
    let mut fleet = Fleet::start_placed(SHAPE, false, |local| local.add_hub_arg(mirror.into())).unwrap();
    let file = |fleet: &Fleet, image: &str| {
        let mut app = shop("exec sleep 1000", json!({"podspec": {"imagePullSecrets": [{"name": "pull"}]}}));
        app["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0]["image"] = image.into();
        let logins = json!({"auths": {"https://index.docker.io/v1/": {"username": "team", "password": "open-sesame"}}});
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "pull"},
            "type": "kubernetes.io/dockerconfigjson", "stringData": {".dockerconfigjson": logins.to_string()},
        });
        fleet.write_manifest("shop", &format!("{secret}\n---\n{app}\n")).unwrap()
    };
    let apply = |fleet: &Fleet, image: &str| run(fleet, &["apply", "-f", &file(fleet, image), "--wait"]);
    let pin = |fleet: &Fleet| {
        let history: Value =
            serde_json::from_str(&fleet.codeco(&["history", "app/shop", "-o", "json"]).unwrap()).unwrap();
        history["items"].as_array().unwrap().last().unwrap()["manifest"]["spec"]["images"][0]["digest"]
            .clone()
    };
    let first = registry.push("1", "first");
    assert!(!apply(&fleet, "web:1").contains("pinned"));
    assert_eq!(pin(&fleet), Value::Null, "a fleet without the runtime containers asks no registry");

    fleet.local.kill_hub();
    fleet.local.add_hub_arg("--pin-images=always".into());
    fleet.local.start_hub().unwrap();
    fleet.local.wait_hub().unwrap();
    fleet.write_context().unwrap();
    let again = apply(&fleet, "web:1");
    assert_says(&again, "unchanged");
    assert_says(&again, "image web:1 is not pinned");
    run(&fleet, &["repin", "app/shop", "--wait"]);
    assert_eq!(pin(&fleet), first);
    assert!(has_file_with(&fleet.local.agents()[0].state, &format!("web:1@{first}")), "the node has the pin");
    assert_says(&run(&fleet, &["describe", "app/shop"]), &first);

    let moved = registry.push("1", "moved");
    assert_says(&apply(&fleet, "web:1"), "unchanged");
    run(&fleet, &["scale", "app/shop", "--replicas", "2"]);
    assert_eq!(pin(&fleet), first);
    run(&fleet, &["repin", "app/shop", "--image", "web:1"]);
    assert_says(
        &run(&fleet, &["history", "app/shop"]),
        &format!("image web:1: moves from {first} to {moved}"),
    );
    run(&fleet, &["rollback", "app/shop"]);
    assert_eq!(pin(&fleet), first);
    run(&fleet, &["rollback", "app/shop", "--to", "1"]);
    assert_eq!(pin(&fleet), Value::Null, "a version without a pin comes back as it has run");

    assert_says(&apply(&fleet, "web:none"), "its registry has no such image");
    let second = registry.push("2", "second");
    assert_says(
        &run(&fleet, &["plan", "-f", &file(&fleet, "web:2")]),
        &format!("image web:2: pinned to {second}"),
    );
    apply(&fleet, "web:2");
    let with_list = |fleet: &Fleet, images: Value, replicas: u32| {
        let path = file(fleet, "web:2");
        let text = fs::read_to_string(&path).unwrap();
        let (secret, app) = text.split_once("\n---\n").unwrap();
        let mut app: Value = serde_json::from_str(app).unwrap();
        app["spec"]["images"] = images;
        app["spec"]["placement"]["replicas"] = replicas.into();
        fs::write(&path, format!("{secret}\n---\n{app}\n")).unwrap();
        run(fleet, &["apply", "-f", &path])
    };
    let misspelt = with_list(&fleet, json!([{"name": "web:two", "digest": first}]), 1);
    assert_says(&misspelt, "web:two has no effect");
    let newer = registry.push("2", "newer");
    with_list(&fleet, json!([]), 2);
    assert_eq!(pin(&fleet), second, "a change of the number alone follows no tag");
    with_list(&fleet, json!([]), 2);
    assert_eq!(pin(&fleet), newer);
    run(&fleet, &["rollback", "app/shop"]);
    drop(registry);
    let unanswered = codeco(fleet.contexts(), &["repin", "app/shop"], "").failed_with_exit_code(1);
    assert_says(&unanswered, "image web:2 cannot be looked up: its registry cannot be reached");
    assert_eq!(pin(&fleet), second);
    assert_says(&apply(&fleet, "web:3"), "its registry cannot be reached");
    run(&fleet, &["rollback", "app/shop", "--wait"]);
    assert_eq!(pin(&fleet), second);
}

/// The files of a web server, by path.
type Files = Arc<Mutex<BTreeMap<String, String>>>;

fn serve(files: Files) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: String = lines.take_while(|line| !line.is_empty()).collect();
            let file = head.split(' ').nth(1).and_then(|path| files.lock().get(path).cloned());
            let status = if file.is_some() { 200 } else { 404 };
            // The agent may have left.
            let _ = write!(
                stream,
                "HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n{}",
                file.unwrap_or_default()
            );
        }
    });
    url
}

fn long_program_is_fetched_by_checksum_and_a_rollback_needs_no_server() {
    let files = Files::default();
    let server = serve(Arc::clone(&files));
    let mut fleet = Fleet::start(SHAPE).unwrap();
    let program = |version: u32| format!("#!/bin/sh\nexec sleep 100{version}\n");
    let publish = |path: u32, version: u32| files.lock().insert(format!("/{path}"), program(version));
    let apply = |fleet: &Fleet, version: u32| {
        let checksum = Digest::of(program(version).as_bytes()).to_string();
        let programs = json!([{"name": "shop", "url": format!("{server}/{version}"), "sha256": checksum}]);
        let mut app = shop("", json!({"programs": programs}));
        // The old copy of a fenced service stops before the new one starts.
        if version == 4 {
            app["spec"]["placement"]["partitionPolicy"] = "fence".into();
        }
        let container = &mut app["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0];
        container["command"] = json!(["shop"]);
        // This user cannot enter the agent's state.
        if version == 2 {
            container["securityContext"] = json!({"runAsUser": 65534});
        }
        run(fleet, &["apply", "-f", &fleet.write_manifest("shop", &app.to_string()).unwrap()]);
    };
    let await_version = |fleet: &Fleet, version: u32| {
        let found = fleet.until(&format!("only version {version} runs"), |fleet| {
            let copies = fleet.replicas().map_err(|error| error.to_string())?;
            let command = |pid| fs::read_to_string(format!("/proc/{pid}/cmdline")).ok();
            let ready =
                copies.first().filter(|copy| copies.len() == 1 && copy.ready).and_then(|copy| copy.pid);
            ready
                .filter(|pid| command(*pid) == Some(format!("sleep\x00100{version}\x00")))
                .ok_or(format!("{copies:?}"))
        });
        found.unwrap()
    };
    let await_reason = |fleet: &Fleet, reason: &str| {
        let said = fleet.until(reason, |fleet| {
            let output = fleet.output_of(&["explain", "app/shop"]).map_err(|error| error.to_string())?;
            if output.contains(reason) { Ok(()) } else { Err(output) }
        });
        said.unwrap();
    };
    publish(1, 1);
    apply(&fleet, 1);
    let first = await_version(&fleet, 1);

    publish(2, 9);
    apply(&fleet, 2);
    await_reason(&fleet, "the server's file has another sha256");
    assert!(std::path::Path::new(&format!("/proc/{first}")).exists(), "the running version is left alone");
    publish(2, 2);
    await_version(&fleet, 2);

    publish(3, 3);
    apply(&fleet, 3);
    await_version(&fleet, 3);
    files.lock().clear();
    run(&fleet, &["rollback", "app/shop"]);
    await_version(&fleet, 2);
    let stored = fleet.local.agents()[0].state.join("programs/default");
    assert_eq!(fs::read_dir(stored).unwrap().count(), 2, "the first version is removed");

    fleet.local.kill_agent(0);
    fleet.kill_guards().unwrap();
    fleet.local.start_agent(0).unwrap();
    fleet.local.wait_agent(0).unwrap();
    let second = await_version(&fleet, 2);

    apply(&fleet, 4);
    await_reason(&fleet, "its server answers with status 404");
    assert!(
        std::path::Path::new(&format!("/proc/{second}")).exists(),
        "a copy that must stop first waits for the next program"
    );
    publish(4, 4);
    await_version(&fleet, 4);
}
