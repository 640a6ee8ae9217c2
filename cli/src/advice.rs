//! Prints steps, one to a line. Alternatives are numbered.

use crate::commands::output::printable;
use crate::failure::Failure;
use ringfort_admin_api::step::{Step, in_words};

/// The lines from "To do" on.
pub(crate) fn to_do(steps: &[Step]) -> Vec<String> {
    let line = |step: &Step| match step.gives_up_data {
        true => format!("{} [may lose data]", step.text),
        false => step.text.clone(),
    };
    let mut lines = Vec::new();
    let has_fallback = steps.iter().skip(1).any(|it| it.is_fallback);
    if has_fallback {
        lines.push("   To do: try these in order. After the first that works, run `ringfort doctor` to see what is left.".to_owned());
    }
    for (alternative, number) in steps.chunk_by(|_, next| !next.is_fallback).zip(1..) {
        let mut label = match has_fallback {
            true => format!("{number}."),
            false => "To do:".to_owned(),
        };
        for step in alternative {
            lines.push(format!("{label:>9} {}", line(step)));
            label.clear();
        }
    }
    lines
}

/// The message of a failure, with its steps on lines of their own if it has several.
pub(crate) fn explain(failure: &Failure) -> String {
    match failure.message.split_once(&in_words(&failure.steps)) {
        Some((before, after)) if failure.steps.len() > 1 => {
            let lines = to_do(&failure.steps);
            let lines = String::from_iter(lines.iter().map(|it| format!("\n{}", printable(it))));
            format!("{}{after}{lines}", before.trim_end())
        }
        _ => failure.message.clone(),
    }
}

#[cfg(test)]
mod tests;
