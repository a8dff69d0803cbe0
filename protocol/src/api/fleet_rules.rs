//! The rules of a fleet: which namespaces may run what in which clusters, what a cluster is trusted with, and who
//! may sign in. The authority signs them, and every member enforces them.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::read::Report;
use super::tree::{self, TreeError};
use super::{API_VERSION, beyond_baseline};
use crate::demands::{Demands, Level, REGION_LABEL};
use crate::ids::{ClusterName, Namespace};
use crate::workload::WorkloadSpec;

/// The `kind` of a file of rules.
pub const RULES_KIND: &str = "FleetRules";
/// Maximum size of the rules as JSON, in bytes.
pub const RULES_BYTES_MAX: usize = 64 << 10;
/// Maximum number of forbidden fields in one refusal.
const FIELDS_NAMED_MAX: usize = 8;
/// Longest sign-in, in hours.
const HOURS_MAX: u32 = 24 * 30;

/// The rules. In each list the first entry whose `names` match counts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FleetRules {
    api_version: String,
    kind: String,
    /// The namespaces that may run applications. Without entries all may, at `baseline`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    namespaces: Vec<NamespaceRule>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    clusters: Vec<ClusterRule>,
    /// The identity provider, if people sign in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<SignInRule>,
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
    names: Patterns,
    #[serde(default = "Patterns::all")]
    clusters: Patterns,
    #[serde(default)]
    pod_security: SecurityStandard,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct ClusterRule {
    names: Patterns,
    /// Other clusters whose nodes may give work to these.
    #[serde(default, skip_serializing_if = "Patterns::is_empty")]
    accept_homes: Patterns,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    security: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    compliance: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, String>,
}

/// Sign-in by OpenID Connect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SignInRule {
    /// URL of the provider, as its ID tokens name it.
    pub issuer: String,
    /// The client for which ID tokens must be issued.
    pub client_id: String,
    /// Certificates of the provider's authorities, PEM; without them the system's are trusted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    /// The scopes that `codeco login` asks for besides `openid`.
    #[serde(default = "default_scopes")]
    pub scopes: Vec<String>,
    /// The claim that names a person.
    #[serde(default = "default_name_claim")]
    pub name_claim: String,
    /// The claim that lists their groups.
    #[serde(default = "default_groups_claim")]
    pub groups_claim: String,
    /// Lifetime of the token that a person gets.
    #[serde(default = "default_hours")]
    pub hours: u32,
    /// The first grant that matches a person counts.
    pub grants: Vec<Grant>,
}

fn default_scopes() -> Vec<String> {
    vec![default_name_claim()]
}

fn default_name_claim() -> String {
    "email".to_owned()
}

fn default_groups_claim() -> String {
    "groups".to_owned()
}

fn default_hours() -> u32 {
    8
}

/// The rights of one person or group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Grant {
    /// The person's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// The group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// `viewer`, `operator` or `admin`.
    pub role: String,
    /// The namespaces to which the token is confined; none for the whole fleet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub namespaces: Vec<Namespace>,
}

/// Maximum number of namespaces of one token.
pub const TOKEN_NAMESPACES_MAX: usize = 8;

/// Returns `true` if no one on the way can read or change what is sent to `url`.
#[must_use]
pub fn is_private_url(url: &str) -> bool {
    let is_loopback = |rest: &str| {
        let address = rest.split('/').next().unwrap_or_default().parse::<std::net::SocketAddr>();
        address.is_ok_and(|address| address.ip().is_loopback())
    };
    url.starts_with("https://") || url.strip_prefix("http://").is_some_and(is_loopback)
}

impl SignInRule {
    fn check(&self) -> Result<(), String> {
        if !is_private_url(&self.issuer) {
            return Err(format!("signIn.issuer: found {:.200?}, expected an https:// URL", self.issuer));
        }
        if !(1..=HOURS_MAX).contains(&self.hours) {
            return Err(format!("signIn.hours: found {}, expected 1 to {HOURS_MAX}", self.hours));
        }
        for (index, grant) in self.grants.iter().enumerate() {
            let problem = match grant.role.as_str() {
                _ if grant.user.is_some() == grant.group.is_some() => {
                    "expected either user or group".to_owned()
                }
                _ if grant.namespaces.len() > TOKEN_NAMESPACES_MAX => {
                    format!("expected at most {TOKEN_NAMESPACES_MAX} namespaces")
                }
                "admin" if !grant.namespaces.is_empty() => {
                    "an admin cannot be confined to namespaces: take the role operator".to_owned()
                }
                "viewer" | "operator" | "admin" => continue,
                other => format!("found role {other:.80?}, expected viewer, operator or admin"),
            };
            return Err(format!("signIn.grants[{index}]: {problem}"));
        }
        Ok(())
    }
}

/// Returns `true` for a namespace of Kubernetes or of this system, which no pattern matches.
fn is_reserved(namespace: &str) -> bool {
    namespace == "codeco" || namespace.starts_with("kube-")
}

fn level(text: Option<&String>) -> Option<Level> {
    text?.parse().ok()
}

impl FleetRules {
    /// Reads rules from YAML or JSON.
    ///
    /// # Errors
    /// The field and its mistake.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.len() > RULES_BYTES_MAX {
            return Err(format!("the rules have {} bytes, expected at most {RULES_BYTES_MAX}", text.len()));
        }
        // The reader of manifests bounds what aliases expand to. The second reading names fields and lines.
        if let Err(TreeError::Limit { found, expected }) = tree::parse(text, false, &Report::default()) {
            return Err(format!("found {found}, expected {expected}"));
        }
        let rules: Self = serde_yaml_ng::from_str(text).map_err(|error| error.to_string())?;
        if (rules.api_version.as_str(), rules.kind.as_str()) != (API_VERSION, RULES_KIND) {
            return Err(format!("expected apiVersion: {API_VERSION} and kind: {RULES_KIND}"));
        }
        for (index, rule) in rules.namespaces.iter().enumerate() {
            rule.names.check(&format!("namespaces[{index}].names"))?;
            rule.clusters.check(&format!("namespaces[{index}].clusters"))?;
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
        rules.sign_in.iter().try_for_each(SignInRule::check)?;
        Ok(rules)
    }

    /// Returns the clusters and the standard of a namespace, or the reason why it may run nothing.
    fn of_namespace(&self, namespace: &Namespace) -> Result<(Option<&Patterns>, SecurityStandard), String> {
        let name = namespace.as_str();
        let matches = |rule: &&NamespaceRule| {
            if is_reserved(name) {
                rule.names.0.iter().any(|own| own == name)
            } else {
                rule.names.matches(name)
            }
        };
        match self.namespaces.iter().find(matches) {
            Some(rule) => Ok((Some(&rule.clusters), rule.pod_security)),
            None if self.namespaces.is_empty() && !is_reserved(name) => {
                Ok((None, SecurityStandard::Baseline))
            }
            None => Err(format!("the fleet's rules allow no applications in namespace {name}")),
        }
    }

    fn of_cluster(&self, cluster: &ClusterName) -> Option<&ClusterRule> {
        self.clusters.iter().find(|rule| rule.names.matches(cluster.as_str()))
    }

    /// Returns `true` if a namespace's workloads may have access to their nodes.
    #[must_use]
    pub fn is_privileged(&self, namespace: &Namespace) -> bool {
        matches!(self.of_namespace(namespace), Ok((_, SecurityStandard::Privileged)))
    }

    /// Checks that a workload may run anywhere at all.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn check_workload(&self, spec: &WorkloadSpec) -> Result<(), String> {
        if self.of_namespace(&spec.namespace)?.1 == SecurityStandard::Privileged {
            return Ok(());
        }
        let pod = serde_json::from_str(&spec.pod_spec_json).map_err(|_| "its pod spec cannot be read")?;
        let mut fields = beyond_baseline(&pod);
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

    /// Returns `true` if the rules set this label for any cluster, so that no cluster can declare it itself.
    #[must_use]
    pub fn sets_label(&self, key: &str) -> bool {
        self.clusters.iter().any(|rule| rule.labels.contains_key(key))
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
            ("#".repeat(RULES_BYTES_MAX), "expected at most"),
        ] {
            let error = rules(&body).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let valid = rules(&sign_in("https://a", "{user: u, role: viewer}")).unwrap();
        assert_eq!(FleetRules::parse(&serde_json::to_string(&valid).unwrap()), Ok(valid));
    }
}
