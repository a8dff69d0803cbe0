//! A span: a timed step of a placement.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::fmt::Display;

use codeco_protocol::privacy::without_figures;
use codeco_protocol::units::BootTime;

use super::ids::{SpanId, TraceId};

/// Maximum length of an attribute or an error, in characters.
const TEXT_MAX: usize = 512;

/// The way in which a step has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Done,
    Failed(String),
    /// The party has stopped following the step, for this reason. The step may still succeed.
    Unknown(&'static str),
}

impl Outcome {
    pub(super) fn failed(reason: impl Display) -> Self {
        Self::Failed(shortened(&reason))
    }
}

/// The value of an attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Value {
    Text(String),
    Number(u64),
}

/// The contents of a span, which are known before its trace is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) start: BootTime,
    pub(super) end: BootTime,
    pub(super) attributes: Vec<(&'static str, Value)>,
    pub(super) outcome: Outcome,
}

impl Step {
    /// Returns a step that has begun, and has no length yet.
    pub(super) fn begin(name: &'static str, start: BootTime) -> Self {
        Self { name, start, end: start, attributes: Vec::new(), outcome: Outcome::Done }
    }

    pub(super) fn ended(self, end: BootTime, outcome: Outcome) -> Self {
        Self { end: end.max(self.start), outcome, ..self }
    }

    /// Takes the amounts out of its sentences, for a private cluster.
    pub(super) fn hide_figures(&mut self) {
        for (key, value) in &mut self.attributes {
            if let (keys::REASON | keys::CAUSE, Value::Text(text)) = (*key, value) {
                *text = without_figures(text);
            }
        }
        if let Outcome::Failed(text) = &mut self.outcome {
            *text = without_figures(text);
        }
    }

    pub(super) fn with_text(mut self, key: &'static str, text: impl Display) -> Self {
        self.set_text(key, text);
        self
    }

    pub(super) fn with_number(mut self, key: &'static str, number: impl TryInto<u64>) -> Self {
        self.set(key, Value::Number(number.try_into().unwrap_or(u64::MAX)));
        self
    }

    pub(super) fn set_text(&mut self, key: &'static str, text: impl Display) {
        self.set(key, Value::Text(shortened(&text)));
    }

    /// Replaces an earlier value, because OTLP allows each key once.
    pub(super) fn set(&mut self, key: &'static str, value: Value) {
        self.attributes.retain(|(known, _)| *known != key);
        self.attributes.push((key, value));
    }
}

fn shortened(text: &dyn Display) -> String {
    let mut text = text.to_string();
    if let Some((end, _)) = text.char_indices().nth(TEXT_MAX) {
        text.truncate(end);
        text.push('…');
        text.shrink_to_fit();
    }
    text
}

/// A step with its place in a trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) trace: TraceId,
    pub(super) id: SpanId,
    pub(super) parent: Option<SpanId>,
    pub(super) step: Step,
}

/// Names of attributes. `docs/operations/monitoring.md#traces` lists them.
pub(super) mod keys {
    pub(in crate::traces) const NAMESPACE: &str = "codeco.namespace";
    pub(in crate::traces) const APP: &str = "codeco.app";
    pub(in crate::traces) const REPLICA: &str = "codeco.replica";
    pub(in crate::traces) const TOKEN: &str = "codeco.token";
    pub(in crate::traces) const GENERATION: &str = "codeco.generation";
    pub(in crate::traces) const CLUSTER: &str = "codeco.cluster";
    pub(in crate::traces) const NODE: &str = "codeco.node";
    pub(in crate::traces) const CAUSE: &str = "codeco.cause";
    pub(in crate::traces) const REASON: &str = "codeco.reason";
    pub(in crate::traces) const CANDIDATES: &str = "codeco.candidates";
    pub(in crate::traces) const ASKED: &str = "codeco.asked";
    pub(in crate::traces) const ANSWERED: &str = "codeco.answered";
    pub(in crate::traces) const UNFINISHED: &str = "codeco.unfinished";
}
