//! An object's labels other than its metadata: the storage class and tags. Both are kept in the object's extensions, and before
//! that in its upload's. A bucket's tags are in the extensions of its record.

use crate::form::ExtensionTag;
use crate::manifest::Extensions;

/// The forms that an object inherits from its upload.
const FORMS: [ExtensionTag; 5] = [
    ExtensionTag::STORAGE_CLASS,
    ExtensionTag::TAGS,
    ExtensionTag::RETENTION,
    ExtensionTag::LEGAL_HOLD,
    ExtensionTag::ACCESS_LIST,
];

/// Keys with their values, sorted by key. Keys are unique.
pub type Tags = Vec<(String, String)>;

/// The name of the storage class; `None`: `STANDARD`, which is never stored.
#[must_use]
pub fn storage_class(extensions: &Extensions) -> Option<&str> {
    let bytes = find(extensions, ExtensionTag::STORAGE_CLASS)?;
    std::str::from_utf8(bytes).ok()
}

/// Sets the storage class, which must not be `STANDARD`.
pub fn set_storage_class(extensions: &mut Extensions, name: &str) {
    set(extensions, ExtensionTag::STORAGE_CLASS, name.as_bytes().to_vec());
}

/// The tags. Empty if none are stored, or they cannot be decoded.
#[must_use]
pub fn tags(extensions: &Extensions) -> Tags {
    find(extensions, ExtensionTag::TAGS)
        .and_then(|bytes| postcard::from_bytes(bytes).ok())
        .unwrap_or_default()
}

/// Sets the tags. Without any, nothing is stored.
pub fn set_tags(extensions: &mut Extensions, tags: &Tags) {
    if tags.is_empty() {
        extensions.retain(|(tag, _)| *tag != ExtensionTag::TAGS.tag());
        return;
    }
    let bytes =
        postcard::to_allocvec(tags).expect("serialising plain data to a vector does not fail");
    set(extensions, ExtensionTag::TAGS, bytes);
}

/// The labels among an upload's extensions.
#[must_use]
pub fn of_upload(extensions: &Extensions) -> Extensions {
    let is_label = |tag: u16| FORMS.iter().any(|form| form.tag() == tag);
    let labels = extensions.iter().filter(|(tag, _)| is_label(*tag));
    labels.cloned().collect()
}

pub fn find(extensions: &Extensions, form: ExtensionTag) -> Option<&[u8]> {
    let found = extensions.iter().find(|(tag, _)| *tag == form.tag());
    found.map(|(_, bytes)| bytes.as_slice())
}

pub fn set(extensions: &mut Extensions, form: ExtensionTag, bytes: Vec<u8>) {
    extensions.retain(|(tag, _)| *tag != form.tag());
    extensions.push((form.tag(), bytes));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_takes_over_its_uploads_labels_and_nothing_else() {
        let mut extensions = vec![(7, vec![1])];
        assert_eq!(storage_class(&extensions), None);
        set_storage_class(&mut extensions, "GLACIER");
        set_storage_class(&mut extensions, "STANDARD_IA");
        let tags_set = vec![("a".to_owned(), "1".to_owned())];
        set_tags(&mut extensions, &tags_set);
        let taken = of_upload(&extensions);
        assert_eq!(taken[0], (0x0101, b"STANDARD_IA".to_vec()));
        assert_eq!(taken[1], (0x0102, vec![1, 1, b'a', 1, b'1']));
        assert_eq!(taken.len(), 2);
        assert_eq!(storage_class(&taken), Some("STANDARD_IA"));
        assert_eq!(tags(&taken), tags_set);
    }

    /// An object whose tags were removed must be what an object without tags is.
    #[test]
    fn no_tags_leave_no_trace() {
        let mut extensions = Vec::new();
        set_tags(&mut extensions, &vec![("a".to_owned(), String::new())]);
        set_tags(&mut extensions, &Vec::new());
        assert_eq!(extensions, []);
        assert_eq!(tags(&extensions), []);
    }
}
