//! Decides if a story's failure is final or can be excused by machine load.
//!
//! A violated safety invariant is always final, and so is a failure on a machine with little CPU pressure.
//! Any other failed story is rerun alone three times. If it passes each time, it is excused: the failure is
//! attributed to load, reported and counted. Stories known to fail under load are listed in [`UnderLoad`].
//! For all others («unlisted» ones), only a few excuses are allowed per run, and none indefinitely.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// Below this share of time in which processes waited for a CPU, the machine counts as quiet.
const QUIET_PRESSURE: f64 = 0.1;
/// Number of solo reruns that a story must pass to be excused.
pub(super) const RERUNS: u32 = 3;
/// Maximum unlisted stories that one run may excuse.
const UNLISTED_MAX: usize = 2;
/// Maximum runs in which the same unlisted story is excused.
const EXCUSES_MAX: u32 = 2;

/// The outcome of one run of a story.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StoryOutcome {
    /// The story passed.
    Passed,
    /// A safety invariant was violated.
    Violated,
    /// Any other failed assertion, or a timeout.
    Failed,
}

/// Returns `true` if a first failure is final. `pressure` comes from [`super::pressure::Pressure::since`].
pub(super) fn is_final(outcome: &StoryOutcome, pressure: Option<f64>) -> bool {
    *outcome == StoryOutcome::Violated || pressure.is_some_and(|share| share < QUIET_PRESSURE)
}

/// The list of stories known to fail under load: `tests/under-load.toml`.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UnderLoad {
    /// Maximum number of entries; lowered whenever one is fixed.
    most: usize,
    #[serde(default)]
    story: Vec<FlakyStory>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct FlakyStory {
    name: String,
    cause: String,
}

impl UnderLoad {
    pub(super) fn read(text: &str) -> Result<Self, String> {
        let list: Self = toml::from_str(text).map_err(|e| e.to_string())?;
        if list.story.len() > list.most {
            return Err(format!("it has {} stories, and may have {}", list.story.len(), list.most));
        }
        let without_cause = list.story.iter().find(|listed| listed.cause.trim().is_empty());
        without_cause.map_or(Ok(()), |listed| Err(format!("{} has no cause", listed.name)))?;
        Ok(list)
    }

    /// Listed names that match no story.
    pub(super) fn unknown_names<'a>(&'a self, names: &'a [String]) -> impl Iterator<Item = &'a str> {
        let known = self.story.iter().map(|known| known.name.as_str());
        known.filter(|name| !names.iter().any(|story| story == name))
    }

    /// Returns the reason to fail a run whose stories were excused too often, if any. `earlier_excuses`
    /// counts each story's excuses in earlier runs.
    pub(super) fn refusal(
        &self,
        excused: &[String],
        earlier_excuses: &BTreeMap<String, u32>,
    ) -> Option<String> {
        let unlisted: Vec<&String> =
            excused.iter().filter(|name| !self.story.iter().any(|listed| listed.name == **name)).collect();
        if unlisted.len() > UNLISTED_MAX {
            return Some(format!(
                "{} stories failed under load, but only {UNLISTED_MAX} may: too many for chance",
                unlisted.len()
            ));
        }
        let repeated = unlisted
            .iter()
            .find(|name| earlier_excuses.get(**name).is_some_and(|times| *times >= EXCUSES_MAX));
        repeated.map(|name| format!("{name} failed under load for the {}rd time: fix it", EXCUSES_MAX + 1))
    }
}

/// Results of earlier runs, stored in the file that `CODECO_STORY_NOTES` names, if set.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct RunHistory {
    /// Runs in which each story was excused.
    pub(super) excused: BTreeMap<String, u32>,
    /// Duration of each story's last run.
    pub(super) seconds: BTreeMap<String, u64>,
}

impl RunHistory {
    fn path() -> Option<PathBuf> {
        std::env::var_os("CODECO_STORY_NOTES").map(PathBuf::from)
    }

    pub(super) fn read() -> Self {
        let text = Self::path().and_then(|path| fs::read_to_string(path).ok()).unwrap_or_default();
        serde_json::from_str(&text).unwrap_or_default()
    }

    pub(super) fn write(&self) {
        let Some(path) = Self::path() else { return };
        let text = serde_json::to_string_pretty(self).unwrap_or_default();
        if let Err(error) = fs::write(&path, text) {
            eprintln!("{}: {error}", path.display());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn failure_is_final_after_a_violation_or_on_a_quiet_machine() {
        for (outcome, pressure, expected) in [
            (StoryOutcome::Violated, Some(0.9), true),
            (StoryOutcome::Violated, None, true),
            (StoryOutcome::Failed, Some(0.05), true),
            (StoryOutcome::Failed, Some(0.4), false),
            (StoryOutcome::Failed, None, false),
        ] {
            assert_eq!(is_final(&outcome, pressure), expected, "{outcome:?} {pressure:?}");
        }
    }

    #[test]
    fn excuses_for_unlisted_stories_are_limited_in_number_and_repeats() {
        let list =
            UnderLoad::read("most = 1\n[[story]]\nname = \"known\"\ncause = \"a short lease\"").unwrap();
        let none = BTreeMap::new();
        assert_eq!(list.refusal(&names(&["known", "a", "b"]), &none), None);
        let many = list.refusal(&names(&["a", "b", "c"]), &none).unwrap();
        assert!(many.starts_with("3 stories failed under load"), "{many}");
        let before = BTreeMap::from([("a".to_owned(), 2), ("known".to_owned(), 9), ("b".to_owned(), 1)]);
        assert_eq!(list.refusal(&names(&["known", "b"]), &before), None);
        assert!(list.refusal(&names(&["a"]), &before).unwrap().contains("for the 3rd time"));
    }

    #[test]
    fn under_load_list_needs_causes_and_respects_its_limit() {
        let entry = "[[story]]\nname = \"a\"\ncause = \"\"";
        assert!(UnderLoad::read(&format!("most = 0\n{entry}")).unwrap_err().contains("may have 0"));
        assert!(UnderLoad::read(&format!("most = 1\n{entry}")).unwrap_err().contains("a has no cause"));
        let list = UnderLoad::read("most = 0").unwrap();
        assert_eq!(list.unknown_names(&[]).count(), 0);
    }
}
