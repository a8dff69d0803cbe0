//! Functions that simulate the leaders in a round of bids.

use codeco_protocol::units::BitsPerSecond;

use super::*;
use crate::ranking::decision::Decision;

/// The outputs of a home after the bids of a round.
pub(super) struct Outcome {
    pub(super) sent: Vec<(MemberId, M)>,
    pub(super) decisions: Vec<Decision>,
}

/// Gives the home the facts of its clusters, each with a change.
pub(super) fn describe_clusters(fixture: &mut Fixture, change: impl Fn(&mut ClusterFacts)) {
    let leads = fixture.terms.keys();
    let mut clusters = Vec::from_iter(leads.map(|lead| facts(cluster(*lead), term(1, *lead), true)));
    clusters.iter_mut().for_each(change);
    fixture.feed(HomeInput::Clusters(clusters));
}

pub(super) fn bidders(sent: &[(MemberId, M)]) -> Vec<MemberId> {
    let requests = sent.iter().filter(|(_, message)| matches!(message.plain(), M::BidRequest { .. }));
    requests.map(|(lead, _)| *lead).collect()
}

pub(super) fn demands_to(lead: MemberId, sent: &[(MemberId, M)]) -> Vec<Demand> {
    let demands = sent.iter().flat_map(|(to, message)| match message.plain() {
        M::BidRequest { demands, .. } if *to == lead => demands.clone(),
        _ => Vec::new(),
    });
    demands.collect()
}

/// Lets time pass until the home asks for bids, and returns its messages.
pub(super) fn next_round(fixture: &mut Fixture) -> Vec<(MemberId, M)> {
    let mut ticks = (0..40).map(|_| fixture.advance(Micros::from_millis(100)));
    ticks.find(|sent| !bidders(sent).is_empty()).expect("a round starts")
}

pub(super) fn room_on(node: &str, demand: &Demand) -> BidLine {
    BidLine { answer: Ok((1.0, NodeName::new(node).unwrap())), ..no_room(demand) }
}

pub(super) fn bid_with(
    fixture: &mut Fixture,
    asked: &[(MemberId, M)],
    answer: impl Fn(MemberId, &Demand) -> BidLine,
) -> Outcome {
    let mut out = vec![];
    for &(from, ref message) in asked {
        let M::BidRequest { request, demands, .. } = message.plain() else { continue };
        let lines = demands.iter().map(|demand| answer(from, demand)).collect();
        let message = M::Bid { request: *request, term: term(1, from), cluster: cluster(from), lines };
        fixture.home.handle(
            fixture.now,
            HomeInput::Message { from, cluster: cluster(from), message },
            &mut out,
        );
    }
    let decisions = out.iter().filter_map(|output| match output {
        HomeOutput::Decided(decision) => Some((**decision).clone()),
        _ => None,
    });
    Outcome { decisions: decisions.collect(), sent: fixture.carry_out(out) }
}

/// Answers with equal bids wherever a cluster has capacity for a replica.
pub(super) fn bid_where(
    fixture: &mut Fixture,
    asked: &[(MemberId, M)],
    fits: impl Fn(MemberId, &ReplicaId) -> bool,
) -> Outcome {
    bid_with(
        fixture,
        asked,
        |lead, demand| {
            if fits(lead, &demand.replica) { room_on("n", demand) } else { no_room(demand) }
        },
    )
}

/// Reports each offered replica as ready on the node `n`, with this reservation on the uplink.
pub(super) fn accept_offers(fixture: &mut Fixture, sent: &[(MemberId, M)], uplink: BitsPerSecond) {
    for (lead, message) in sent {
        let M::Offer { term, epoch, mandate, replica, spec, .. } = message.plain().clone() else { continue };
        let accepted = M::Accepted {
            term,
            mandate,
            replica,
            generation: spec.generation,
            node: NodeName::new("n").unwrap(),
            token: Token { epoch, mandate, term, attempt: Attempt(1) },
            run: RunPhase::Ready,
            leaving: DrainOutlook::NotDraining,
            number: next_report_number(),
            uplink,
        };
        fixture.receive(*lead, accepted);
    }
}

/// Applies `spec`, and has its replicas run where they fit.
pub(super) fn place_where(fixture: &mut Fixture, spec: AppSpec, fits: impl Fn(MemberId, &ReplicaId) -> bool) {
    let asked = fixture.apply(spec);
    let offered = bid_where(fixture, &asked, fits).sent;
    accept_offers(fixture, &offered, BitsPerSecond(0));
}

/// Returns the reason why the first replica of the first application waits.
pub(super) fn waiting_reason(fixture: &Fixture) -> &str {
    let (_, app) = fixture.home.apps().next().unwrap();
    app.replicas.values().next().unwrap().waiting.as_ref().map_or("", |it| &it.message)
}
