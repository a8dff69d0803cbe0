//! The simulated network between machines: reachability, delay and loss. Times are in microseconds.

use codeco_protocol::backoff::Backoff;
use codeco_protocol::units::Micros;

use super::scenario::NetShape;

/// A set of machine indices, as a bit set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MachineSet(Vec<u64>);

impl MachineSet {
    pub(crate) fn of(machines: usize, members: impl IntoIterator<Item = usize>) -> Self {
        let mut bits = vec![0; machines.div_ceil(64)];
        for host in members {
            bits[host / 64] |= 1 << (host % 64);
        }
        Self(bits)
    }

    pub(crate) fn contains(&self, host: usize) -> bool {
        self.0[host / 64] >> (host % 64) & 1 == 1
    }
}

/// A one-way cut: no packet passes from `from` to `to`.
#[derive(Debug, Clone)]
struct Cut {
    id: u64,
    from: MachineSet,
    to: MachineSet,
}

#[derive(Debug)]
pub(crate) struct Net {
    // The network settings of the scenario.
    shape: NetShape,
    /// The site of each machine. All machines of a cluster share one site.
    sites: Vec<u32>,
    /// One-way delay between two sites, in microseconds.
    site_delays: Vec<Vec<u32>>,
    cuts: Vec<Cut>,
    next_cut: u64,
    /// Packets lost per million. Higher during the fault phase.
    pub(crate) loss: u32,
    /// Messages repeated, per million.
    pub(crate) repeat: u32,
    /// Messages held up, that is, delayed by 0.5 to 12 seconds, per million.
    pub(crate) hold_up: u32,
}

pub(crate) const MILLION: u32 = 1_000_000;
/// Delay before a lost packet is resent.
const RESEND: Backoff = Backoff::with_doublings(Micros::from_millis(60), 4);
/// A batch of control messages is dropped if resending makes it take longer than this.
pub(super) const CALL_TIMEOUT: u64 = 1_000_000;

impl Net {
    pub(crate) fn new(shape: &NetShape, sites: Vec<u32>, site_delays: Vec<Vec<u32>>) -> Self {
        Self {
            loss: shape.loss_per_million,
            shape: shape.clone(),
            sites,
            site_delays,
            cuts: Vec::new(),
            next_cut: 0,
            repeat: 0,
            hold_up: 0,
        }
    }

    /// Heals all cuts and resets loss, repeats and delays to their base rates.
    pub(crate) fn end_faults(&mut self) {
        self.cuts.clear();
        (self.loss, self.repeat, self.hold_up) = (self.shape.loss_per_million, 0, 0);
    }

    /// Adds a one-way cut and returns its id.
    pub(crate) fn cut(&mut self, from: MachineSet, to: MachineSet) -> u64 {
        self.next_cut += 1;
        self.cuts.push(Cut { id: self.next_cut, from, to });
        self.next_cut
    }

    /// Removes a cut. Returns `true` if it still existed.
    pub(crate) fn heal(&mut self, id: u64) -> bool {
        let before = self.cuts.len();
        self.cuts.retain(|cut| cut.id != id);
        self.cuts.len() != before
    }

    /// Returns `true` if no cut blocks packets from `from` to `to`.
    pub(crate) fn passes(&self, from: usize, to: usize) -> bool {
        !self.cuts.iter().any(|cut| cut.from.contains(from) && cut.to.contains(to))
    }

    /// Draws a one-way delay, ignoring loss.
    pub(crate) fn delay(&self, from: usize, to: usize, rng: &mut fastrand::Rng) -> u64 {
        let (a, b) = (self.sites[from] as usize, self.sites[to] as usize);
        let base = u64::from(self.site_delays[a][b]);
        base + rng.u64(self.shape.delay_us.0..=self.shape.delay_us.1)
    }

    /// Returns the mean one-way delay in microseconds; `None` across a cut.
    #[allow(clippy::cast_precision_loss)]
    pub(crate) fn mean_delay(&self, from: usize, to: usize) -> Option<f64> {
        let (a, b) = (self.sites[from] as usize, self.sites[to] as usize);
        let (min, max) = self.shape.delay_us;
        let local_delay = if from == to { 0.0 } else { (min + max) as f64 / 2.0 };
        self.passes(from, to).then(|| f64::from(self.site_delays[a][b]) + local_delay)
    }

    /// Draws the round-trip time of one packet in microseconds; `None` if it is lost in either direction.
    pub(crate) fn round_trip(&self, from: usize, to: usize, rng: &mut fastrand::Rng) -> Option<u64> {
        let total = self.delay(from, to, rng) + self.delay(to, from, rng);
        // One draw for each direction.
        let lost = self.loses(rng) || self.loses(rng);
        (!lost && self.passes(from, to) && self.passes(to, from)).then_some(total)
    }

    /// Decides at random whether a packet is lost.
    pub(crate) fn loses(&self, rng: &mut fastrand::Rng) -> bool {
        self.loss > 0 && rng.u32(0..MILLION) < self.loss
    }

    /// Draws the delay of stream data, which is resent until it arrives.
    pub(crate) fn stream_delay(&self, from: usize, to: usize, rng: &mut fastrand::Rng) -> u64 {
        let mut total = self.delay(from, to, rng);
        let mut resend_delay = RESEND.first;
        while self.loses(rng) {
            total += resend_delay.0;
            resend_delay = RESEND.after(resend_delay);
        }
        total
    }

    /// Draws the delay of a batch of control messages, which may also be held up. Returns `None` if the batch
    /// times out.
    pub(crate) fn batch_delay(&self, from: usize, to: usize, rng: &mut fastrand::Rng) -> Option<u64> {
        let mut total = self.stream_delay(from, to, rng);
        if total > CALL_TIMEOUT {
            return None;
        }
        if self.hold_up > 0 && rng.u32(0..MILLION) < self.hold_up {
            total += rng.u64(500_000..12_000_000);
        }
        Some(total)
    }

    /// Decides at random whether a batch is delivered twice.
    pub(crate) fn repeats(&self, rng: &mut fastrand::Rng) -> bool {
        self.repeat > 0 && rng.u32(0..MILLION) < self.repeat
    }
}
