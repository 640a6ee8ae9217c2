//! Parses an XML body without building a tree. Only the path to the current element and that element's text are kept.
//!
//! Size and depth are limited, and the parser does not recurse. A DOCTYPE is refused, so only XML's five predefined entities
//! exist. A document fails with `MalformedXML` if any of it is not well-formed or not UTF-8, or if it has the wrong root.
//! Namespaces and attributes are ignored.

use super::malformed::{malformed, repeated};
use crate::error::{ErrorCode, S3Error};
use quick_xml::escape::EscapeError::InvalidCharRef;
use quick_xml::escape::ParseCharRefError::IllegalCharacter;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesRef, BytesStart, Event};
use quick_xml::{Error, Reader};

/// The maximum nesting depth, including the root.
pub const DEPTH_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 128;

/// The start or the end of an XML element, with the element's path below the root.
#[derive(Debug, PartialEq, Eq)]
pub enum ElementEvent<'a> {
    /// The element begins.
    Open(&'a [&'a str]),
    /// The element ends; `text` is its content. Blank text around child elements is dropped.
    Close(&'a [&'a str], String),
}

/// Parses a document, and calls `visit` at the start and the end of every element below the root. Stops at the first error. If
/// that is `MalformedXML`, the current element's path is added to the message.
pub fn walk(
    body: &[u8],
    bytes_max: usize,
    root: &str,
    mut visit: impl FnMut(ElementEvent<'_>) -> Result<(), S3Error>,
) -> Result<(), S3Error> {
    if body.len() > bytes_max {
        return Err(malformed(format!(
            "{root} may have at most {bytes_max} bytes"
        )));
    }
    let text = std::str::from_utf8(body)
        .ok()
        .filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| malformed("the document must be UTF-8 without NUL"))?;

    let mut walk = DocumentReader {
        root,
        path: Vec::new(),
        open: Vec::new(),
        is_done: false,
    };
    read_events(text, &mut walk, &mut visit).map_err(|mut error| {
        if error.code == ErrorCode::MalformedXML && !walk.open.is_empty() {
            walk.path.insert(0, root.to_owned());
            error.message = format!("{} (at {})", error.message, walk.path.join("/")).into();
        }
        error
    })
}

/// Like [`walk`], but refuses an empty body, and calls `visit` only at the end of each element, with its path and text.
pub(crate) fn walk_body(
    body: &[u8],
    bytes_max: usize,
    root: &str,
    mut visit: impl FnMut(&[&str], String) -> Result<(), S3Error>,
) -> Result<(), S3Error> {
    require_body(body)?;
    walk(body, bytes_max, root, |event| match event {
        ElementEvent::Open(_) => Ok(()),
        ElementEvent::Close(path, text) => visit(path, text),
    })
}

pub(crate) fn require_body(body: &[u8]) -> Result<(), S3Error> {
    if body.is_empty() {
        return Err(ErrorCode::MissingRequestBodyError.into());
    }
    Ok(())
}

fn read_events(
    text: &str,
    walk: &mut DocumentReader<'_>,
    visit: &mut impl FnMut(ElementEvent<'_>) -> Result<(), S3Error>,
) -> Result<(), S3Error> {
    let mut reader = Reader::from_str(text.strip_prefix('\u{feff}').unwrap_or(text));
    loop {
        let Ok(event) = reader.read_event() else {
            let position = reader.error_position();
            return Err(malformed(format!(
                "the markup at byte {position} is broken"
            )));
        };

        match event {
            Event::Start(start) => walk.open(&start, visit)?,
            Event::Empty(start) => {
                walk.open(&start, visit)?;
                walk.close(visit)?;
            }
            // The XML library has already checked that this end tag matches its start tag.
            Event::End(_) => walk.close(visit)?,
            Event::Text(text) => walk.text(&text.xml10_content())?,
            Event::CData(text) => walk.cdata(&text.xml10_content())?,
            Event::GeneralRef(reference) => {
                let c = referenced_char(&reference);
                let c = c.ok_or_else(|| malformed("a reference with & names no character"))?;
                walk.cdata(c.encode_utf8(&mut [0; 4]))?;
            }
            Event::Decl(_) | Event::Comment(_) | Event::PI(_) => {}
            Event::DocType(_) => return Err(malformed("a DOCTYPE is not allowed")),
            Event::Eof if walk.is_done => return Ok(()),
            Event::Eof => {
                return Err(malformed(format!(
                    "the document ends before </{}>",
                    walk.root
                )));
            }
        }
    }
}

/// Some SDKs name the root after its type in AWS's model of the API, or after the request.
fn is_root(name: &str, root: &str) -> bool {
    root == match name {
        _ if name == root => name,
        "CompletedMultipartUpload" | "MultipartUpload" => "CompleteMultipartUpload",
        "BucketLifecycleConfiguration" => "LifecycleConfiguration",
        "ObjectLockLegalHold" => "LegalHold",
        "ObjectLockRetention" => "Retention",
        _ => name.strip_suffix("Request").unwrap_or(name),
    }
}

fn stray_text() -> S3Error {
    malformed("there is text where only elements are allowed")
}

/// The character that a reference such as `&amp;` or `&#1;` names. XML 1.0 forbids control characters, U+FFFE and U+FFFF, but keys may
/// contain them, and SDKs send them this way. Only NUL is refused.
pub(super) fn referenced_char(reference: &BytesRef<'_>) -> Option<char> {
    match reference.resolve_char_ref() {
        Ok(Some(c)) => Some(c),
        Ok(None) => resolve_xml_entity(&reference.xml10_content())?
            .chars()
            .next(),
        Err(Error::Escape(InvalidCharRef(IllegalCharacter(code @ 1..)))) => char::from_u32(code),
        Err(_) => None,
    }
}

struct DocumentReader<'r> {
    root: &'r str,
    /// Names of the open elements below the root.
    path: Vec<String>,
    /// One entry for each open element, including the root: its text so far, and whether it has children.
    open: Vec<(String, bool)>,
    /// Whether the root element has been closed.
    is_done: bool,
}

impl DocumentReader<'_> {
    fn open(
        &mut self,
        start: &BytesStart<'_>,
        visit: &mut impl FnMut(ElementEvent<'_>) -> Result<(), S3Error>,
    ) -> Result<(), S3Error> {
        let name = start.local_name().into_inner();
        if name.len() > NAME_BYTES_MAX {
            return Err(malformed(format!(
                "an element's name has more than {NAME_BYTES_MAX} bytes"
            )));
        }
        if self.is_done {
            return Err(malformed(format!(
                "{name} follows the end of {}",
                self.root
            )));
        }
        if self.open.len() == DEPTH_MAX {
            return Err(malformed(format!(
                "elements may be nested at most {DEPTH_MAX} deep"
            )));
        }

        match self.open.last_mut() {
            None if is_root(name, self.root) => {
                self.open.push(Default::default());
                return Ok(());
            }
            None => {
                return Err(malformed(format!(
                    "the root must be {}, not {name}",
                    self.root
                )));
            }
            Some((text, has_children)) => {
                // No S3 document mixes text with child elements, so only white space is allowed here.
                if !is_blank(text) {
                    return Err(stray_text());
                }
                text.clear();
                *has_children = true;
            }
        }

        self.open.push(Default::default());
        self.path.push(name.to_owned());
        let path: Vec<&str> = self.path.iter().map(String::as_str).collect();
        visit(ElementEvent::Open(&path))
    }

    fn close(
        &mut self,
        visit: &mut impl FnMut(ElementEvent<'_>) -> Result<(), S3Error>,
    ) -> Result<(), S3Error> {
        let (mut text, has_children) = self
            .open
            .pop()
            .ok_or_else(|| malformed("an end tag has no start tag"))?;
        if has_children {
            if !is_blank(&text) {
                return Err(stray_text());
            }
            text.clear();
        }

        if self.open.is_empty() {
            self.is_done = true;
            return if is_blank(&text) {
                Ok(())
            } else {
                Err(stray_text())
            };
        }

        let path: Vec<&str> = self.path.iter().map(String::as_str).collect();
        visit(ElementEvent::Close(&path, text))?;
        self.path.pop();
        Ok(())
    }

    fn text(&mut self, piece: &str) -> Result<(), S3Error> {
        match self.open.last_mut() {
            Some((text, _)) => text.push_str(piece),
            None if is_blank(piece) => {}
            None => return Err(stray_text()),
        }
        Ok(())
    }

    /// Appends the text of a CDATA section or a reference. Unlike plain text, this is refused outside the root even if it is
    /// blank.
    fn cdata(&mut self, piece: &str) -> Result<(), S3Error> {
        let (text, _) = self.open.last_mut().ok_or_else(stray_text)?;
        text.push_str(piece);
        Ok(())
    }
}

fn is_blank(text: &str) -> bool {
    text.bytes()
        .all(|b| matches!(b, b' ' | b'\t' | b'\r' | b'\n'))
}

/// Stores the value of an element that may appear only once. Fails if `slot` is already set.
pub(crate) fn set_once<T>(slot: &mut Option<T>, value: T) -> Result<(), S3Error> {
    if slot.replace(value).is_some() {
        Err(repeated())
    } else {
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn leaves(body: &[u8]) -> Result<Vec<String>, ErrorCode> {
        let mut seen = Vec::new();
        walk(body, 1 << 20, "R", |step| {
            if let ElementEvent::Close(path, text) = step {
                seen.push(format!("{}={text}", path.join("/")));
            }
            Ok(())
        })
        .map_err(|e| e.code)?;
        Ok(seen)
    }

    fn is_malformed(body: &str) {
        assert_eq!(
            leaves(body.as_bytes()),
            Err(ErrorCode::MalformedXML),
            "{body:.200}"
        );
    }

    #[test]
    fn text_is_read_as_it_was_meant() {
        let body = "\u{feff}<?xml version='1.0'?><!-- c -->\n<s:R xmlns:s='u' a='1'> <A>x&amp;&#x41;&#13;<![CDATA[<y>]]>\r\n</A><B/>\n<C><D> </D></C></s:R>\n";
        assert_eq!(
            leaves(body.as_bytes()).unwrap(),
            ["A=x&A\r<y>\n", "B=", "C/D= ", "C="]
        );
    }

    #[test]
    fn a_root_may_have_the_name_that_an_sdk_gives_it() {
        for (name, root, is_accepted) in [
            ("CompletedMultipartUpload", "CompleteMultipartUpload", true),
            ("ObjectLockLegalHold", "LegalHold", true),
            ("DeleteRequest", "Delete", true),
            ("RestoreRequest", "RestoreRequest", true),
            ("ObjectLockLegalHold", "Retention", false),
        ] {
            let read = walk(format!("<{name}/>").as_bytes(), 99, root, |_| Ok(()));
            assert_eq!(read.is_ok(), is_accepted, "{name} for {root}");
        }
    }

    #[test]
    fn row_139_any_doctype_is_refused() {
        is_malformed("<!DOCTYPE R><R/>");
        is_malformed("<!DOCTYPE R [<!ENTITY a 'aaaa'><!ENTITY b '&a;&a;'>]><R><A>&b;</A></R>");
        is_malformed("<R><!DOCTYPE R></R>");
        is_malformed("<R/><!DOCTYPE R>");
        is_malformed("<!doctype R><R/>");
    }

    #[test]
    fn row_140_no_entity_is_looked_up() {
        is_malformed("<!DOCTYPE R [<!ENTITY x SYSTEM 'file:///etc/passwd'>]><R><A>&x;</A></R>");
        is_malformed("<!DOCTYPE R [<!ENTITY % x SYSTEM 'http://a.test/'> %x;]><R/>");
        is_malformed("<R><A>&x;</A></R>");
        is_malformed("<R><A>&AMP;</A></R>");
    }

    #[test]
    fn row_141_deep_nesting_is_refused_at_once() {
        is_malformed(&format!("<R>{}", "<a>".repeat(20_000)));
        is_malformed(&format!(
            "<R>{}{}</R>",
            "<a>".repeat(20_000),
            "</a>".repeat(20_000)
        ));
        is_malformed(&format!("<R>{}{}</R>", "<a>".repeat(16), "</a>".repeat(16)));
        assert!(
            leaves(format!("<R>{}{}</R>", "<a>".repeat(15), "</a>".repeat(15)).as_bytes()).is_ok()
        );
    }

    #[test]
    fn what_is_not_well_formed_is_refused() {
        for body in [
            "",
            " ",
            "x",
            "<R>",
            "</R>",
            "<R></S>",
            "<R><A></R></A>",
            "<R/><R/>",
            "<R/>x",
            "x<R/>",
            "<S/>",
            "<r/>",
            "<R>x<A/></R>",
            "<R><A/>x</R>",
            "<R>x</R>",
            "<R><A>&#0;</A></R>",
            "<R><A>\0</A></R>",
            "<R><A>&#xD800;</A></R>",
            "<R><A>&</A></R>",
            "<R><A>&#99999999;</A></R>",
            "<R",
            "<R><A",
            "<R><![CDATA[x",
            "<R><!--",
            "{\"R\":1}",
            "<R/><![CDATA[]]>",
        ] {
            is_malformed(body);
        }
        assert_eq!(leaves(b"<R><A>\xff</A></R>"), Err(ErrorCode::MalformedXML));
        assert_eq!(
            leaves(b"\xff\xfe<\0R\0/\0>\0"),
            Err(ErrorCode::MalformedXML)
        );
    }

    #[test]
    fn a_large_body_is_refused_before_it_is_parsed() {
        assert_eq!(
            walk(b"<R/> ", 4, "R", |_| Ok(())).unwrap_err().code,
            ErrorCode::MalformedXML
        );
        is_malformed(&format!("<R><{}/></R>", "a".repeat(129)));
    }

    proptest::proptest! {
        #[test]
        fn no_body_panics(body in proptest::collection::vec(proptest::num::u8::ANY, 0..200)) {
            let _ = leaves(&body);
        }

        #[test]
        fn no_markup_panics(body in "(<R>|</R>|<A>|</A>|<A/>|&|;|amp|#x1|<!\\[CDATA\\[|\\]\\]>|<!--|-->|<\\?|\\?>|<!DOCTYPE|x| ){0,12}") {
            let _ = leaves(body.as_bytes());
        }
    }
}
