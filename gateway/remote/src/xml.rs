//! Reads the XML of responses, and the values in it.

use crate::RemoteError;
use percent_encoding::percent_decode_str;
use quick_xml::Reader;
use quick_xml::events::Event;
use ringfort_s3::xml::tree::Element;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

pub(crate) fn parse_tree(document: &[u8]) -> Result<Element, RemoteError> {
    Element::parse(document)
        .ok_or_else(|| RemoteError::protocol("the body is not complete XML; is this the S3 port?"))
}

pub(crate) fn parse_tree_as(document: &[u8], root: &str) -> Result<Element, RemoteError> {
    let element = parse_tree(document)?;
    if element.name != root {
        return Err(RemoteError::Protocol(format!(
            "the body is no {root}; is this the S3 port?"
        )));
    }
    Ok(element)
}

/// The value of a child that `parent` must have.
pub(crate) fn required<'a, T>(
    parent: &'a Element,
    name: &str,
    parse: impl FnOnce(&'a str) -> Option<T>,
) -> Result<T, RemoteError> {
    let value = parent.text_of(name).and_then(parse);
    value.ok_or_else(|| RemoteError::Protocol(format!("{} has no valid {name}", parent.name)))
}

/// The name of the first element, if the document starts as XML.
pub(crate) fn root_name(document: &[u8]) -> Option<String> {
    let mut reader = Reader::from_reader(document);
    loop {
        match reader.read_event().ok()? {
            Event::Start(start) | Event::Empty(start) => {
                return Some(start.local_name().into_inner().to_owned());
            }
            Event::Text(text) if !text.xml10_content().trim().is_empty() => return None,
            Event::Eof => return None,
            _ => {}
        }
    }
}

pub(crate) fn parse_bool(text: &str) -> Option<bool> {
    text.trim().to_ascii_lowercase().parse().ok()
}

/// Unix milliseconds; 0 for a time before 1970.
pub(crate) fn parse_time_ms(text: &str) -> Option<u64> {
    let time = OffsetDateTime::parse(text.trim(), &Rfc3339).ok()?;
    Some(u64::try_from(time.unix_timestamp_nanos() / 1_000_000).unwrap_or(0))
}

/// Undoes `encoding-type=url`, in which `+` is a space.
pub(crate) fn url_decode(text: &str) -> Option<String> {
    Some(
        percent_decode_str(&text.replace('+', " "))
            .decode_utf8()
            .ok()?
            .into_owned(),
    )
}
