//! `codeco explain`: shows the placement decisions of an application. A decision has one of two levels: the
//! home chooses a cluster, and the lead chooses a node.

mod questions;
mod rejections;

use std::collections::BTreeSet;

use clap::Args;
use codeco_api::reasons::is_placed_by;
use codeco_hub::fleet::Filter;
use codeco_protocol::api::{
    AppPhase, AppView, DecisionLevel, DecisionView, Each, IntentView, Profile, RESIDENCY_INHERITED,
    RecommendationView, ReplicaPhase, ReplicaView, RunView, ScalerView, ServiceView,
};
use codeco_protocol::ids::ServiceName;

use self::questions::Question;
use super::exposed::exposed_ports;
use super::forbidden::forbidden_channels;
use super::replica::ReplicaArg;
use super::target::Target;
use super::{NamespaceArg, now};
use crate::client::Client;
use crate::failure::Failure;
use crate::object::Kind;
use crate::render::explain::{later_decision_note, render};
use crate::render::rollout::rollback_line;
use crate::render::runs::last_runs;
use crate::render::{Row as _, TableOptions, clean, present, table, weeks};
use crate::session::{Output, Session};

/// Arguments of `explain`.
#[derive(Debug, Args)]
pub(crate) struct ExplainArgs {
    /// Application or replica to explain: app/NAME, or APP/SERVICE-INDEX as `codeco get replicas` shows it.
    #[arg(num_args = 1..=2, required = true, value_name = "app/NAME")]
    object: Vec<String>,
    /// Show only this service, with all scores.
    #[arg(long)]
    service: Option<String>,
    /// Show only the replica with this index, with all scores.
    #[arg(long)]
    index: Option<u32>,
    /// Explain why this node or cluster was not chosen.
    #[arg(long, value_name = "node/NAME|cluster/NAME")]
    why_not: Option<String>,
    /// Repeat each recorded choice with this performanceProfile. Nothing moves.
    #[arg(long, value_name = "PROFILE", value_parser = questions::parse_profile, conflicts_with = "why_not")]
    if_profile: Option<Profile>,
    /// Repeat each recorded choice without this node or cluster. Nothing moves.
    #[arg(long, value_name = "node/NAME|cluster/NAME", conflicts_with = "why_not")]
    without: Option<String>,
    /// Include decisions that have been superseded.
    #[arg(long)]
    all: bool,
    /// Output format. `wide` shows all scores of all replicas.
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,
    #[command(flatten)]
    namespace: NamespaceArg,
}

impl ExplainArgs {
    /// Returns the name of the application. The name of a replica also sets `--service` and `--index`.
    fn resolve(&mut self, session: &Session<'_>) -> Result<String, Failure> {
        let target = Target::find(session, &self.object, &self.namespace)?;
        self.namespace = target.namespace;
        match (target.kind, target.name) {
            (Kind::App, Some(name)) => Ok(name),
            (Kind::Replica, Some(name)) => {
                let replica = ReplicaArg::new(vec!["replica".to_owned(), name], self.namespace.clone());
                let (_, app, service, index) = replica.find(&session.client()?)?;
                self.service = Some(service.to_string());
                self.index = Some(index);
                Ok(app.to_string())
            }
            (kind, Some(name)) => {
                Err(Failure::usage(format!("{kind} was found where app/NAME was expected"))
                    .next(format!("codeco describe {kind}/{name}")))
            }
            (_, None) => Err(Failure::usage("name the application whose placement is to be explained").next(
                "write `codeco explain app/NAME`; the fields of a manifest are in docs/reference/manifest.md",
            )),
        }
    }

    pub(super) fn run(mut self, session: &mut Session<'_>) -> Result<(), Failure> {
        let name = self.resolve(session)?;
        let filter = self.namespace.filter(Some(&name))?;
        let client = session.client()?;
        let mut list = client.list::<DecisionView>("decisions", &filter)?;
        session.warn(&list.warnings)?;
        list.items.retain(|d| self.includes(&d.service, d.index));
        let question = Question::of(&self, &client)?;
        let replicas = if self.all && question.is_none() { None } else { self.replicas(&client, &filter) };
        if let Some(replicas) = replicas.as_ref().filter(|_| !self.all) {
            // Decisions outlive their replicas, and may belong to an earlier application of the same name.
            let existing: BTreeSet<_> = replicas.iter().map(|r| (&r.service, r.index)).collect();
            list.items.retain(|d| existing.contains(&(&d.service, d.index)));
        }
        let replicas = replicas.unwrap_or_default();
        if list.items.is_empty() && replicas.is_empty() {
            let apps = client.list::<AppView>("apps", &filter).map_or_default(|it| it.items);
            let only = self.service.as_deref();
            let mut text: String = apps.iter().map(|app| without_replicas(app, only)).collect();
            text += &scaling(&client, &filter, &apps, only);
            if !text.is_empty() {
                return match self.output.yaml() {
                    Some(as_yaml) => session.write_value(&list, as_yaml),
                    None => Ok(session.stdout.write_all(text.as_bytes())?),
                };
            }
            return Err(Failure::not_found(format!("app/{name}")).next(
                "no decision about it is known: see `codeco get apps`, and `codeco get events` if it is there",
            ));
        }
        let all_decisions = list.items.clone();
        // These are newer than the decisions in effect, but changed nothing.
        let mut later_decisions = Vec::new();
        if !self.all {
            (list.items, later_decisions) = effective_decisions(list.items, &replicas);
        }
        if let Some(question) = question {
            let decisions = if replicas.is_empty() { &list.items } else { &all_decisions };
            let answers = question.answer(&client, &replicas, decisions, session)?;
            return answers.write(&list, self.output, session);
        }
        if let Some(as_yaml) = self.output.yaml() {
            return session.write_value(&list, as_yaml);
        }
        // The default output is the current state. Scores follow only if a filter or `-o wide` asks for them.
        if !replicas.is_empty() {
            write_state(&client, (&filter, self.service.as_deref()), &replicas, &list.items, session)?;
            if self.service.is_none() && self.index.is_none() && self.output != Output::Wide {
                return Ok(writeln!(
                    session.stdout,
                    "\n--service NAME, --index N or -o wide add the scores; --why-not PLACE asks about one place"
                )?);
            }
            if list.items.is_empty() {
                return Ok(());
            }
            writeln!(session.stdout)?;
        }
        let render_with_note = |d: &DecisionView| {
            let later = later_decisions.iter().find(|later| is_same_replica_and_level(later, d));
            let later = later.map_or_default(|later| later_decision_note(later, now()));
            render(d, now(), session.paint) + &later
        };
        let texts: Vec<String> = list.items.iter().map(render_with_note).collect();
        Ok(session.stdout.write_all(texts.join("\n").as_bytes())?)
    }

    fn includes(&self, service: &ServiceName, index: u32) -> bool {
        self.service.as_deref().is_none_or(|wanted| wanted == service.as_str())
            && self.index.is_none_or(|wanted| wanted == index)
    }

    /// Returns the replicas that are asked about, or `None` if the request failed or returned only warnings. The
    /// latest decisions are then shown without them.
    fn replicas(&self, client: &Client, of_app: &Filter) -> Option<Vec<ReplicaView>> {
        let list = client.list::<ReplicaView>("replicas", of_app).ok();
        let mut replicas = list.filter(|list| list.warnings.is_empty() || !list.items.is_empty())?.items;
        replicas
            .retain(|it| of_app.includes_app(&it.namespace, &it.app) && self.includes(&it.service, it.index));
        Some(replicas)
    }
}

/// Writes the replicas with their reasons, and what is known of them now.
fn write_state(
    client: &Client,
    (of_app, only): (&Filter, Option<&str>),
    replicas: &[ReplicaView],
    decisions: &[DecisionView],
    session: &mut Session<'_>,
) -> Result<(), Failure> {
    // The decisions are worth showing also if the application cannot be listed.
    let apps = client.list::<AppView>("apps", of_app).map_or_default(|list| list.items);
    let mut text: String = apps.iter().map(rollback_line).collect();
    let name = of_app.app.as_ref().map_or("", |app| app.as_str());
    let services = apps.first().map_or(&[][..], |app| &app.services);
    text += &present::render(name, services, replicas, decisions, session.paint);
    text.extend(
        apps.iter().filter(|_| only.is_none()).map(|app| super::problems::section(client, app, "explain")),
    );
    text += &scaling(client, of_app, &apps, only);
    text += &inherited_regions(&apps);
    text.extend(apps.iter().map(|app| forbidden_channels(client, of_app, app)));
    text += &exposed_ports(client, of_app);
    text += &present_weeks(client, of_app, decisions);
    text += &awaited_weeks(client, of_app, replicas);
    text += &questions::present_refusals(client, replicas, session)?;
    text += &rejections::recent_rejections(client, of_app, replicas);
    let runs = client.list::<RunView>(RunView::PATH, of_app).map_or_default(|it| it.items);
    text += &render_last_runs(runs, replicas, session);
    Ok(session.stdout.write_all(text.as_bytes())?)
}

/// Renders the reasons for the numbers of replicas of scaled services, or of `only` that one.
pub(super) fn scaling(client: &Client, of_app: &Filter, apps: &[AppView], only: Option<&str>) -> String {
    let is_shown = |name: &ServiceName| only.is_none_or(|only| only == name.as_str());
    if !apps.iter().flat_map(|app| &app.services).any(|it| it.autoscale.is_some() && is_shown(&it.name)) {
        return String::new();
    }
    match client.list::<ScalerView>(ScalerView::PATH, of_app) {
        Ok(mut list) => {
            list.items.retain(|view| is_shown(&view.service));
            crate::render::scalers::explained(&list)
        }
        Err(_) => "\nScaling: unknown; `codeco get scalers` says why\n".to_owned(),
    }
}

/// Renders a line for each service that wants no replica, or for `only` that one.
fn without_replicas(app: &AppView, only: Option<&str>) -> String {
    let line = |service: &ServiceView| {
        let why = match service.each {
            _ if service.autoscale.is_some_and(|limits| limits.min == 0) => "its load needs none".to_owned(),
            Some(Each::Source) => format!(
                "no node that may run it has a fresh source of the class {} that meets its need; \
                 see `codeco get sources`",
                service.source_classes.first().map_or("", String::as_str)
            ),
            Some(Each::Node) => {
                "no node that takes work matches its selectors; see `codeco get nodes -l SELECTOR`".to_owned()
            }
            Some(Each::Cluster) => {
                "no cluster that takes work matches its selectors; see `codeco get clusters`".to_owned()
            }
            None => "it is scaled to 0".to_owned(),
        };
        format!("{}/{} has no replica: {}\n", app.name, service.name, clean(&why))
    };
    let is_shown = |service: &&ServiceView| {
        service.replicas_wanted == 0 && only.is_none_or(|name| name == service.name.as_str())
    };
    app.services.iter().filter(|_| app.phase != AppPhase::Deleting).filter(is_shown).map(line).collect()
}

/// Renders the regions that services inherit from their sources, with the paths.
fn inherited_regions(apps: &[AppView]) -> String {
    let line = |intent: &IntentView| {
        let field = intent.field.strip_prefix("placement.services.")?;
        let service = field.strip_suffix(RESIDENCY_INHERITED)?.strip_suffix('.')?;
        Some(format!("  {}: {}: {}\n", clean(service), clean(&intent.value), clean(&intent.effect)))
    };
    let lines: String = apps.iter().flat_map(|app| &app.intents).filter_map(line).collect();
    if lines.is_empty() { lines } else { format!("\nResidency:\n{lines}") }
}

/// Renders what is learned by now of each service whose decisions speak of learned use.
fn present_weeks(client: &Client, of_app: &Filter, decisions: &[DecisionView]) -> String {
    let services: BTreeSet<_> =
        decisions.iter().filter(|it| !it.usage.is_empty()).map(|it| &it.service).collect();
    if services.is_empty() {
        return String::new();
    }
    let learned = client.list::<RecommendationView>(RecommendationView::PATH, of_app);
    let learned = learned.map_or_default(|list| list.items);
    let line = |view: &RecommendationView| {
        Some(format!("  {}: {}\n", view.service, weeks::summary(view.week.as_ref()?)))
    };
    let lines: String =
        learned.iter().filter(|view| services.contains(&view.service)).filter_map(line).collect();
    if lines.is_empty() { lines } else { format!("\nLearned use now:\n{lines}") }
}

/// Renders a line for each service that has a waiting replica and is admitted by use, but has no whole week yet.
/// `of_app` names the application of the replicas.
pub(super) fn awaited_weeks(client: &Client, of_app: &Filter, replicas: &[ReplicaView]) -> String {
    let pending = replicas.iter().filter(|it| it.phase == ReplicaPhase::Pending);
    let mut waiting: BTreeSet<_> = pending.map(|it| &it.service).collect();
    if waiting.is_empty() {
        return String::new();
    }
    let apps = client.list::<AppView>(AppView::PATH, of_app).map_or_default(|list| list.items);
    waiting.retain(|service| {
        let field = format!("placement.services.{service}.admitBy.");
        apps.iter().flat_map(|app| &app.intents).any(|intent| intent.field.starts_with(&field))
    });
    if waiting.is_empty() {
        return String::new();
    }
    let learned = client.list::<RecommendationView>(RecommendationView::PATH, of_app);
    let learned = learned.map_or_default(|list| list.items);
    learned.iter().filter(|view| waiting.contains(&view.service)).filter_map(weeks::awaited).collect()
}

/// Renders the last run of each of the replicas; nothing if none has had one.
fn render_last_runs(mut runs: Vec<RunView>, replicas: &[ReplicaView], session: &Session<'_>) -> String {
    runs.retain(|run| replicas.iter().any(|it| it.service == run.service && it.index == run.index));
    if runs.is_empty() {
        return String::new();
    }
    let options = TableOptions { paint: session.paint, ..TableOptions::default() };
    format!("\nLast runs:\n{}", table(&last_runs(runs), now()).render(options))
}

/// Returns two lists, with one decision per replica and level (clusters before nodes).
///
/// The first holds the decision that put the replica where it is, or the newest decision if it is not placed.
/// The second holds the newest later decision, which had no effect.
fn effective_decisions(
    mut decisions: Vec<DecisionView>,
    replicas: &[ReplicaView],
) -> (Vec<DecisionView>, Vec<DecisionView>) {
    let level = |d: &DecisionView| u8::from(d.level == DecisionLevel::Node);
    // Group by replica and level, with the newest decision first in each group.
    decisions.sort_by(|a, b| {
        let key = |d: &DecisionView| (d.service.clone(), d.index, level(d));
        key(a).cmp(&key(b)).then(b.at.cmp(&a.at))
    });
    let (mut current, mut later): (Vec<DecisionView>, Vec<DecisionView>) = (Vec::new(), Vec::new());
    for group in decisions.chunk_by(is_same_replica_and_level) {
        let is_in_effect = |d: &DecisionView| replicas.iter().any(|replica| is_placed_by(replica, d));
        let effective_index = group.iter().position(is_in_effect).unwrap_or(0);
        current.push(group[effective_index].clone());
        // The entries before the effective one are newer. Only the newest of them is kept.
        later.extend(group[..effective_index].first().cloned());
    }
    (current, later)
}

/// Returns `true` if both decisions concern the same replica at the same level.
fn is_same_replica_and_level(a: &DecisionView, b: &DecisionView) -> bool {
    a.service == b.service && a.index == b.index && a.level == b.level
}

#[cfg(test)]
mod tests {
    use codeco_protocol::units::WallTime;

    use super::*;
    use crate::tests::fleet::{cluster_decision, node_decision, replicas};

    #[test]
    fn effective_decision_is_separated_from_a_later_failed_one() {
        let effective = node_decision();
        let mut failed = effective.clone();
        // The same decision, 10 s later, with a fencing token that no replica has.
        (failed.at, failed.token) = (WallTime(effective.at.0 + 10_000), Some("1.2.3.5".to_owned()));
        let decisions = vec![failed.clone(), effective.clone(), cluster_decision()];
        let (current, later) = effective_decisions(decisions.clone(), &replicas());
        assert_eq!(current, [cluster_decision(), effective.clone()]);
        assert_eq!(later, [failed.clone()]);
        let lost = replicas().into_iter().map(|replica| ReplicaView { phase: ReplicaPhase::Lost, ..replica });
        for unplaced in [vec![], lost.collect()] {
            let (current, later) = effective_decisions(decisions.clone(), &unplaced);
            assert_eq!((&current[1], later), (&failed, vec![]), "of what runs nowhere, the newest");
        }
    }

    #[test]
    fn service_without_a_replica_says_why() {
        let mut app = crate::tests::fleet::app();
        assert_eq!(without_replicas(&app, Some("origin")), "");
        app.services[0].replicas_wanted = 0;
        app.services[0].each = Some(Each::Source);
        app.services[0].source_classes = vec!["plc".to_owned()];
        assert!(without_replicas(&app, None).contains("a fresh source of the class plc"));
        assert_eq!(without_replicas(&app, Some("other")), "");
    }
}
