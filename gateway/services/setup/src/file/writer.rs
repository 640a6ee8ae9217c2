//! Writes a set-up as YAML that every parser reads alike. The same set-up and key always give the same bytes.

use crate::model::Setup;
use crate::values::{is_empty, ordered};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use ringfort_admin_api::figures::parse_bytes;
use ringfort_catalog::ROOT_ACCOUNT;
use ringfort_kms::SecretKey;
use serde_json::{Map, Value, json};

/// The words that some version of YAML does not take for text.
const KEYWORDS: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];

/// Every parser keeps so many digits of a number.
const DIGITS_MAX: usize = 15;

/// A set-up as JSON. Its secrets are sealed with `key`, or left out.
pub fn to_json(setup: &Setup, key: Option<&SecretKey>) -> Value {
    setup.to_json(|context, secret| {
        let sealed = key?.seal_repeatably(context.as_bytes(), secret.as_bytes());
        Some(json!({"sealed": BASE64_STANDARD.encode(sealed)}))
    })
}

/// The same as YAML, with the root account at the top.
pub fn write(setup: &Setup, key: Option<&SecretKey>) -> String {
    let mut top = to_json(setup, key).as_object().cloned().unwrap_or_default();
    if let Some(Value::Object(accounts)) = top.get_mut("accounts")
        && let Some(Value::Object(root)) = accounts.remove(ROOT_ACCOUNT)
    {
        top.extend(root);
    }
    top.retain(|_, value| !is_empty(value));
    if top.is_empty() {
        return "{}\n".to_owned();
    }
    let mut yaml = String::new();
    push_map(&mut yaml, &top, 0, "");
    yaml
}

/// One field as YAML.
pub(super) fn write_field(name: &str, value: Value) -> String {
    let mut yaml = String::new();
    push_map(
        &mut yaml,
        &Map::from_iter([(name.to_owned(), value)]),
        0,
        "",
    );
    yaml
}

/// `first` takes the place of the first line's indentation.
fn push_map(yaml: &mut String, map: &Map<String, Value>, indent: usize, first: &str) {
    let spaces = " ".repeat(indent);
    for (index, (key, value)) in ordered(map).into_iter().enumerate() {
        yaml.extend([if index == 0 { first } else { &spaces }, &scalar(key), ":"]);
        push_value(yaml, value, indent + 2);
    }
}

/// Continues a line that ends in `:` or `-`.
fn push_value(yaml: &mut String, value: &Value, indent: usize) {
    let spaces = " ".repeat(indent);
    match value {
        Value::Object(map) if !map.is_empty() => {
            yaml.push('\n');
            push_map(yaml, map, indent, &spaces);
        }
        Value::Array(items) if !items.is_empty() => {
            yaml.push('\n');
            for item in items {
                match item {
                    Value::Object(map) if !map.is_empty() => {
                        push_map(yaml, map, indent + 2, &format!("{spaces}- "));
                    }
                    other => {
                        yaml.extend([&spaces, "-"]);
                        push_value(yaml, other, indent + 2);
                    }
                }
            }
        }
        Value::String(pem) if is_pem(pem) => {
            yaml.push_str(" |-\n");
            pem.lines()
                .for_each(|line| yaml.extend([&spaces, line, "\n"]));
        }
        Value::String(text) => yaml.extend([" ", &scalar(text), "\n"]),
        other => yaml.extend([" ", &other.to_string(), "\n"]),
    }
}

fn is_pem(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_graphic() || b" \n".contains(&byte);
    text.starts_with("-----") && text.ends_with("-----") && text.bytes().all(is_plain)
}

/// Text, in quotes unless it stays the same text when any parser reads and writes it.
fn scalar(text: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "-_./:*+=@".contains(c);
    let is_word = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
        && !KEYWORDS.iter().any(|it| it.eq_ignore_ascii_case(text));
    let is_number =
        text.len() <= DIGITS_MAX && text.parse::<u64>().is_ok_and(|it| it.to_string() == text);
    let is_size = text.ends_with('B') && parse_bytes(text).is_some();
    let is_plain = is_word || is_number || is_size || matches!(text, "true" | "false");
    if is_plain && text.chars().all(is_safe) && !text.ends_with(':') {
        return text.to_owned();
    }
    let mut quoted = String::from('"');
    for c in text.chars() {
        let is_hidden = matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            _ if is_hidden || c.is_control() => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(c)))
            }
            _ => quoted.push(c),
        }
    }
    quoted + "\""
}
