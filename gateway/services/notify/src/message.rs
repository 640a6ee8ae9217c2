//! Selects events by a bucket's rules, and writes each as one message in its rule's dialect.

use crate::Notifier;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_coordinator::ReadError;
use ringfort_feed::{minio_record, s3_record};
use ringfort_s3::event::Dialect;
use ringfort_s3::notification::NotificationRule;
use ringfort_targets::Message;
use ringfort_types::event::{EventKind, KeyEvent};
use ringfort_types::extensions::encode;
use ringfort_types::manifest::ObjectHead;
use ringfort_wire::task::boxed;
use serde_json::json;

/// An event that a rule has selected.
pub(crate) struct SelectedEvent<'a> {
    /// Its place among the events of the delivery.
    pub(crate) index: usize,
    pub(crate) event: &'a KeyEvent,
    /// The id of its message.
    pub(crate) id: String,
    /// The name by which the rule knows it.
    pub(crate) name: &'static str,
    rule_id: &'a str,
    dialect: Dialect,
}

/// The events for one target, in their order. The first rule that selects an event decides its message.
pub(crate) fn select<'a>(
    bucket: &'a Bucket,
    target: &'a str,
    events: &'a [KeyEvent],
    dialect_of: impl Fn(&NotificationRule) -> Dialect,
) -> impl Iterator<Item = SelectedEvent<'a>> {
    let all_rules = bucket.notifications.rules.iter();
    let rules = all_rules.filter(|rule| rule.target() == target);
    let rules: Vec<_> = rules.map(|rule| (rule, dialect_of(rule))).collect();
    events.iter().enumerate().filter_map(move |(index, event)| {
        // Skip changes that the paired site has made here, because that site has already sent notifications for them.
        if event.event.source.principal == ringfort_catalog::SITE_KEY_ID {
            return None;
        }
        rules.iter().find_map(|&(rule, dialect)| {
            Some(SelectedEvent {
                name: rule.select(event, dialect)?,
                id: message_id(bucket, target, event),
                index,
                event,
                rule_id: &rule.id,
                dialect,
            })
        })
    })
}

/// It includes the target, because two targets may lead to one stream, which drops messages with the same id.
fn message_id(bucket: &Bucket, target: &str, event: &KeyEvent) -> String {
    let bucket = bucket.reference.id;
    let hash = blake3::hash(&encode(&(bucket, target, &event.key, event.event.id)));
    hex::encode(&hash.as_bytes()[..16])
}

impl Notifier {
    #[boxed]
    pub(crate) async fn message(
        &self,
        bucket: &Bucket,
        selected: &SelectedEvent<'_>,
    ) -> Result<Message, CatalogError> {
        let (event, name, kind) = (selected.event, selected.name, selected.event.event.kind);
        let needs_head = match selected.dialect {
            Dialect::Aws => kind == EventKind::Transition,
            Dialect::Minio => kind != EventKind::Delete && event.event.object.is_some(),
        };
        let head = match needs_head {
            true => self.read_head(bucket, event).await?,
            false => None,
        };
        let (head, bucket_name) = (head.as_deref(), bucket.name.as_str());
        let key = format!("{bucket_name}/{}", event.key.as_str());
        let (mut body, record, headers) = match selected.dialect {
            Dialect::Aws => {
                let record = s3_record(bucket, selected.rule_id, event, head);
                (json!({}), record, Vec::new())
            }
            Dialect::Minio => (
                json!({ "EventName": name, "Key": key }),
                minio_record(bucket, name, event, head),
                vec![
                    ("minio-bucket", bucket_name.to_owned()),
                    ("minio-event", name.to_owned()),
                ],
            ),
        };
        // `json!` would copy the record.
        body["Records"] = vec![record].into();
        Ok(Message {
            id: selected.id.clone(),
            key,
            headers,
            body: body.to_string().into(),
        })
    }

    /// The event's version as it is now, for what the feed does not record. `None` if it is gone.
    async fn read_head(
        &self,
        bucket: &Bucket,
        KeyEvent { key, event }: &KeyEvent,
    ) -> Result<Option<Box<ObjectHead>>, CatalogError> {
        let coordinator = self.catalog.coordinator();
        let mut read = (coordinator.read_version(bucket.reference, key, event.version)).await;
        if matches!(read, Err(ReadError::BucketChanged)) {
            let current = self.catalog.bucket_fresh(&bucket.name).await?;
            let Some(current) = current.filter(|it| it.reference.id == bucket.reference.id) else {
                return Ok(None);
            };
            read = (coordinator.read_version(current.reference, key, event.version)).await;
        }
        Ok(read?.and_then(|state| state.head))
    }
}
