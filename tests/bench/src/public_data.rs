//! The folder of public data sets, which are not in this repository.

use std::path::{Path, PathBuf};

/// Returns the folder that `--data` or `CODECO_DATA` names.
pub(crate) fn data_folder(named: Option<&Path>) -> Result<&Path, &'static str> {
    named.ok_or("this benchmark reads public data: name its folder with CODECO_DATA or --data; --help lists the files")
}

/// Lists the files whose names end in `suffix`, in order; none if the folder cannot be read.
pub(crate) fn files(folder: &Path, suffix: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.retain(|path| path.to_string_lossy().ends_with(suffix));
    paths.sort();
    paths
}
