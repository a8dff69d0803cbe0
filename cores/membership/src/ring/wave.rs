//! The *wave*: signs of life that go round the first ring, each at the cost of one packet and one wake-up.
//!
//! The first member of the ring sends its successor a *beat* once a period, and every other member passes on
//! the beat of its predecessor. Beats are not answered. A member whose beat is overdue pings its predecessor, so
//! a wave that breaks, or meets an agent that knows no beats, only costs more.

use codeco_protocol::gossip::Probe;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};

use super::Ring;
use crate::{MembershipInput, MembershipOutput};

/// This member's place in the wave.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wave {
    pub(super) previous: MemberId,
    pub(super) next: MemberId,
    /// True if this member starts the wave.
    pub(super) is_first: bool,
}

impl Ring {
    /// Returns this member's place in the wave of the current graph. Two members ping each other instead.
    pub(super) fn find_wave(&self) -> Option<Wave> {
        let [previous, next] = *self.graph.watchers(self.me) else { return None };
        (previous != next).then(|| Wave {
            previous: self.members.id(previous),
            next: self.members.id(next),
            is_first: self.graph.is_first(self.me),
        })
    }

    /// Sends a beat if `input` calls for one.
    pub(super) fn beat(&mut self, now: BootTime, input: &MembershipInput, out: &mut Vec<MembershipOutput>) {
        // A member that hears nobody must not look alive.
        let Some(wave) = self.wave.filter(|_| self.cut_off.is_none()) else { return };
        let period = self.config.watch.0;
        let pause = match *input {
            // A tick that comes a little early saves another.
            MembershipInput::Tick if wave.is_first => Micros(period * 9 / 10),
            // The pause merges two waves, as when members disagree on the first.
            MembershipInput::Probe { from, probe: Probe::Beat { .. } }
                if from == wave.previous && !wave.is_first =>
            {
                Micros(period / 2)
            }
            _ => return,
        };
        if now.since(self.last_beat) >= pause {
            self.last_beat = now;
            out.push(MembershipOutput::Send {
                to: wave.next,
                probe: Probe::Beat { view: self.view_digest() },
            });
        }
    }

    /// Returns the time of the next beat, if this member starts the wave.
    pub(super) fn next_beat(&self) -> Option<BootTime> {
        let starts = self.wave.is_some_and(|wave| wave.is_first) && self.cut_off.is_none();
        starts.then(|| self.last_beat + self.config.watch)
    }
}
