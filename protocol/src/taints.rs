//! Node taints and tolerations, with Kubernetes' semantics. A node marked by `kubectl cordon` has the taint
//! [`UNSCHEDULABLE`].

use std::fmt;

use bincode::{Decode, Encode};
use serde_json::Value;

/// Key of the taint on a cordoned node.
pub const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";
/// Key of the taint that an agent reports once its Node is deleted, so that nothing starts there.
pub const DELETED: &str = "codeco.he-codeco.eu/node-deleted";
/// Keys of the taints that announce the end of a node. Autoscalers set their own in place of a cordon: see
/// `ToBeDeletedTaint` in the Cluster Autoscaler, and <https://karpenter.sh/docs/concepts/disruption/>.
const LEAVING: [&str; 4] =
    [UNSCHEDULABLE, DELETED, "ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted"];
/// Maximum number of taints that a node reports, and of tolerations read from a pod spec.
pub const TAINTS_MAX: usize = 64;

/// Effect of a taint on pods that do not tolerate it. `PreferNoSchedule` is only a preference and is omitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum TaintEffect {
    /// No new pods are scheduled.
    NoSchedule,
    /// No new pods are scheduled, and running pods are evicted.
    NoExecute,
}

/// A mark on a node that keeps pods away.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Taint {
    /// Its key.
    pub key: String,
    /// Its value; may be empty.
    pub value: String,
    /// Its effect.
    pub effect: TaintEffect,
}

impl crate::messages::NodeFacts {
    /// Returns `true` if the node is cordoned, by whatever tool, and so may soon be switched off.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.cordoned || self.taints.iter().any(Taint::announces_end)
    }

    /// Returns `true` if `kubectl cordon` or `kubectl drain` has marked the node.
    #[must_use]
    pub fn is_cordoned_in_kubernetes(&self) -> bool {
        self.taints.iter().any(|taint| taint.key == UNSCHEDULABLE)
    }

    /// Returns `true` if a cordon of Kubernetes or of an autoscaler keeps new pods of this spec off the node.
    #[must_use]
    pub fn is_cordoned_against(&self, pod_spec_json: &str) -> bool {
        self.taints
            .iter()
            .filter(|taint| taint.announces_end())
            .any(|taint| !tolerations_of(pod_spec_json).iter().any(|toleration| toleration.tolerates(taint)))
    }
}

impl Taint {
    fn announces_end(&self) -> bool {
        LEAVING.contains(&self.key.as_str())
    }
}

impl fmt::Display for Taint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let equals = if self.value.is_empty() { "" } else { "=" };
        write!(f, "{}{equals}{}:{:?}", self.key, self.value, self.effect)
    }
}

/// A pod's toleration of matching taints.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Encode, Decode)]
pub struct Toleration {
    /// The key; `None` is any.
    pub key: Option<String>,
    /// The value; `None` is any.
    pub value: Option<String>,
    /// The effect; `None` is any.
    pub effect: Option<TaintEffect>,
}

impl Toleration {
    /// Returns `true` if this toleration matches `taint`. `tolerationSeconds` is ignored.
    #[must_use]
    pub fn tolerates(&self, taint: &Taint) -> bool {
        self.key.as_ref().is_none_or(|key| *key == taint.key)
            && self.value.as_ref().is_none_or(|value| *value == taint.value)
            && self.effect.is_none_or(|effect| effect == taint.effect)
    }

    /// Parses one toleration. Returns `None` if it cannot match any `Taint`.
    fn read(toleration: &Value) -> Option<Self> {
        let text = |name: &str| toleration.get(name).and_then(Value::as_str).filter(|text| !text.is_empty());
        let key = text("key").map(str::to_owned);
        let value = match text("operator") {
            Some("Exists") => None,
            None | Some("Equal") => Some(text("value").unwrap_or_default().to_owned()),
            // An unknown operator tolerates nothing.
            Some(_) => return None,
        };
        // Kubernetes allows an empty key only with `Exists`.
        if key.is_none() && value.is_some() {
            return None;
        }
        let effect = match text("effect") {
            None => None,
            Some("NoSchedule") => Some(TaintEffect::NoSchedule),
            Some("NoExecute") => Some(TaintEffect::NoExecute),
            Some(_) => return None,
        };
        Some(Self { key, value, effect })
    }
}

/// Returns the tolerations of a pod spec in JSON.
#[must_use]
pub fn tolerations_of(pod_spec_json: &str) -> Vec<Toleration> {
    // Avoid parsing: few pod specs have tolerations, and this is called often.
    if !pod_spec_json.contains("\"tolerations\"") {
        return Vec::new();
    }
    let pod: Value = serde_json::from_str(pod_spec_json).unwrap_or_default();
    let list = pod.get("tolerations").and_then(Value::as_array).into_iter().flatten();
    list.take(TAINTS_MAX).filter_map(Toleration::read).collect()
}

/// Returns the first taint that none of `tolerations` matches.
#[must_use]
pub fn untolerated<'a>(taints: &'a [Taint], tolerations: &[Toleration]) -> Option<&'a Taint> {
    taints.iter().find(|taint| !tolerations.iter().any(|toleration| toleration.tolerates(taint)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taint(key: &str, value: &str, effect: TaintEffect) -> Taint {
        Taint { key: key.into(), value: value.into(), effect }
    }

    #[test]
    fn tolerations_follow_kubernetes_semantics() {
        let gpu = taint("gpu", "yes", TaintEffect::NoSchedule);
        for (written, tolerated) in [
            (r#"{"key":"gpu","value":"yes"}"#, true),
            (r#"{"key":"gpu","operator":"Equal","value":"no"}"#, false),
            (r#"{"key":"gpu"}"#, false),
            (r#"{"key":"gpu","operator":"Exists","effect":"NoSchedule"}"#, true),
            (r#"{"key":"gpu","operator":"Exists","effect":"NoExecute"}"#, false),
            (r#"{"operator":"Exists"}"#, true),
            (r#"{"value":"yes"}"#, false),
            (r#"{"key":"gpu","operator":"Gt","value":"1"}"#, false),
        ] {
            let tolerations = tolerations_of(&format!(r#"{{"tolerations":[{written}]}}"#));
            assert_eq!(
                untolerated(std::slice::from_ref(&gpu), &tolerations).is_none(),
                tolerated,
                "{written}"
            );
        }
        assert_eq!(gpu.to_string(), "gpu=yes:NoSchedule");
        assert_eq!(untolerated(&[], &[]), None);
    }
}
