//! Escapes text for XML, so that a parser can never mistake it for markup.

use std::fmt::Write as _;

/// Whether XML 1.0 allows the character at all, even as a reference
/// (<https://www.w3.org/TR/xml/#charsets>).
pub const fn is_xml_char(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\r' | ' '..='\u{d7ff}' | '\u{e000}'..='\u{fffd}' | '\u{10000}'..='\u{10ffff}')
}

/// Appends `text` as character data, fit for element content and for attribute values.
///
/// A character that XML 1.0 forbids becomes U+FFFD, so that every parser reads the document: use this for text that the client
/// already knows, or that only people read.
pub fn push_text(xml: &mut String, text: &str) {
    push(xml, text, |xml, _| xml.push('\u{fffd}'));
}

/// Like [`push_text`], but for a name that the client needs exactly, such as a key in a listing.
///
/// A character that XML 1.0 forbids becomes a reference such as `&#x1;`, as S3 writes it. Strict parsers refuse the document
/// (<https://github.com/boto/botocore/issues/3496>), and the others get the exact name. Replacing the character would be worse,
/// because the client could then delete or keep the wrong object. `encoding-type=url` works for all parsers.
pub fn push_name(xml: &mut String, name: &str) {
    // Writing to a string cannot fail.
    push(xml, name, |xml, c| {
        let _ = write!(xml, "&#x{:x};", u32::from(c));
    });
}

/// For each byte, whether it is printable ASCII that needs no escaping. On short texts a table is faster than comparisons.
static IS_PLAIN: [bool; 256] = {
    let mut table = [false; 256];
    let mut byte = b' ';
    while byte <= b'~' {
        table[byte as usize] = !matches!(byte, b'&' | b'<' | b'>' | b'"' | b'\'');
        byte += 1;
    }
    table
};

fn push(xml: &mut String, text: &str, push_forbidden: impl Fn(&mut String, char)) {
    if text.bytes().all(|byte| IS_PLAIN[usize::from(byte)]) {
        xml.push_str(text);
        return;
    }
    for c in text.chars() {
        match c {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '"' => xml.push_str("&quot;"),
            '\'' => xml.push_str("&apos;"),
            // XML parsers turn a literal CR into LF, so write it as a character reference, which they preserve.
            '\r' => xml.push_str("&#13;"),
            c if is_xml_char(c) => xml.push(c),
            c => push_forbidden(xml, c),
        }
    }
}
