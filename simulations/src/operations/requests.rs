//! The requests that users send to the home of an application.

use codeco_placement::home::{App, AppSpec, Binding, Home, Progress, RolloutWait};
use codeco_placement::lead::Lead;
use codeco_placement::spec::app_spec;
use codeco_protocol::api::{CodecoApp, RolloutPhase};
use codeco_protocol::ids::{AppUid, ServiceName};
use codeco_protocol::units::BootTime;

use crate::engine::invariant::{Invariant, Violation, check};
use crate::generator;
use crate::generator::{Change, Order};
use crate::operations::{Effect, Environment, Weather};
use crate::oracles::{Answer, Request};
use crate::places::{Scene, has_claim};

/// An application that a request is about.
pub(crate) struct Target {
    pub(crate) home: usize,
    pub(crate) uid: AppUid,
    pub(crate) manifest: CodecoApp,
}

impl Target {
    pub(crate) fn of((home, uid, app): (usize, AppUid, &App)) -> Self {
        Self { home, uid, manifest: generator::read_stored(app.spec.manifest_json.as_bytes()) }
    }

    /// Returns the specification for the home; `None` if the manifest is invalid.
    pub(crate) fn spec(&self) -> Option<AppSpec> {
        Some(app_spec(self.manifest.resolve(0).ok()?, &self.manifest, self.uid))
    }

    fn stored<'a>(&self, scene: &'a impl Scene) -> Option<&'a App> {
        scene.home_at(self.home)?.app(self.uid)
    }

    fn rolled_back(&self, scene: &impl Scene) -> Option<CodecoApp> {
        let versions: Vec<_> = scene.home_at(self.home)?.versions(self.uid).collect();
        versions
            .iter()
            .nth_back(1)
            .map(|(_, json)| generator::read_stored(json).restored_over(&self.manifest))
    }
}

/// Makes a request about the application of the last one, or about any.
pub(crate) fn on_an_app<E: Environment>(
    world: &mut E,
    request: impl FnOnce(&mut E, Target) -> Result<Effect, Violation>,
) -> Result<Effect, Violation> {
    let mut rng = world.rng().fork();
    let is_meant = |uid: AppUid| world.setup().last_target.is_none_or(|last| last == uid);
    let apps = world
        .owned_apps()
        .filter(|(home, uid, app)| !app.deleting && world.is_home_idle(*home) && is_meant(*uid));
    let Some(target) = rng.choice(apps.collect::<Vec<_>>()).map(Target::of) else { return Ok(Effect::Void) };
    world.shared().setup.last_target = Some(target.uid);
    request(world, target)
}

pub(super) fn give(
    world: &mut impl Environment,
    order: Order,
    mut target: Target,
) -> Result<Effect, Violation> {
    let generator = world.setup().generator.clone();
    match order {
        Order::Change => {
            let change = generator.change(&mut target.manifest, world.rng());
            return apply_change(world, change, &target);
        }
        Order::Plan => {
            generator.change(&mut target.manifest, world.rng());
            return plan(world, &target);
        }
        Order::Reapply => return reapply(world, target),
        Order::Restart => return restart(world, &target, None),
        Order::Run => return run_jobs(world, &target),
        Order::Delete => return delete(world, &target),
        Order::ChangeSettings | Order::Scale => generator.edit(order, &mut target.manifest, world.rng()),
        Order::Rollback => match target.rolled_back(world) {
            Some(manifest) => target.manifest = manifest,
            None => return Ok(Effect::Void),
        },
        _ => unreachable!("each world carries {order:?} out itself"),
    }
    world.apply_target(&target, &[])
}

pub(crate) fn apply_change(
    world: &mut impl Environment,
    change: Change,
    target: &Target,
) -> Result<Effect, Violation> {
    world.trace(format_args!("change {change:?}"));
    let effect = world.apply_target(target, &[])?;
    if effect == Effect::Given {
        world.shared().drawn.count_change(change);
    }
    Ok(effect)
}

/// Hands a specification to its home, after `inform` has told that home what its API would.
pub(crate) fn submit(
    world: &mut impl Environment,
    target: &Target,
    Binding { spec, others, .. }: Binding,
    renew: &[ServiceName],
    inform: impl FnOnce(&mut Home, BootTime),
) -> Result<(), Violation> {
    world.shared().drawn.count_fields(&target.manifest);
    world.trace(format_args!("home {} applies {:?} {}", target.home, target.uid, spec.manifest_json));
    let is_edited = target.stored(world).is_none_or(|app| app.spec.manifest_json != spec.manifest_json);
    let request = Request::Apply { manifest_json: spec.manifest_json.clone() };
    let wall = world.wall_at_home(target.home);
    let mut result = None;
    let answer = world.command_home(target.home, |home, now, out| {
        inform(home, now);
        let applied = match renew {
            [] => home.apply_unless_kept(now, wall, spec, &[], out),
            _ => home.apply_renewing(now, wall, spec, renew, out),
        };
        if applied.is_ok() {
            home.rebind(now, &others, out);
        }
        result = Some(applied);
        Answer::Acknowledged
    })?;
    world.trace(format_args!("its answer: {result:?}"));
    if let Some(Ok(applied)) = result
        && applied.changed
        && is_edited
    {
        world.shared().oracles.requests.note_request(
            applied.uid,
            target.home,
            request,
            answer.unwrap_or(Answer::Missing),
        );
    }
    Ok(())
}

fn reapply<E: Environment>(world: &mut E, mut target: Target) -> Result<Effect, Violation> {
    let Some(home) = world.home_at(target.home) else { return Ok(Effect::Void) };
    target.manifest = generator::repeated(home, target.uid, &target.manifest);
    let state = |world: &E| {
        let app = target.stored(world)?;
        Some((app.generation, app.spec.services.iter().map(|it| it.spec.bound()).collect::<Vec<_>>()))
    };
    // A leader may have objects from a later change at another home, which an apply here replaces.
    let own = target.stored(world).and_then(|app| app.spec.services.first()?.spec.in_place_version());
    let held = (0..world.cluster_count()).filter_map(|it| world.lead(it)).flat_map(Lead::mandates);
    let latest = held.filter(|(it, _)| it.app == target.uid).filter_map(|(_, it)| it.spec.in_place_version());
    let before = if latest.max() > own { None } else { state(world) };
    let effect = world.apply_target(&target, &[])?;
    if let Some(((before, old_bounds), (after, new_bounds))) = before.zip(state(world)) {
        // An apply catches up with a source class or a released channel that has changed since.
        check(after == before || old_bounds != new_bounds, Invariant::Repeated, || {
            format!("{:?} goes from generation {before} to {after}", target.uid)
        })?;
    }
    Ok(effect)
}

/// Begins a dry run, and ends it before any cluster has answered.
fn plan(world: &mut impl Environment, target: &Target) -> Result<Effect, Violation> {
    let Some(spec) = target.spec() else { return Ok(Effect::Void) };
    world.command_home(target.home, |home, now, out| {
        if let Some(request) = home.begin_plan(now, spec, out) {
            home.finish_plan(now, request, out);
        }
    })?;
    Ok(Effect::Given)
}

fn restart(
    world: &mut impl Environment,
    target: &Target,
    only: Option<Vec<ServiceName>>,
) -> Result<Effect, Violation> {
    let Some(app) = target.stored(world) else { return Ok(Effect::Void) };
    let renew = only.unwrap_or_else(|| app.spec.services.iter().map(|it| it.name.clone()).collect());
    let generation = app.generation;
    world.shared().oracles.runs.note_restart(target.uid, generation);
    world.apply_target(target, &renew)
}

fn run_jobs(world: &mut impl Environment, target: &Target) -> Result<Effect, Violation> {
    let wall = world.wall_at_home(target.home);
    let mut result = None;
    let answer = world.command_home(target.home, |home, now, out| {
        result = Some(home.order_runs(now, wall, target.uid, None, out));
    })?;
    world.trace(format_args!("{:?} is to run: {result:?}", target.uid));
    let Some(Ok(ordered)) = result else { return Ok(Effect::Void) };
    // A home that crashes before it answers may have stored the request.
    world.shared().oracles.runs.note_order(target.uid);
    if let Some(app) = answer.and(target.stored(world)).cloned() {
        world.shared().oracles.runs.expect_ordered_runs(&app, ordered.generation);
    }
    Ok(Effect::Given)
}

fn delete(world: &mut impl Environment, target: &Target) -> Result<Effect, Violation> {
    let Some(context) = target.stored(world).map(|app| app.spec.context.clone()) else {
        return Ok(Effect::Void);
    };
    let mut result = None;
    let answer = world.command_home(target.home, |home, now, out| {
        result = Some(home.delete(now, &context.namespace, &context.name, out));
        Answer::Acknowledged
    })?;
    world.trace(format_args!("{:?} is deleted: {result:?}", target.uid));
    if let Some(Ok(uid)) = result {
        world.shared().oracles.requests.note_request(
            uid,
            target.home,
            Request::Delete,
            answer.unwrap_or(Answer::Missing),
        );
    }
    Ok(Effect::Given)
}

/// Has a home take an application over from a backup.
pub(crate) fn take_over(world: &mut impl Environment, home: usize, app: App) -> Result<Effect, Violation> {
    let uid = app.spec.context.uid;
    let mut result = None;
    world.command_home(home, |home, now, out| result = Some(home.take_over(now, uid, &app, out)))?;
    world.trace(format_args!("home {home} takes {uid:?} over: {result:?}"));
    if matches!(result, Some(Ok(()))) {
        let state = Request::Apply { manifest_json: app.spec.manifest_json };
        world.shared().oracles.requests.note_take_over(uid, home, state);
    }
    Ok(Effect::Given)
}

/// Takes bad versions and misspelt selectors back, and retries a rollout that faults or a missing claim have stopped.
pub(crate) fn fix_mistakes(world: &mut impl Environment) -> Result<(), Violation> {
    let stopped = world.owned_apps().find_map(|owned @ (home, uid, app)| {
        let (setup, services) = (world.setup(), &app.spec.services);
        let has_flapped = setup.generator.flaps && setup.crashed.contains(&uid);
        let had_bad_luck = (setup.weather != Weather::Calm || services.iter().any(|it| has_claim(&it.spec)))
            && !services.iter().any(generator::is_mistaken);
        let is_stopped = |progress: Progress| {
            (had_bad_luck && progress.waits.values().any(|it| *it == RolloutWait::Retry))
                || (has_flapped && progress.rollout.is_some_and(|it| it.phase == RolloutPhase::Stopped))
        };
        let home = world.home_at(home)?;
        let names = services.iter().map(|it| &it.name).filter(|it| is_stopped(home.progress(uid, it)));
        Some(Vec::from_iter(names.cloned())).filter(|it| !it.is_empty()).map(|it| (Target::of(owned), it))
    });
    if let Some((target, services)) = stopped.filter(|(target, _)| world.is_home_idle(target.home)) {
        world.shared().setup.crashed.remove(&target.uid);
        restart(world, &target, Some(services))?;
    }
    let mistaken = world.owned_apps().filter(|(home, _, app)| {
        !app.deleting && world.is_home_idle(*home) && app.spec.services.iter().any(generator::is_mistaken)
    });
    for mut target in mistaken.map(Target::of).collect::<Vec<_>>() {
        // A fixed manifest often equals the one before the mistake, and is then a rollback.
        if let Some(earlier) = target.rolled_back(world)
            && world.rng().bool()
        {
            target.manifest = earlier;
        }
        generator::mend(&mut target.manifest);
        if world.apply_target(&target, &[])? == Effect::Void {
            // The selector under the misspelt one contradicts the pod spec.
            delete(world, &target)?;
        }
    }
    Ok(())
}
