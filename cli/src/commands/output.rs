//! What commands print: JSON, tables, and text that is safe for a terminal.

use crate::embedded::host;
use crate::failure::{FAILED, Failure};
use comfy_table::{ContentArrangement, Table, presets};
pub(crate) use ringfort_admin_api::figures::{bytes, moment, span};
use serde::Serialize;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::io::{ErrorKind, IsTerminal, Write};
use std::process::ExitCode;

/// Answers in JSON.
pub(crate) fn print_json<T: Serialize>(value: &T) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(value).map_err(Failure::failed)?;
    outln!("{}", printable_json(&text));
    Ok(())
}

/// Escapes the control characters that JSON allows in strings.
pub(crate) fn printable_json(json: &str) -> String {
    let found = BTreeSet::from_iter(json.chars().filter(|it| *it != '\n' && is_control(*it)));
    let escape = |text: String, it: char| text.replace(it, &format!("\\u{:04x}", u32::from(it)));
    found.into_iter().fold(json.to_owned(), escape)
}

/// Answers as a table.
pub(crate) fn print_table(header: &[&str], rows: Vec<Vec<String>>) {
    outln!("{}", table(header, &rows));
}

/// A table's heading, and how an item fills the cell below it.
pub(crate) type Column<T> = (&'static str, fn(&T) -> String);

/// Answers as a table with a row for each item.
pub(crate) fn print_columns<T>(columns: &[Column<T>], items: &[T]) {
    let header = Vec::from_iter(columns.iter().map(|(heading, _)| *heading));
    let row = |item: &T| Vec::from_iter(columns.iter().map(|(_, cell)| cell(item)));
    print_table(&header, items.iter().map(row).collect());
}

/// Prints one line of many. Returns false if the reader has gone, as `head` does.
pub(crate) fn stream_line(line: &str) -> Result<bool, Failure> {
    match writeln!(std::io::stdout(), "{line}") {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true).map_err(Failure::failed),
    }
}

/// Prints warnings to standard error.
pub(crate) fn print_warnings(warnings: impl IntoIterator<Item = impl AsRef<str>>) {
    for warning in warnings {
        errln!("warning: {}", printable(warning.as_ref()));
    }
}

/// Whether somebody can answer a [`prompt`].
pub(crate) fn can_prompt() -> bool {
    host().is_some() || std::io::stdin().is_terminal()
}

/// Asks a question, and returns the trimmed answer.
pub(crate) fn prompt(question: &str) -> Result<String, Failure> {
    if let Some(host) = host() {
        return Ok(host.answer(question));
    }
    anstream::print!("\n{question} ");
    std::io::stdout().flush().map_err(Failure::failed)?;
    let (input, mut answer) = (std::io::stdin(), String::new());
    input.read_line(&mut answer).map_err(Failure::failed)?;
    Ok(answer.trim().to_owned())
}

/// The exit code of a command that has printed its outcome.
pub(crate) fn success_if(is_well: bool) -> ExitCode {
    ExitCode::from(if is_well { 0 } else { FAILED })
}

/// Answers with one item: in JSON, or as its row of a table, turned on its side.
pub(crate) fn print_record<T: Serialize>(
    is_json: bool,
    item: &T,
    header: &[&str],
    row: &[String],
) -> Result<(), Failure> {
    if is_json {
        return print_json(item);
    }
    let width = header.iter().map(|it| it.len()).max().unwrap_or_default();
    for (label, cell) in header.iter().zip(row) {
        let cell = if cell.is_empty() { "-" } else { cell };
        outln!("{:width$}  {}", label.to_lowercase(), printable(cell));
    }
    Ok(())
}

/// The failure of a command whose subject does not exist. `noun` is the command that lists such things.
pub(crate) fn missing(noun: &str, name: &str) -> Failure {
    let name = printable(name);
    Failure::failed(format!(
        "there is no {noun} {name}: see `ringfort {noun} list`"
    ))
}

fn table(header: &[&str], rows: &[Vec<String>]) -> String {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_content_arrangement(ContentArrangement::Disabled)
        .set_header(header.iter().copied());
    for row in rows {
        table.add_row(row.iter().map(|cell| printable(cell)));
    }
    table.trim_fmt()
}

/// Makes text that a client may have chosen safe for a terminal: escapes control characters, and those that change the direction of
/// writing.
pub(crate) fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        match is_control(character) {
            true => shown.extend(character.escape_default()),
            false => shown.push(character),
        }
    }
    Cow::Owned(shown)
}

fn is_control(character: char) -> bool {
    let turns = matches!(
        character,
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'
    );
    turns || character.is_control()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_clients_have_named_does_not_steer_the_terminal() {
        let rule = "a\u{1b}[2Jb\r\nc\u{9b}d\u{202e}e".to_owned();
        let shown = table(&["RULE", "FOR"], &[vec![rule, "größe/नमस्ते*".to_owned()]]);
        assert_eq!(shown.lines().count(), 2);
        assert!(!shown.replace('\n', "").contains(is_control));
        assert!(shown.contains(r"a\u{1b}[2Jb\r\nc\u{9b}d\u{202e}e"));
        assert!(shown.contains("größe/नमस्ते*"));
    }
}
