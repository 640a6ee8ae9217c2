//! Text without what its editor or its env file added.

use crate::failure::Failure;
use ringfort_control::file;
use std::convert::Infallible;
use std::path::Path;

const QUOTES: [(char, char); 4] = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];
const BYTE_ORDER_MARK: char = '\u{feff}';
/// Windows' `copy` appends Ctrl-Z.
const END_OF_FILE: char = '\u{1a}';

/// Reads a file in UTF-8, or in UTF-16 with a byte order mark, with any line ends. `kind` names it in errors: "settings", "secret".
pub fn read(kind: &str, path: &Path) -> Result<String, Failure> {
    let refusal = |why: &str| Failure::usage(format!("the {kind} file {} {why}", path.display()));
    let bytes = file::read(path).map_err(Failure::start)?;
    decode(&bytes.ok_or_else(|| refusal("does not exist"))?).map_err(|why| refusal(&why))
}

fn decode(bytes: &[u8]) -> Result<String, String> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = text.trim_end_matches([END_OF_FILE, '\0']);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");

    // UTF-16 without a mark can be valid UTF-8. Its NULs give it away.
    let is_wrong = |c| c == '\0' || (is_malformed && c == char::REPLACEMENT_CHARACTER);
    match text.lines().position(|line| line.contains(is_wrong)) {
        None => Ok(text),
        Some(index) => Err(format!(
            "is neither UTF-8 nor UTF-16 with a byte order mark (line {}): save it as UTF-8",
            index + 1
        )),
    }
}

/// Names what a web page or a word processor left in a line that does not parse.
pub(crate) fn pasting_mistake(line: &str) -> Option<&'static str> {
    let is_invisible = |c: char| !c.is_ascii() && is_blank(c);
    if line.contains(is_invisible) {
        Some("the line contains a no-break space or another invisible character: type it again")
    } else if line.contains(['“', '”', '‘', '’']) {
        Some("the line contains typographic quotes: use \"")
    } else if line.trim_start().starts_with("```") {
        Some("the line is a Markdown fence: remove it")
    } else {
        None
    }
}

/// Names what people add to JSON, if that is why it does not parse. Other mistakes are left to the document's own parser.
pub fn json_mistake(json: &str) -> Option<String> {
    if json.trim().is_empty() {
        return Some("the file is empty".to_owned());
    }
    let error = serde_json::from_str::<serde_json::Value>(json).err()?;
    let line = json.lines().nth(error.line().checked_sub(1)?)?;
    let found = line.as_bytes().get(error.column().checked_sub(1)?);
    let mistake = if error.to_string().starts_with("trailing comma") {
        "JSON allows no comma before a closing bracket"
    } else if matches!(found, Some(b'/' | b'#')) {
        "JSON allows no comments"
    } else {
        pasting_mistake(line)?
    };
    Some(format!("line {}: {mistake}", error.line()))
}

/// Without white space and invisible characters at either end.
pub fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

fn is_blank(c: char) -> bool {
    c.is_whitespace()
        || c.is_control()
        || matches!(c, BYTE_ORDER_MARK | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}')
}

/// Also without a pair of quotes around all of it. Call it once, where a value enters: a second call drops quotes that belong to it.
pub fn unquote(text: &str) -> &str {
    let text = trim(text);
    let inside = QUOTES.into_iter().find_map(|(open, close)| {
        let inside = text.strip_prefix(open)?.strip_suffix(close)?;
        (!inside.contains(close)).then_some(inside)
    });
    inside.map_or(text, trim)
}

/// Clap's parser for an argument that loses its quotes, although it is no setting with a variable.
pub fn parse_unquoted(text: &str) -> Result<String, Infallible> {
    Ok(unquote(text).to_owned())
}

/// The warning for a value that seems to end in a comment. Docker, systemd and MinIO pass that on from an env file.
pub fn comment_warning(origin: &str, value: &str) -> Option<String> {
    (value.contains(" #") || value.contains("\t#")).then(|| {
        format!(
            "the `#` in {origin} and the text after it count as part of the value: put a comment on a line of its own"
        )
    })
}

/// Whether a quote is left at either end.
pub(crate) fn has_stray_quote(text: &str) -> bool {
    QUOTES
        .into_iter()
        .any(|(open, close)| text.starts_with(open) || text.ends_with(close))
}

/// A list without the quotes or the brackets around all of it.
pub fn unwrap_list(text: &str) -> &str {
    let text = unquote(text);
    let inside = text
        .strip_prefix('[')
        .and_then(|text| text.strip_suffix(']'));
    inside
        .filter(|inside| !inside.contains(']'))
        .unwrap_or(text)
}

/// The items between commas or line breaks.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', '\n'])
        .map(unquote)
        .filter(|item| !item.is_empty())
}

/// `true` or `false` for their usual spellings; otherwise the text itself.
pub fn boolean(text: &str) -> &str {
    match text.to_ascii_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "enabled" | "1" => "true",
        "false" | "f" | "no" | "n" | "off" | "disabled" | "0" => "false",
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn every_encoding_and_line_end_gives_the_same_text() {
        let plain = "a = 'Zoë 🪣 \u{fffd}'\nb = 2\n";
        for line_end in ["\n", "\r\n", "\r"] {
            let saved = plain.replace('\n', line_end);
            let marked = format!("\u{feff}{saved}");
            for bytes in [
                utf16(&marked, u16::to_le_bytes),
                utf16(&marked, u16::to_be_bytes),
                marked.into_bytes(),
                saved.into_bytes(),
            ] {
                assert_eq!(decode(&bytes).unwrap(), plain);
            }
        }
    }

    #[test]
    fn no_encoding_is_guessed() {
        for (bytes, line) in [
            (utf16("secret", u16::to_le_bytes), 1),
            (utf16("secret", u16::to_be_bytes), 1),
            (b"Latin-1\nZo\xeb\n".to_vec(), 2),
            (b"appended\r\na\0b\0".to_vec(), 2),
            (b"\xff\xfea\0b".to_vec(), 1),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), 1),
        ] {
            let refusal = decode(&bytes).unwrap_err();
            let advice = format!("(line {line}): save it as UTF-8");
            assert!(refusal.ends_with(&advice), "{bytes:?}: {refusal}");
        }
    }

    #[test]
    fn what_was_pasted_into_json_is_named() {
        for (json, cause) in [
            ("{\"a\": 1,\n}", "line 2: JSON allows no comma"),
            ("// a\n{}", "comments"),
            ("```json\n{}\n```", "Markdown"),
            ("{\u{a0}}", "no-break space"),
            ("{“a”: 1}", "typographic"),
        ] {
            assert!(json_mistake(json).unwrap().contains(cause), "{json}");
        }
        assert_eq!(json_mistake("{\"a\": \"“\u{a0}//\"}"), None);
    }
}
