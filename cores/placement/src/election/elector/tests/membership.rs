//! Tests of changes to the set of voters, and of leadership transfer.

use codeco_protocol::ids::NodeName;
use codeco_protocol::messages::{NodeFacts, ReportOrder};
use codeco_protocol::taints::{DELETED, Taint, TaintEffect};

use super::voting::LEASE;
use super::*;
use crate::cores::Core;
use crate::lead::Standing::{Gone, Leaving, Staying};

/// Returns a node's request for a lease, and its report in `term`.
fn reports(node: u128, standing: Standing, term: Term) -> [ElectorInput; 2] {
    let deleted = Taint { key: DELETED.into(), value: String::new(), effect: TaintEffect::NoSchedule };
    let (incarnation, order) = (Incarnation(node), ReportOrder::default());
    let facts = NodeFacts {
        name: NodeName::new(format!("n{node}")).unwrap(),
        incarnation,
        capacity: Default::default(),
        free: Default::default(),
        labels: vec![],
        power: None,
        cordoned: standing == Leaving,
        round_trips: vec![],
        draining: false,
        coordinate: None,
        traits: Default::default(),
        taints: if standing == Gone { vec![deleted] } else { vec![] },
    };
    let report = ControlMessage::Report { term, facts: facts.clone(), held: vec![], order };
    let (term_seen, facts) = (term, Some(facts));
    let request =
        ControlMessage::LeaseRequest { nonce: 1, term_seen, incarnation, facts, held: vec![], order };
    [request, report].map(|message| ElectorInput::Message { from: id(node), message })
}

impl Net {
    /// Starts a member with an empty journal.
    fn join(&mut self, member: u128, incarnation: u128) {
        let lead = LeadConfig { id: id(member), ..self.config[&id(1)].lead.clone() };
        self.config.insert(id(member), ElectorConfig::new(lead, 0, 0));
        self.disks.insert(id(member), vec![ElectionRecord::Incarnation(Incarnation(incarnation))]);
        self.start(id(member));
    }

    /// Delivers the reports of these nodes to the leader, as one batch.
    fn report(&mut self, nodes: impl IntoIterator<Item = (u128, Standing)>) {
        let (leader, mut out) = (self.lead(), Vec::new());
        let elector = self.electors.get_mut(&leader).unwrap();
        let term = elector.lead().term();
        let batch = nodes.into_iter().flat_map(|(node, standing)| reports(node, standing, term));
        Core::handle_all(elector, self.now, batch.collect(), &mut out);
        self.apply_outputs(leader, out);
    }

    /// Runs for two seconds, during which the nodes from 1 on report these standings.
    fn run_with_nodes(&mut self, standings: &[Standing]) {
        for _ in 0..2 {
            self.report((1..).zip(standings.iter().copied()));
            self.advance(Micros::from_secs(1));
        }
    }

    /// Returns the voter that each change has added, and the one that it has removed.
    fn changes(&self) -> Vec<(Option<Voter>, Option<Voter>)> {
        let change = |(_, output): &(_, ElectorOutput)| match output {
            ElectorOutput::Note(ElectorNote::ElectorateChanged { added, removed, .. }) => {
                Some((*added, *removed))
            }
            _ => None,
        };
        self.notes.iter().filter_map(change).collect()
    }

    fn peers(&self, member: u128) -> Vec<u128> {
        self.elector(member).peers().map(|peer| peer.0).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

#[test]
fn single_voter_becomes_three_once_two_more_nodes_have_caught_up() {
    let mut net = Net::of(&Electorate::of_one(voter(1)), &[]);
    net.feed(id(1), ElectorInput::Tick);
    net.join(2, 2);
    net.run_with_nodes(&[Staying; 2]);
    assert_eq!(net.peers(1), [], "two voters would tolerate no failure");

    net.run_with_nodes(&[Staying; 3]);
    assert_eq!(net.changes(), [], "the third does not answer yet");
    assert_eq!((net.peers(1), net.peers(2)), (vec![2, 3], vec![]));

    net.join(3, 3);
    net.run_with_nodes(&[Staying; 3]);
    assert_eq!(net.changes(), [(Some(voter(2)), None), (Some(voter(3)), None)]);
    assert_eq!(net.peers(2), [1, 3]);
}

#[test]
fn voter_that_lost_its_journal_is_replaced_by_its_new_incarnation() {
    let mut net = Net::led_by_first();
    net.join(3, 33);
    net.run_with_nodes(&[Staying; 3]);
    let renewed = Voter { incarnation: Incarnation(33), ..voter(3) };
    assert_eq!(net.changes(), [(None, Some(voter(3))), (Some(renewed), None)]);
}

#[test]
fn unreachable_voter_is_removed_right_after_its_replacement_is_added() {
    let mut net = Net::led_by_first();
    net.electors.get_mut(&id(1)).unwrap().config.lost_after = Micros::from_secs(2);
    net.join(4, 4);
    net.cut_off.push(id(3));
    net.report([1, 2, 4].map(|node| (node, Staying)));
    net.advance(Micros::from_millis(1_900));
    assert_eq!(net.changes(), []);
    while net.changes().is_empty() {
        net.advance(LATENCY);
        assert!(net.now < BootTime(5_000_000), "no voter was added");
    }
    net.advance(Micros(10 * LATENCY.0));
    assert_eq!(net.changes(), [(Some(voter(4)), None), (None, Some(voter(3)))]);
}

#[test]
fn forgotten_voter_stays_if_the_other_has_failed_just_before() {
    let mut net = Net::led_by_first();
    net.run_with_nodes(&[Staying; 3]);
    net.cut_off.push(id(3));
    net.run_with_nodes(&[Staying; 2]);

    net.cut_off.push(id(2));
    let (now, mut out) = (net.now, Vec::new());
    let leader = net.electors.get_mut(&id(1)).unwrap();
    leader.command(now, &mut out, |lead, now, out| lead.forget(now, id(3), true, out)).unwrap().unwrap();
    net.apply_outputs(id(1), out);
    net.advance(Micros::from_secs(1));
    assert_eq!(net.changes(), []);

    net.cut_off = vec![id(2)];
    net.advance(Micros::from_secs(5));
    assert_eq!(net.leads().len(), 1);
}

#[test]
fn vote_of_a_cordoned_node_moves_to_an_open_one_with_an_event() {
    let mut net = Net::led_by_first();
    net.join(4, 4);
    for _ in 0..2 {
        net.run_with_nodes(&[Staying, Staying, Leaving, Staying]);
    }
    assert_eq!(net.changes(), [(Some(voter(4)), None), (None, Some(voter(3)))]);
    let last_event = net.notes.iter().rfind(|(_, output)| matches!(output, ElectorOutput::Note(_)));
    assert_eq!(last_event.unwrap().1, ElectorOutput::Note(ElectorNote::VoterLeft(voter(3), Leaving)));
}

#[test]
fn deleted_node_keeps_its_vote_while_the_quorum_needs_it() {
    let mut net = Net::led_by_first();
    net.cut_off.push(id(2));
    net.run_with_nodes(&[Staying; 3]);
    net.run_with_nodes(&[Staying, Staying, Gone]);
    assert_eq!((net.changes(), net.lead()), (vec![], id(1)));
}

#[test]
fn cordoned_leader_hands_over_but_not_twice_in_a_short_time() {
    let mut net = Net::led_by_first();
    for (standings, leader) in
        [([Leaving, Staying, Staying], 2), ([Staying, Leaving, Leaving], 1), ([Leaving, Staying, Staying], 1)]
    {
        net.run_with_nodes(&standings);
        assert_eq!(net.lead(), id(leader), "{standings:?}");
    }
}

#[test]
fn stopping_leader_releases_its_outputs_and_hands_over_to_a_voter_that_answers() {
    for (unreachable, successor) in [(3, 2), (2, 3)] {
        let mut net = Net::led_by_first();
        net.run_with_nodes(&[Staying; 3]);
        net.cut_off.push(id(unreachable));
        net.advance(LEASE);
        let (term, output) = (net.elector(1).lead().term(), LeadOutput::Note(LeadNote::Ignored("a".into())));
        net.decide(1, 1, vec![output.clone()]);
        net.feed(id(1), ElectorInput::Stopping);
        net.advance(Micros(20 * LATENCY.0));
        assert_eq!(net.lead(), id(successor));
        let event = ElectorNote::HandedOver(term, voter(successor), HandOverCause::AgentStops);
        assert!(net.notes.contains(&(id(1), ElectorOutput::Note(event))));
        assert!(net.notes.contains(&(id(1), ElectorOutput::Lead(output))));
    }
}
