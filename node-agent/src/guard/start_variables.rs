//! The variables with which a container's program was started, for the commands of operators. The program's own
//! `environ` will not do: nginx and Redis write their process title over it. So its init keeps them in a file in
//! memory, which only the init's user can reach.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use codeco_protocol::checkpoint::ENV_CHECKPOINT_FILE;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::process::Pid;

use super::procfs;

const NAME: &str = "start-variables";

/// Keeps the variables while the returned file is open, in the format of proc_pid_environ(5).
pub(super) fn keep(variables: &BTreeMap<String, String>, checkpoint: Option<&Path>) -> io::Result<File> {
    let named = variables.iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
    let checkpoint = checkpoint.map(|file| (ENV_CHECKPOINT_FILE, file.as_os_str().as_bytes()));
    let mut entries = Vec::new();
    for (name, value) in named.chain(checkpoint) {
        entries.extend_from_slice(name.as_bytes());
        entries.push(b'=');
        entries.extend_from_slice(value);
        entries.push(0);
    }
    let mut file = File::from(memfd_create(NAME, MemfdFlags::CLOEXEC)?);
    file.write_all(&entries)?;
    Ok(file)
}

/// Returns the variables of a container's program. An init of an earlier release has kept none; the program's own
/// are then the best there is.
pub(super) fn read(program: Pid) -> io::Result<Vec<u8>> {
    match procfs::parent_of(program).and_then(|init| procfs::file_in_memory(init, NAME)) {
        Some(file) => fs::read(file),
        None => fs::read(format!("/proc/{program}/environ")),
    }
}
