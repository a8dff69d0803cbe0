//! The state of a probed source, from the outcomes of its probes.
#![deny(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::BTreeMap;

use codeco_protocol::sources::{ClassReport, ProbeTarget, Reach, Source, SourceState, WatchState};
use codeco_protocol::units::Micros;

use crate::mdm::sources::endpoint::{host_and_port, is_own_host};
use crate::mdm::sources::freshness::{Freshness, RoundTrip};
use crate::mdm::sources::moment::Moment;

/// The marks that tell the versions of a file apart. Its time is only compared with itself, so a writer's clock may be wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileVersion {
    pub(super) inode: u64,
    pub(super) bytes: u64,
    pub(super) modified_seconds: i64,
    pub(super) modified_nanos: i64,
}

/// The result of one probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The source has answered after this time.
    Answered(Micros),
    /// The file is there.
    File(FileVersion),
    /// The source has no data, for this reason.
    Silent(String),
    /// The probe says nothing about the source, for this reason.
    Unclear(String),
}

/// Returns the id, address and attributes of the source that the node `node` probes.
///
/// The id is the source's `HOST:PORT`, so all nodes agree on it. A file or a port of the node itself is another source on
/// each node, and has that node's name.
pub(super) fn identity(target: &ProbeTarget, node: &str) -> Source {
    let of_authority = |authority: &str| match host_and_port(authority) {
        Some((host, _)) if is_own_host(host) => node.to_owned(),
        _ => authority.to_ascii_lowercase(),
    };
    let of_url = |url: &str| {
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        of_authority(rest.split(['/', '?', '#']).next().unwrap_or_default())
    };
    let mut attributes = BTreeMap::new();
    let (id, address) = match target {
        ProbeTarget::Tcp(authority) => (of_authority(authority), authority.clone()),
        ProbeTarget::Http(url) | ProbeTarget::Prometheus { url, .. } => (of_url(url), url.clone()),
        ProbeTarget::File(path) => {
            attributes.insert("path".to_owned(), path.clone());
            (node.to_owned(), String::new())
        }
    };
    Source { id, address, attributes, ..Source::default() }
}

/// A node's knowledge of the source that it probes.
#[derive(Debug)]
pub(super) struct Record {
    identity: Source,
    stale_after: Micros,
    watch: WatchState,
    freshness: Freshness,
    round_trip: RoundTrip,
    problem: String,
    /// The file at the last probe: `None` before the first, `Some(None)` if it was missing.
    file: Option<Option<FileVersion>>,
}

impl Record {
    pub(super) fn new(now: Moment, identity: Source, stale_after: Micros) -> Self {
        Self {
            identity,
            stale_after,
            watch: WatchState::Blind,
            freshness: Freshness::unknown(now),
            round_trip: RoundTrip::default(),
            problem: String::new(),
            file: None,
        }
    }

    /// Takes the outcome of a probe that has lasted from `began` to `now`. Returns whether the report has changed.
    pub(super) fn handle(&mut self, began: Moment, now: Moment, outcome: Outcome) -> bool {
        let before = self.report();
        if self.watch == WatchState::Blind {
            self.freshness.start_anew(began);
        }
        self.watch = WatchState::Watching;
        match outcome {
            Outcome::Answered(round_trip) => {
                self.round_trip.record(round_trip);
                self.note_data(now);
            }
            Outcome::File(version) => match self.file.replace(Some(version)) {
                Some(earlier) if earlier != Some(version) => self.note_data(now),
                _ => self.note_silence(began, "the file does not change".to_owned()),
            },
            Outcome::Silent(reason) => {
                self.file = Some(None);
                self.note_silence(began, reason);
            }
            Outcome::Unclear(reason) => {
                self.watch = WatchState::Blind;
                self.freshness.start_anew(now);
                self.file = None;
                self.problem = reason;
            }
        }
        self.report() != before
    }

    fn note_data(&mut self, now: Moment) {
        self.freshness.observe(now, SourceState::Fresh);
        self.problem.clear();
    }

    /// Publishes the reason only with the change to stale, so that neither a lost probe nor changing reasons are news.
    fn note_silence(&mut self, began: Moment, reason: String) {
        if self.freshness.judge(began.boot, self.stale_after) {
            self.problem = reason;
        } else if self.freshness.state() != SourceState::Stale {
            self.problem.clear();
        }
    }

    pub(super) fn report(&self) -> ClassReport {
        let Source { state, since_ms, .. } = self.freshness.source();
        ClassReport {
            watch: self.watch.into(),
            reach: Reach::Node.into(),
            sources: vec![Source { state, since_ms, ..self.identity.clone() }],
            problem: self.problem.clone(),
            round_trip_us: self.round_trip.published_us(),
            ..ClassReport::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use codeco_protocol::sources::SourceState::{Fresh, Stale, Unknown};
    use codeco_protocol::units::{BootTime, WallTime};

    use super::*;

    /// Plays one outcome every 10 s. Returns the states that were published, each with the number of its probe.
    fn published(outcomes: &[Outcome]) -> Vec<(u64, SourceState)> {
        let at = |probe: u64| Moment { boot: BootTime(probe * 10_000_000), wall: WallTime(probe + 1) };
        let mut record = Record::new(at(0), Source::default(), Micros::from_secs(30));
        let mut states = Vec::new();
        for (probe, outcome) in (0..).zip(outcomes) {
            if record.handle(at(probe), at(probe), outcome.clone()) {
                states.push((probe, record.report().sources[0].state()));
            }
        }
        states
    }

    fn up() -> Outcome {
        Outcome::Answered(Micros(900))
    }

    fn down() -> Outcome {
        Outcome::Silent("refused".to_owned())
    }

    #[test]
    fn lost_probes_are_no_news_until_the_source_is_stale() {
        let other = Outcome::Silent("no route".to_owned());
        let outcomes = [up(), down(), down(), up(), down(), down(), down(), other, up()];
        assert_eq!(published(&outcomes), [(0, Fresh), (6, Stale), (8, Fresh)]);
    }

    #[test]
    fn silence_counts_anew_after_probes_that_say_nothing() {
        let unclear = || Outcome::Unclear("401".to_owned());
        let outcomes = [up(), unclear(), unclear(), unclear(), unclear(), down(), down(), down(), down()];
        assert_eq!(published(&outcomes), [(0, Fresh), (1, Unknown), (5, Unknown), (8, Stale)]);
    }

    #[test]
    fn file_is_fresh_by_its_changes_whatever_time_they_bear() {
        let file = |modified_seconds| {
            Outcome::File(FileVersion { inode: 1, bytes: 1, modified_seconds, modified_nanos: 0 })
        };
        let outcomes = [file(i64::MAX), file(i64::MAX), file(5), file(5), file(5), file(5), down(), file(5)];
        assert_eq!(published(&outcomes), [(0, Unknown), (2, Fresh), (5, Stale), (7, Fresh)]);
    }

    #[test]
    fn nodes_agree_on_the_id_of_all_but_their_own_sources() {
        let prometheus = ProbeTarget::Prometheus { url: "http://p:9090".into(), query: "up".into() };
        for (target, id) in [
            (ProbeTarget::Tcp("PLC:502".into()), "plc:502"),
            (ProbeTarget::Http("https://camera/still?size=2".into()), "camera"),
            (prometheus, "p:9090"),
            (ProbeTarget::Tcp("[::1]:502".into()), "site/node"),
            (ProbeTarget::Http("http://localhost:80/".into()), "site/node"),
            (ProbeTarget::File("/data/log".into()), "site/node"),
        ] {
            assert_eq!(identity(&target, "site/node").id, id);
        }
    }
}
