//! The XML writer that responses are built with. It writes one root element in S3's namespace, and escapes all text.

use super::escape;
use crate::storage_class::STANDARD;
use crate::time;
use std::fmt::{Display, Write as _};

/// What every document starts with.
pub const DECLARATION: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";
/// S3's namespace.
pub const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";

/// The owner of a bucket, object or upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The id of the owner's account, which S3 calls the canonical user id.
    pub id: String,
    /// A human-readable name.
    pub display_name: String,
}

/// A document being written.
///
/// The methods that listings call for each entry are inlined. The lengths of element names are then constants, so copying the
/// names needs no function call.
pub(crate) struct Document {
    xml: String,
    root: &'static str,
}

impl Document {
    pub(crate) fn new(root: &'static str) -> Self {
        let mut xml = String::with_capacity(512);
        xml.push_str(DECLARATION);
        xml.push('<');
        xml.push_str(root);
        xml.push_str(" xmlns=\"");
        xml.push_str(NAMESPACE);
        xml.push_str("\">");
        Self { xml, root }
    }

    pub(crate) fn finish(mut self) -> String {
        let root = self.root;
        self.close(root);
        self.xml
    }

    /// Reserves `bytes` more bytes, so that the buffer is not reallocated while a long listing is written.
    pub(super) fn reserve(&mut self, bytes: usize) {
        self.xml.reserve(bytes);
    }

    #[inline(always)]
    pub(super) fn open(&mut self, name: &str) {
        self.xml.push('<');
        self.xml.push_str(name);
        self.xml.push('>');
    }

    #[inline(always)]
    pub(super) fn close(&mut self, name: &str) {
        self.xml.push_str("</");
        self.xml.push_str(name);
        self.xml.push('>');
    }

    /// Writes constant markup without escaping it.
    pub(crate) fn literal(&mut self, xml: &'static str) {
        self.xml.push_str(xml);
    }

    /// Writes an element with escaped text.
    pub(super) fn text(&mut self, name: &str, text: &str) {
        self.open(name);
        escape::push_text(&mut self.xml, text);
        self.close(name);
    }

    /// Writes an element whose text is a constant that needs no escaping.
    #[inline(always)]
    pub(super) fn word(&mut self, name: &str, word: &'static str) {
        self.open(name);
        self.xml.push_str(word);
        self.close(name);
    }

    /// Writes text directly into a root element that has no children.
    pub(super) fn root_text(&mut self, text: &str) {
        escape::push_text(&mut self.xml, text);
    }

    /// Writes an element that holds a number or a boolean.
    pub(super) fn value(&mut self, name: &str, value: impl Display) {
        self.text(name, &value.to_string());
    }

    /// Writes the `Size` element.
    pub(super) fn size(&mut self, bytes: u64) {
        self.open("Size");
        // Writing to a string cannot fail.
        let _ = write!(self.xml, "{bytes}");
        self.close("Size");
    }

    /// Writes a text element, unless `text` is `None`.
    pub(super) fn optional(&mut self, name: &str, text: Option<&str>) {
        if let Some(text) = text {
            self.text(name, text);
        }
    }

    /// Writes an element that holds a number, unless `value` is `None`.
    pub(super) fn optional_value(&mut self, name: &str, value: Option<impl Display>) {
        if let Some(value) = value {
            self.value(name, value);
        }
    }

    /// Writes the `StorageClass` element. `None` means `STANDARD`.
    pub(super) fn storage_class(&mut self, class: Option<&str>) {
        match class {
            Some(class) => self.text("StorageClass", class),
            None => self.word("StorageClass", STANDARD),
        }
    }

    #[inline(always)]
    pub(super) fn time(&mut self, name: &str, time_ms: u64) {
        // Round down to whole seconds, as S3 does, so that the time equals the `Last-Modified` header.
        self.exact_time(name, time_ms - time_ms % 1_000);
    }

    #[inline(always)]
    pub(super) fn exact_time(&mut self, name: &str, time_ms: u64) {
        self.open(name);
        time::push_iso8601(&mut self.xml, time_ms);
        self.close(name);
    }

    /// Writes the `ETag` element, adding quotes around `etag`.
    pub(super) fn etag(&mut self, etag: &str) {
        self.open("ETag");
        self.xml.push_str("&quot;");
        escape::push_text(&mut self.xml, etag);
        self.xml.push_str("&quot;");
        self.close("ETag");
    }

    pub(super) fn owner(&mut self, name: &str, owner: &Owner) {
        self.open(name);
        self.text("ID", &owner.id);
        self.text("DisplayName", &owner.display_name);
        self.close(name);
    }

    /// Writes a key, prefix or delimiter. It is percent-encoded if the client asked for `encoding-type=url`.
    #[inline(always)]
    pub(super) fn name(&mut self, element: &str, name: &str, encodes_url: bool) {
        if encodes_url {
            self.open(element);
            push_url_encoded(&mut self.xml, name);
            self.close(element);
        } else {
            self.exact(element, name);
        }
    }

    /// Writes a `CommonPrefixes` element for each prefix of a listing.
    pub(super) fn common_prefixes(&mut self, prefixes: &[String], encodes_url: bool) {
        for prefix in prefixes {
            self.open("CommonPrefixes");
            self.name("Prefix", prefix, encodes_url);
            self.close("CommonPrefixes");
        }
    }

    /// Writes a name that the client needs exactly, such as a key. Characters that XML forbids are written as references such as
    /// `&#x1;`, instead of being replaced with U+FFFD.
    #[inline(always)]
    pub(super) fn exact(&mut self, element: &str, name: &str) {
        self.open(element);
        escape::push_name(&mut self.xml, name);
        self.close(element);
    }

    /// Writes an element such as `ChecksumCRC32` for each checksum, followed by `ChecksumType`.
    pub(super) fn checksums(&mut self, checksums: &Checksums) {
        self.part_checksums(checksums);
        self.optional("ChecksumType", checksums.kind);
    }

    /// Writes checksums without their type, which only a whole object has.
    pub(super) fn part_checksums(&mut self, checksums: &Checksums) {
        for (name, value) in &checksums.values {
            self.text(name, value);
        }
    }
}

/// Checksums in the form needed for an XML response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checksums {
    /// Element name (`ChecksumCRC32`, …) and base64 text.
    pub values: Vec<(&'static str, String)>,
    /// The checksum type: `FULL_OBJECT` for a checksum of all bytes, or `COMPOSITE` for a checksum of the parts' checksums.
    pub kind: Option<&'static str>,
}

/// Appends `name` percent-encoded, as `encoding-type=url` requires. Every byte except letters, digits, `-`, `_`, `.`, `*` and `/`
/// becomes `%XX`.
///
/// A space becomes `%20` rather than `+`, because only some decoders read `+` as a space.
pub(super) fn push_url_encoded(xml: &mut String, name: &str) {
    const HEX: &[u8; 16] = b"0123456789ABCDEF";
    let is_plain =
        |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.' | b'*' | b'/');
    if name.bytes().all(is_plain) {
        xml.push_str(name);
        return;
    }
    for byte in name.bytes() {
        if is_plain(byte) {
            xml.push(char::from(byte));
        } else {
            xml.push('%');
            xml.push(char::from(HEX[usize::from(byte >> 4)]));
            xml.push(char::from(HEX[usize::from(byte & 15)]));
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
pub(crate) mod tests {
    use super::*;
    use quick_xml::Reader;
    use quick_xml::events::Event;

    /// Returns each leaf element of a document as `path=text`. The paths leave out the root.
    pub(crate) fn leaves(xml: &str) -> Vec<String> {
        let root = xml.strip_prefix(DECLARATION).unwrap()[1..]
            .split([' ', '>'])
            .next()
            .unwrap();
        let mut seen = Vec::new();
        let mut last_open = 0;
        crate::xml::read::walk(xml.as_bytes(), usize::MAX, root, |step| {
            match step {
                crate::xml::read::ElementEvent::Open(path) => last_open = path.len(),
                crate::xml::read::ElementEvent::Close(path, text) if path.len() == last_open => {
                    seen.push(format!("{}={text}", path.join("/")));
                }
                crate::xml::read::ElementEvent::Close(path, _) => last_open = path.len() + 1,
            }
            Ok(())
        })
        .unwrap();
        seen
    }

    fn encode_url(name: &str) -> String {
        let mut encoded = String::new();
        push_url_encoded(&mut encoded, name);
        encoded
    }

    #[test]
    fn names_are_encoded_for_every_decoder() {
        assert_eq!(
            encode_url("a/b+c d%\u{e9}\u{1}*~&"),
            "a/b%2Bc%20d%25%C3%A9%01*%7E%26"
        );
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_text(text in "\\PC*|.*") {
            let mut document = Document::new("Root");
            document.text("A", &text);
            let xml = document.finish();
            let mut reader = Reader::from_str(&xml);
            let mut elements = 0;
            loop {
                match reader.read_event().unwrap() {
                    Event::Start(_) => elements += 1,
                    Event::Eof => break,
                    _ => {}
                }
            }
            proptest::prop_assert_eq!(elements, 2);
            let clean: String = text.chars().map(|c| if escape::is_xml_char(c) { c } else { '\u{fffd}' }).collect();
            proptest::prop_assert_eq!(leaves(&xml), vec![format!("A={clean}")]);
        }

        #[test]
        fn any_name_is_that_name(name in "[^\0]{0,40}") {
            let mut document = Document::new("Root");
            document.exact("A", &name);
            proptest::prop_assert_eq!(leaves(&document.finish()), vec![format!("A={name}")]);
        }

        #[test]
        fn what_is_encoded_decodes(text in "\\PC*") {
            let decoded = crate::names::decode_text(&encode_url(&text)).unwrap();
            proptest::prop_assert_eq!(decoded, text);
        }
    }
}
