//! Loads the challenge's instances and their reference costs.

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
    pub(crate) figures: Figures,
}

/// Reference costs of an instance, from `reference_values.csv`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Figures {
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
pub(crate) fn find(folder: &Path, names: &[String]) -> Result<Vec<Instance>, Error> {
    let missing =
        |error| format!("{}: {error} (CODECO_DATA names the folder of public data)", folder.display());
    let mut names = names.to_vec();
    if names.is_empty() {
        for file in folder.read_dir().map_err(missing)? {
            let file = file.map_err(missing)?.file_name();
            let name = file.to_str().and_then(|file| file.strip_prefix("model_")?.strip_suffix(".txt"));
            names.extend(name.map(str::to_owned));
        }
        names.sort();
    }
    if names.is_empty() {
        return Err(missing(std::io::Error::other("there are no files model_*.txt")).into());
    }
    let path = folder.join("reference_values.csv");
    let table = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    names.into_iter().map(|name| read(folder, &table, name)).collect()
}

fn read(folder: &Path, table: &str, name: String) -> Result<Instance, Error> {
    let paths = ["model", "assignment"].map(|kind| folder.join(format!("{kind}_{name}.txt")));
    let problem = Arc::new(read_model(&paths[0])?);
    let before = read_assignment(&paths[1], &problem)?;
    let figures = figures(table, &name).ok_or(format!("reference_values.csv: no figures of {name}"))?;
    Ok(Instance { name, problem, before, paths, figures })
}

fn figures(table: &str, name: &str) -> Option<Figures> {
    let mut lines = table.lines().map(|line| line.split(',').map(str::trim).collect::<Vec<_>>());
    let head = lines.next()?;
    let line = lines.find(|line| line.first() == Some(&name))?;
    let cell = |column: &str| -> Option<f64> {
        line.get(head.iter().position(|name| *name == column)?)?.parse().ok()
    };
    Some(Figures {
        initial: cell("initial")?,
        bound: cell("trivial_lb")?.max(cell("gurobi1h_lb").unwrap_or(0.0)),
        best: cell("best_published_usable")?,
        winner: cell("s41_300s")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_take_the_higher_bound_and_do_without_the_one_that_is_missing() {
        let table = "instance,initial,trivial_lb,gurobi1h_lb,best_published_usable,s41_300s\n\
                     a,900,0,118,167,329\nb,800,50,,60,70\n";
        assert_eq!(
            figures(table, "a"),
            Some(Figures { initial: 900.0, bound: 118.0, best: 167.0, winner: 329.0 })
        );
        assert_eq!(figures(table, "b").map(|figures| figures.bound), Some(50.0));
        assert_eq!(figures(table, "c"), None);
    }
}
