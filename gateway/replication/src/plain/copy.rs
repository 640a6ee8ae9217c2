//! Recognises a link's own copies in a store that is no Ringfort.

use ringfort_objects::history::ReplicaDelivery;
use ringfort_remote::{ListedVersion, StoredObject};

/// Whether an object at the destination is the copy that was recorded.
pub(crate) fn is_copy(delivery: &ReplicaDelivery, there: &StoredObject) -> bool {
    delivery.labels.is_some()
        && match &delivery.version_id {
            Some(_) => delivery.version_id == there.version_id,
            None => delivery.etag == there.etag,
        }
}

pub(crate) fn stored(listed: &ListedVersion) -> StoredObject {
    StoredObject {
        version_id: listed.version_id.clone().filter(|id| id != "null"),
        generation: None,
        etag: listed.etag.clone(),
    }
}
