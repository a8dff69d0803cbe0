//! The device files of sources in containers.

use codeco_tests::bed::{Machines, Stock};
use codeco_tests::{MACHINES, Story, story};
use serde_json::{Value, json};

use super::pod_spec::{await_event, exec, waiting};
use super::{await_node, manifest};
use crate::stage::until;

pub(crate) const STORIES: &[Story] =
    &[story!(long_container_opens_the_device_of_its_source_and_no_other, members: 4).needs(&MACHINES)];

/// Prints `1` or `2` if the container may open a device with that minor number. No driver has the major number 240,
/// which is for local use (the kernel's devices.txt), so an allowed attempt finds no device.
const ALLOWED: &str = "for minor in 1 2; do mknod /dev/try c 240 $minor
    cat /dev/try 2>&1 | grep -q 'not permitted' || echo $minor; rm /dev/try; done";

fn list_sources(machines: &Machines, sources: &[(&str, &str)]) {
    let listed: Value =
        sources.iter().map(|(class, device)| json!({"class": class, "id": "1", "device": device})).collect();
    machines.run("box", &format!("cd /run/features; echo '{listed}' > .new; mv .new all.json")).unwrap();
}

fn long_container_opens_the_device_of_its_source_and_no_other() {
    let machines = Machines::start(Stock::Small).unwrap();
    machines.add_hub("box").unwrap();
    // The meter has the numbers of /dev/zero.
    let files =
        "mkdir /run/dev /run/features; cd /run/dev; mknod -m 600 meter c 1 5; mknod -m 600 plc c 240 1";
    machines.run("box", files).unwrap();
    let folders = ["dev-root = \"/run/dev\"", "features-dir = \"/run/features\""];
    await_node(&machines, "box", "containers", &folders);
    for class in ["meter", "plc", "door"] {
        let file = machines.folder().join("class.json");
        let class = json!({
            "apiVersion": "codeco.he-codeco.eu/v1alpha1", "kind": "SourceClass", "metadata": {"name": class},
            "spec": {"folder": {}, "settle": "1s"},
        });
        std::fs::write(&file, class.to_string()).unwrap();
        machines.codeco(&["apply", "-f", file.to_str().unwrap()]).unwrap();
    }
    let (meter, plc) = (("meter", "/run/dev/meter"), ("plc", "/run/dev/plc"));
    list_sources(&machines, &[meter, plc]);
    let services = json!([
        {"serviceName": "meter", "podspec": {"containers": [waiting(json!({"image": "team/box:1"}))]}},
        {"serviceName": "plc", "podspec": {"containers": [waiting(json!({}))]}},
        {"serviceName": "none", "podspec": {"containers": [waiting(json!({}))]}},
    ]);
    let needs = json!({"services": {"meter": {"needs": [{"source": "meter"}]}, "plc": {"needs": [{"source": "plc"}]}}});
    machines.codeco(&["apply", "-f", &manifest(&machines, "plant", &services, &needs), "--wait"]).unwrap();
    let seen = |service: &str, line: &str| exec(&machines, &format!("plant/{service}"), line);

    let reads = "id -u; ls /run/dev; head -c 3 $CODECO_SOURCE_DEVICE | wc -c";
    assert_eq!(seen("meter", reads).unwrap(), "1000\nmeter\n3\n");
    assert_eq!(seen("plc", ALLOWED).unwrap(), "1\n");
    assert_eq!(seen("none", ALLOWED).unwrap(), "");
    assert_eq!(machines.run("box", "stat -c '%u %a' /run/dev/meter").unwrap(), "0 600\n");

    machines.say("another source takes the path and the number");
    let replug = |minor: u8| {
        machines.run("box", &format!("cd /run/dev; mknod -m 600 new c 240 {minor}; mv new plc")).unwrap();
    };
    replug(1);
    list_sources(&machines, &[meter, ("door", plc.1)]);
    await_event(&machines, "plc/1 has left /run/dev/plc to another device");
    assert!(seen("plc", "true").is_err());

    machines.say("the source returns with another number");
    replug(2);
    list_sources(&machines, &[meter, plc]);
    assert_eq!(until("the copy to run again", || seen("plc", ALLOWED)), "2\n");
}
