//! The encoded words of RFC 2047, such as `=?UTF-8?B?w6k=?=`. They carry user metadata outside ASCII through HTTP headers
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/UsingMetadata.html#UserMetadata>).
//!
//! Only UTF-8, ISO-8859-1 and US-ASCII are decoded. A word in another character set, or a malformed one, is ordinary text.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

/// How many bytes of text fit into a word, which has at most 75 characters.
const WORD_BYTES_MAX: usize = 45;

/// Writes `text` as words in UTF-8 and Base64. No character is split between two words.
pub(crate) fn encode(mut text: &str) -> String {
    let mut words = Vec::new();
    while !text.is_empty() {
        let (piece, rest) = text.split_at(text.floor_char_boundary(WORD_BYTES_MAX));
        words.push(format!("=?UTF-8?B?{}?=", STANDARD.encode(piece)));
        text = rest;
    }
    words.join(" ")
}

/// Returns the text that a header's value stands for. White space between two words is no part of it.
pub(crate) fn decode(value: &str) -> String {
    let mut text = String::new();
    // Where the last word ends in `text`, if only white space has followed it.
    let mut word_end = None;
    for piece in value.split_inclusive([' ', '\t']) {
        let token = piece.trim_end_matches([' ', '\t']);
        if let Some(word) = decode_word(token) {
            text.truncate(word_end.unwrap_or(text.len()));
            text.push_str(&word);
            word_end = Some(text.len());
            text.push_str(&piece[token.len()..]);
        } else {
            word_end = word_end.filter(|_| token.is_empty());
            text.push_str(piece);
        }
    }
    text
}

fn decode_word(token: &str) -> Option<String> {
    let inside = token.strip_prefix("=?")?.strip_suffix("?=")?;
    let [charset, encoding, encoded] = inside.split('?').collect::<Vec<_>>()[..] else {
        return None;
    };
    let bytes = match encoding {
        "B" | "b" => STANDARD.decode(encoded).ok()?,
        "Q" | "q" => unquote(encoded)?,
        _ => return None,
    };
    match charset.to_ascii_lowercase().as_str() {
        "utf-8" | "us-ascii" => String::from_utf8(bytes).ok(),
        "iso-8859-1" => Some(bytes.into_iter().map(char::from).collect()),
        _ => None,
    }
}

/// Decodes the Q encoding, in which `_` is a space and `=C3` is a byte.
fn unquote(encoded: &str) -> Option<Vec<u8>> {
    let spaced = encoded.replace('_', " ");
    let mut pieces = spaced.split('=');
    let mut bytes = pieces.next()?.as_bytes().to_vec();
    for piece in pieces {
        let (digits, rest) = piece.split_at_checked(2)?;
        bytes.extend(hex::decode(digits).ok()?);
        bytes.extend(rest.as_bytes());
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_decoded_and_all_else_stays() {
        for (value, text) in [
            ("=?UTF-8?B?w6k=?=", "é"),
            ("=?utf-8?q?Gr=C3=BC=c3=9Fe_=5F?=", "Grüße _"),
            ("=?ISO-8859-1?Q?a?= \t =?ISO-8859-1?Q?=E9?=", "aé"),
            ("a  =?US-ASCII?Q?b?=  c =?UTF-8?Q?d?=", "a  b  c d"),
        ] {
            assert_eq!(decode(value), text);
        }
        for value in [
            "a=?UTF-8?Q?b?=",
            "=?UTF-8?Q?a b?=",
            "=?UTF-8?Q?a?b?=",
            "=?UTF-8?Q?=E9?=",
            "=?UTF-8?Q?=4?=",
            "=?UTF-8?B?!?=",
            "=?UTF-8?X?a?=",
            "=?KOI8-R?Q?=E9?=",
            "=?=",
        ] {
            assert_eq!(decode(value), value);
        }
    }

    proptest::proptest! {
        #[test]
        fn any_text_survives_in_words_of_75_characters(text in "(?s).{0,200}") {
            let encoded = encode(&text);
            assert!(encoded.is_ascii() && encoded.split(' ').all(|word| word.len() <= 75));
            assert_eq!(decode(&encoded), text);
        }
    }
}
