//! The folder of public data sets, which are not in this repository.

use std::path::Path;

/// Returns the folder that `--data` or `CODECO_DATA` names.
pub(crate) fn data_folder(named: Option<&Path>) -> Result<&Path, &'static str> {
    named.ok_or("this benchmark reads public data: name its folder with CODECO_DATA or --data; --help lists the files")
}
