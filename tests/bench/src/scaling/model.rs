//! `scaling-model`: trains the scaler's model, and writes its weights as the source file that ships.
//!
//! It learns only from the first halves of the Crane series, whose licence allows that.

use std::path::PathBuf;

use codeco_learning::scaling::model::{OUTPUTS, UNITS};
use codeco_training::train_scaler;

use super::{data, examples};
use crate::public_data::data_folder;
use crate::testbed::Error;

const STEPS: u32 = 6_000;

const HEADER: &str = "\
//! The weights of the scaler's model. This file is generated:
//! `codeco-bench scaling-model --write cores/learning/src/scaling/weights.rs`.
//!
//! Credit: the model is trained on the first halves of ten monitoring series of the Crane project
//! (<https://github.com/gocrane/crane>, commit 2b0ddae8, `pkg/prediction/dsp/test_data`; Apache License 2.0).

#![allow(clippy::approx_constant)]

use super::model::{INPUTS, OUTPUTS, UNITS};
";

/// Options of `scaling-model`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Folder of series as for `scaling`. Only the files `crane*.csv` are used.
    #[arg(long, env = "CODECO_DATA")]
    data: Option<PathBuf>,
    /// Write the weights to this file. The program has `cores/learning/src/scaling/weights.rs`.
    #[arg(long, value_name = "FILE")]
    write: PathBuf,
}

/// Returns `true` for a series whose first half the shipped model has seen.
pub(super) fn is_trained_on(series: &str) -> bool {
    series.starts_with("crane")
}

/// Runs the training.
pub(crate) fn run(options: &Options, seed: u64) -> Result<(), Error> {
    let folder = data_folder(options.data.as_deref())?;
    let mut all = data::read_all(folder)?;
    all.retain(|series| is_trained_on(&series.name));
    if all.is_empty() {
        return Err(format!("{}: found no file crane*.csv", folder.display()).into());
    }
    let examples: Vec<_> = all.iter().flat_map(examples::of_first_half).collect();
    eprintln!("scaling-model: {STEPS} steps on {} examples of {} series", examples.len(), all.len());
    let weights = train_scaler(&examples, STEPS, seed).ok_or("training produced no usable weights")?;
    let source = [
        HEADER.to_owned(),
        matrix("LINEAR: [[f32; OUTPUTS]; INPUTS]", &weights.linear, OUTPUTS),
        constant("BIAS: [f32; OUTPUTS]", &row(&weights.bias)),
        matrix("HIDDEN: [[f32; UNITS]; INPUTS]", &weights.hidden, UNITS),
        constant("HIDDEN_BIAS: [f32; UNITS]", &row(&weights.hidden_bias)),
        matrix("OUTPUT: [[f32; OUTPUTS]; UNITS]", &weights.output, OUTPUTS),
    ];
    let path = options.write.display();
    std::fs::write(&options.write, source.concat()).map_err(|error| format!("{path}: {error}"))?;
    eprintln!("scaling-model: wrote {path}");
    Ok(())
}

fn row(values: &[f32]) -> String {
    format!("[{}]", values.iter().map(|value| format!("{value:.4}")).collect::<Vec<_>>().join(", "))
}

fn matrix(declaration: &str, values: &[f32], columns: usize) -> String {
    let rows: Vec<_> = values.chunks(columns).map(row).collect();
    constant(declaration, &format!("[\n    {},\n]", rows.join(",\n    ")))
}

fn constant(declaration: &str, value: &str) -> String {
    format!("\n#[rustfmt::skip]\npub(super) const {declaration} = {value};\n")
}
