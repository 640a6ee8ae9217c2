//! Objects, and what is said of them.

use super::digest::{self, Algorithm, Kind};
use super::expected::Expected;
use super::labels::{Labels, Tags};
use super::operation::{Described, Directive, ShownParts};
use super::range::Extent;
use crate::clients::document::Element;
use bytes::Bytes;

/// An object.
#[derive(Clone, Debug)]
pub struct Object {
    /// Its bytes.
    pub body: Bytes,
    /// Without quotes.
    pub etag: String,
    /// The headers that were sent with it.
    pub described: Described,
    /// Its storage class and tags.
    pub labels: Labels,
    /// What its checksum is.
    pub kind: Kind,
    /// The lengths of its parts; none where it was put in one piece.
    pub parts: Vec<usize>,
}

impl Object {
    /// Its checksum. A composite one says how many parts it is made of.
    #[must_use]
    pub fn checksum(&self) -> String {
        match self.kind.is_composite {
            true => format!("{}-{}", self.bare_checksum(), self.parts.len()),
            false => self.bare_checksum(),
        }
    }

    fn bare_checksum(&self) -> String {
        match self.kind.is_composite {
            true => self.kind.algorithm.of_parts(&self.part_bodies()),
            false => self.kind.algorithm.of(&self.body),
        }
    }

    fn part_bodies(&self) -> Vec<&[u8]> {
        let mut rest = &self.body[..];
        let parts = self.parts.iter();
        parts
            .map(|len| {
                let (part, behind) = rest.split_at(*len);
                rest = behind;
                part
            })
            .collect()
    }

    /// Parts count from 1, whatever numbers they were uploaded with; an object put in one piece is its own first.
    #[must_use]
    pub fn part(&self, number: usize) -> Extent {
        if self.parts.is_empty() {
            return match number {
                1 => Extent::Part(0..self.body.len()),
                _ => Extent::Outside,
            };
        }
        let before: usize = self.parts.iter().take(number - 1).sum();
        match self.parts.get(number - 1) {
            Some(len) => Extent::Part(before..before + len),
            None => Extent::Outside,
        }
    }

    /// Its copy, which is of one piece. It has a storage class of its own, and its source's tags unless others are named.
    #[must_use]
    pub fn copied(
        &self,
        directive: &Directive,
        class: Option<&'static str>,
        tags: Option<&Tags>,
        algorithm: Option<Algorithm>,
    ) -> Self {
        Self {
            body: self.body.clone(),
            etag: digest::etag(&self.body),
            described: match directive {
                Directive::Replace(described) => described.clone(),
                Directive::Implied | Directive::Copy(_) => self.described.clone(),
            },
            labels: Labels {
                class,
                tags: tags.unwrap_or(&self.labels.tags).clone(),
            },
            kind: Kind::whole(algorithm.unwrap_or(self.kind.algorithm)),
            parts: Vec::new(),
        }
    }
}

/// The answer of GetObjectAttributes to one who wants all of them.
#[must_use]
pub fn attributes(object: &Object, shown: ShownParts) -> Expected {
    let checksum = object.kind.algorithm.element();
    let mut root = Element::new("GetObjectAttributesResponse");
    // Here alone, tags have no quotes, and composite checksums no count.
    root.leaf("ETag", object.etag.as_str());
    let mut whole = Element::new("Checksum");
    whole.leaf(&checksum, object.bare_checksum());
    whole.leaf("ChecksumType", object.kind.name());
    root.children.push(whole);
    if !object.parts.is_empty() {
        root.children.push(object_parts(object, shown, &checksum));
    }
    root.leaf("StorageClass", object.labels.class());
    root.leaf("ObjectSize", object.body.len().to_string());
    Expected::document(root).with_time()
}

fn object_parts(object: &Object, shown: ShownParts, checksum: &str) -> Element {
    let mut parts = Element::new("ObjectParts");
    parts.leaf("PartsCount", object.parts.len().to_string());
    let (max, after) = (shown.max.unwrap_or(1_000), shown.after.unwrap_or(0));
    let bodies = object.part_bodies();
    let behind = bodies.iter().enumerate().skip(after);
    let page: Vec<_> = behind.take(max).collect();
    let Some((last, _)) = page.last() else {
        return parts;
    };
    parts.leaf("PartNumberMarker", after.to_string());
    parts.leaf("NextPartNumberMarker", (last + 1).to_string());
    parts.leaf("MaxParts", max.to_string());
    parts.leaf("IsTruncated", (last + 1 < bodies.len()).to_string());
    for (before, body) in page {
        let mut part = Element::new("Part");
        part.leaf("PartNumber", (before + 1).to_string());
        part.leaf("Size", body.len().to_string());
        part.leaf(checksum, object.kind.algorithm.of(body));
        parts.children.push(part);
    }
    parts
}
