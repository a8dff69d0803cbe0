//! Whole rounds. Training is played: a site's update is a vector that the test knows.

use std::collections::BTreeMap;

use codeco_learning::dataset::{EXAMPLES_MIN, Example};
use codeco_learning::forecaster::{Forecaster, PARTS};
use codeco_learning::input::ForecastInput;
use codeco_learning::job::Job;
use codeco_learning::{HORIZON, WINDOW};
use codeco_protocol::ids::{ClusterName, MemberId};

use crate::messages::SignedKeys;
use crate::model::SHARED_WEIGHTS;
use crate::rehearsal::{Stage, StandIn, rehearse};
use crate::secure::Membership;
use crate::*;

/// The biases of the P95. The loads below never vary, so a model is the better the lower these are.
const MARGINS: std::ops::Range<usize> = PARTS[0] + HORIZON..PARTS[0] + 2 * HORIZON;

fn name(number: usize) -> ClusterName {
    ClusterName::new(format!("site-{number:02}")).unwrap()
}

fn site(seed: u8, examples: usize) -> Site {
    let mut site = Site::new(SiteConfig { group: "fleet".into(), step_ms: 600 }, [seed; 32]);
    let past = ForecastInput { window: [0.5; WINDOW], season: None, mean: 0.5, median: 0.5 };
    (0..examples as u64).for_each(|step| site.dataset().add(step, Example { past, actual: [0.5; HORIZON] }));
    site
}

fn terms(id: u64, model: SharedModel) -> Terms {
    Terms { id: id.into(), group: "fleet".into(), step_ms: 600, model }
}

/// Lower margins, and noise of the site's own in weights whose inputs are zero.
fn update_of(site: &ClusterName) -> Vec<f32> {
    let mut rng = fastrand::Rng::with_seed(site.as_str()[5..].parse().unwrap());
    let mut update = vec![0.0; SHARED_WEIGHTS];
    update[..960].fill_with(|| (rng.f32() - 0.5) / 20.0);
    update[MARGINS].fill(-0.1);
    update
}

fn correlation(left: &[u32], right: &[u32]) -> f64 {
    let centred = |values: &[u32]| {
        let mean = values.iter().map(|it| f64::from(it.cast_signed())).sum::<f64>() / values.len() as f64;
        values.iter().map(|it| f64::from(it.cast_signed()) - mean).collect::<Vec<_>>()
    };
    let dot = |left: &[f64], right: &[f64]| left.iter().zip(right).map(|(a, b)| a * b).sum::<f64>();
    let (left, right) = (centred(left), centred(right));
    dot(&left, &right) / (dot(&left, &left) * dot(&right, &right)).sqrt()
}

#[derive(Default)]
struct World {
    /// The number of answers after which a site falls silent.
    silent_after: BTreeMap<ClusterName, usize>,
    /// All that each site has sent, also the first answer that came too late.
    sent: BTreeMap<ClusterName, Vec<Answer>>,
    roster: Vec<SignedKeys>,
    /// Added to the masked update of the first site.
    poison: Vec<u32>,
}

impl Stage for World {
    fn train(&mut self, site: &ClusterName, job: Job) -> Option<Forecaster> {
        let Job::Continue { mut weights, .. } = job else { return None };
        weights.iter_mut().zip(update_of(site)).for_each(|(weight, change)| *weight += change);
        Forecaster::new(weights).ok()
    }

    fn delivers(&mut self, _: &ClusterName, call: &Call) -> bool {
        assert!(call.to_bytes().len() < 16_000, "a call fits a request");
        if let Call::Step(_, Step::Roster(roster)) = call {
            self.roster.clone_from(roster);
        }
        true
    }

    fn returns(&mut self, site: &ClusterName, mut answer: Answer) -> Option<Answer> {
        if let Answer::Masked(vector) = &mut answer
            && *site == name(0)
        {
            vector.iter_mut().zip(&self.poison).for_each(|(it, poison)| *it = it.wrapping_add(*poison));
        }
        let sent = self.sent.entry(site.clone()).or_default();
        sent.push(answer.clone());
        self.silent_after.get(site).is_none_or(|after| sent.len() <= *after).then_some(answer)
    }
}

struct Fleet {
    sites: BTreeMap<ClusterName, Site>,
    rounds: u64,
}

impl Fleet {
    fn of(count: u8) -> Self {
        Self { sites: (0..count).map(|it| (name(it.into()), site(it, EXAMPLES_MIN))).collect(), rounds: 0 }
    }

    fn round_among(&mut self, invited: &[ClusterName], base: SharedModel, world: &mut World) -> Outcome {
        self.rounds += 1;
        rehearse(self.rounds * ROUND_STEPS, terms(self.rounds, base), invited, &mut self.sites, world)
            .unwrap()
            .0
    }

    fn round(&mut self, base: SharedModel, world: &mut World) -> Outcome {
        self.round_among(&self.sites.keys().cloned().collect::<Vec<_>>(), base, world)
    }

    fn rounds_held(&self) -> Vec<u32> {
        self.sites.values().map(|site| site.shared().map_or(0, |it| it.rounds)).collect()
    }
}

fn silent(sites: std::ops::Range<usize>, after: usize) -> World {
    World { silent_after: sites.map(|it| (name(it), after)).collect(), ..World::default() }
}

fn poisoned(value: i32) -> World {
    let mut poison = vec![0; SHARED_WEIGHTS];
    poison[MARGINS].fill(value.cast_unsigned());
    World { poison, ..World::default() }
}

/// Answers before the masked update: `Training`, `Keys` and `Shares`.
const BEFORE_MASKED: usize = 3;

#[test]
fn result_is_the_mean_of_the_updates_that_arrived_at_whatever_step_three_of_eight_drop_out() {
    for after in 0..=7 {
        let model = Fleet::of(8).round(SharedModel::first(), &mut silent(5..8, after)).result.unwrap();
        let count = if after <= BEFORE_MASKED { 5_u8 } else { 8 };
        assert_eq!(model.sites, u32::from(count), "after {after} answers");
        let updates: Vec<_> = (0..count).map(|it| update_of(&name(it.into()))).collect();
        for (index, (new, old)) in model.weights.iter().zip(SharedModel::first().weights).enumerate() {
            let mean = updates.iter().map(|it| it[index]).sum::<f32>() / f32::from(count);
            assert!((new - old - mean).abs() < 1e-5, "weight {index} after {after} answers");
        }
    }
}

#[test]
fn round_without_a_majority_or_three_sites_gives_nothing() {
    for after in 2..6 {
        let outcome = Fleet::of(8).round(SharedModel::first(), &mut silent(4..8, after));
        assert_eq!(outcome.result, Err(Failure::DroppedOut), "after {after} answers");
    }
    let outcome = Fleet::of(2).round(SharedModel::first(), &mut World::default());
    assert_eq!(outcome.result, Err(Failure::TooFewSites(2)));
}

#[test]
fn masked_update_does_not_correlate_with_the_true_one_even_without_all_masks_that_the_summer_can_remove() {
    for (dropped, after) in
        [(8..8, 0), (5..8, BEFORE_MASKED), (5..8, BEFORE_MASKED + 1), (7..8, BEFORE_MASKED)]
    {
        let mut world = silent(dropped, after);
        Fleet::of(8).round(SharedModel::first(), &mut world).result.unwrap();
        let seated =
            |keys: &SignedKeys| ClusterName::new(std::str::from_utf8(&keys.chain[0]).unwrap()).unwrap();
        let answers: Vec<&[Answer]> =
            world.roster.iter().map(|keys| &world.sent[&seated(keys)][..]).collect();
        let stripped = secure::curious::strip_known_masks(&world.roster, &answers);
        assert_eq!(stripped.len(), 8, "late updates are among them");
        for (keys, (as_sent, stripped)) in world.roster.iter().zip(stripped) {
            let truth = quantise(&update_of(&seated(keys)), SharedModel::first().clip());
            assert!(correlation(&truth, &truth) > 0.99, "the check finds an unmasked update");
            assert_ne!(as_sent, stripped, "the summer knows some mask of each");
            // Four standard deviations of the correlation of 2,144 independent pairs.
            assert!(correlation(&as_sent, &truth).abs() < 0.087);
            assert!(correlation(&stripped, &truth).abs() < 0.087);
        }
    }
}

/// Members of one cohort, for a summer that breaks the rules.
struct Table(Vec<(StandIn, Membership)>);

impl Table {
    fn of(clusters: &[usize]) -> Self {
        let member = |(seed, cluster): (u8, &usize)| {
            let notary = StandIn(name(*cluster));
            let membership = Membership::new([0; 32], vec![0; SHARED_WEIGHTS], [seed; 32], &notary).unwrap();
            (notary, membership)
        };
        Self((0..).zip(clusters).map(member).collect())
    }

    fn ask(&mut self, seat: u8, step: Step) -> Result<Answer, Decline> {
        let (notary, member) = &mut self.0[usize::from(seat)];
        member.handle(step, notary)
    }

    fn seats(&self) -> std::ops::Range<u8> {
        0..u8::try_from(self.0.len()).unwrap()
    }

    fn roster(&mut self) -> Vec<SignedKeys> {
        let keys =
            |seat| if let Ok(Answer::Keys(keys)) = self.ask(seat, Step::Poll) { Some(keys) } else { None };
        (0..5).map_while(keys).collect()
    }

    fn masked() -> Self {
        let mut table = Self::of(&[0, 1, 2, 3, 4]);
        let roster = table.roster();
        let mut inboxes = vec![Vec::new(); 5];
        for from in table.seats() {
            let Ok(Answer::Shares(shares)) = table.ask(from, Step::Roster(roster.clone())) else { panic!() };
            shares.into_iter().for_each(|(to, sealed)| inboxes[usize::from(to)].push((from, sealed)));
        }
        for (seat, inbox) in table.seats().zip(inboxes) {
            assert!(matches!(table.ask(seat, Step::Shares(inbox)), Ok(Answer::Masked(_))));
        }
        table
    }

    fn confirm(&mut self, seat: u8, survivors: &[u8]) -> (u8, Vec<u8>) {
        let Ok(Answer::Confirmed(signature)) = self.ask(seat, Step::Survivors(survivors.to_vec())) else {
            panic!()
        };
        (seat, signature)
    }
}

#[test]
fn member_refuses_a_roster_that_is_short_has_swapped_keys_or_seats_a_cluster_twice() {
    let answer = |clusters: &[usize], change: fn(&mut Vec<SignedKeys>)| {
        let mut table = Table::of(clusters);
        let mut roster = table.roster();
        change(&mut roster);
        table.ask(0, Step::Roster(roster)).err()
    };
    assert_eq!(answer(&[0, 1, 2, 3, 4], |_| {}), None);
    assert_eq!(answer(&[0, 1, 2, 3, 4], |it| it.truncate(2)), Some(Decline::TooFewSites));
    assert_eq!(answer(&[0, 1, 2, 3, 4], |it| it[1].masking = it[2].masking), Some(Decline::Forged));
    assert_eq!(answer(&[0, 1, 2, 3, 4], |it| it[1].sealing = it[2].sealing), Some(Decline::Forged));
    assert_eq!(answer(&[0, 1, 1, 3, 4], |_| {}), Some(Decline::Forged));
}

#[test]
fn summer_that_tells_members_different_survivors_or_asks_twice_gets_no_share() {
    let mut table = Table::masked();
    let mut signatures = vec![table.confirm(0, &[0, 1, 2]), table.confirm(1, &[0, 1, 2])];
    signatures.extend([2, 3, 4].map(|seat| table.confirm(seat, &[2, 3, 4])));
    assert_eq!(table.ask(0, Step::Confirmations(signatures.clone())), Err(Decline::TooFewSites));
    assert!(matches!(table.ask(2, Step::Confirmations(signatures.clone())), Ok(Answer::Revealed(_))));
    assert_eq!(table.ask(2, Step::Confirmations(signatures)), Err(Decline::OutOfTurn));
    assert_eq!(table.ask(3, Step::Survivors(vec![0, 1, 3])), Err(Decline::OutOfTurn));
    assert_eq!(Table::masked().ask(0, Step::Survivors(vec![0, 1])), Err(Decline::TooFewSites));
}

#[test]
fn implausible_sum_is_refused_and_costs_only_its_cohort() {
    let outcome = Fleet::of(4).round(SharedModel::first(), &mut poisoned(i32::MAX / 2));
    assert_eq!((outcome.result, outcome.suspects.len()), (Err(Failure::Implausible), 4));
    let outcome = Fleet::of(10).round(SharedModel::first(), &mut poisoned(i32::MAX / 2));
    assert_eq!((outcome.result.unwrap().sites, outcome.suspects.len()), (5, 5));
    assert!(outcome.suspects.contains(&name(0)));
}

#[test]
fn plausible_poison_is_voted_down_in_one_cohort_and_outweighed_in_three() {
    let mut fleet = Fleet::of(4);
    assert_eq!(
        fleet.round(SharedModel::first(), &mut poisoned(900_000)).result,
        Err(Failure::VotedDown(0, 4))
    );
    assert_eq!(fleet.rounds_held(), [0; 4]);
    fleet.round(SharedModel::first(), &mut World::default()).result.unwrap();
    assert_eq!(fleet.rounds_held(), [1; 4], "the next round is not wedged");
    let model = Fleet::of(17).round(SharedModel::first(), &mut poisoned(900_000)).result.unwrap();
    assert!((model.weights[MARGINS.start] + 0.1).abs() < 1e-4);
}

#[test]
fn site_keeps_no_bad_weights_whatever_rounds_they_claim() {
    let mut site = site(1, EXAMPLES_MIN);
    let mut give = |weight: f32| {
        let mut model = SharedModel { rounds: u32::MAX, ..SharedModel::first() };
        model.weights[MARGINS].fill(weight);
        site.handle_call(0, MemberId(1), Call::Result(terms(1, model)), &StandIn(name(1)))
    };
    assert_eq!(give(f32::NAN), Answer::Declined(Decline::InvalidWeights));
    assert_eq!(give(900.0), Answer::Vote(Vote::Abstains));
    assert_eq!(site.shared(), None);
}

#[test]
fn halves_that_meet_go_on_from_the_better_model_and_a_late_joiner_gets_it() {
    let mut fleet = Fleet::of(6);
    let names: Vec<_> = (0..6).map(name).collect();
    let behind = fleet.round_among(&names[..3], SharedModel::first(), &mut World::default()).result.unwrap();
    let mut ahead = SharedModel::first();
    for _ in 0..4 {
        ahead = fleet.round_among(&names[3..], ahead, &mut World::default()).result.unwrap();
    }
    fleet.round(behind, &mut World::default()).result.unwrap();
    assert_eq!(fleet.rounds_held(), [2, 2, 2, 4, 4, 4], "a summer that is behind sets nobody back");
    fleet.sites.insert(name(6), site(6, 0));
    assert_eq!(fleet.round(ahead, &mut World::default()).result.unwrap().sites, 6);
    assert_eq!(fleet.rounds_held(), [5; 7]);
}

#[test]
fn site_declines_another_group_a_second_round_at_once_and_the_steps_of_another_summer() {
    let mut site = site(1, EXAMPLES_MIN);
    let mut call = |step, from, call| site.handle_call(step, MemberId(from), call, &StandIn(name(1)));
    let invite = |id| Call::Invite(terms(id, SharedModel::first()));
    let foreign = Call::Invite(Terms { group: "other".into(), ..terms(1, SharedModel::first()) });
    assert_eq!(call(0, 1, foreign), Answer::Declined(Decline::OtherGroup));
    assert_eq!(call(0, 1, invite(1)), Answer::Training);
    assert_eq!(call(2, 2, invite(2)), Answer::Declined(Decline::TooSoon));
    assert_eq!(call(2, 2, Call::Step(1, Step::Poll)), Answer::Declined(Decline::OutOfTurn));
    assert_eq!(call(3, 2, invite(2)), Answer::Training);
}

#[test]
fn site_chooses_its_own_model_if_that_is_better_and_has_both_after_a_restart() {
    let mut fleet = Fleet::of(3);
    let shared = fleet.round(SharedModel::first(), &mut World::default()).result.unwrap();
    let before = fleet.sites.get_mut(&name(0)).unwrap();
    assert_eq!(before.poll_choice(0).unwrap().source, Source::Shared { rounds: 1, sites: 3 });
    let mut own = shared.clone();
    own.weights[MARGINS].fill(-5.0);
    before.handle_trained(JobId::Alone, own.forecaster());
    assert_eq!(before.poll_choice(1), None, "the gate is still judging the first");
    assert_eq!(before.poll_choice(48).unwrap().source, Source::Alone);

    let mut bytes = before.checkpoint();
    let mut after = site(9, 0);
    after.restore(&bytes).unwrap();
    assert_eq!((after.shared(), after.alone()), (Some(&shared), before.alone()));
    assert_eq!(after.dataset().window(), before.dataset().window());
    bytes[5_000] ^= 1;
    assert!(site(9, 0).restore(&bytes).is_err());
}

#[test]
fn one_of_any_neighbours_sums_and_each_has_its_turn() {
    let names: Vec<_> = (0..4).map(name).collect();
    let summer = |interval| {
        let summers: Vec<_> = names.iter().filter(|own| is_summer(interval, own, &names)).collect();
        assert_eq!(summers.len(), 1);
        summers[0]
    };
    assert_eq!((0..50).map(summer).collect::<std::collections::BTreeSet<_>>().len(), 4);
}
