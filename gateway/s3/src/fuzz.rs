//! Fuzzes the parsers that read what clients send. Private parsers have their `fuzz_*` tests in their own files.
#![allow(clippy::unwrap_used, reason = "test code")]

mod bodies;
mod documents;
mod heads;
mod policies;

use crate::error::S3Error;
use crate::xml::escape::is_xml_char;
use quick_xml::Reader;
use quick_xml::events::Event;

/// 2013-05-24, when the test client signs its requests.
const NOW_MS: u64 = 1_369_353_600_000;

/// Returns `result` unchanged. If it is an error, asserts that its status is 4xx or 501, and that its XML is well-formed even if
/// it quotes the fuzzed input.
fn checked<T>(result: Result<T, S3Error>) -> Result<T, S3Error> {
    result.inspect_err(|error| {
        assert!(matches!(error.status(), 400..=499 | 501), "{error}");
        let document = error.to_xml("/", "request", "host");
        assert!(document.chars().all(is_xml_char), "{document:?}");
        let mut reader = Reader::from_str(&document);
        while !matches!(reader.read_event().unwrap(), Event::Eof) {}
    })
}
