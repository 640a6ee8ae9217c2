//! An event as AWS writes it (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/notification-content-structure.html>).

use ringfort_catalog::Bucket;
use ringfort_s3::event::event_name;
use ringfort_s3::form::encoded_key;
use ringfort_s3::time::iso8601;
use ringfort_types::event::{Cause, EventKind, KeyEvent};
use serde_json::{Value, json};

/// One element of `Records`. `configuration_id` names the rule that has selected the event.
#[must_use]
pub fn s3_record(
    bucket: &Bucket,
    configuration_id: &str,
    KeyEvent { key, event }: &KeyEvent,
) -> Value {
    // Consumers decode the key as they would a form.
    let mut object = json!({
        "key": encoded_key(key.as_str()).replace("%20", "+"),
        "sequencer": event.id.sequencer(),
    });
    if let Some(known) = event
        .object
        .as_ref()
        .filter(|_| event.kind != EventKind::Delete)
    {
        object["size"] = known.size.into();
        object["eTag"] = known.etag.as_str().into();
    }
    if let Some(id) = &event.version_id {
        object["versionId"] = id.as_str().into();
    }
    let source = &event.source;
    let principal = match (source.principal.as_str(), source.cause) {
        ("", Cause::Client) => "Anonymous",
        // AWS's name for its own changes, such as expirations.
        ("", _) => "s3.amazonaws.com",
        (principal, _) => principal,
    };
    let (name, bucket_name) = (event_name(event), bucket.name.as_str());
    let is_of_first_version =
        name.starts_with("s3:ObjectCreated:") || name.starts_with("s3:ObjectRemoved:");
    let mut record = json!({
        "eventVersion": if is_of_first_version { "2.1" } else { "2.3" },
        "eventSource": "aws:s3",
        "awsRegion": bucket.region,
        "eventTime": iso8601(event.time_ms),
        "eventName": name.strip_prefix("s3:"),
        "userIdentity": { "principalId": principal },
        "requestParameters": { "sourceIPAddress": source.address },
        "responseElements": { "x-amz-request-id": source.request_id, "x-amz-id-2": "" },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": configuration_id,
            "bucket": {
                "name": bucket_name,
                "ownerIdentity": { "principalId": bucket.owner },
                "arn": format!("arn:aws:s3:::{bucket_name}"),
            },
            "object": object,
        },
    });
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
    record
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
pub(crate) mod tests {
    use super::*;
    use ringfort_catalog::testing::bucket;
    use ringfort_ring::ballot::Ballot;
    use ringfort_types::event::{Event, EventId, EventObject};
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
    fn a_record_encodes_its_key_and_describes_only_objects_that_exist() {
        let (bucket, mut event) = (bucket("photos", "root"), event("a b+c/\u{e4}\".txt"));
        let record = s3_record(&bucket, "rule", &event);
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
        let record = s3_record(&bucket, "rule", &event);
        assert_eq!(record["eventName"], "LifecycleExpiration:Delete");
        assert_eq!(
            record["s3"]["object"],
            json!({"key": key, "versionId": "null", "sequencer": sequencer})
        );
    }
}
