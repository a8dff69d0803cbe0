//! Options that name files and folders. They are found by their definitions, so a new option needs no care.

use std::any::TypeId;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::{OsStringValueParser, PathBufValueParser, StringValueParser, TypedValueParser as _};
use clap::{Arg, Args, Command, Parser};
use codeco_protocol::user_path::expand;
use serde::Serialize;
use serde_json::Value;

fn holds<T: 'static>(argument: &Arg) -> bool {
    argument.get_value_parser().type_id() == TypeId::of::<T>()
}

/// Returns `true` for a path, and for a text that is either a file's name or a word such as `in-cluster`.
fn is_path(argument: &Arg) -> bool {
    holds::<PathBuf>(argument)
        || argument.get_value_names().is_some_and(|names| names.iter().any(|name| name.as_str() == "FILE"))
}

fn expand_text(text: &str) -> String {
    expand(Path::new(text)).to_string_lossy().into_owned()
}

fn expanding(argument: Arg) -> Arg {
    if holds::<PathBuf>(&argument) {
        argument.value_parser(PathBufValueParser::new().map(|path| expand(&path)))
    } else if is_path(&argument) && holds::<String>(&argument) {
        argument.value_parser(StringValueParser::new().map(|text| expand_text(&text)))
    } else if is_path(&argument) && holds::<OsString>(&argument) {
        argument
            .value_parser(OsStringValueParser::new().map(|text| expand(Path::new(&text)).into_os_string()))
    } else {
        argument
    }
}

fn all_expanding(command: Command) -> Command {
    command.mut_args(expanding).mut_subcommands(all_expanding)
}

/// Parses a program's arguments and variables, and expands `~` in each path among them.
///
/// # Errors
/// As [`Parser::try_parse_from`].
pub fn parse_arguments<P: Parser>(arguments: impl IntoIterator<Item = OsString>) -> Result<P, clap::Error> {
    let mut command = all_expanding(P::command());
    let mut matches = command.try_get_matches_from_mut(arguments)?;
    P::from_arg_matches_mut(&mut matches).map_err(|error| error.format(&mut command))
}

/// Returns the keys of a configuration file that take paths.
fn path_keys<T: Args>() -> Vec<String> {
    let command = T::augment_args(Command::new("options"));
    let paths = command.get_arguments().filter(|argument| is_path(argument));
    paths.map(|argument| argument.get_id().as_str().replace('_', "-")).collect()
}

/// Expands `~` in the paths of a configuration file.
pub(super) fn expand_in_file<T: Args>(file: &mut Value) {
    for key in path_keys::<T>() {
        if let Some(Value::String(text)) = file.get_mut(&key) {
            *text = expand_text(text);
        }
    }
}

/// Returns a warning for each relative path that was probably meant from the folder of the configuration `file`.
/// Such a path counts from the working directory in every release, and a member's state may be there.
#[must_use]
pub fn path_warnings<T: Args + Serialize>(options: &T, file: Option<&Path>) -> Vec<String> {
    let Some(folder) = file.and_then(Path::parent) else { return Vec::new() };
    let options = serde_json::to_value(options).unwrap_or_default();
    let warning = |key: String| {
        let path = Path::new(options[&key].as_str()?);
        let beside = folder.join(path);
        (path.is_relative() && !path.exists() && beside.exists()).then(|| {
            format!(
                "{key}: {} counts from the working directory; did you mean {}?",
                path.display(),
                beside.display()
            )
        })
    };
    path_keys::<T>().into_iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::process::resolve_options;

    #[derive(Debug, Default, PartialEq, Args, Serialize, Deserialize)]
    #[serde(default, rename_all = "kebab-case")]
    struct Options {
        #[arg(long)]
        token_file: Option<PathBuf>,
        #[arg(long, value_name = "FILE")]
        kubeconfig: Option<String>,
        #[arg(long)]
        query: Option<String>,
    }

    #[derive(Debug, PartialEq, Parser)]
    enum Program {
        Run(Options),
    }

    #[test]
    fn tilde_is_expanded_in_the_paths_of_arguments_and_files_and_in_no_other_text() {
        let home = std::env::home_dir().unwrap();
        let expected = Options {
            token_file: Some(home.join("t")),
            kubeconfig: home.join("k").to_str().map(str::to_owned),
            query: Some("~/q".to_owned()),
        };
        let file: Options = toml::from_str("token-file = '~/t'\nkubeconfig = '~/k'\nquery = '~/q'").unwrap();
        assert_eq!(
            resolve_options(&Options::default(), Some((Path::new("a.toml"), file))).unwrap(),
            expected
        );
        let arguments =
            ["p", "run", "--token-file=~/t", "--kubeconfig=~/k", "--query=~/q"].map(OsString::from);
        assert_eq!(parse_arguments::<Program>(arguments).unwrap(), Program::Run(expected));
    }

    #[test]
    fn relative_path_that_exists_only_beside_the_file_is_warned_of() {
        let folder = tempfile::tempdir().unwrap();
        let options = Options { token_file: Some("a-token".into()), ..Options::default() };
        let warnings = || path_warnings(&options, Some(&folder.path().join("a.toml"))).concat();
        assert_eq!(warnings(), "");
        std::fs::write(folder.path().join("a-token"), "").unwrap();
        assert!(
            warnings().starts_with("token-file: a-token counts from the working directory"),
            "{}",
            warnings()
        );
    }
}
