//! Logs of events and decisions for operators. They are bounded and never block a decision.

mod audit;
mod decision_log;
mod decisions;
mod event_query;
mod events;
mod ring;
pub mod words;

pub use audit::{AuditEntry, AuditQuery, AuditTrail, Poll};
pub use decision_log::DecisionLog;
pub use decisions::{POLICY, decision_view, filter_texts, profile_of, standing_after};
pub use event_query::EventQuery;
pub use events::{EventLog, NewEvent};
pub use ring::RingFile;
