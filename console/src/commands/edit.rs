//! `codeco edit`: changes the manifest of an application in an editor.

use std::io::Write as _;
use std::path::Path;
use std::process::Command;

use clap::Args;
use codeco_protocol::api::{CodecoApp, codes, load_manifests};

use super::AppArg;
use super::apply::apply_all;
use super::bypass::BypassArg;
use super::manifests::{read_text, to_yaml};
use super::scale::stored;
use super::waiting::WaitArgs;
use crate::failure::{ExitClass, Failure};
use crate::session::Session;
use crate::shell_word::quoted;

/// The variables that name the editor, in kubectl's order.
const EDITOR_VARIABLES: [&str; 2] = ["KUBE_EDITOR", "EDITOR"];

/// Arguments of `edit`.
#[derive(Debug, Args)]
pub(crate) struct EditArgs {
    #[command(flatten)]
    app: AppArg,
    #[command(flatten)]
    wait: WaitArgs,
    #[command(flatten)]
    bypass: BypassArg,
}

fn run_editor(file: &Path) -> Result<(), Failure> {
    let named = EDITOR_VARIABLES.iter().filter_map(|name| std::env::var(name).ok()).find(|it| !it.is_empty());
    let editor = named.unwrap_or_else(|| "vi".to_owned());
    // The variable may have options, so a shell splits it. The path stays one argument.
    let status = Command::new("sh").arg("-c").arg(format!("{editor} \"$1\"")).arg("sh").arg(file).status()?;
    if status.success() {
        return Ok(());
    }
    let message = format!("the editor `{editor}` failed ({status}); nothing was changed");
    Err(Failure::new(ExitClass::Error, codes::USAGE, message).next("name your editor in the variable EDITOR"))
}

/// Reads the edited file, which must still hold the application `before`.
fn read_edited(
    file: &Path,
    before: &[CodecoApp],
    session: &mut Session<'_>,
) -> Result<Vec<CodecoApp>, Failure> {
    let text = read_text(file, session)?;
    let apps = load_manifests(&file.display().to_string(), &text).map_err(Failure::manifests)?;
    let name = |app: &CodecoApp| (app.metadata.namespace.clone(), app.metadata.name.clone());
    if apps.iter().map(name).eq(before.iter().map(name)) {
        return Ok(apps);
    }
    Err(Failure::usage("the name and the namespace cannot be edited; nothing was changed"))
}

impl EditArgs {
    pub(super) fn run(self, session: &mut Session<'_>) -> Result<(), Failure> {
        let (namespace, name) = self.app.names()?;
        let client = self.bypass.client(session)?;
        let (before, generation) = stored(&client, &namespace, &name)?;
        let text: String = before.iter().map(to_yaml).collect::<Result<_, _>>()?;
        let mut file =
            tempfile::Builder::new().prefix(&format!("codeco-{name}-")).suffix(".yaml").tempfile()?;
        file.write_all(text.as_bytes())?;
        let path = file.into_temp_path();
        let edited = run_editor(&path).and_then(|()| read_edited(&path, &before, session));
        let outcome = match edited {
            Ok(apps) if apps == before => return Ok(writeln!(session.stdout, "app/{name} unchanged")?),
            Ok(apps) => apply_all(session, &client.expecting(generation), None, &apps, &[], &self.wait),
            Err(failure) => Err(failure),
        };
        if outcome.is_err() && std::fs::read(&path).is_ok_and(|bytes| bytes != text.as_bytes()) {
            let kept = quoted(&path.keep().map_err(|error| error.error)?.display().to_string());
            writeln!(session.stderr, "Your changes are saved. To apply them later: codeco apply -f {kept}")?;
        }
        outcome
    }
}
