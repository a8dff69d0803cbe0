//! I3: a message that comes twice changes nothing. It is given again to a copy of the core that has just handled it.

use codeco_placement::election::elector::{Elector, ElectorInput, ElectorOutput};
use codeco_placement::home::{Home, HomeInput, HomeOutput};
use codeco_placement::ledger::{Ledger, LedgerInput, LedgerOutput};
use codeco_protocol::election::ElectionMessage;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::BootTime;

use crate::engine::invariant::{Invariant, Violation, check};

pub(crate) fn ledger(core: &Ledger, now: BootTime, input: &LedgerInput) -> Result<(), Violation> {
    if !matches!(input, LedgerInput::Message { .. }) {
        return Ok(());
    }
    let mut copy = core.clone();
    let mut out = Vec::new();
    copy.handle(now, input.clone(), &mut out);
    let same = copy.snapshot() == core.snapshot()
        && copy.lease_until() == core.lease_until()
        && copy.entries().eq(core.entries())
        && !out.iter().any(|o| matches!(o, LedgerOutput::Journal(_) | LedgerOutput::Start(_)));
    check(same, Invariant::Replay, || format!("ledger, by {input:?}, which led to {out:?}"))
}

/// `led_to`: what the step has led to. Where time has begun a canvass in it, an answer to the last one for the same term
/// counts in that; it binds nobody.
fn elector(
    core: &Elector,
    now: BootTime,
    input: &ElectorInput,
    led_to: &[ElectorOutput],
) -> Result<(), Violation> {
    let canvasses = |output: &ElectorOutput| {
        let ElectorOutput::Send { message: ControlMessage::Election(message), .. } = output else {
            return false;
        };
        matches!(message, ElectionMessage::Ask { canvass: true, .. })
    };
    if !matches!(input, ElectorInput::Message { .. }) || led_to.iter().any(canvasses) {
        return Ok(());
    }
    // What a step has made possible is done by the next, whatever that is: the message must not change more than that.
    let mut next = core.clone();
    let mut out = Vec::new();
    next.handle(now, ElectorInput::Tick, &mut out);
    if out.iter().any(|o| matches!(o, ElectorOutput::Journal(_)) || canvasses(o)) {
        return Ok(());
    }
    let mut copy = next.clone();
    out.clear();
    copy.handle(now, input.clone(), &mut out);
    let stages = |core: &Elector| {
        let mandates = core.lead().mandates();
        mandates
            .map(|(replica, m)| (replica.clone(), m.stage, m.recalled, m.placed.run, m.placed.generation))
            .collect::<Vec<_>>()
    };
    let records =
        |out: &[ElectorOutput]| out.iter().filter(|o| matches!(o, ElectorOutput::Journal(_))).count();
    let is_like = |core: &Elector, written: usize| {
        copy.snapshot() == core.snapshot()
            && stages(&copy) == stages(core)
            && copy.lead().is_ready() == core.lead().is_ready()
            && copy.in_office().is_some() == core.in_office().is_some()
            && records(&out) == written
    };
    // That tick may itself have made something possible, by giving up a planned move. A further one does that as well.
    let is_like_a_tick = || {
        let (mut control, mut out) = (next.clone(), Vec::new());
        control.handle(now, ElectorInput::Tick, &mut out);
        is_like(&control, records(&out))
    };
    check(is_like(&next, 0) || is_like_a_tick(), Invariant::Replay, || {
        format!(
            "elector, by {input:?}, which led to {out:?}\n  stages {:?}\n  then {:?}",
            stages(&next),
            stages(&copy)
        )
    })
}

/// The elector before it hears `input`, if time may give that input more effect within the same step. An offer is a wish,
/// granted as far as can be at that moment, and a timeout may allow more. A lead without its lease hears nothing, and may get
/// the lease back by removing a voter.
pub(crate) fn before(core: &Elector, now: BootTime, input: &ElectorInput) -> Option<Elector> {
    let is_offer = matches!(input, ElectorInput::Message { message: ControlMessage::Offer { .. }, .. });
    (is_offer || (core.in_office().is_some() && !core.leads(now))).then(|| core.clone())
}

/// As [`elector`]. Where that fails and there is a [`before`], time acts first, and then the message comes twice.
pub(crate) fn elector_or_after_time(
    core: &Elector,
    before: Option<Elector>,
    now: BootTime,
    input: &ElectorInput,
    led_to: &[ElectorOutput],
) -> Result<(), Violation> {
    elector(core, now, input, led_to).or_else(|violation| {
        let mut before = before.ok_or(violation)?;
        before.handle(now, ElectorInput::Tick, &mut Vec::new());
        let mut out = Vec::new();
        before.handle(now, input.clone(), &mut out);
        elector(&before, now, input, &out)
    })
}

/// `timely`: the step has also done what was due by time alone.
pub(crate) fn home(core: &Home, now: BootTime, input: &HomeInput, timely: bool) -> Result<(), Violation> {
    if !matches!(input, HomeInput::Message { .. }) {
        return Ok(());
    }
    let mut copy = core.clone();
    // What time brings about is not the message's doing, nor is what a message does to what time has just brought about.
    let mut out = Vec::new();
    copy.handle(now, HomeInput::Tick, &mut out);
    if timely || out.iter().any(|o| matches!(o, HomeOutput::Journal(_))) {
        return Ok(());
    }
    let before = copy.snapshot();
    out.clear();
    copy.handle(now, input.clone(), &mut out);
    let same = copy.snapshot() == before && !out.iter().any(|o| matches!(o, HomeOutput::Journal(_)));
    check(same, Invariant::Replay, || format!("home, by {input:?}, which led to {out:?}"))
}
