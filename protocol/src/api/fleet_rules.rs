//! The rules of a fleet: which namespaces may run what in which clusters, what a cluster is trusted with, and who
//! may sign in. The authority signs them, and every member enforces them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::de::{Error as _, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize};

use super::compliance::{ComplianceRule, check_rules};
use super::label_slips::cluster_label_slip;
use super::sign_in_rule::{Grant, SignInRule};
use super::single::load_single;
use super::window::{WINDOW_LABEL, Window};
use super::{API_VERSION, QosClass, Quota, ReleasedChannel, beyond_baseline};
use crate::demands::{Demands, Level, Priority, REGION_LABEL};
use crate::ids::{ClusterName, Namespace};
use crate::objects::{check_kind_entry, check_kinds};
use crate::workload::WorkloadSpec;

/// The `kind` of a file of rules.
pub const RULES_KIND: &str = "FleetRules";
/// Maximum size of the rules as JSON, in bytes.
pub const RULES_BYTES_MAX: usize = 64 << 10;
/// Maximum number of forbidden fields in one refusal.
const FIELDS_NAMED_MAX: usize = 8;

/// The rules. In each list the first entry whose `names` match counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FleetRules {
    api_version: String,
    kind: String,
    #[serde(default, deserialize_with = "unused_metadata", skip_serializing)]
    #[schemars(skip)]
    metadata: (),
    /// The namespaces that may run applications. If the field is left out, all may, at `baseline`.
    #[serde(default, deserialize_with = "listed_namespaces", skip_serializing_if = "Vec::is_empty")]
    namespaces: Vec<NamespaceRule>,
    /// Settings that the fleet assigns to clusters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    clusters: Vec<ClusterRule>,
    /// True to make every cluster private: no series, summary or profile leaves it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    private: bool,
    /// Conditions that every node must meet to keep the level of compliance that it declares. All entries count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compliance: Vec<ComplianceRule>,
    /// The channels that may leave the regions to which sources bind their services.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub released_channels: Vec<ReleasedChannel>,
    /// The identity provider, if people sign in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<SignInRule>,
}

/// Reads the `metadata` that tools expect of every document. A fleet has one set of rules, so it is not kept. Other
/// fields are refused, because rules that are indented too far would be lost in it.
fn unused_metadata<'de, D: Deserializer<'de>>(deserializer: D) -> Result<(), D::Error> {
    const KNOWN: &[&str] = &["name", "namespace", "labels", "annotations"];
    let fields = Option::<BTreeMap<String, IgnoredAny>>::deserialize(deserializer)?.unwrap_or_default();
    match fields.keys().find(|key| !KNOWN.contains(&key.as_str())) {
        Some(key) => Err(D::Error::unknown_field(key, KNOWN)),
        None => Ok(()),
    }
}

/// Reads a field `namespaces` whose absence means all namespaces. Whoever removes its last entry means the
/// opposite, so a list without entries is refused. No release has stored one: they all leave the field out.
///
/// # Errors
/// The list is empty or null.
pub fn listed_namespaces<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    let listed = Option::<Vec<T>>::deserialize(deserializer)?.filter(|entries| !entries.is_empty());
    listed.ok_or_else(|| {
        D::Error::custom("`namespaces` has no entry: name at least one, or leave the field out to mean all")
    })
}

/// Names, each of which may end in `*`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
struct Patterns(Vec<String>);

impl Patterns {
    fn all() -> Self {
        Self(vec!["*".to_owned()])
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|own| own.strip_suffix('*').map_or(own == name, |prefix| name.starts_with(prefix)))
    }

    /// Returns `true` if these patterns match every name that `pattern` matches.
    fn cover(&self, pattern: &str) -> bool {
        // No prefix holds a `*`, so a pattern matches as a name exactly if all of its names do.
        self.matches(pattern)
    }

    fn check(&self, field: &str) -> Result<(), String> {
        let is_valid = |pattern: &&String| {
            let fixed = pattern.strip_suffix('*').unwrap_or(pattern);
            !pattern.is_empty() && fixed.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'))
        };
        match self.0.iter().find(|pattern| !is_valid(pattern)) {
            Some(found) => {
                Err(format!("{field}: found {found:.80?}, expected a name in lower case, which may end in *"))
            }
            None => Ok(()),
        }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum SecurityStandard {
    #[default]
    #[serde(alias = "Baseline")]
    Baseline,
    #[serde(alias = "Privileged")]
    Privileged,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct NamespaceRule {
    /// The namespaces that this entry applies to.
    names: Patterns,
    /// The clusters in which their applications may run.
    #[serde(default = "Patterns::all")]
    clusters: Patterns,
    /// The Pod Security Standard that their pods must meet.
    #[serde(default)]
    pod_security: SecurityStandard,
    /// The highest `qosClass` of their applications.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    max_qos_class: Option<QosClass>,
    /// The amount that each of these namespaces may request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    quota: Option<Quota>,
    /// The kinds that their applications may list in `spec.objects`, in place of the default ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    object_kinds: Option<Vec<String>>,
}

impl NamespaceRule {
    /// Returns `true` if this entry is for the namespace `pattern`, or for all that it stands for.
    fn covers(&self, pattern: &str) -> bool {
        if is_reserved(pattern) && !pattern.ends_with('*') {
            self.names.0.iter().any(|own| own == pattern)
        } else {
            self.names.cover(pattern)
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ClusterRule {
    /// The clusters that this entry applies to.
    names: Patterns,
    /// Other clusters whose nodes may give work to these.
    #[serde(default, skip_serializing_if = "Patterns::is_empty")]
    accept_homes: Patterns,
    /// True to make these clusters private.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    private: bool,
    /// The highest `securityClass` that these clusters may run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    security: Option<String>,
    /// The highest `complianceClass` that these clusters may run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    compliance: Option<String>,
    /// Labels of these clusters. No cluster can declare these keys itself.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, String>,
}

/// Returns `true` for a namespace of Kubernetes or of this system, which no pattern matches.
fn is_reserved(namespace: &str) -> bool {
    namespace == "codeco" || namespace.starts_with("kube-")
}

fn level(text: Option<&String>) -> Option<Level> {
    text?.parse().ok()
}

fn priority_of(class: QosClass) -> Priority {
    match class {
        QosClass::Gold => Priority::Gold,
        QosClass::Silver => Priority::Silver,
        QosClass::BestEffort => Priority::BestEffort,
    }
}

/// Returns a warning for each name of a list's entries for which an earlier entry counts.
fn shadowed<R>(
    list: &str,
    entries: &[R],
    names_of: impl Fn(&R) -> Vec<String>,
    covers: impl Fn(&R, &str) -> bool,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (index, entry) in entries.iter().enumerate() {
        for name in names_of(entry) {
            if let Some(first) = entries[..index].iter().position(|earlier| covers(earlier, &name)) {
                warnings.push(format!(
                    "{list}[{index}] never counts for {name}, because {list}[{first}] matches first"
                ));
            }
        }
    }
    warnings
}

impl FleetRules {
    /// Reads rules from YAML or JSON.
    ///
    /// # Errors
    /// The field and its mistake.
    pub fn parse(text: &str) -> Result<Self, String> {
        let rules = Self::parse_signed(text)?;
        for (index, rule) in rules.clusters.iter().enumerate() {
            let Some(window) = rule.labels.get(WINDOW_LABEL) else { continue };
            window.parse::<Window>().map_err(|expected| {
                format!("clusters[{index}].labels.{WINDOW_LABEL}: found {window:.80?}, expected {expected}")
            })?;
        }
        let signed_len = serde_json::to_string(&rules).map_err(|error| error.to_string())?.len();
        if signed_len > RULES_BYTES_MAX {
            return Err(format!(
                "the rules have {signed_len} bytes as JSON, expected at most {RULES_BYTES_MAX}"
            ));
        }
        Ok(rules)
    }

    /// Reads rules that a hub has accepted. One of 0.2.0 took any window, and a member must not lose all rules by it.
    ///
    /// # Errors
    /// The field and its mistake.
    pub fn parse_signed(text: &str) -> Result<Self, String> {
        if text.len() > RULES_BYTES_MAX {
            return Err(format!("the rules have {} bytes, expected at most {RULES_BYTES_MAX}", text.len()));
        }
        let rules: Self = load_single(text)?.ok_or("found no document, expected the rules")?;
        if (rules.api_version.as_str(), rules.kind.as_str()) != (API_VERSION, RULES_KIND) {
            return Err(format!("expected apiVersion: {API_VERSION} and kind: {RULES_KIND}"));
        }
        for (index, rule) in rules.namespaces.iter().enumerate() {
            rule.names.check(&format!("namespaces[{index}].names"))?;
            rule.clusters.check(&format!("namespaces[{index}].clusters"))?;
            if let Some(quota) = &rule.quota {
                quota.check().map_err(|mistake| format!("namespaces[{index}].quota.{mistake}"))?;
            }
            for entry in rule.object_kinds.iter().flatten() {
                check_kind_entry(entry)
                    .map_err(|mistake| format!("namespaces[{index}].objectKinds: {mistake}"))?;
            }
        }
        for (index, rule) in rules.clusters.iter().enumerate() {
            rule.names.check(&format!("clusters[{index}].names"))?;
            rule.accept_homes.check(&format!("clusters[{index}].acceptHomes"))?;
            for (field, text) in [("security", &rule.security), ("compliance", &rule.compliance)] {
                if let Some(found) = text.as_ref().filter(|text| level(Some(text)).is_none()) {
                    return Err(format!(
                        "clusters[{index}].{field}: found {found:.80?}, expected None, Low, Medium, Good or High"
                    ));
                }
            }
        }
        for (index, released) in rules.released_channels.iter().enumerate() {
            released.check().map_err(|mistake| format!("releasedChannels[{index}].{mistake}"))?;
        }
        check_rules(&rules.compliance)?;
        rules.sign_in.iter().try_for_each(SignInRule::check)?;
        Ok(rules)
    }

    /// Returns warnings about entries that can never count, and about misspelt labels.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let holder = |grant: &Grant| match (&grant.user, &grant.group) {
            (Some(user), _) => format!("user {user}"),
            (None, group) => format!("group {}", group.as_deref().unwrap_or_default()),
        };
        let grants = self.sign_in.as_ref().map_or(&[][..], |rule| &rule.grants);
        let slips = self.clusters.iter().enumerate().flat_map(|(index, rule)| {
            let slips = rule.labels.iter().filter_map(|(key, value)| cluster_label_slip(key, value));
            slips.map(move |slip| format!("clusters[{index}]: {slip}"))
        });
        [
            slips.collect(),
            shadowed("namespaces", &self.namespaces, |rule| rule.names.0.clone(), NamespaceRule::covers),
            shadowed(
                "clusters",
                &self.clusters,
                |rule| rule.names.0.clone(),
                |rule, name| rule.names.cover(name),
            ),
            shadowed(
                "signIn.grants",
                grants,
                |grant| vec![holder(grant)],
                |grant, name| holder(grant) == name,
            ),
        ]
        .concat()
    }

    fn rule_of(&self, namespace: &Namespace) -> Option<&NamespaceRule> {
        self.namespaces.iter().find(|rule| rule.covers(namespace.as_str()))
    }

    /// Returns the clusters and the standard of a namespace, or the reason why it may run nothing.
    fn of_namespace(&self, namespace: &Namespace) -> Result<(Option<&Patterns>, SecurityStandard), String> {
        match self.rule_of(namespace) {
            Some(rule) => Ok((Some(&rule.clusters), rule.pod_security)),
            None if self.namespaces.is_empty() && !is_reserved(namespace.as_str()) => {
                Ok((None, SecurityStandard::Baseline))
            }
            None => Err(format!("the fleet's rules allow no applications in namespace {namespace}")),
        }
    }

    fn of_cluster(&self, cluster: &ClusterName) -> Option<&ClusterRule> {
        self.clusters.iter().find(|rule| rule.names.matches(cluster.as_str()))
    }

    /// Returns `true` if a namespace's workloads may have access to their nodes.
    #[must_use]
    pub fn is_privileged(&self, namespace: &Namespace) -> bool {
        self.rule_of(namespace).is_some_and(|rule| rule.pod_security == SecurityStandard::Privileged)
    }

    /// Returns `true` if the workloads of any namespace may have access to their nodes.
    #[must_use]
    pub fn has_privileged_namespace(&self) -> bool {
        self.namespaces.iter().any(|rule| rule.pod_security == SecurityStandard::Privileged)
    }

    /// Returns the amount that a namespace may request, if it is bounded.
    #[must_use]
    pub fn quota_of(&self, namespace: &Namespace) -> Option<&Quota> {
        self.rule_of(namespace)?.quota.as_ref()
    }

    /// Checks the class of an application. A higher class stops the replicas of lower ones to make room.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn check_class(&self, namespace: &Namespace, priority: Priority) -> Result<(), String> {
        match self.rule_of(namespace).and_then(|rule| rule.max_qos_class) {
            Some(highest) if priority > priority_of(highest) => {
                Err(format!("the fleet's rules allow namespace {namespace} no qosClass above {highest}"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a workload may run anywhere at all.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn check_workload(&self, spec: &WorkloadSpec) -> Result<(), String> {
        let (_, standard) = self.of_namespace(&spec.namespace)?;
        check_kinds(
            &spec.carried(),
            self.rule_of(&spec.namespace).and_then(|rule| rule.object_kinds.as_deref()),
        )?;
        if standard == SecurityStandard::Privileged {
            return Ok(());
        }
        let pod = serde_json::from_str(&spec.pod_spec_json).map_err(|_| "its pod spec cannot be read")?;
        let mut fields = beyond_baseline(&pod);
        let without_tls = spec.programs().into_iter().filter(|program| !program.url.starts_with("https://"));
        fields.extend(without_tls.map(|program| format!("programs[{:.64}].url without https", program.name)));
        fields.truncate(FIELDS_NAMED_MAX);
        if fields.is_empty() {
            return Ok(());
        }
        let (namespace, fields) = (&spec.namespace, fields.join(", "));
        Err(format!(
            "the fleet's rules hold namespace {namespace} to pod security baseline, which forbids {fields}"
        ))
    }

    /// Checks that an application with these demands, in one of `regions` if any, may be given to a cluster.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn check_cluster(
        &self,
        namespace: &Namespace,
        demands: &Demands,
        regions: &[String],
        cluster: &ClusterName,
    ) -> Result<(), String> {
        if self.of_namespace(namespace)?.0.is_some_and(|allowed| !allowed.matches(cluster.as_str())) {
            return Err(format!("the fleet's rules keep namespace {namespace} out of this cluster"));
        }
        self.check_class(namespace, demands.priority)?;
        let rule = self.of_cluster(cluster);
        let granted = [
            ("security", demands.security, level(rule.and_then(|rule| rule.security.as_ref()))),
            ("compliance", demands.compliance, level(rule.and_then(|rule| rule.compliance.as_ref()))),
        ];
        // `Low`, the default of manifests, demands nothing.
        if let Some((kind, wanted, _)) =
            granted.iter().find(|(_, wanted, has)| has.unwrap_or_default().max(Level::Low) < *wanted)
        {
            return Err(format!("the fleet's rules do not give this cluster {kind} {wanted}"));
        }
        let region = rule.and_then(|rule| rule.labels.get(REGION_LABEL));
        if !regions.is_empty()
            && self.sets_label(REGION_LABEL)
            && !region.is_some_and(|own| regions.contains(own))
        {
            return Err(format!(
                "the fleet's rules do not put this cluster in region {}",
                regions.join(" or ")
            ));
        }
        Ok(())
    }

    /// Returns `true` if `cluster` takes work from the nodes of another cluster, `home`.
    #[must_use]
    pub fn accepts_home(&self, cluster: &ClusterName, home: &ClusterName) -> bool {
        self.of_cluster(cluster).is_some_and(|rule| rule.accept_homes.matches(home.as_str()))
    }

    /// Returns `true` if the rules make `cluster` private. They cannot make one open.
    #[must_use]
    pub fn makes_private(&self, cluster: &ClusterName) -> bool {
        self.private || self.of_cluster(cluster).is_some_and(|rule| rule.private)
    }

    /// Returns `true` if the rules set this label for any cluster, so that no cluster can declare it itself.
    #[must_use]
    pub fn sets_label(&self, key: &str) -> bool {
        self.clusters.iter().any(|rule| rule.labels.contains_key(key))
    }

    /// Returns the region in which the rules put a cluster.
    #[must_use]
    pub fn region_of(&self, cluster: &ClusterName) -> Option<&str> {
        self.of_cluster(cluster)?.labels.get(REGION_LABEL).map(String::as_str)
    }

    /// Corrects the labels that a cluster claims. A key that the rules set for any cluster is theirs for all.
    pub fn correct_labels(&self, cluster: &ClusterName, labels: &mut BTreeMap<String, String>) {
        labels.retain(|key, _| !self.sets_label(key));
        labels.extend(self.of_cluster(cluster).into_iter().flat_map(|rule| rule.labels.clone()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules(body: &str) -> Result<FleetRules, String> {
        FleetRules::parse(&format!("apiVersion: {API_VERSION}\nkind: FleetRules\n{body}"))
    }

    fn cluster(name: &str) -> ClusterName {
        ClusterName::new(name).unwrap()
    }

    fn check(rules: &FleetRules, namespace: &str, security: Level, regions: &[&str], at: &str) -> String {
        let (demands, namespace) =
            (Demands { security, ..Demands::default() }, Namespace::new(namespace).unwrap());
        let regions: Vec<String> = regions.iter().map(ToString::to_string).collect();
        rules.check_cluster(&namespace, &demands, &regions, &cluster(at)).err().unwrap_or_default()
    }

    #[test]
    fn first_matching_entry_counts_and_no_pattern_opens_a_system_namespace() {
        let listed = rules(
            "namespaces: [{names: [shop], clusters: [store-*]}, {names: [kube-public], podSecurity: Privileged}, \
             {names: ['s*', 'k*']}]",
        )
        .unwrap();
        let bare = rules("").unwrap();
        for (rules, namespace, at, refusal) in [
            (&listed, "shop", "store-1", ""),
            (&listed, "shop", "plant-1", "keep namespace shop out"),
            (&listed, "shop-2", "plant-1", ""),
            (&listed, "other", "store-1", "no applications in namespace other"),
            (&listed, "kube-system", "store-1", "no applications"),
            (&listed, "kube-public", "store-1", ""),
            (&bare, "other", "store-1", ""),
            (&bare, "codeco", "store-1", "no applications"),
        ] {
            let found = check(rules, namespace, Level::None, &[], at);
            assert!(
                found.contains(refusal) && found.is_empty() == refusal.is_empty(),
                "{namespace} {at}: {found}"
            );
        }
        let is_privileged = |name| listed.is_privileged(&Namespace::new(name).unwrap());
        assert_eq!(["kube-public", "shop", "other"].map(is_privileged), [true, false, false]);
    }

    #[test]
    fn levels_labels_and_homes_come_from_the_rules_alone() {
        let body = format!(
            "clusters: [{{names: [vault], security: good, acceptHomes: [plant-*], labels: {{{REGION_LABEL}: eu}}}}]"
        );
        let rules = rules(&body).unwrap();
        assert_eq!(check(&rules, "a", Level::Good, &["us", "eu"], "vault"), "");
        assert!(check(&rules, "a", Level::High, &[], "vault").ends_with("security High"));
        assert!(check(&rules, "a", Level::Medium, &[], "kiosk").ends_with("security Medium"));
        assert_eq!(check(&rules, "a", Level::Low, &[], "kiosk"), "");
        assert!(check(&rules, "a", Level::None, &["eu"], "kiosk").ends_with("region eu"));
        let claimed =
            BTreeMap::from([(REGION_LABEL.to_owned(), "us".to_owned()), ("a".to_owned(), "b".to_owned())]);
        for (name, expected) in [("vault", vec!["b", "eu"]), ("kiosk", vec!["b"])] {
            let mut labels = claimed.clone();
            rules.correct_labels(&cluster(name), &mut labels);
            assert_eq!(labels.values().collect::<Vec<_>>(), expected);
        }
        let accepts = |(at, home)| rules.accepts_home(&cluster(at), &cluster(home));
        assert_eq!(
            [("vault", "plant-1"), ("vault", "kiosk"), ("kiosk", "vault")].map(accepts),
            [true, false, false]
        );
    }

    #[test]
    fn mistakes_name_their_field_and_valid_rules_survive_json() {
        let sign_in = |issuer: &str, grant: &str| {
            format!("signIn: {{issuer: '{issuer}', clientId: c, grants: [{grant}]}}")
        };
        for (body, expected) in [
            ("namespaces: [{name: [a]}]".to_owned(), "namespaces[0]: unknown field `name`"),
            ("namespaces: [{names: ['a*b']}]".to_owned(), "namespaces[0].names: found \"a*b\""),
            ("clusters: [{names: [a], security: best}]".to_owned(), "clusters[0].security"),
            (sign_in("http://example.org", ""), "expected an https:// URL"),
            (sign_in("http://127.0.0.1:1@example.org", ""), "expected an https:// URL"),
            (sign_in("https://a", "{role: admin}"), "either user or group"),
            (sign_in("https://a", "{group: g, role: admin, namespaces: [a]}"), "cannot be confined"),
            (sign_in("https://a", "{user: u, role: root}"), "found role \"root\""),
            ("namespaces:\n# - names: [shop]".to_owned(), "`namespaces` has no entry"),
            ("namespaces: []".to_owned(), "`namespaces` has no entry"),
            (
                sign_in("https://a", "{group: g, role: viewer, namespaces: []}"),
                "grants[0]: `namespaces` has no",
            ),
            (
                sign_in("https://a", "{group: g, role: viewer, namespaces: }"),
                "grants[0]: `namespaces` has no",
            ),
            ("namespaces: [{names: [a], quota: {cpu: much}}]".to_owned(), "namespaces[0].quota.cpu: found"),
            ("namespaces: [{names: [a], maxQosClass: Tin}]".to_owned(), "namespaces[0].maxQosClass"),
            ("namespaces: [{names: [a], objectKinds: ['*']}]".to_owned(), "namespaces[0].objectKinds: found"),
            ("#".repeat(RULES_BYTES_MAX), "expected at most"),
        ] {
            let error = rules(&body).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let valid = rules(&sign_in("https://a", "{user: u, role: viewer}")).unwrap();
        assert_eq!(FleetRules::parse(&serde_json::to_string(&valid).unwrap()), Ok(valid));
    }

    #[test]
    fn privacy_is_that_of_the_fleet_or_of_the_first_matching_entry() {
        let private_in =
            |body| ["vault", "kiosk"].map(|name| rules(body).unwrap().makes_private(&cluster(name)));
        assert_eq!(private_in(""), [false, false]);
        assert_eq!(private_in("clusters: [{names: [kiosk]}, {names: ['*'], private: true}]"), [true, false]);
        assert_eq!(private_in("private: true\nclusters: [{names: [kiosk], private: false}]"), [true, true]);
    }

    #[test]
    fn class_and_quota_are_those_of_the_namespace() {
        let bounded =
            rules("namespaces: [{names: [shop], maxQosClass: Silver, quota: {cpu: 4}}, {names: ['*']}]");
        let bounded = bounded.unwrap();
        let is_allowed = |namespace: &str, priority| {
            let demands = Demands { priority, ..Demands::default() };
            bounded.check_cluster(&namespace.parse().unwrap(), &demands, &[], &cluster("a")).is_ok()
        };
        assert!(is_allowed("shop", Priority::BestEffort) && is_allowed("shop", Priority::Silver));
        assert!(!is_allowed("shop", Priority::Gold) && is_allowed("bank", Priority::Gold));
        assert!(bounded.quota_of(&"shop".parse().unwrap()).is_some());
        assert!(bounded.quota_of(&"bank".parse().unwrap()).is_none());
        assert_eq!(FleetRules::parse(&serde_json::to_string(&bounded).unwrap()), Ok(bounded));
    }

    #[test]
    fn rules_without_new_fields_are_stored_as_0_2_0_stores_them() {
        let stored = concat!(
            r#"{"apiVersion":"codeco.he-codeco.eu/v1alpha1","kind":"FleetRules","#,
            r#""namespaces":[{"names":["shop"],"clusters":[],"podSecurity":"baseline"}],"#,
            r#""signIn":{"issuer":"https://a","clientId":"c","scopes":["email"],"nameClaim":"email","#,
            r#""groupsClaim":"groups","hours":8,"grants":[{"group":"g","role":"operator"}]}}"#
        );
        let opened = FleetRules::parse(stored).unwrap();
        assert_eq!(serde_json::to_string(&opened).unwrap(), stored);
        assert!(check(&opened, "shop", Level::None, &[], "a").contains("keep namespace shop out"));
    }

    #[test]
    fn entry_that_an_earlier_one_covers_is_warned_of() {
        let body = "namespaces: [{names: [team-a, 'k*']}, {names: [team-*]}, {names: [team-b*, kube-system]}]\n\
                    clusters: [{names: ['*']}, {names: [vault]}]\n\
                    signIn: {issuer: 'https://a', clientId: c, grants: \
                    [{group: g, role: admin}, {user: g, role: admin}, {group: g, role: viewer}]}";
        assert_eq!(
            rules(body).unwrap().warnings(),
            [
                "namespaces[2] never counts for team-b*, because namespaces[1] matches first",
                "clusters[1] never counts for vault, because clusters[0] matches first",
                "signIn.grants[2] never counts for group g, because signIn.grants[0] matches first",
            ]
        );
    }
}
