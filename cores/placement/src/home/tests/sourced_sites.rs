//! A home with clusters of one node each, whose leads bid, run copies and report them as their sources allow.

use codeco_protocol::extension::Extensions;
use codeco_protocol::ids::Incarnation;
use codeco_protocol::messages::NodeFacts;
use codeco_protocol::sources::{
    ClassReport, Need, NeededSources, Needs, Reach, SOURCES_LABEL, ServedSource, SourceHold, SourceState,
    WithoutSource,
};

use super::*;
use crate::sources::testing::{self, SETTLE, report};

pub(super) const CLASS: &str = "press";
const STEP: Micros = Micros::from_millis(250);

/// Returns an application whose replicas need a source of [`CLASS`].
pub(super) fn reader(replicas: u32) -> AppSpec {
    with_need(app(replicas, 10), testing::need(CLASS))
}

pub(super) fn with_need(mut spec: AppSpec, need: Need) -> AppSpec {
    spec.services[0].spec.extensions.set(&Needs { list: vec![need] }).unwrap();
    spec
}

/// A copy, as its lead knows it.
#[derive(Debug, Clone)]
pub(super) struct Running {
    pub(super) lead: MemberId,
    mandate: MandateId,
    pub(super) generation: u64,
    pub(super) source: String,
    /// The time since which its source has not been fresh.
    lost_since: Option<BootTime>,
}

pub(super) struct Sites {
    pub(super) fixture: Fixture,
    sources: BTreeMap<MemberId, BTreeMap<String, SourceState>>,
    /// The clusters whose sources the home is given.
    pub(super) in_sight: Vec<MemberId>,
    /// The leads that answer nothing.
    pub(super) mute: Vec<MemberId>,
    /// The leaders that refuse every bid.
    pub(super) full: Vec<MemberId>,
    pub(super) hold: SourceHold,
    /// The phase of every copy.
    pub(super) phase: RunPhase,
    /// A change to the facts of every node.
    pub(super) adjust_node: fn(&mut NodeFacts),
    /// A change to every node's report on its sources.
    pub(super) adjust_report: fn(&mut ClassReport),
    /// The copies, by the index of their replica.
    pub(super) copies: BTreeMap<u32, Running>,
    pub(super) bid_requests: usize,
    pub(super) recalls: usize,
}

impl Sites {
    /// Returns three clusters, with these fresh sources.
    pub(super) fn with(sources: &[(MemberId, &str)]) -> Self {
        let mut sites = Self {
            fixture: Fixture::new(),
            sources: [EAST, WEST, NORTH].map(|lead| (lead, BTreeMap::new())).into(),
            in_sight: vec![EAST, WEST, NORTH],
            mute: Vec::new(),
            full: Vec::new(),
            hold: SourceHold::NoPlace,
            phase: RunPhase::Ready,
            adjust_node: |_| (),
            adjust_report: |_| (),
            copies: BTreeMap::new(),
            bid_requests: 0,
            recalls: 0,
        };
        sites.fixture.terms.insert(NORTH, 1);
        sites.fixture.feed_clusters();
        for (lead, id) in sources {
            sites.set(*lead, id, SourceState::Fresh);
        }
        sites
    }

    /// Sets the state of a source. One that is gone is no longer listed.
    pub(super) fn set(&mut self, lead: MemberId, id: &str, state: SourceState) {
        let own = self.sources.get_mut(&lead).unwrap();
        if state == SourceState::Gone {
            own.remove(id);
        } else {
            own.insert(id.to_owned(), state);
        }
    }

    fn inform(&mut self) {
        let node = |lead: &MemberId| ReportedNode {
            cluster: cluster(*lead),
            id: *lead,
            facts: NodeFacts {
                name: NodeName::new("n").unwrap(),
                incarnation: Incarnation(1),
                capacity: Resources::new(MilliCpu(1_000), Bytes(0)),
                free: Resources::new(MilliCpu(1_000), Bytes(0)),
                labels: vec![(SOURCES_LABEL.to_owned(), "true".to_owned())],
                power: None,
                cordoned: false,
                round_trips: Vec::new(),
                draining: false,
                coordinate: None,
                traits: Default::default(),
                taints: Vec::new(),
            },
        };
        let facts_of = |lead: &MemberId| {
            let listed: Vec<_> = self.sources[lead].iter().map(|(id, state)| (id.as_str(), *state)).collect();
            let mut report = report(Reach::Node, &listed);
            (self.adjust_report)(&mut report);
            (cluster(*lead), testing::facts(CLASS, [(*lead, report)]))
        };
        let mut nodes: Vec<_> = self.in_sight.iter().map(node).collect();
        nodes.iter_mut().for_each(|node| (self.adjust_node)(&mut node.facts));
        self.fixture.home.set_nodes(nodes);
        self.fixture.home.set_sources(self.fixture.now, self.in_sight.iter().map(facts_of).collect());
    }

    pub(super) fn apply(&mut self, spec: AppSpec) {
        self.inform();
        let sent = self.fixture.apply(spec);
        self.answer(sent);
    }

    /// Restarts the home from a snapshot of its journal.
    pub(super) fn restart(&mut self) {
        let snapshot = crate::testing::through_a_file(&self.fixture.home.snapshot());
        self.fixture.home = Home::recover(HomeConfig::new(HOME, 1), &snapshot);
        let sent = self.fixture.feed_clusters();
        self.answer(sent);
    }

    /// Lets time pass. The home gets a tick only when it asks for one, or its view has changed.
    pub(super) fn run(&mut self, seconds: u64) {
        let end = self.fixture.now + Micros::from_secs(seconds);
        while self.fixture.now < end {
            self.inform();
            let is_due = self.fixture.home.next_tick(self.fixture.now) <= self.fixture.now + STEP;
            self.fixture.now = self.fixture.now + STEP;
            if is_due {
                let sent = self.fixture.feed(HomeInput::Tick);
                self.answer(sent);
            }
            self.report_losses();
        }
    }

    /// Like [`Self::run`], but only the first and the last two seconds have ticks.
    pub(super) fn skip(&mut self, seconds: u64) {
        self.run(2);
        self.fixture.now = self.fixture.now + Micros::from_secs(seconds - 4);
        self.run(2);
    }

    fn is_fresh(&self, lead: MemberId, id: &str) -> bool {
        self.sources[&lead].get(id) == Some(&SourceState::Fresh)
    }

    fn fresh_source(&self, lead: MemberId, id: Option<&String>) -> Option<String> {
        let fits = |own: &&String| self.is_fresh(lead, own) && id.is_none_or(|id| id == *own);
        self.sources[&lead].keys().find(fits).cloned()
    }

    /// Has each lead report a copy once, when its source has been lost for the settling time or is back.
    fn report_losses(&mut self) {
        let now = self.fixture.now;
        for (index, copy) in self.copies.clone() {
            let is_lost = !self.is_fresh(copy.lead, &copy.source);
            let lost_since = is_lost.then(|| copy.lost_since.unwrap_or(now));
            let Some(own) = self.copies.get_mut(&index) else { continue };
            own.lost_since = lost_since;
            let has_news = lost_since.map_or(copy.lost_since.is_some(), |since| now.since(since) == SETTLE);
            if has_news && !self.mute.contains(&copy.lead) {
                let sent = self.report(index);
                self.answer(sent);
            }
        }
    }

    fn report(&mut self, index: u32) -> Vec<(MemberId, M)> {
        let Running { lead, mandate, generation, source, lost_since } = self.copies[&index].clone();
        let term = term(1, lead);
        let accepted = M::Accepted {
            term,
            mandate,
            replica: replica(index),
            generation,
            node: NodeName::new("n").unwrap(),
            token: Token { term, mandate, attempt: Attempt(1), ..Token::default() },
            run: self.phase,
            leaving: DrainOutlook::NotDraining,
            number: next_report_number(),
            uplink: Default::default(),
        };
        let without = WithoutSource {
            class: CLASS.into(),
            id: source.clone(),
            hold: self.hold.into(),
            reason: "held".into(),
        };
        let is_due = lost_since.is_some_and(|since| self.fixture.now.since(since) >= SETTLE);
        let is_due = is_due && self.phase == RunPhase::Ready;
        let mut fields = if is_due { Extensions::of(&without) } else { Extensions::NONE };
        fields.set(&ServedSource { id: source }).unwrap();
        self.fixture.receive(lead, accepted.with_fields(fields))
    }

    fn answer(&mut self, sent: Vec<(MemberId, M)>) {
        let mut queue = std::collections::VecDeque::from(sent);
        while let Some((lead, message)) = queue.pop_front() {
            if !self.mute.contains(&lead) {
                queue.extend(self.answer_one(lead, message));
            }
        }
    }

    fn answer_one(&mut self, lead: MemberId, message: M) -> Vec<(MemberId, M)> {
        let (message, fields) = message.into_parts();
        match message {
            M::BidRequest { request, demands, .. } => {
                self.bid_requests += 1;
                let needed: NeededSources = fields.get().unwrap().unwrap_or_default();
                let is_required = needed.by_service.get("s").is_some_and(|needs| !needs.list[0].preferred);
                let line = |demand: &Demand| {
                    let pin = needed.pins.get(&format!("s/{}", demand.replica.index));
                    if self.full.contains(&lead) {
                        no_room(demand)
                    } else if is_required && self.fresh_source(lead, pin).is_none() {
                        BidLine { answer: Err("no source".into()), ..no_room(demand) }
                    } else {
                        BidLine { answer: Ok((1.0, NodeName::new("n").unwrap())), ..no_room(demand) }
                    }
                };
                let lines = demands.iter().map(line).collect();
                self.fixture
                    .receive(lead, M::Bid { request, term: term(1, lead), cluster: cluster(lead), lines })
            }
            M::Offer { mandate, replica, spec, replace, .. } => {
                let source = self.fresh_source(lead, spec.needs().first().and_then(|need| need.id.as_ref()));
                let next =
                    |source| Running { lead, mandate, generation: spec.generation, source, lost_since: None };
                match (self.copies.get(&replica.index), source) {
                    (None, source) => _ = self.copies.insert(replica.index, next(source.unwrap_or_default())),
                    (Some(copy), source) => {
                        assert_eq!(
                            (copy.lead, copy.mandate),
                            (lead, mandate),
                            "a replica never has two copies"
                        );
                        let next = source.filter(|_| replace != ReplacePolicy::Keep).map(next);
                        self.copies.extend(next.map(|next| (replica.index, next)));
                    }
                }
                self.report(replica.index)
            }
            M::Recall { epoch, mandate, replica } => {
                self.recalls += usize::from(self.copies.remove(&replica.index).is_some());
                self.fixture.receive(lead, M::Returned { term: term(1, lead), epoch, mandate, replica })
            }
            _ => Vec::new(),
        }
    }

    pub(super) fn app(&self) -> &App {
        self.fixture.home.app(AppUid(1)).unwrap()
    }

    /// Returns the index, the lead and the source of each copy.
    pub(super) fn places(&self) -> Vec<(u32, MemberId, &str)> {
        self.copies.iter().map(|(index, copy)| (*index, copy.lead, copy.source.as_str())).collect()
    }

    /// Returns the reason why a copy runs without its source.
    pub(super) fn lack_of(&self, index: u32) -> String {
        let key = (replica(index).service, index);
        self.fixture.home.without_source(self.fixture.now, self.app(), &key).unwrap_or_default()
    }
}
