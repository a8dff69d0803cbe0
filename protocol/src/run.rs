//! The runs of a job, as homes, leads and nodes tell each other of them.
//!
//! A scheduled run is named by the time for which it was due. All three types are extensions of a
//! [`WorkloadSpec`], so members of 0.2.0 store them and pass them on. Times are milliseconds since 1970.

use crate::extension::{Content, numbers};
use crate::messages::RunPhase;
use crate::units::{Micros, WallTime};
use crate::workload::{RestartPolicy, WorkloadSpec};

/// The run that a mandate or a copy stands for. Its lead sets it.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Run {
    /// The run's name. It is zero without a schedule, and for a run that a lead of 0.2.0 began.
    #[prost(uint64, tag = "1")]
    pub name_ms: u64,
    /// The time from which the schedule counts, until the first run of this specification is due.
    #[prost(uint64, optional, tag = "2")]
    pub waits_since_ms: Option<u64>,
    /// True if the run has failed and is not repeated.
    #[prost(bool, tag = "3")]
    pub has_failed: bool,
    /// The generation of the latest restart or order for which a scheduled job has begun a run.
    #[prost(uint64, tag = "4")]
    pub served_order: u64,
    /// True if this is that run, and not one for a scheduled time.
    #[prost(bool, tag = "5")]
    pub is_ordered: bool,
}

impl Content for Run {
    const NUMBER: u16 = numbers::RUN;
}

/// A home's orders about the runs of a job. They stay in every later generation.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RunOrders {
    /// Copies of a lower generation are not left to end by themselves: the job was restarted, or they are servers.
    #[prost(uint64, tag = "1")]
    pub stops_before: u64,
    /// The generation that the last restart made; zero without one.
    #[prost(uint64, tag = "2")]
    pub restarted_in: u64,
    /// The time of that restart, by the home's clock.
    #[prost(uint64, tag = "3")]
    pub restarted_at_ms: u64,
    /// The generation that the last `codeco run` made; zero without one.
    #[prost(uint64, tag = "4")]
    pub ordered_in: u64,
    /// The generations from this one up to `ordered_in` differ only in such orders.
    #[prost(uint64, tag = "5")]
    pub unchanged_since: u64,
}

impl Content for RunOrders {
    const NUMBER: u16 = numbers::RUN_ORDERS;
}

/// A field of a recall that only moves a job. The lead takes no notice of the recall while a run is under way, which
/// may have begun since its last report. The home repeats the recall.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct AfterRun {
    /// As in [`RunOrders`]. A home that recalls a mandate sends no further specification.
    #[prost(uint64, tag = "1")]
    pub stops_before: u64,
}

impl Content for AfterRun {
    const NUMBER: u16 = numbers::AFTER_RUN;
}

/// The point that a job has reached under a mandate. It goes to the home as a field of the message that hands the
/// mandate back, and to the next cluster in the specification of the offer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RunProgress {
    /// The generation of the mandate's specification.
    #[prost(uint64, tag = "1")]
    pub generation: u64,
    /// [`RunOrders::restarted_in`] of that specification.
    #[prost(uint64, tag = "2")]
    pub restarted_in: u64,
    /// [`WorkloadSpec::schedule_text`] of that specification; empty without one.
    #[prost(string, tag = "3")]
    pub schedule: String,
    /// The name of the scheduled run that is due and has not ended.
    #[prost(uint64, optional, tag = "4")]
    pub owed_ms: Option<u64>,
    /// The time from which the schedule counts, if no run is owed.
    #[prost(uint64, optional, tag = "5")]
    pub waits_since_ms: Option<u64>,
    /// True if a job without a schedule has succeeded.
    #[prost(bool, tag = "6")]
    pub has_succeeded: bool,
    /// True if a job without a schedule has failed and is not repeated.
    #[prost(bool, tag = "7")]
    pub has_failed: bool,
    /// [`Run::served_order`].
    #[prost(uint64, tag = "8")]
    pub served_order: u64,
    /// [`Run::is_ordered`] of the run that is owed.
    #[prost(bool, tag = "9")]
    pub is_ordered: bool,
}

impl Content for RunProgress {
    const NUMBER: u16 = numbers::RUN_PROGRESS;
}

/// The phases from which a copy never runs again. Nodes and leaders both count free capacity by this, because a leader
/// that counted more than a node would ask that node in vain for ever.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FinalPhases {
    /// A server is restarted after any exit.
    None,
    /// A job that is retried until it succeeds.
    Finished,
    /// A job whose run also ends when it fails.
    FinishedOrFailed,
}

impl FinalPhases {
    /// Returns `true` if `phase` is one of them.
    #[must_use]
    pub fn contains(self, phase: RunPhase) -> bool {
        match phase {
            RunPhase::Finished => self != Self::None,
            RunPhase::Failed => self == Self::FinishedOrFailed,
            RunPhase::Waiting | RunPhase::Starting | RunPhase::Ready | RunPhase::Leaving => false,
        }
    }
}

impl WorkloadSpec {
    /// Returns the run that the specification stands for.
    #[must_use]
    pub fn run(&self) -> Run {
        self.run_extension().unwrap_or_default()
    }

    /// Returns the name of the scheduled run that the specification stands for.
    #[must_use]
    pub fn run_name(&self) -> Option<WallTime> {
        Some(self.run().name_ms).filter(|name_ms| *name_ms > 0).map(WallTime)
    }

    /// Makes the specification stand for `run`.
    pub fn set_run(&mut self, run: Run) {
        self.set_run_extension(Some(&run).filter(|run| **run != Run::default()));
    }

    /// Returns the home's orders about the runs.
    #[must_use]
    pub fn run_orders(&self) -> RunOrders {
        self.run_extension().unwrap_or_default()
    }

    /// Replaces the home's orders about the runs.
    pub fn set_run_orders(&mut self, orders: RunOrders) {
        self.set_run_extension(Some(&orders).filter(|orders| **orders != RunOrders::default()));
    }

    /// Adds the progress under the last mandate to the specification of an offer.
    pub fn set_run_progress(&mut self, progress: Option<&RunProgress>) {
        self.set_run_extension(progress);
    }

    /// Takes the progress under the last mandate out of the specification of an offer.
    pub fn take_run_progress(&mut self) -> Option<RunProgress> {
        let progress = self.run_extension();
        self.extensions.remove(RunProgress::NUMBER);
        progress
    }

    /// Returns `true` if a copy that fails ends its run, so that no other copy takes the run up.
    #[must_use]
    pub fn ends_run_on_failure(&self) -> bool {
        self.restart == RestartPolicy::Never
            || self.settings.schedule.is_some()
            || self.run_deadline().is_some()
            || self.backoff_limit().is_some()
    }

    /// Returns the phases in which a copy of this workload holds no resources, ports or devices.
    #[must_use]
    pub fn final_phases(&self) -> FinalPhases {
        match (self.is_job(), self.ends_run_on_failure()) {
            (false, _) => FinalPhases::None,
            (true, false) => FinalPhases::Finished,
            (true, true) => FinalPhases::FinishedOrFailed,
        }
    }

    /// Returns the time after which a job's copy is stopped and has failed: the pod's `activeDeadlineSeconds`. It
    /// counts from the copy's start on its node, through all restarts of its containers (core/v1 `PodSpec`).
    #[must_use]
    pub fn run_deadline(&self) -> Option<Micros> {
        // Avoid parsing the pod spec in the common case.
        if !self.is_job() || !self.pod_spec_json.contains("\"activeDeadlineSeconds\"") {
            return None;
        }
        let pod: serde_json::Value = serde_json::from_str(&self.pod_spec_json).ok()?;
        // Kubernetes accepts 1 to 2^31 - 1.
        let seconds = u32::try_from(pod["activeDeadlineSeconds"].as_u64()?).ok()?;
        (seconds > 0).then(|| Micros::from_secs(seconds.into()))
    }

    /// A damaged extension counts as absent. Every rule must hold without it anyway, since 0.2.0 sets none.
    fn run_extension<C: Content>(&self) -> Option<C> {
        self.extensions.get().ok().flatten()
    }

    fn set_run_extension<C: Content>(&mut self, content: Option<&C>) {
        self.extensions.remove(C::NUMBER);
        if let Some(content) = content {
            // Only a forged specification is full of extensions. It stays without this one, as with 0.2.0.
            let _ = self.extensions.set(content);
        }
    }
}
