//! The hub as a standalone program.

fn main() -> std::process::ExitCode {
    codeco_hub::program::main()
}
