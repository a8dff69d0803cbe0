//! An external solution checker that shares no code with ours, not even the file parser.

use std::path::{Path, PathBuf};
use std::process::Command;

use codeco_workloads::reassignment::write_assignment;

use super::Error;
use super::instances::Instance;

/// A Python program that takes a model, the initial assignment and the new one. It prints `cost NUMBER …`,
/// and fails if the new assignment violates a constraint.
pub(crate) struct Judge {
    program: PathBuf,
    folder: tempfile::TempDir,
}

impl Judge {
    /// Returns the given checker, or else the one next to the data if it exists and can run.
    pub(crate) fn find(program: Option<&Path>, data: &Path) -> Result<Option<Self>, Error> {
        let default_program = data.join("../tools/roadef_check.py");
        let judge = |program: &Path| -> Result<Self, Error> {
            Ok(Self { program: program.to_owned(), folder: tempfile::tempdir()? })
        };
        match program {
            Some(program) => Ok(Some(judge(program)?)),
            None if !default_program.exists() => Ok(None),
            None => {
                // Without arguments the checker prints its usage, or an error if a dependency is missing.
                let output = Command::new("python3").arg(&default_program).output()?;
                let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
                if let Some(error) = stderr.lines().find(|line| line.contains("Error:")) {
                    eprintln!(
                        "codeco-bench: skipping the external checker: {}: {error}",
                        default_program.display()
                    );
                    return Ok(None);
                }
                Ok(Some(judge(&default_program)?))
            }
        }
    }

    /// Returns the cost of an assignment according to the checker.
    pub(crate) fn cost(&self, instance: &Instance, assignment: &[u32]) -> Result<u64, Error> {
        let path = self.folder.path().join("new");
        write_assignment(&path, assignment)?;
        let output = Command::new("python3").arg(&self.program).args(&instance.paths).arg(&path).output()?;
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let cost = stdout.split_whitespace().skip_while(|word| *word != "cost").nth(1);
        match cost.and_then(|cost| cost.parse().ok()) {
            Some(cost) if output.status.success() => Ok(cost),
            _ => {
                let stderr = String::from_utf8_lossy(&output.stderr);
                let (name, program) = (&instance.name, self.program.display());
                Err(format!("{name}: {program} says: {} {}", stdout.trim(), stderr.trim()).into())
            }
        }
    }
}
