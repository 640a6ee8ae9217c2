//! Parameters after a header's value: `; name="text"; other=text` (RFC 9110, 5.6.6).

/// Parses parameters such as `; name="text"` into lower-case names and their values. Returns `None` if the text is malformed.
pub(super) fn parameters(mut rest: &str) -> Option<Vec<(String, String)>> {
    let mut found = Vec::new();
    while let Some(next) = rest.trim_start().strip_prefix(';') {
        if next.trim().is_empty() {
            return Some(found);
        }
        let end = next.find(['=', ';'])?;
        let name = &next[..end];
        let value = next[end..].strip_prefix('=')?;
        let (text, behind) = match value.strip_prefix('"') {
            Some(quoted) => unquoted(quoted)?,
            None => {
                let end = value.find(';').unwrap_or(value.len());
                (value[..end].trim().to_owned(), &value[end..])
            }
        };
        found.push((name.trim().to_ascii_lowercase(), text));
        rest = behind;
    }
    rest.trim().is_empty().then_some(found)
}

/// Reads a quoted string whose opening quote is already consumed. Returns the unescaped text, and the input after the closing
/// quote.
fn unquoted(quoted: &str) -> Option<(String, &str)> {
    let mut text = String::new();
    let mut chars = quoted.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return Some((text, &quoted[at + 1..])),
            // A backslash escapes only `"` and `\`. Other backslashes are kept, because Windows paths contain them.
            '\\' => {
                let escaped = chars.next_if(|(_, next)| matches!(next, '"' | '\\'));
                text.push(escaped.map_or('\\', |(_, next)| next));
            }
            other => text.push(other),
        }
    }
    None
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_text_may_hold_anything() {
        let read = |text: &str| {
            let found = parameters(text)?;
            let shown = found.iter().map(|(name, value)| format!("{name}={value}"));
            Some(shown.collect::<Vec<_>>().join("|"))
        };
        for (text, owed) in [
            ("", Some("")),
            (";", Some("")),
            ("; Name=a b ;x=\"\"", Some("name=a b|x=")),
            (
                r#"; name="file"; filename="a;b=\"c\" C:\dir\d""#,
                Some(r#"name=file|filename=a;b="c" C:\dir\d"#),
            ),
            ("; name", None),
            ("; name; x=1", None),
            ("; name=\"a", None),
            ("; name=\"a\"b", None),
            ("x", None),
        ] {
            assert_eq!(read(text).as_deref(), owed, "{text}");
        }
    }
}
