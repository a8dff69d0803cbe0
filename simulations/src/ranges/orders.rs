//! The orders to scale, in place of the scaler of each lead, and the checks of their answers.

use codeco_placement::lead::{Lead, LeadOutput, Range, ScaleHold, Scaled};
use codeco_protocol::ids::{AppUid, ServiceName};
use codeco_protocol::token::MandateId;
use codeco_protocol::units::BootTime;

use super::Ranges;
use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator::{Dice, Drawn, Sight};

/// The chance that a range gets an order in half a second, in per cent.
const ORDER_CHANCE: u32 = 20;

/// An order to a lead.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ScaleOrder {
    pub(crate) app: AppUid,
    pub(crate) service: ServiceName,
    pub(crate) wanted: u32,
}

/// The order that a range has had since the faults ended. It is repeated only while the lead holds it back.
#[derive(Debug)]
pub(super) struct LastOrder {
    wanted: u32,
    /// The mandates of the range at that time, and its floor.
    range: (Vec<(u32, MandateId)>, u32),
    is_held: bool,
}

/// A lead's answer, with its range before and after.
#[derive(Debug)]
pub(crate) struct Answer {
    before: Option<Range>,
    after: Option<Range>,
    mandates: Vec<(u32, MandateId)>,
    is_braked: bool,
    is_ready: bool,
    pub(crate) scaled: Scaled,
}

fn range_of(lead: &Lead, app: AppUid, service: &ServiceName) -> Option<Range> {
    lead.ranges().into_iter().find(|range| (range.uid, &range.service) == (app, service))
}

fn mandates_of(lead: &Lead, app: AppUid, service: &ServiceName) -> Vec<(u32, MandateId)> {
    let own = lead.mandates().filter(|(id, m)| (id.app, &id.service) == (app, service) && m.role().is_some());
    own.map(|(id, m)| (id.index, m.mandate)).collect()
}

impl ScaleOrder {
    /// Gives the order to a lead.
    pub(crate) fn give(&self, lead: &mut Lead, now: BootTime, out: &mut Vec<LeadOutput>) -> Answer {
        let before = range_of(lead, self.app, &self.service);
        let mandates = mandates_of(lead, self.app, &self.service);
        let is_braked = lead.brake().is_some();
        let is_ready = lead.is_ready();
        let scaled = lead.scale(now, self.app, &self.service, self.wanted, out);
        Answer {
            before,
            after: range_of(lead, self.app, &self.service),
            mandates,
            is_braked,
            is_ready,
            scaled,
        }
    }
}

impl Ranges {
    /// Draws the orders for a lead. After the faults each range gets one more.
    pub(crate) fn draw_orders(&mut self, cluster: usize, lead: &Lead, is_eventful: bool) -> Vec<ScaleOrder> {
        let mut orders = Vec::new();
        for Range { uid: app, service, ceiling, .. } in lead.ranges() {
            let drawn = self.rng.u32(..=ceiling + 1);
            let drawn = self.rng.pick(&[0, drawn, drawn, drawn]);
            let wanted = match self.last_orders.get(&(cluster, (app, service.clone()))) {
                // A brake is brief and rare.
                _ if is_eventful => {
                    (lead.brake().is_some() || self.rng.chance(ORDER_CHANCE)).then_some(drawn)
                }
                Some(last) => last.is_held.then_some(last.wanted),
                None => Some(drawn),
            };
            orders.extend(wanted.map(|wanted| ScaleOrder { app, service, wanted }));
        }
        orders
    }

    /// Lets the next step of a lead wake and park the replicas of an order.
    pub(crate) fn expect(&mut self, order: &ScaleOrder) {
        self.order_under_way = Some(order.clone());
    }

    /// Checks a lead's answer to an order.
    pub(crate) fn check_answer(
        &mut self,
        cluster: usize,
        order: &ScaleOrder,
        answer: Answer,
        is_eventful: bool,
        drawn: &mut Drawn,
    ) -> Result<(), Violation> {
        let Scaled { count, hold } = answer.scaled;
        let Some(before) = &answer.before else { return Ok(()) };
        let key = (order.app, order.service.clone());
        let describe = || format!("cluster {cluster} answers {order:?} with {answer:?}");
        check(!answer.is_braked || count >= before.count(), Invariant::Brakes, describe)?;
        let target = order.wanted.clamp(before.floor, before.ceiling);
        let is_right = match hold {
            None => count == order.wanted,
            Some(ScaleHold::NotLeading) => count == before.count(),
            Some(ScaleHold::Floor | ScaleHold::Ceiling) => count == target,
            Some(ScaleHold::Brake) => answer.is_braked && count > target,
            Some(ScaleHold::Rollout | ScaleHold::Unready) => count > target,
        };
        // A woken replica may be handed back in the same step.
        let is_kept =
            answer.after.as_ref().is_none_or(|it| it.count() == count || it.ceiling < before.ceiling);
        let past = self.services.get(&key).filter(|past| !past.was_recounted);
        let is_within_limits = count >= before.floor && past.is_none_or(|past| count <= past.most);
        check(is_right && is_kept && is_within_limits, Invariant::Ranges, describe)?;
        if count == 0 && before.count() > 0 {
            drawn.count_sight(Sight::ScaledToZero);
        }
        if hold == Some(ScaleHold::Rollout) {
            drawn.count_sight(Sight::ScalingHeldByRollout);
        }
        if !is_eventful {
            let is_held = count != target || !answer.is_ready;
            let last = LastOrder { wanted: order.wanted, range: (answer.mandates, before.floor), is_held };
            self.last_orders.insert((cluster, key), last);
        }
        Ok(())
    }

    /// Checks that a range at rest has the number of its last order, unless it has changed since. An order may be held
    /// back only if the service is not `settled`.
    pub(crate) fn check_last_order(
        &self,
        cluster: usize,
        lead: &Lead,
        (app, service): (AppUid, &ServiceName),
        is_settled: bool,
    ) -> Result<(), Violation> {
        let Some(range) = range_of(lead, app, service) else { return Ok(()) };
        let last = self.last_orders.get(&(cluster, (app, service.clone())));
        let is_obeyed = last.is_some_and(|last| {
            range.count() == last.wanted.clamp(range.floor, range.ceiling)
                || (last.is_held && !is_settled)
                || (!last.is_held && last.range != (mandates_of(lead, app, service), range.floor))
        });
        check(is_obeyed, Invariant::Ranges, || format!("cluster {cluster} has {range:?} after {last:?}"))
    }
}
