//! Fuzzing tool: `codeco-fuzz seeds FOLDER` writes the seeds (valid starting inputs) of all targets;
//! `codeco-fuzz run TARGET FILE…` replays inputs.

use std::path::Path;
use std::process::ExitCode;

use codeco_fuzz::{TARGETS, target};

const USAGE: &str = "usage: codeco-fuzz seeds FOLDER | codeco-fuzz run TARGET FILE… | codeco-fuzz list";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let result = match arguments[..] {
        ["seeds", folder] => seeds(Path::new(folder)),
        ["run", name, ref files @ ..] => run(name, files),
        ["list"] => {
            TARGETS.iter().for_each(|target| println!("{}", target.name));
            Ok(())
        }
        _ => Err(USAGE.to_owned()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            eprintln!("{problem}");
            ExitCode::FAILURE
        }
    }
}

/// Writes one file per seed, in one folder per target.
fn seeds(folder: &Path) -> Result<(), String> {
    for target in TARGETS {
        let folder = folder.join(target.name);
        std::fs::create_dir_all(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
        for (number, seed) in (target.seeds)().iter().enumerate() {
            let file = folder.join(format!("seed-{number:02}"));
            std::fs::write(&file, seed).map_err(|e| format!("{}: {e}", file.display()))?;
        }
    }
    Ok(())
}

fn run(name: &str, files: &[&str]) -> Result<(), String> {
    let target =
        target(name).ok_or_else(|| format!("there is no target {name:?}: see `codeco-fuzz list`"))?;
    for file in files {
        let input = std::fs::read(file).map_err(|e| format!("{file}: {e}"))?;
        println!("{file}: {} bytes", input.len());
        (target.run)(&input);
    }
    Ok(())
}
