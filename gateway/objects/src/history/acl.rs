//! Replicates an object's owner and ACL between the two clusters of a failover pair. The owner and ACL are sent separately from
//! the object's tags and lock.

use super::Stamp;
use crate::ObjectHandle;
use ringfort_catalog::failure::OperationError;
use ringfort_s3::condition::WriteCondition;
use ringfort_s3::names::VersionId;
use ringfort_types::access_list::{AccessList, access_list, set_access_list};
use ringfort_types::extensions::Extension;
use ringfort_types::form::ExtensionTag;
use ringfort_types::manifest::Extensions;
use ringfort_types::merge::SiteId;
use ringfort_wire::task::boxed;
use serde::{Deserialize, Serialize};

const STAMP: Extension<Stamp> = Extension::new(ExtensionTag::ACL_STAMP);
const UNSENT: Extension<()> = Extension::new(ExtensionTag::ACL_UNSENT);

#[cfg(test)]
ringfort_pins::pin!("replication-acl", types: [ReplicaAcl], extensions: [STAMP, UNSENT]);

/// An object's owner and ACL. This is a wire format between clusters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaAcl {
    /// The ACL, or `None` if the object is private to the bucket's owner.
    list: Option<AccessList>,
    stamp: Stamp,
}

impl ReplicaAcl {
    /// Returns the ACL to replicate for an object, or `None` if no ACL was ever set.
    ///
    /// Suppose that an object was replicated here without its ACL. Sending an empty ACL back would erase the original's ACL.
    /// `None` ensures that nothing is sent.
    pub fn of(extensions: &Extensions) -> Option<Self> {
        let acl = Self {
            list: access_list(extensions).ok().flatten(),
            stamp: extensions.get(STAMP).ok().flatten().unwrap_or_default(),
        };
        (acl != Self::default()).then_some(acl)
    }

    /// Whether a client of this cluster has changed the object's ACL, and the change has yet to be sent to the paired site.
    pub fn is_unsent(extensions: &Extensions) -> bool {
        extensions.bytes(ExtensionTag::ACL_UNSENT).is_some()
    }

    /// Applies this ACL, which the paired site has sent, to an object. Returns whether anything changed.
    ///
    /// The received ACL normally wins, because only the leading site of a pair sends ACLs. It is ignored only if the version
    /// vectors show that the object already has a later ACL.
    pub(super) fn apply(&self, extensions: &mut Extensions, bucket_owner: &str) -> bool {
        let mut held = Self::of(extensions).unwrap_or_default();
        if held == *self || held.stamp.follows(&self.stamp) {
            return false;
        }
        let private = AccessList::private(bucket_owner);
        set_access_list(
            extensions,
            self.list.as_ref().unwrap_or(&private),
            bucket_owner,
        );
        held.stamp.join(&self.stamp, true);
        extensions.set(
            STAMP,
            Some(&held.stamp).filter(|it| **it != Stamp::default()),
        );
        true
    }
}

/// Records that a client has changed the ACL, and marks the ACL as not yet sent to the paired site.
pub(super) fn stamp(extensions: &mut Extensions, site: SiteId, now_ms: u64) {
    let mut stamp = ReplicaAcl::of(extensions).unwrap_or_default().stamp;
    stamp.advance(site, now_ms);
    extensions.set(STAMP, Some(&stamp));
    extensions.set(UNSENT, Some(&()));
}

impl ObjectHandle<'_> {
    /// Applies an ACL from the paired site to a version, if the version still exists. A repeated or delayed call does no harm.
    #[boxed]
    pub async fn merge_acl(&self, id: &VersionId, acl: &ReplicaAcl) -> Result<(), OperationError> {
        self.change_acl(id, &|labels| {
            if acl.apply(labels, &self.bucket.owner) || ReplicaAcl::of(labels).as_ref() == Some(acl)
            {
                labels.set(UNSENT, None);
            }
        })
        .await
    }

    /// Gives up a version's unsent ACL for the `leader`'s, at an operator's command. Does nothing if a later ACL of the leader has
    /// arrived meanwhile.
    #[boxed]
    pub async fn discard_acl(
        &self,
        id: &VersionId,
        leader: &ReplicaAcl,
    ) -> Result<(), OperationError> {
        self.change_acl(id, &|labels| {
            if ReplicaAcl::is_unsent(labels) {
                // The discarded change leaves the stamp too, or it would pass for one that the operator has kept.
                labels.set(STAMP, None);
                labels.set(UNSENT, None);
                leader.apply(labels, &self.bucket.owner);
            }
        })
        .await
    }

    async fn change_acl(
        &self,
        id: &VersionId,
        change: &(dyn Fn(&mut Extensions) + Sync),
    ) -> Result<(), OperationError> {
        let changed = self.relabel(Some(id), &WriteCondition::None, None, |head| {
            change(&mut head.extensions);
            Ok(true)
        });
        match changed.await {
            Err(OperationError::Refused(error)) if error.status() == 404 => Ok(()),
            outcome => outcome.map(drop),
        }
    }
}
