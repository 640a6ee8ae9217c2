//! Fields that were added to a stored value after its first release.
//!
//! postcard structs cannot gain fields, so each stored struct ends in a list of tagged values. An [`Extension`] pairs a tag with
//! the type of its value. [`crate::form`] explains which tags an older release may ignore.

use crate::form::ExtensionTag;
use crate::manifest::DecodeError;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::marker::PhantomData;

/// The key of an extension whose value is a `T`, encoded with postcard.
#[derive(Debug)]
pub struct Extension<T> {
    tag: ExtensionTag,
    value: PhantomData<fn() -> T>,
}

impl<T> Extension<T> {
    /// The extension with this tag.
    pub const fn new(tag: ExtensionTag) -> Self {
        Self {
            tag,
            value: PhantomData,
        }
    }

    /// Its tag.
    pub const fn tag(&self) -> ExtensionTag {
        self.tag
    }

    /// Reads a value from its stored bytes.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub fn decode(&self, bytes: &[u8]) -> Result<T, DecodeError>
    where
        T: DeserializeOwned,
    {
        postcard::from_bytes(bytes).map_err(DecodeError::Malformed)
    }
}

/// The extensions of one stored value. Those that nobody sets are preserved, whether or not this release knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
#[derive(derive_more::Deref, derive_more::From)]
#[deref(forward)]
pub struct Extensions(Vec<(u16, Vec<u8>)>);

impl Extensions {
    /// An empty list.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// The value of an extension, if it is present.
    ///
    /// # Errors
    /// If it cannot be decoded.
    pub fn get<T: DeserializeOwned>(&self, key: Extension<T>) -> Result<Option<T>, DecodeError> {
        let decoded = self.bytes(key.tag).map(|bytes| key.decode(bytes));
        decoded.transpose()
    }

    /// Replaces the value of an extension; `None` removes it.
    pub fn set<T: Serialize>(&mut self, key: Extension<T>, value: Option<&T>) {
        self.set_bytes(key.tag, value.map(encode));
    }

    /// The stored bytes of an extension, if it is present.
    pub fn bytes(&self, tag: ExtensionTag) -> Option<&[u8]> {
        let found = self.0.iter().find(|(other, _)| *other == tag.tag());
        found.map(|(_, bytes)| bytes.as_slice())
    }

    /// Replaces the stored bytes of an extension; `None` removes it.
    pub fn set_bytes(&mut self, tag: ExtensionTag, bytes: Option<Vec<u8>>) {
        self.0.retain(|(other, _)| *other != tag.tag());
        self.0.extend(bytes.map(|bytes| (tag.tag(), bytes)));
    }
}

/// The stored bytes of an extension's value.
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    postcard::to_vec(value).expect("serialising plain data to a vector does not fail")
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_ring::level::Level;

    const COUNT: Extension<u32> = Extension::new(ExtensionTag::new(Level(0), 9));

    #[test]
    fn setting_one_extension_preserves_the_others() {
        let mut extensions = Extensions::from(vec![(9, vec![1]), (7, vec![5])]);
        extensions.set(COUNT, Some(&300));
        assert_eq!(extensions.get(COUNT), Ok(Some(300)));
        assert_eq!(encode(&extensions), [2, 7, 1, 5, 9, 2, 0xac, 2]);
        extensions.set(COUNT, None);
        assert_eq!(extensions.get(COUNT), Ok(None));
        assert_eq!(*extensions, [(7, vec![5])]);
    }

    #[test]
    fn a_malformed_value_is_an_error_and_not_absent() {
        assert!(Extensions::from(vec![(9, vec![0x80])]).get(COUNT).is_err());
    }
}
