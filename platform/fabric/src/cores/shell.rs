//! The shell around a core: an actor that feeds the core, writes its journal and carries out its outputs.
//!
//! The ledger, the lead and the home share this shell. In every step it runs the core, writes and syncs
//! the resulting journal records, and only then carries out the other outputs. If the journal cannot be
//! written, the actor fails and its supervisor restarts it from disk. So no other member ever learns of state
//! that was not persisted.
//!
//! Control messages that arrive while it is busy share a step: see `inbox.rs`.
//!
//! At level `trace` the log has a line for each input and each output: see `trace.rs`.

use std::collections::BTreeMap;
use std::fmt::{self, Debug};
use std::sync::{Arc, Weak};
use std::time::Duration;

use codeco_placement::cores::{ClassifiedOutput, Core, Intake};
use codeco_protocol::ids::{Identity, MemberId};
use codeco_protocol::journal::JournalError;
use codeco_protocol::messages::ControlMessage;
use codeco_protocol::units::{BootTime, Micros};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};

use super::inbox::{Delivery, Inbox};
use super::{router::ControlRouter, trace};
use crate::clock::{Alarm, boot_now};
use crate::journal::Journal;
use crate::mailbox::{CallError, MessageKind, Tracked};
use crate::supervision::{ChildRef, ChildSpec, OwnedTask, Policy};
use crate::traces::Recorder;

/// Name and version of this software, recorded in journal headers.
pub const WRITER: &str = concat!("codeco ", env!("CARGO_PKG_VERSION"));

/// Side effects of a core, provided by the process that hosts it.
pub trait Effects<C: Core>: Send + Sync + 'static {
    /// Carries out an output that is neither a record nor a message.
    fn carry_out(&self, output: C::Output);
    /// Publishes the core's externally visible state. Called after each step, once its records are on disk
    /// and before any output is carried out.
    fn observe(&self, core: &C);
    /// Returns the recorder of the core's spans, if the process exports traces. Called at each start.
    fn recorder(&self) -> Option<Recorder<C>> {
        None
    }
}

/// A core restored from disk, with its initial inputs and outputs.
pub struct RestoredCore<C: Core> {
    /// The core.
    pub core: C,
    /// Its journal.
    pub journal: Journal<C::Record>,
    /// Outputs produced by the restore.
    pub outputs: Vec<C::Output>,
    /// Inputs to feed to the core first.
    pub inputs: Vec<C::Input>,
}

/// Restores a core, at each start of its actor.
pub type Restore<C> = Arc<dyn Fn() -> BoxFuture<'static, Result<RestoredCore<C>, String>> + Send + Sync>;

/// A closure that runs inside the actor with exclusive access to the core; used for queries and user
/// commands.
pub type Job<C> = Box<dyn FnOnce(&mut C, BootTime, &mut Vec<<C as Core>::Output>) -> Finish + Send>;
/// The last part of a job: answers the caller once the job's records are on disk.
pub type Finish = Box<dyn FnOnce() + Send>;

/// A message to a core's actor.
pub enum CoreMessage<C: Core> {
    /// An input.
    Input(C::Input),
    /// Inputs that accumulated while this message was in the mailbox.
    Batch(Arc<InputBatch<C>>),
    /// Control messages from another member. Answers to that member go to `reply`, if given.
    Deliver {
        /// The sender, authenticated by its certificate.
        from: Identity,
        /// The messages, in order.
        messages: Vec<ControlMessage>,
        /// The port on which the sender waits for answers.
        reply: Option<RpcReplyPort<Vec<ControlMessage>>>,
    },
    /// A closure to run, and its name for the log.
    Job(&'static str, Job<C>),
    /// A timer went off.
    Wake,
    /// The actor's reminder to itself that control messages wait.
    Resume,
}

impl<C: Core> Debug for CoreMessage<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind())
    }
}

impl<C: Core> MessageKind for CoreMessage<C> {
    fn kind(&self) -> &'static str {
        match self {
            Self::Input(_) => "Input",
            Self::Batch(_) => "Batch",
            // Control messages that arrive together are handled together, and count under the first.
            Self::Deliver { messages, .. } => messages.first().map_or("Deliver", trace::kind_of),
            Self::Job(..) => "Job",
            Self::Wake => "Wake",
            Self::Resume => "Resume",
        }
    }
}

/// Inputs that share one mailbox message, so that a busy core journals their results in one write. `None`
/// once the actor has taken them.
pub struct InputBatch<C: Core>(Mutex<Option<Vec<C::Input>>>);

/// Maximum number of inputs in a batch.
const INPUT_BATCH_MAX: usize = 1_024;

impl<C: Core> InputBatch<C> {
    /// Adds an input, or gives it back if the batch is full or already consumed.
    fn add(&self, input: C::Input) -> Result<(), C::Input> {
        match &mut *self.0.lock() {
            Some(inputs) if inputs.len() < INPUT_BATCH_MAX => {
                inputs.push(input);
                Ok(())
            }
            _ => Err(input),
        }
    }

    fn take(&self) -> Vec<C::Input> {
        self.0.lock().take().unwrap_or_default()
    }
}

/// Collects a core's inputs into batches. It holds a weak reference to the pending batch, the one that is
/// still in the mailbox.
pub struct InputBatcher<C: Core>(Mutex<Weak<InputBatch<C>>>);

impl<C: Core> Default for InputBatcher<C> {
    fn default() -> Self {
        Self(Mutex::new(Weak::new()))
    }
}

impl<C: Core> InputBatcher<C> {
    /// Adds an input to the pending batch. If that starts a new batch, returns the message to send to the
    /// core.
    pub fn add(&self, input: C::Input) -> Option<CoreMessage<C>> {
        let mut pending = self.0.lock();
        // If the core failed, the pending batch was dropped with its mailbox.
        let input = match pending.upgrade() {
            // If the pending batch takes the input, `?` returns `None`; if it gives the input back, start a
            // new batch.
            Some(batch) => batch.add(input).err()?,
            None => input,
        };
        let batch = Arc::new(InputBatch(Mutex::new(Some(vec![input]))));
        *pending = Arc::downgrade(&batch);
        Some(CoreMessage::Batch(batch))
    }
}

/// The actor that runs a core.
pub struct CoreActor<C: Core> {
    /// Restores the core.
    pub restore: Restore<C>,
    /// Routes messages to other members.
    pub router: Arc<ControlRouter>,
    /// Carries out all other outputs.
    pub effects: Arc<dyn Effects<C>>,
    /// Time at which the ticker wakes the actor, in microseconds of the boot clock.
    alarm: Arc<Alarm>,
    own_ref: ChildRef<CoreMessage<C>>,
}

/// State of the actor.
pub struct CoreState<C: Core> {
    core: C,
    journal: Journal<C::Record>,
    recorder: Option<Recorder<C>>,
    inbox: Inbox,
    /// The members that wait for the answers of the next step.
    callers: Vec<(MemberId, RpcReplyPort<Vec<ControlMessage>>)>,
    /// True while a [`CoreMessage::Resume`] is in the mailbox.
    will_resume: bool,
}

impl<C: Core> CoreState<C> {
    fn new(core: C, journal: Journal<C::Record>, recorder: Option<Recorder<C>>) -> Self {
        Self { core, journal, recorder, inbox: Inbox::default(), callers: Vec::new(), will_resume: false }
    }

    fn is_new_work_due(&self) -> bool {
        self.inbox.has_new_work() && self.core.intake(boot_now()) == Intake::All
    }

    fn is_any_message_due(&self) -> bool {
        self.is_new_work_due()
            || (self.inbox.has_gathered() && self.core.intake(boot_now()) != Intake::OnlyVotes)
    }

    fn note_input(&mut self, now: BootTime, input: &C::Input) {
        trace::log_input(C::NAME, now, input);
        if let Some(recorder) = &mut self.recorder {
            recorder.handle_input(&self.core, now, input);
        }
    }

    fn feed(&mut self, now: BootTime, input: C::Input, out: &mut Vec<C::Output>) {
        self.note_input(now, &input);
        self.core.handle(now, input, out);
    }

    fn feed_all(&mut self, now: BootTime, inputs: Vec<C::Input>, out: &mut Vec<C::Output>) {
        for input in &inputs {
            self.note_input(now, input);
        }
        self.core.handle_all(now, inputs, out);
    }

    fn feed_gathered(&mut self, now: BootTime, out: &mut Vec<C::Output>) {
        let deliveries = match self.core.intake(now) {
            Intake::OnlyVotes => self.inbox.take_votes(),
            Intake::NoNewWork | Intake::All => self.inbox.take(),
        };
        let mut inputs = Vec::with_capacity(deliveries.iter().map(|delivery| delivery.messages.len()).sum());
        for Delivery { from, messages } in deliveries {
            inputs.extend(messages.into_iter().filter_map(|message| C::message(&from, message)));
        }
        if inputs.is_empty() {
            return;
        }
        self.feed_all(now, inputs, out);
        self.inbox.adapt_portion(boot_now().since(now));
    }
}

impl<C: Core> CoreActor<C> {
    /// Feeds one message to the core and carries out the outputs. Control messages wait for the `queued` ones
    /// behind them in the mailbox.
    fn handle_message(
        &self,
        state: &mut CoreState<C>,
        message: CoreMessage<C>,
        queued: u64,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            CoreMessage::Deliver { from, messages, reply } => {
                state.callers.extend(reply.map(|reply| (from.id, reply)));
                state.inbox.add(from, messages);
                if queued > 0 && !state.inbox.fills_a_step() && self.resume_later(state) {
                    return Ok(());
                }
                self.deliver_with_new_work(state)?;
            }
            CoreMessage::Resume => {
                state.will_resume = false;
                self.deliver_with_new_work(state)?;
            }
            CoreMessage::Input(input) => self.step(state, |state, now, out| state.feed(now, input, out))?,
            CoreMessage::Batch(batch) => {
                self.step(state, |state, now, out| state.feed_all(now, batch.take(), out))?;
            }
            CoreMessage::Wake => self.step(state, |state, now, out| state.feed(now, C::tick(), out))?,
            CoreMessage::Job(name, job) => {
                // A job may use what it reads at once, so it must see only state that is on disk.
                self.deliver(state)?;
                let finish = self.step(state, |state, now, out| {
                    trace::log_input(C::NAME, now, &format_args!("Job({name})"));
                    job(&mut state.core, now, out)
                })?;
                finish();
            }
        }
        if state.is_any_message_due() {
            self.resume_later(state);
        }
        Ok(())
    }

    /// Returns `true` if a [`CoreMessage::Resume`] will follow.
    fn resume_later(&self, state: &mut CoreState<C>) -> bool {
        state.will_resume = state.will_resume || self.own_ref.send(CoreMessage::Resume).is_ok();
        state.will_resume
    }

    fn deliver_with_new_work(&self, state: &mut CoreState<C>) -> Result<(), ActorProcessingErr> {
        if state.is_new_work_due() {
            state.inbox.admit_portion();
        }
        self.deliver(state)
    }

    fn deliver(&self, state: &mut CoreState<C>) -> Result<(), ActorProcessingErr> {
        if state.inbox.has_gathered() || !state.callers.is_empty() {
            self.step(state, |_, _, _| {})?;
        }
        Ok(())
    }

    /// Feeds the gathered control messages, does `work`, and commits the outputs of both.
    fn step<T>(
        &self,
        state: &mut CoreState<C>,
        work: impl FnOnce(&mut CoreState<C>, BootTime, &mut Vec<C::Output>) -> T,
    ) -> Result<T, ActorProcessingErr> {
        let now = boot_now();
        let mut outputs = Vec::new();
        state.feed_gathered(now, &mut outputs);
        let result = work(state, now, &mut outputs);
        self.commit_outputs(state, now, outputs)?;
        Ok(result)
    }

    /// Journals the records in `outputs`, then carries out the rest. Messages for a waiting caller go into its reply.
    fn commit_outputs(
        &self,
        state: &mut CoreState<C>,
        now: BootTime,
        outputs: Vec<C::Output>,
    ) -> Result<(), ActorProcessingErr> {
        if let Some(recorder) = &mut state.recorder {
            recorder.handle_outputs(now, &outputs);
        }
        let mut records = Vec::new();
        let mut batches: BTreeMap<MemberId, Vec<ControlMessage>> = BTreeMap::new();
        let mut others = Vec::new();
        for output in outputs {
            trace::log_output(C::NAME, now, &output);
            match C::classify(output) {
                ClassifiedOutput::Journal(record) => records.push(record),
                ClassifiedOutput::Send(to, message) => batches.entry(to).or_default().push(message),
                ClassifiedOutput::Other(output) => others.push(output),
            }
        }
        if !records.is_empty() {
            // Lets the worker's other tasks move to another thread while the disk syncs.
            tokio::task::block_in_place(|| {
                state.journal.append(&records)?;
                if state.journal.wants_compaction() {
                    state.journal.compact(&state.core.snapshot(), WRITER)?;
                }
                Ok::<_, JournalError>(())
            })?;
        }
        self.effects.observe(&state.core);
        for output in others {
            self.effects.carry_out(output);
        }
        // The latest call has the most time left. Answers to one that has timed out travel by themselves.
        for (caller, reply) in state.callers.drain(..).rev().filter(|(_, reply)| !reply.is_closed()) {
            let _ = reply.send(batches.remove(&caller).unwrap_or_default());
        }
        for (to, messages) in batches {
            self.router.send(to, messages);
        }
        self.alarm.set(state.core.next_tick(boot_now()));
        Ok(())
    }
}

impl<C: Core> Actor for CoreActor<C> {
    type Msg = Tracked<CoreMessage<C>>;
    /// The task is the timer.
    type State = (CoreState<C>, OwnedTask);
    type Arguments = ();

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        (): Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let RestoredCore { core, journal, mut outputs, inputs } = (self.restore)().await?;
        let now = boot_now();
        let mut state = CoreState::new(core, journal, self.effects.recorder());
        for input in inputs {
            state.feed(now, input, &mut outputs);
        }
        self.commit_outputs(&mut state, now, outputs)?;
        let timer =
            OwnedTask::spawn(myself.get_cell(), "timer", tick(self.own_ref.clone(), Arc::clone(&self.alarm)));
        Ok((state, timer))
    }

    async fn handle(
        &self,
        _myself: ActorRef<Self::Msg>,
        mut message: Self::Msg,
        (state, _): &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let opened = message.open();
        let queued = message.mailbox_depth();
        let began = boot_now();
        if state.core.has_long_work(began) {
            // Probes are answered meanwhile, or a busy member would lose the connections that it works for.
            tokio::task::block_in_place(|| self.handle_message(state, opened, 0))?;
            state.core.end_long_work(began, boot_now());
            return Ok(());
        }
        self.handle_message(state, opened, queued)?;
        drop(message);
        if boot_now().since(began) >= YIELD_AFTER {
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

/// Length of a step after which the network gets a turn. It shares the thread, and tokio would first let the actor
/// take up to 128 messages (`Budget::initial` in its `task/coop/mod.rs`).
const YIELD_AFTER: Micros = Micros::from_millis(2);
/// Time limit for a job, including its wait in the mailbox.
pub const JOB_TIMEOUT: Duration = Duration::from_secs(5);
/// Capacity of a core's mailbox. Further messages are rejected, and their senders retry.
const MAILBOX_MAX: u64 = 4_096;

/// Returns the child spec of a supervised core, and a reference that stays valid across its restarts.
pub fn core_child<C: Core>(
    policy: Policy,
    restore: Restore<C>,
    router: Arc<ControlRouter>,
    effects: Arc<dyn Effects<C>>,
) -> (ChildSpec, ChildRef<CoreMessage<C>>) {
    ChildSpec::tracked_with_ref(C::NAME, policy, MAILBOX_MAX, move |own_ref| {
        let actor = CoreActor {
            restore: Arc::clone(&restore),
            router: Arc::clone(&router),
            effects: Arc::clone(&effects),
            alarm: Arc::default(),
            own_ref,
        };
        (actor, ())
    })
}

/// Wakes the actor at each alarm.
async fn tick<C: Core>(child: ChildRef<CoreMessage<C>>, alarm: Arc<Alarm>) {
    while let Some(running) = child.running().await {
        alarm.wait(Duration::from_millis(2), Duration::from_secs(60)).await;
        // The mailbox is full or the actor has just failed: pause instead of spinning.
        if running.try_send(CoreMessage::Wake).is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Runs a closure inside the actor and returns its result once its records are on disk.
///
/// # Errors
/// [`CallError`] if the actor is not running, its mailbox is full, or it does not answer in time.
pub async fn ask<C: Core, T: Send + 'static>(
    child: &ChildRef<CoreMessage<C>>,
    question: impl FnOnce(&mut C, BootTime, &mut Vec<C::Output>) -> T + Send + 'static,
) -> Result<T, CallError> {
    // The closure's type name shows in the trace log which function sent the job.
    let name = std::any::type_name_of_val(&question);
    child
        .call(
            |reply: RpcReplyPort<T>| {
                let job: Job<C> = Box::new(move |core, now, out| {
                    let answer = question(core, now, out);
                    Box::new(move || {
                        // The caller may have stopped waiting.
                        let _ = reply.send(answer);
                    })
                });
                CoreMessage::Job(name, job)
            },
            JOB_TIMEOUT,
        )
        .await
}

#[cfg(test)]
mod tests {
    use std::io;

    use codeco_protocol::ids::{
        AppName, AppUid, Incarnation, Namespace, NodeName, ReplicaId, Role, ServiceName,
    };
    use codeco_protocol::resources::Resources;
    use codeco_protocol::token::Token;
    use codeco_protocol::workload::{ContainerSpec, PartitionPolicy, RestartPolicy, Workload, WorkloadSpec};
    use tracing_subscriber::EnvFilter;

    use super::*;
    use codeco_placement::home::{Home, HomeInput};
    use codeco_placement::ledger::{Ledger, LedgerConfig, LedgerInput, LedgerOutput};
    use codeco_placement::rules::lease::LeaseConfig;

    #[test]
    fn inputs_are_batched_until_the_batch_is_taken_or_dropped() {
        let batcher = InputBatcher::<Home>::default();
        let batch_of = |message: Option<CoreMessage<Home>>| match message {
            Some(CoreMessage::Batch(gathered)) => gathered,
            other => panic!("{other:?}"),
        };
        let first = batch_of(batcher.add(HomeInput::Tick));
        assert!(batcher.add(HomeInput::Tick).is_none(), "it goes with the first");
        assert_eq!(first.take().len(), 2);
        let second = batch_of(batcher.add(HomeInput::Tick));
        assert_eq!(second.take().len(), 1, "the turn of the others is over");
        let lost = batch_of(batcher.add(HomeInput::Tick));
        drop(lost);
        assert_eq!(batch_of(batcher.add(HomeInput::Tick)).take().len(), 1, "a failed core has a new mailbox");
    }

    /// The lines that were logged.
    #[derive(Clone, Default)]
    struct Log(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Log {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    struct NoEffects;

    impl Effects<Ledger> for NoEffects {
        fn carry_out(&self, _: LedgerOutput) {}
        fn observe(&self, _: &Ledger) {}
    }

    /// A replica with a password in every field of its specification that can hold one.
    fn workload() -> Workload {
        let secret = || "hunter2".to_owned();
        let container = ContainerSpec {
            name: "main".into(),
            image: "example.com/db".into(),
            command: vec![secret()],
            args: vec![secret()],
            env: vec![("PASSWORD".into(), secret())],
            working_dir: None,
            requests: Resources::default(),
        };
        let spec = WorkloadSpec {
            namespace: Namespace::new("default").unwrap(),
            app: AppName::new("a").unwrap(),
            generation: 1,
            containers: vec![container],
            restart: RestartPolicy::Always,
            stop_grace: Micros::from_secs(1),
            resources: Resources::default(),
            partition: PartitionPolicy::Autonomous,
            pod_spec_json: secret(),
            lost_after: None,
            settings: Default::default(),
            checkpoint: None,
            extensions: Default::default(),
        };
        let replica = ReplicaId { app: AppUid(1), service: ServiceName::new("db").unwrap(), index: 0 };
        Workload { replica, token: Token::default(), spec }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn trace_log_shows_inputs_and_outputs_without_secrets() {
        let folder = tempfile::tempdir().unwrap();
        let journal = Journal::open(&folder.path().join("ledger.journal"), WRITER).unwrap().journal;
        let config = LedgerConfig {
            id: MemberId(1),
            name: NodeName::new("n1").unwrap(),
            labels: vec![],
            power: None,
            traits: Default::default(),
            lease: LeaseConfig::default(),
            failover: None,
            first_nonce: 1,
        };
        let (core, _) = Ledger::recover(config, &[], Incarnation(5));
        let mut state = CoreState::new(core, journal, None);
        let actor = CoreActor {
            restore: Arc::new(|| unreachable!("it is there")),
            router: ControlRouter::new(Identity { role: Role::Hub, id: MemberId(1) }),
            effects: Arc::new(NoEffects),
            alarm: Arc::default(),
            own_ref: crate::supervision::ChildSlot::new("ledger").child_ref(),
        };
        let mut logged = |filter: &str, input| {
            let (log, filter) = (Log::default(), EnvFilter::new(filter));
            let writer = log.clone();
            let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false);
            let subscriber = subscriber.with_writer(move || writer.clone()).finish();
            tracing::subscriber::with_default(subscriber, || {
                actor.handle_message(&mut state, CoreMessage::Input(input), 0).unwrap();
            });
            let bytes = log.0.lock().clone();
            String::from_utf8(bytes).unwrap()
        };

        // `Listed` tells the ledger which copies the node's runtime runs.
        let text = logged("info,codeco::core=trace", LedgerInput::Listed(vec![workload()]));
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].contains("TRACE codeco::core: core=\"ledger\" now="), "{text}");
        assert!(lines[0].contains("input=Listed([Workload {") && lines[0].contains("PASSWORD"), "{text}");
        assert!(lines[1..].iter().any(|line| line.contains("output=Journal(Committed {")), "{text}");
        assert!(!text.contains("hunter2"), "{text}");
        assert_eq!(logged("info", LedgerInput::Listed(vec![workload()])), "", "off");
    }
}
