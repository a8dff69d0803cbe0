//! The time for which each copy has run. A reading lists only the copies of its moment, so it would miss a job that
//! starts and ends between two readings, and charge one that spans a reading for a whole interval.

use std::collections::BTreeMap;

use codeco_protocol::units::BootTime;

use super::meter::{MeteredReplica, Presence};

/// Maximum number of ended copies that wait for a reading. Only a source that fails for long lets so many gather.
const ENDED_MAX: usize = 4_096;

#[derive(Debug)]
struct Stint {
    replica: MeteredReplica,
    began: BootTime,
    /// False while the copy is only announced.
    has_run: bool,
    ended: Option<BootTime>,
}

/// The copies that have run since the last reading, by a key that the caller chooses.
#[derive(Debug)]
pub struct Stints<K>(BTreeMap<K, Stint>);

impl<K> Default for Stints<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord> Stints<K> {
    /// Notes a copy before its start, because its end may be reported before the start returns.
    pub fn announce(&mut self, now: BootTime, key: K, replica: MeteredReplica) {
        self.0.entry(key).or_insert(Stint { replica, began: now, has_run: false, ended: None });
    }

    /// Notes that a container of the copy has started.
    pub fn note_start(&mut self, now: BootTime, key: &K) {
        let Some(stint) = self.0.get_mut(key) else { return };
        if !stint.has_run {
            stint.began = now;
        }
        stint.has_run = true;
        stint.ended = None;
    }

    /// Notes that the copy has ended by itself. A runtime may report that without having reported the start.
    pub fn note_end(&mut self, now: BootTime, key: &K) {
        let Some(stint) = self.0.get_mut(key) else { return };
        stint.has_run = true;
        stint.ended.get_or_insert(now);
    }

    /// Notes that the copy is gone, whether or not it has run.
    pub fn note_removal(&mut self, now: BootTime, key: &K) {
        if self.0.get(key).is_some_and(|stint| stint.has_run) {
            self.note_end(now, key);
        } else {
            self.0.remove(key);
        }
    }

    /// Returns the copies that have run between the last reading and `now`, each with its part of that time.
    /// `running` is the runtime's listing.
    pub fn since(
        &mut self,
        last_reading: Option<BootTime>,
        now: BootTime,
        running: BTreeMap<K, MeteredReplica>,
    ) -> Vec<MeteredReplica> {
        let mut ended: Vec<BootTime> = self.0.values().filter_map(|stint| stint.ended).collect();
        ended.sort_unstable();
        let overflow = ended.iter().rev().nth(ENDED_MAX).copied();
        let settled = last_reading.max(overflow);
        self.0.retain(|_, stint| stint.ended.is_none() || stint.ended > settled);
        for (key, stint) in &mut self.0 {
            // The listing may be ahead of the report of an end. A copy that has just begun may not be in it yet.
            if stint.has_run && Some(stint.began) < last_reading && !running.contains_key(key) {
                stint.ended.get_or_insert(now);
            }
        }
        for (key, replica) in running {
            // A copy of an earlier life of the agent has run all the time.
            let adopted =
                || Stint { replica: replica.clone(), began: BootTime(0), has_run: true, ended: None };
            let stint = self.0.entry(key).or_insert_with(adopted);
            stint.has_run = true;
            stint.replica = replica;
        }
        let metered = |stint: &Stint| {
            let presence = last_reading.map_or(Presence::WHOLE, |last| {
                let until = stint.ended.unwrap_or(now).min(now);
                Presence::of(until.since(stint.began.max(last)), now.since(last))
            });
            MeteredReplica { presence, ..stint.replica.clone() }
        };
        self.0.values().filter(|stint| stint.has_run).map(metered).collect()
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::gossip::EnergySource;
    use codeco_protocol::ids::AppUid;
    use codeco_protocol::units::{MilliCpu, MilliWatts};

    use super::super::{Meter, NodeConsumption, Reading};
    use super::*;

    fn second(number: u64) -> BootTime {
        BootTime(number * 1_000_000)
    }

    /// Returns a replica that requests half of the node.
    fn replica(app: u128) -> MeteredReplica {
        MeteredReplica {
            app: AppUid(app),
            name: ("default".into(), format!("app-{app}")),
            service: "work".into(),
            cpu: MilliCpu(1_000),
            presence: Presence::WHOLE,
            pod: None,
        }
    }

    /// Reads a node of 100 W, and returns the joules of each application.
    fn read(meter: &mut Meter, stints: &mut Stints<u128>, at: u64, running: &[u128]) -> Vec<u64> {
        let running = running.iter().map(|app| (*app, replica(*app))).collect();
        let replicas = stints.since(meter.last_read_at(), second(at), running);
        meter.record(&Reading {
            at: second(at),
            source: EnergySource::Curve,
            node: NodeConsumption::Power(MilliWatts(100_000)),
            pods: BTreeMap::new(),
            replicas,
            capacity: MilliCpu(2_000),
            last_power: None,
        });
        meter.apps().map(|(.., account)| account.energy.0 / 1_000_000).collect()
    }

    #[test]
    fn job_is_charged_for_its_own_time_wherever_the_readings_fall() {
        let (mut meter, mut stints) = (Meter::default(), Stints::default());
        read(&mut meter, &mut stints, 100, &[]);
        for (app, start) in [(1, 104), (2, 138)] {
            stints.announce(second(start - 1), app, replica(app));
            stints.note_start(second(start), &app);
        }
        stints.note_end(second(108), &1);
        stints.note_removal(second(120), &1);
        stints.announce(second(110), 3, replica(3));
        stints.note_removal(second(130), &3);
        assert_eq!(read(&mut meter, &mut stints, 140, &[2]), [200, 100], "the third has never run");
        stints.note_end(second(142), &2);
        assert_eq!(read(&mut meter, &mut stints, 180, &[]), [200, 200]);
        assert_eq!(read(&mut meter, &mut stints, 220, &[]), [200, 200]);
        assert!(stints.0.is_empty());
    }

    #[test]
    fn ended_job_outlasts_a_failed_reading_and_an_adopted_copy_counts_in_full() {
        let (mut meter, mut stints) = (Meter::default(), Stints::default());
        read(&mut meter, &mut stints, 100, &[]);
        stints.announce(second(104), 1, replica(1));
        stints.note_end(second(108), &1);
        stints.since(meter.last_read_at(), second(140), BTreeMap::new());
        assert_eq!(read(&mut meter, &mut stints, 180, &[2]), [200, 4_000]);
    }

    #[test]
    fn ended_copies_are_bounded_while_no_reading_succeeds() {
        let mut stints = Stints::default();
        for job in 1..5_000 {
            stints.announce(second(job), job, replica(1));
            stints.note_end(second(job), &job);
        }
        assert_eq!(stints.since(None, second(5_000), BTreeMap::new()).len(), ENDED_MAX);
    }
}
