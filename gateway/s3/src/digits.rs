//! Numbers in requests, which are stricter than those that `str::parse` reads.

use std::str::FromStr;

/// Parses a decimal number. Returns `None` if it has a sign or white space, or overflows.
pub(crate) fn decimal<T: FromStr>(text: &str) -> Option<T> {
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_plain)
}
