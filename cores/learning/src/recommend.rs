//! The requests that a learned week suggests for a service.
//!
//! A request holds without any consent, and nothing corrects it when use grows. So it covers the highest peak of a
//! whole week with a margin, unlike a promise of CPU, which covers their mean.

use std::fmt;

use codeco_protocol::units::{Bytes, MilliCpu};
use codeco_protocol::usage::{MIB, Maturity, Program, Use, WEEK_HOURS, Week};

/// A recommended request, in per cent of the peak.
pub const MARGIN_PERCENT: u64 = 115;
/// A request stays while it is at least this many per cent of the peak, because a change restarts every copy.
const KEPT_PERCENT_MIN: u64 = 105;
/// It also stays while it is at most this many per cent of the recommended one.
const KEPT_PERCENT_MAX: u64 = 110;
/// The steps in which people write millicores, each with the amount up to which it applies.
const CPU_STEPS: [(u64, u64); 4] = [(100, 10), (1_000, 50), (4_000, 100), (u64::MAX, 500)];
/// The same for bytes.
const MEMORY_STEPS: [(u64, u64); 4] =
    [(256 * MIB, 16 * MIB), (1_024 * MIB, 64 * MIB), (4_096 * MIB, 256 * MIB), (u64::MAX, 512 * MIB)];

/// One of the two measured resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Resource {
    /// CPU.
    Cpu,
    /// Memory.
    Memory,
}

/// The present requests and limits of one container.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Container {
    /// Its requests, with the defaults filled in.
    pub request: Use,
    /// Its limit of CPU.
    pub cpu_limit: Option<MilliCpu>,
    /// Its limit of memory.
    pub memory_limit: Option<Bytes>,
}

/// A fact that the owner should know before following the advice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caveat {
    /// The peak exceeds the present request.
    AsksTooLittle(Resource),
    /// The limits leave no room for the margin, and may have hidden a higher demand.
    NearLimit(Resource),
    /// The peak of memory exceeds the limits. A kill for memory is learned as such a peak.
    AboveMemoryLimit,
    /// The week was mostly learned from another program.
    InDoubt,
    /// The amounts were divided among several containers.
    Divided,
    /// All requests were equal to the limits, and no longer are.
    LeavesGuaranteed,
}

/// Recommended requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Advice {
    /// The requests of the containers, in their order.
    pub requests: Vec<Use>,
    /// Its qualifications.
    pub caveats: Vec<Caveat>,
}

/// One resource of one container, in millicores or bytes.
#[derive(Debug, Clone, Copy)]
struct Share {
    request: u64,
    limit: u64,
}

impl Resource {
    fn of(self, amount: Use) -> u64 {
        match self {
            Self::Cpu => amount.cpu.0,
            Self::Memory => amount.memory.0,
        }
    }

    fn share_of(self, container: &Container) -> Share {
        let limit = match self {
            Self::Cpu => container.cpu_limit.map(|limit| limit.0),
            Self::Memory => container.memory_limit.map(|limit| limit.0),
        };
        Share { request: self.of(container.request), limit: limit.unwrap_or(u64::MAX) }
    }

    fn step_at(self, amount: u64) -> u64 {
        let steps = match self {
            Self::Cpu => CPU_STEPS,
            Self::Memory => MEMORY_STEPS,
        };
        steps.iter().find(|(end, _)| amount <= *end).map_or(1, |(_, step)| *step)
    }

    /// Rounds up to an amount that people write, and to one step at least.
    fn round_up(self, amount: u64) -> u64 {
        amount.max(1).checked_next_multiple_of(self.step_at(amount)).unwrap_or(amount)
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cpu => "CPU",
            Self::Memory => "memory",
        })
    }
}

impl fmt::Display for Caveat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AsksTooLittle(resource) => write!(f, "it uses more {resource} than it asks for"),
            Self::NearLimit(resource) => write!(
                f,
                "its peak of {resource} is close to its limit, so it may need more than was measured; raise the limit"
            ),
            Self::AboveMemoryLimit => f.write_str(
                "its peak of memory is above its limit, so it has probably been killed for memory; raise the limit",
            ),
            Self::InDoubt => f.write_str(
                "its image or command has changed, so a lower request keeps half as much again; ask again in a day",
            ),
            Self::Divided => f.write_str(
                "its containers are measured together, so the amounts are divided in proportion to their requests",
            ),
            Self::LeavesGuaranteed => f.write_str(
                "requests below the limits take its pods out of Kubernetes' class Guaranteed",
            ),
        }
    }
}

/// Returns the requests for the containers of a service that runs `program`, or `None` unless `week` is whole.
#[must_use]
pub fn recommend(week: &Week, program: Program, containers: &[Container]) -> Option<Advice> {
    if week.maturity < Maturity::Whole {
        return None;
    }
    let is_in_doubt = week.is_in_doubt_for(program);
    let doubt_percent = if is_in_doubt { Week::DOUBT_PERCENT } else { 100 };
    let mut caveats = Vec::from_iter(is_in_doubt.then_some(Caveat::InDoubt));
    let [cpu, memory] = [Resource::Cpu, Resource::Memory].map(|resource| {
        let shares: Vec<Share> = containers.iter().map(|container| resource.share_of(container)).collect();
        let peak = resource.of(week.peak());
        if peak > sum(shares.iter().map(|share| share.request)) {
            caveats.push(Caveat::AsksTooLittle(resource));
        }
        let limit = sum(shares.iter().map(|share| share.limit));
        // Peaks are kept in whole mebibytes, so rounding alone may lift one above the limit.
        if resource == Resource::Memory && peak >= limit.saturating_add(MIB) {
            caveats.push(Caveat::AboveMemoryLimit);
        } else if percent(peak, MARGIN_PERCENT) > limit {
            caveats.push(Caveat::NearLimit(resource));
        }
        requests_for(resource, peak, doubt_percent, &shares)
    });
    let amounts = cpu.into_iter().zip(memory);
    let requests: Vec<Use> =
        amounts.map(|(cpu, memory)| Use { cpu: MilliCpu(cpu), memory: Bytes(memory) }).collect();
    if requests.iter().ne(containers.iter().map(|container| &container.request)) {
        let is_guaranteed = |it: &Container| {
            it.cpu_limit == Some(it.request.cpu) && it.memory_limit == Some(it.request.memory)
        };
        caveats.extend((containers.len() > 1).then_some(Caveat::Divided));
        caveats.extend(containers.iter().all(is_guaranteed).then_some(Caveat::LeavesGuaranteed));
    }
    Some(Advice { requests, caveats })
}

/// Returns the 95th percentile of the hourly peaks of each resource, by the nearest rank.
#[must_use]
pub fn p95(week: &Week) -> Use {
    let of = |mut hours: [u32; WEEK_HOURS]| {
        hours.sort_unstable();
        u64::from(hours[(WEEK_HOURS * 95).div_ceil(100) - 1])
    };
    Use { cpu: MilliCpu(of(week.cpu)), memory: Bytes(of(week.memory) * MIB) }
}

/// Returns each container's request of one resource.
fn requests_for(resource: Resource, peak: u64, doubt_percent: u64, shares: &[Share]) -> Vec<u64> {
    let present: Vec<u64> = shares.iter().map(|share| share.request).collect();
    let requested = sum(present.iter().copied());
    let needed = percent(peak, MARGIN_PERCENT);
    if requested < percent(peak, KEPT_PERCENT_MIN).max(1) {
        return divide(resource, needed, shares);
    }
    // Doubt only holds a request up. It is no evidence that the service needs more.
    let lower = divide(resource, percent(needed, doubt_percent), shares);
    // Rounding adds up to one step for each container, and must not make followed advice look too high.
    let rounding = sum(present.iter().filter(|_| shares.len() > 1).map(|request| resource.step_at(*request)));
    let kept_max = percent(sum(lower.iter().copied()), KEPT_PERCENT_MAX).saturating_add(rounding);
    if requested > kept_max { lower } else { present }
}

/// Divides `total` in proportion to the requests. A container gets at most its limit, and the others get the rest.
fn divide(resource: Resource, total: u64, shares: &[Share]) -> Vec<u64> {
    let weight = |share: &Share| u128::from(share.request.max(1));
    // The containers that reach their limits first come first.
    let mut order: Vec<usize> = (0..shares.len()).collect();
    order.sort_by(|one, other| {
        let room = |of: usize, by: usize| u128::from(shares[of].limit) * weight(&shares[by]);
        room(*one, *other).cmp(&room(*other, *one))
    });
    let mut amounts = vec![0; shares.len()];
    let mut amount_left = total;
    let mut weight_left: u128 = shares.iter().map(weight).sum();
    for index in order {
        let share = &shares[index];
        let part = (u128::from(amount_left) * weight(share)).div_ceil(weight_left);
        let part = u64::try_from(part).unwrap_or(amount_left).min(share.limit);
        amounts[index] = resource.round_up(part).min(share.limit);
        amount_left -= part;
        weight_left -= weight(share);
    }
    amounts
}

fn sum(amounts: impl Iterator<Item = u64>) -> u64 {
    amounts.fold(0, u64::saturating_add)
}

fn percent(amount: u64, percent: u64) -> u64 {
    amount.saturating_mul(percent).div_ceil(100)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PROGRAM: Program = Program(7);

    fn amount(millicores: u64, mebibytes: u64) -> Use {
        Use { cpu: MilliCpu(millicores), memory: Bytes(mebibytes * MIB) }
    }

    /// Returns a week that is quiet but for one hour.
    fn week(millicores: u32, mebibytes: u32) -> Week {
        let with_peak = |peak: u32| std::array::from_fn(|hour| if hour == 38 { peak } else { peak / 10 });
        Week {
            cpu: with_peak(millicores),
            memory: with_peak(mebibytes),
            maturity: Maturity::Whole,
            known_hours: WEEK_HOURS,
            program: PROGRAM,
            is_new_program: false,
        }
    }

    fn asking(millicores: u64, mebibytes: u64) -> Container {
        Container { request: amount(millicores, mebibytes), ..Container::default() }
    }

    #[test]
    fn request_covers_a_single_peak_with_a_margin_in_round_amounts() {
        let advice = recommend(&week(210, 100), PROGRAM, &[asking(1_500, 1_024)]).unwrap();
        assert_eq!(advice, Advice { requests: vec![amount(250, 128)], caveats: Vec::new() });
        assert_eq!(p95(&week(210, 100)), amount(21, 10));
        let asleep = recommend(&week(0, 0), PROGRAM, &[asking(1_500, 1_024)]).unwrap();
        assert_eq!(asleep.requests, [amount(10, 16)]);
    }

    #[test]
    fn less_than_a_week_gives_no_advice() {
        let partial = Week { maturity: Maturity::Partial, ..week(210, 100) };
        assert_eq!(recommend(&partial, PROGRAM, &[asking(1_500, 1_024)]), None);
    }

    #[test]
    fn request_below_the_peak_rises_but_not_above_the_limit() {
        let limited = Container { cpu_limit: Some(MilliCpu(520)), ..asking(100, 64) };
        let advice = recommend(&week(500, 200), PROGRAM, &[limited]).unwrap();
        assert_eq!(advice.requests, [amount(520, 240)]);
        let expected = [
            Caveat::AsksTooLittle(Resource::Cpu),
            Caveat::NearLimit(Resource::Cpu),
            Caveat::AsksTooLittle(Resource::Memory),
        ];
        assert_eq!(advice.caveats, expected);
    }

    #[test]
    fn peak_above_the_memory_limit_points_to_kills() {
        let limited = Container { memory_limit: Some(Bytes(128 * MIB)), ..asking(100, 128) };
        let caveats = |mebibytes| recommend(&week(50, mebibytes), PROGRAM, &[limited]).unwrap().caveats;
        assert_eq!(caveats(160), [Caveat::AsksTooLittle(Resource::Memory), Caveat::AboveMemoryLimit]);
        assert_eq!(caveats(128), [Caveat::NearLimit(Resource::Memory)]);
    }

    #[test]
    fn doubt_holds_a_request_up_and_raises_none() {
        let advice = recommend(&week(200, 100), Program(8), &[asking(1_500, 128)]).unwrap();
        assert_eq!(advice, Advice { requests: vec![amount(350, 128)], caveats: vec![Caveat::InDoubt] });
    }

    #[test]
    fn containers_share_by_their_requests_and_take_over_what_a_limit_cuts_off() {
        let advice = recommend(&week(800, 100), PROGRAM, &[asking(3_000, 64), asking(1_000, 64)]).unwrap();
        assert_eq!(advice.requests, [amount(700, 64), amount(250, 64)]);
        assert_eq!(advice.caveats, [Caveat::Divided]);
        let limited = Container { cpu_limit: Some(MilliCpu(100)), ..asking(100, 64) };
        let advice = recommend(&week(800, 100), PROGRAM, &[asking(100, 64), limited]).unwrap();
        assert_eq!(advice.requests, [amount(850, 64), amount(100, 64)]);
    }

    #[test]
    fn lower_request_of_a_guaranteed_pod_is_pointed_out() {
        let request = amount(1_000, 512);
        let guaranteed =
            Container { request, cpu_limit: Some(request.cpu), memory_limit: Some(request.memory) };
        assert_eq!(
            recommend(&week(100, 50), PROGRAM, &[guaranteed]).unwrap().caveats,
            [Caveat::LeavesGuaranteed]
        );
    }

    #[test]
    fn request_stays_between_105_percent_of_the_peak_and_110_percent_of_the_advice() {
        let advised = |containers: &[Container]| {
            recommend(&week(800, 50), PROGRAM, containers).unwrap().requests[0].cpu.0
        };
        assert_eq!(
            [839, 840, 1_045, 1_046].map(|request| advised(&[asking(request, 64)])),
            [950, 840, 1_045, 950]
        );
        // Each of several containers gets one step more, here 50m, for its rounding.
        assert_eq!([600, 601].map(|request| advised(&[asking(request, 32); 2])), [600, 500]);
    }

    #[test]
    fn caveat_names_the_resource_whose_limit_leaves_no_margin() {
        let caveats = |limit| {
            let limited = Container { cpu_limit: Some(MilliCpu(limit)), ..asking(900, 64) };
            recommend(&week(800, 50), PROGRAM, &[limited]).unwrap().caveats
        };
        assert_eq!(caveats(920), []);
        assert!(caveats(919)[0].to_string().contains("peak of CPU is close to its limit"));
    }

    #[test]
    fn p95_of_a_week_leaves_out_its_eight_highest_hours() {
        let hours = std::array::from_fn(|hour| 168 - u32::try_from(hour).unwrap());
        assert_eq!(p95(&Week { cpu: hours, memory: hours, ..week(0, 0) }), amount(160, 160));
    }

    proptest! {
        #[test]
        fn advice_is_within_the_limits_covers_the_peak_and_stays_once_followed(
            peak in 0..20_000_u32,
            amounts in prop::collection::vec((0..8_000_u64, prop::option::of(0..8_000_u64)), 1..5),
        ) {
            let container = |(request, room): &(u64, Option<u64>)| Container {
                cpu_limit: room.map(|room| MilliCpu(request + room)),
                ..asking(*request, 64)
            };
            let mut containers: Vec<Container> = amounts.iter().map(container).collect();
            let week = week(peak, 10);
            let advice = recommend(&week, PROGRAM, &containers).unwrap();
            for (container, request) in containers.iter_mut().zip(&advice.requests) {
                prop_assert!(container.cpu_limit.is_none_or(|limit| request.cpu <= limit));
                container.request = *request;
            }
            let total = sum(advice.requests.iter().map(|request| request.cpu.0));
            let is_covered = total >= percent(peak.into(), KEPT_PERCENT_MIN);
            prop_assert!(is_covered || advice.caveats.contains(&Caveat::NearLimit(Resource::Cpu)));
            prop_assert_eq!(recommend(&week, PROGRAM, &containers).unwrap().requests, advice.requests);
        }
    }
}
