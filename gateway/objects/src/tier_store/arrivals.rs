//! Tells the tiering job about new versions whose storage class is a tier (a remote store), so that it can move them soon. No
//! write waits for that job.
//!
//! An announcement is only a hint. If one is lost to a crash or a full channel, the tier's scan finds the version later.

use crate::ObjectHandle;
use ringfort_catalog::Bucket;
use ringfort_types::id::ObjectKey;
use ringfort_types::labels;
use ringfort_types::manifest::ObjectHead;
use tokio::sync::{Mutex, mpsc, watch};

const WAITING_MAX: usize = 4_096;

/// A new version whose body is still in the cluster, and should move to the tier (the remote store) of its storage class.
pub struct Arrival {
    /// The name of the version's storage class, which is also the name of the tier to move it to.
    pub tier: String,
    /// The version's bucket.
    pub bucket: Bucket,
    /// The version's key.
    pub key: ObjectKey,
    /// The version as it was stored.
    pub head: ObjectHead,
}

/// A bounded channel over which writes in this process announce new versions to the job that moves bodies to tiers (remote
/// stores). The channel survives a restart of that job.
pub struct Arrivals {
    /// The storage classes that belong to a remote store. Only new versions in these classes are queued. The tiering job keeps
    /// the list up to date.
    pub classes: watch::Sender<Vec<String>>,
    sender: mpsc::Sender<Box<Arrival>>,
    receiver: Mutex<mpsc::Receiver<Box<Arrival>>>,
}

impl Default for Arrivals {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        Self {
            classes: watch::Sender::default(),
            sender,
            receiver: Mutex::new(receiver),
        }
    }
}

impl Arrivals {
    /// Waits for the next new version that should move to a tier. Cancel-safe.
    pub async fn next(&self) -> Option<Box<Arrival>> {
        self.receiver.lock().await.recv().await
    }
}

impl ObjectHandle<'_> {
    /// Tells the tiering job about a body that was just stored in the cluster, if its storage class belongs in a tier (a remote
    /// store).
    pub fn announce_arrival(&self, head: &ObjectHead) {
        let Some(class) = labels::storage_class(&head.extensions) else {
            return;
        };
        let arrivals = self.objects.tier_stores().arrivals();
        let has_tier = arrivals.classes.borrow().iter().any(|name| name == class);
        if !has_tier || head.tiered().is_some() || self.bucket.is_closed() {
            return;
        }
        let arrival = Box::new(Arrival {
            tier: class.to_owned(),
            bucket: self.bucket.clone(),
            key: self.key.clone(),
            head: head.clone(),
        });
        if arrivals.sender.try_send(arrival).is_err() {
            tracing::debug!("too many new versions wait for their tier; the scan finds the rest");
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::tests::{new_bucket, put_text};
    use crate::{Objects, PutOptions, System};
    use ringfort_catalog::testing::OneNode;
    use ringfort_s3::versioning::Versioning;

    #[tokio::test(start_paused = true)]
    async fn only_the_classes_of_tiers_are_announced_and_a_full_channel_drops_the_rest() {
        let catalog = OneNode::default().catalog();
        let bucket = new_bucket(&catalog, Versioning::Unversioned).await;
        let (objects, key) = (Objects::new(catalog), ObjectKey::parse("key").unwrap());
        let object = objects.object(&System, &bucket, &key);
        let arrivals = objects.tier_stores().arrivals();
        let waiting = || WAITING_MAX - arrivals.sender.capacity();
        arrivals.classes.send_replace(vec!["GLACIER".to_owned()]);

        put_text(object, "one", PutOptions::default())
            .await
            .unwrap();
        let mut head = object.find(None, false).await.unwrap().head;
        labels::set_storage_class(&mut head.extensions, "STANDARD_IA");
        object.announce_arrival(&head);
        assert_eq!(waiting(), 0);

        labels::set_storage_class(&mut head.extensions, "GLACIER");
        for _ in 0..=WAITING_MAX {
            object.announce_arrival(&head);
        }
        assert_eq!(waiting(), WAITING_MAX);
        let first = arrivals.next().await.unwrap();
        assert_eq!((first.tier.as_str(), &first.key), ("GLACIER", &key));
    }
}
