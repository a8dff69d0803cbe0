//! A core as its shell sees it: inputs go in, records, messages and orders come out. Ledger, elector (and in it the lead)
//! and home are the three.

use std::fmt::Debug;

use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::messages::{Addressee, ControlMessage};
use codeco_protocol::units::BootTime;
use codeco_protocol::wire::WireMessage;

use super::election::elector::{ElectionRecord, Elector, ElectorInput, ElectorOutput};
use super::home::{Home, HomeInput, HomeOutput, HomeRecord};
use super::lead::LeadRecord;
use super::ledger::{Ledger, LedgerInput, LedgerOutput, LedgerRecord};

/// One output of a core, sorted by what the shell does with it.
#[derive(Debug)]
pub enum Sorted<R, O> {
    /// To be on disk before anything leaves.
    Journal(R),
    /// To another member.
    Send(MemberId, ControlMessage),
    /// Anything else, for the effects of the shell.
    Other(O),
}

/// A pure core, as its shell sees it.
pub trait Core: Sized + Send + 'static {
    /// Name of its actor.
    const NAME: &'static str;
    /// Its inputs. `Debug` goes to the log, and must not show secrets.
    type Input: Debug + Send + 'static;
    /// Its outputs. `Debug` as above.
    type Output: Debug + Send + 'static;
    /// Records for its journal.
    type Record: WireMessage + Send + 'static;

    /// Feeds one input.
    fn handle(&mut self, now: BootTime, input: Self::Input, out: &mut Vec<Self::Output>);
    /// Feeds inputs that have come together.
    fn handle_all(&mut self, now: BootTime, inputs: Vec<Self::Input>, out: &mut Vec<Self::Output>) {
        for input in inputs {
            self.handle(now, input, out);
        }
    }
    /// A control message as an input; `None` if it is not for this core.
    fn message(from: &Identity, message: ControlMessage) -> Option<Self::Input>;
    /// Time has passed.
    fn tick() -> Self::Input;
    /// Time of the next tick.
    fn next_tick(&self, now: BootTime) -> BootTime;
    /// The records that stand for the present state.
    fn snapshot(&self) -> Vec<Self::Record>;
    /// Sorts an output.
    fn sort(output: Self::Output) -> Sorted<Self::Record, Self::Output>;
}

// Kinds of records. Append only; never reuse a number.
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

    fn sort(output: LedgerOutput) -> Sorted<LedgerRecord, LedgerOutput> {
        match output {
            LedgerOutput::Journal(record) => Sorted::Journal(record),
            LedgerOutput::Send { to, message } => Sorted::Send(to, message),
            other => Sorted::Other(other),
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

    fn sort(output: ElectorOutput) -> Sorted<ElectionRecord, ElectorOutput> {
        match output {
            ElectorOutput::Journal(record) => Sorted::Journal(record),
            ElectorOutput::Send { to, message } => Sorted::Send(to, message),
            other => Sorted::Other(other),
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

    fn message(from: &Identity, message: ControlMessage) -> Option<HomeInput> {
        if message.is_about_a_copy() {
            return Some(HomeInput::Copy { from: from.id, message });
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

    fn sort(output: HomeOutput) -> Sorted<HomeRecord, HomeOutput> {
        match output {
            HomeOutput::Journal(record) => Sorted::Journal(record),
            HomeOutput::Send { to, message } => Sorted::Send(to, message),
            other => Sorted::Other(other),
        }
    }
}
