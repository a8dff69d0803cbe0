//! Prerequisites that some stories need on the machine, besides Rust.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use codeco_console::kubernetes::Tools;

use crate::asyncua::{install_asyncua, missing_pip};
use crate::bed::Stock;
use crate::keycloak::{fetch_keycloak, missing_maven};
use crate::mosquitto::missing_mosquitto;
use crate::netlab::{faketime, missing};
use crate::real_node::{missing_for_containers, missing_for_pod_networks};
use crate::story::Need;
use crate::{CODECO_OF_0_3_0, outside};

/// Network namespaces with packet filters, queues and TUN devices.
pub static NETWORKS: Need = Need::without_preparation(missing);

/// Network namespaces, and libfaketime to give a process its own wall clock.
pub static FAKETIME: Need = Need::without_preparation(|| missing().or_else(missing_faketime));

fn missing_faketime() -> Option<String> {
    faketime().is_none().then(|| "libfaketime: apt-get install libfaketime".to_owned())
}

/// Network namespaces, python3 for workloads that use channels, and curl.
pub static CHANNELS: Need = Need::without_preparation(|| {
    missing().or_else(|| ["python3", "curl"].into_iter().find_map(missing_program))
});

/// curl, as an ordinary client of the API.
pub static CURL: Need = Need::without_preparation(|| missing_program("curl"));

/// Debian's registry of images, and curl to fill it.
pub static REGISTRY: Need =
    Need::without_preparation(|| missing_program("docker-registry").or_else(CURL.missing));

/// Keycloak, which Maven fetches, and curl as its browser.
pub static KEYCLOAK: Need =
    Need { missing: || missing_maven().or_else(CURL.missing), prepare: fetch_keycloak };

/// Those of [`NOTED_CALLS`], and Debian's dnsmasq.
pub static DNS_CHANNELS: Need = Need::without_preparation(|| {
    let is_installed = std::path::Path::new("/usr/sbin/dnsmasq").exists();
    (NOTED_CALLS.missing)()
        .or_else(|| (!is_installed).then(|| "dnsmasq: apt-get install dnsmasq-base".to_owned()))
});

/// All that [`CHANNELS`] has, and the control groups of version 2 by which the kernel notes the callers of a channel.
pub static NOTED_CALLS: Need = Need::without_preparation(|| {
    let files = ["/sys/fs/cgroup/cgroup.procs", "/sys/fs/cgroup/unified/cgroup.procs"];
    let has_groups = files.iter().any(|file| PathBuf::from(file).exists());
    (CHANNELS.missing)().or_else(ROOT.missing).or_else(|| (!has_groups).then(|| "cgroup v2".to_owned()))
});

/// The version of Lua that Argo CD has.
pub static LUA: Need = Need::without_preparation(|| missing_program("lua5.1"));

/// Python, which plays services and their callers.
pub static PYTHON: Need = Need::without_preparation(|| missing_program("python3"));

/// Python, and the network namespaces that `codeco dev` gives to replicas.
pub static PRIVATE_NETWORKS: Need = Need::without_preparation(|| {
    let unshared = std::process::Command::new("unshare").args(["--user", "--net", "true"]).output();
    if !unshared.is_ok_and(|output| output.status.success()) {
        return Some("user and network namespaces are not allowed".to_owned());
    }
    missing_program("python3")
});

/// Debian's broker of MQTT.
pub static MOSQUITTO: Need = Need::without_preparation(missing_mosquitto);

/// Python's library for OPC UA, which pip installs.
pub static ASYNCUA: Need = Need { missing: missing_pip, prepare: install_asyncua };

/// The right to run processes as other users.
pub static ROOT: Need =
    Need::without_preparation(|| (!rustix::process::geteuid().is_root()).then(|| "the user root".to_owned()));

/// Debian's journald, and the right to give it mounts of its own.
pub static JOURNALD: Need = Need::without_preparation(|| {
    let is_installed = std::path::Path::new("/usr/lib/systemd/systemd-journald").exists();
    (ROOT.missing)()
        .or_else(missing)
        .or_else(|| (!is_installed).then(|| "journald: apt-get install systemd".to_owned()))
});

/// The right to make control groups, and python3 for workloads whose use can be steered.
pub static MEASURED_PROCESSES: Need =
    Need::without_preparation(|| (ROOT.missing)().or_else(|| missing_program("python3")));

/// The Kubernetes binaries.
pub static KUBERNETES: Need = Need { missing: Tools::missing, prepare: build };

/// The Kubernetes binaries and a container runtime.
pub static CONTAINERS: Need =
    Need { missing: || Tools::missing().or_else(missing_for_containers), prepare: build };

/// The Kubernetes binaries and network namespaces.
pub static KUBERNETES_IN_NETWORKS: Need =
    Need { missing: || Tools::missing().or_else(missing), prepare: build };

/// A container runtime whose pods have addresses of their own.
pub static POD_NETWORKS: Need = Need {
    missing: || (CONTAINERS.missing)().or_else(missing).or_else(missing_for_pod_networks),
    prepare: build,
};

/// Several real nodes in one cluster.
pub static BED: Need = Need { missing: || (POD_NETWORKS.missing)(), prepare: build };

/// Those, and the binary of 0.3.0.
pub static BED_AND_RELEASE_0_3_0: Need = Need {
    missing: || (BED.missing)().or_else(|| CODECO_OF_0_3_0.missing()),
    prepare: || build().and_then(|()| CODECO_OF_0_3_0.build()),
};

/// Several real nodes, and a registry of images.
pub static BED_AND_REGISTRY: Need =
    Need { missing: || (BED.missing)().or_else(|| missing_program("docker-registry")), prepare: build };

/// Plain Linux machines with containerd, and images of busybox.
pub static MACHINES: Need = Need { missing: missing_for_machines, prepare: || Stock::Small.make() };

/// Those, images of nginx, Python and PostgreSQL, and the tools that build a Debian package.
pub static MACHINES_AND_SERVERS: Need =
    Need { missing: missing_for_servers, prepare: || Stock::Servers.make() };

/// Those, and libfaketime.
pub static MACHINES_AND_FAKETIME: Need =
    Need { missing: || missing_for_servers().or_else(missing_faketime), prepare: || Stock::Servers.make() };

/// Those, and several real nodes in one cluster.
pub static MACHINES_AND_BED: Need = Need {
    missing: || (BED.missing)().or_else(missing_for_servers),
    prepare: || build().and_then(|()| Stock::Servers.make()),
};

/// Plain Linux machines, and the binary of 0.3.0.
pub static MACHINES_AND_RELEASE_0_3_0: Need = Need {
    missing: || missing_for_machines().or_else(|| CODECO_OF_0_3_0.missing()),
    prepare: || Stock::Small.make().and_then(|()| CODECO_OF_0_3_0.build()),
};

fn missing_for_machines() -> Option<String> {
    let programs = || ["docker-registry", "iptables", "openssl"].into_iter().find_map(missing_program);
    missing_for_containers().or_else(missing).or_else(missing_for_pod_networks).or_else(programs)
}

fn missing_for_servers() -> Option<String> {
    let files = ["/usr/sbin/nginx", "/usr/bin/python3", "/usr/bin/curl", "/usr/bin/dpkg-shlibdeps"];
    let has_all = postgresql_programs().is_some() && files.iter().all(|file| PathBuf::from(file).exists());
    let packages = "on Debian: apt-get install nginx-light python3 postgresql curl dpkg-dev";
    missing_for_machines().or_else(|| (!has_all).then(|| packages.to_owned()))
}

/// The Kubernetes binaries and the binary of 0.3.0.
pub static KUBERNETES_AND_RELEASE_0_3_0: Need = Need {
    missing: || Tools::missing().or_else(|| CODECO_OF_0_3_0.missing()),
    prepare: || build().and_then(|()| CODECO_OF_0_3_0.build()),
};

/// Prometheus and promtool.
pub static PROMETHEUS: Need = Need::without_preparation(|| {
    let is_installed = |program| {
        let mut command = Command::new(program);
        command.arg("--version").stdout(Stdio::null()).stderr(Stdio::null());
        command.status().is_ok_and(|status| status.success())
    };
    let are_installed = ["prometheus", "promtool"].into_iter().all(is_installed);
    (!are_installed).then(|| "prometheus and promtool: apt-get install prometheus".to_owned())
});

/// Prometheus and libfaketime.
pub static PROMETHEUS_AND_FAKETIME: Need =
    Need::without_preparation(|| (PROMETHEUS.missing)().or_else(missing_faketime));

/// Those, and VictoriaMetrics.
pub static VICTORIA_METRICS: Need = Need::without_preparation(|| {
    (PROMETHEUS_AND_FAKETIME.missing)().or_else(|| missing_program("victoria-metrics"))
});

/// Prometheus, libfaketime and Thanos.
pub static THANOS: Need = Need {
    missing: || (PROMETHEUS_AND_FAKETIME.missing)().or_else(outside::missing_go),
    prepare: outside::build_thanos,
};

/// The OpenTelemetry Collector's receiver of OTLP, which Go builds.
pub static OTLP_RECEIVER: Need = Need { missing: outside::missing_go, prepare: outside::build_otlp_receiver };

/// The Kubernetes binaries, and Go to fetch the definitions of Open Cluster Management.
pub static OCM_DEFINITIONS: Need =
    Need { missing: || Tools::missing().or_else(outside::missing_go), prepare: build };

/// Those, and the controllers of Open Cluster Management.
pub static OCM: Need =
    Need { missing: || outside::missing_ocm().or_else(OCM_DEFINITIONS.missing), prepare: build };

/// Containers, and Kepler's program.
pub static KEPLER: Need =
    Need { missing: || outside::missing_kepler().or_else(CONTAINERS.missing), prepare: build };

/// The binary of 0.3.0, built from its commit, and python3 for workloads that use channels.
pub static RELEASE_0_3_0: Need = Need {
    missing: || CODECO_OF_0_3_0.missing().or_else(|| missing_program("python3")),
    prepare: || CODECO_OF_0_3_0.build(),
};

/// Debian's PostgreSQL and Redis, the right to run them as their users, and the binary of 0.3.0.
pub static DATABASES: Need = Need {
    missing: || {
        let postgresql =
            postgresql_programs().is_none().then(|| "PostgreSQL: apt-get install postgresql".to_owned());
        let databases = postgresql.or_else(|| missing_program("redis-server"));
        databases.or_else(ROOT.missing).or_else(|| CODECO_OF_0_3_0.missing())
    },
    prepare: || CODECO_OF_0_3_0.build(),
};

/// Returns the folder with the programs of a PostgreSQL server. Debian has one for each version, off the path.
#[must_use]
pub fn postgresql_programs() -> Option<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").ok()?.flatten();
    versions.map(|version| version.path().join("bin")).filter(|folder| folder.join("initdb").exists()).max()
}

fn missing_program(program: &str) -> Option<String> {
    let is_missing = Command::new(program).arg("--version").output().is_err();
    is_missing.then(|| format!("{program}: apt-get install {program}"))
}

/// Builds the Kubernetes binaries, unless they exist.
fn build() -> Result<(), String> {
    Tools::find_or_build(&mut |progress| println!("{progress}")).map(drop).map_err(|e| e.to_string())
}
