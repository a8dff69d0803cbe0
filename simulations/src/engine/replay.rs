//! Checks invariant I3: a repeated message changes nothing. The message is delivered again to a clone of the
//! core that has just handled it.

use codeco_placement::election::elector::{Elector, ElectorInput, ElectorOutput};
use codeco_placement::home::{Home, HomeInput, HomeOutput};
use codeco_placement::ledger::{Ledger, LedgerInput, LedgerOutput};
use codeco_protocol::election::ElectionMessage;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::BootTime;

use crate::engine::invariant::{Invariant, Violation, check};

/// Replays a message to a ledger.
pub(crate) fn ledger(core: &Ledger, now: BootTime, input: &LedgerInput) -> Result<(), Violation> {
    if !matches!(input, LedgerInput::Message { .. }) {
        return Ok(());
    }
    let mut replayed = core.clone();
    let mut out = Vec::new();
    replayed.handle(now, input.clone(), &mut out);
    let is_unchanged = replayed.snapshot() == core.snapshot()
        && replayed.lease_until() == core.lease_until()
        && replayed.entries().eq(core.entries())
        && !out.iter().any(|o| matches!(o, LedgerOutput::Journal(_) | LedgerOutput::Start(_)));
    check(is_unchanged, Invariant::Replay, || format!("ledger, by {input:?}, which led to {out:?}"))
}

/// Replays a message to an elector (a voter's core, which contains the lead). `outputs` are those of the
/// original step.
///
/// The check is skipped if a timeout started a pre-vote (a trial election) in that step. A repeated answer to
/// the previous pre-vote would then count in the new one. That is harmless, because a pre-vote binds no
/// voter.
fn elector(
    core: &Elector,
    now: BootTime,
    input: &ElectorInput,
    outputs: &[ElectorOutput],
) -> Result<(), Violation> {
    let is_pre_vote = |output: &ElectorOutput| {
        let ElectorOutput::Send { message: ControlMessage::Election(message), .. } = output else {
            return false;
        };
        matches!(message, ElectionMessage::Ask { pre_vote: true, .. })
    };
    if !matches!(input, ElectorInput::Message { .. }) || outputs.iter().any(is_pre_vote) {
        return Ok(());
    }
    // A step may enable work that the next step does, whatever its input. So tick first and use the result as
    // the baseline. Skip the check if the tick itself journals or starts a pre-vote.
    let mut ticked = core.clone();
    let mut out = Vec::new();
    ticked.handle(now, ElectorInput::Tick, &mut out);
    if out.iter().any(|o| matches!(o, ElectorOutput::Journal(_)) || is_pre_vote(o)) {
        return Ok(());
    }
    let mut replayed = ticked.clone();
    out.clear();
    replayed.handle(now, input.clone(), &mut out);
    // `stages` lists the progress of each of the lead's mandates.
    let stages = |core: &Elector| {
        let mandates = core.lead().mandates();
        mandates
            .map(|(replica, m)| (replica.clone(), m.stage, m.recalled, m.placed.run, m.placed.generation))
            .collect::<Vec<_>>()
    };
    let count_records =
        |out: &[ElectorOutput]| out.iter().filter(|o| matches!(o, ElectorOutput::Journal(_))).count();
    // True if the replay ended in the same state as `core` and wrote `written` journal records.
    let replay_matches = |core: &Elector, written: usize| {
        replayed.snapshot() == core.snapshot()
            && stages(&replayed) == stages(core)
            && replayed.lead().is_ready() == core.lead().is_ready()
            && replayed.elected_lead().is_some() == core.elected_lead().is_some()
            && count_records(&out) == written
    };
    // The first tick may itself have enabled work, by giving up a planned move. The replay then does that
    // work, so it may match a second tick instead.
    let replay_matches_second_tick = || {
        let (mut ticked_twice, mut out) = (ticked.clone(), Vec::new());
        ticked_twice.handle(now, ElectorInput::Tick, &mut out);
        replay_matches(&ticked_twice, count_records(&out))
    };
    check(replay_matches(&ticked, 0) || replay_matches_second_tick(), Invariant::Replay, || {
        format!(
            "elector, by {input:?}\n  first {outputs:?}\n  again {out:?}\n  stages {:?}\n  then {:?}",
            stages(&ticked),
            stages(&replayed)
        )
    })
}

/// Clones the elector before it handles `input`, if a repeat of that input may rightly have an effect. That
/// happens when a timeout fires in the same step, in two cases:
///
/// - An offer is granted only as far as is possible at that moment, and a timeout may allow more.
/// - A lead without its lease ignores messages, but may regain the lease by removing a voter.
pub(crate) fn clone_before_step(core: &Elector, now: BootTime, input: &ElectorInput) -> Option<Elector> {
    let is_offer = matches!(input, ElectorInput::Message { message, .. } if matches!(message.plain(), ControlMessage::Offer { .. }));
    (is_offer || (core.elected_lead().is_some() && !core.is_leading(now))).then(|| core.clone())
}

/// Like [`elector`]. If that check fails and there is a clone from [`clone_before_step`], retries on the
/// clone: first a tick, then the message twice.
pub(crate) fn elector_with_retry(
    core: &Elector,
    before: Option<Elector>,
    now: BootTime,
    input: &ElectorInput,
    outputs: &[ElectorOutput],
) -> Result<(), Violation> {
    elector(core, now, input, outputs).or_else(|violation| {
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
    let mut replayed = core.clone();
    // Skip the check if a timeout fired in the original step or a tick journals something now. A change could
    // then come from the timeout and not from the repeat.
    let mut out = Vec::new();
    replayed.handle(now, HomeInput::Tick, &mut out);
    if timed_out || out.iter().any(|o| matches!(o, HomeOutput::Journal(_))) {
        return Ok(());
    }
    let before = replayed.snapshot();
    out.clear();
    replayed.handle(now, input.clone(), &mut out);
    let is_unchanged =
        replayed.snapshot() == before && !out.iter().any(|o| matches!(o, HomeOutput::Journal(_)));
    check(is_unchanged, Invariant::Replay, || format!("home, by {input:?}, which led to {out:?}"))
}
