//! How the access control lists of objects, uploads and buckets are stored. Anything private to the bucket's owner has none.

use crate::extensions::Extension;
use crate::form::ExtensionTag;
use crate::manifest::{DecodeError, Extensions};
use serde::{Deserialize, Serialize};

const ACCESS_LIST: Extension<AccessList> = Extension::new(ExtensionTag::ACCESS_LIST);

#[cfg(test)]
ringfort_pins::pin!("access-list", extensions: [ACCESS_LIST]);

/// Who owns something, and who else may use it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessList {
    /// The account that owns it.
    pub owner: String,
    /// Sorted, without duplicates.
    grants: Vec<Grant>,
}

/// One permission for one grantee.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Grant {
    /// Who gets it.
    pub grantee: Grantee,
    /// What it is.
    pub permission: Permission,
}

/// Who is granted something.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Grantee {
    /// Everybody, whether or not the request is signed.
    AllUsers,
    /// Everybody with an access key, of any account.
    AuthenticatedUsers,
    /// The service that delivers access logs.
    LogDelivery,
    /// An account.
    Account(String),
}

/// What is granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Permission {
    /// To list a bucket; to read an object.
    Read,
    /// To write and delete a bucket's objects.
    Write,
    /// To read the list itself.
    ReadAcp,
    /// To change the list itself.
    WriteAcp,
    /// All of these.
    FullControl,
}

impl AccessList {
    /// A list of these grants, given in any order.
    pub fn new(owner: &str, mut grants: Vec<Grant>) -> Self {
        grants.sort();
        grants.dedup();
        Self {
            owner: owner.to_owned(),
            grants,
        }
    }

    /// A list that grants access only to the owner.
    pub fn private(owner: &str) -> Self {
        Self::new(owner, vec![Grant::full(owner)])
    }

    /// The grants.
    pub fn grants(&self) -> &[Grant] {
        &self.grants
    }

    /// This list without its public grants.
    #[must_use]
    pub fn without_public(&self) -> Self {
        let grants = self.grants.iter();
        let grants = grants.filter(|grant| !grant.grantee.is_public());
        Self::new(&self.owner, grants.cloned().collect())
    }

    /// Whether it grants anything to everybody, or to whoever has an access key.
    pub fn is_public(&self) -> bool {
        self.grants.iter().any(|grant| grant.grantee.is_public())
    }
}

impl Grant {
    /// Full control for an account.
    pub fn full(account: &str) -> Self {
        Self {
            grantee: Grantee::Account(account.to_owned()),
            permission: Permission::FullControl,
        }
    }
}

impl Grantee {
    /// Whether this is one of the public groups.
    pub fn is_public(&self) -> bool {
        matches!(self, Self::AllUsers | Self::AuthenticatedUsers)
    }
}

/// The list among the extensions of an object, an upload or a bucket's record; `None` if it is private to the bucket's owner.
///
/// # Errors
/// If it cannot be decoded. The list in a key's state was already validated with the state.
pub fn access_list(extensions: &Extensions) -> Result<Option<AccessList>, DecodeError> {
    extensions.get(ACCESS_LIST)
}

/// Sets the list. One that is private to the bucket's owner is not stored.
pub fn set_access_list(extensions: &mut Extensions, list: &AccessList, bucket_owner: &str) {
    let is_needed = *list != AccessList::private(bucket_owner);
    extensions.set(ACCESS_LIST, is_needed.then_some(list));
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_list_reads_back_and_a_private_one_leaves_no_trace() {
        let read_by_all = Grant {
            grantee: Grantee::AllUsers,
            permission: Permission::Read,
        };
        let list = AccessList::new("a", vec![Grant::full("a"), read_by_all.clone()]);
        assert_eq!(list.grants()[0], read_by_all);
        assert!(list.is_public() && !AccessList::private("a").is_public());
        let mut extensions = Extensions::from(vec![(7, vec![1])]);
        set_access_list(&mut extensions, &list, "a");
        assert_eq!(
            extensions[1],
            (0x0114, vec![1, b'a', 2, 0, 0, 3, 1, b'a', 4])
        );
        assert_eq!(access_list(&extensions).unwrap(), Some(list));
        set_access_list(&mut extensions, &AccessList::private("a"), "a");
        assert_eq!(*extensions, [(7, vec![1])]);
        assert_eq!(access_list(&extensions).unwrap(), None);
        // Another account's object in the bucket, and one that nobody is granted anything of.
        for list in [AccessList::private("b"), AccessList::new("a", Vec::new())] {
            set_access_list(&mut extensions, &list, "a");
            assert_eq!(access_list(&extensions).unwrap(), Some(list));
        }
    }

    #[test]
    fn a_list_that_cannot_be_read_is_no_private_one() {
        assert!(access_list(&vec![(ExtensionTag::ACCESS_LIST.tag(), vec![9])].into()).is_err());
    }
}
