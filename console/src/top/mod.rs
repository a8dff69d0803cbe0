//! `codeco top`: a live, keyboard-driven dashboard of a fleet.
//!
//! | file | concept |
//! |---|---|
//! | `state` | the UI state and key handling, without terminal or clock |
//! | `rows` | converts API responses to rows |
//! | `draw` | draws the state |
//! | `mod` | the terminal loop and the polling thread |
//!
//! The thread fetches only the data of the visible view. The screen is redrawn only on changes, and at most
//! [`FRAMES_PER_SECOND`] times a second, so that it also works over a slow connection.

mod draw;
mod rows;
mod state;
#[cfg(test)]
mod tests;

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use clap::Args;
use codeco_hub::fleet::Filter;
use codeco_transport::identity::TrustClock;
use parking_lot::{Condvar, Mutex};
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyEventKind};

use crate::client::Client;
use crate::failure::Failure;
use crate::render::numbers::seconds;
use crate::session::Session;
use state::{KeyOutcome, State, View, ViewData};

/// Maximum number of redraws per second.
const FRAMES_PER_SECOND: u32 = 10;
/// Redraw interval when nothing changes, to keep the ages up to date.
const IDLE_REDRAW_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of decisions to fetch.
const DECISIONS_MAX: u32 = 200;

/// Arguments of `top`.
#[derive(Debug, Args)]
pub(crate) struct TopArgs {
    /// Refresh interval, such as 2s.
    #[arg(long, value_parser = seconds, value_name = "TIME", default_value = "2s")]
    every: u64,
    /// View to show first.
    #[arg(long, value_enum, default_value_t)]
    view: View,
}

impl TopArgs {
    pub(crate) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let client = session.client()?;
        if !std::io::stdout().is_terminal() || !std::io::stdin().is_terminal() {
            return Err(Failure::usage("top needs a terminal")
                .next("without one, use: codeco get nodes --watch, or codeco get actors -o json"));
        }
        let state = State::new(client.server().to_owned(), self.view);
        let mut terminal = ratatui::try_init()?;
        let result = watch(&mut terminal, client, state, Duration::from_secs(self.every));
        ratatui::restore();
        result
    }
}

/// Shared state through which the UI controls the polling thread.
struct PollerControl {
    // Index of the visible `View`.
    view: AtomicU8,
    ended: AtomicBool,
    /// Set to request an immediate poll.
    poll_now: Mutex<bool>,
    woken: Condvar,
}

impl PollerControl {
    fn wake(&self) {
        *self.poll_now.lock() = true;
        self.woken.notify_all();
    }

    /// Waits until the next poll is due.
    fn wait(&self, pause: Duration) {
        let mut requested = self.poll_now.lock();
        self.woken.wait_while_for(&mut requested, |requested| !*requested, pause);
        *requested = false;
    }
}

/// Starts the polling thread and runs the UI until the user quits.
fn watch(
    terminal: &mut DefaultTerminal,
    client: Client,
    mut state: State,
    every: Duration,
) -> Result<(), Failure> {
    let control = Arc::new(PollerControl {
        view: AtomicU8::new(state.view() as u8),
        ended: AtomicBool::new(false),
        poll_now: Mutex::new(false),
        woken: Condvar::new(),
    });
    let (sender, answers) = sync_channel(1);
    let poller = {
        let poller_control = Arc::clone(&control);
        std::thread::spawn(move || poll_loop(&client, &poller_control, &sender, every))
    };
    let result = interact(terminal, &mut state, &answers, &control);
    control.ended.store(true, Ordering::Relaxed);
    control.wake();
    // Detach the thread instead of joining it: it may be blocked on a request.
    drop((answers, poller));
    result
}

/// Draws the screen and handles keys until the user quits.
fn interact(
    terminal: &mut DefaultTerminal,
    state: &mut State,
    answers: &Receiver<Result<ViewData, Failure>>,
    control: &PollerControl,
) -> Result<(), Failure> {
    let clock = TrustClock::system();
    let frame_time = Duration::from_secs(1) / FRAMES_PER_SECOND;
    let (mut dirty, mut last_drawn) = (true, Instant::now());
    loop {
        if dirty || last_drawn.elapsed() >= IDLE_REDRAW_INTERVAL {
            terminal.draw(|frame| draw::draw(frame, state, clock.now()))?;
            (dirty, last_drawn) = (false, Instant::now());
        }
        // Handle input events until the end of the frame, so that they share one redraw.
        let frame_end = Instant::now() + frame_time;
        loop {
            let remaining = frame_end.saturating_duration_since(Instant::now());
            if !event::poll(remaining.min(frame_time))? {
                break;
            }
            match event::read()? {
                Event::Key(key) if key.kind != KeyEventKind::Release => match state.on_key(key) {
                    KeyOutcome::Quit => return Ok(()),
                    KeyOutcome::Refresh => {
                        control.view.store(state.view() as u8, Ordering::Relaxed);
                        control.wake();
                        dirty = true;
                    }
                    KeyOutcome::Draw => dirty = true,
                    KeyOutcome::Nothing => {}
                },
                Event::Resize(..) => dirty = true,
                _ => {}
            }
            if remaining.is_zero() {
                break;
            }
        }
        match answers.recv_timeout(Duration::ZERO) {
            Ok(answer) => {
                state.on_response(answer.map_err(|failure| failure.body.message));
                dirty = true;
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}

fn poll_loop(
    client: &Client,
    control: &PollerControl,
    answers: &SyncSender<Result<ViewData, Failure>>,
    every: Duration,
) {
    while !control.ended.load(Ordering::Relaxed) {
        let view = View::from_index(control.view.load(Ordering::Relaxed));
        if answers.send(fetch(client, view)).is_err() {
            return;
        }
        control.wait(every);
    }
}

/// Fetches the data of one view.
fn fetch(client: &Client, view: View) -> Result<ViewData, Failure> {
    let all = Filter::default();
    let mut data = ViewData::of(view);
    match view {
        View::Fleet => {
            data.clusters = client.list("clusters", &all)?.items;
            data.nodes = client.list("nodes", &all)?.items;
            data.links = client.list("links", &all)?.items;
        }
        View::Actors => {
            let list = client.list("actors", &all)?;
            (data.actors, data.warnings) = (list.items, list.warnings);
        }
        View::Apps => {
            data.apps = client.list("apps", &all)?.items;
            data.replicas = client.list("replicas", &all)?.items;
        }
        View::Decisions => {
            let filter = Filter { limit: Some(DECISIONS_MAX), ..all };
            let list = client.list("decisions", &filter)?;
            (data.decisions, data.warnings) = (list.items, list.warnings);
        }
    }
    Ok(data)
}
