//! Reads a response into a tree. Unlike serde, this keeps the spaces around a key, and the order of unlike elements.

use crate::RemoteError;
use percent_encoding::percent_decode_str;
use quick_xml::Reader;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const DEPTH_MAX: usize = 16;
const ELEMENTS_MAX: usize = 1 << 20;

#[derive(Default)]
pub(crate) struct Element {
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) children: Vec<Element>,
}

impl Element {
    pub(crate) fn parse(document: &[u8]) -> Result<Self, RemoteError> {
        read_tree(document).ok_or_else(|| {
            RemoteError::protocol("the body is not complete XML; is this the S3 port?")
        })
    }

    pub(crate) fn parse_as(document: &[u8], root: &str) -> Result<Self, RemoteError> {
        let element = Self::parse(document)?;
        if element.name != root {
            return Err(RemoteError::Protocol(format!(
                "the body is no {root}; is this the S3 port?"
            )));
        }
        Ok(element)
    }

    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    pub(crate) fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|child| child.name == name)
    }

    /// The text of a child, unless it is missing or empty.
    pub(crate) fn text_of(&self, name: &str) -> Option<&str> {
        Some(self.child(name)?.text.as_str()).filter(|text| !text.is_empty())
    }

    pub(crate) fn required<'a, T>(
        &'a self,
        name: &str,
        parse: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<T, RemoteError> {
        let value = self.text_of(name).and_then(parse);
        value.ok_or_else(|| RemoteError::Protocol(format!("{} has no valid {name}", self.name)))
    }
}

fn read_tree(document: &[u8]) -> Option<Element> {
    let mut reader = Reader::from_str(str::from_utf8(document).ok()?);
    reader.config_mut().expand_empty_elements = true;
    let mut parents = Vec::new();
    let mut current = Element::default();
    let mut count = 0;
    while parents.len() <= DEPTH_MAX && count <= ELEMENTS_MAX {
        match reader.read_event().ok()? {
            Event::Start(start) => {
                parents.push(std::mem::take(&mut current));
                current.name.push_str(start.local_name().into_inner());
                count += 1;
            }
            Event::End(_) if parents.len() == 1 => return Some(current),
            Event::End(_) => {
                let child = std::mem::replace(&mut current, parents.pop()?);
                current.children.push(child);
            }
            Event::Text(text) => current.text.push_str(&text.xml10_content()),
            Event::CData(text) => current.text.push_str(&text.xml10_content()),
            Event::GeneralRef(reference) => match reference.resolve_char_ref().ok()? {
                Some(character) => current.text.push(character),
                None => current
                    .text
                    .push_str(resolve_xml_entity(&reference.xml10_content())?),
            },
            Event::Eof => break,
            _ => {}
        }
    }
    None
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
