//! One random change to an input.

use crate::random::Random;
use std::ops::Range;

const INPUT_BYTES_MAX: usize = 32 * 1024;

/// Values at the edges of integer types, calendars and S3's limits.
#[rustfmt::skip]
const NUMBERS: &[&str] = &[
    "0", "00", "0000", "1", "-1", "+1", "13", "31", "60", "99", "129", "256", "1969", "9999", "10001", "65536", "2147483647",
    "4294967295", "4294967296", "253402300800", "9223372036854775807", "-9223372036854775808", "18446744073709551615",
    "18446744073709551616", "fffffffffffffff", "ffffffffffffffff", "1e999", "0.5",
];

/// Syntax of HTTP, URLs, XML, JSON, UTF-8 and variable-length integers.
#[rustfmt::skip]
const TOKENS: &[&[u8]] = &[
    b"\r\n", b"\r\n\r\n", b"\n", b"\r", b"\t", b" ", b"\0", b",", b";", b":", b"=", b"--", b"\"", b"\\",
    b"/", b"../", b"?", b"&", b"+", b"%", b"%00", b"%0d%0a", b"%2F", b"%ff", b"%C3%A9",
    b"<", b">", b"<a>", b"<a/>", b"<!--", b"<![CDATA[<]]>", b"<!DOCTYPE a>", b"&amp;", b"&lt;", b"&#0;", b"&#1;", b"&#13;",
    b"&#10;", b"&#xD800;", b"&#xFFFF;",
    b"{", b"}", b"[", b"]", b"null", b"\\u0000", b"\\ud800", b"*", b"${", b"${*}",
    b"\xc3\xa9", b"\xc4\xb0", b"\xe2\x82\xac", b"\xef\xbb\xbf", b"\xf0\x9f\x98\x80", b"\xc0\x80",
    b"\x01", b"\x7f", b"\xff\xff\x03", b"\xff\xff\xff\xff\x0f", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
];

/// Replaces a part of `input`, possibly with a part of `donor`.
pub(crate) fn mutate(input: &mut Vec<u8>, donor: &[u8], random: &mut Random) {
    let mut place = part(input, random);
    let new = match random.below(16) {
        0 | 1 => Vec::new(),
        2 | 3 => {
            place.end = input.len().min(place.start + 1);
            vec![input.get(place.start).unwrap_or(&0) ^ (1 << random.below(8))]
        }
        4..=6 => random.pick(TOKENS).to_vec(),
        7 | 8 => {
            // Keeps the length, which parsers of fixed-width fields check first.
            let token = random.pick(TOKENS);
            place.end = input.len().min(place.start + token.len());
            token.to_vec()
        }
        9..=11 => {
            place = next_run(input, place.start, u8::is_ascii_digit);
            random.pick(NUMBERS).into()
        }
        12 | 13 => donor[part(donor, random)].to_vec(),
        14 => input[place.clone()].repeat(random.pick(&[2, 2, 2, 2, 2, 3, 20, 1100])),
        _ => {
            place.end = input.len();
            Vec::new()
        }
    };
    input.splice(place, new);
    input.truncate(INPUT_BYTES_MAX);
}

/// A few bytes, a word, or everything between two equal bytes, such as a line or an element.
fn part(input: &[u8], random: &mut Random) -> Range<usize> {
    let start = random.index(input.len() + 1);
    match random.below(4) {
        0 => next_run(input, start, u8::is_ascii_alphanumeric),
        1 => {
            let start = next_run(input, start, |byte| b"\n<&,".contains(byte)).start;
            let mut ends = (start + 1..input.len()).filter(|at| input[*at] == input[start]);
            start..ends.nth(random.pick(&[0, 1, 1, 3, 5])).unwrap_or(start)
        }
        _ => start..input.len().min(start + random.pick(&[0, 0, 1, 1, 2, 8])),
    }
}

/// The first run of matching bytes at or after `from`.
fn next_run(input: &[u8], from: usize, matches: fn(&u8) -> bool) -> Range<usize> {
    let start = from + input[from..].iter().position(matches).unwrap_or(0);
    start
        ..start
            + input[start..]
                .iter()
                .take_while(|byte| matches(byte))
                .count()
}
