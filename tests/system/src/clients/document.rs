//! The XML of answers, as a tree: enough for what S3 says, without attributes and namespaces.

use quick_xml::escape::EscapeError::InvalidCharRef;
use quick_xml::escape::ParseCharRefError::IllegalCharacter;
use quick_xml::events::Event;
use quick_xml::{Error, Reader};

/// An element.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Element {
    /// Its name.
    pub name: String,
    /// Its text, references resolved.
    pub text: String,
    /// The elements in it.
    pub children: Vec<Element>,
}

impl Element {
    /// An element with nothing in it.
    #[must_use]
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..Self::default()
        }
    }

    /// Puts an element into it that holds text.
    pub fn leaf(&mut self, name: &str, text: impl Into<String>) {
        self.children.push(Self {
            text: text.into(),
            ..Self::new(name)
        });
    }

    /// Reads a document.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(body: &[u8]) -> Result<Self, String> {
        let text = std::str::from_utf8(body).map_err(|error| error.to_string())?;
        let mut reader = Reader::from_str(text);
        let mut open = vec![Self::default()];
        loop {
            let event = reader.read_event().map_err(|error| error.to_string())?;
            let is_empty = matches!(event, Event::Empty(_));
            let inner = open.last_mut().ok_or("an end without a begin")?;
            match event {
                Event::Start(start) | Event::Empty(start) => {
                    open.push(Self::new(start.local_name().into_inner()));
                    if is_empty {
                        close(&mut open)?;
                    }
                }
                Event::End(_) => close(&mut open)?,
                Event::Text(text) => inner.text.push_str(&text.xml10_content()),
                Event::GeneralRef(reference) => {
                    let c = match reference.resolve_char_ref() {
                        // Keys may contain U+FFFE and U+FFFF, which XML forbids.
                        Err(Error::Escape(InvalidCharRef(IllegalCharacter(code @ 1..)))) => {
                            char::from_u32(code)
                        }
                        other => other.map_err(|error| error.to_string())?,
                    };
                    let name = reference.xml10_content();
                    inner.text.push(match (c, &*name) {
                        (Some(c), _) => c,
                        (None, "amp") => '&',
                        (None, "lt") => '<',
                        (None, "gt") => '>',
                        (None, "quot") => '"',
                        (None, "apos") => '\'',
                        (None, other) => return Err(format!("&{other};")),
                    });
                }
                Event::Eof => break,
                _ => {}
            }
        }
        match (open.pop(), open.is_empty()) {
            (Some(mut root), true) if root.children.len() == 1 => Ok(root.children.remove(0)),
            _ => Err("not one whole document".to_owned()),
        }
    }

    /// The first child of a name.
    #[must_use]
    pub fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().find(|it| it.name == name)
    }

    /// The text of the first child of a name; empty where there is none.
    #[must_use]
    pub fn text_of(&self, name: &str) -> &str {
        self.child(name).map_or("", |it| &it.text)
    }

    /// All children of a name.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |it| it.name == name)
    }
}

fn close(open: &mut Vec<Element>) -> Result<(), String> {
    let done = open.pop().ok_or("an end without a begin")?;
    let outer = open.last_mut().ok_or("an end without a begin")?;
    outer.children.push(done);
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_read_with_its_references() {
        let root = Element::parse(
            b"<?xml version=\"1.0\"?>\n<A xmlns=\"x\"><B>a&amp;b&#10;</B><C/><B>2</B></A>",
        )
        .unwrap();
        assert_eq!(root.name, "A");
        assert_eq!(root.text_of("B"), "a&b\n");
        assert_eq!(root.all("B").count(), 2);
        assert_eq!(root.child("C").unwrap().text, "");
        assert!(Element::parse(b"<A><B></A>").is_err());
        assert!(Element::parse(b"").is_err());
    }
}
