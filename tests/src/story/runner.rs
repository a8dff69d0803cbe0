//! The `stories` and `smoke` binaries: they select and run stories, and report the results. A story takes one
//! of the machine's limited slots per member. It is excused if it fails under CPU load but then passes alone.

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use parking_lot::Mutex;

use super::judge::{RERUNS, RunHistory, StoryOutcome, UnderLoad, is_final};
use super::pressure::Pressure;
use super::slots::{self, Slots};
use super::{Need, Story, child, leftovers};

/// The list of stories that are known to fail under load.
const UNDER_LOAD: &str = include_str!("../../under-load.toml");
/// Number of slowest stories listed at the end.
const SLOWEST: usize = 5;

/// Queue of stories that wait for slots. Tokio's mutex is FIFO; the standard library's does not guarantee
/// that.
static QUEUE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// The stories that a test binary contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suite {
    /// The few that plain `cargo test` runs.
    Smoke,
    /// All stories.
    Complete,
}

/// Results collected during a run, printed at its end.
#[derive(Debug, Default)]
struct RunSummary {
    excused: Vec<Excused>,
    seconds: Vec<(u64, String)>,
}

#[derive(Debug)]
struct Excused {
    name: String,
    // Share of the time in which processes waited for a CPU.
    pressure: Option<f64>,
    output_tail: String,
}

/// Runs the stories that the command line selects. They test `program`, unless `CODECO_PROGRAM` overrides it.
pub fn main(program: &'static str, suite: Suite, modules: &[&'static [Story]]) -> ExitCode {
    let mut stories: Vec<&'static Story> = modules.iter().flat_map(|theme| theme.iter()).collect();
    if suite == Suite::Smoke {
        stories.retain(|story| story.runs_on_every_change);
    }
    // In a child process, run only the story that the runner named.
    if let Ok(wanted) = std::env::var(child::STORY_VARIABLE) {
        let story = stories.into_iter().find(|story| story.name() == wanted).expect("a story of that name");
        std::process::exit(child::run_here(story));
    }
    let mut arguments = Arguments::from_args();
    let names: Vec<String> = stories.iter().map(|story| story.name()).collect();
    let list = match UnderLoad::read(UNDER_LOAD) {
        Ok(list) => list,
        Err(error) => return fail_run(&format!("tests/under-load.toml: {error}")),
    };
    if suite == Suite::Complete
        && let Some(unknown) = list.unknown_names(&names).next()
    {
        return fail_run(&format!("tests/under-load.toml names {unknown}, but no story has that name"));
    }
    // Start the longest stories first, and those without a recorded time. Otherwise a long one would run
    // alone at the end.
    let mut history = RunHistory::read();
    stories.sort_by_key(|story| std::cmp::Reverse(*history.seconds.get(&story.name()).unwrap_or(&u64::MAX)));
    // Each thread waits for slots, so the slots limit how many stories run at a time.
    let show_output = arguments.nocapture;
    arguments.test_threads.get_or_insert(if show_output { 1 } else { slots::total() });
    let summary = Arc::new(Mutex::new(RunSummary::default()));
    let trial = |story: &'static Story| {
        let trial_summary = Arc::clone(&summary);
        Trial::ignorable_test(story.name(), move || run_story(story, program, show_output, &trial_summary))
            .with_ignored_flag(!story.runs_on_every_change)
    };
    let trials: Vec<Trial> = stories.iter().map(|story| trial(story)).collect();
    if !arguments.list {
        leftovers::clean();
        let is_selected = |trial: &Trial| !arguments.is_ignored(trial) && !arguments.is_filtered_out(trial);
        let chosen =
            stories.iter().zip(&trials).filter(|(_, trial)| is_selected(trial)).map(|(story, _)| *story);
        if let Err(error) = prepare(chosen) {
            return fail_run(&error);
        }
    }
    let conclusion = libtest_mimic::run(&arguments, trials);
    if arguments.list {
        return ExitCode::SUCCESS;
    }
    let summary = std::mem::take(&mut *summary.lock());
    print_slowest(&summary.seconds);
    if !arguments.include_ignored && !arguments.ignored && arguments.filter.is_none() {
        match suite {
            Suite::Smoke => println!("for more end-to-end tests, run: cargo test --test stories"),
            Suite::Complete => print_left_out(&stories),
        }
    }
    for Excused { name, pressure: waited, output_tail } in &summary.excused {
        let share = waited.map_or("?".into(), |share| format!("{:.0}", share * 100.0));
        println!(
            "failed under load, passed alone: {name} (processes waited {share} % of the time)\n{output_tail}\n"
        );
    }
    let excused: Vec<String> = summary.excused.into_iter().map(|excused| excused.name).collect();
    let refusal = list.refusal(&excused, &history.excused);
    for name in excused {
        *history.excused.entry(name).or_default() += 1;
    }
    history.seconds.extend(summary.seconds.into_iter().map(|(seconds, name)| (name, seconds)));
    history.write();
    match refusal {
        Some(reason) => fail_run(&reason),
        None => conclusion.exit_code(),
    }
}

/// Prepares the available prerequisites of these stories before any of them runs.
fn prepare(stories: impl Iterator<Item = &'static Story>) -> Result<(), String> {
    let mut visited: Vec<&Need> = Vec::new();
    for need in stories.filter_map(|story| story.needs) {
        if !visited.iter().any(|known| std::ptr::eq(*known, need)) {
            visited.push(need);
            if (need.missing)().is_none() {
                (need.prepare)()?;
            }
        }
    }
    Ok(())
}

fn percent(share: Option<f64>) -> String {
    share.map_or("an unknown part".into(), |share| format!("{:.0} %", share * 100.0))
}

/// Prints the reason why the run fails, and returns the exit code of a failed test.
fn fail_run(why: &str) -> ExitCode {
    println!("refused: {why}");
    ExitCode::from(101)
}

fn print_slowest(seconds: &[(u64, String)]) {
    let mut seconds: Vec<_> = seconds.iter().collect();
    seconds.sort_unstable_by(|a, b| b.cmp(a));
    if !seconds.is_empty() {
        println!("slowest:");
        seconds.iter().take(SLOWEST).for_each(|(seconds, name)| println!("{seconds:5} s  {name}"));
    }
}

/// Prints how many stories this run left out, and the prerequisites that this machine lacks for them.
fn print_left_out(stories: &[&'static Story]) {
    let skipped: Vec<_> = stories.iter().filter(|story| !story.runs_on_every_change).collect();
    println!("left out: {} stories of the full tier, which `.ci/run full` runs", skipped.len());
    let mut lacking: BTreeMap<String, usize> = BTreeMap::new();
    for missing in skipped.iter().filter_map(|story| (story.needs?.missing)()) {
        *lacking.entry(missing).or_default() += 1;
    }
    if !lacking.is_empty() {
        println!("this machine could not run all of them:");
        lacking.iter().for_each(|(missing, count)| println!("{count:5} need more: {missing}"));
    }
}

/// Runs a story, and reruns it alone if its failure may be due to load.
fn run_story(
    story: &'static Story,
    program: &str,
    show_output: bool,
    summary: &Mutex<RunSummary>,
) -> Result<Completion, Failed> {
    if let Some(missing) = story.needs.and_then(|need| (need.missing)()) {
        // No registry serves these programs, so they are demanded only where their variable is set.
        let is_optional = ["CODECO_OCM", "CODECO_KEPLER"]
            .iter()
            .any(|variable| missing.starts_with(variable) && std::env::var_os(variable).is_none());
        let no_skip = !is_optional && std::env::var_os("CODECO_NO_SKIP").is_some_and(|value| value == "1");
        return if no_skip { Err(missing.into()) } else { Ok(Completion::ignored_with(missing)) };
    }
    let name = story.name();
    let slots = {
        // Stories request slots in order. If all requested at once, small ones would overtake large and long
        // ones, and each would block the others while it measures the load.
        let _queue_head = QUEUE.blocking_lock();
        Slots::acquire(story.members)?
    };
    let (began, pressure) = (Instant::now(), Pressure::now());
    let first_run = child::run(&name, program, slots.number(), show_output)?;
    let waited = pressure.since();
    drop(slots);
    let seconds = began.elapsed().as_secs();
    summary.lock().seconds.push((seconds, name.clone()));
    if first_run.outcome == StoryOutcome::Passed {
        return Ok(Completion::Completed);
    }
    if is_final(&first_run.outcome, waited) {
        return Err(first_run.output_tail.into());
    }
    println!("{name} failed while processes waited {} of the time; it runs again alone", percent(waited));
    let alone = Slots::acquire(slots::total())?;
    for time in 1..=RERUNS {
        let rerun = child::run(&name, program, alone.number(), show_output)?;
        if rerun.outcome != StoryOutcome::Passed {
            return Err(format!(
                "{}\n\nand in solo rerun {time}:\n{}",
                first_run.output_tail, rerun.output_tail
            )
            .into());
        }
    }
    let excused = Excused { name, pressure: waited, output_tail: first_run.output_tail };
    summary.lock().excused.push(excused);
    Ok(Completion::Completed)
}
