//! Which settings of a bucket need its feed.

use crate::Bucket;

/// The subscriptions that the bucket's settings ask for, as `KIND/REST`. Each is served by the consumer of that kind.
pub(crate) fn subscriptions(bucket: &Bucket) -> Vec<String> {
    let by_setting: [fn(&Bucket) -> Vec<String>; _] = [
        // One line for each setting.
        crate::replication::subscriptions,
        |bucket| bucket.feed.requested.clone(),
        |bucket| bucket.notifications.subscriptions().collect(),
    ];
    by_setting.iter().flat_map(|names| names(bucket)).collect()
}
