//! `codeco-agent give FOLDER USER`: changes the owner of a folder to a numeric user id. The kubelet creates
//! the agent's folder as root, and an image without a shell has no `chown`.

use std::ffi::OsString;
use std::os::unix::fs::chown;
use std::path::Path;
use std::process::ExitCode;

/// Runs the command. Only the folder itself changes owner; its contents were created by that user.
#[must_use]
pub fn run(arguments: &[OsString]) -> ExitCode {
    match give(arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("codeco-agent give: {error}");
            ExitCode::FAILURE
        }
    }
}

fn give(arguments: &[OsString]) -> Result<(), String> {
    let [folder, user] = arguments else { return Err("expected FOLDER USER".to_owned()) };
    let number = user.to_str().and_then(|user| user.parse::<u32>().ok());
    let number = number.ok_or_else(|| format!("found user {user:?}, expected a number such as 65532"))?;
    let folder = Path::new(folder);
    chown(folder, Some(number), Some(number)).map_err(|error| format!("{}: {error}", folder.display()))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn folder_is_given_to_a_user_and_wrong_words_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let own = std::fs::metadata(folder.path()).unwrap().uid();
        let words = |user: &str| [folder.path().into(), OsString::from(user)];
        // Any user may chown their own file to themselves.
        give(&words(&own.to_string())).unwrap();
        assert!(give(&words("nobody")).unwrap_err().contains("nobody"));
        assert!(give(&["/nowhere".into(), "1".into()]).unwrap_err().contains("/nowhere"));
        if own == 0 {
            give(&words("65532")).unwrap();
            assert_eq!(std::fs::metadata(folder.path()).unwrap().uid(), 65532);
        }
    }
}
