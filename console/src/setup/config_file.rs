//! The configuration file of a member. A file that exists is the user's: it gains the keys that the command names, and
//! loses a value only with `--overwrite`.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use codeco_protocol::atomic_file::{self, Durability};
use codeco_protocol::text;
use serde::de::DeserializeOwned;
use toml::{Table, Value};

use super::{failed, refused};
use crate::failure::Failure;
use crate::session::Session;

const FILE_LEN_MAX: usize = 1 << 20;
/// Maximum number of old copies beside a file.
const COPIES_MAX: u32 = 1_000;
const HEADING: &str = "# Written by `codeco setup`, and yours to edit. Restart the unit after a change.\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change {
    None,
    New,
    Extended,
    Overwritten,
}

/// A file as it is planned.
#[derive(Debug)]
pub(super) struct ConfigFile {
    path: PathBuf,
    text: String,
    change: Change,
}

impl ConfigFile {
    /// Plans a file with the `given` keys. Only a new one also gets those of `found`, which sees the given ones.
    pub(super) fn plan(
        path: &Path,
        given: Table,
        may_overwrite: bool,
        found: impl FnOnce(&Table) -> Result<Table, Failure>,
    ) -> Result<Self, Failure> {
        let planned = |text, change| Ok(Self { path: path.to_owned(), text, change });
        let unusable =
            |why: String| refused(format!("{}: {why}", path.display()), "correct or remove the file");
        let old = match text::read_file(path, FILE_LEN_MAX) {
            Ok(old) => old,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let mut table = found(&given)?;
                table.extend(given);
                return planned(format!("{HEADING}{table}"), Change::New);
            }
            Err(error) => return Err(unusable(error.to_string())),
        };
        let mut table = old.parse::<Table>().map_err(|error| unusable(error.to_string()))?;
        let differing = |(key, wanted): (&String, &Value)| {
            let present = table.get(key).filter(|present| *present != wanted)?;
            Some(format!("{key} = {present}, not {wanted}"))
        };
        let conflicts: Vec<String> = given.iter().filter_map(differing).collect();
        if conflicts.is_empty() {
            let added: Table = given.into_iter().filter(|(key, _)| !table.contains_key(key)).collect();
            if added.is_empty() {
                return planned(old, Change::None);
            }
            return planned(format!("{}\n{added}", old.trim_end()), Change::Extended);
        }
        if !may_overwrite {
            let message = format!("{} has {}", path.display(), conflicts.join("; "));
            return Err(refused(message, "edit the file, or add --overwrite, which keeps a copy of it"));
        }
        table.extend(given);
        planned(format!("{HEADING}{table}"), Change::Overwritten)
    }

    /// Returns the configuration that the member will read.
    pub(super) fn resolve<O: DeserializeOwned, C, E: ToString>(
        &self,
        resolve: impl FnOnce(&O) -> Result<C, E>,
    ) -> Result<C, Failure> {
        let options = toml::from_str::<O>(&self.text).map_err(|error| error.to_string());
        options.and_then(|options| resolve(&options).map_err(|error| error.to_string())).map_err(|why| {
            refused(format!("{} would not be valid: {why}", self.path.display()), "correct that value")
        })
    }

    pub(super) fn is_changed(&self) -> bool {
        self.change != Change::None
    }

    /// Writes the file if it changes, and says what has happened to it.
    pub(super) fn write(&self, session: &mut Session<'_>) -> Result<(), Failure> {
        let outcome = self.save().map_err(|error| failed(format!("{}: {error}", self.path.display())))?;
        Ok(writeln!(session.stderr, "{} {outcome}", self.path.display())?)
    }

    fn save(&self) -> io::Result<String> {
        let outcome = match self.change {
            Change::None => return Ok("is kept as it is".to_owned()),
            Change::New => "is written".to_owned(),
            Change::Extended => "has gained the new keys".to_owned(),
            Change::Overwritten => format!("is changed; the old one is {}", self.keep_copy()?.display()),
        };
        replace(&self.path, &self.text)?;
        Ok(outcome)
    }

    fn keep_copy(&self) -> io::Result<PathBuf> {
        let mut names = (1..=COPIES_MAX).map(|number| self.path.with_extension(format!("toml.{number}")));
        let free =
            names.find(|name| !name.exists()).ok_or_else(|| io::Error::other("too many old copies"))?;
        fs::copy(&self.path, &free)?;
        Ok(free)
    }
}

/// Writes a file in one step. One that exists may be a link, or closed to others, and stays so.
pub(super) fn replace(path: &Path, text: &str) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let mode = fs::metadata(&target).map_or(0o644, |old| old.mode() & 0o777);
    Ok(atomic_file::replace(&target, text.as_bytes(), mode, Durability::Synced)?)
}

/// Reads `KEY=VALUE` as keys of the options `O`. A value is TOML, a text without quotes, or a list with commas.
pub(super) fn settings<O: DeserializeOwned>(texts: &[String]) -> Result<Table, Failure> {
    let mut all = Table::new();
    for text in texts {
        let wrong = |why: &str| Failure::usage(format!("--set {text}: {why}"));
        let (key, value) = text.split_once('=').ok_or_else(|| wrong("expected KEY=VALUE"))?;
        if key == "join" {
            return Err(Failure::usage("--set join: a token belongs in no file").next("set CODECO_JOIN"));
        }
        let as_toml = format!("value = {value}").parse::<Table>().ok().and_then(|mut it| it.remove("value"));
        let as_list = Value::Array(value.split(',').map(Value::from).collect());
        let fit = |value: Value| {
            let one = Table::from_iter([(key.to_owned(), value)]);
            toml::from_str::<O>(&one.to_string()).map(|_| one).map_err(|error| error.message().to_owned())
        };
        let fitting = fit(as_toml.unwrap_or_else(|| value.into()))
            .or_else(|why| fit(value.into()).or_else(|_| fit(as_list)).map_err(|_| why));
        all.extend(fitting.map_err(|why| wrong(&why))?);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use codeco_node_agent::agent::AgentOptions;

    use super::*;

    fn plan(path: &Path, given: &str, may_overwrite: bool) -> Result<ConfigFile, Failure> {
        ConfigFile::plan(path, given.parse().unwrap(), may_overwrite, |_| Ok("link = '1G'".parse().unwrap()))
    }

    #[test]
    fn users_file_keeps_its_comments_and_loses_a_value_only_on_request() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("agent.toml");
        let read = |name: &str| fs::read_to_string(folder.path().join(name)).unwrap();
        fs::write(&path, "name = 'a' # mine").unwrap();

        assert!(!plan(&path, "name = 'a'", false).unwrap().is_changed());
        plan(&path, "name = 'a'\ncpu = '2'", false).unwrap().save().unwrap();
        let extended = read("agent.toml");
        assert_eq!(extended, "name = 'a' # mine\ncpu = \"2\"\n");

        let refusal = plan(&path, "name = 'b'", false).unwrap_err().to_text();
        assert!(refusal.contains("name = \"a\", not \"b\"") && refusal.contains("--overwrite"), "{refusal}");
        plan(&path, "name = 'b'", true).unwrap().save().unwrap();
        plan(&path, "name = 'c'", true).unwrap().save().unwrap();
        assert_eq!(read("agent.toml.1"), extended);
        assert_eq!(read("agent.toml").parse::<Table>().unwrap(), "name = 'c'\ncpu = '2'".parse().unwrap());
    }

    #[test]
    fn new_file_gets_what_was_found_unless_it_was_given() {
        let folder = tempfile::tempdir().unwrap();
        let link = |given| {
            let file = plan(&folder.path().join("agent.toml"), given, false).unwrap();
            file.resolve(|options: &AgentOptions| options.link.clone().ok_or("none")).unwrap()
        };
        assert_eq!((link(""), link("link = '5M'")), ("1G".to_owned(), "5M".to_owned()));
    }

    #[test]
    fn setting_takes_the_type_of_its_key() {
        let read = |text: &str| settings::<AgentOptions>(&[text.to_owned()]);
        for (text, meant) in [
            ("lease-ms=5000", "lease-ms = 5000"),
            ("link=1G", "link = '1G'"),
            ("name=17", "name = '17'"),
            ("labels=a=b,c=d", "labels = ['a=b', 'c=d']"),
        ] {
            assert_eq!(read(text).unwrap(), meant.parse().unwrap());
        }
        for wrong in ["link", "lnk=1G", "lease-ms=soon", "join=secret"] {
            assert!(read(wrong).is_err(), "{wrong}");
        }
    }
}
