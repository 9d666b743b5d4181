//! `raftkeeper-load`, a load generator for any server that implements the ZooKeeper client protocol.
//!
//! `run` measures throughput and latency with a fixed number of outstanding requests per connection, `preload` fills
//! the tree, and `idle` holds sessions open. Results are printed as JSON lines. Measuring the server's CPU and memory
//! is left to the caller.

mod channel;
mod histogram;
mod idle;
mod layout;
mod options;
mod pipeline;
mod preload;
mod report;
mod run;
mod wire;
mod worker;
mod workload;

use std::process::ExitCode;

use options::{Command, Options};

fn main() -> ExitCode {
    let options = match Options::from_arguments() {
        Ok(options) => options,
        Err(error) => {
            eprintln!("raftkeeper-load: {error}\n\n{}", options::USAGE);
            return ExitCode::from(2);
        }
    };
    let outcome = match options.command {
        Command::Run => run::run(&options),
        Command::Preload => preload::preload(&options),
        Command::Idle => idle::idle(&options),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("raftkeeper-load: {error}");
            ExitCode::FAILURE
        }
    }
}
