//! Parses XML from other S3 stores into a tree. Unlike a serde parser, it keeps the spaces around object keys, and the order of
//! elements with different names.
//!
//! The reader is lenient, because stores have quirks. Request bodies from clients are parsed with [`walk`](super::read::walk)
//! instead.

use super::escape::push_text;
use super::read::DEPTH_MAX;
use super::read::referenced_char;
use quick_xml::Reader;
use quick_xml::events::Event;

const ELEMENTS_MAX: usize = 1 << 20;

/// An element, without its namespace and attributes.
#[derive(Clone, Debug, Default)]
pub struct Element {
    pub name: String,
    /// The element's text. White space around child elements is dropped.
    pub text: String,
    pub children: Vec<Self>,
}

impl Element {
    pub fn new(name: &str, children: Vec<Self>) -> Self {
        Self {
            name: name.to_owned(),
            text: String::new(),
            children,
        }
    }

    /// Parses a document, and returns its root. Returns `None` if it is malformed, truncated, too deep or too large.
    pub fn parse(document: &[u8]) -> Option<Self> {
        let mut reader = Reader::from_str(str::from_utf8(document).ok()?);
        reader.config_mut().expand_empty_elements = true;

        let mut parents = Vec::new();
        let mut current = Self::default();
        let mut count = 0;
        while parents.len() <= DEPTH_MAX && count <= ELEMENTS_MAX {
            match reader.read_event().ok()? {
                Event::Start(start) => {
                    parents.push(std::mem::take(&mut current));
                    current.name.push_str(start.local_name().into_inner());
                    count += 1;
                }
                Event::End(_) => {
                    let mut closed = std::mem::replace(&mut current, parents.pop()?);
                    if !closed.children.is_empty() && closed.text.trim().is_empty() {
                        closed.text.clear();
                    }
                    if parents.is_empty() {
                        return Some(closed);
                    }
                    current.children.push(closed);
                }
                Event::Text(text) => current.text.push_str(&text.xml10_content()),
                Event::CData(text) => current.text.push_str(&text.xml10_content()),
                Event::GeneralRef(reference) => current.text.push(referenced_char(&reference)?),
                Event::Eof => break,
                _ => {}
            }
        }
        None
    }

    /// Returns the child elements called `name`.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    pub fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|child| child.name == name)
    }

    pub fn child_mut(&mut self, name: &str) -> Option<&mut Self> {
        self.children.iter_mut().find(|child| child.name == name)
    }

    /// The text of a child, unless it is missing or empty.
    pub fn text_of(&self, name: &str) -> Option<&str> {
        Some(self.child(name)?.text.as_str()).filter(|text| !text.is_empty())
    }

    /// Follows `path` through nested child elements, and returns the trimmed text of the last one. Returns an empty string if
    /// there is no such element.
    pub fn text_at(&self, path: &[&str]) -> &str {
        let found = path
            .iter()
            .try_fold(self, |parent, name| parent.child(name));
        found.map_or("", |element| element.text.trim())
    }

    /// Removes and returns the child elements called `name`.
    pub fn take(&mut self, name: &str) -> Vec<Self> {
        self.children
            .extract_if(.., |child| child.name == name)
            .collect()
    }

    pub fn to_xml(&self) -> String {
        let mut inner: String = self.children.iter().map(Self::to_xml).collect();
        push_text(&mut inner, &self.text);
        format!("<{0}>{inner}</{0}>", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_keeps_order_and_the_spaces_of_leaves_but_no_indentation() {
        let document = b"<s3:R a='1'>\n <B> </B>\n <A><C>x&amp;&#121;</C>\n</A><B/></s3:R>";
        let root = Element::parse(document).unwrap();
        assert_eq!(root.to_xml(), "<R><B> </B><A><C>x&amp;y</C></A><B></B></R>");
        assert_eq!(root.text_at(&["A", "C"]), "x&y");
    }

    #[test]
    fn a_document_that_is_cut_or_too_deep_is_no_tree() {
        let nested = |depth| "<A>".repeat(depth) + &"</A>".repeat(depth);
        assert!(Element::parse(nested(DEPTH_MAX).as_bytes()).is_some());
        assert!(Element::parse(nested(DEPTH_MAX + 1).as_bytes()).is_none());
        assert!(Element::parse(b"<R><A>1</A>").is_none());
    }
}
