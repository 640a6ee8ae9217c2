//! An event as AWS writes it (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/notification-content-structure.html>), and as
//! MinIO does.
//!
//! `head` is the event's version, for the fields that the feed does not record. Without it, they are left out.

use ringfort_catalog::Bucket;
use ringfort_s3::event::event_name;
use ringfort_s3::form::encoded_key;
use ringfort_s3::headers::metadata_text;
use ringfort_s3::time::iso8601;
use ringfort_types::event::{Cause, Event, EventId, EventKind, KeyEvent};
use ringfort_types::labels::storage_class;
use ringfort_types::manifest::ObjectHead;
use serde_json::{Map, Value, json};

/// AWS's name for itself, as the principal and the address of its own changes, such as expirations.
const SERVICE: &str = "s3.amazonaws.com";
/// The MD5 of no bytes, which AWS gives a delete marker.
const MARKER_ETAG: &str = "d41d8cd98f00b204e9800998ecf8427e";
const DEFAULT_CONTENT_TYPE: &str = "binary/octet-stream";

/// An event's `sequencer`. A creation sorts where its version does, so a version that is inserted late does not pass for the current
/// one. Any other version has the ballot of its event.
pub fn sequencer(event: &Event) -> String {
    let ballot = match event.kind {
        EventKind::Put
        | EventKind::Post
        | EventKind::Copy
        | EventKind::CompleteMultipartUpload
        | EventKind::DeleteMarkerCreated => event.id.ballot.min(event.version),
        _ => event.id.ballot,
    };
    EventId { ballot, ..event.id }.sequencer()
}

/// One element of AWS's `Records`. `configuration_id` names the rule that has selected the event.
pub fn s3_record(
    bucket: &Bucket,
    configuration_id: &str,
    KeyEvent { key, event }: &KeyEvent,
    head: Option<&ObjectHead>,
) -> Value {
    let mut object = json!({ "key": form_encoded(key.as_str()), "sequencer": sequencer(event) });
    match (&event.object, event.kind) {
        (_, EventKind::DeleteMarkerCreated) => object["eTag"] = MARKER_ETAG.into(),
        (None, _) | (_, EventKind::Delete) => {}
        (Some(known), _) => {
            object["size"] = known.size.into();
            object["eTag"] = known.etag.as_str().into();
        }
    }
    if let Some(id) = &event.version_id {
        object["versionId"] = id.as_str().into();
    }
    let source = &event.source;
    let principal = match (source.principal.as_str(), source.cause) {
        ("", Cause::Client) => "Anonymous",
        ("", _) => SERVICE,
        (principal, _) => principal,
    };
    let (name, bucket_name) = (event_name(event), bucket.name.as_str());
    let address = Some(source.address.as_str()).filter(|it| !it.is_empty());
    let is_of_first_version = name.starts_with("s3:ObjectCreated:")
        || name.starts_with("s3:ObjectRemoved:")
        || matches!(
            event.kind,
            EventKind::RestorePost | EventKind::RestoreCompleted { .. }
        );
    let mut record = json!({
        "eventVersion": if is_of_first_version { "2.1" } else { "2.3" },
        "eventSource": "aws:s3",
        "awsRegion": bucket.region,
        "eventTime": iso8601(event.time_ms),
        "eventName": name.strip_prefix("s3:"),
        "userIdentity": { "principalId": principal },
        "requestParameters": { "sourceIPAddress": address.unwrap_or(SERVICE) },
        "responseElements": { "x-amz-request-id": source.request_id, "x-amz-id-2": "" },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": configuration_id,
            "bucket": {
                "name": bucket_name,
                "ownerIdentity": { "principalId": bucket.owner },
                "arn": format!("arn:aws:s3:::{bucket_name}"),
            },
        },
    });
    // `json!` would copy it.
    record["s3"]["object"] = object;
    if let EventKind::RestoreCompleted {
        expires_ms: Some(expires_ms),
        class: Some(class),
    } = event.kind
    {
        record["glacierEventData"] = json!({ "restoreEventData": {
            "lifecycleRestorationExpiryTime": iso8601(expires_ms),
            "lifecycleRestoreStorageClass": class.as_str(),
        }});
    }
    if let Some(head) = head.filter(|_| event.kind == EventKind::Transition) {
        let class = storage_class(&head.extensions).unwrap_or("STANDARD");
        record["lifecycleEventData"] =
            json!({ "transitionEventData": { "destinationStorageClass": class } });
    }
    record
}

/// One element of MinIO's `Records`, for an event that is known as `name`.
pub fn minio_record(
    bucket: &Bucket,
    name: &str,
    found: &KeyEvent,
    head: Option<&ObjectHead>,
) -> Value {
    let (source, bucket_name) = (&found.event.source, bucket.name.as_str());
    let identity = json!({ "principalId": source.principal });
    let agent = match (source.cause, found.event.kind) {
        (Cause::Lifecycle, EventKind::Transition) => "Internal: [ILM-Transition]",
        (Cause::Lifecycle, _) => "Internal: [ILM-Expiry]",
        _ => "",
    };
    let mut record = json!({
        "eventVersion": "2.0",
        "eventSource": "minio:s3",
        "awsRegion": bucket.region,
        "eventTime": iso8601(found.event.time_ms),
        "eventName": name,
        "userIdentity": identity,
        "requestParameters": { "principalId": source.principal, "region": bucket.region, "sourceIPAddress": source.address },
        "responseElements": {
            "x-amz-id-2": "",
            "x-amz-request-id": source.request_id,
            "x-minio-deployment-id": "",
            "x-minio-origin-endpoint": "",
        },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": "Config",
            "bucket": { "name": bucket_name, "ownerIdentity": identity, "arn": format!("arn:aws:s3:::{bucket_name}") },
        },
        "source": { "host": source.address, "port": "", "userAgent": agent },
    });
    record["s3"]["object"] = minio_object(found, head);
    record
}

/// MinIO encodes slashes too, and leaves out a size of 0 and the null version's id.
fn minio_object(KeyEvent { key, event }: &KeyEvent, head: Option<&ObjectHead>) -> Value {
    let key = form_encoded(key.as_str()).replace('/', "%2F");
    let mut object = json!({ "key": key, "sequencer": sequencer(event) });
    if let Some(known) = &event.object
        && event.kind != EventKind::Delete
    {
        object["eTag"] = known.etag.as_str().into();
        if known.size > 0 {
            object["size"] = known.size.into();
        }
    }
    if let Some(id) = event.version_id.as_deref().filter(|it| *it != "null") {
        object["versionId"] = id.into();
    }
    if let Some(head) = head {
        let mut metadata = Map::new();
        metadata.insert("content-type".to_owned(), DEFAULT_CONTENT_TYPE.into());
        for (name, value) in &head.headers {
            metadata.insert(name.clone(), value.as_str().into());
        }
        for (name, value) in &head.metadata {
            metadata.insert(
                format!("X-Amz-Meta-{}", capitalized(name)),
                metadata_text(value).into(),
            );
        }
        object["contentType"] = metadata["content-type"].clone();
        object["userMetadata"] = metadata.into();
    }
    object
}

/// Receivers decode the key as they would a form.
fn form_encoded(key: &str) -> String {
    encoded_key(key).replace("%20", "+")
}

/// Go's spelling of a header's name: each word begins with a capital.
fn capitalized(name: &str) -> String {
    let mut text = String::with_capacity(name.len());
    for letter in name.chars() {
        let begins_word = text.is_empty() || text.ends_with('-');
        text.push(if begins_word {
            letter.to_ascii_uppercase()
        } else {
            letter
        });
    }
    text
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
pub(crate) mod tests {
    use super::*;
    use ringfort_catalog::testing::bucket;
    use ringfort_ring::ballot::Ballot;
    use ringfort_types::event::EventObject;
    use ringfort_types::id::ObjectKey;

    pub(crate) fn event(key: &str) -> KeyEvent {
        KeyEvent {
            key: ObjectKey::parse(key).unwrap(),
            event: Event {
                id: EventId {
                    ballot: Ballot::ZERO,
                    index: 10,
                },
                kind: EventKind::Put,
                time_ms: 1_500,
                generation: Default::default(),
                version: Ballot::ZERO,
                version_id: None,
                object: Some(EventObject {
                    size: 3,
                    etag: "abc".to_owned(),
                }),
                source: Cause::Client.into(),
            },
        }
    }

    #[test]
    fn a_late_version_sorts_before_the_current_one() {
        let at = |time| {
            let mut ballot = Ballot::ZERO;
            ballot.time.0 = time;
            ballot
        };
        let (mut current, mut late) = (event("key").event, event("key").event);
        (current.id.ballot, current.version) = (at(2), at(2));
        (late.id.ballot, late.version) = (at(3), at(1));
        assert!(sequencer(&late) < sequencer(&current));
        late.kind = EventKind::Delete;
        assert!(sequencer(&late) > sequencer(&current));
    }

    #[test]
    fn a_record_encodes_its_key_and_describes_only_objects_that_exist() {
        let (bucket, mut event) = (bucket("photos", "root"), event("a b+c/\u{e4}\".txt"));
        let record = s3_record(&bucket, "rule", &event, None);
        assert_eq!(record["eventName"], "ObjectCreated:Put");
        assert_eq!(record["eventTime"], "1970-01-01T00:00:01.500Z");
        let (key, sequencer) = ("a+b%2Bc/%C3%A4%22.txt", format!("{}0A", "0".repeat(48)));
        assert_eq!(
            record["s3"]["object"],
            json!({"key": key, "size": 3, "eTag": "abc", "sequencer": sequencer})
        );
        event.event.kind = EventKind::Delete;
        event.event.source = Cause::Lifecycle.into();
        event.event.version_id = Some("null".to_owned());
        let record = s3_record(&bucket, "rule", &event, None);
        assert_eq!(record["eventName"], "LifecycleExpiration:Delete");
        assert_eq!(record["requestParameters"]["sourceIPAddress"], SERVICE);
        assert_eq!(
            record["s3"]["object"],
            json!({"key": key, "versionId": "null", "sequencer": sequencer})
        );
    }
}
