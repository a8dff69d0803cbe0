//! `console`: the speed of the web console on the fleet of `hub`, and its cost to the tab, the hub and the sites.
//!
//! The browser shares the machine with the hub and the sites, so their work counts in its times. A change is timed on
//! the wall clock, from before its order until the page has it in its DOM.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use codeco_fabric::clock::wall_now;
use codeco_transport::{Impairment, Peers};
use serde::Deserialize;
use serde_json::{Value, json};

use super::browser::{Browser, ConsoleServer};
use super::site::{self, SILENCEABLE};
use super::stage::Stage;
use super::{Size, apply, quantile, ready_apps, row, until};
use crate::bars::Bars;
use crate::report::{Report, Samples};
use crate::testbed::Error;
use crate::usage::usage;

pub(super) const BENCH: &str = "console";
/// The page draws fewer clusters as cards, not as cells.
const CLUSTERS_MIN: u32 = 25;
const LOADS: usize = 5;
/// Number of timed changes of each kind.
const CHANGES: usize = 10;
/// Pause before a timed change. It is no multiple of the page's or the hub's periods, so changes meet all their phases.
const CHANGE_PAUSE: Duration = Duration::from_millis(1_370);
/// Interval of new applications while the tab's processor time is measured.
const STEADY_INTERVAL: Duration = Duration::from_millis(500);
const SILENCE: Duration = Duration::from_secs(600);

/// Options of `console`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    size: Size,
    /// Save a picture of the first screen, with a few sites silenced.
    #[arg(long, value_name = "FILE.png")]
    picture: Option<PathBuf>,
}

/// Runs the benchmark.
pub(crate) fn run(options: &Options, seed: u64, bars: Bars) -> Result<Report, Error> {
    let Options { size, picture } = options;
    check(size, picture.as_deref())?;
    let mut report = Report::new(BENCH, seed, size.apps.into(), &size.setting(), bars);
    let stage = Stage::start(size.clusters as usize)?;
    eprintln!("console: applying {} applications", size.apps);
    for number in 0..size.apps {
        apply(&stage.api, &format!("app-{number}"), "1m")?;
    }
    until("all replicas are ready", || Ok(ready_apps(&stage.api)? == size.apps as usize))?;
    measure(&stage, size, picture.as_deref(), &mut report)?;
    stage.stop()?;
    Ok(report)
}

/// Fails if the benchmark would fail after minutes for a reason that is known now.
pub(super) fn check(size: &Size, picture: Option<&Path>) -> Result<(), Error> {
    if size.clusters < CLUSTERS_MIN {
        return Err(format!("the console's benchmark needs at least {CLUSTERS_MIN} clusters").into());
    }
    if let Some(picture) = picture {
        let is_png = picture.extension().is_some_and(|extension| extension == "png");
        if !is_png || !std::path::absolute(picture)?.parent().is_some_and(Path::is_dir) {
            return Err(format!("{}: expected a .png file in a folder that exists", picture.display()).into());
        }
    }
    Browser::start().map(drop)
}

/// Measures the console on a fleet whose replicas are all ready.
pub(super) fn measure(
    stage: &Stage,
    size: &Size,
    picture: Option<&Path>,
    report: &mut Report,
) -> Result<(), Error> {
    let mut viewer = Viewer {
        stage,
        server: ConsoleServer::start(stage)?,
        browser: Browser::start()?,
        rest: Duration::from_secs(size.rest),
    };
    // A round of reminders comes minutes after the last. It would fall into one of the rests that are compared.
    stage.stop_reminders();
    size.let_settle();
    viewer.measure_rest(report)?;
    viewer.open()?;
    viewer.measure_changes(report)?;
    viewer.measure_steady_changes(report)?;
    picture.map_or(Ok(()), |picture| viewer.save_picture(picture))
}

struct Viewer<'a> {
    stage: &'a Stage,
    server: ConsoleServer,
    browser: Browser,
    /// The length of each measurement of processor time.
    rest: Duration,
}

/// A load of the first screen with an empty cache.
#[derive(Deserialize)]
struct Load {
    ms: f64,
    bytes: f64,
}

/// Running totals.
struct Reading {
    at: Instant,
    hub_seconds: f64,
    hub_megabytes: f64,
    tab_seconds: f64,
    /// Datagrams that the sites have received from the hub.
    packets: u64,
    /// Inspection requests that the sites have received.
    questions: u64,
}

impl Reading {
    /// Returns the growth of a total since `before`, per second.
    fn rate(&self, before: &Self, total: fn(&Self) -> f64) -> f64 {
        (total(self) - total(before)) / (self.at - before.at).as_secs_f64()
    }

    fn hub_percent(&self, before: &Self) -> f64 {
        100.0 * self.rate(before, |reading| reading.hub_seconds)
    }

    fn tab_percent(&self, before: &Self) -> f64 {
        100.0 * self.rate(before, |reading| reading.tab_seconds)
    }

    fn packet_rate(&self, before: &Self) -> Result<f64, Error> {
        if self.packets < before.packets {
            return Err("a site has lost its connection, so its packets were not all counted".into());
        }
        Ok(self.rate(before, |reading| reading.packets as f64))
    }
}

impl Viewer<'_> {
    fn read(&mut self) -> Result<Reading, Error> {
        let tab_seconds = self.browser.order("processorSeconds", &Value::Null)?;
        let hub = usage(self.stage.hub_pid()?)?;
        let mut packets = 0;
        for member in self.stage.members() {
            let links = member.shared_state.links();
            let to_hub = links.values().filter(|link| link.connection.identity().is_hub());
            packets += to_hub.map(|link| link.connection.datagrams_received()).sum::<u64>();
        }
        let hub_megabytes = hub.memory * 1_048_576.0 / 1e6;
        let questions = self.stage.count_questions();
        Ok(Reading {
            at: Instant::now(),
            hub_seconds: hub.seconds,
            hub_megabytes,
            tab_seconds,
            packets,
            questions,
        })
    }

    fn read_after_rest(&mut self, state: &str) -> Result<Reading, Error> {
        eprintln!("console: measuring at rest for {} s, {state}", self.rest.as_secs());
        std::thread::sleep(self.rest);
        self.read()
    }

    /// Opens the first screen in a new profile, in place of the tab before.
    fn open(&mut self) -> Result<Load, Error> {
        let link = self.server.link()?;
        self.browser.order("open", &json!({"link": link, "cells": self.stage.members().len()}))
    }

    /// Measures the loads and the rest after them, between two rests without a page. Those cancel a drift.
    fn measure_rest(&mut self, report: &mut Report) -> Result<(), Error> {
        let start = self.read()?;
        let unseen = self.read_after_rest("without a page")?;
        let loads = (0..LOADS).map(|_| self.open()).collect::<Result<Vec<_>, _>>()?;
        let opened = self.read()?;
        // The hub probes the sites in bursts, so only whole rests have the same share of those.
        let rests = (opened.at - unseen.at).div_duration_f64(self.rest).ceil();
        std::thread::sleep(self.rest.mul_f64(rests).saturating_sub(unseen.at.elapsed()));
        let seen = self.read_after_rest("with the page")?;
        if seen.questions != unseen.questions {
            return Err(
                format!("the sites were asked {} questions", seen.questions - unseen.questions).into()
            );
        }
        self.browser.order::<Value>("close", &Value::Null)?;
        let closed = self.read()?;
        let end = self.read_after_rest("without a page again")?;

        let of_loads = |metric, unit, value: fn(&Load) -> f64| Samples {
            case: "first screen".into(),
            metric,
            unit,
            values: loads.iter().map(value).collect(),
        };
        report.against(&of_loads("until painted", "ms", |load| load.ms), "allowed: 1 s", 1_000.0);
        report.against(&of_loads("received", "kB", |load| load.bytes / 1e3), "allowed: 100 kB", 100.0);
        report.against(
            &row("tab", "CPU at rest", "% of a core", seen.tab_percent(&opened)),
            "allowed: 10 %",
            10.0,
        );
        let added = seen.hub_megabytes - unseen.hub_megabytes;
        report.against(&row("hub, page open", "memory added", "MB", added), "allowed: 10 MB", 10.0);
        let hub_cpu = |case, percent| row(case, "CPU at rest", "% of a core", percent);
        let hub_without = f64::midpoint(unseen.hub_percent(&start), end.hub_percent(&closed));
        report.compare(
            &hub_cpu("hub, page open", seen.hub_percent(&opened)),
            &hub_cpu("hub, no page", hub_without),
        );
        // The loads count too: they must not ask the sites either.
        let packets = |case, rate| row(case, "packets to the sites", "per second", rate);
        let packets_without = f64::midpoint(unseen.packet_rate(&start)?, end.packet_rate(&closed)?);
        report.compare(
            &packets("hub, page open", seen.packet_rate(&unseen)?),
            &packets("hub, no page", packets_without),
        );
        Ok(())
    }

    /// Gives an order, and returns the milliseconds until the page shows the `sign` of it.
    fn time_change(&mut self, sign: &Value, order: &dyn Fn() -> Result<(), Error>) -> Result<f64, Error> {
        self.browser.order::<Value>("expect", sign)?;
        std::thread::sleep(CHANGE_PAUSE);
        let ordered_at = wall_now().0 as f64;
        order()?;
        Ok(self.browser.order::<f64>("shownAt", &Value::Null)? - ordered_at)
    }

    fn measure_changes(&mut self, report: &mut Report) -> Result<(), Error> {
        eprintln!("console: timing changes");
        let stage = self.stage;
        let mut applies = Vec::new();
        let mut drains = Vec::new();
        for number in 0..CHANGES {
            let order = || apply(&stage.api, &format!("timed-{number}"), "1m");
            applies.push(self.time_change(&json!({}), &order)?);
            let cluster = site::name(number)?;
            let set = |upkeep: &str| -> Result<(), Error> {
                let body = json!({"upkeep": upkeep}).to_string();
                stage.api.request::<Value>(&format!("clusters/{cluster}/upkeep"), Some(body.as_bytes()))?;
                Ok(())
            };
            drains.push(self.time_change(&json!({"draining": cluster}), &|| set("draining"))?);
            set("open")?;
        }
        for (case, mut times) in [("a new application", applies), ("a drain", drains)] {
            times.sort_by(f64::total_cmp);
            for (metric, percent) in [("until shown, p50", 50), ("until shown, worst", 100)] {
                report.against(&row(case, metric, "ms", quantile(&times, percent)), "allowed: 1 s", 1_000.0);
            }
        }
        Ok(())
    }

    fn measure_steady_changes(&mut self, report: &mut Report) -> Result<(), Error> {
        eprintln!("console: measuring amid changes for {} s", self.rest.as_secs());
        let before = self.read()?;
        let mut count = 0;
        while before.at.elapsed() < self.rest {
            apply(&self.stage.api, &format!("steady-{count}"), "1m")?;
            count += 1;
            std::thread::sleep((STEADY_INTERVAL * count).saturating_sub(before.at.elapsed()));
        }
        let percent = self.read()?.tab_percent(&before);
        report.against(&row("tab", "CPU amid changes", "% of a core", percent), "allowed: 10 %", 10.0);
        Ok(())
    }

    fn save_picture(&mut self, file: &Path) -> Result<(), Error> {
        eprintln!("console: silencing {} sites for the picture", SILENCEABLE.len());
        for (_, member) in self.stage.members().enumerate().filter(|(number, _)| SILENCEABLE.contains(number))
        {
            member.shared_state.transport.impair(Peers::All, Impairment::CUT, SILENCE)?;
        }
        let arguments = json!({"file": file.to_string_lossy(), "silent": SILENCEABLE.len()});
        self.browser.order::<Value>("picture", &arguments).map(drop)
    }
}
