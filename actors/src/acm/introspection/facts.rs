//! A few lines of state of the important actors: counts and roles, never the contents of an application.

use std::time::Duration;

use codeco_api::ActorFact;
use codeco_fabric::cores::shell::{CoreMessage, ask};
use codeco_fabric::process::Member;
use codeco_fabric::supervision::ChildRef;
use codeco_membership::Liveness;
use codeco_placement::cores::Core;
use codeco_placement::election::elector::Elector;
use codeco_placement::election::electorate::Electorate;
use codeco_placement::home::Home;
use codeco_placement::ledger::{Ledger, Maintenance};
use codeco_protocol::api::{ActorState, ActorView};
use codeco_protocol::ids::MemberId;
use codeco_protocol::messages::HeldPhase;
use codeco_protocol::units::{BootTime, Micros};

/// Time that a core has for its facts. The whole answer must leave within the two seconds of an inspection.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);
/// Number of waiting messages from which a core is not asked, so that looking at it does not add to its backlog.
const BACKLOG_MAX: u64 = 64;

fn fact(name: &str, value: impl Into<String>) -> ActorFact {
    ActorFact { name: name.to_owned(), value: value.into() }
}

/// Returns the facts of an actor; most have none.
pub(super) async fn of(member: &Member, actor: &ActorView) -> Vec<ActorFact> {
    let Some(cores) = member.shared_state.router.cores() else { return Vec::new() };
    // The first part of a path is `hub` or `agent`.
    let facts = match actor.name.split_once('/').map_or("", |(_, below_root)| below_root) {
        "links" => Ok(of_links(member)),
        "reports/sessions" => {
            Ok(vec![fact("sessions", member.shared_state.sessions.list().len().to_string())])
        }
        "acm/home" => read(actor, cores.home.as_ref(), of_home).await,
        "swm/node/ledger" => read(actor, cores.ledger.as_ref(), of_ledger).await,
        "swm/elector" => read(actor, cores.elector.as_ref(), Election::of).await.map(|it| it.facts(member)),
        _ => Ok(Vec::new()),
    };
    facts.unwrap_or_else(|why| vec![fact("state", format!("unknown, because {why}"))])
}

/// Reads a core inside its actor, or returns the reason why that gives no answer.
async fn read<C: Core, T: Send + 'static>(
    actor: &ActorView,
    core: Option<&ChildRef<CoreMessage<C>>>,
    facts_of: fn(&C, BootTime) -> T,
) -> Result<T, &'static str> {
    const IS_BUSY: &str = "it is too busy to answer";
    let core = core.filter(|_| actor.state == ActorState::Running).ok_or("it does not run")?;
    let is_stuck = actor.busy_for_us.is_some_and(|busy| Micros(busy) > ANSWER_WITHIN.into());
    if is_stuck || actor.mailbox_depth >= BACKLOG_MAX {
        return Err(IS_BUSY);
    }
    let answer =
        tokio::time::timeout(ANSWER_WITHIN, ask(core, move |core, now, _| facts_of(core, now))).await;
    answer.map_err(|_| IS_BUSY)?.map_err(|_| "it is restarting")
}

fn of_links(member: &Member) -> Vec<ActorFact> {
    let links = member.shared_state.links();
    let relayed = links.values().filter(|link| link.connection.is_relayed()).count();
    let hubs = links.values().filter(|link| link.connection.identity().is_hub()).count();
    let members = member.shared_state.members();
    let count = |wanted| members.iter().filter(|(_, liveness)| *liveness == wanted).count();
    let [alive, suspect, dead] = [Liveness::Alive, Liveness::Suspect, Liveness::Dead].map(count);
    vec![
        fact(
            "connections",
            format!("{}, of which {hubs} to hubs and {relayed} through a relay", links.len()),
        ),
        fact("members", format!("{alive} alive, {suspect} suspect, {dead} dead")),
    ]
}

fn of_home(home: &Home, _: BootTime) -> Vec<ActorFact> {
    let replicas = || home.apps().flat_map(|(_, app)| app.replicas.values());
    let mandates = replicas().filter(|replica| replica.mandate.is_some()).count();
    let waiting = replicas()
        .filter(|replica| replica.mandate.is_none() && replica.waiting.is_some() && !replica.is_parked())
        .count();
    let mut facts = vec![
        fact("applications", home.apps().count().to_string()),
        fact("mandates", format!("{mandates} given to clusters, {waiting} waiting for one")),
        fact("clusters", format!("{} known", home.clusters().count())),
        fact("backups", format!("{} kept for other homes", home.backups().count())),
    ];
    facts.extend(home.is_braked().then(|| fact("brake", "engaged")));
    facts
}

fn of_ledger(ledger: &Ledger, now: BootTime) -> Vec<ActorFact> {
    let held = ledger.held_briefs();
    let count = |phase| held.iter().filter(|brief| brief.phase == phase).count();
    let [committed, reserved, stopping] =
        [HeldPhase::Committed, HeldPhase::Reserved, HeldPhase::Stopping].map(count);
    let lease = match ledger.lease_until().since(now) {
        Micros::ZERO if ledger.is_in_touch(now) => "none is needed: the node rests".to_owned(),
        Micros::ZERO => "none: no leader has granted one".to_owned(),
        left => format!("{left} left"),
    };
    let admission = match ledger.maintenance() {
        Maintenance::Open if ledger.is_admitted() => "takes new replicas",
        Maintenance::Open => "waits for a leader to admit it",
        Maintenance::Cordoned => "cordoned",
        Maintenance::Draining => "draining",
    };
    vec![
        fact("promises", format!("{committed} committed, {reserved} reserved, {stopping} stopping")),
        fact("promised", ledger.allocated().to_string()),
        fact("free", ledger.free().to_string()),
        fact("lease", lease),
        fact("node", admission),
    ]
}

/// The state of an elector, with members still named by their ids.
struct Election {
    /// Present while this member is the elected lead.
    office: Option<Office>,
    voters: Vec<MemberId>,
}

struct Office {
    role: &'static str,
    term: u64,
    nodes: usize,
    mandates: usize,
    is_braked: bool,
}

impl Election {
    fn of(elector: &Elector, now: BootTime) -> Self {
        let office = elector.elected_lead().map(|lead| Office {
            role: if !elector.is_in_charge(now) {
                "leader, but without a quorum"
            } else if lead.is_ready() {
                "lead"
            } else {
                "new leader, which waits for the reports of its nodes"
            },
            term: lead.term().number,
            nodes: lead.members().count(),
            mandates: lead.mandates().count(),
            is_braked: lead.brake().is_some(),
        });
        let voters = elector.electorate().into_iter().flat_map(Electorate::voters);
        Self { office, voters: voters.map(|(voter, _)| voter.member).collect() }
    }

    fn facts(&self, member: &Member) -> Vec<ActorFact> {
        let own = member.shared_state.own.id;
        let name_of = |id| if id == own { member.full_name() } else { member.shared_state.name_of(id) };
        let mut facts = match &self.office {
            Some(office) => vec![
                fact("role", office.role),
                fact("term", office.term.to_string()),
                fact("nodes", format!("{} enrolled", office.nodes)),
                fact("mandates", office.mandates.to_string()),
            ],
            None => {
                let known = member.fact();
                vec![
                    fact("role", if self.voters.contains(&own) { "voter" } else { "no voter" }),
                    fact("term", known.term.number.to_string()),
                    fact("lead", known.lead.map_or_else(|| "none is known".to_owned(), name_of)),
                ]
            }
        };
        // Only voters are told of each other.
        if !self.voters.is_empty() {
            let mut names: Vec<String> = self.voters.iter().copied().map(name_of).collect();
            names.sort();
            facts.push(fact("voters", names.join(", ")));
        }
        facts.extend(self.office.iter().filter(|office| office.is_braked).map(|_| fact("brake", "engaged")));
        facts
    }
}
