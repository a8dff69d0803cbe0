//! Backup and restore of a hub, which may be running. Both work on its files, because a backup holds the key of the
//! certificate authority, which the API gives to nobody.

mod archive;
pub(crate) mod swap;
#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, IsTerminal as _, Read};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use codeco_protocol::atomic_file::PRIVATE;

use crate::process::{HubConfig, HubOptions, lock_state};

/// The folder of the certificate authority, in a backup and by default in the state.
const CA_FOLDER: &str = "ca";
/// The configuration that `codeco setup` writes.
const SETUP_FILE: &str = "/etc/codeco/hub.toml";
/// Interval at which a running hub looks for a backup to restore.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RESTART_TIME_MAX: Duration = Duration::from_secs(60);

/// The reason why a backup or a restore has failed. Unless it says otherwise, the hub's state is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The hub's configuration is invalid.
    #[error(transparent)]
    Config(#[from] codeco_fabric::process::ConfigError),
    /// The folder has no certificate authority.
    #[error("{} holds no hub; run this on the hub's machine, or name its folder with --state", .0.display())]
    NoHub(PathBuf),
    /// A file cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file or folder.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The backup cannot be written.
    #[error("the backup cannot be written: {0}")]
    Unwritable(io::Error),
    /// The keys in the backup might not match its certificates.
    #[error("the hub has renewed its certificates during the backup; repeat the command")]
    CredentialsChanged,
    /// The file is no whole backup.
    #[error("the backup is refused, because {0}; the hub's state is unchanged")]
    Damaged(&'static str),
    /// The hub could not read the restored files.
    #[error("the hub's state belongs to user {0}; run this command as that user")]
    OtherUser(u32),
    /// A checked backup lies in the state folder, and replaces the state at the hub's next start.
    #[error("a backup is waiting to be restored; restart the hub to complete that")]
    Pending,
}

impl BackupError {
    fn at(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::File { path: path.to_owned(), source }
    }
}

/// The folders that hold a hub's state.
#[derive(Debug, Clone)]
pub(crate) struct Folders {
    state: PathBuf,
    ca: PathBuf,
}

impl Folders {
    pub(crate) fn of(config: &HubConfig) -> Self {
        Self { state: config.state.clone(), ca: config.ca.clone() }
    }
}

/// The commands `backup` and `restore`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Write the hub's state to a file. Run it on the hub's machine; the hub may be running.
    ///
    /// The file holds the key of the certificate authority and propagated Secrets, so protect it. An existing file is
    /// replaced only by a complete backup.
    Backup(BackupArgs),
    /// Replace the hub's state with a backup. Run it on the hub's machine; a running hub restarts by itself.
    ///
    /// A damaged backup is refused. The replaced state is kept in a folder inside the new one.
    Restore(BackupArgs),
}

/// Arguments of `backup` and `restore`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// The backup file, or - for standard output or input.
    file: PathBuf,
    /// The hub's configuration file [default: /etc/codeco/hub.toml, if it exists].
    #[arg(long, env = "CODECO_HUB_CONFIG")]
    config: Option<PathBuf>,
    /// The hub's state folder [default: that of the configuration].
    #[arg(long, env = "CODECO_STATE")]
    state: Option<PathBuf>,
    /// The folder of its certificate authority [default: that of the configuration].
    #[arg(long, env = "CODECO_CA")]
    ca: Option<PathBuf>,
}

impl BackupArgs {
    fn folders(&self) -> Result<Folders, BackupError> {
        let mut config = self.config.clone();
        if config.is_none() && self.state.is_none() && Path::new(SETUP_FILE).exists() {
            config = Some(SETUP_FILE.into());
        }
        let options =
            HubOptions { config, state: self.state.clone(), ca: self.ca.clone(), ..HubOptions::default() };
        Ok(Folders::of(&options.layered()?.resolve()?))
    }

    fn is_standard_stream(&self) -> bool {
        self.file == Path::new("-")
    }
}

impl BackupCommand {
    /// Runs the command, and describes what it has done.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn run(&self) -> Result<String, BackupError> {
        match self {
            Self::Backup(args) => {
                let folders = args.folders()?;
                let count = if !args.is_standard_stream() {
                    back_up_to_file(&folders, &args.file)?
                } else if io::stdout().is_terminal() {
                    return Err(BackupError::Unwritable(io::Error::other("standard output is a terminal")));
                } else {
                    archive::write(&folders, BufWriter::new(io::stdout()))?
                };
                Ok(format!("backed up {count} files of {}", folders.state.display()))
            }
            Self::Restore(args) => {
                let folders = args.folders()?;
                if args.is_standard_stream() {
                    restore(&folders, io::stdin())?;
                } else {
                    restore(
                        &folders,
                        BufReader::new(File::open(&args.file).map_err(BackupError::at(&args.file))?),
                    )?;
                }
                let replaced = folders.state.join(swap::REPLACED);
                Ok(format!(
                    "restored the hub's state; the replaced one is in the newest folder named {}TIME",
                    replaced.display()
                ))
            }
        }
    }
}

/// A failure leaves an earlier backup of the same name as it was.
fn back_up_to_file(folders: &Folders, file: &Path) -> Result<usize, BackupError> {
    let partial = file.with_added_extension(format!("partial-{}", std::process::id()));
    let target = File::options().write(true).create_new(true).mode(PRIVATE).open(&partial);
    let target = target.map_err(BackupError::at(file))?;
    let written = archive::write(folders, BufWriter::new(&target)).and_then(|count| {
        target.sync_all().and_then(|()| fs::rename(&partial, file)).map_err(BackupError::at(file))?;
        Ok(count)
    });
    written.inspect_err(|_| drop(fs::remove_file(&partial)))
}

fn restore(folders: &Folders, source: impl Read) -> Result<(), BackupError> {
    let state = &folders.state;
    let at_state = BackupError::at(state);
    fs::create_dir_all(state).map_err(&at_state)?;
    let owner = fs::metadata(state.join("lock")).ok().map(|lock| lock.uid());
    if let Some(owner) = owner.filter(|owner| *owner != rustix::process::geteuid().as_raw()) {
        return Err(BackupError::OtherUser(owner));
    }
    // Only a running hub keeps this process from the lock.
    let lock = lock_state(state).ok();
    if swap::is_pending(state) {
        return Err(BackupError::Pending);
    }
    let unpacking = state.join(format!("{}-{}", swap::UNPACKING, std::process::id()));
    let staged = archive::unpack(source, &unpacking).and_then(|()| {
        swap::sync(state).and_then(|()| fs::rename(&unpacking, state.join(swap::READY))).map_err(&at_state)
    });
    staged.inspect_err(|_| drop(fs::remove_dir_all(&unpacking)))?;
    if lock.is_some() {
        return swap::complete(folders).map_err(at_state);
    }
    let deadline = Instant::now() + RESTART_TIME_MAX;
    while swap::is_pending(state) {
        if Instant::now() > deadline {
            return Err(BackupError::Pending);
        }
        std::thread::sleep(POLL_INTERVAL / 10);
    }
    Ok(())
}
