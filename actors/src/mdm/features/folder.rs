//! Reads the folder of features. A file that cannot be read keeps the content that it had last.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use codeco_protocol::text;

use super::nfd::FeatureFile;
use super::records::{Record, read_records};

/// Maximum number of entries of the folder.
const ENTRIES_MAX: usize = 1_024;
/// Longest file. It is NFD's `MaxFeatureFileSize`.
const FILE_BYTES_MAX: usize = 64 << 10;
/// Maximum size of all files together.
const FOLDER_BYTES_MAX: usize = 1 << 20;

/// The state of one file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::mdm) struct FileState<T> {
    /// Its last good content; `None` if it has had none since the agent started.
    pub(in crate::mdm) content: Option<Arc<T>>,
    /// The reason why its present content does not count, with its name.
    pub(in crate::mdm) problem: Option<String>,
}

/// The JSON files, by name.
pub(in crate::mdm) type SourceFiles = BTreeMap<String, FileState<Vec<Record>>>;

/// The files of the folder.
#[derive(Debug, Default)]
pub(super) struct Folder {
    pub(super) labels: BTreeMap<String, FileState<FeatureFile>>,
    pub(super) sources: SourceFiles,
}

impl Folder {
    /// Reads all files anew. A folder that does not exist is empty.
    ///
    /// # Errors
    /// The folder cannot be listed; nothing has changed then.
    pub(super) fn read(&mut self, folder: &Path, dev_root: &Path) -> Result<(), String> {
        let names = names_in(folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        let mut earlier = std::mem::take(self);
        let mut bytes_left = FOLDER_BYTES_MAX;
        for name in names {
            let Some(text) = read_file(&folder.join(&name), &mut bytes_left).transpose() else { continue };
            let text = text.map_err(|error| format!("{name}: {error}"));
            if name.to_ascii_lowercase().ends_with(".json") {
                let records = text.and_then(|text| {
                    read_records(&text, dev_root, |device| leads_out(device, dev_root))
                        .map_err(|error| error.in_file(&name))
                });
                let state = renewed(earlier.sources.remove(&name), records);
                self.sources.insert(name, state);
            } else {
                let state = renewed(earlier.labels.remove(&name), text.map(|text| FeatureFile::parse(&text)));
                self.labels.insert(name, state);
            }
        }
        Ok(())
    }
}

fn renewed<T>(earlier: Option<FileState<T>>, read: Result<T, String>) -> FileState<T> {
    match read {
        Ok(content) => FileState { content: Some(Arc::new(content)), problem: None },
        Err(problem) => FileState { content: earlier.and_then(|it| it.content), problem: Some(problem) },
    }
}

/// Returns the names in order, without those under which writers and editors prepare a file.
fn names_in(folder: &Path) -> io::Result<Vec<String>> {
    let entries = match std::fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let names =
        entries.take(ENTRIES_MAX + 1).map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let mut names: Vec<String> = names.collect::<io::Result<_>>()?;
    if names.len() > ENTRIES_MAX {
        return Err(io::Error::other(format!("it has more than {ENTRIES_MAX} entries")));
    }
    names.retain(|name| !(name.starts_with('.') || name.ends_with('~') || name.ends_with(".tmp")));
    names.sort();
    Ok(names)
}

/// Returns `None` for all but a regular file: opening a pipe would block.
fn read_file(path: &Path, bytes_left: &mut usize) -> io::Result<Option<String>> {
    let read = std::fs::metadata(path)
        .and_then(|metadata| metadata.is_file().then(|| text::read_file(path, FILE_BYTES_MAX)).transpose());
    let text = match read {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        read => read?,
    };
    let too_large = || io::Error::other(format!("the folder's files exceed {FOLDER_BYTES_MAX} bytes"));
    *bytes_left = bytes_left.checked_sub(text.as_ref().map_or(0, String::len)).ok_or_else(too_large)?;
    Ok(text)
}

/// Returns `true` if links take `device` out of `root`. An agent in a pod does not see its node's devices, so a path
/// that does not exist passes.
fn leads_out(device: &Path, root: &Path) -> bool {
    matches!((device.canonicalize(), root.canonicalize()), (Ok(device), Ok(root)) if !device.starts_with(&root))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_written_file_keeps_its_content_and_a_deleted_one_does_not() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("plc.JSON");
        let mut folder = Folder::default();
        let mut save = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            folder.read(root.path(), Path::new("/dev")).unwrap();
            let state = &folder.sources["plc.JSON"];
            (state.content.as_ref().map(|records| records.len()), state.problem.clone().unwrap_or_default())
        };
        assert_eq!(save(b"").0, None);
        let as_on_windows = "\u{feff}{\"class\": \"plc\",\r\n\"id\": \"1\"}\r\n";
        let as_on_windows: Vec<u8> = as_on_windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(save(&as_on_windows), (Some(1), String::new()));
        let (count, problem) = save(b"[\n{\"class\": \"p");
        assert!(count == Some(1) && problem.starts_with("plc.JSON:2: "), "{problem}");
        assert!(save(&vec![b' '; FILE_BYTES_MAX + 1]).1.contains("larger than"));

        std::fs::rename(&file, root.path().join(".plc.json")).unwrap();
        std::fs::create_dir(root.path().join("nested")).unwrap();
        folder.read(root.path(), Path::new("/dev")).unwrap();
        assert!(folder.sources.is_empty() && folder.labels.is_empty(), "{folder:?}");
    }

    #[test]
    fn link_out_of_the_root_of_devices_is_found() {
        let root = tempfile::tempdir().unwrap();
        let dev = root.path().join("dev");
        std::fs::create_dir(&dev).unwrap();
        std::fs::write(dev.join("video0"), "").unwrap();
        std::os::unix::fs::symlink("video0", dev.join("camera")).unwrap();
        std::os::unix::fs::symlink("..", dev.join("up")).unwrap();
        assert_eq!(
            ["camera", "absent", "up"].map(|name| leads_out(&dev.join(name), &dev)),
            [false, false, true]
        );
    }
}
