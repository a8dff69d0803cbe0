//! The options of `codeco get` that are expressions, and the end of a list that has any.

use clap::Args;
use codeco_api::Question;
use codeco_protocol::api::{List, QueryView};

use crate::failure::Failure;
use crate::object::Kind;
use crate::render::queries::{footer, table};
use crate::session::Session;

/// The kinds whose lists take expressions.
const KINDS: [Kind; 4] = [Kind::Node, Kind::Source, Kind::Replica, Kind::App];

/// Expressions in CEL over the fields of `-o json`.
#[derive(Debug, Default, Args)]
pub(super) struct QueryArgs {
    /// Show only nodes, sources, replicas or apps for which this expression in CEL is true, such as 'state ==
    /// "Stale"'. The fields are those of -o json.
    #[arg(long = "where", value_name = "EXPR")]
    condition: Option<String>,
    /// Show these fields or expressions, separated by commas, such as name,labels.zone.
    #[arg(long, value_name = "EXPRS", conflicts_with = "watch")]
    columns: Option<String>,
    /// Count the objects by these fields or expressions, separated by commas, such as cluster,state.
    #[arg(long, value_name = "EXPRS", conflicts_with_all = ["columns", "watch", "limit"])]
    count_by: Option<String>,
}

impl QueryArgs {
    pub(super) fn question(&self) -> Question {
        Question {
            condition: self.condition.clone(),
            columns: self.columns.clone(),
            count_by: self.count_by.clone(),
        }
    }

    /// Returns `true` if the member computes the rows that are printed.
    pub(super) fn shapes_output(&self) -> bool {
        self.columns.is_some() || self.count_by.is_some()
    }

    /// Refuses expressions for a list that does not take them.
    pub(super) fn check(&self, kind: Kind, name: Option<&str>) -> Result<(), Failure> {
        let options = "--where, --columns and --count-by";
        if self.question().is_empty() {
            Ok(())
        } else if !KINDS.contains(&kind) {
            let message =
                format!("{options} are not for {}, but for nodes, sources, replicas and apps", kind.plural());
            Err(Failure::usage(message))
        } else if name.is_some() && kind != Kind::Source {
            // The command picks such a name itself, after the member has counted.
            Err(Failure::usage(format!("{options} take no name of a {kind}"))
                .next("select it with --where, --node or --app"))
        } else {
            Ok(())
        }
    }
}

/// Prints the rows or counts of a query, and its footer. That goes to standard error, so that pipes get only rows.
pub(super) fn print_result<T>(
    session: &mut Session<'_>,
    list: &List<T>,
    query: &QueryView,
) -> Result<(), Failure> {
    session.stdout.write_all(table(query).as_bytes())?;
    session.stdout.flush()?;
    session.stderr.write_all(footer(query).as_bytes())?;
    if list.continue_from.is_some() {
        writeln!(session.stderr, "More objects match; those after the limit are not counted.")?;
    }
    Ok(())
}
