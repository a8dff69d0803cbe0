//! Records the changes to the rules of compliance that this node fails. Leads judge the rules themselves.

use codeco_fabric::evidence::NewEvent;
use codeco_fabric::process::Member;
use codeco_protocol::api::{ComplianceView, EventType, FailedRule};

/// Remembers the failed rules that the last event has named.
#[derive(Debug, Clone, Default)]
pub(super) struct ComplianceWatch {
    failed: Vec<FailedRule>,
}

impl ComplianceWatch {
    pub(super) fn update(&mut self, member: &Member) {
        let view = member.compliance();
        let failed = view.as_ref().map_or(&[][..], |view| &view.failed);
        if self.failed == failed {
            return;
        }
        self.failed = failed.to_vec();
        let (kind, reason, message) = match view {
            Some(ComplianceView { level, failed, .. }) if !failed.is_empty() => {
                let names: Vec<&str> = failed.iter().map(|rule| rule.name.as_str()).collect();
                let level = level.map_or_default(|level| format!(", so its level is {level}"));
                let message = format!("fails the rules of compliance {}{level}", names.join(", "));
                (EventType::Warning, "NotCompliant", message)
            }
            _ => (EventType::Normal, "Compliant", "fails no rule of compliance any more".to_owned()),
        };
        member.events.record(NewEvent {
            kind,
            reason,
            object_kind: "Node",
            object: member.name.clone(),
            message,
        });
    }
}
