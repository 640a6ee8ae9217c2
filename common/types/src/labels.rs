//! An object's labels other than its metadata: the storage class and tags. Both are kept in the object's extensions, and before
//! that in its upload's. A bucket's tags are in the extensions of its record.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::Extensions;

const TAGS: Extension<Tags> = Extension::new(ExtensionTag::TAGS);

#[cfg(test)]
ringfort_pins::pin!("labels-tags", extensions: [TAGS]);

/// Keys with their values, sorted by key. Keys are unique.
pub type Tags = Vec<(String, String)>;

/// The name of the storage class; `None`: `STANDARD`, which is never stored.
pub fn storage_class(extensions: &Extensions) -> Option<&str> {
    let bytes = extensions.bytes(ExtensionTag::STORAGE_CLASS)?;
    std::str::from_utf8(bytes).ok()
}

/// Sets the storage class, which must not be `STANDARD`.
pub fn set_storage_class(extensions: &mut Extensions, name: &str) {
    extensions.set_bytes(ExtensionTag::STORAGE_CLASS, Some(name.into()));
}

/// The tags. Empty if none are stored, or they cannot be decoded.
pub fn tags(extensions: &Extensions) -> Tags {
    extensions.get(TAGS).ok().flatten().unwrap_or_default()
}

/// Sets the tags. Without any, nothing is stored.
pub fn set_tags(extensions: &mut Extensions, tags: &Tags) {
    extensions.set(TAGS, Some(tags).filter(|tags| !tags.is_empty()));
}

/// What an object inherits from its upload: every extension that is not optional, so that a new one cannot be forgotten.
pub fn of_upload(extensions: &Extensions) -> Extensions {
    let required = extensions.iter().filter(|(tag, _)| *tag > 0xff);
    let mut inherited = Extensions::from(required.cloned().collect::<Vec<_>>());
    // An object's key is in its body's place. A second copy would outlive a rewrap.
    inherited.set_bytes(ExtensionTag::UPLOAD_KEY, None);
    inherited.set_bytes(ExtensionTag::KEY_ORIGIN, None);
    inherited
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_takes_over_its_uploads_labels_and_nothing_else() {
        let mut extensions = Extensions::from(vec![(7, vec![1])]);
        assert_eq!(storage_class(&extensions), None);
        set_storage_class(&mut extensions, "GLACIER");
        set_storage_class(&mut extensions, "STANDARD_IA");
        let tags_set = vec![("a".to_owned(), "1".to_owned())];
        set_tags(&mut extensions, &tags_set);
        extensions.set_bytes(ExtensionTag::UPLOAD_KEY, Some(vec![1, 0]));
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
        let mut extensions = Extensions::new();
        set_tags(&mut extensions, &vec![("a".to_owned(), String::new())]);
        set_tags(&mut extensions, &Vec::new());
        assert_eq!(*extensions, []);
        assert_eq!(tags(&extensions), []);
    }
}
