//! The condition operators, with their qualifiers and `IfExists`.

use super::Request;
use super::text::{self, Mark};
use super::value;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

/// What compares one value of the policy with one of the request, and whether the operator wants them not to match.
type Comparison = (fn(&[Mark], &str) -> bool, bool);

fn comparison(operator: &str) -> Option<Comparison> {
    let found: Comparison = match operator {
        "StringEquals" => (equal, false),
        "StringNotEquals" => (equal, true),
        "StringEqualsIgnoreCase" => (equal_in_any_case, false),
        "StringNotEqualsIgnoreCase" => (equal_in_any_case, true),
        "StringLike" => (like, false),
        "StringNotLike" => (like, true),
        "NumericEquals" => (|p, v| numbers(p, v, |v, p| v == p), false),
        "NumericNotEquals" => (|p, v| numbers(p, v, |v, p| v == p), true),
        "NumericLessThan" => (|p, v| numbers(p, v, |v, p| v < p), false),
        "NumericLessThanEquals" => (|p, v| numbers(p, v, |v, p| v <= p), false),
        "NumericGreaterThan" => (|p, v| numbers(p, v, |v, p| v > p), false),
        "NumericGreaterThanEquals" => (|p, v| numbers(p, v, |v, p| v >= p), false),
        "DateEquals" => (|p, v| dates(p, v, |v, p| v == p), false),
        "DateNotEquals" => (|p, v| dates(p, v, |v, p| v == p), true),
        "DateLessThan" => (|p, v| dates(p, v, |v, p| v < p), false),
        "DateLessThanEquals" => (|p, v| dates(p, v, |v, p| v <= p), false),
        "DateGreaterThan" => (|p, v| dates(p, v, |v, p| v > p), false),
        "DateGreaterThanEquals" => (|p, v| dates(p, v, |v, p| v >= p), false),
        "Bool" => (equal, false),
        "BinaryEquals" => (equal_bytes, false),
        "IpAddress" => (in_range, false),
        "NotIpAddress" => (in_range, true),
        "ArnEquals" | "ArnLike" => (like_an_arn, false),
        "ArnNotEquals" | "ArnNotLike" => (like_an_arn, true),
        _ => return None,
    };
    Some(found)
}

/// The parts of an operator's name: a set operator, the comparison, and whether `IfExists` follows.
fn parts(operator: &str) -> (Option<&str>, &str, bool) {
    let (set, operator) = match operator.split_once(':') {
        Some((set, operator)) => (Some(set), operator),
        None => (None, operator),
    };
    match operator.strip_suffix("IfExists") {
        Some(comparison) => (set, comparison, true),
        None => (set, operator, false),
    }
}

/// Whether there is an operator of this name.
#[must_use]
pub fn is_operator(operator: &str) -> bool {
    let (set, name, _) = parts(operator);
    let is_set = matches!(set, None | Some("ForAllValues" | "ForAnyValue"));
    is_set && (comparison(name).is_some() || (name == "Null" && !operator.ends_with("IfExists")))
}

/// Whether variables can stand in the values of an operator.
#[must_use]
pub fn takes_variables(operator: &str) -> bool {
    let (_, comparison, _) = parts(operator);
    comparison.starts_with("String") || comparison.starts_with("Arn")
}

/// Whether a request fulfils all conditions of a `Condition` element.
#[must_use]
pub fn are_fulfilled(
    conditions: &Value,
    has_variables: bool,
    is_denial: bool,
    request: &Request,
) -> bool {
    let mut operators = conditions.as_object().into_iter().flatten();
    operators.all(|(operator, keys)| {
        let mut keys = keys.as_object().into_iter().flatten();
        keys.all(|(key, wanted)| {
            is_fulfilled(operator, key, wanted, has_variables, is_denial, request)
        })
    })
}

fn is_fulfilled(
    operator: &str,
    key: &str,
    wanted: &Value,
    has_variables: bool,
    is_denial: bool,
    request: &Request,
) -> bool {
    let found = request.values(key);
    let wanted = strings(wanted);
    let (set, operator, if_exists) = parts(operator);
    if operator == "Null" {
        return match set {
            Some(set) => set == "ForAllValues",
            None => wanted.contains(&found.is_none().to_string()),
        };
    }
    let Some((matches, is_negated)) = comparison(operator) else {
        return false;
    };
    let Some(found) = found else {
        return match set {
            Some("ForAllValues") => true,
            Some(_) => if_exists,
            None => if_exists || is_negated,
        };
    };
    let has_variables = has_variables && takes_variables(operator);
    let wanted: Vec<Vec<Mark>> = wanted
        .iter()
        .filter_map(|text| match has_variables {
            true => text::replaced(text, request),
            false => Some(text::plain(text)),
        })
        .collect();
    let is_right =
        |value: &String| wanted.iter().any(|wanted| matches(wanted, value)) != is_negated;
    match set {
        // An empty text counts as no value.
        Some("ForAllValues") => found
            .iter()
            .all(|value| value.is_empty() || is_right(value)),
        Some(_) => found.iter().any(is_right),
        // AWS asks for a set operator with several values. Without one, docs/reference/access.md has one value deny, and only all allow.
        None if is_denial => found.iter().any(is_right),
        None => found.iter().all(is_right),
    }
}

/// One value or a list of them. Quotation marks are optional for numbers and Booleans.
#[must_use]
pub fn strings(value: &Value) -> Vec<String> {
    match value {
        Value::Array(values) => values.iter().flat_map(strings).collect(),
        Value::String(text) => vec![text.clone()],
        other => vec![other.to_string()],
    }
}

fn equal(wanted: &[Mark], value: &str) -> bool {
    text::spelled(wanted) == value
}

fn equal_in_any_case(wanted: &[Mark], value: &str) -> bool {
    text::spelled(wanted).to_lowercase() == value.to_lowercase()
}

fn like(wanted: &[Mark], value: &str) -> bool {
    let value: Vec<char> = value.chars().collect();
    text::is_like(wanted, &value)
}

/// Each of the six parts of an ARN is checked by itself.
fn like_an_arn(wanted: &[Mark], value: &str) -> bool {
    let wanted: Vec<&[Mark]> = wanted.splitn(6, |mark| *mark == Mark::Char(':')).collect();
    let value: Vec<&str> = value.splitn(6, ':').collect();
    let mut parts = wanted.iter().zip(&value);
    wanted.len() == 6 && value.len() == 6 && parts.all(|(wanted, value)| like(wanted, value))
}

fn equal_bytes(wanted: &[Mark], value: &str) -> bool {
    STANDARD
        .decode(text::spelled(wanted))
        .is_ok_and(|wanted| wanted == value.as_bytes())
}

fn in_range(wanted: &[Mark], value: &str) -> bool {
    value::is_in_range(&text::spelled(wanted), value).unwrap_or(false)
}

fn numbers(wanted: &[Mark], value: &str, compare: fn(f64, f64) -> bool) -> bool {
    let wanted = value::number(&text::spelled(wanted));
    value::number(value)
        .zip(wanted)
        .is_some_and(|(value, wanted)| compare(value, wanted))
}

fn dates(wanted: &[Mark], value: &str, compare: fn(i128, i128) -> bool) -> bool {
    let wanted = value::date(&text::spelled(wanted));
    value::date(value)
        .zip(wanted)
        .is_some_and(|(value, wanted)| compare(value, wanted))
}
