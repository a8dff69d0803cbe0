//! Tests of supervisors with real actors.

use codeco_protocol::backoff::Backoff;
use ractor::RpcReplyPort;
use tokio::sync::mpsc::{self, Receiver, UnboundedReceiver, UnboundedSender};

use super::super::{ChildRef, Intensity, RestartOn};
use super::*;
use crate::mailbox::{Finding, MessageKind, Tracked};

/// Timeout for an expected event; only a failing test reaches it.
const EVENT_TIMEOUT: Duration = Duration::from_secs(20);

enum Order {
    Panic,
    Fail,
    Quit,
    Hang,
    // Asks for the number of this instance.
    Lives(RpcReplyPort<u32>),
}

impl MessageKind for Order {
    fn kind(&self) -> &'static str {
        match self {
            Self::Hang => "Hang",
            _ => "Other",
        }
    }
}

/// A test actor that obeys orders. It logs `+name` when it starts, and `-name` when it stops cleanly.
struct Worker {
    name: &'static str,
    // Number of this instance: 1 for the first start, 2 after one restart.
    instance_number: u32,
    panics_at_once: bool,
    log: UnboundedSender<String>,
}

impl Actor for Worker {
    type Msg = Tracked<Order>;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Self::Msg>, (): ()) -> Result<(), ActorProcessingErr> {
        assert!(self.name != "cursed", "cannot even start");
        let _ = self.log.send(format!("+{}", self.name));
        Ok(())
    }

    async fn post_start(&self, _: ActorRef<Self::Msg>, (): &mut ()) -> Result<(), ActorProcessingErr> {
        assert!(!self.panics_at_once, "{} is having a bad day", self.name);
        Ok(())
    }

    async fn handle(
        &self,
        myself: ActorRef<Self::Msg>,
        mut message: Self::Msg,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        match message.open() {
            Order::Panic => panic!("{} was told to panic", self.name),
            Order::Fail => return Err("told to fail".into()),
            Order::Quit => myself.stop(None),
            Order::Hang => std::future::pending().await,
            Order::Lives(port) => port.send(self.instance_number)?,
        }
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Self::Msg>, (): &mut ()) -> Result<(), ActorProcessingErr> {
        let _ = self.log.send(format!("-{}", self.name));
        Ok(())
    }
}

fn fast_policy() -> Policy {
    Policy {
        restart_on: RestartOn::AnyExit,
        intensity: Intensity { restarts_max: 3, window: Micros::from_secs(3_600) },
        backoff: Backoff { first: Micros(1_000), max: Micros(2_000) },
        jitter_percent: 10,
        retry_after: Micros::from_secs(3_600),
    }
}

/// Collects children for a supervisor under test.
struct TreeBuilder {
    list: Introspection,
    children: Vec<ChildSpec>,
    log: (UnboundedSender<String>, UnboundedReceiver<String>),
    events: (mpsc::Sender<Event>, Receiver<Event>),
}

impl TreeBuilder {
    fn new() -> Self {
        Self {
            list: Introspection::default(),
            children: Vec::new(),
            log: mpsc::unbounded_channel(),
            events: mpsc::channel(1_000),
        }
    }

    /// Adds a worker. One named `cursed` panics before it has started.
    fn worker(&mut self, name: &'static str) -> ChildRef<Order> {
        self.worker_with(name, fast_policy(), false)
    }

    /// Adds a worker with this policy. With `panics_at_once`, it panics right after each start.
    fn worker_with(&mut self, name: &'static str, policy: Policy, panics_at_once: bool) -> ChildRef<Order> {
        let log_sender = self.log.0.clone();
        let lives = std::sync::atomic::AtomicU32::new(0);
        let (spec, child) = ChildSpec::tracked(name, policy, 100, move || {
            let lives = lives.fetch_add(1, std::sync::atomic::Ordering::Relaxed) + 1;
            (Worker { name, instance_number: lives, panics_at_once, log: log_sender.clone() }, ())
        });
        self.children.push(spec);
        child
    }

    fn spec(&mut self, name: &str, strategy: Strategy) -> SupervisorSpec {
        let children = std::mem::take(&mut self.children);
        SupervisorSpec::new(name, strategy, children)
    }

    async fn start(&mut self, strategy: Strategy) -> SupervisorHandle {
        let spec = self.spec("root", strategy);
        let events = self.events.0.clone();
        let observer = Arc::new(move |event| drop(events.try_send(event)));
        Supervisor::start(spec, super::Tree { actors: self.list.clone(), observer, seed: 7 }).await.unwrap()
    }

    /// Returns the next `count` lines of the workers' log.
    async fn log_lines(&mut self, count: usize) -> Vec<String> {
        let mut lines = Vec::new();
        for _ in 0..count {
            lines.push(tokio::time::timeout(EVENT_TIMEOUT, self.log.1.recv()).await.unwrap().unwrap());
        }
        lines
    }

    /// Waits for an event about this child that satisfies `wanted`.
    async fn event(&mut self, child: &str, wanted: impl Fn(&EventKind) -> bool) -> EventKind {
        loop {
            let event = tokio::time::timeout(EVENT_TIMEOUT, self.events.1.recv()).await.unwrap().unwrap();
            if event.child == child && wanted(&event.kind) {
                return event.kind;
            }
        }
    }
}

/// Waits until the child runs, and returns the number of times it has been started.
async fn instance_number(child: &ChildRef<Order>) -> u32 {
    let running = tokio::time::timeout(EVENT_TIMEOUT, child.running()).await.unwrap().unwrap();
    running.call(Order::Lives, EVENT_TIMEOUT).await.unwrap()
}

#[tokio::test]
async fn child_that_panics_is_restarted_and_siblings_are_undisturbed() {
    let mut tree = TreeBuilder::new();
    let (ann, bob) = (tree.worker("ann"), tree.worker("bob"));
    let supervisor = tree.start(Strategy::OneForOne).await;
    assert_eq!((instance_number(&ann).await, instance_number(&bob).await), (1, 1));

    ann.send(Order::Panic).unwrap();
    let failed = tree.event("root/ann", |kind| matches!(kind, EventKind::Failed { .. })).await;
    assert!(format!("{failed:?}").contains("ann was told to panic"), "{failed:?}");
    tree.event("root/ann", |kind| matches!(kind, EventKind::Restarting { .. })).await;
    tree.event("root/ann", |kind| *kind == EventKind::Started).await;
    assert_eq!((instance_number(&ann).await, instance_number(&bob).await), (2, 1));

    let report = tree.list.get("root/ann").unwrap().report();
    assert_eq!(
        (report.state, report.counters.failures, report.counters.restarts),
        (ActorState::Running, 1, 1)
    );
    assert_eq!(report.parent.as_deref(), Some("root"));
    supervisor.stop().await;
}

#[tokio::test]
async fn child_that_returns_an_error_or_ends_unasked_is_restarted_too() {
    let mut tree = TreeBuilder::new();
    let ann = tree.worker("ann");
    let supervisor = tree.start(Strategy::OneForOne).await;
    assert_eq!(instance_number(&ann).await, 1);
    ann.send(Order::Fail).unwrap();
    tree.event("root/ann", |kind| matches!(kind, EventKind::Restarting { .. })).await;
    assert_eq!(instance_number(&ann).await, 2);
    ann.send(Order::Quit).unwrap();
    tree.event("root/ann", |kind| matches!(kind, EventKind::Restarting { .. })).await;
    assert_eq!(instance_number(&ann).await, 3);
    // Only the error counts as a failure, not the clean end.
    assert_eq!(tree.list.get("root/ann").unwrap().counters().snapshot().failures, 1);
    supervisor.stop().await;
}

#[tokio::test]
async fn child_that_finishes_is_not_restarted() {
    let mut tree = TreeBuilder::new();
    let ann = tree.worker_with("ann", Policy { restart_on: RestartOn::Failure, ..fast_policy() }, false);
    let supervisor = tree.start(Strategy::OneForOne).await;
    assert_eq!(instance_number(&ann).await, 1);
    ann.send(Order::Quit).unwrap();
    tree.event("root/ann", |kind| *kind == EventKind::Stopped).await;
    assert_eq!(tree.list.get("root/ann").unwrap().state(), ActorState::Stopped);
    supervisor.stop().await;
}

#[tokio::test]
async fn child_that_always_panics_is_given_up_and_reported() {
    let mut tree = TreeBuilder::new();
    tree.worker_with("ann", fast_policy(), true);
    let bob = tree.worker("bob");
    let supervisor = tree.start(Strategy::OneForOne).await;

    let given_up = tree.event("root/ann", |kind| matches!(kind, EventKind::GivenUp { .. })).await;
    assert!(format!("{given_up:?}").contains("ann is having a bad day"), "{given_up:?}");
    assert_eq!(tree.list.given_up(), ["root/ann"]);
    let report = tree.list.get("root/ann").unwrap().report();
    // The policy allows three restarts, so the fourth failure gives the child up.
    assert_eq!((report.counters.failures, report.counters.restarts), (4, 3));
    assert!(report.last_error.unwrap().contains("4 times"));
    assert_eq!(instance_number(&bob).await, 1);
    assert_eq!(tree.list.get("root").unwrap().state(), ActorState::Running);
    supervisor.stop().await;
    assert_eq!(tree.list.given_up(), ["root/ann"], "still visible after the stop");
}

#[tokio::test]
async fn child_given_up_is_tried_again_after_a_while() {
    let mut tree = TreeBuilder::new();
    let intensity = Intensity { restarts_max: 0, ..fast_policy().intensity };
    let ann =
        tree.worker_with("ann", Policy { intensity, retry_after: Micros(1_000), ..fast_policy() }, false);
    let supervisor = tree.start(Strategy::OneForOne).await;
    assert_eq!(instance_number(&ann).await, 1);
    ann.send(Order::Panic).unwrap();
    tree.event("root/ann", |kind| matches!(kind, EventKind::GivenUp { .. })).await;
    tree.event("root/ann", |kind| *kind == EventKind::Started).await;
    assert_eq!(instance_number(&ann).await, 2);
    assert!(tree.list.given_up().is_empty());
    supervisor.stop().await;
}

#[tokio::test]
async fn child_that_cannot_start_does_not_block_its_siblings() {
    let mut tree = TreeBuilder::new();
    tree.worker("cursed");
    let bob = tree.worker("bob");
    tree.children.push(ChildSpec::new("broken", fast_policy(), |_| async { panic!("bad factory") }));
    let supervisor = tree.start(Strategy::OneForOne).await;
    assert_eq!(instance_number(&bob).await, 1);
    tree.event("root/cursed", |kind| matches!(kind, EventKind::GivenUp { .. })).await;
    while tree.list.given_up().len() < 2 {
        tree.event("root/broken", |kind| matches!(kind, EventKind::GivenUp { .. })).await;
    }
    assert_eq!(instance_number(&bob).await, 1);
    supervisor.stop().await;
}

#[tokio::test]
async fn one_for_all_failure_restarts_all_children_in_order() {
    let mut tree = TreeBuilder::new();
    let (ann, bob, cid) = (tree.worker("ann"), tree.worker("bob"), tree.worker("cid"));
    let supervisor = tree.start(Strategy::OneForAll).await;
    assert_eq!(tree.log_lines(3).await, ["+ann", "+bob", "+cid"]);
    bob.send(Order::Panic).unwrap();
    assert_eq!(tree.log_lines(5).await, ["-cid", "-ann", "+ann", "+bob", "+cid"]);
    assert_eq!(
        (instance_number(&ann).await, instance_number(&bob).await, instance_number(&cid).await),
        (2, 2, 2)
    );
    supervisor.stop().await;
}

#[tokio::test]
async fn rest_for_one_failure_restarts_the_failed_child_and_those_after_it() {
    let mut tree = TreeBuilder::new();
    let (ann, bob, cid) = (tree.worker("ann"), tree.worker("bob"), tree.worker("cid"));
    let supervisor = tree.start(Strategy::RestForOne).await;
    assert_eq!(tree.log_lines(3).await, ["+ann", "+bob", "+cid"]);
    bob.send(Order::Panic).unwrap();
    assert_eq!(tree.log_lines(3).await, ["-cid", "+bob", "+cid"]);
    assert_eq!(
        (instance_number(&ann).await, instance_number(&bob).await, instance_number(&cid).await),
        (1, 2, 2)
    );
    supervisor.stop().await;
}

#[tokio::test]
async fn stop_ends_children_in_reverse_order() {
    let mut tree = TreeBuilder::new();
    let _refs = (tree.worker("ann"), tree.worker("bob"), tree.worker("cid"));
    let supervisor = tree.start(Strategy::OneForOne).await;
    assert_eq!(tree.log_lines(3).await, ["+ann", "+bob", "+cid"]);
    supervisor.stop().await;
    assert_eq!(tree.log_lines(3).await, ["-cid", "-bob", "-ann"]);
    assert!(tree.list.list().iter().all(|actor| actor.state == ActorState::Stopped));
}

#[tokio::test]
async fn stop_kills_a_child_that_hangs_and_goes_on() {
    let mut tree = TreeBuilder::new();
    let (_ann, bob) = (tree.worker("ann"), tree.worker("bob"));
    tree.children[1].stop_timeout = Duration::from_millis(10);
    let supervisor = tree.start(Strategy::OneForOne).await;
    assert_eq!(tree.log_lines(2).await, ["+ann", "+bob"]);
    bob.send(Order::Hang).unwrap();
    tokio::time::timeout(EVENT_TIMEOUT, supervisor.stop()).await.unwrap();
    assert_eq!(tree.log_lines(1).await, ["-ann"], "bob was killed, ann stopped in order");
}

#[tokio::test]
async fn start_that_takes_too_long_is_a_failure() {
    let mut tree = TreeBuilder::new();
    let slow = ChildSpec::new("slow", fast_policy(), |_| std::future::pending());
    tree.children.push(slow.start_timeout(Duration::from_millis(5)));
    let supervisor = tree.start(Strategy::OneForOne).await;
    let failed = tree.event("root/slow", |kind| matches!(kind, EventKind::Failed { .. })).await;
    assert!(format!("{failed:?}").contains("did not start within"), "{failed:?}");
    tree.event("root/slow", |kind| matches!(kind, EventKind::GivenUp { .. })).await;
    supervisor.stop().await;
}

#[tokio::test]
async fn supervisors_nest_and_stop_as_a_tree() {
    let mut tree = TreeBuilder::new();
    let ann = tree.worker("ann");
    let inner = tree.spec("inner", Strategy::OneForOne);
    let _bob = tree.worker("bob");
    tree.children.push(inner.into_child(fast_policy()));
    let supervisor = tree.start(Strategy::OneForOne).await;
    assert_eq!(instance_number(&ann).await, 1);
    ann.send(Order::Panic).unwrap();
    tree.event("root/inner/ann", |kind| matches!(kind, EventKind::Failed { .. })).await;
    assert_eq!(instance_number(&ann).await, 2);
    let names: Vec<String> = tree.list.list().into_iter().map(|actor| actor.name).collect();
    assert_eq!(names, ["root", "root/bob", "root/inner", "root/inner/ann"]);
    assert_eq!(tree.list.get("root/inner").unwrap().counters().snapshot().restarts, 0);
    // Skips the three starts: ann's two and bob's.
    tree.log_lines(3).await;
    supervisor.stop().await;
    assert_eq!(tree.log_lines(2).await, ["-ann", "-bob"]);
}

#[tokio::test]
async fn failed_root_stops_its_children_in_order_and_comes_back_with_them() {
    let mut tree = TreeBuilder::new();
    let (ann, bob) = (tree.worker("ann"), tree.worker("bob"));
    let supervisor = tree.start(Strategy::OneForOne).await;
    bob.running().await.unwrap();
    tree.log_lines(2).await;
    tree.list.get("root").unwrap().inject_panic().unwrap();
    assert_eq!(tree.log_lines(4).await, ["-bob", "-ann", "+ann", "+bob"]);
    assert_eq!(instance_number(&ann).await, 2);
    assert_eq!(tree.list.get("root/ann").unwrap().report().counters.restarts, 1);
    supervisor.stop().await;
}

#[tokio::test]
async fn task_is_started_anew_after_its_own_panic_and_after_an_injected_one() {
    let mut tree = TreeBuilder::new();
    let (queue, items) = mpsc::channel(4);
    let log = tree.log.0.clone();
    tree.children.push(super::super::consumer_child("reader", items, move |item: &str| {
        assert_ne!(item, "poison", "cannot read it");
        log.send(item.to_owned()).unwrap();
    }));
    let supervisor = tree.start(Strategy::OneForOne).await;
    for item in ["one", "poison", "two"] {
        queue.send(item).await.unwrap();
    }
    assert_eq!(tree.log_lines(2).await, ["one", "two"]);
    let entry = tree.list.get("root/reader").unwrap();
    assert!(entry.report().last_error.unwrap().contains("cannot read it"));

    while entry.inject_panic().is_none() {
        tokio::task::yield_now().await;
    }
    tree.event("root/reader", |kind| *kind == EventKind::Failed { reason: INJECTED.to_owned() }).await;
    tree.event("root/reader", |kind| *kind == EventKind::Started).await;
    queue.send("three").await.unwrap();
    assert_eq!(tree.log_lines(1).await, ["three"]);
    assert_eq!(entry.report().counters.restarts, 2);
    supervisor.stop().await;
}

#[tokio::test]
async fn observer_that_panics_does_not_end_the_tree() {
    let mut tree = TreeBuilder::new();
    let ann = tree.worker("ann");
    let spec = tree.spec("root", Strategy::OneForOne);
    let observer = Arc::new(|_| panic!("the log cannot be written"));
    let supervisor =
        Supervisor::start(spec, Tree { actors: tree.list.clone(), observer, seed: 7 }).await.unwrap();
    assert_eq!(instance_number(&ann).await, 1);
    ann.send(Order::Panic).unwrap();
    ann.current().unwrap().actor().get_cell().wait(Some(EVENT_TIMEOUT)).await.unwrap();
    assert_eq!(instance_number(&ann).await, 2);
    supervisor.stop().await;
}

#[tokio::test]
async fn two_failures_that_nobody_watched_are_found_ten_minutes_later_with_time_and_cause() {
    let mut tree = TreeBuilder::new();
    let workers = ["ann", "bob", "cid"].map(|name| tree.worker(name));
    let supervisor = tree.start(Strategy::OneForOne).await;
    workers[2].running().await.unwrap();
    let began = crate::clock::wall_now();
    for (worker, path, order) in [(0, "root/ann", Order::Panic), (1, "root/bob", Order::Fail)] {
        workers[worker].send(order).unwrap();
        tree.event(path, |kind| matches!(kind, EventKind::Failed { .. })).await;
    }
    let ended = crate::clock::wall_now();
    for _ in 0..60 {
        tree.list.skip(Micros::from_secs(10));
        for worker in &workers {
            instance_number(worker).await;
        }
    }

    let troubled: Vec<_> = tree.list.list().into_iter().filter(|actor| actor.finding.is_some()).collect();
    assert_eq!(
        troubled.iter().map(|actor| actor.name.as_str()).collect::<Vec<_>>(),
        ["root/ann", "root/bob"]
    );
    for (actor, cause) in troubled.iter().zip(["ann was told to panic", "told to fail"]) {
        assert_eq!(actor.finding.unwrap().to_string(), "failed 10 min ago");
        let history = tree.list.get(&actor.name).unwrap().history();
        let [failure] = &history.failures[..] else { panic!("{history:?}") };
        assert!((began..=ended).contains(&failure.at) && failure.cause.contains(cause), "{failure:?}");
        assert!(history.windows.len() > 60, "the windows reach back to the failure: {history:?}");
    }
    supervisor.stop().await;
}

#[tokio::test]
async fn stuck_handler_shows_and_an_ordered_restart_frees_it_without_a_failure() {
    let mut tree = TreeBuilder::new();
    let ann = tree.worker("ann");
    tree.children[0].stop_timeout = Duration::from_millis(1);
    let supervisor = tree.start(Strategy::OneForOne).await;
    tree.event("root/ann", |kind| *kind == EventKind::Started).await;
    let entry = tree.list.get("root/ann").unwrap();
    ann.send(Order::Hang).unwrap();
    while entry.report().counters.handled == 0 {
        tokio::task::yield_now().await;
    }
    tree.list.skip(Micros::from_secs(12));
    assert!(matches!(entry.report().finding, Some(Finding::Stuck(_))), "{:?}", entry.report());
    assert_eq!(entry.history().kinds[0].kind, "Hang");

    entry.order_restart().unwrap();
    assert_eq!(entry.order_restart(), Err("is being started already".to_owned()));
    tree.event("root/ann", |kind| *kind == EventKind::Started).await;
    assert_eq!(instance_number(&ann).await, 2);
    let report = entry.report();
    assert_eq!((report.counters.restarts, report.counters.failures, report.finding), (1, 0, None));
    supervisor.stop().await;
    assert!(entry.order_restart().unwrap_err().contains("its supervisor does not run"));
}
