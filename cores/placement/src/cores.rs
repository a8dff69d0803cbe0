//! The interface between a core and its shell: inputs go in; journal records, messages and other effects come
//! out. The three cores are the ledger, the home and the elector, which runs a cluster's election and
//! contains the lead.

use std::fmt::Debug;

use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::messages::{Addressee, ControlMessage};
use codeco_protocol::units::BootTime;
use codeco_protocol::wire::WireMessage;

use crate::election::elector::{ElectionRecord, Elector, ElectorInput, ElectorOutput};
use crate::home::{Home, HomeInput, HomeOutput, HomeRecord};
use crate::lead::LeadRecord;
use crate::ledger::{Ledger, LedgerInput, LedgerOutput, LedgerRecord};

/// One output of a core, classified by how the shell handles it.
#[derive(Debug)]
pub enum ClassifiedOutput<R, O> {
    /// A record that must be on disk before any later output is carried out.
    Journal(R),
    /// A message to another member.
    Send(MemberId, ControlMessage),
    /// Any other effect, for the shell to carry out.
    Other(O),
}

/// The control messages that a core takes at present. Its shell keeps the others waiting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Intake {
    /// Every message.
    All,
    /// All but the offers, recalls and bid requests of homes.
    NoNewWork,
    /// Only those between voters. The core would drop the others.
    OnlyVotes,
}

/// A pure core, as its shell sees it.
pub trait Core: Sized + Send + 'static {
    /// Name of its actor.
    const NAME: &'static str;
    /// Its inputs. `Debug` goes to the log, and must not show secrets.
    type Input: Debug + Send + 'static;
    /// Its outputs. Their `Debug` must not show secrets either.
    type Output: Debug + Send + 'static;
    /// Records for its journal.
    type Record: WireMessage + Send + 'static;

    /// Feeds one input.
    fn handle(&mut self, now: BootTime, input: Self::Input, out: &mut Vec<Self::Output>);
    /// Feeds a batch of inputs.
    fn handle_all(&mut self, now: BootTime, inputs: Vec<Self::Input>, out: &mut Vec<Self::Output>) {
        for input in inputs {
            self.handle(now, input, out);
        }
    }
    /// Returns `true` if the next input takes so long that the shell should not do it on its network's thread.
    fn has_long_work(&self, _now: BootTime) -> bool {
        false
    }
    /// Tells the core when its long work has ended, which it cannot see without a clock.
    fn end_long_work(&mut self, _began: BootTime, _ended: BootTime) {}
    /// Returns the control messages that the core takes now.
    fn intake(&self, _now: BootTime) -> Intake {
        Intake::All
    }
    /// Converts a control message to an input. Returns `None` if it is not for this core.
    fn message(from: &Identity, message: ControlMessage) -> Option<Self::Input>;
    /// Returns the input for a timer tick.
    fn tick() -> Self::Input;
    /// Time of the next tick.
    fn next_tick(&self, now: BootTime) -> BootTime;
    /// Returns the current state as a compacted journal.
    fn snapshot(&self) -> Vec<Self::Record>;
    /// Classifies an output.
    fn classify(output: Self::Output) -> ClassifiedOutput<Self::Record, Self::Output>;
}

// `KIND` tags the type of an encoded record: never reuse a number. `MAX_LEN` is in bytes.
impl WireMessage for LedgerRecord {
    const KIND: u16 = 32;
    const MAX_LEN: usize = 512 << 10;
    codeco_protocol::codec!();
}

impl WireMessage for LeadRecord {
    const KIND: u16 = 33;
    const MAX_LEN: usize = 512 << 10;
    codeco_protocol::codec!();
}

impl WireMessage for HomeRecord {
    const KIND: u16 = 34;
    const MAX_LEN: usize = 1 << 20;
    codeco_protocol::codec!();
}

impl Core for Ledger {
    const NAME: &'static str = "ledger";
    type Input = LedgerInput;
    type Output = LedgerOutput;
    type Record = LedgerRecord;

    fn handle(&mut self, now: BootTime, input: LedgerInput, out: &mut Vec<LedgerOutput>) {
        Ledger::handle(self, now, input, out);
    }

    fn message(from: &Identity, message: ControlMessage) -> Option<LedgerInput> {
        (message.addressee() == Addressee::Ledger).then_some(LedgerInput::Message { from: from.id, message })
    }

    fn tick() -> LedgerInput {
        LedgerInput::Tick
    }

    fn next_tick(&self, _now: BootTime) -> BootTime {
        Ledger::next_tick(self)
    }

    fn snapshot(&self) -> Vec<LedgerRecord> {
        Ledger::snapshot(self)
    }

    fn classify(output: LedgerOutput) -> ClassifiedOutput<LedgerRecord, LedgerOutput> {
        match output {
            LedgerOutput::Journal(record) => ClassifiedOutput::Journal(record),
            LedgerOutput::Send { to, message } => ClassifiedOutput::Send(to, message),
            other => ClassifiedOutput::Other(other),
        }
    }
}

impl Core for Elector {
    const NAME: &'static str = "elector";
    type Input = ElectorInput;
    type Output = ElectorOutput;
    type Record = ElectionRecord;

    fn handle(&mut self, now: BootTime, input: ElectorInput, out: &mut Vec<ElectorOutput>) {
        Elector::handle(self, now, input, out);
    }

    fn handle_all(&mut self, now: BootTime, inputs: Vec<ElectorInput>, out: &mut Vec<ElectorOutput>) {
        Elector::handle_all(self, now, inputs, out);
    }

    fn intake(&self, now: BootTime) -> Intake {
        Elector::intake(self, now)
    }

    fn message(from: &Identity, message: ControlMessage) -> Option<ElectorInput> {
        (message.addressee() == Addressee::Lead).then_some(ElectorInput::Message { from: from.id, message })
    }

    fn tick() -> ElectorInput {
        ElectorInput::Tick
    }

    fn next_tick(&self, now: BootTime) -> BootTime {
        Elector::next_tick(self, now)
    }

    fn snapshot(&self) -> Vec<ElectionRecord> {
        Elector::snapshot(self)
    }

    fn classify(output: ElectorOutput) -> ClassifiedOutput<ElectionRecord, ElectorOutput> {
        match output {
            ElectorOutput::Journal(record) => ClassifiedOutput::Journal(record),
            ElectorOutput::Send { to, message } => ClassifiedOutput::Send(to, message),
            other => ClassifiedOutput::Other(other),
        }
    }
}

impl Core for Home {
    const NAME: &'static str = "home";
    type Input = HomeInput;
    type Output = HomeOutput;
    type Record = HomeRecord;

    fn handle(&mut self, now: BootTime, input: HomeInput, out: &mut Vec<HomeOutput>) {
        Home::handle(self, now, input, out);
    }

    fn handle_all(&mut self, now: BootTime, inputs: Vec<HomeInput>, out: &mut Vec<HomeOutput>) {
        Home::handle_all(self, now, inputs, out);
    }

    fn has_long_work(&self, now: BootTime) -> bool {
        self.is_long_pass_due(now)
    }

    fn end_long_work(&mut self, began: BootTime, ended: BootTime) {
        self.rest_after_long_pass(began, ended);
    }

    fn message(from: &Identity, message: ControlMessage) -> Option<HomeInput> {
        if message.is_between_homes() {
            return Some(HomeInput::Backup { from: from.id, message });
        }
        let cluster = from.cluster()?.clone();
        (message.addressee() == Addressee::Home).then_some(HomeInput::Message {
            from: from.id,
            cluster,
            message,
        })
    }

    fn tick() -> HomeInput {
        HomeInput::Tick
    }

    fn next_tick(&self, now: BootTime) -> BootTime {
        Home::next_tick(self, now)
    }

    fn snapshot(&self) -> Vec<HomeRecord> {
        Home::snapshot(self)
    }

    fn classify(output: HomeOutput) -> ClassifiedOutput<HomeRecord, HomeOutput> {
        match output {
            HomeOutput::Journal(record) => ClassifiedOutput::Journal(record),
            HomeOutput::Send { to, message } => ClassifiedOutput::Send(to, message),
            other => ClassifiedOutput::Other(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::token::Term;

    use super::*;
    use crate::clusters::tests::{hub, node};

    #[test]
    fn each_message_reaches_only_its_core_and_a_home_hears_only_from_clusters() {
        let (agent, term) = (node(1, "east"), Term::default());
        let to_home = ControlMessage::LeadIs { term, cluster: agent.cluster().unwrap().clone() };
        for (from, message, expected) in [
            (&agent, ControlMessage::Fence { term }, [true, false, false]),
            (&agent, ControlMessage::Stale { highest: term }, [false, true, false]),
            (&agent, to_home.clone(), [false, false, true]),
            (&hub(2), to_home, [false; 3]),
        ] {
            let taken = [
                Ledger::message(from, message.clone()).is_some(),
                Elector::message(from, message.clone()).is_some(),
                Home::message(from, message.clone()).is_some(),
            ];
            assert_eq!(taken, expected, "{message:?}");
        }
    }
}
