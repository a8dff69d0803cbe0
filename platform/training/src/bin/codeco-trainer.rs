//! The trainer beside the standalone agent. `codeco` has it as a hidden subcommand.

fn main() -> std::process::ExitCode {
    codeco_training::trainer()
}
