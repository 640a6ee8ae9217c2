//! Holds histories that clients of real processes wrote down against what Ringfort promises of keys and listings.
//!
//! `check_history [--steps N] FILE...` reads JSON lines (`recorded/line.rs` says which), prints every broken promise with
//! the operations that show it, and one line of counts, as JSON. N, 5,000,000 by default, bounds the states of one key
//! that are looked at before it counts as undecided.
//!
//! Exit codes: 0 all is well, 1 a promise is broken, 2 the history cannot be read, 3 some key could not be decided.

#![allow(
    clippy::disallowed_methods,
    reason = "it reads what others wrote down; nothing of a node's disk"
)]

use ringfort_tests::recorded::line::Line;
use ringfort_tests::recorded::{Report, check};
use serde_json::json;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::process::ExitCode;

/// States of affairs of one key, by default.
const STEPS_MAX: usize = 5_000_000;
/// Violations told in full.
const TOLD_MAX: usize = 20;

fn main() -> ExitCode {
    match read(std::env::args().skip(1)) {
        Ok((lines, steps_max)) => tell(&check(&lines, steps_max)),
        Err(why) => {
            eprintln!("{why}");
            ExitCode::from(2)
        }
    }
}

fn read(mut args: impl Iterator<Item = String>) -> Result<(Vec<Line>, usize), String> {
    let (mut lines, mut steps_max, mut files) = (Vec::new(), STEPS_MAX, 0);
    while let Some(arg) = args.next() {
        if arg == "--steps" {
            let number = args.next().and_then(|text| text.parse().ok());
            steps_max = number.ok_or("--steps needs a number")?;
            continue;
        }
        files += 1;
        let file = File::open(&arg).map_err(|error| format!("{arg}: {error}"))?;
        for (number, text) in BufReader::new(file).lines().enumerate() {
            let at = |error: String| format!("{arg}:{}: {error}", number + 1);
            let text = text.map_err(|error| at(error.to_string()))?;
            lines.push(Line::parse(&text).map_err(at)?);
        }
    }
    if files == 0 {
        return Err("check_history [--steps N] FILE...".to_owned());
    }
    Ok((lines, steps_max))
}

fn tell(report: &Report) -> ExitCode {
    for it in report.violations.iter().take(TOLD_MAX) {
        println!("broken: {}, key {}", it.promise, it.key);
        for line in &it.excerpt {
            println!("    {line}");
        }
    }
    for key in &report.undecided {
        println!("undecided: key {key}");
    }
    let counts = json!({
        "operations": report.operations,
        "listed": report.listed,
        "keys": report.keys,
        "acknowledged_writes": report.acknowledged,
        "unknown": report.unknown,
        "unknown_reads": report.unknown_reads,
        "refused": report.refused,
        "violations": report.violations.len(),
        "undecided": report.undecided.len(),
    });
    println!("{counts}");
    match (report.violations.is_empty(), report.undecided.is_empty()) {
        (false, _) => ExitCode::from(1),
        (true, false) => ExitCode::from(3),
        (true, true) => ExitCode::SUCCESS,
    }
}
