//! Shows a changed field as a diff of the YAML that an export has.

use super::writer::write_field;
use crate::item::HIDDEN;
use ringfort_admin_api::setup::{FieldChange, SetupAction};
use serde_json::Value;

/// Enough unchanged lines around a change to show its whole rule or statement.
const CONTEXT_LINES: usize = 12;

/// With more pairs of lines to compare, all between the first and the last change are shown as replaced.
const PAIRS_MAX: usize = 1 << 22;

/// The lines of a field. Each begins with `-`, `+` or a space.
pub fn diff(action: SetupAction, FieldChange { name, from, to }: &FieldChange) -> Vec<String> {
    let unset = match name.as_str() {
        _ if action == SetupAction::Create => None,
        "active" => Some("true"),
        "operator" => Some("false"),
        "expires" => Some("never"),
        _ => None,
    };
    let yaml = |text: Option<&str>| {
        text.or(unset)
            .map_or_else(String::new, |it| to_yaml(name, it))
    };
    let old = yaml(from.as_deref());
    let new = match from == to {
        true => format!("{name}: (another secret)"),
        false => yaml(to.as_deref()),
    };
    let lines = compare(&Vec::from_iter(old.lines()), &Vec::from_iter(new.lines()));
    let (mut shown, mut was_shown) = (Vec::new(), true);
    for (index, (sign, line)) in lines.iter().enumerate() {
        let near =
            &lines[index.saturating_sub(CONTEXT_LINES)..lines.len().min(index + CONTEXT_LINES + 1)];
        let is_shown = index == 0 || near.iter().any(|(sign, _)| *sign != ' ');
        if is_shown {
            shown.push(format!("{sign} {line}"));
        } else if was_shown {
            shown.push("    ...".to_owned());
        }
        was_shown = is_shown;
    }
    shown
}

fn to_yaml(name: &str, text: &str) -> String {
    match serde_json::from_str::<Value>(text) {
        _ if matches!(name, "description" | "name" | "prefix") => write_field(name, text.into()),
        _ if text == HIDDEN => format!("{name}: {text}"),
        Ok(value) if value.is_object() || value.is_array() => write_field(name, value),
        _ => write_field(name, text.into()),
    }
}

/// Signs the lines by their longest common subsequence.
fn compare<'a>(old: &[&'a str], new: &[&'a str]) -> Vec<(char, &'a str)> {
    let start = old.iter().zip(new).take_while(|(a, b)| a == b).count();
    let backwards = old[start..].iter().rev().zip(new[start..].iter().rev());
    let end = backwards.take_while(|(a, b)| a == b).count();
    let (gone, come) = (&old[start..old.len() - end], &new[start..new.len() - end]);
    let mut lines = Vec::from_iter(old[..start].iter().map(|it| (' ', *it)));
    let (mut i, mut j) = (0, 0);
    if gone.len().saturating_mul(come.len()) <= PAIRS_MAX {
        // How many lines `gone[i..]` and `come[j..]` have in common.
        let mut common = vec![vec![0_u16; come.len() + 1]; gone.len() + 1];
        for (i, one) in gone.iter().enumerate().rev() {
            for (j, other) in come.iter().enumerate().rev() {
                common[i][j] = match one == other {
                    true => common[i + 1][j + 1] + 1,
                    false => common[i + 1][j].max(common[i][j + 1]),
                };
            }
        }
        while i < gone.len() && j < come.len() {
            let (sign, line) = match common[i + 1][j] >= common[i][j + 1] {
                _ if gone[i] == come[j] => (' ', gone[i]),
                true => ('-', gone[i]),
                false => ('+', come[j]),
            };
            lines.push((sign, line));
            i += usize::from(sign != '+');
            j += usize::from(sign != '-');
        }
    }
    for (sign, rest) in [
        ('-', &gone[i..]),
        ('+', &come[j..]),
        (' ', &old[old.len() - end..]),
    ] {
        lines.extend(rest.iter().map(|it| (sign, *it)));
    }
    lines
}
