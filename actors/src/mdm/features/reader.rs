//! One reading of the files that describe the node, and its labels from one reading to the next.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::units::{BootTime, Micros, WallTime};

use super::folder::{Folder, SourceFiles};
use super::settling::Settling;
use crate::mdm::Labels;
use crate::mdm::sources::SourceFolders;
use crate::mdm::watching::FileWatch;

/// Maximum number of labels from feature files. All labels travel with each change of the node's free resources.
const FOLDER_LABELS_MAX: usize = 128;
/// Maximum number of problems that are kept.
const PROBLEMS_MAX: usize = 16;
/// Time for which a label must be missing or changed.
const SETTLE: Micros = Micros::from_secs(2);
/// The same at the agent's start, when the writers of the files may be starting too.
const SETTLE_AT_START: Micros = Micros::from_secs(10);
/// The file in the state folder with the folder's last labels.
const REMEMBERED: &str = "feature-labels.json";

/// The labels in the agent's options.
#[derive(Debug, Clone, Default)]
pub struct ConfiguredLabels {
    /// Those at the start.
    pub labels: Labels,
    /// The configuration file, unless a flag or a variable overrides its labels.
    pub file: Option<LabelFile>,
}

/// A configuration file with labels.
#[derive(Debug, Clone)]
pub struct LabelFile {
    /// Its absolute path.
    pub path: PathBuf,
    /// Reads its labels. The error quotes nothing of the file's other options.
    pub read: fn(&Path) -> Result<Labels, String>,
}

/// The result of a reading.
#[derive(Debug)]
pub(super) struct Reading {
    pub(super) folder_labels: Labels,
    pub(super) configured_labels: Labels,
    /// The mistakes in the files of labels.
    pub(super) problems: Vec<String>,
    /// The JSON files, or the reason why the folder cannot be listed.
    pub(super) sources: Result<SourceFiles, String>,
    /// The time at which labels may change although no file does.
    pub(super) due: Option<BootTime>,
}

#[derive(Debug)]
pub(super) struct Reader {
    folders: Arc<SourceFolders>,
    label_file: Option<LabelFile>,
    remembered_at: PathBuf,
    folder: Folder,
    folder_labels: Settling,
    configured_labels: Settling,
    settle: Micros,
}

impl Reader {
    /// Starts with the labels that the folder had in the agent's last run.
    pub(super) fn open(state: &Path, folders: Arc<SourceFolders>, configured: ConfiguredLabels) -> Self {
        let remembered_at = state.join(REMEMBERED);
        let remembered =
            std::fs::read(&remembered_at).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        Self {
            folders,
            label_file: configured.file,
            remembered_at,
            folder: Folder::default(),
            folder_labels: Settling::new(remembered.unwrap_or_default()),
            configured_labels: Settling::new(configured.labels),
            settle: SETTLE_AT_START,
        }
    }

    /// Reads all files, and has `files` watch them. It blocks.
    pub(super) fn read(&mut self, now: BootTime, wall: WallTime, files: &FileWatch) -> Reading {
        let mut problems = Vec::new();
        files.watch(&self.folders.features);
        let listed = self.folder.read(&self.folders.features, &self.folders.dev);
        problems.extend(listed.clone().err());
        let labels = self.labels_in_folder(wall, &mut problems);
        let labels = if listed.is_ok() { labels } else { self.folder_labels.labels().clone() };
        self.settle_folder_labels(now, labels);
        self.read_label_file(now, files, &mut problems);
        problems.truncate(PROBLEMS_MAX);

        let contents = self.folder.labels.values().filter_map(|file| file.content.as_ref());
        let expiry = contents.filter_map(|content| content.next_expiry(wall)).min();
        let expiry = expiry.map(|at| now + Micros((at.0 - wall.0).saturating_mul(1_000)));
        let dues = [expiry, self.folder_labels.next_due(), self.configured_labels.next_due()];
        Reading {
            folder_labels: self.folder_labels.labels().clone(),
            configured_labels: self.configured_labels.labels().clone(),
            problems,
            sources: listed.map(|()| self.folder.sources.clone()),
            due: dues.into_iter().flatten().min(),
        }
    }

    /// Merges the feature files. As in NFD, a later file overrides an earlier one.
    fn labels_in_folder(&self, wall: WallTime, problems: &mut Vec<String>) -> Labels {
        let present = self.folder_labels.labels();
        // Any of the present labels may be those of a file that has never been readable.
        let is_partial = self.folder.labels.values().any(|file| file.content.is_none());
        let mut labels = if is_partial { present.clone() } else { Labels::new() };
        for (name, file) in &self.folder.labels {
            problems.extend(file.problem.clone());
            if let Some(content) = &file.content {
                problems.extend(content.errors.first().map(|error| error.in_file(name)));
                labels.extend(content.labels(wall));
            }
        }
        if labels.len() <= FOLDER_LABELS_MAX {
            return labels;
        }
        let left_out = labels.len() - FOLDER_LABELS_MAX;
        problems.insert(
            0,
            format!("the files give more than {FOLDER_LABELS_MAX} labels; {left_out} are left out"),
        );
        // Replicas may rely on the present ones.
        let (old, new): (Vec<_>, Vec<_>) = labels.into_iter().partition(|(key, _)| present.contains_key(key));
        old.into_iter().chain(new).take(FOLDER_LABELS_MAX).collect()
    }

    fn settle_folder_labels(&mut self, now: BootTime, labels: Labels) {
        let before = self.folder_labels.labels().clone();
        self.folder_labels.observe(now, labels, std::mem::replace(&mut self.settle, SETTLE));
        let after = self.folder_labels.labels();
        if *after == before {
            return;
        }
        let bytes = serde_json::to_vec(after).unwrap_or_default();
        // The file only bridges a folder that is incomplete at a start, so it is not worth a sync.
        if let Err(error) =
            atomic_file::replace(&self.remembered_at, &bytes, atomic_file::ORDINARY, Durability::Unsynced)
        {
            tracing::debug!(%error, "the labels of the feature files are not saved");
        }
    }

    fn read_label_file(&mut self, now: BootTime, files: &FileWatch, problems: &mut Vec<String>) {
        let Some(LabelFile { path, read }) = &self.label_file else { return };
        files.watch(path);
        let labels = read(path).unwrap_or_else(|problem| {
            problems.insert(0, problem);
            self.configured_labels.labels().clone()
        });
        self.configured_labels.observe(now, labels, SETTLE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(root: &Path) -> Reader {
        let folders = SourceFolders::under(root);
        std::fs::create_dir_all(&folders.features).unwrap();
        Reader::open(root, Arc::new(folders), ConfiguredLabels::default())
    }

    fn read(reader: &mut Reader, seconds: u64) -> Reading {
        reader.read(BootTime(seconds * 1_000_000), WallTime(seconds * 1_000), &FileWatch::default())
    }

    #[test]
    fn restart_keeps_the_labels_of_a_file_that_is_empty_or_unreadable_just_then() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("features/gpu");
        let mut reader = open(root.path());
        assert_eq!(read(&mut reader, 0).due, None);
        assert!(!root.path().join(REMEMBERED).exists(), "a node without feature files writes nothing");
        std::fs::write(&file, "vendor.io/gpu=a2\n").unwrap();
        let labels = read(&mut reader, 1).folder_labels;
        assert_eq!(labels["vendor.io/gpu"], "a2");

        std::fs::write(&file, b"\xc3\x28").unwrap();
        let mut reader = open(root.path());
        assert_eq!(read(&mut reader, 100).folder_labels, labels);
        let later = read(&mut reader, 200);
        assert!(later.folder_labels == labels && later.problems[0].starts_with("gpu: line 1"), "{later:?}");

        std::fs::write(&file, "").unwrap();
        let mut reader = open(root.path());
        assert_eq!(read(&mut reader, 300).due, Some(BootTime(310_000_000)));
        assert_eq!(read(&mut reader, 309).folder_labels, labels);
        assert_eq!(read(&mut reader, 310).folder_labels, Labels::new());
    }

    #[test]
    fn label_expires_without_a_change_of_its_file() {
        let root = tempfile::tempdir().unwrap();
        let mut reader = open(root.path());
        std::fs::write(root.path().join("features/a"), "# +expiry-time=1970-01-01T00:01:00Z\na").unwrap();
        assert_eq!(read(&mut reader, 0).due, Some(BootTime(60_000_000)));
        assert_eq!(read(&mut reader, 60).due, Some(BootTime(62_000_000)));
        assert_eq!(read(&mut reader, 62).folder_labels, Labels::new());
    }

    #[test]
    fn flood_of_labels_displaces_none() {
        let root = tempfile::tempdir().unwrap();
        let mut reader = open(root.path());
        std::fs::write(root.path().join("features/own"), "z.io/z").unwrap();
        read(&mut reader, 0);
        let flood: Vec<String> = (0..1_000).map(|number| format!("a{number}")).collect();
        std::fs::write(root.path().join("features/flood"), flood.join("\n")).unwrap();
        read(&mut reader, 1);
        let Reading { folder_labels, problems, .. } = read(&mut reader, 100);
        assert!(folder_labels.len() == FOLDER_LABELS_MAX && folder_labels.contains_key("z.io/z"));
        assert!(problems[0].ends_with("873 are left out"), "{problems:?}");
    }
}
