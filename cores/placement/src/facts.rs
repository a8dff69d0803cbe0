//! Conversions between the cores and gossip: builds facts from the ledger, elector and home, and reads other
//! members' facts for them. Both the shells and the simulator publish these facts.

use std::collections::{BTreeMap, BTreeSet};

use codeco_membership::{OwnState, View, Views};
use codeco_protocol::demands::ClusterTraits;
use codeco_protocol::extension::{Extensions, numbers};
use codeco_protocol::gossip::{
    AppFact, BrakeFact, ClusterFact, ElectorateFact, Fact, FactKey, ReplicaFact, ReplicaState, VoterFact,
};
use codeco_protocol::ids::{AppUid, ClusterName, NodeName, ReplicaId};
use codeco_protocol::in_place::InPlaceVersion;
use codeco_protocol::messages::{HeldPhase, RunPhase};
use codeco_protocol::resources::Resources;
use codeco_protocol::token::{Epoch, Term, Token};
use codeco_protocol::units::{BootTime, WallTime};
use codeco_protocol::workload::{NextCopy, WorkloadSpec};

use crate::election::elector::Elector;
use crate::election::electorate::{Electorate, LeaderRank, Voter, VoterRole};
use crate::home::{App, ChangeMark, Home};
use crate::lead::{Lead, Member};
use crate::ledger::{Entry, Ledger, TouchMark};
use crate::rules::brake::Missing;

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn has_lease(member: &Member) -> bool {
    !member.lost && member.reported.is_some()
}

/// The part of a cluster's fact that must be published as soon as it changes. It is cheap enough to compute
/// after each message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeadDigest {
    term: Term,
    ready: bool,
    // The number of nodes that have reported and are not lost.
    leased: usize,
    lost: usize,
    // The number of members, which falls when one is forgotten.
    nodes: usize,
    mandates: usize,
    // The electorate's version.
    electorate: Option<u64>,
    braked: bool,
    // A lead that begins to rest may take no further step soon.
    resting: bool,
    is_private: bool,
}

impl LeadDigest {
    /// Computes the digest of a lead and its elector.
    #[must_use]
    pub fn of(lead: &Lead, elector: &Elector) -> Self {
        Self {
            term: lead.term(),
            ready: lead.is_ready(),
            leased: lead.members().filter(|(_, member)| has_lease(member)).count(),
            lost: lead.members().filter(|(_, member)| member.lost).count(),
            nodes: lead.members().count(),
            mandates: awake_mandates(lead),
            electorate: elector.electorate().map(Electorate::version),
            braked: lead.brake().is_some(),
            resting: elector.is_resting(),
            is_private: lead.is_private(),
        }
    }
}

fn awake_mandates(lead: &Lead) -> usize {
    lead.mandates().filter(|(_, mandate)| !mandate.is_parked()).count()
}

/// Builds the fact that a lead publishes about its cluster.
#[must_use]
pub fn cluster_fact(
    cluster: &ClusterName,
    name: &NodeName,
    labels: &[(String, String)],
    lead: &Lead,
) -> ClusterFact {
    let leased = || lead.members().filter(|(_, member)| has_lease(member));
    let capacities = leased().filter_map(|(_, member)| Some(&member.facts.as_ref()?.capacity));
    let free = leased().filter_map(|(_, member)| lead.public_free(member));
    let traits: ClusterTraits = lead.traits();
    ClusterFact {
        cluster: cluster.clone(),
        lead: name.clone(),
        term: lead.term(),
        ready: lead.is_ready(),
        nodes_ready: count(leased().count()),
        nodes: count(lead.members().count()),
        nodes_lost: lead.members().filter(|(_, m)| m.lost).map(|(_, m)| m.name.clone()).collect(),
        capacity: capacities.fold(Resources::default(), |sum, capacity| sum.plus(capacity)),
        free: free.fold(Resources::default(), |sum, free| sum.plus(&free)),
        mandates: count(awake_mandates(lead)),
        labels: labels.to_vec(),
        traits,
    }
}

/// Builds the fact that a lead publishes about its electorate.
#[must_use]
pub fn electorate_fact(lead: &Lead, elector: &Elector, now: BootTime) -> Option<ElectorateFact> {
    let electorate = elector.electorate()?;
    let voters = electorate.voters().map(|(voter, role)| VoterFact {
        member: voter.member,
        life: voter.incarnation,
        witness: role == VoterRole::Witness,
        answers: elector.is_supported_by(voter, now),
    });
    Some(ElectorateFact { term: lead.term(), version: electorate.version(), voters: voters.collect() })
}

/// Builds the fact about a lead's brake, which has been engaged `since` the given time. `held` is the number
/// of replicas that wait for their missing nodes.
#[must_use]
pub fn brake_fact(lead: &Lead, missing: Missing, held: usize, since: WallTime) -> BrakeFact {
    BrakeFact {
        term: lead.term(),
        missing: count(missing.silent),
        total: count(missing.total),
        held: count(held),
        since,
    }
}

/// Details of a copy that come from the runtime and are not in the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RunDetails {
    /// A description of the problem, if there is one.
    pub message: Option<String>,
    /// Process id of its first container, where there is one.
    pub pid: Option<u32>,
    /// Number of container restarts.
    pub restarts: u32,
    /// The time of its last state change.
    pub since: WallTime,
}

/// The last published state of a ledger's copies. A ledger changes with each message and holds hundreds of
/// copies, so facts are built only for the copies that differ.
#[derive(Debug, Default)]
pub struct PublishedCopies {
    digests: BTreeMap<ReplicaId, CopyDigest>,
    /// The added fields of the facts that are built and not yet published, if they have any.
    fields: BTreeMap<ReplicaId, Extensions>,
    /// The ledger's position at the last update; `None` if the next one must read all copies.
    mark: Option<TouchMark>,
}

/// A copy's token, its phase in the ledger, its phase in the runtime, its generation, its runtime details, the copy
/// that starts beside it and its in-place version. The last is not in its fact, but the agent learns of changed copies
/// from these updates.
type CopyDigest = (Token, HeldPhase, RunPhase, u64, RunDetails, Option<NextCopy>, Option<InPlaceVersion>);

/// Updated facts about copies, by key. `None` means that the member no longer has the copy.
pub type CopyUpdates = Vec<(FactKey, Option<ReplicaFact>)>;

impl PublishedCopies {
    /// Returns facts for the copies that have changed since the last call, and marks them as published. `changed_runs`
    /// MUST name the replicas for which `run_of` has another answer than at that call.
    #[must_use]
    pub fn updates(
        &mut self,
        ledger: &Ledger,
        changed_runs: BTreeSet<ReplicaId>,
        run_of: impl Fn(&ReplicaId, Token) -> Option<RunDetails>,
    ) -> CopyUpdates {
        let touched = self.mark.replace(ledger.touch_mark()).and_then(|mark| ledger.touched_since(mark));
        let all =
            || ledger.entries().map(|(replica, _)| replica).chain(self.digests.keys()).cloned().collect();
        let mut due: BTreeSet<ReplicaId> = touched.unwrap_or_else(all);
        due.extend(changed_runs);
        let mut facts = CopyUpdates::new();
        let mut removals = CopyUpdates::new();
        for replica in due {
            let entry = ledger.serving_entry(&replica);
            let Some((entry, (token, held, spec))) = entry.zip(entry.and_then(Entry::copy)) else {
                removals.extend(self.digests.remove(&replica).map(|_| (FactKey::Replica(replica), None)));
                continue;
            };
            let mut details = run_of(&replica, token).unwrap_or_default();
            let mut next_copy = None;
            if let Some((next, _, spec)) = ledger.entry(&replica).and_then(Entry::copy)
                && next != token
            {
                let RunDetails { message: problem, restarts, .. } =
                    run_of(&replica, next).unwrap_or_default();
                next_copy = Some(NextCopy { restarts });
                let generation = spec.generation;
                details.message = Some(match problem {
                    Some(problem) => {
                        format!("{problem} (generation {generation}; the old copy keeps serving)")
                    }
                    None => {
                        format!("the old copy serves until generation {generation} is ready on this node")
                    }
                });
            }
            if details.message.is_none() && ledger.predecessor(&replica).is_some_and(|old| !old.holds(token))
            {
                details.message = Some("its old copy on this node has yet to stop".to_owned());
            }
            let digest =
                (token, held, entry.run, spec.generation, details, next_copy, spec.in_place_version());
            if self.digests.get(&replica) != Some(&digest) {
                facts.push((FactKey::Replica(replica.clone()), Some(copy_fact(&replica, spec, &digest))));
                self.fields.extend(copy_fields(spec, next_copy).map(|fields| (replica.clone(), fields)));
                self.digests.insert(replica, digest);
            }
        }
        debug_assert!(self.agrees_with(ledger), "the ledger's log names every changed copy");
        removals.sort_by_cached_key(|(key, _)| key.text());
        removals.extend(facts);
        // Removals come first, so that they make room in the member's gossip state, whose size is limited.
        removals
    }

    fn agrees_with(&self, ledger: &Ledger) -> bool {
        let held = ledger.entries().filter_map(|(replica, entry)| {
            let (token, held, _) = entry.copy()?;
            ledger.serving_entry(replica)?.holds(token).then_some((replica, token, held, entry.run))
        });
        held.eq(self.digests.iter().map(|(replica, (token, held, run, ..))| (replica, *token, *held, *run)))
    }

    /// Publishes the updates. A fact that is refused because the state is full is included in the next
    /// updates again.
    pub fn publish(&mut self, state: &mut OwnState, updates: CopyUpdates) {
        for (key, fact) in updates {
            let Some(fact) = fact else {
                state.remove(&key);
                continue;
            };
            let replica = fact.replica.clone();
            let fields = self.fields.remove(&replica).unwrap_or_default();
            // The state is full. Forget the digest, so that the next call of `updates` builds this fact
            // again.
            if !state.set(&key, Fact::Replica(Box::new(fact))) && state.fact(&key).is_none() {
                self.digests.remove(&replica);
                self.mark = None;
                continue;
            }
            let has_fields = !fields.is_empty();
            if !state.set_fields(&key, fields) && has_fields && !state.has_fields(&key) {
                // A digest that matches no copy repeats the update, and still removes the fact with its copy.
                self.digests.entry(replica).and_modify(|(token, ..)| *token = Token::default());
                self.mark = None;
            }
        }
    }
}

/// Returns the added fields of a copy's fact, if it has any: the sources that it is bound to, and the next copy.
fn copy_fields(spec: &WorkloadSpec, next_copy: Option<NextCopy>) -> Option<Extensions> {
    let mut fields = spec.extensions.clone();
    fields.retain(|field| field.number == numbers::BOUND_SOURCES);
    if let Some(next_copy) = next_copy {
        fields.set(&next_copy).ok()?;
    }
    (!fields.is_empty()).then_some(fields)
}

fn copy_fact(replica: &ReplicaId, spec: &WorkloadSpec, digest: &CopyDigest) -> ReplicaFact {
    let (token, held, run, generation, details, ..) = digest;
    ReplicaFact {
        replica: replica.clone(),
        namespace: spec.namespace.clone(),
        app: spec.app.clone(),
        generation: *generation,
        token: *token,
        state: ReplicaState {
            held: *held,
            run: *run,
            message: details.message.clone(),
            pid: details.pid,
            restarts: details.restarts,
        },
        since: details.since,
    }
}

/// A digest of an application. For an own one: epoch, generation, and `true` if it is being deleted. For a
/// backup: epoch, revision, and always `true`.
pub type AppDigest = (Epoch, u64, bool);

/// Builds the facts of the applications for which `changed` returns `true`.
#[must_use]
pub fn app_facts(home: &Home, changed: impl Fn(&AppUid) -> bool) -> Vec<AppFact> {
    home.uids_after(None).filter(changed).filter_map(|uid| current_app_fact(home, uid)).collect()
}

/// Returns the application if this member publishes it as its own. A retired one, whose active home is
/// another member, gives way to its backup.
fn published_as_own(home: &Home, uid: AppUid) -> Option<&App> {
    home.app(uid).filter(|app| !app.retired || home.backup(uid).is_none())
}

fn app_digest(home: &Home, uid: AppUid) -> Option<AppDigest> {
    let own = published_as_own(home, uid).map(|app| (app.epoch, app.generation, app.deleting));
    own.or_else(|| home.backup(uid).map(|backup| (backup.epoch, backup.revision, true)))
}

fn current_app_fact(home: &Home, uid: AppUid) -> Option<AppFact> {
    let own = published_as_own(home, uid).map(|app| app_fact(uid, app));
    own.or_else(|| Some(app_fact(uid, &home.backup(uid)?.app(uid)?)))
}

/// The last published state of a home's applications and backups, so that facts are built only for those
/// that change.
#[derive(Debug, Default)]
pub struct PublishedApps {
    digests: BTreeMap<AppUid, AppDigest>,
    mark: Option<ChangeMark>,
}

impl PublishedApps {
    /// Returns the facts that have changed since the last call, and marks them as published. `None` withdraws
    /// a fact; those come first.
    #[must_use]
    pub fn updates(&mut self, home: &Home) -> Vec<(AppUid, Option<AppFact>)> {
        let changed = self.mark.replace(home.change_mark()).and_then(|mark| home.changed_since(mark));
        let all = || home.uids_after(None).chain(self.digests.keys().copied()).collect();
        let mut updates = Vec::new();
        for uid in changed.unwrap_or_else(all) {
            let digest = app_digest(home, uid);
            let before = match digest {
                Some(digest) => self.digests.insert(uid, digest),
                None => self.digests.remove(&uid),
            };
            if before != digest {
                updates.push((uid, current_app_fact(home, uid)));
            }
        }
        updates.sort_by_key(|(_, fact)| fact.is_some());
        updates
    }
}

fn app_fact(uid: AppUid, app: &App) -> AppFact {
    let context = &app.spec.context;
    AppFact {
        uid,
        namespace: context.namespace.clone(),
        name: context.name.clone(),
        epoch: app.epoch,
        generation: app.generation,
        deleting: app.deleting,
    }
}

/// Returns the rank in which a member claims to lead. It may do so only for its own cluster, and under its own term.
#[must_use]
pub fn claimed_rank(view: &View) -> Option<LeaderRank> {
    let fact = view.cluster()?;
    let is_valid = view.identity.cluster() == Some(&fact.cluster) && fact.term.owner == view.identity.id;
    is_valid.then(|| LeaderRank::new(view.electorate().map_or(0, |voters| voters.version), fact.term))
}

/// Returns the leader of each cluster: the member that claims the highest rank. Terms alone would favour a replaced
/// voter, which takes its term from the clock.
pub fn leaders<'a>(
    views: impl IntoIterator<Item = &'a View>,
) -> BTreeMap<&'a ClusterName, (&'a View, &'a ClusterFact)> {
    let mut leaders: BTreeMap<&ClusterName, (&View, &ClusterFact)> = BTreeMap::new();
    for view in views {
        let Some(fact) = view.cluster() else { continue };
        if claimed_rank(view) > leaders.get(&fact.cluster).and_then(|(known, _)| claimed_rank(known)) {
            leaders.insert(&fact.cluster, (view, fact));
        }
    }
    leaders
}

/// Returns the highest rank in which any member claims, by gossip, to lead `cluster`.
#[must_use]
pub fn gossiped_leader(views: &Views, cluster: &ClusterName) -> Option<LeaderRank> {
    let members = views.cluster_publishers().filter(|view| view.identity.cluster() == Some(cluster));
    members.filter_map(claimed_rank).max()
}

/// Returns the electorate of `cluster`, as published by its leader of the highest rank.
#[must_use]
pub fn gossiped_electorate(views: &Views, cluster: &ClusterName) -> Option<(Term, Electorate)> {
    let facts = views.cluster_publishers().filter_map(|view| {
        let fact = view.electorate()?;
        let is_in_cluster = view.identity.cluster() == Some(cluster);
        (is_in_cluster && fact.term.owner == view.identity.id).then_some(fact)
    });
    facts.max_by_key(|fact| LeaderRank::new(fact.version, fact.term)).map(|fact| {
        let role = |witness| if witness { VoterRole::Witness } else { VoterRole::Member };
        let voters = fact
            .voters
            .iter()
            .map(|voter| (Voter { member: voter.member, incarnation: voter.life }, role(voter.witness)));
        (fact.term, Electorate::from_unchecked(fact.version, voters))
    })
}

#[cfg(test)]
mod tests {
    use codeco_protocol::ids::{AppName, Incarnation, MemberId, Namespace, ServiceName};
    use codeco_protocol::sources::{BoundSource, BoundSources};
    use codeco_protocol::workload::{PartitionPolicy, RestartPolicy, Workload};

    use super::*;
    use crate::clusters::tests::{node, summary};
    use crate::ledger::{LedgerConfig, LedgerInput, RuntimeFact};
    use crate::rules::lease::LeaseConfig;

    fn workload(index: u32) -> Workload {
        let spec = WorkloadSpec {
            namespace: Namespace::new("default").unwrap(),
            app: AppName::new("a").unwrap(),
            generation: 1,
            containers: Vec::new(),
            restart: RestartPolicy::Always,
            stop_grace: codeco_protocol::units::Micros::from_secs(1),
            resources: Resources::default(),
            partition: PartitionPolicy::Autonomous,
            pod_spec_json: String::new(),
            lost_after: None,
            settings: Default::default(),
            checkpoint: None,
            extensions: Default::default(),
        };
        let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("db").unwrap(), index };
        Workload { replica, token: Token::default(), spec }
    }

    fn ledger() -> Ledger {
        ledger_in_life(1)
    }

    fn ledger_in_life(first_nonce: u64) -> Ledger {
        let config = LedgerConfig {
            id: MemberId(1),
            name: NodeName::new("n1").unwrap(),
            labels: Vec::new(),
            power: None,
            traits: Default::default(),
            lease: LeaseConfig::default(),
            failover: None,
            first_nonce,
        };
        Ledger::recover(config, &[], Incarnation(5)).0
    }

    #[test]
    fn copy_that_a_full_state_refuses_is_published_once_there_is_room() {
        let (mut ledger, mut published, mut state) = (ledger(), PublishedCopies::default(), OwnState::new(1));
        ledger.handle(BootTime(1), LedgerInput::Listed(vec![workload(0)]), &mut Vec::new());
        let updates = published.updates(&ledger, BTreeSet::new(), |_, _| None);
        let (key, fact) = updates[0].clone();
        let filler = Fact::Replica(Box::new(fact.unwrap()));
        // Fill the state until it refuses a fact.
        assert!((0..100_000).any(|number| !state.set(&FactKey::App(AppUid(number)), filler.clone())));
        published.publish(&mut state, updates);
        assert!(state.fact(&key).is_none());
        state.remove(&FactKey::App(AppUid(0)));
        let updates = published.updates(&ledger, BTreeSet::new(), |_, _| None);
        published.publish(&mut state, updates);
        assert!(state.fact(&key).is_some());
    }

    #[test]
    fn copies_are_published_only_on_change_and_removed_when_gone() {
        let mut ledger = ledger();
        let (mut published, mut state) = (PublishedCopies::default(), OwnState::new(1));
        // Returns the number of updates, and the indices of the copies that are published afterwards.
        let mut publish = |ledger: &Ledger, restarts: u32| {
            let runs = (0..3).map(|index| workload(index).replica).collect();
            let updates = published
                .updates(ledger, runs, |_, _| Some(RunDetails { restarts, ..RunDetails::default() }));
            let count = updates.len();
            published.publish(&mut state, updates);
            let copies =
                (0..3).filter(|index| state.fact(&FactKey::Replica(workload(*index).replica)).is_some());
            (count, copies.collect::<Vec<_>>())
        };
        let mut out = Vec::new();
        ledger.handle(BootTime(1), LedgerInput::Listed((0..3).map(workload).collect()), &mut out);
        assert_eq!(publish(&ledger, 0), (3, vec![0, 1, 2]));
        assert_eq!(publish(&ledger, 0), (0, vec![0, 1, 2]));
        assert_eq!(publish(&ledger, 1), (3, vec![0, 1, 2]));
        let Workload { replica, token, .. } = workload(1);
        let fact = RuntimeFact::Rejected("gone".into());
        ledger.handle(BootTime(2), LedgerInput::Runtime { replica, token, fact }, &mut out);
        assert_eq!(publish(&ledger, 1), (1, vec![0, 2]));
    }

    #[test]
    fn update_reads_only_the_touched_copies_unless_they_outrun_the_log() {
        let mut ledger = ledger();
        let mut published = PublishedCopies::default();
        ledger.handle(BootTime(1), LedgerInput::Listed((0..300).map(workload).collect()), &mut Vec::new());
        // Returns the numbers of copies that are read and published after these have become ready.
        let mut update_after = |ready: std::ops::Range<u32>| {
            for Workload { replica, token, .. } in ready.map(workload) {
                let input = LedgerInput::Runtime { replica, token, fact: RuntimeFact::Ready };
                ledger.handle(BootTime(2), input, &mut Vec::new());
            }
            let reads = std::cell::Cell::new(0);
            let updates = published.updates(&ledger, BTreeSet::new(), |_, _| {
                reads.set(reads.get() + 1);
                None
            });
            (reads.get(), updates.len())
        };
        assert_eq!(update_after(0..0), (300, 300));
        assert_eq!(update_after(0..0), (0, 0));
        assert_eq!(update_after(0..2), (2, 2));
        assert_eq!(update_after(2..202), (300, 200));
    }

    #[test]
    fn restarted_ledger_is_read_whole_although_its_log_is_as_long() {
        let mut published = PublishedCopies::default();
        let counts = [1, 2].map(|life: u32| {
            let mut ledger = ledger_in_life(life.into());
            ledger.handle(BootTime(1), LedgerInput::Listed(vec![workload(life)]), &mut Vec::new());
            published.updates(&ledger, BTreeSet::new(), |_, _| None).len()
        });
        assert_eq!(counts, [1, 2], "the first copy is withdrawn, and the second published");
    }

    #[test]
    fn bound_sources_are_published_as_fields_once_the_state_has_room_for_them() {
        let (mut ledger, mut published, mut state) = (ledger(), PublishedCopies::default(), OwnState::new(1));
        let mut reader = workload(0);
        reader.token.attempt.0 = 1;
        reader.spec.extensions.set(&BoundSources { list: vec![BoundSource::default()] }).unwrap();
        let key = FactKey::Replica(reader.replica.clone());
        ledger.handle(BootTime(1), LedgerInput::Listed(vec![reader, workload(1)]), &mut Vec::new());
        let updates = published.updates(&ledger, BTreeSet::new(), |_, _| None);
        let filler = |number| FactKey::App(AppUid(number));
        assert!((0..100_000).any(|number| !state.set(&filler(number), Fact::Frugal)));
        // The state has room for the reader's fact, but not for its fields.
        state.remove(&filler(0));
        published.publish(&mut state, updates);
        assert!(state.fact(&key).is_some() && !state.has_fields(&key));
        (1..4).for_each(|number| assert!(state.remove(&filler(number))));
        for expected in [2, 0] {
            let updates = published.updates(&ledger, BTreeSet::new(), |_, _| None);
            assert_eq!(updates.len(), expected);
            published.publish(&mut state, updates);
        }
        assert!(state.has_fields(&key) && !state.has_fields(&FactKey::Replica(workload(1).replica)));
    }

    #[test]
    fn gossiped_term_and_voters_come_from_the_latest_leader_inside_the_cluster() {
        let term = |number, owner| Term { number, owner: MemberId(owner) };
        // Member 4 uses another member's term, and member 5 belongs to another cluster. An operator has replaced the
        // voters of member 6.
        let claims = [
            (2, "east", term(1, 2)),
            (3, "east", term(5, 3)),
            (4, "east", term(9, 2)),
            (5, "west", term(9, 5)),
            (6, "east", term(9, 6)),
        ];
        let mut views = Views::default();
        for (id, cluster, term) in claims {
            let (mut state, (key, fact)) = (OwnState::new(1), summary("east", term.number, term.owner.0));
            state.set(&key, fact);
            let voters =
                vec![VoterFact { member: MemberId(id), life: Incarnation(7), witness: false, answers: true }];
            let version = if id == 6 { 9 } else { 1_000_000 };
            state.set(
                &FactKey::Electorate,
                Fact::Electorate(Box::new(ElectorateFact { term, version, voters })),
            );
            views.apply(BootTime(1), &node(id, cluster), state.delta(0)).unwrap();
        }
        let east = ClusterName::new("east").unwrap();
        let voters = Electorate::imposed(Voter { member: MemberId(3), incarnation: Incarnation(7) }, 1);
        assert_eq!(gossiped_leader(&views, &east).map(|rank| rank.term), Some(term(5, 3)));
        assert_eq!(gossiped_electorate(&views, &east), Some((term(5, 3), voters)));
    }
}
