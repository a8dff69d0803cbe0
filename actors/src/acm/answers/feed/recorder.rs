//! The actor that feeds the log of changes. It runs after a change, and judges only what that has touched.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use codeco_fabric::clock::{boot_now, wall_now};
use codeco_fabric::process::{Cadence, Faults, IntervalBounds, Member, Routine, routine_child};
use codeco_fabric::supervision::{ChildSpec, Policy, spawn_after};
use codeco_membership::View;
use codeco_protocol::ids::MemberId;
use codeco_protocol::units::{BootTime, Micros};
use parking_lot::Mutex;

use super::super::fleet::MemberFleet;
use super::apps::Apps;
use super::look::{AppsSeen, ClustersSeen, Lookout};
use super::other_homes::{HomeAnswer, OtherHomes};
use super::places::Places;
use crate::acm::changes::{Changes, HomeNews, HomeWatch};
use crate::acm::home::HomeRef;

/// The longest interval is that of resting actors, so this one adds no wake-up.
const INTERVALS_AT_HUB: IntervalBounds =
    IntervalBounds { min: Duration::from_millis(30), max: Duration::from_secs(10) };
/// Every agent of a small cluster judges all its copies, while they need the processor to start.
const INTERVALS_AT_AGENT: IntervalBounds =
    IntervalBounds { min: Duration::from_millis(120), ..INTERVALS_AT_HUB };
/// Number of known members up to which every agent keeps a log. In larger clusters the voters do, so that the log
/// outlasts the lead, and any agent while somebody reads it.
const SMALL_MAX: usize = 16;
/// Time for which such an agent goes on after the last read.
const READ_FOR: Micros = Micros::from_secs(600);
/// Time without a run that shows that the process was paused.
const PAUSED_AFTER: Micros = Micros::from_secs(30);
/// Intervals between notes on disk that the log is kept. An agent spares its flash memory.
const NOTE_EVERY_AT_HUB: Micros = Micros::from_secs(5);
const NOTE_EVERY_AT_AGENT: Micros = Micros::from_secs(600);
/// Interval between looks at what only time changes: carbon intensities, certificates, and waits of rollouts.
const REVIEW_EVERY: Micros = Micros::from_secs(60);
/// Times without a further member after which the log has caught up: if all that were well are heard, and if not.
/// A member dials again within five seconds.
const SETTLED_AFTER: Micros = Micros::from_secs(3);
const GIVEN_UP_AFTER: Micros = Micros::from_secs(15);
const CATCHING_UP_MAX: Micros = Micros::from_secs(300);
/// Time for which one run judges applications. The others wait for the next, so that no node's change does.
const APPS_FOR: Micros = Micros::from_millis(60);
/// Pause before another try, or another look at something that is about to change.
pub(super) const RETRY: Micros = Micros::from_secs(1);

/// An answer of other members.
pub(super) enum Heard {
    Home(HomeAnswer),
    Clusters(ClustersSeen),
    Apps(AppsSeen),
}

/// The answers that wait for the recorder. Each kind of question has a bounded number under way.
#[derive(Default)]
pub(super) struct Inbox(Mutex<Vec<Heard>>);

impl Inbox {
    /// Maximum number of answers, which only a recorder that keeps failing lets pile up.
    const MAX: usize = 64;

    pub(super) fn post(member: &Member, heard: Heard) {
        let inbox = member.components.get::<Self>();
        let mut answers = inbox.0.lock();
        if answers.len() >= Self::MAX {
            answers.remove(0);
        }
        answers.push(heard);
        member.shared_state.touched.wake();
    }
}

/// Returns the actor that feeds a member's log of changes.
pub(in crate::acm) fn recorder_child(member: &Arc<Member>, home: &HomeRef, policy: Policy) -> ChildSpec {
    member.components.get::<HomeWatch>().switch_on();
    let fleet = MemberFleet {
        member: Arc::clone(member),
        home: home.clone(),
        registrar: None,
        authority: None,
        faults: Faults::new(false, member),
        objects: Default::default(),
    };
    let intervals = if member.shared_state.own.is_hub() { INTERVALS_AT_HUB } else { INTERVALS_AT_AGENT };
    let cadence = Cadence::OnChange(intervals, vec![member.shared_state.touched.subscribe()]);
    routine_child("changes", policy, cadence, move || Recorder { fleet: fleet.clone(), keeping: None })
}

struct Recorder {
    fleet: MemberFleet,
    /// `None` while this member keeps no log.
    keeping: Option<Keeping>,
}

/// The progress of catching up after a gap.
#[derive(Debug, Clone, Copy)]
struct CatchUp {
    began: BootTime,
    /// The numbers of awaited objects and of known members, and the time at which they last changed.
    progress: (usize, usize),
    progressed_at: BootTime,
}

struct Keeping {
    fleet: MemberFleet,
    changes: Arc<Changes>,
    places: Places,
    apps: Apps,
    other_homes: OtherHomes,
    catch_up: Option<CatchUp>,
    /// True until every application has been queued.
    needs_all_apps: bool,
    /// True until the objects that nothing has confirmed after a gap are dealt with.
    needs_sweep: bool,
    ran_at: BootTime,
    noted_at: BootTime,
    reviewed_at: BootTime,
    /// The time of the wake-up that is set.
    alarm: Option<BootTime>,
}

#[async_trait]
impl Routine for Recorder {
    async fn run(&mut self) -> Result<(), String> {
        let member = Arc::clone(&self.fleet.member);
        let mut touched = member.shared_state.touched.take();
        let news = member.components.get::<HomeWatch>().take();
        let now = boot_now();
        let should_keep = self.should_keep(now);
        let was_paused = self.keeping.as_ref().is_some_and(|it| now.since(it.ran_at) > PAUSED_AFTER);
        if was_paused || (self.keeping.is_some() && !should_keep) {
            self.keeping = None;
            self.fleet.change_log().pause();
        }
        if !should_keep {
            return Ok(());
        }
        let keeping = self.keeping.get_or_insert_with(|| {
            touched = None;
            Keeping::begin(self.fleet.clone(), now)
        });
        keeping.run(touched, news).await;
        Ok(())
    }
}

impl Recorder {
    fn should_keep(&self, now: BootTime) -> bool {
        let member = &self.fleet.member;
        let own = &member.shared_state.own;
        let is_small_or_voter = || {
            member.shared_state.with_views(|views| {
                let electorates = views.cluster_publishers().filter_map(View::electorate);
                views.iter().nth(SMALL_MAX).is_none()
                    || electorates.flat_map(|fact| &fact.voters).any(|voter| voter.member == own.id)
            })
        };
        own.is_hub()
            || is_small_or_voter()
            || member.is_lead()
            || self.fleet.change_log().read_at.lock().is_some_and(|at| now.since(at) < READ_FOR)
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        if let Some(keeping) = &self.keeping {
            keeping.changes.note_kept(wall_now());
        }
    }
}

impl Keeping {
    /// Begins to keep the log. After a mere restart of this actor it has no gap.
    fn begin(fleet: MemberFleet, now: BootTime) -> Self {
        let changes = fleet.change_log();
        if !changes.is_kept() {
            changes.log().resume(wall_now());
            Lookout::of(&fleet.member).end_look(&fleet.member, &mut changes.log());
            changes.note_kept(wall_now());
        }
        let catch_up = CatchUp { began: now, progress: (0, 0), progressed_at: now };
        let is_catching_up = changes.log().is_catching_up();
        Self {
            places: Places::default(),
            apps: Apps::new(&fleet),
            other_homes: OtherHomes::default(),
            catch_up: is_catching_up.then_some(catch_up),
            needs_all_apps: true,
            needs_sweep: true,
            ran_at: now,
            noted_at: now,
            reviewed_at: now,
            alarm: None,
            fleet,
            changes,
        }
    }

    async fn run(&mut self, mut touched: Option<BTreeSet<MemberId>>, news: HomeNews) {
        let member = Arc::clone(&self.fleet.member);
        let began = boot_now();
        self.ran_at = began;
        self.take_news(news);
        if self.has_caught_up(began) {
            self.catch_up = None;
            self.changes.log().end_catching_up();
            self.needs_all_apps = true;
            self.other_homes.ask_all_again();
            touched = None;
        }
        if began.since(self.reviewed_at) >= REVIEW_EVERY {
            self.reviewed_at = began;
            self.places.review(&member, &mut self.changes.log());
            self.apps.review(&mut self.changes.log());
        }
        let lookout = Lookout::of(&member);
        if lookout.has_lapsed(began) {
            lookout.end_look(&member, &mut self.changes.log());
            self.needs_all_apps = true;
        }
        if let Some(all) =
            self.needs_all_apps.then(|| member.components.get::<HomeWatch>().everything()).flatten()
        {
            self.needs_all_apps = false;
            self.take_news(all);
        }

        if touched.as_ref().is_none_or(|members| !members.is_empty()) {
            self.apps.touch_impaired();
        }
        let effects = self.places.update(&member, &mut self.changes.log(), touched);
        self.apps.touch(effects.apps);
        self.apps.touch_clusters(&effects.hearing);
        self.other_homes.note_members(&member, &effects.members);
        self.take_answers(&member);
        self.changes.commit();

        while self.apps.has_work(boot_now()) && boot_now().since(began) < APPS_FOR {
            let foreign = self.apps.judge_some(&self.changes).await;
            self.other_homes.note_apps(&foreign);
            self.changes.commit();
        }
        if self.needs_sweep && self.catch_up.is_none() && !self.needs_all_apps && self.apps.is_idle() {
            self.needs_sweep = false;
            self.places.sweep(&mut self.changes.log());
            self.apps.sweep(&mut self.changes.log(), &self.other_homes);
            self.changes.commit();
        }
        self.other_homes.ask_due(&self.fleet);
        self.finish(&member);
    }

    fn take_news(&mut self, mut news: HomeNews) {
        if let Some(drained) = news.drained.take() {
            self.places.set_drained(drained);
        }
        self.apps.take_news(news);
    }

    fn take_answers(&mut self, member: &Member) {
        let answers = std::mem::take(&mut *member.components.get::<Inbox>().0.lock());
        for heard in answers {
            let log = &mut self.changes.log();
            match heard {
                Heard::Home(answer) => {
                    self.other_homes.note_answer(&answer);
                    self.apps.take_answer(&self.changes, log, &answer);
                }
                Heard::Clusters(seen) => seen.enter(member, log),
                Heard::Apps(seen) => {
                    self.apps.take_look(&self.changes, log, &seen);
                    Lookout::of(member).note_entered(&seen.namespaces);
                }
            }
        }
    }

    fn has_caught_up(&mut self, now: BootTime) -> bool {
        let Some(catch_up) = &mut self.catch_up else { return false };
        let progress = (self.changes.log().awaited(), self.places.member_count());
        if catch_up.progress != progress {
            catch_up.progress = progress;
            catch_up.progressed_at = now;
        }
        let is_complete = progress.0 == 0;
        let patience = if is_complete { SETTLED_AFTER } else { GIVEN_UP_AFTER };
        now.since(catch_up.progressed_at) >= patience || now.since(catch_up.began) >= CATCHING_UP_MAX
    }

    /// Notes that the log is kept, and sets the next wake-up if anything waits for time to pass.
    fn finish(&mut self, member: &Arc<Member>) {
        let now = boot_now();
        let note_every =
            if member.shared_state.own.is_hub() { NOTE_EVERY_AT_HUB } else { NOTE_EVERY_AT_AGENT };
        if now.since(self.noted_at) >= note_every {
            self.noted_at = now;
            self.changes.note_kept(wall_now());
        }
        let is_restless = self.catch_up.is_some() || self.places.is_restless();
        let due = [is_restless.then_some(now + RETRY), self.apps.next_due(), self.other_homes.next_due()];
        let Some(due) = due.into_iter().flatten().min() else { return };
        if due <= now {
            member.shared_state.touched.wake();
        } else if self.alarm.is_none_or(|alarm| alarm <= now || due < alarm) {
            self.alarm = Some(due);
            let shared_state = Arc::clone(&member.shared_state);
            // The extra millisecond makes up for rounding, or the run would come too early.
            spawn_after(Duration::from_micros(due.since(now).0 + 1_000), move || shared_state.touched.wake());
        }
    }
}
