//! Images that cannot be pulled leave the running version alone, unused ones are removed, and a rollback runs the
//! pinned bytes.

use codeco_tests::bed::{Machines, Stock, copies};
use codeco_tests::{MACHINES, Story, story};
use serde_json::{Value, json};

use super::{manifest, nodes_of, sleeper, sleeping};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(long_image_that_cannot_be_pulled_has_its_reason_and_stops_nothing, members: 6).needs(&MACHINES),
    story!(long_unused_images_go_but_not_those_of_the_previous_version, members: 4).needs(&MACHINES),
    story!(long_idle_services_keep_their_images_until_the_room_is_needed, members: 4).needs(&MACHINES),
    story!(long_restarted_hub_pins_and_its_automatic_rollback_runs_the_old_bytes, members: 4)
        .needs(&MACHINES),
    story!(long_copies_go_to_the_node_with_their_images_while_the_registry_is_gone, members: 8)
        .needs(&MACHINES),
];

const SMALL_DISK: &str = "systemctl stop containerd; mount -t tmpfs -o size=100m disk /var/lib/containerd; systemctl start containerd";
/// Leaves 3 MB of that disk free, which is less than a twentieth.
const FILL_DISK: &str =
    "cd /var/lib/containerd; fallocate -l $(($(df --output=avail . | tail -1) - 3000))K filler";
/// Stores `team/story:$tag` in the registry's folder `$store`: busybox and `$megabytes` of ballast, for the processor
/// `$architecture` and without an index. It prints the file of the layer.
const PUBLISH: &str = r#"
cd "$(mktemp -d)"; mkdir -p root/bin; cp "$(command -v busybox)" root/bin
for name in sh sleep; do ln -s busybox "root/bin/$name"; done
head -c "${megabytes}M" /dev/urandom >root/ballast; tar -C root -cf layer .
repository=$store/repositories/team/story; oci=application/vnd.oci.image
link() { mkdir -p "$repository/$1"; printf sha256:%s "$sum" >"$repository/$1/link"; }
blob() {
  sum=$(sha256sum <"$1" | cut -c1-64); file=$store/blobs/sha256/$(echo "$sum" | cut -c1-2)/$sum/data
  install -D -m 644 "$1" "$file"; link "_layers/sha256/$sum"
  printf '{"mediaType":"%s","digest":"sha256:%s","size":%s}' "$oci.$2" "$sum" "$(stat -c %s "$1")" >"$1.json"
}
blob layer layer.v1.tar; echo "$file"
printf '{"architecture":"%s","os":"linux","config":{"Env":["PATH=/bin"]},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
  "${architecture:-$(dpkg --print-architecture)}" "$sum" >config
blob config config.v1+json
printf '{"schemaVersion":2,"mediaType":"%s","config":%s,"layers":[%s]}' \
  "$oci.manifest.v1+json" "$(cat config.json)" "$(cat layer.json)" >manifest
blob manifest manifest.v1+json; link "_manifests/revisions/sha256/$sum"; link "_manifests/tags/$tag/current"
rm -r "$PWD"
"#;

/// Starts a hub that leaves tags to the nodes, and a machine `box` whose images have a small disk.
fn start() -> Machines {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.bed(&["add", "hub"]).unwrap();
    machines.bed(&["hub", "hub", "pin-images = \"never\""]).unwrap();
    machines.bed(&["add", "box"]).unwrap();
    machines.run("box", SMALL_DISK).unwrap();
    machines
}

fn start_agent(machines: &Machines, machine: &str, lines: &[&str]) {
    let words = ["agent", machine, "edge-1", "runtime = \"containers\"", "lease-ms = 20000"];
    machines.bed(&[&words[..], lines].concat()).unwrap();
    until(&format!("the agent of {machine} to be ready"), || {
        let nodes = machines.listed("nodes").map_err(|error| error.to_string())?;
        let is_ready = nodes.iter().any(|node| node["name"] == machine && node["ready"] == true);
        if is_ready { Ok(()) } else { Err(format!("{nodes:?}")) }
    });
}

/// Runs [`PUBLISH`] with these variables.
fn publish(machines: &Machines, variables: &str) -> String {
    let store = machines.folder().join("registry/storage/docker/registry/v2");
    machines
        .run("box", &format!("store={}; {variables}; {PUBLISH}", store.display()))
        .unwrap()
        .trim()
        .to_owned()
}

/// Writes an application whose only copy must stop before the next one starts.
fn fenced(machines: &Machines, image: &str, secrets: &Value) -> String {
    let mut pod = sleeper();
    pod["containers"][0]["image"] = image.into();
    pod["imagePullSecrets"] = secrets.clone();
    pod["nodeSelector"] = json!({"kubernetes.io/hostname": "box"});
    let services = json!([{"serviceName": "main", "podspec": pod}]);
    manifest(machines, "once", &services, &json!({"partitionPolicy": "fence"}))
}

fn roll_out(machines: &Machines, image: &str) {
    machines.codeco(&["apply", "-f", &fenced(machines, image, &json!([])), "--wait"]).unwrap();
}

fn await_words(machines: &Machines, command: &[&str], words: &str) {
    until(&format!("`codeco {}` to say {words}", command.join(" ")), || {
        let said = machines.codeco(command).unwrap_or_else(|error| error.to_string());
        if said.contains(words) { Ok(()) } else { Err(said) }
    });
}

fn metric(machines: &Machines, name: &str) -> f64 {
    let text = machines.run("box", "busybox wget -qO- http://127.0.0.1:7401/metrics").unwrap();
    let line = text.lines().find(|line| line.starts_with(name)).unwrap_or_else(|| panic!("{name} in {text}"));
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

/// Returns the tags of `team/story` that containerd has.
fn held(machines: &Machines) -> String {
    let names = machines.run("box", "ctr -n k8s.io images ls -q").unwrap();
    let tags = names.lines().filter_map(|name| name.strip_prefix("docker.io/team/story:"));
    tags.collect::<Vec<_>>().join(" ")
}

fn await_held(machines: &Machines, tags: &str) {
    until(&format!("containerd to have the tags [{tags}]"), || {
        let found = held(machines);
        if found == tags { Ok(()) } else { Err(found) }
    });
}

/// Returns the services of an application with one container, which runs `script` in `team/story:TAG`.
fn scripted(tag: &str, script: &str) -> Value {
    let container =
        json!({"name": "main", "image": format!("team/story:{tag}"), "command": ["sh", "-c", script]});
    json!([{"serviceName": "main", "podspec": {"terminationGracePeriodSeconds": 0, "containers": [container]}}])
}

fn long_image_that_cannot_be_pulled_has_its_reason_and_stops_nothing() {
    let machines = start();
    // The lead is another node, so requests and pull secrets cross the network.
    start_agent(&machines, "hub", &[]);
    start_agent(&machines, "box", &[]);
    roll_out(&machines, "busybox:1.36");
    let running = copies(&sleeping());
    assert_eq!(running.len(), 1);
    publish(&machines, "tag=foreign megabytes=1 architecture=s390x");
    publish(&machines, "tag=large megabytes=70");
    let layer = publish(&machines, "tag=damaged megabytes=1");
    machines.run("box", &format!("printf damage | dd of={layer} bs=1 seek=100000 conv=notrunc")).unwrap();

    let fails = |image: &str, reason: &str| {
        let file = fenced(&machines, image, &json!([]));
        let words =
            format!("{} ({reason})", image.chars().take("busybox@sha256:".len() + 12).collect::<String>());
        await_words(&machines, &["apply", "-f", &file, "--wait", "--timeout", "2s"], &words);
        await_words(&machines, &["get", "replicas", "-o", "wide"], &words);
        await_words(&machines, &["explain", "app/once"], &words);
        await_words(&machines, &["get", "events", "-o", "json"], &format!("\"{reason}\""));
        assert!(metric(&machines, &format!("codeco_image_pull_failures_total{{reason=\"{reason}\"")) >= 1.0);
        assert_eq!(copies(&sleeping()), running, "{image}");
        machines.say(&format!("{image}: {reason}"));
    };
    fails("busybox:none", "ImageNotFound");
    fails("busybox:foreign", "WrongArchitecture");
    fails("team/story:foreign", "WrongArchitecture");
    fails(&format!("busybox@sha256:{}", "0".repeat(64)), "WrongDigest");
    fails("team/story:damaged", "WrongDigest");
    fails("team/story:large", "DiskFull");
    fails("192.0.2.254:5000/team/box:1", "RegistryUntrusted");
    fails("192.0.2.254:5001/team/box:1", "LoginDenied");
    machines.codeco(&["rollback", "app/once", "--to", "1", "--wait"]).unwrap();
    assert_eq!(copies(&sleeping()), running);

    machines.bed(&["registry", "stop"]).unwrap();
    fails("busybox:1.37", "RegistryUnreachable");
    // The old version also comes back from a crash, for which it is not ready for some seconds.
    for _ in 0..2 {
        let crashed = copies(&sleeping());
        machines.run("box", &format!("kill -KILL $(pgrep -xf '{}')", sleeping().trim_end())).unwrap();
        until("the old version to run again", || {
            let found = copies(&sleeping());
            let is_back = found.len() == 1 && found != crashed;
            if is_back { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }
    await_words(&machines, &["exec", "once/main", "--", "cat", "/etc/version"], "1.36");
    machines.bed(&["registry", "start"]).unwrap();
    roll_out(&machines, "busybox:1.37");
    assert_eq!(machines.codeco(&["exec", "once/main", "--", "cat", "/etc/version"]).unwrap(), "1.37\n");

    // A third node would make `box` a voter, which has all Secrets anyway.
    let logins = json!({"auths": {"192.0.2.254:5001": {"username": "team", "password": "open-sesame"}}});
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"},
        "type": "kubernetes.io/dockerconfigjson", "stringData": {".dockerconfigjson": logins.to_string()},
    });
    let file = fenced(&machines, "192.0.2.254:5001/team/box:1", &json!([{"name": "login"}]));
    std::fs::write(&file, format!("{}\n---\n{secret}\n", std::fs::read_to_string(&file).unwrap())).unwrap();
    machines.codeco(&["apply", "-f", &file, "--wait"]).unwrap();
    assert_eq!(machines.codeco(&["exec", "once/main", "--", "id", "-un"]).unwrap(), "box\n");
}

fn long_unused_images_go_but_not_those_of_the_previous_version() {
    let machines = start();
    start_agent(&machines, "box", &["image-disk-high = 1", "image-keep = \"5s\""]);
    let held = || held(&machines);
    for tag in ["0", "1", "2", "3"] {
        publish(&machines, &format!("tag={tag} megabytes=4"));
    }
    machines.run("box", "ctr -n k8s.io images pull docker.io/team/story:0").unwrap();
    for tag in ["0", "1", "2", "3"] {
        roll_out(&machines, &format!("team/story:{tag}"));
    }
    until("the image before the previous one to go", || {
        let state = (held(), metric(&machines, "codeco_images"));
        if state == ("0 2 3".to_owned(), 2.0) { Ok(()) } else { Err(format!("{state:?}")) }
    });
    assert_eq!(metric(&machines, "codeco_image_removals_total"), 1.0);
    assert_eq!(metric(&machines, "codeco_image_pulls_total"), 3.0);

    machines.bed(&["registry", "stop"]).unwrap();
    machines.run("box", "systemctl stop containerd").unwrap();
    await_words(&machines, &["doctor"], "systemctl start containerd");
    machines.codeco(&["rollback", "app/once", "--wait"]).unwrap();
    assert_eq!(nodes_of(&machines, "once/main"), ["box"]);

    machines.run("box", "systemctl start containerd").unwrap();
    machines.codeco(&["delete", "app/once", "--wait"]).unwrap();
    until("the images of the deleted application to go", || {
        let left = (held(), machines.run("box", "ctr -n k8s.io leases ls -q").unwrap());
        if left == ("0".to_owned(), String::new()) { Ok(()) } else { Err(format!("{left:?}")) }
    });
}

fn long_idle_services_keep_their_images_until_the_room_is_needed() {
    let machines = start();
    start_agent(&machines, "box", &["image-disk-high = 1", "image-keep = \"5s\""]);
    let codeco = |arguments: &[&str]| machines.codeco(arguments).unwrap();
    let apply = |name: &str, services: &Value, placement: &Value| {
        publish(&machines, &format!("tag={name} megabytes=1"));
        codeco(&["apply", "-f", &manifest(&machines, name, services, placement), "--wait"]);
    };
    for (name, placement) in [("job", json!({})), ("yearly", json!({"schedule": "@yearly"}))] {
        let mut services = scripted(name, "exit 0");
        services[0]["podspec"]["restartPolicy"] = "OnFailure".into();
        apply(name, &services, &placement);
    }
    codeco(&["run", "app/yearly", "--wait"]);
    for name in ["zero", "deleted"] {
        apply(name, &scripted(name, "exec sleep 1000"), &json!({}));
    }
    codeco(&["scale", "app/zero", "--replicas", "0", "--wait"]);
    // This image is the last to lose its copy, so its removal shows that the others have been judged.
    codeco(&["delete", "app/deleted", "--wait"]);
    await_held(&machines, "job yearly zero");

    machines.bed(&["registry", "stop"]).unwrap();
    codeco(&["run", "app/job", "--wait"]);
    codeco(&["run", "app/yearly", "--wait"]);
    codeco(&["scale", "app/zero", "--replicas", "1", "--wait"]);
    assert_eq!(nodes_of(&machines, "zero/main"), ["box"]);

    codeco(&["scale", "app/zero", "--replicas", "0", "--wait"]);
    machines.run("box", FILL_DISK).unwrap();
    await_held(&machines, "job yearly");
}

fn long_restarted_hub_pins_and_its_automatic_rollback_runs_the_old_bytes() {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("box").unwrap();
    start_agent(&machines, "box", &[]);
    until("the hub to note the runtime", || {
        machines.run("box", "ls /var/lib/codeco/hub/has-met-containers").map_err(|error| error.to_string())
    });
    machines.run("box", "systemctl stop codeco-agent; systemctl restart codeco-hub").unwrap();
    await_words(&machines, &["get", "apps", "-o", "json"], "\"items\"");

    // An image with ballast is broken. Without a pin, the policy would make each start follow the tag.
    let mut services = scripted("moving", "test ! -s /ballast && exec sleep 1000");
    services[0]["podspec"]["containers"][0]["imagePullPolicy"] = "Always".into();
    let rollout = json!({"waves": [1], "progressDeadline": "20s", "autoRollback": true});
    let file =
        manifest(&machines, "shop", &services, &json!({"partitionPolicy": "fence", "rollout": rollout}));
    let pins = || {
        let history: Value =
            serde_json::from_str(&machines.codeco(&["history", "app/shop", "-o", "json"]).unwrap()).unwrap();
        let versions = history["items"].as_array().unwrap().iter();
        versions.map(|it| it["manifest"]["spec"]["images"][0]["digest"].clone()).collect::<Vec<_>>()
    };
    publish(&machines, "tag=moving megabytes=0");
    machines.codeco(&["apply", "-f", &file]).unwrap();
    let good = pins().remove(0);
    assert!(good.is_string(), "the hub pins before it has heard of its node again");
    machines.run("box", "systemctl start codeco-agent").unwrap();
    machines.codeco(&["apply", "-f", &file, "--wait"]).unwrap();

    publish(&machines, "tag=moving megabytes=1");
    let failure = machines.codeco(&["repin", "app/shop", "--wait"]).unwrap_err().to_string();
    assert!(failure.contains("generation 2 was rolled back to generation 1"), "{failure}");
    await_words(&machines, &["rollout", "status", "app/shop"], "generation 3 is in 1 of 1 cluster");
    assert_eq!(pins().iter().map(|pin| *pin == good).collect::<Vec<_>>(), [true, false, true]);
    await_words(&machines, &["exec", "shop/main", "--", "busybox", "wc", "-c", "/ballast"], "0 /ballast");
    assert_eq!(nodes_of(&machines, "shop/main"), ["box"]);

    let again = machines.codeco(&["repin", "app/shop"]).unwrap();
    assert!(again.contains("unchanged (generation 3"), "the failed digest stays out: {again}");
    publish(&machines, "tag=moving megabytes=2");
    let failure = machines.codeco(&["repin", "app/shop", "--wait"]).unwrap_err().to_string();
    assert!(failure.contains("generation 4 was rolled back to generation 3"), "{failure}");
    assert_eq!(pins().last(), Some(&good));

    services[0]["podspec"]["containers"][0]["image"] = "Story:1".into();
    let misnamed = manifest(&machines, "other", &services, &json!({}));
    await_words(&machines, &["plan", "-f", &misnamed, "-o", "json"], "no node can pull the image");
}

fn long_copies_go_to_the_node_with_their_images_while_the_registry_is_gone() {
    let machines = start();
    start_agent(&machines, "box", &[]);
    let codeco = |arguments: &[&str]| machines.codeco(arguments).unwrap();
    let apply = |name: &str, services: &Value, placement: &Value| {
        codeco(&["apply", "-f", &manifest(&machines, name, services, placement), "--wait"]);
    };
    let server = |tag| scripted(tag, "exec sleep 1000");
    publish(&machines, "tag=1 megabytes=1");
    let policies = ["autonomous", "fence"];
    for policy in policies {
        apply(policy, &server("1"), &json!({"partitionPolicy": policy}));
    }
    // The image stays behind on `box`, whose ballast makes `spare` the better choice. That node never gets it.
    start_agent(&machines, "hub", &[]);
    codeco(&["drain", "edge-1/box"]);
    codeco(&["uncordon", "edge-1/box"]);
    machines.bed(&["add", "spare"]).unwrap();
    start_agent(&machines, "spare", &[]);
    let mut ballast = server("1");
    ballast[0]["podspec"]["nodeSelector"] = json!({"kubernetes.io/hostname": "box"});
    ballast[0]["podspec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "1500m"}});
    apply("ballast", &ballast, &json!({}));
    machines.bed(&["registry", "stop"]).unwrap();

    let mut job = scripted("1", "exit 0");
    job[0]["podspec"]["restartPolicy"] = "Never".into();
    job[0]["podspec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "100m"}});
    codeco(&["drain", "edge-1/hub"]);
    for policy in policies {
        assert_eq!(nodes_of(&machines, &format!("{policy}/main")), ["box"]);
    }
    await_words(&machines, &["explain", "app/autonomous"], "registry");
    apply("job", &job, &json!({}));
}
