//! Paths as users write them. A shell expands `~` only at the start of a word, so it arrives unexpanded from
//! `--file=~/a`, from a file of options, and from a unit's variables.

use std::path::{Path, PathBuf};

/// Replaces a leading `~` by the user's home folder. A relative path stays relative to the working directory.
#[must_use]
pub fn expand(path: &Path) -> PathBuf {
    // Releases up to 0.2.0 took `~` for the name of a folder, and may have left a member's state there.
    if !path.starts_with("~") || path.exists() {
        return path.to_owned();
    }
    std::env::home_dir().map_or_else(|| path.to_owned(), |home| under(&home, path))
}

fn under(home: &Path, path: &Path) -> PathBuf {
    home.components().chain(path.components().skip(1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leading_tilde_stands_for_the_home_folder() {
        for (path, expected) in [("~", "/home/a"), ("~/", "/home/a"), ("~//b/c", "/home/a/b/c")] {
            assert_eq!(under(Path::new("/home/a"), Path::new(path)), Path::new(expected));
        }
        for path in ["~b/c", "./~/b", "b/~", "/~", "-", ""] {
            assert_eq!(expand(Path::new(path)).as_os_str(), path);
        }
    }
}
