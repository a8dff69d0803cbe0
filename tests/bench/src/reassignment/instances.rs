//! Loads the instances of the ROADEF/EURO challenge 2012, and their reference costs.

use std::path::Path;
use std::sync::Arc;

use codeco_solver::Problem;
use codeco_workloads::reassignment::{read_assignment, read_model};

use super::Error;

/// One instance of the challenge.
pub(crate) struct Instance {
    /// Its name, such as `b_1`.
    pub(crate) name: String,
    /// The placement problem.
    pub(crate) problem: Arc<Problem>,
    /// The initial assignment.
    pub(crate) before: Vec<u32>,
    /// Paths of the model file and the initial assignment file.
    pub(crate) paths: [std::path::PathBuf; 2],
    /// Reference costs.
    pub(crate) reference: ReferenceCosts,
}

/// Reference costs of an instance, from `reference_values.csv`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct ReferenceCosts {
    /// Cost of the initial assignment.
    pub(crate) initial: f64,
    /// Lower bound on the cost: the tighter of two bounds.
    pub(crate) bound: f64,
    /// Best published cost that is above the lower bound.
    pub(crate) best: f64,
    /// Cost reached by the winner (team S41) after 300 s.
    pub(crate) winner: f64,
}

/// Reads the named instances from a folder, or all instances if `names` is empty.
pub(crate) fn load(folder: &Path, names: &[String]) -> Result<Vec<Instance>, Error> {
    let folder_error =
        |error| format!("{}: {error} (CODECO_DATA names the folder of public data)", folder.display());
    let mut names = names.to_vec();
    if names.is_empty() {
        for file in folder.read_dir().map_err(folder_error)? {
            let file = file.map_err(folder_error)?.file_name();
            let name = file.to_str().and_then(|file| file.strip_prefix("model_")?.strip_suffix(".txt"));
            names.extend(name.map(str::to_owned));
        }
        names.sort();
    }
    if names.is_empty() {
        return Err(folder_error(std::io::Error::other("there are no files model_*.txt")).into());
    }
    let path = folder.join("reference_values.csv");
    let table = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    names.into_iter().map(|name| read(folder, &table, name)).collect()
}

/// Reads one instance. `table` is the text of `reference_values.csv`.
fn read(folder: &Path, table: &str, name: String) -> Result<Instance, Error> {
    let paths = ["model", "assignment"].map(|kind| folder.join(format!("{kind}_{name}.txt")));
    let problem = Arc::new(read_model(&paths[0])?);
    let before = read_assignment(&paths[1], &problem)?;
    let figures = reference_costs(table, &name)
        .ok_or(format!("reference_values.csv: no reference costs for {name}"))?;
    Ok(Instance { name, problem, before, paths, reference: figures })
}

/// Looks up the reference costs of an instance in the CSV text.
fn reference_costs(table: &str, name: &str) -> Option<ReferenceCosts> {
    let mut lines = table.lines().map(|line| line.split(',').map(str::trim).collect::<Vec<_>>());
    let header = lines.next()?;
    let line = lines.find(|line| line.first() == Some(&name))?;
    let cell = |column: &str| -> Option<f64> {
        line.get(header.iter().position(|name| *name == column)?)?.parse().ok()
    };
    Some(ReferenceCosts {
        initial: cell("initial")?,
        // The two lower bounds (`lb`): a trivial one, and one from the solver Gurobi, which may be missing.
        bound: cell("trivial_lb")?.max(cell("gurobi1h_lb").unwrap_or(0.0)),
        best: cell("best_published_usable")?,
        winner: cell("s41_300s")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_costs_use_the_highest_available_bound() {
        let table = "instance,initial,trivial_lb,gurobi1h_lb,best_published_usable,s41_300s\n\
                     a,900,0,118,167,329\nb,800,50,,60,70\n";
        assert_eq!(
            reference_costs(table, "a"),
            Some(ReferenceCosts { initial: 900.0, bound: 118.0, best: 167.0, winner: 329.0 })
        );
        assert_eq!(reference_costs(table, "b").map(|figures| figures.bound), Some(50.0));
        assert_eq!(reference_costs(table, "c"), None);
    }
}
