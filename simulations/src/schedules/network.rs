//! The simulated network of schedules (seeded runs with faults). It loses, repeats and delays individual
//! messages, and cuts links. Delays are in microseconds.

use std::collections::BTreeSet;

use codeco_protocol::messages::ControlMessage;

/// The network's fault rates for one seed, during the fault phase.
#[derive(Debug, Clone, Copy)]
struct FaultRates {
    loss: f64,
    repeat: f64,
    // Probability that a message is delayed by seconds.
    hold_up: f64,
    delay_max: u64,
}

#[derive(Debug)]
pub(crate) struct Network {
    rates: FaultRates,
    cuts: BTreeSet<(usize, usize)>,
    /// Changes every message on its way.
    pub(crate) rewrite: fn(ControlMessage) -> ControlMessage,
}

/// The network's treatment of one message.
#[derive(Debug, Default)]
pub(crate) struct DeliveryPlan {
    /// The delay of each delivery: none if the message is lost, several if it is repeated.
    pub(crate) arrivals: Vec<u64>,
    pub(crate) cut: bool,
    pub(crate) held_up: bool,
}

impl Network {
    pub(crate) fn new(rng: &mut fastrand::Rng) -> Self {
        // The product of two random numbers favours low rates.
        let rates = FaultRates {
            loss: rng.f64() * rng.f64() * 0.3,
            repeat: rng.f64() * 0.1,
            hold_up: rng.f64() * rng.f64() * 0.05,
            delay_max: rng.u64(1_000..120_000),
        };
        Self { rates, cuts: BTreeSet::new(), rewrite: std::convert::identity }
    }

    /// Ends the faults: from now on every message arrives once and promptly.
    pub(crate) fn end_faults(&mut self) {
        self.rates = FaultRates { loss: 0.0, repeat: 0.0, hold_up: 0.0, delay_max: 20_000 };
        self.cuts.clear();
    }

    pub(crate) fn cut(&mut self, from: usize, to: usize) {
        self.cuts.insert((from, to));
    }

    pub(crate) fn heal(&mut self, from: usize, to: usize) {
        self.cuts.remove(&(from, to));
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cuts.contains(&(from, to))
    }

    /// Draws the deliveries of a message between two machines.
    pub(crate) fn plan_delivery(&self, from: usize, to: usize, rng: &mut fastrand::Rng) -> DeliveryPlan {
        let mut plan = DeliveryPlan::default();
        // A message within one machine always arrives, once and quickly.
        if from == to {
            plan.arrivals.push(rng.u64(10..500));
            return plan;
        }
        if self.is_cut(from, to) {
            plan.cut = true;
            return plan;
        }
        if rng.f64() >= self.rates.loss {
            plan.arrivals.push(self.delay(rng, &mut plan.held_up));
        }
        // A message arrives at most three times.
        while plan.arrivals.len() < 3 && rng.f64() < self.rates.repeat {
            plan.arrivals.push(self.delay(rng, &mut plan.held_up));
        }
        plan
    }

    fn delay(&self, rng: &mut fastrand::Rng, held_up: &mut bool) -> u64 {
        let usual = rng.u64(200..=self.rates.delay_max);
        if rng.f64() < self.rates.hold_up {
            *held_up = true;
            return usual + rng.u64(500_000..12_000_000);
        }
        usual
    }
}
