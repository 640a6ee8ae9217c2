//! An XML document as a tree, from which other stores' extensions can be removed before S3's own parsers see it.

use ringfort_s3::error::S3Error;
use ringfort_s3::xml::escape::push_text;
use ringfort_s3::xml::lifecycle::LIFECYCLE_BYTES_MAX;
use ringfort_s3::xml::read::{ElementEvent, walk};

#[derive(Clone, Debug, Default)]
pub(super) struct Element {
    pub(super) name: String,
    pub(super) text: String,
    pub(super) children: Vec<Self>,
}

impl Element {
    pub(super) fn new(name: &str, children: Vec<Self>) -> Self {
        Self {
            name: name.to_owned(),
            text: String::new(),
            children,
        }
    }

    pub(super) fn parse(document: &[u8], root: &str) -> Result<Self, S3Error> {
        let (mut current, mut parents) = (Self::new(root, Vec::new()), Vec::new());
        walk(document, LIFECYCLE_BYTES_MAX, root, |event| {
            match event {
                ElementEvent::Open(path) => {
                    let opened = Self::new(path.last().unwrap_or(&""), Vec::new());
                    parents.push(std::mem::replace(&mut current, opened));
                }
                ElementEvent::Close(_, text) => {
                    let closed = std::mem::replace(&mut current, parents.pop().unwrap_or_default());
                    current.children.push(Self { text, ..closed });
                }
            }
            Ok(())
        })?;
        Ok(current)
    }

    pub(super) fn child_mut(&mut self, name: &str) -> Option<&mut Self> {
        self.children.iter_mut().find(|child| child.name == name)
    }

    /// The text at a path; empty if there is none.
    pub(super) fn text_at(&self, path: &[&str]) -> &str {
        let found = path.iter().try_fold(self, |parent, name| {
            parent.children.iter().find(|child| child.name == *name)
        });
        found.map_or("", |element| element.text.trim())
    }

    /// Removes and returns the children of this name.
    pub(super) fn take(&mut self, name: &str) -> Vec<Self> {
        self.children
            .extract_if(.., |child| child.name == name)
            .collect()
    }

    /// Whether it says more than that something is off.
    pub(super) fn is_set(&self) -> bool {
        !["", "false", "Disabled"].contains(&self.text.trim())
            || self.children.iter().any(Self::is_set)
    }

    pub(super) fn to_xml(&self) -> String {
        let mut inner: String = self.children.iter().map(Self::to_xml).collect();
        push_text(&mut inner, &self.text);
        format!("<{0}>{inner}</{0}>", self.name)
    }
}
