//! Runs the replays behind each table. Every rule gets the same days, and the same orders of arrival.

use std::borrow::Cow;

use codeco_placement::lead::Weeks;
use codeco_protocol::api::AdmitBy;
use codeco_protocol::usage::{Admission, Use};

use super::cluster::{self, App, weeks_of};
use super::history::History;
use super::judge::{Course, overload_percent};
use super::peers::{self, Claims};
use super::sweep::{Factors, Outcome, best_of, bisect};
use super::table::{Owners, Question, Row, Rule, Sizing, Table};
use super::trace::{HISTORY_DAYS, Trace};
use super::{NodeCount, Nodes, Placement, ReplayError};

/// The settings of a study.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Settings {
    /// The capacity of each node.
    pub node_size: Use,
    /// The least number of replays behind a figure. Each day gets the same number of orders.
    pub rounds: usize,
    /// The share of a fixed number of nodes that the scaled requests fill, in their scarcer resource.
    pub requested_share: f64,
    /// The seed of the orders.
    pub seed: u64,
}

/// A day that judges, with all that is known of each service before it.
#[derive(Debug)]
struct Day {
    number: usize,
    orders: Vec<Vec<usize>>,
    peaks: Vec<Use>,
    vpa: Vec<Use>,
    krr: Vec<Use>,
}

/// A trace, prepared for replays.
#[derive(Debug)]
pub struct Study {
    trace: Trace,
    settings: Settings,
    days: Vec<Day>,
}

impl Study {
    /// Prepares each day of `trace` that has a week before it.
    ///
    /// # Errors
    /// [`ReplayError::LargerThanNode`].
    pub fn new(trace: Trace, settings: Settings) -> Result<Self, ReplayError> {
        let services = &trace.services;
        if let Some(large) =
            services.iter().find(|it| it.request.beyond(settings.node_size) != Use::default())
        {
            return Err(ReplayError::LargerThanNode(large.name.clone()));
        }
        let numbers = HISTORY_DAYS..trace.days;
        let order_count = settings.rounds.div_ceil(numbers.len()).max(1);
        let mut random = fastrand::Rng::with_seed(settings.seed);
        let mut shuffled = || {
            let mut order: Vec<usize> = (0..services.len()).collect();
            random.shuffle(&mut order);
            order
        };
        let prepare = |number: usize| {
            // A service without any history keeps its request under every rule.
            let estimates = |estimate: fn(&_) -> Option<Use>| {
                let histories = (0..services.len()).map(|it| history(&trace, it, number, HISTORY_DAYS));
                histories.map(|history| estimate(&history).unwrap_or(history.service.request)).collect()
            };
            Day {
                number,
                orders: (0..order_count).map(|_| shuffled()).collect(),
                peaks: estimates(History::peak),
                vpa: estimates(History::vpa),
                krr: estimates(History::krr),
            }
        };
        let days = numbers.map(prepare).collect();
        Ok(Self { trace, settings, days })
    }

    /// Describes the amount of work behind each figure.
    #[must_use]
    pub fn extent(&self) -> String {
        let orders = self.days.first().map_or(0, |day| day.orders.len());
        format!(
            "{} services; judged days, from which the intervals come: {}; orders of each day: {orders}",
            self.trace.services.len(),
            self.days.len()
        )
    }

    /// Returns the number of nodes whose CPU the services would use to one half, on average.
    #[must_use]
    pub fn nodes_at_half_load(&self) -> usize {
        let steps = self.trace.steps(0..self.trace.days);
        let means = self.trace.services.iter().map(|service| Course::of(service, steps.clone()).mean().cpu.0);
        let count = (2 * means.sum::<u64>()).div_ceil(self.settings.node_size.cpu.0.max(1));
        usize::try_from(count).unwrap_or(usize::MAX).max(1)
    }

    /// Answers a question for all rules.
    ///
    /// # Errors
    /// [`ReplayError`].
    pub fn answer(&self, question: Question) -> Result<Table, ReplayError> {
        let rules: &[Rule] = match question {
            // The scaling of the requests is a fixed overcommit already, and a margin would change no promise.
            Question::SameNodes(_) => {
                &[Rule::Requests, Rule::Vpa, Rule::Krr, Rule::Codeco, Rule::CodecoAfterADay, Rule::Future]
            }
            Question::NodesNeeded(..) => &[
                Rule::Requests,
                Rule::FixedOvercommit,
                Rule::Vpa,
                Rule::VpaSwept,
                Rule::Krr,
                Rule::KrrSwept,
                Rule::Codeco,
                Rule::CodecoAfterADay,
                Rule::Future,
            ],
        };
        // Less than a week lowers no promise, which one table is enough to show.
        let shows_one_day = matches!(
            question,
            Question::SameNodes(_) | Question::NodesNeeded(Owners::AsTraced, Sizing::CpuAndMemory)
        );
        let replays = Replays::new(self, question);
        let rules = rules.iter().filter(|rule| shows_one_day || **rule != Rule::CodecoAfterADay);
        let rows = rules.map(|rule| replays.row(*rule)).collect::<Result<_, _>>()?;
        Ok(Table { question, request_factor: replays.request_factor, rows })
    }

    /// Returns the factor by which the requests fill their share of `count` nodes.
    fn request_factor(&self, count: usize) -> f64 {
        let requests = || self.trace.services.iter().map(|service| service.request);
        let size = self.settings.node_size;
        let by_cpu = requests().map(|request| request.cpu.as_f64()).sum::<f64>() / size.cpu.as_f64();
        let by_memory = requests().map(|request| request.memory.as_f64()).sum::<f64>() / size.memory.as_f64();
        (self.settings.requested_share * count as f64 / by_cpu.max(by_memory)).min(1.0)
    }
}

fn history(trace: &Trace, service: usize, day: usize, length_days: usize) -> History<'_> {
    History { trace, service: &trace.services[service], days: day - length_days..day }
}

/// The replays of one table.
struct Replays<'a> {
    days: &'a [Day],
    trace: Cow<'a, Trace>,
    nodes: Nodes,
    owners: Owners,
    admission: Admission,
    request_factor: Option<f64>,
}

impl<'a> Replays<'a> {
    fn new(study: &'a Study, question: Question) -> Self {
        let size = study.settings.node_size;
        let as_traced = Self {
            days: &study.days,
            trace: Cow::Borrowed(&study.trace),
            nodes: Nodes { size, count: NodeCount::AsNeeded },
            owners: Owners::AsTraced,
            admission: Admission::default(),
            request_factor: None,
        };
        let cpu_by_use = Admission { cpu: AdmitBy::Use, memory: AdmitBy::Request };
        match question {
            Question::SameNodes(count) => Self {
                nodes: Nodes { size, count: NodeCount::Fixed(count) },
                request_factor: Some(study.request_factor(count)),
                ..as_traced
            },
            Question::NodesNeeded(owners, Sizing::CpuAndMemory) => {
                Self { owners, admission: Admission { memory: AdmitBy::Use, ..cpu_by_use }, ..as_traced }
            }
            Question::NodesNeeded(owners, Sizing::MemoryAsRequested) => {
                Self { owners, admission: cpu_by_use, ..as_traced }
            }
            Question::NodesNeeded(owners, Sizing::CpuAlone) => Self {
                owners,
                admission: cpu_by_use,
                trace: Cow::Owned(study.trace.without_memory()),
                ..as_traced
            },
        }
    }

    fn row(&self, rule: Rule) -> Result<Row, ReplayError> {
        if !matches!(rule, Rule::FixedOvercommit | Rule::VpaSwept | Rule::KrrSwept) {
            return Ok(self.replay(rule, Factors::NONE)?.row(rule));
        }
        let mut tried = vec![self.replay(rule, Factors::NONE)?];
        tried.extend(bisect(|cpu| self.replay(rule, Factors { cpu, ..Factors::NONE }))?);
        if self.admission.memory == AdmitBy::Use {
            tried.extend(bisect(|factor| self.replay(rule, Factors { cpu: factor, memory: factor }))?);
        }
        let best = best_of(&tried).ok_or_else(|| ReplayError::Stuck("a sweep has no result".to_owned()))?;
        Ok(Row { factors: Some(best.factors), ..best.row(rule) })
    }

    fn replay(&self, rule: Rule, factors: Factors) -> Result<Outcome, ReplayError> {
        let mut nodes = Vec::new();
        let mut overloads = Vec::new();
        for day in self.days {
            let steps = self.trace.steps(day.number..day.number + 1);
            let used: Vec<Course> =
                self.trace.services.iter().map(|it| Course::of(it, steps.clone())).collect();
            let placements = self.place(rule, factors, day, &used)?;
            let count = placements.len() as f64;
            nodes.push(placements.iter().map(Vec::len).sum::<usize>() as f64 / count);
            let overload = |placement| overload_percent(placement, &used, self.nodes.size);
            overloads.push(placements.iter().map(overload).sum::<f64>() / count);
        }
        Ok(Outcome { factors, nodes, overloads })
    }

    /// Returns the placement of each order of a day. Only [`Rule::Future`] looks at `used`.
    fn place(
        &self,
        rule: Rule,
        factors: Factors,
        day: &Day,
        used: &[Course],
    ) -> Result<Vec<Placement>, ReplayError> {
        let requests = self.requests(day);
        let claims = match rule {
            Rule::Requests => return self.place_by_lead(day, &requests, None),
            Rule::Codeco => return self.place_by_lead(day, &requests, Some(&self.weeks(day, HISTORY_DAYS)?)),
            Rule::CodecoAfterADay => return self.place_by_lead(day, &requests, Some(&self.weeks(day, 1)?)),
            Rule::FixedOvercommit => self.claims(&requests, &requests, factors),
            Rule::Vpa | Rule::VpaSwept => self.claims(&requests, &day.vpa, factors),
            Rule::Krr | Rule::KrrSwept => self.claims(&requests, &day.krr, factors),
            Rule::Future => Claims {
                requests: requests
                    .iter()
                    .map(|request| self.admission.limit(Use::default(), *request))
                    .collect(),
                forecasts: Some(used.to_vec()),
                admission: self.admission,
            },
        };
        day.orders.iter().map(|order| peers::place(self.nodes, &claims, order)).collect()
    }

    fn requests(&self, day: &Day) -> Vec<Use> {
        let factor = self.request_factor.unwrap_or(1.0);
        let services = self.trace.services.iter().zip(&day.peaks);
        let requests = services.map(|(service, peak)| match self.owners {
            Owners::AsTraced => Factors { cpu: factor, memory: factor }.scale(service.request),
            Owners::WeeklyPeak => self.sized(service.request, *peak),
        });
        requests.collect()
    }

    /// Returns a request with the resources that may be sized replaced by `estimate`, which may be higher.
    fn sized(&self, request: Use, estimate: Use) -> Use {
        let estimate = estimate.min_each(self.nodes.size);
        Use {
            cpu: if self.admission.cpu == AdmitBy::Use { estimate.cpu } else { request.cpu },
            memory: if self.admission.memory == AdmitBy::Use { estimate.memory } else { request.memory },
        }
    }

    /// Returns the claims of a rule with one estimate for each service. With consent the estimates become the
    /// requests; without it they only rank the nodes.
    fn claims(&self, requests: &[Use], estimates: &[Use], factors: Factors) -> Claims {
        let estimates = estimates.iter().map(|estimate| factors.scale(*estimate));
        if !self.admission.allows_trimming() {
            return Claims {
                forecasts: Some(estimates.map(Course::flat).collect()),
                ..Claims::of(requests.to_vec())
            };
        }
        Claims::of(
            requests
                .iter()
                .zip(estimates)
                .map(|(request, estimate)| self.sized(*request, estimate))
                .collect(),
        )
    }

    fn weeks(&self, day: &Day, length_days: usize) -> Result<Weeks, ReplayError> {
        weeks_of(self.trace.services.len(), |service, version| {
            history(&self.trace, service, day.number, length_days).week(version)
        })
    }

    fn place_by_lead(
        &self,
        day: &Day,
        requests: &[Use],
        weeks: Option<&Weeks>,
    ) -> Result<Vec<Placement>, ReplayError> {
        let place = |order: &Vec<usize>| {
            let apps = order.iter().map(|service| App::new(*service, requests[*service], self.admission));
            cluster::place(self.nodes, weeks.cloned(), &apps.collect::<Result<Vec<_>, _>>()?)
        };
        day.orders.iter().map(place).collect()
    }
}
