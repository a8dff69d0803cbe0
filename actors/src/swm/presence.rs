//! Passes the failure detector's view of the cluster to the ledger and the elector, so that they may rest.

use std::sync::Arc;

use codeco_fabric::cores::shell::CoreMessage;
use codeco_fabric::process::{Member, MembershipProfile};
use codeco_fabric::supervision::ChildRef;
use codeco_placement::election::elector::{Elector, ElectorInput};
use codeco_placement::ledger::{Ledger, LedgerInput};
use codeco_placement::presence::{Presence, REST_INTERVAL, REST_INTERVAL_METERED};
use codeco_protocol::units::Micros;

use super::SwmConfig;

/// The source of this member's presence.
#[derive(Clone)]
pub(super) struct PresenceFeed {
    member: Arc<Member>,
    interval: Micros,
    /// The presence that both cores have received.
    sent: Presence,
}

impl PresenceFeed {
    pub(super) fn new(config: &SwmConfig, member: &Arc<Member>) -> Self {
        let is_metered = config.membership.period == MembershipProfile::Metered.config().period;
        let interval = if is_metered { REST_INTERVAL_METERED } else { REST_INTERVAL };
        Self { member: Arc::clone(member), interval, sent: Presence::default() }
    }

    /// Returns the current presence. A core that starts takes it from here.
    pub(super) fn current(&self) -> Presence {
        let state = &self.member.shared_state;
        let (members, is_cut_off) = (state.members(), self.member.fact().cut_off);
        let observe = |views: &_| Presence::observed(self.interval, &state.own, members, views, is_cut_off);
        state.with_views(observe).crowded(state.is_crowded())
    }

    /// Sends the presence if it has changed. A failed send is repeated in the next call.
    pub(super) fn update(
        &mut self,
        ledger: &ChildRef<CoreMessage<Ledger>>,
        elector: &ChildRef<CoreMessage<Elector>>,
    ) {
        let presence = self.current();
        if self.sent != presence {
            let to_ledger = ledger.try_send(CoreMessage::Input(LedgerInput::Presence(presence.clone())));
            let to_elector = elector.try_send(CoreMessage::Input(ElectorInput::Presence(presence.clone())));
            self.sent = if to_ledger.is_ok() && to_elector.is_ok() { presence } else { Presence::default() };
        }
    }
}
