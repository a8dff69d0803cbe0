//! I3: a repeated message changes nothing. The message is delivered again to a clone of the core that has
//! just handled it.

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

/// Replays a message to an elector. `led_to` holds the outputs of the original step. If a timeout started a
/// pre-vote in that step, the check is skipped: an answer to the previous pre-vote for the same term counts
/// in the new one, but binds no voter.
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
        matches!(message, ElectionMessage::Ask { pre_vote: true, .. })
    };
    if !matches!(input, ElectorInput::Message { .. }) || led_to.iter().any(canvasses) {
        return Ok(());
    }
    // A step may enable work that the next step does, whatever its input. The replay must change no more than
    // a tick would.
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
            && copy.elected_lead().is_some() == core.elected_lead().is_some()
            && records(&out) == written
    };
    // That tick may itself have enabled work, by giving up a planned move. So also compare with a second
    // tick.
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

/// Clones the elector before it handles `input`, if a timeout in the same step could give that input more
/// effect. There are two cases. An offer is granted as far as possible at that moment, and a timeout may
/// allow more. A lead without its lease ignores messages, but may regain the lease by removing a voter.
pub(crate) fn clone_before_step(core: &Elector, now: BootTime, input: &ElectorInput) -> Option<Elector> {
    let is_offer = matches!(input, ElectorInput::Message { message: ControlMessage::Offer { .. }, .. });
    (is_offer || (core.elected_lead().is_some() && !core.is_leading(now))).then(|| core.clone())
}

/// Like [`elector`]. If that check fails and there is a clone from [`clone_before_step`], retries on the
/// clone: first a tick, then the message twice.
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

/// Replays a message to a home. `timed_out` is true if the original step also handled a timeout.
pub(crate) fn home(core: &Home, now: BootTime, input: &HomeInput, timed_out: bool) -> Result<(), Violation> {
    if !matches!(input, HomeInput::Message { .. }) {
        return Ok(());
    }
    let mut copy = core.clone();
    // Skip the check if a timeout has effects: neither they nor the message's effect on their result are due
    // to the repeat.
    let mut out = Vec::new();
    copy.handle(now, HomeInput::Tick, &mut out);
    if timed_out || out.iter().any(|o| matches!(o, HomeOutput::Journal(_))) {
        return Ok(());
    }
    let before = copy.snapshot();
    out.clear();
    copy.handle(now, input.clone(), &mut out);
    let same = copy.snapshot() == before && !out.iter().any(|o| matches!(o, HomeOutput::Journal(_)));
    check(same, Invariant::Replay, || format!("home, by {input:?}, which led to {out:?}"))
}
