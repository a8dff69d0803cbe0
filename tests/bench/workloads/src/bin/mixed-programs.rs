//! Writes the small cases of the `mixed` benchmark as integer programs, so that a solver can prove their
//! optimal costs.

use std::path::PathBuf;

use clap::Parser;
use codeco_workloads::mixed::{case, program};

/// Writes a file `SEED.lp` for each case; `tests/bench/workloads/optima/prove.py` solves them.
#[derive(Debug, Parser)]
#[command(name = "mixed-programs")]
struct Arguments {
    /// Output directory.
    folder: PathBuf,
    /// Number of cases.
    #[arg(default_value_t = 42)]
    cases: u64,
}

fn main() -> std::io::Result<()> {
    let Arguments { folder, cases } = Arguments::parse();
    std::fs::create_dir_all(&folder)?;
    for seed in 0..cases {
        std::fs::write(folder.join(format!("{seed}.lp")), program(&case(seed)))?;
    }
    Ok(())
}
