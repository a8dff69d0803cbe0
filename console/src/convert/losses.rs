//! The differences between Kubernetes manifests and the application that they are converted to.

use std::collections::BTreeSet;

use clap::ValueEnum;
use serde_json::Value;

use super::{kind_of, name_of};

/// A kind of difference. `--accept-loss` takes the names of those that change behaviour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Loss {
    /// An object is left out, such as a Role or a claim.
    Object,
    /// A field is not carried over.
    Field,
    /// A Helm hook runs at another time, or never.
    Hook,
    /// Replicas start, stop or run in another order.
    Order,
    /// An autoscaler is replaced by a fixed number of replicas.
    Autoscaler,
    /// A required pod affinity or spread constraint is ignored.
    Scheduling,
    /// A selector may match other pods or Services.
    Selector,
    /// The workloads are in several namespaces, and become separate applications.
    Namespaces,
    /// An object that an installation would not create is skipped.
    #[value(skip)]
    Skipped,
    /// A setting for pace, history or cleanup is dropped.
    #[value(skip)]
    Tuning,
    /// A workload or a label gets another name.
    #[value(skip)]
    Renamed,
    /// The input refers to something outside of it, which kubectl would not create either.
    #[value(skip)]
    External,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Severity {
    Harmless,
    ChangesBehaviour,
}

impl Loss {
    fn severity(self) -> Severity {
        match self {
            Self::Skipped | Self::Tuning | Self::Renamed | Self::External => Severity::Harmless,
            _ => Severity::ChangesBehaviour,
        }
    }

    /// Returns its value for `--accept-loss`.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_default(|value| value.get_name().to_owned())
    }
}

/// The losses of one conversion, each with a message about its object.
#[derive(Debug, Default)]
pub(crate) struct Losses(Vec<(Loss, String)>);

impl Losses {
    pub(super) fn add(&mut self, loss: Loss, object: &Value, message: impl AsRef<str>) {
        self.0.push((loss, format!("{}/{}: {}", kind_of(object), name_of(object), message.as_ref())));
    }

    /// Returns the messages of the harmless and the accepted losses.
    pub(crate) fn warnings(&self, accepted: &[Loss]) -> Vec<String> {
        let blocking = self.blocking(accepted);
        self.0
            .iter()
            .filter(|(loss, _)| !blocking.contains(loss))
            .map(|(_, message)| message.clone())
            .collect()
    }

    /// Returns the kinds that change behaviour and are not accepted.
    pub(crate) fn blocking(&self, accepted: &[Loss]) -> BTreeSet<Loss> {
        let kinds = self.0.iter().map(|(loss, _)| *loss);
        kinds
            .filter(|loss| loss.severity() == Severity::ChangesBehaviour && !accepted.contains(loss))
            .collect()
    }

    pub(crate) fn messages_of(&self, kind: Loss) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(loss, _)| *loss == kind).map(|(_, message)| message.as_str())
    }
}
