//! Drives a watcher: its connections, its reading in rounds, and its reports.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::BytesMut;
use codeco_fabric::clock::{GridTimer, boot_now};
use codeco_protocol::backoff::{Backoff, Retries};
use codeco_protocol::sources::Mqtt;
use codeco_protocol::units::{BootTime, Micros};
use futures::FutureExt as _;
use rumqttc::Login;
use tokio::sync::watch;

use super::broker::Broker;
use super::memory::Memory;
use super::pace::{BUSY_REST, Round, quiet_rest};
use super::peers::Peers;
use super::topics::Filter;
use super::watcher::{Fault, SILENCE_MAX, Watcher};
use super::wire::Wire;
use crate::mdm::sources::credentials::Credentials;
use crate::mdm::sources::job::Job;
use crate::mdm::sources::moment::Moment;

/// Waits before a new connection.
const RECONNECTS: Backoff = Backoff { first: Micros::from_millis(500), max: Micros::from_secs(30) };
/// Life of a connection after which the next wait is short again.
const STEADY_AFTER: Micros = Micros::from_secs(30);
/// Least time between two reports, and between two looks at the other nodes.
const NEWS_GAP_MIN: Micros = Micros::from_millis(500);
/// Size of the buffer for reading, in bytes.
const BUFFER_BYTES: usize = 16 << 10;
/// Time after a request in which its answer is read at once, so that the round trip is true.
const ALERT_FOR: Micros = Micros::from_secs(1);

/// The end of a connection, or of the attempt to make one.
#[derive(Debug, thiserror::Error)]
enum Loss {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error("{0}")]
    Credentials(String),
}

/// Watches the topics until the future is dropped.
pub(in crate::mdm::sources) async fn run(job: Job, mqtt: Mqtt) -> Result<(), String> {
    let broker = Broker::new(&mqtt)?;
    let shared = &job.member.shared_state;
    let mut watcher = Watcher::new(shared.own.id, Filter::new(&mqtt)?, broker.clone(), job.class.stale_after);
    let memory = Memory::open(&job.member.state, &job.class.name).await;
    watcher.handle_recalled(Moment::now(), memory.saved());
    let mut shell = Shell {
        fleet_changes: shared.subscribe_fleet_changes(),
        job,
        broker,
        credentials: mqtt.credentials,
        watcher,
        memory,
        peers: Peers::default(),
        timer: GridTimer::default(),
        has_fleet_changed: true,
        next_look: BootTime::default(),
        next_report: BootTime::default(),
    };
    let mut retries = Retries::new(RECONNECTS);
    loop {
        shell.exchange_news();
        let began = boot_now();
        let Err(loss) = shell.talk().await;
        shell.watcher.handle_lost(Moment::now(), &loss.to_string());
        // The next attempt may take long, and no source must stay fresh meanwhile.
        shell.next_report = BootTime::default();
        if boot_now().since(began) >= STEADY_AFTER {
            retries.reset();
        }
        // The nodes of a site lose their broker together, and should not return together.
        let retry = boot_now() + retries.next_wait().mul_f64(0.5 + fastrand::f64() / 2.0).into();
        while boot_now() < retry {
            shell.exchange_news();
            shell.wait(Some(retry)).await;
        }
    }
}

struct Shell {
    job: Job,
    broker: Broker,
    credentials: Option<String>,
    watcher: Watcher,
    memory: Memory,
    peers: Peers,
    timer: GridTimer,
    fleet_changes: watch::Receiver<u64>,
    has_fleet_changed: bool,
    next_look: BootTime,
    next_report: BootTime,
}

impl Shell {
    /// Looks at the other nodes, reports and saves, as far as each is due.
    fn exchange_news(&mut self) {
        let now = Moment::now();
        if self.has_fleet_changed && self.next_look <= now.boot {
            self.has_fleet_changed = false;
            self.fleet_changes.mark_unchanged();
            self.next_look = now.boot + NEWS_GAP_MIN;
            if let Some(peers) = self.peers.read(&self.job.member, &self.job.class.name) {
                self.watcher.handle_peers(now, peers);
            }
        }
        if self.next_report <= now.boot
            && let Some(report) = self.watcher.take_report()
        {
            self.next_report = now.boot + NEWS_GAP_MIN;
            self.job.reporter.report(report);
            self.memory.note(self.watcher.listed_topics());
        }
        self.memory.write(now.boot);
    }

    /// Waits until `until`, until something else is due, or for a change in the fleet.
    async fn wait(&mut self, until: Option<BootTime>) {
        let look = self.has_fleet_changed.then_some(self.next_look);
        let report = self.watcher.has_news().then_some(self.next_report);
        let due = [until, look, report, self.memory.next_write(), self.watcher.next_tick()];
        tokio::select! {
            () = self.timer.until(due.into_iter().flatten().min()) => {}
            Ok(()) = self.fleet_changes.changed(), if look.is_none() => self.has_fleet_changed = true,
        }
    }

    async fn connect(&mut self) -> Result<(Wire, Option<Login>), Loss> {
        let (folders, name, is_tls) =
            (Arc::clone(&self.job.folders), self.credentials.clone(), self.broker.is_tls);
        let read = tokio::task::spawn_blocking(move || {
            let mut credentials = Credentials::read(&folders.credentials, name.as_deref())?;
            let tls = if is_tls { Some(credentials.take_tls()?) } else { None };
            Ok::<_, String>((credentials.login, tls))
        });
        let (login, tls) = read.await.map_err(std::io::Error::other)?.map_err(Loss::Credentials)?;
        let wire = Wire::open(&self.broker, tls).await?;
        Ok((wire, login.map(|(user, password)| Login::new(user, password))))
    }

    /// Makes one connection, and keeps it until it fails.
    async fn talk(&mut self) -> Result<Infallible, Loss> {
        let patience = SILENCE_MAX.to_duration();
        let (mut wire, login) =
            tokio::time::timeout(patience, self.connect()).await.map_err(|_| Fault::Silent)??;
        // Every broker takes 23 letters and digits (MQTT-3.1.3-5). Two clients with one id would end each other.
        let client_id = format!("codeco{:016x}", fastrand::u64(..));
        let mut output = BytesMut::new();
        self.watcher.handle_connected(Moment::now(), client_id, login, &mut output)?;
        self.has_fleet_changed |= self.fleet_changes.has_changed().unwrap_or(false);
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut rest_until = None;
        let mut last_round = boot_now();
        loop {
            self.exchange_news();
            self.watcher.handle_tick(Moment::now(), &mut output)?;
            if !output.is_empty() {
                tokio::time::timeout(patience, wire.send(&output)).await.map_err(|_| Fault::Silent)??;
                output.clear();
                rest_until = None;
            }
            if rest_until.is_some_and(|until| boot_now() < until) {
                self.wait(rest_until).await;
                continue;
            }
            let count = tokio::select! {
                biased;
                count = wire.read(&mut buffer) => count?,
                () = self.wait(None) => continue,
            };
            let round = self.read_round(&mut wire, &mut buffer, count, &mut output)?;
            rest_until = self.rest_after(round, boot_now().since(last_round));
            last_round = boot_now();
            if rest_until.is_some() {
                wire.rest()?;
            }
        }
    }

    /// Handles the `count` bytes in `buffer`, and those that have arrived behind them.
    fn read_round(
        &mut self,
        wire: &mut Wire,
        buffer: &mut [u8],
        mut count: usize,
        output: &mut BytesMut,
    ) -> Result<Round, Loss> {
        let now = Moment::now();
        let mut round = Round::default();
        loop {
            round.bytes += count;
            round.packets += self.watcher.handle_bytes(now, &buffer[..count], output)?;
            if round.is_full() {
                return Ok(round);
            }
            // The runtime's own budget would end a round of TLS early.
            match tokio::task::coop::unconstrained(wire.read(buffer)).now_or_never() {
                Some(read) => count = read?,
                None => return Ok(round),
            }
        }
    }

    /// Returns the end of the rest after a round. It lies on the grid that shares wake-ups.
    fn rest_after(&self, round: Round, gathered_for: Micros) -> Option<BootTime> {
        if round.is_busy(gathered_for) {
            return Some(boot_now() + BUSY_REST);
        }
        let is_alert = self.watcher.waiting_since().is_some_and(|since| boot_now().since(since) < ALERT_FOR);
        (!is_alert).then(|| GridTimer::next(quiet_rest(self.job.class.stale_after)))
    }
}
