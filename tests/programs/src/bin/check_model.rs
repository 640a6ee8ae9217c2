//! Random operations on a running cluster, and every answer held against the model of what S3 owes.
//!
//! `check_model --endpoint 127.0.0.1:9000 --access-key … --secret-key … --sequences 1000` runs so many sequences, each on
//! buckets of its own that are gone afterwards. A difference is printed with the shortest sequence that shows it, and with
//! its seed: `--seed S --sequences 1` runs that one again.
//!
//! Exit codes: 0 no difference, 1 there are some.

use clap::Parser;
use ringfort_tests::clients::options::ClientOptions;
use ringfort_tests::model::many::{self, Sequences};
use std::process::ExitCode;

/// Random operations against the model.
#[derive(Clone, Debug, Parser)]
#[command(name = "check_model")]
struct Options {
    #[command(flatten)]
    clients: ClientOptions,
    /// How many sequences, each with the next seed.
    #[arg(long, default_value_t = 100)]
    sequences: u64,
    /// How long a sequence is.
    #[arg(long, default_value_t = 60)]
    operations: usize,
    /// Ends after so many differences.
    #[arg(long, default_value_t = 3)]
    differences: usize,
}

#[tokio::main]
async fn main() -> ExitCode {
    let options = Options::parse();
    let (cluster, first_seed) = options.clients.begin();
    let wanted = Sequences {
        first_seed,
        count: options.sequences,
        operations: options.operations,
        has_large: true,
        clients: options.clients.clients,
        differences_max: options.differences,
    };
    let compared = many::run(&cluster, wanted).await;
    for difference in &compared.differences {
        println!("{difference}");
    }
    println!("{compared}");
    ExitCode::from(u8::from(!compared.differences.is_empty()))
}
