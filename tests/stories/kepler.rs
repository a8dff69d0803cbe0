//! A real Kepler with its fake meter, beside real pods.

use codeco_console::kubernetes::KubernetesComponent;
use codeco_console::local::{self, free_address};
use codeco_tests::{
    Daemon, Fleet, FleetShape, IMAGE, KEPLER, Lease, RealNode, Story, cluster, kepler, kubernetes, story,
    until,
};

pub(crate) const STORIES: &[Story] =
    &[story!(joules_of_each_application_agree_with_a_real_kepler, members: 8).needs(&KEPLER)];

/// Each application: its name, its replicas, and the number up to which each counts before it rests.
const APPS: [(&str, u32, u32); 2] = [("heavy", 2, 4_000_000), ("light", 1, 1_000_000)];

fn manifest((name, replicas, count): (&str, u32, u32)) -> String {
    format!(
        "apiVersion: codeco.he-codeco.eu/v1alpha1
kind: CodecoApp
metadata: {{name: {name}}}
spec:
  placement: {{replicas: {replicas}}}
  codecoapp-msspec:
  - serviceName: main
    podspec:
      hostNetwork: true
      containers:
      - name: main
        image: {IMAGE}
        command: [/bin/sh, -c, 'i=0; while [ $i -lt {count} ]; do let i=i+1; done; exec sleep 1000000']
        resources: {{requests: {{cpu: 100m, memory: 16Mi}}}}
"
    )
}

/// Sums the lines of `metrics` that contain all `parts`.
fn sum(metrics: &str, parts: &[&str]) -> f64 {
    let lines = metrics.lines().filter(|line| parts.iter().all(|part| line.contains(part)));
    lines.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

fn joules_of_each_application_agree_with_a_real_kepler() {
    let (folder, mut cluster) = cluster();
    cluster.kill(KubernetesComponent::Kwok);
    // Kepler knows a container by the name of its control group.
    let _node = RealNode::start_with(&kubernetes(), &cluster, folder.path(), "node-1", true).unwrap();
    let (address, config, kubeconfig) =
        (free_address().unwrap(), folder.path().join("kepler.yaml"), cluster.kubeconfig());
    std::fs::write(
        &config,
        "cpu: {preferredMeters: [fake]}\nmonitor: {interval: 1s}\nkube: {podInformer: {mode: apiserver}}\n",
    )
    .unwrap();
    let arguments = format!(
        "--config.file={} --web.listen-address={address} --kube.enable --kube.config={} --kube.node-name=node-1",
        config.display(),
        kubeconfig.display()
    );
    let _kepler = Daemon::start(kepler(), &arguments, &folder.path().join("kepler.log"));
    let metrics =
        |address| local::get(address, "/metrics").map(|(_, text)| text).map_err(|error| error.to_string());
    until("Kepler answers", || metrics(address)).unwrap();
    let fleet =
        Fleet::start_placed(FleetShape { clusters: 1, nodes: 1, lease: Lease::Long }, false, |local| {
            local.run_pods("edge-1", &kubeconfig);
            local
                .add_agent_args(0, ["--kepler", &format!("http://{address}/metrics"), "--energy-ms", "3000"]);
        })
        .unwrap();
    for app in APPS {
        fleet.codeco(&["apply", "-f", &fleet.write_manifest(app.0, &manifest(app)).unwrap()]).unwrap();
    }
    for (app, replicas, _) in APPS {
        let agreed = until(&format!("the joules of {app} agree"), || {
            let is_resting = |(_, pid): &(String, i32)| {
                std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name == "sleep\n")
            };
            assert_eq!(
                crate::kubernetes_guard::processes(app).iter().filter(|it| is_resting(it)).count(),
                replicas as usize
            );
            let (of_kepler, pod) = (metrics(address)?, format!("pod_name=\"{app}-"));
            let in_zone = |zone| sum(&of_kepler, &["kepler_pod_cpu_joules_total{", &pod, zone]);
            let theirs = in_zone("zone=\"package\"") + in_zone("zone=\"dram\"");
            let of_agent = metrics(fleet.local.agents()[0].http())?;
            let ours =
                sum(&of_agent, &["codeco_app_energy_joules_total{", &format!("app=\"{app}\""), "kepler"]);
            if (ours / theirs - 1.0).abs() <= 0.01 {
                Ok((ours, theirs))
            } else {
                Err(format!("{ours} J against {theirs} J"))
            }
        });
        let (ours, theirs) = agreed.unwrap();
        println!("{app}: {ours:.6} J, and {theirs:.6} J by Kepler");
    }
}
