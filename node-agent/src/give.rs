//! `codeco-agent give FOLDER USER [--stay]`: changes the owner of a folder to a numeric user id. The kubelet creates
//! the agent's folder as root, and an image without a shell has no `chown`.

use std::ffi::OsString;
use std::os::unix::fs::chown;
use std::path::Path;
use std::process::ExitCode;

/// Runs the command. Only the folder itself changes owner; its contents were created by that user.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let stays = arguments.last().is_some_and(|last| last == "--stay");
    match give(&arguments[..arguments.len() - usize::from(stays)]) {
        Ok(()) if stays => stay(),
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("codeco-agent give: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Waits for `SIGTERM`. The kubelet would restart an ordinary container that ends.
fn stay() -> ExitCode {
    let wait = async {
        tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate()).ok()?.recv().await
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    runtime.ok().and_then(|runtime| runtime.block_on(wait)).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn give(arguments: &[OsString]) -> Result<(), String> {
    let [folder, user] = arguments else { return Err("expected FOLDER USER".to_owned()) };
    let user_id = user.to_str().and_then(|user| user.parse::<u32>().ok());
    let user_id = user_id.ok_or_else(|| format!("found user {user:?}, expected a number such as 65532"))?;
    let folder = Path::new(folder);
    // The group id is set to the same number.
    chown(folder, Some(user_id), Some(user_id)).map_err(|error| format!("{}: {error}", folder.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn give_changes_the_owner_and_names_invalid_arguments() {
        let folder = tempfile::tempdir().unwrap();
        let own_uid = std::fs::metadata(folder.path()).unwrap().uid();
        let arguments = |user: &str| [folder.path().into(), OsString::from(user)];
        // Any user may chown their own file to themselves.
        give(&arguments(&own_uid.to_string())).unwrap();
        assert!(give(&arguments("nobody")).unwrap_err().contains("nobody"));
        assert!(give(&["/nowhere".into(), "1".into()]).unwrap_err().contains("/nowhere"));
        if own_uid == 0 {
            give(&arguments("65532")).unwrap();
            assert_eq!(std::fs::metadata(folder.path()).unwrap().uid(), 65532);
        }
    }
}
