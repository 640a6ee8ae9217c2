//! Builds `MalformedXML` errors. Each message starts with S3's standard text, because people search for it, and then gives the
//! element and the reason.

use crate::error::{ErrorCode, S3Error};
use std::fmt::Display;

/// The maximum number of characters of the client's text that an error message quotes.
const SHOWN_CHARS_MAX: usize = 64;

/// Returns a `MalformedXML` error. `reason` should name the faulty element. A callback of [`walk`](super::read::walk) can leave
/// the name out, because `walk` adds the element's path to the error.
pub fn malformed(reason: impl Display) -> S3Error {
    let code = ErrorCode::MalformedXML;
    S3Error::with_message(code, format!("{}: {reason}", code.message()))
}

/// Returns the error for an element that the schema does not allow at this place.
pub(crate) fn unexpected() -> S3Error {
    malformed("this element is unknown here")
}

pub(crate) fn repeated() -> S3Error {
    malformed("this element appears more than once")
}

pub(crate) fn missing(element: &str) -> S3Error {
    malformed(format!("{element} is missing"))
}

pub(crate) fn wrong_value(element: &str, text: &str, expected: impl Display) -> S3Error {
    let shown: String = text.chars().take(SHOWN_CHARS_MAX).collect();
    malformed(format!("{element} must be {expected}, not '{shown}'"))
}

pub(crate) fn too_many(element: &str, most: usize) -> S3Error {
    malformed(format!("there may be at most {most} {element} elements"))
}

/// Refuses a list that is empty or too long.
pub(crate) fn check_count(element: &str, count: usize, most: usize) -> Result<(), S3Error> {
    match count {
        0 => Err(missing(element)),
        _ if count > most => Err(too_many(element, most)),
        _ => Ok(()),
    }
}

/// The trimmed text of an element that is required.
pub(crate) fn required<'a>(element: &str, text: Option<&'a str>) -> Result<&'a str, S3Error> {
    text.map(str::trim).ok_or_else(|| missing(element))
}

/// Parses an element's text as a whole number. Fails with `MalformedXML` if it is not one, or does not fit into `T`.
pub(crate) fn number<T: std::str::FromStr>(element: &str, text: &str) -> Result<T, S3Error> {
    let parsed = text.trim().parse();
    parsed.map_err(|_| wrong_value(element, text, "a whole number within its range"))
}

/// Parses a boolean, ignoring case, because SDKs capitalise booleans differently.
pub(crate) fn boolean(element: &str, text: &str) -> Result<bool, S3Error> {
    let parsed = text.trim().to_ascii_lowercase().parse();
    parsed.map_err(|_| wrong_value(element, text, "true or false"))
}

/// Reads `Enabled` or `Disabled`.
pub(crate) fn is_enabled(element: &str, text: Option<&str>) -> Result<bool, S3Error> {
    match required(element, text)? {
        "Enabled" => Ok(true),
        "Disabled" => Ok(false),
        other => Err(wrong_value(element, other, "Enabled or Disabled")),
    }
}
