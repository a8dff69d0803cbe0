//! The UI state and key handling of `codeco top`. Uses no terminal, clock or network.

use clap::ValueEnum;
use codeco_protocol::api::{ActorView, AppView, ClusterView, DecisionView, LinkView, NodeView, ReplicaView};
use codeco_protocol::units::WallTime;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::rows::{self, Line};

/// Number of rows that Page Up and Page Down move by.
const PAGE: usize = 10;
/// Maximum length of the filter, in characters.
const FILTER_MAX: usize = 64;

/// A view of the dashboard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum View {
    /// Clusters and nodes.
    #[default]
    Fleet,
    /// The supervision tree of every member.
    Actors,
    /// Applications and their replicas.
    Apps,
    /// Decisions, newest first.
    Decisions,
}

impl View {
    /// All views, in the order of their keys.
    pub(super) const ALL: [Self; 4] = [Self::Fleet, Self::Actors, Self::Apps, Self::Decisions];

    pub(super) fn of(number: u8) -> Self {
        Self::ALL.into_iter().find(|view| *view as u8 == number).unwrap_or_default()
    }

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Fleet => "fleet",
            Self::Actors => "actors",
            Self::Apps => "apps",
            Self::Decisions => "decisions",
        }
    }

    fn next(self, by: usize) -> Self {
        Self::ALL[(self as usize + by) % Self::ALL.len()]
    }
}

/// The API responses for one view.
#[derive(Debug, Clone, Default)]
pub(super) struct Data {
    pub(super) view: View,
    pub(super) clusters: Vec<ClusterView>,
    pub(super) nodes: Vec<NodeView>,
    pub(super) links: Vec<LinkView>,
    pub(super) actors: Vec<ActorView>,
    pub(super) apps: Vec<AppView>,
    pub(super) replicas: Vec<ReplicaView>,
    pub(super) decisions: Vec<DecisionView>,
    pub(super) warnings: Vec<String>,
}

impl Data {
    pub(super) fn of(view: View) -> Self {
        Self { view, ..Self::default() }
    }
}

/// The action to take after a key press.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    /// No action.
    Nothing,
    /// Redraw the screen.
    Draw,
    /// Redraw the screen and fetch new data.
    Look,
    /// Exit the program.
    End,
}

/// The detail page of one object, shown in place of the list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Detail {
    pub(super) key: String,
    pub(super) scroll: usize,
}

/// The UI state.
#[derive(Debug)]
pub(super) struct State {
    pub(super) server: String,
    view: View,
    data: Option<Data>,
    /// Error of the last poll, if it failed.
    pub(super) error: Option<String>,
    /// Key of the selected row. The selection follows the key when rows are added or removed.
    selected: Option<String>,
    pub(super) detail: Option<Detail>,
    pub(super) filter: String,
    pub(super) typing: bool,
    pub(super) paused: bool,
    pub(super) help: bool,
}

impl State {
    pub(super) fn new(server: String, view: View) -> Self {
        Self {
            server,
            view,
            data: None,
            error: None,
            selected: None,
            detail: None,
            filter: String::new(),
            typing: false,
            paused: false,
            help: false,
        }
    }

    pub(super) fn view(&self) -> View {
        self.view
    }

    /// Returns the latest data for the visible view.
    pub(super) fn data(&self) -> Option<&Data> {
        self.data.as_ref().filter(|data| data.view == self.view)
    }

    /// Handles an API response. Data for a view that is no longer visible is dropped.
    pub(super) fn take(&mut self, answer: Result<Data, String>) {
        match answer {
            Ok(data) if data.view == self.view => {
                if !self.paused {
                    self.data = Some(data);
                }
                self.error = None;
            }
            Ok(_) => {}
            Err(error) => self.error = Some(error),
        }
    }

    /// Returns the rows that match the filter.
    pub(super) fn rows(&self, now: WallTime) -> Vec<Line> {
        let Some(data) = self.data() else { return Vec::new() };
        let mut lines = rows::lines(data, now);
        let wanted = self.filter.to_lowercase();
        lines.retain(|line| {
            let text = line.cells.iter().any(|cell| cell.text.to_lowercase().contains(&wanted));
            wanted.is_empty() || text
        });
        lines
    }

    /// Returns the index of the selected row, or 0 if there is no selection or its row is gone.
    pub(super) fn position(&self, rows: &[Line]) -> usize {
        let found = self.selected.as_ref().and_then(|key| rows.iter().position(|line| line.key == *key));
        found.unwrap_or(0)
    }

    /// Handles a key press.
    pub(super) fn press(&mut self, key: KeyEvent) -> Outcome {
        let control = key.modifiers.contains(KeyModifiers::CONTROL);
        if control && matches!(key.code, KeyCode::Char('c' | 'd')) {
            return Outcome::End;
        }
        if self.typing {
            return self.type_filter(key.code);
        }
        if self.help {
            self.help = false;
            return Outcome::Draw;
        }
        match key.code {
            KeyCode::Char('q') => Outcome::End,
            KeyCode::Char('?') => {
                self.help = true;
                Outcome::Draw
            }
            KeyCode::Char(digit @ '1'..='4') => self.show(View::of(digit as u8 - b'1')),
            KeyCode::Tab => self.show(self.view.next(1)),
            KeyCode::BackTab => self.show(self.view.next(View::ALL.len() - 1)),
            KeyCode::Char('/') => {
                self.typing = true;
                self.detail = None;
                Outcome::Draw
            }
            KeyCode::Char('p') => {
                self.paused = !self.paused;
                if self.paused { Outcome::Draw } else { Outcome::Look }
            }
            KeyCode::Char('r') => Outcome::Look,
            KeyCode::Enter => self.open(),
            KeyCode::Esc | KeyCode::Backspace => {
                let closed = self.detail.take().is_some();
                if !closed {
                    self.filter.clear();
                }
                Outcome::Draw
            }
            code => self.travel(code),
        }
    }

    fn type_filter(&mut self, code: KeyCode) -> Outcome {
        match code {
            KeyCode::Enter => self.typing = false,
            KeyCode::Esc => {
                self.typing = false;
                self.filter.clear();
            }
            KeyCode::Backspace => {
                self.filter.pop();
            }
            KeyCode::Char(c) if self.filter.chars().count() < FILTER_MAX => self.filter.push(c),
            _ => return Outcome::Nothing,
        }
        Outcome::Draw
    }

    fn show(&mut self, view: View) -> Outcome {
        if view == self.view {
            return Outcome::Nothing;
        }
        self.view = view;
        (self.selected, self.detail, self.data) = (None, None, None);
        self.filter.clear();
        // A new view has no data yet, so it cannot stay paused.
        self.paused = false;
        Outcome::Look
    }

    fn open(&mut self) -> Outcome {
        // Row keys do not depend on the time.
        let rows = self.rows(WallTime(0));
        match rows.get(self.position(&rows)) {
            Some(line) if self.detail.is_none() => {
                self.detail = Some(Detail { key: line.key.clone(), scroll: 0 });
                Outcome::Draw
            }
            _ => Outcome::Nothing,
        }
    }

    fn travel(&mut self, code: KeyCode) -> Outcome {
        let to = |at: usize, last: usize| match code {
            KeyCode::Char('j') | KeyCode::Down => Some(at.saturating_add(1).min(last)),
            KeyCode::Char('k') | KeyCode::Up => Some(at.saturating_sub(1)),
            KeyCode::PageDown | KeyCode::Char(' ') => Some(at.saturating_add(PAGE).min(last)),
            KeyCode::PageUp => Some(at.saturating_sub(PAGE)),
            KeyCode::Home | KeyCode::Char('g') => Some(0),
            KeyCode::End | KeyCode::Char('G') => Some(last),
            _ => None,
        };
        if let Some(detail) = &mut self.detail {
            let lines = self.data.as_ref().map(|data| rows::detail(data, &detail.key, WallTime(0)).len());
            let Some(scroll) = to(detail.scroll, lines.unwrap_or(0).saturating_sub(1)) else {
                return Outcome::Nothing;
            };
            detail.scroll = scroll;
            return Outcome::Draw;
        }
        let rows = self.rows(WallTime(0));
        let Some(at) = to(self.position(&rows), rows.len().saturating_sub(1)) else {
            return Outcome::Nothing;
        };
        self.selected = rows.get(at).map(|line| line.key.clone());
        Outcome::Draw
    }
}
