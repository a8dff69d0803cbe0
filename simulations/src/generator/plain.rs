//! Builds plain applications, which have no manifest and none of its features.

use codeco_placement::home::{AppSpec, ServiceSpec};
use codeco_protocol::demands::Demands;
use codeco_protocol::ids::{AppName, AppUid, Namespace};
use codeco_protocol::messages::{AppContext, Profile};
use codeco_protocol::resources::Resources;
use codeco_protocol::units::{BitsPerSecond, Micros};
use codeco_protocol::workload::{ChannelSpec, PartitionPolicy, RestartPolicy, WorkloadSpec};

use super::{NAMESPACE, SERVICE_NAMES};

pub(crate) const PROFILES: [Profile; 4] =
    [Profile::Balanced, Profile::Resilience, Profile::Greenness, Profile::Cost];

pub(crate) fn label<T: std::str::FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| unreachable!("{text} is an RFC 1123 label"))
}

/// Returns a uid that is easy to read in the log: the hex digit `a`, followed by a serial number.
pub(crate) fn uid(serial: u32) -> AppUid {
    AppUid(u128::from(0xa000_0000 + serial) << 96)
}

pub(crate) fn workload(app: &AppName, resources: Resources, partition: PartitionPolicy) -> WorkloadSpec {
    WorkloadSpec {
        namespace: label::<Namespace>(NAMESPACE),
        app: app.clone(),
        generation: 0,
        containers: Vec::new(),
        restart: RestartPolicy::Always,
        stop_grace: Micros::from_secs(1),
        resources,
        partition,
        pod_spec_json: String::new(),
        lost_after: None,
        settings: Default::default(),
        checkpoint: None,
        extensions: Default::default(),
    }
}

/// Returns a service of which one in `ssd_odds` needs a node with an SSD.
pub(crate) fn service(
    name: &str,
    replicas: u32,
    spec: WorkloadSpec,
    ssd_odds: u8,
    rng: &mut fastrand::Rng,
) -> ServiceSpec {
    ServiceSpec {
        name: label(name),
        replicas,
        spec,
        node_selector: if rng.u8(0..ssd_odds) == 0 {
            vec![("disk".into(), "ssd".into())]
        } else {
            Vec::new()
        },
        cluster_selector: Vec::new(),
        max_unavailable: rng.u32(1..=2),
        on_reconnect: Default::default(),
        spread: Default::default(),
        regions: Vec::new(),
    }
}

/// Returns a channel between the two services. Not every link has the capacity for it.
pub(crate) fn channel() -> ChannelSpec {
    ChannelSpec {
        name: "link".into(),
        from: label(SERVICE_NAMES[0]),
        to_app: None,
        to: label(SERVICE_NAMES[1]),
        port: None,
        assured: true,
        bandwidth: Some(BitsPerSecond(40)),
        delay_max: None,
    }
}

pub(crate) fn app(uid: AppUid, name: AppName, profile: Profile, services: Vec<ServiceSpec>) -> AppSpec {
    let copies = services.iter().map(|service| (service.name.clone(), service.replicas)).collect();
    let demands = Demands { copies, ..Demands::default() };
    let context =
        AppContext { uid, namespace: label(NAMESPACE), name, profile, channels: Vec::new(), demands };
    AppSpec { context, services, manifest_json: String::new() }
}
