//! Tests of key handling and of the rendered screen, on an in-memory terminal.

use codeco_protocol::api::{JobKind, ReplicaPhase};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use super::draw::draw;
use super::log::Log;
use super::state::{KeyOutcome, Query, State, View, ViewData};
use crate::tests::fleet::{self, NOW};

fn data(view: View) -> ViewData {
    ViewData {
        hubs: vec!["hub-1".to_owned()],
        events: fleet::events(),
        clusters: vec![fleet::cluster()],
        nodes: fleet::nodes(),
        links: fleet::links(),
        actors: fleet::tree(),
        apps: vec![fleet::app()],
        replicas: fleet::replicas(),
        decisions: vec![fleet::node_decision(), fleet::cluster_decision()],
        ..ViewData::of(view)
    }
}

/// Returns a state that shows `view` with sample data.
fn showing(view: View) -> State {
    let mut state = State::new("https://hub:7443".into(), view);
    state.on_response(Ok(data(view)));
    state
}

fn press(state: &mut State, code: KeyCode) -> KeyOutcome {
    state.on_key(KeyEvent::new(code, KeyModifiers::NONE))
}

fn type_keys(state: &mut State, keys: &str) {
    for key in keys.chars() {
        press(state, KeyCode::Char(key));
    }
}

/// Renders the screen as text, without colours.
fn screen(state: &State, width: u16, height: u16) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| draw(frame, state, NOW)).unwrap();
    let buffer = terminal.backend().buffer();
    let line = |y: u16| {
        let line: String = (0..width).map(|x| buffer[(x, y)].symbol()).collect();
        line.trim_end().to_owned()
    };
    (0..height).map(line).collect::<Vec<_>>().join("\n")
}

#[test]
fn fleet_is_shown_by_cluster_with_what_each_node_has_and_how_its_links_are() {
    insta::assert_snapshot!(screen(&showing(View::Fleet), 120, 8));
}

#[test]
fn actors_are_shown_as_the_tree_they_are_supervised_in() {
    insta::assert_snapshot!(screen(&showing(View::Actors), 110, 10));
}

#[test]
fn applications_are_shown_with_their_replicas() {
    insta::assert_snapshot!(screen(&showing(View::Apps), 100, 7));
}

#[test]
fn job_that_waits_for_its_time_is_shown_as_scheduled() {
    let mut jobs = data(View::Apps);
    jobs.apps[0].services[0].job = Some(JobKind::Scheduled);
    jobs.apps[0].replicas_finished = 2;
    for replica in &mut jobs.replicas {
        replica.phase = ReplicaPhase::Finished;
        replica.next_run_at = Some(NOW);
    }
    let mut state = showing(View::Apps);
    state.on_response(Ok(jobs));
    let statuses: Vec<String> = state.rows(NOW).iter().map(|row| row.cells[1].text.clone()).collect();
    assert_eq!(statuses, ["scheduled", "scheduled", "scheduled (stale)"]);
}

#[test]
fn events_are_shown_newest_first() {
    insta::assert_snapshot!(screen(&showing(View::Events), 110, 6));
}

#[test]
fn hub_leads_to_its_actors_and_an_actor_to_its_past() {
    let mut state = showing(View::Fleet);
    assert_eq!(press(&mut state, KeyCode::Enter), KeyOutcome::Refresh);
    assert_eq!(state.query(), Query::Tree("hub-1".to_owned()));
    state.on_response(Ok(data(View::Actors)));
    assert!(screen(&state, 110, 10).contains("asking…"), "the actors of all members are not its own");
    state.on_tree(Ok(crate::tests::actors::tree()));
    assert!(screen(&state, 110, 10).contains("restarted 2 times in 90 s"));
    type_keys(&mut state, "G");
    press(&mut state, KeyCode::Enter);
    assert!(screen(&state, 110, 50).contains("20s ago   the disk is full"));
    press(&mut state, KeyCode::Esc);
    assert_eq!(press(&mut state, KeyCode::Esc), KeyOutcome::Refresh);
    assert_eq!(state.query(), Query::View(View::Fleet));
}

#[test]
fn log_of_the_chosen_replica_is_followed_unless_it_is_scrolled_back() {
    let mut state = showing(View::Apps);
    type_keys(&mut state, "jjl");
    let Query::Log(replica) = state.query() else { panic!("{state:?}") };
    let mut log = Log::new(replica);
    // An answer begins with the mark. The second ends a character that the first has begun.
    log.extend(b"m1\none\ntwo\n\x1b[31mthree\x1b[0m\x1b[2J\ncaf\xc3");
    log.extend(b"m2\n\xa9\n");
    state.on_log(log.clone());
    let body = |state: &State| screen(state, 60, 5).lines().skip(1).take(3).collect::<Vec<_>>().join("|");
    assert_eq!(body(&state), "log of default/media/cache-1, following|three2J|café");
    type_keys(&mut state, "k");
    log.extend(b"m3\nfive\n");
    state.on_log(log);
    assert_eq!(body(&state), "log of default/media/cache-1, scrolled back|two|three2J");
    type_keys(&mut state, "G/O");
    press(&mut state, KeyCode::Enter);
    assert_eq!(body(&state), "log of default/media/cache-1, following|one|two");
    press(&mut state, KeyCode::Esc);
    assert_eq!(body(&state), "log of default/media/cache-1, following|café|five");
    assert_eq!(press(&mut state, KeyCode::Esc), KeyOutcome::Refresh);
    assert_eq!(state.query(), Query::View(View::Apps));
}

#[test]
fn log_keeps_its_latest_lines_under_their_numbers() {
    let replica = &fleet::replicas()[0];
    let mut log = Log::new((replica.namespace.clone(), replica.app.clone(), replica.service.clone(), 0));
    log.extend(format!("mark\n{}{}", "line\n".repeat(3_000), "x".repeat(3_000)).as_bytes());
    let lines = log.lines("");
    assert_eq!((lines.len(), lines[1_999].0, lines[1_999].1.len()), (2_000, 3_001, 1_000));
}

#[test]
fn decision_is_explained_on_enter_and_scrolled() {
    let mut state = showing(View::Decisions);
    insta::assert_snapshot!("decisions", screen(&state, 110, 6));
    press(&mut state, KeyCode::Enter);
    insta::assert_snapshot!("decision", screen(&state, 110, 24));
    let top = screen(&state, 110, 10);
    // `j` moves down one line.
    type_keys(&mut state, "jj");
    assert_ne!(screen(&state, 110, 10), top);
    assert!(!screen(&state, 110, 10).contains("which node, decided"));
    press(&mut state, KeyCode::Esc);
    assert!(screen(&state, 110, 10).contains("NEXT BEST"), "back in the list");
}

#[test]
fn help_lists_every_key_and_any_key_closes_it() {
    let mut state = showing(View::Fleet);
    type_keys(&mut state, "?");
    insta::assert_snapshot!(screen(&state, 80, 15));
    assert_eq!(press(&mut state, KeyCode::Char('q')), KeyOutcome::Draw, "q only closes the help");
    assert!(!state.help);
    assert_eq!(press(&mut state, KeyCode::Char('q')), KeyOutcome::Quit);
    let interrupt = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
    type_keys(&mut state, "/");
    assert_eq!(state.on_key(interrupt), KeyOutcome::Quit, "also while typing a filter");
}

#[test]
fn selection_stays_with_its_row_when_rows_come_and_go() {
    let mut state = showing(View::Fleet);
    type_keys(&mut state, "jjj");
    let selected_key = |state: &State| {
        let rows = state.rows(NOW);
        rows[state.position(&rows)].key.clone()
    };
    assert_eq!(selected_key(&state), "node/edge-1/edge-1-b");
    let mut fewer = data(View::Fleet);
    fewer.nodes.remove(0);
    state.on_response(Ok(fewer.clone()));
    assert_eq!(selected_key(&state), "node/edge-1/edge-1-b");
    fewer.nodes.clear();
    state.on_response(Ok(fewer));
    assert_eq!(selected_key(&state), "hub/hub-1", "falls back to the first row");
    // `k` moves up, and `G` jumps to the last row.
    type_keys(&mut state, "kkkGj");
    assert_eq!(selected_key(&state), "cluster/edge-1", "the selection stops at both ends");
}

#[test]
fn filter_shows_only_matching_rows_until_cleared() {
    let mut state = showing(View::Actors);
    type_keys(&mut state, "/LEDGER");
    assert!(screen(&state, 110, 10).contains("/LEDGER_"));
    press(&mut state, KeyCode::Enter);
    assert_eq!(state.rows(NOW).len(), 2, "the actor, and its member");
    assert!(screen(&state, 110, 10).contains("only: LEDGER"));
    type_keys(&mut state, "/q");
    assert_eq!(state.rows(NOW).len(), 0, "q is filter text here, not quit");
    assert!(screen(&state, 110, 10).contains("no row has this text"));
    press(&mut state, KeyCode::Esc);
    assert!(state.rows(NOW).len() > 2);
}

#[test]
fn switching_views_ignores_data_of_other_views() {
    let mut state = showing(View::Fleet);
    assert_eq!(press(&mut state, KeyCode::Char('1')), KeyOutcome::Nothing, "the view is already shown");
    assert_eq!(press(&mut state, KeyCode::BackTab), KeyOutcome::Refresh);
    assert_eq!(state.view(), View::Events);
    assert!(screen(&state, 80, 5).contains("asking…"));
    state.on_response(Ok(data(View::Fleet)));
    assert!(screen(&state, 80, 5).contains("asking…"), "a late answer for another view is dropped");
    state.on_response(Ok(data(View::Events)));
    assert!(screen(&state, 80, 5).contains("app default/media"));
    press(&mut state, KeyCode::Tab);
    assert_eq!(state.view(), View::Fleet);
}

#[test]
fn paused_screen_keeps_its_data_and_errors_mark_it_stale() {
    let mut state = showing(View::Fleet);
    // `p` pauses. The empty data that follows must not replace what is shown.
    type_keys(&mut state, "p");
    state.on_response(Ok(ViewData::of(View::Fleet)));
    let held = screen(&state, 110, 8);
    assert!(held.contains("edge-1-b") && held.contains("paused"), "{held}");
    // The error contains a terminal escape sequence, whose escape byte must become a space.
    state.on_response(Err("cannot reach the hub\u{1b}[2J".into()));
    let old = screen(&state, 110, 8);
    assert!(old.contains("out of date: cannot reach the hub [2J"), "{old}");
    assert_eq!(press(&mut state, KeyCode::Char('p')), KeyOutcome::Refresh);
    state.on_response(Ok(ViewData::of(View::Fleet)));
    assert!(screen(&state, 110, 8).contains("there is nothing to show"));
}

#[test]
fn screen_of_any_size_is_drawn() {
    for view in View::ALL {
        for (width, height) in [(1, 1), (3, 2), (20, 3), (300, 100)] {
            let mut state = showing(view);
            screen(&state, width, height);
            type_keys(&mut state, "?");
            screen(&state, width, height);
            type_keys(&mut state, "?");
            press(&mut state, KeyCode::Enter);
            screen(&state, width, height);
            type_keys(&mut state, "l");
            screen(&state, width, height);
        }
    }
}
