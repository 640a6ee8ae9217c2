//! Tests that apply to the XML of every bucket setting. They check that a document with the maximum number of rules fits the size
//! limit, that a client can write back a document that it has read, and that errors name their cause.

use super::{access_control, cors, lifecycle, notification, object_lock, replication, website};
use crate::error::{ErrorCode, S3Error};
use crate::lifecycle::TransitionMinimumSize;
use crate::operation::Operation;
use crate::settings::Setting;

/// A function that parses a setting's XML, and returns the XML that a client would get when it reads the setting back.
type RoundTrip = fn(&[u8]) -> Result<String, S3Error>;

const LIFECYCLE: RoundTrip = |body| {
    let read = lifecycle::read_lifecycle(body, TransitionMinimumSize::default(), String::new)?;
    Ok(lifecycle::write_lifecycle(&read))
};
const REPLICATION: RoundTrip =
    |body| replication::read_replication(body).map(|it| replication::write_replication(&it));
const NOTIFICATION: RoundTrip =
    |body| notification::read_notifications(body).map(|it| notification::write_notifications(&it));
const CORS: RoundTrip = |body| cors::read_cors(body).map(|it| cors::write_cors(&it));
const WEBSITE: RoundTrip = |body| website::read_website(body).map(|it| website::write_website(&it));
const RETENTION: RoundTrip = |body| object_lock::read_retention(body).map(|_| String::new());
const ACL: RoundTrip = |body| access_control::read_access_control(body).map(|_| String::new());

fn xml(path: &str, inner: &str) -> String {
    path.rsplit('/').fold(inner.to_owned(), |inner, name| {
        format!("<{name}>{inner}</{name}>")
    })
}

/// Repeats `rule` `count` times. In each copy, `#ID` and `#KEY` become unique texts of the maximum length, and `#N` becomes the
/// copy's number.
fn rules(count: usize, rule: &str) -> String {
    let one = |n: usize| {
        rule.replace("#ID", &format!("{n:0255}"))
            .replace("#KEY", &format!("{n:01024}"))
            .replace("#N", &n.to_string())
    };
    (0..count).map(one).collect()
}

fn lifecycle_rules(count: usize, class: &str) -> String {
    let rule = format!(
        "<Rule><ID>#ID</ID><Filter><Prefix>#KEY</Prefix></Filter><Status>Enabled</Status>\
         <Transition><Days>1</Days><StorageClass>{class}</StorageClass></Transition><Expiration><Days>2</Days></Expiration></Rule>"
    );
    xml("LifecycleConfiguration", &rules(count, &rule))
}

fn replication_rules(count: usize) -> String {
    let rule = "<Rule><ID>#ID</ID><Priority>#N</Priority><Filter><Prefix>#KEY</Prefix></Filter><Status>Enabled</Status>\
        <Destination><Bucket>arn:aws:s3:::other</Bucket><Metrics><Status>Disabled</Status></Metrics></Destination>\
        <DeleteMarkerReplication><Status>Enabled</Status></DeleteMarkerReplication></Rule>";
    xml(
        "ReplicationConfiguration",
        &(xml("Role", "remote") + &rules(count, rule)),
    )
}

#[test]
fn the_documented_counts_fit_and_what_is_returned_is_accepted() {
    let queue = "<QueueConfiguration><Id>#ID</Id><Queue>arn:aws:sqs:::hook</Queue><Event>s3:ObjectCreated:*</Event><Filter><S3Key>\
        <FilterRule><Name>prefix</Name><Value>#KEY</Value></FilterRule>\
        <FilterRule><Name>suffix</Name><Value>#KEY</Value></FilterRule></S3Key></Filter></QueueConfiguration>";
    let origin = "<CORSRule><ID>#ID</ID><AllowedOrigin>#KEY</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule>";
    let route = "<RoutingRule><Condition><KeyPrefixEquals>#KEY</KeyPrefixEquals></Condition>\
        <Redirect><ReplaceKeyWith>#KEY</ReplaceKeyWith></Redirect></RoutingRule>";
    let site = xml("IndexDocument/Suffix", "i") + &xml("RoutingRules", &rules(50, route));

    for (operation, round_trip, document) in [
        (
            Operation::PutBucketLifecycleConfiguration,
            LIFECYCLE,
            lifecycle_rules(1_000, "GLACIER"),
        ),
        (
            Operation::PutSetting(Setting::Replication),
            REPLICATION,
            replication_rules(1_000),
        ),
        (
            Operation::PutBucketNotificationConfiguration,
            NOTIFICATION,
            xml("NotificationConfiguration", &rules(100, queue)),
        ),
        (
            Operation::PutSetting(Setting::Cors),
            CORS,
            xml("CORSConfiguration", &rules(100, origin)),
        ),
        (
            Operation::PutSetting(Setting::Website),
            WEBSITE,
            xml("WebsiteConfiguration", &site),
        ),
    ] {
        let returned = round_trip(document.as_bytes()).unwrap();
        assert!(
            document.len().max(returned.len()) <= operation.document_bytes_max(),
            "{operation:?}"
        );
        assert!(
            round_trip(returned.as_bytes()).unwrap() == returned,
            "{operation:?}"
        );
    }
}

#[test]
fn a_document_that_would_be_returned_too_big_is_refused() {
    let escaped = format!("<![CDATA[{}]]>", "&".repeat(super::SETTING_BYTES_MAX / 4));
    let document = xml("WebsiteConfiguration/IndexDocument/Suffix", &escaped);
    let error = WEBSITE(document.as_bytes()).unwrap_err();
    assert_eq!(error.code, ErrorCode::MaxMessageLengthExceeded);
    assert!(error.message.contains("524288 bytes"), "{error}");
}

#[test]
fn a_refusal_names_the_element_and_the_reason() {
    for (round_trip, document, cause) in [
        (
            LIFECYCLE,
            lifecycle_rules(1, "WARM-TIER"),
            "not 'WARM-TIER' (at LifecycleConfiguration/Rule/Transition)",
        ),
        (
            LIFECYCLE,
            lifecycle_rules(1_001, "GLACIER"),
            "at most 1000 Rule elements",
        ),
        (
            REPLICATION,
            replication_rules(1).replace("Disabled", "Off"),
            "Rule/Destination/Metrics/Status must be Enabled or Disabled, not 'Off'",
        ),
        (
            CORS,
            xml("CORSConfiguration/CORSRule/Colour", ""),
            "unknown here (at CORSConfiguration/CORSRule/Colour)",
        ),
        (
            CORS,
            xml("Cors", ""),
            "the root must be CORSConfiguration, not Cors",
        ),
        (
            CORS,
            "<CORSConfiguration></Cors>".to_owned(),
            "is broken (at CORSConfiguration)",
        ),
        (
            RETENTION,
            xml("Retention", "<Mode/><Mode/>"),
            "more than once (at Retention/Mode)",
        ),
        (
            RETENTION,
            xml("Retention/Mode", "GOVERNANCE"),
            "RetainUntilDate is missing",
        ),
        (
            RETENTION,
            xml("Retention/EventHold", "ON"),
            "does not support EventHold",
        ),
        (
            ACL,
            xml("AccessControlPolicy/AccessControlList", ""),
            "Owner/ID is missing",
        ),
    ] {
        let error = round_trip(document.as_bytes()).unwrap_err();
        assert!(error.message.contains(cause), "{error}");
    }
}
