//! A channel's first connection wakes a service from zero.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;

use codeco_console::local::RuntimeKind;
use codeco_protocol::api::{AppPhase, AppView, EventView};
use codeco_tests::{PYTHON, Story, never, story};
use serde_json::{Value, json};

use super::{HOUR_MS, PORT, Site, application, write_whole};
use crate::stage::until;

pub(crate) const STORIES: &[Story] = &[
    story!(only_real_senders_wake_a_service_also_from_another_cluster_without_a_hub, members: 3)
        .needs(&PYTHON),
    story!(long_first_connection_outwaits_a_slow_start, members: 3).needs(&PYTHON),
    story!(long_first_connection_outwaits_the_takeover_of_a_new_lead, members: 4).needs(&PYTHON),
];

/// A service of `caller.py`.
struct Caller {
    name: &'static str,
    folder: PathBuf,
}

impl Caller {
    fn service(&self) -> Value {
        fs::create_dir(&self.folder).unwrap();
        let command = json!(["python3", "-IS", "-c", include_str!("caller.py"), self.folder]);
        json!({
            "serviceName": self.name,
            "podspec": {"containers": [{"name": "main", "command": command}]},
            "serviceChannels": [{"otherService": {"serviceName": "web", "port": PORT}}],
        })
    }

    /// Makes one call over `tcp` or `udp`, and returns the answer or the error.
    fn call(&self, protocol: &str) -> String {
        self.call_and_watch(protocol, || ())
    }

    /// Like [`Self::call`], and repeats `check` while the call waits.
    fn call_and_watch(&self, protocol: &str, check: impl Fn()) -> String {
        write_whole(&self.folder.join("call"), protocol);
        let file = self.folder.join("answer");
        let answer = until("an answer", || {
            check();
            fs::read_to_string(&file).map_err(|error| error.to_string())
        });
        fs::remove_file(file).unwrap();
        answer
    }
}

/// Returns a fleet whose service `web` is at zero, with a caller in another cluster and one on its own node.
fn at_zero(signal: &str, start_seconds: f64) -> (Site, [Caller; 2]) {
    let site = Site::start(2, 1, RuntimeKind::Process, HOUR_MS, &[]);
    let callers = ["far", "near"].map(|name| Caller { name, folder: site.stage.folder().join(name) });
    let autoscale = json!({"min": 0, "max": 1, "signal": signal, "perReplica": 1_000_000});
    let in_site = |site: &str| json!({"clusterSelector": {"site": site}});
    let mut rules = json!({"far": in_site("edge-1"), "near": in_site("edge-2"), "web": in_site("edge-2")});
    rules["web"]["autoscale"] = autoscale;
    let services = [site.server("web", PORT, start_seconds, 100), callers[0].service(), callers[1].service()];
    site.stage.apply_and_wait(&application(&services, &json!({"services": rules})));
    site.settles_at(0);
    (site, callers)
}

fn stays_ready(site: &Site) {
    let app = site.api.list::<AppView>("apps").unwrap().remove(0);
    never("the application is not ready while it wakes", (app.phase != AppPhase::Running).then_some(&app));
}

fn wakes(site: &Site) -> u64 {
    site.api
        .list::<EventView>("events")
        .unwrap()
        .iter()
        .filter(|it| it.reason == "Woken")
        .map(|it| it.count)
        .sum()
}

fn only_real_senders_wake_a_service_also_from_another_cluster_without_a_hub() {
    let (mut site, [far, near]) = at_zero("connections", 0.2);
    let mut stranger = TcpStream::connect(fs::read_to_string(far.folder.join("address")).unwrap()).unwrap();
    let _ = stranger.write_all(b"GET / HTTP/1.1\r\n\r\n");
    assert!(stranger.read(&mut [0; 64]).is_err(), "a program that is no copy of the sender is refused");
    assert_eq!(wakes(&site), 0);

    assert!(near.call_and_watch("tcp", || stays_ready(&site)).starts_with("HTTP/1.1 200"));
    site.settles_at(0);
    site.stage.await_output(&["logs", "shop/web"], "listening");
    site.kill_hub(0);
    assert_eq!(far.call("udp"), "GET / HTTP/1.1\r\n\r\n");
    site.settles_at(0);
    let answer = far.call("tcp");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    until("three events", || Some(wakes(&site)).filter(|count| *count == 3).ok_or_else(String::new));
    let plot = site.plotted("shop").unwrap().plot.unwrap();
    assert!(plot.replicas.contains(&Some(0)) && plot.replicas.contains(&Some(1)), "{plot:?}");
}

/// The start takes longer than a connection waits for a receiver that is not at zero.
fn long_first_connection_outwaits_a_slow_start() {
    let (site, [far, _]) = at_zero("traffic", 0.0);
    let mut manifest = site.api.request::<Value>("manifests", None).unwrap()["items"][0].take();
    let container = &mut manifest["spec"]["codecoapp-msspec"][0]["podspec"]["containers"][0];
    container["command"][5] = "18".into();
    container["readinessProbe"] = json!({"tcpSocket": {"port": PORT}, "periodSeconds": 1});
    site.stage.apply_and_wait(&manifest);
    site.settles_at(0);
    let answer = far.call_and_watch("tcp", || stays_ready(&site));
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert_eq!(wakes(&site), 1);
    let has_traffic = |site: &Site| {
        let plot = site.plotted("shop")?.plot.unwrap();
        if plot.load.iter().flatten().any(|load| *load > 0.0) { Ok(()) } else { Err(format!("{plot:?}")) }
    };
    site.scaler("a ready copy", |it| it.ready == 1);
    until("a call to show as traffic", || {
        far.call("tcp");
        has_traffic(&site)
    });
}

/// The new lead waits out the lease of the dead one's node, which takes longer than a connection waits for a receiver
/// that is not at zero.
fn long_first_connection_outwaits_the_takeover_of_a_new_lead() {
    let mut site = Site::start(1, 3, RuntimeKind::Process, HOUR_MS, &["--lease-ms", "25000"]);
    let lead = site.lead();
    let caller = Caller { name: "near", folder: site.stage.folder().join("near") };
    let mut sender = caller.service();
    sender["podspec"]["nodeName"] = format!("node-{}", (lead + 1) % 3 + 1).into();
    let autoscale = json!({"min": 0, "max": 1, "signal": "connections", "perReplica": 1_000_000});
    let services = [site.server("web", PORT, 0.0, 100), sender];
    site.stage
        .apply_and_wait(&application(&services, &json!({"services": {"web": {"autoscale": autoscale}}})));
    site.settles_at(0);

    let dead = site.stage.list(&["get", "clusters"])[0]["lead"].clone();
    site.stage.fleet.kill_agent(lead);
    until("another leader", || {
        let cluster = site.stage.list(&["get", "clusters"]).remove(0);
        if cluster["lead"].is_string() && cluster["lead"] != dead { Ok(()) } else { Err(cluster.to_string()) }
    });
    let answer = caller.call("tcp");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}
