//! The standalone node agent binary.

fn main() -> std::process::ExitCode {
    codeco_node_agent::program::main(codeco_node_agent::program::Trainer::Beside)
}
