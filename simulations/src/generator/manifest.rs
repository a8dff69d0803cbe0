//! Draws manifests as YAML, from every field of the application model.

use std::fmt::{self, Display};

use codeco_protocol::api::{API_VERSION, CodecoApp, KIND, load_manifests};

use super::overrides::{Counts, Variety};
use super::sites::{CLAIM, OCM_PLACEMENT, TIER_LABEL};
use super::{Dice, Sizing, Sourcing, listed, scaling};

/// The namespace of all drawn applications.
pub(crate) const NAMESPACE: &str = "default";
/// The names of the services of a drawn application. Most have only the first.
pub(crate) const SERVICE_NAMES: [&str; 2] = ["s", "t"];
/// Maximum number of texts drawn for one manifest. The reader refuses some for their conflicting rules.
const TRIES_MAX: usize = 64;
/// The chance of a field that seldom decides anything, in per cent.
const SELDOM: u32 = 8;

listed! {
    /// The part of the model that most manifests of one run use, so that its features meet each other.
    pub Focus {
        /// All parts alike.
        Anything,
        /// Services with `each`.
        Places,
        /// Jobs, with and without a schedule.
        Jobs,
        /// Volume claims and host paths.
        Data,
        /// Changes in waves, and rollbacks.
        Waves,
    }
}

impl Focus {
    /// Returns the focus of a seed. The seeds take turns.
    #[must_use]
    pub fn for_seed(seed: u64) -> Self {
        Self::ALL[usize::try_from(seed % Self::ALL.len() as u64).unwrap_or(0)]
    }
}

/// The requests in the manifests of one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requests {
    /// Small, and always promised in full.
    Modest,
    /// So large that nodes fill up, and mostly with consent to be admitted by use.
    Generous,
}

impl Requests {
    /// Returns the requests of a seed. Every third has generous ones, and a fleet that learns.
    pub(crate) fn for_seed(seed: u64) -> Self {
        if seed % 3 == 2 { Self::Generous } else { Self::Modest }
    }

    fn draw(self, rng: &mut fastrand::Rng) -> String {
        match self {
            Self::Modest => format!("{{cpu: {}m, memory: 32Mi}}", rng.u32(1..=4) * 100),
            Self::Generous => {
                format!("{{cpu: {}m, memory: {}Mi}}", rng.u32(2..=8) * 100, rng.u32(2..=8) * 256)
            }
        }
    }
}

/// A YAML mapping in flow style.
#[derive(Default)]
struct Mapping(Vec<String>);

impl Mapping {
    fn set(&mut self, key: &str, value: impl Display) {
        self.0.push(format!("{key}: {value}"));
    }

    fn has(&self, key: &str) -> bool {
        self.0.iter().any(|entry| entry.split(':').next() == Some(key))
    }

    /// Sets `key` to one of `values` with the given probability.
    fn draw(&mut self, rng: &mut fastrand::Rng, percent: u32, key: &str, values: &[&str]) {
        if rng.chance(percent) {
            self.set(key, rng.pick(values));
        }
    }
}

impl Display for Mapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{}}}", self.0.join(", "))
    }
}

/// The choices for a service on which several of its fields depend.
struct Shape {
    is_scaled: bool,
    is_job: bool,
    has_data: bool,
    is_green: bool,
    each: Option<&'static str>,
}

/// Draws the manifests of one run.
#[derive(Debug, Clone)]
pub struct Generator {
    pub(crate) focus: Focus,
    pub(crate) requests: Requests,
    pub(crate) variety: Variety,
    pub(crate) sourcing: Sourcing,
    pub(crate) sizing: Sizing,
    pub(crate) flaps: bool,
    /// A cluster and one of its nodes, which `values` and `overrides` name.
    pub(crate) cluster: String,
    pub(crate) node: String,
}

impl Default for Generator {
    fn default() -> Self {
        Self::for_seed(0, String::new(), String::new())
    }
}

impl Generator {
    /// Returns the generator of a seed, for a fleet with this cluster and node.
    #[must_use]
    pub fn for_seed(seed: u64, cluster: String, node: String) -> Self {
        Self {
            focus: Focus::for_seed(seed),
            requests: Requests::for_seed(seed),
            variety: Variety::for_seed(seed),
            sourcing: Sourcing::None,
            sizing: Sizing::for_seed(seed),
            flaps: seed % 19 >= 16,
            cluster,
            node,
        }
    }

    /// Draws a manifest that the reader accepts.
    pub fn manifest(&self, name: &str, rng: &mut fastrand::Rng) -> CodecoApp {
        let mut refusals = Vec::new();
        for _ in 0..TRIES_MAX {
            match load_manifests("drawn.yaml", &self.text(name, rng)) {
                Ok(mut manifests) => return manifests.remove(0),
                Err(errors) => refusals = errors,
            }
        }
        unreachable!("the reader refuses every drawn manifest: {refusals:?}")
    }

    /// Returns the chance of a feature that belongs to `focus`, in per cent.
    fn chance_of(&self, focus: Focus) -> u32 {
        match (self.focus, focus) {
            (own, _) if own == focus => 90,
            (Focus::Anything, _) | (_, Focus::Places) | (Focus::Places, Focus::Waves) => 30,
            _ => SELDOM,
        }
    }

    fn text(&self, name: &str, rng: &mut fastrand::Rng) -> String {
        let mut metadata = Mapping::default();
        metadata.set("name", name);
        metadata.draw(rng, 50, "namespace", &[NAMESPACE]);
        metadata.draw(rng, SELDOM, "labels", &["{team: blue}"]);
        metadata.draw(rng, SELDOM, "annotations", &["{note: drawn}"]);
        let mut spec = intents(name, rng);
        let is_green = rng.chance(20);
        if is_green {
            spec.set("performanceProfile", "Greenness");
        } else {
            spec.draw(rng, 40, "performanceProfile", &["Resilience", "Latency", "Cost", "Balanced"]);
        }
        let names: &[&str] = if rng.chance(30) { &SERVICE_NAMES } else { &SERVICE_NAMES[..1] };
        let mut services = Vec::new();
        let mut placement = Mapping::default();
        let mut rules_by_service = Mapping::default();
        for service_name in names {
            let is_scaled = self.sizing.chance(if self.focus == Focus::Jobs { 50 } else { 80 }, rng);
            let kinds: &[&str] = if is_scaled { &["cluster"] } else { &["node", "cluster"] };
            let shape = Shape {
                is_scaled,
                is_job: rng.chance(self.chance_of(Focus::Jobs)) && !is_scaled,
                has_data: rng.chance(self.chance_of(Focus::Data)),
                is_green,
                each: rng.chance(self.chance_of(Focus::Places)).then(|| rng.pick(kinds)),
            };
            let mut service = Mapping::default();
            service.set("serviceName", service_name);
            service.set("podspec", pod(&shape, self.requests, rng));
            if *service_name == "t" && rng.chance(50) {
                service.set("serviceChannels", format_args!("[{}]", channel(name, rng)));
            }
            exposure(
                &mut service,
                &format!("{name}-{service_name}"),
                &mut fastrand::Rng::with_seed(!rng.get_seed()),
            );
            services.push(service.to_string());
            let rules = self.rules(&shape, rng);
            if names.len() == 1 && rng.chance(70) {
                placement = rules;
            } else {
                rules_by_service.set(service_name, rules);
            }
        }
        placement.set("services", rules_by_service);
        placement.draw(rng, 15, "adoptAfter", &["2s"]);
        if rng.chance(self.chance_of(Focus::Waves)) {
            placement.set("rollout", rollout(rng));
        }
        spec.set("codecoapp-msspec", format_args!("[{}]", services.join(", ")));
        spec.set("placement", placement);
        // A generator of its own leaves the other draws of a seed as they are.
        objects(&mut spec, &mut fastrand::Rng::with_seed(!rng.get_seed()));
        spec.draw(
            &mut fastrand::Rng::with_seed(rng.get_seed().rotate_left(13)),
            20,
            "openServices",
            &["true", "true", "false"],
        );
        pins(&mut spec, &services[0], &mut fastrand::Rng::with_seed(rng.get_seed().rotate_left(7)));
        format!("apiVersion: {API_VERSION}\nkind: {KIND}\nmetadata: {metadata}\nspec: {spec}\n")
    }

    fn rules(&self, shape: &Shape, rng: &mut fastrand::Rng) -> Mapping {
        let mut rules = Mapping::default();
        match shape.each {
            Some(each) => rules.set("each", each),
            None if shape.is_scaled => {}
            None if self.requests == Requests::Generous => rules.set("replicas", rng.pick(&[1, 3, 4, 6])),
            None => rules.draw(rng, 85, "replicas", &["1", "2", "3", "3"]),
        }
        if shape.is_scaled {
            rules.set("autoscale", scaling::written(&scaling::draw_autoscale(rng)));
        }
        if rng.chance(15) {
            let mut values = Mapping::default();
            values.set(&self.cluster, "{SITE: one}");
            if shape.each == Some("node") {
                values.set(&format!("{}/{}", self.cluster, self.node), "{SITE: two}");
            }
            rules.set("values", values);
        }
        if shape.is_job {
            // These are due once in a run, again and again, and never.
            rules.draw(rng, 60, "schedule", &["'0 22 * * *'", "'0 22 * * *'", "'@every 7s'", "'@daily'"]);
            // In these zones the drawn evening is 22:00 and midnight, so each makes another daily schedule due.
            if rules.has("schedule") {
                rules.draw(rng, 25, "timeZone", &["Europe/Lisbon", "Europe/Athens"]);
            }
            rules.draw(rng, 25, "backoffLimit", &["0", "2"]);
        }
        match (shape.is_green, shape.is_job) {
            (true, true) => rules.draw(rng, 50, "startWithin", &["5s"]),
            (true, false) => rules.draw(rng, 50, "followCarbon", &["true", "false"]),
            (false, _) => {}
        }
        rules.draw(rng, SELDOM, "minReady", &["500ms"]);
        rules.draw(rng, SELDOM, "ocmPlacement", &[OCM_PLACEMENT]);
        rules.draw(
            rng,
            if shape.each.is_some() { 40 } else { 15 },
            "clusterSelector",
            &[&format!("{{{TIER_LABEL}: edge}}")],
        );
        rules.draw(rng, 20, "nodeSelector", &["{disk: ssd}"]);
        rules.draw(rng, SELDOM, "residency", &["[eu]", "[eu, us]"]);
        rules.draw(rng, 20, "spread", &["{maxPerNode: 1}", "{maxPerCluster: 1}", "{maxPerZone: 2}"]);
        rules.draw(rng, 60, "partitionPolicy", &["fence", "fence", "autonomous"]);
        rules.draw(rng, if self.focus == Focus::Waves { 60 } else { 25 }, "lostAfter", &["3s", "8s"]);
        rules.draw(rng, 25, "onReconnect", &["keepOriginal", "keepNewest", "longestRunning", "bestScore"]);
        rules.draw(rng, SELDOM, "coldStart", &["askHome", "alone"]);
        rules.draw(rng, 25, "dataPolicy", &["stay", "leaveBehind"]);
        let budgets = ["{maxUnavailable: 0}", "{maxUnavailable: 1}", "{maxUnavailable: 2}"];
        rules.draw(rng, 35, "disruptionBudget", &budgets);
        if self.variety == Variety::Overridden && rng.chance(70) {
            let is_plain =
                !shape.is_job && !shape.has_data && !rules.0.contains(&"partitionPolicy: fence".to_owned());
            rules.set("overrides", self.overrides(Counts::of(shape.each, is_plain), rng));
        }
        if self.requests == Requests::Generous {
            let both = "{cpu: use, memory: use}";
            rules.draw(rng, 80, "admitBy", &[both, both, both, "{cpu: use}", "{cpu: request, memory: use}"]);
        }
        let own_rng = &mut fastrand::Rng::with_seed(!rng.get_seed());
        if let Some(needs) = self.sourcing.draw_needs(own_rng) {
            rules.set("needs", needs);
            if own_rng.chance(40) && !shape.is_scaled {
                rules.0.retain(|entry| !entry.starts_with("replicas:") && !entry.starts_with("each:"));
                rules.set("each", "source");
            }
        }
        rules
    }
}

fn intents(name: &str, rng: &mut fastrand::Rng) -> Mapping {
    let mut spec = Mapping::default();
    spec.draw(rng, SELDOM, "appName", &[name]);
    spec.draw(rng, 25, "qosClass", &["Gold", "Silver", "BestEffort"]);
    spec.draw(rng, SELDOM, "securityClass", &["High", "Good", "Medium", "Low", "None"]);
    spec.draw(rng, SELDOM, "complianceClass", &["High", "Medium", "Low"]);
    spec.draw(rng, SELDOM / 2, "appEnergyLimit", &["'10'", "'80'"]);
    spec.draw(rng, 40, "appFailureTolerance", &["High", "High", "Medium", "Low"]);
    spec
}

fn pod(shape: &Shape, requests: Requests, rng: &mut fastrand::Rng) -> Mapping {
    let mut container = Mapping::default();
    container.set("name", "main");
    container.set("image", format_args!("'app:{}'", rng.u16(..)));
    container.draw(rng, SELDOM, "command", &["[serve]"]);
    container.draw(rng, SELDOM, "args", &["[quietly]"]);
    container.draw(rng, SELDOM, "workingDir", &["/srv"]);
    let variables =
        ["[{name: MODE, value: fast}]", "[{name: KEY, valueFrom: {secretKeyRef: {name: keys, key: a}}}]"];
    container.draw(rng, 20, "env", &variables);
    let ports = ["[{containerPort: 80, name: web}]", "[{containerPort: 80, hostPort: 8080}]"];
    container.draw(rng, 20, "ports", &ports);
    let probes = ["{exec: {command: [check]}}", "{tcpSocket: {port: 80}}"];
    container.draw(&mut fastrand::Rng::with_seed(!rng.get_seed()), 20, "readinessProbe", &probes);
    let kind = rng.pick(&["requests", "requests", "limits"]);
    container.set("resources", format_args!("{{{kind}: {}}}", requests.draw(rng)));
    if shape.has_data {
        container.set("volumeMounts", "[{name: data, mountPath: /data}]");
    }
    let mut pod = Mapping::default();
    pod.set("containers", format_args!("[{container}]"));
    // A simulated copy takes up to one and a half seconds to stop.
    pod.set("terminationGracePeriodSeconds", 2);
    if shape.is_job {
        pod.set("restartPolicy", rng.pick(&["Never", "OnFailure"]));
    } else {
        pod.draw(rng, SELDOM, "restartPolicy", &["Always"]);
    }
    if shape.has_data {
        let claim = format!("[{{name: data, persistentVolumeClaim: {{claimName: {CLAIM}}}}}]");
        let folder = "[{name: data, hostPath: {path: /srv/data, type: DirectoryOrCreate}}]";
        pod.set("volumes", rng.pick(&[claim.as_str(), claim.as_str(), folder]));
    } else {
        pod.draw(rng, SELDOM, "volumes", &["[{name: scratch, emptyDir: {}}]"]);
    }
    pod.draw(rng, SELDOM, "nodeSelector", &["{disk: ssd}"]);
    pod.draw(rng, SELDOM, "schedulerName", &["default-scheduler"]);
    pod
}

/// Draws a channel to the service `s`. Simulated links carry about a hundred bits a second.
fn channel(app: &str, rng: &mut fastrand::Rng) -> Mapping {
    let mut receiver = Mapping::default();
    receiver.set("serviceName", "s");
    receiver.draw(rng, 30, "appName", &[app, "another"]);
    receiver.draw(rng, 60, "port", &["80", "81"]);
    let mut settings = Mapping::default();
    if rng.chance(30) {
        settings.set("frameSize", "'5'");
        settings.set("sendInterval", "1s");
    } else {
        settings.set(rng.pick(&["minBandwidth", "bandwidth"]), "'40'");
    }
    settings.draw(rng, 30, "maxDelay", &["20ms"]);
    let mut channel = Mapping::default();
    channel.set("otherService", receiver);
    channel.set("advancedChannelSettings", settings);
    channel.draw(rng, 50, "channelName", &["link"]);
    channel.draw(rng, 70, "serviceClass", &["ASSURED", "BESTEFFORT"]);
    channel
}

fn rollout(rng: &mut fastrand::Rng) -> Mapping {
    let mut rollout = Mapping::default();
    rollout.set("waves", rng.pick(&["[1]", "[1]", "[1, 2]", "[30%, 100%]", "[{group: canary}]"]));
    // The default of a minute would outlast a run.
    rollout.set("soak", rng.pick(&["2s", "5s"]));
    if rng.chance(40) {
        rollout.set("autoRollback", true);
        rollout.set("progressDeadline", rng.pick(&["4s", "6s"]));
    } else {
        rollout.draw(rng, SELDOM, "autoRollback", &["false"]);
        rollout.draw(rng, 60, "progressDeadline", &["6s", "15s"]);
    }
    rollout.draw(rng, 25, "maxFailures", &["0", "1"]);
    rollout.draw(rng, 15, "emergency", &["leak"]);
    rollout
}

/// Draws the fields that only a runtime reads. To the cores they are a part of the workload like any other.
fn exposure(service: &mut Mapping, name: &str, rng: &mut fastrand::Rng) {
    let metadata = "labels: {team: blue}, annotations: {note: drawn}";
    service.draw(rng, SELDOM, "podMetadata", &[&format!("{{{metadata}}}")]);
    let port = "{name: web, port: 80, targetPort: 8080, nodePort: 30080, protocol: TCP}";
    service.draw(
        rng,
        SELDOM,
        "service",
        &[&format!("{{name: {name}, type: NodePort, {metadata}, ports: [{port}]}}")],
    );
    let program =
        format!("name: serve, architecture: arm64, url: 'https://f.example/s', sha256: {}", "a".repeat(64));
    service.draw(rng, SELDOM, "programs", &[&format!("[{{{program}}}]")]);
    // A service with a claim is fenced already, so this changes none of its rules.
    if service.to_string().contains("claimName") {
        let settings = "{serviceName: peers, volumeClaimTemplates: [{metadata: {name: own}, spec: {}}]}";
        service.draw(rng, SELDOM, "statefulSet", &[settings]);
    }
}

/// Lists objects, as a home has pinned them. Another digest is an in-place update.
fn objects(spec: &mut Mapping, rng: &mut fastrand::Rng) {
    if !rng.chance(20) {
        return;
    }
    let account = "apiVersion: v1, kind: ServiceAccount, name: puller";
    let secret = "apiVersion: v1, kind: Secret, name: registry";
    let digest = rng.pick(&["a", "b"]).repeat(64);
    let service = "apiVersion: v1, kind: Service, name: all";
    let network = r#"'{"selector": {"app.kubernetes.io/managed-by": "codeco"}, "ports": [{"port": 80}]}'"#;
    spec.set("objects", format_args!("[{{{account}}}, {{{service}}}]"));
    spec.set(
        "contents",
        format_args!(
            "[{{{secret}, digest: {digest}}}, {{{account}, digest: {digest}, pullSecrets: [registry]}}, \
             {{{service}, digest: {digest}, network: {network}}}]"
        ),
    );
}

/// Pins the image of `service`, as a home does. To the cores another digest is another image.
fn pins(spec: &mut Mapping, service: &str, rng: &mut fastrand::Rng) {
    let image = service.split('\'').find(|text| text.starts_with("app:"));
    if let Some(image) = image.filter(|_| rng.chance(20)) {
        let digest = rng.pick(&["a", "b"]).repeat(64);
        spec.set("images", format_args!("[{{name: '{image}', digest: 'sha256:{digest}'}}]"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::Drawn;

    #[test]
    fn every_field_of_the_schema_is_drawn() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut drawn = Drawn::default();
        let generator = Generator {
            flaps: false,
            focus: Focus::Anything,
            requests: Requests::Generous,
            variety: Variety::Overridden,
            sourcing: Sourcing::Needed,
            sizing: Sizing::Scaled,
            cluster: "east".into(),
            node: "n10".into(),
        };
        for _ in 0..1_000 {
            drawn.count_fields(&generator.manifest("alpha", &mut rng));
        }
        let mut missing = drawn.missing();
        missing.retain(|label| label.starts_with("field "));
        assert_eq!(missing, Vec::<String>::new(), "draw these, and let an invariant judge their effect");
    }
}
