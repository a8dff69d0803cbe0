//! Manual pages, which hold the same texts as `--help`.

use std::io;
use std::path::Path;

use clap::Command;
use clap_mangen::Man;

use crate::failure::Failure;

/// Writes a page for `command` and for each command below it into `folder`.
pub(crate) fn write_pages(command: Command, folder: &Path) -> Result<(), Failure> {
    let mut command = command.disable_help_subcommand(true);
    // Building gives each command its full name and the global options.
    command.build();
    let written = std::fs::create_dir_all(folder).and_then(|()| write_tree(&command, folder));
    Ok(written.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", folder.display())))?)
}

fn write_tree(command: &Command, folder: &Path) -> io::Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    // The version stands in for the date, so that one program always gives the same pages.
    Man::new(command.clone()).date(version).source("CODECO").manual("CODECO Manual").generate_to(folder)?;
    let mut visible = command.get_subcommands().filter(|below| !below.is_hide_set());
    visible.try_for_each(|below| write_tree(below, folder))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::Cli;

    #[test]
    fn commands_of_every_depth_have_a_page_with_their_options_and_variables() {
        let folder = tempfile::tempdir().unwrap();
        let pages = folder.path().join("man1");
        assert!(write_pages(Cli::command(), &pages).is_ok());
        let page = |name: &str| std::fs::read_to_string(pages.join(name)).unwrap();
        assert!(page("codeco.1").contains(r"codeco\-agent(1)"));
        assert!(page("codeco-agent.1").contains("CODECO_JOIN"));
        assert!(page("codeco-token-create.1").contains(r"\-\-founds"));
        assert!(page("codeco-token-create.1").contains(r"\-\-contexts"));
        assert!(!pages.join("codeco-help.1").exists());
    }
}
