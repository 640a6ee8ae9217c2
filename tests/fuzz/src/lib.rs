//! A seeded mutation fuzzer for unit tests, on stable Rust.
//!
//! It starts from valid examples and mutates them. It has no coverage feedback: it goes on from inputs that were accepted, or
//! rejected for a new reason. `RINGFORT_FUZZ_RUNS` sets the executions per target, and `RINGFORT_FUZZ_SEED` the seed.

mod mutate;
// Shared with the simulations, whose crate depends on the crates that are fuzzed.
#[path = "../../protocol/src/random.rs"]
pub mod random;

use random::Random;
use std::collections::HashSet;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};

const RUNS: u64 = 2_000;
const KEPT_MAX: usize = 512;

/// Calls `target` with mutations of `examples`. The target returns whether its parser accepted the input, and asserts whatever
/// else must hold.
///
/// # Panics
/// If the target panics, with the seed and the input; or if it rejects an example, because mutations of it would test little.
pub fn fuzz<T, E: Debug>(
    name: &str,
    examples: &[impl AsRef<[u8]>],
    target: impl Fn(&[u8]) -> Result<T, E>,
) {
    let seed = setting("RINGFORT_FUZZ_SEED", 1);
    let runs = setting("RINGFORT_FUZZ_RUNS", RUNS);
    let examples: Vec<Vec<u8>> = examples.iter().map(|it| it.as_ref().to_vec()).collect();
    for example in &examples {
        if let Err(why) = target(example) {
            panic!(
                "{name} rejects the example {}: {why:?}",
                example.escape_ascii()
            );
        }
    }
    let mut random = Random::new(seed);
    let (mut kept, mut reasons, mut accepted) = (examples.clone(), HashSet::new(), 0);
    for run in 1..=runs {
        let parents = if random.chance(600) { &examples } else { &kept };
        let mut input = parents[random.index(parents.len())].clone();
        for _ in 0..random.pick(&[1, 1, 1, 2, 3, 6]) {
            let donor = &examples[random.index(examples.len())];
            mutate::mutate(&mut input, donor, &mut random);
        }
        let Ok(outcome) = catch_unwind(AssertUnwindSafe(|| target(&input))) else {
            panic!(
                "{name}, seed {seed}, execution {run}: {}",
                input.escape_ascii()
            );
        };
        accepted += u64::from(outcome.is_ok());
        if outcome.err().is_none_or(|why| reasons.insert(reason(&why))) {
            if kept.len() == KEPT_MAX {
                kept.swap_remove(random.index(KEPT_MAX));
            }
            kept.push(input);
        }
    }
    println!("fuzzed {name}: seed {seed}, {runs} executions, {accepted} accepted");
}

/// [`fuzz`] for a parser of text.
pub fn fuzz_text<T, E: Debug>(
    name: &str,
    examples: &[impl AsRef<[u8]>],
    target: impl Fn(&str) -> Result<T, E>,
) {
    fuzz(name, examples, |input| {
        target(&String::from_utf8_lossy(input))
    });
}

/// Cuts an input as a network might. The same input is always cut in the same places.
#[must_use]
pub fn pieces(mut input: &[u8]) -> Vec<&[u8]> {
    let mut random = Random::new(input.iter().copied().map(u64::from).sum());
    let mut pieces = Vec::new();
    while !input.is_empty() {
        let longest = random.pick(&[1, 3, 40, input.len()]).min(input.len());
        let (piece, rest) = input.split_at(1 + random.index(longest));
        pieces.push(piece);
        input = rest;
    }
    pieces
}

/// The first letters of an error: without positions, and mostly without quotes from the input.
fn reason(error: &impl Debug) -> String {
    let text = format!("{error:?}");
    text.chars()
        .filter(char::is_ascii_alphabetic)
        .take(48)
        .collect()
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| {
        text.parse()
            .unwrap_or_else(|_| panic!("{name} must be a whole number"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "execution")]
    fn finds_an_overflow() {
        fuzz_text("lengths", &["bytes=7"], |text| {
            let number = text.trim_start_matches("bytes=").parse::<u64>();
            number.map(|last| last.strict_add(1))
        });
    }

    #[test]
    #[should_panic(expected = "execution")]
    fn finds_a_cut_inside_a_character() {
        fuzz_text("dates", &["2026-12"], |text| {
            (text.len() == 7).then(|| text[..4].to_owned()).ok_or(())
        });
    }
}
