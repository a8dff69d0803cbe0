//! The sentences in which `codeco explain` tells what learned use has added to a decision.

use codeco_protocol::ids::NodeId;
use codeco_protocol::units::MilliCpu;
use codeco_protocol::usage::{Maturity, Use, WEEK_HOURS, Week};

use super::Lead;
use super::cause::Cause;
use super::cause_words::LEAVES_NODE;
use super::constraints::NodeRequest;
use crate::ranking::score::{SAFETY_SHARE, Site};
use crate::ranking::usage::Load;

/// Maximum number of nodes whose peaks are described.
const NODES_NAMED_MAX: usize = 3;

impl Lead {
    /// Describes the use of a replica, and the nodes that it has lost for it. `chosen` is the winner among `sites`.
    pub(super) fn describe_usage(
        &self,
        request: &NodeRequest<'_>,
        sites: &[Site],
        chosen: Option<NodeId>,
    ) -> Vec<String> {
        if !self.learned.is_on() {
            return Vec::new();
        }
        let winner = sites.iter().find(|site| Some(site.id) == chosen);
        let week = self.learned.week(request.context, &request.replica.service).map(|week| &**week);
        let learned = week.filter(|week| week.maturity > Maturity::Short);
        let mut sentences = Vec::from_iter(learned.map(|week| describe_week(week, request, winner)));
        if learned.is_some_and(|week| request.terms.doubts(week)) {
            sentences.push(
                "its image or command has changed, so 50 % more is reserved where capacity allows".into(),
            );
        }
        sentences.extend(describe_promise(week, request, winner));
        sentences.extend(learned.and_then(|_| self.describe_departure(request)));
        sentences
            .extend(winner.into_iter().flat_map(|winner| self.describe_meetings(request, sites, winner)));
        sentences
    }

    /// Describes the node that a planned move leaves, if peaks meet there. It is no candidate, so it has no score.
    fn describe_departure(&self, request: &NodeRequest<'_>) -> Option<String> {
        let m = self.mandates.get(request.replica).filter(|m| m.search.cause == Cause::Planned)?;
        let node = m.change.outgoing.as_ref()?.placement.node;
        let member = self.members.get(&node)?;
        let (peak, hour) = self.node_loads(None)?.get(&node)?.peak_with(&Load::default());
        let share = peak.cpu.as_f64() / member.facts.as_ref()?.capacity.cpu.as_f64().max(1.0);
        (share > SAFETY_SHARE).then(|| {
            format!(
                "{LEAVES_NODE}{}: its peak meets that of {} on {hour}, when the node needs {:.0} % of its CPU",
                member.name,
                self.busiest_neighbour(request, member, hour),
                share * 100.0
            )
        })
    }

    /// Describes the nodes on which the replica's peak would meet another, the hottest first.
    fn describe_meetings(&self, request: &NodeRequest<'_>, sites: &[Site], winner: &Site) -> Vec<String> {
        let share_on = |site: &Site| Some(site.shares_of(site.usage.expected?.peak)[0]);
        let limit = share_on(winner).unwrap_or(0.0).max(SAFETY_SHARE);
        let has_room = |site: &Site| site.promise_for(request.resources).fits_in(&site.free);
        let shares = sites.iter().filter_map(|site| Some((share_on(site)?, site)));
        let mut hot: Vec<(f64, &Site)> =
            shares.filter(|(share, site)| *share > limit && has_room(site)).collect();
        hot.sort_by(|one, other| other.0.total_cmp(&one.0));
        let describe = |(share, site): (f64, &Site)| {
            let hour = site.usage.expected?.hour;
            let neighbour = self.busiest_neighbour(request, self.members.get(&site.id)?, hour);
            Some(format!(
                "not on {}: its peak meets that of {neighbour} on {hour}, when the node would need {:.0} % of its CPU",
                site.name,
                share * 100.0
            ))
        };
        hot.into_iter().take(NODES_NAMED_MAX).filter_map(describe).collect()
    }
}

fn describe_week(week: &Week, request: &NodeRequest<'_>, winner: Option<&Site>) -> String {
    let verdict = if winner.is_some() { "fits: " } else { "" };
    let peak = week.peak();
    // A peak that hardly stands out has no time worth naming.
    let stands_out = peak.cpu > week.mean().percent(125).cpu.max(MilliCpu(10));
    let time = if stands_out { format!(" on {}", week.busiest_hour()) } else { String::new() };
    format!(
        "{verdict}it uses {} at its peak{time}, and asks for {}; of memory it uses up to {}, and asks for {}",
        peak.cpu, request.resources.cpu, peak.memory, request.resources.memory
    )
}

/// Says what a replica that is admitted by use has been promised, or why its request counts.
fn describe_promise(week: Option<&Week>, request: &NodeRequest<'_>, winner: Option<&Site>) -> Option<String> {
    if !request.terms.admission.allows_trimming() {
        return None;
    }
    if week.is_none_or(|week| week.maturity < Maturity::Whole) {
        let hours = week.map_or(0, |week| week.known_hours);
        return Some(format!(
            "admitBy use: its request counted, because it had no week of history yet ({hours} of {WEEK_HOURS} hours were measured then)"
        ));
    }
    let winner = winner?;
    Some(match winner.usage.promise.filter(|promise| *promise != Use::of(request.resources)) {
        Some(Use { cpu, memory }) => format!("admitBy use: {} reserves {cpu} and {memory}", winner.name),
        None => format!("admitBy use: {} reserves the whole request", winner.name),
    })
}
