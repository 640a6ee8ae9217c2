//! GetBucketNotificationConfiguration and PutBucketNotificationConfiguration
//! (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketNotificationConfiguration.html>).

use super::RequestContext;
use crate::exchange::{Response, empty, xml};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use http::StatusCode;
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, DefinitionError};
use ringfort_notify::TestEvent;
use ringfort_s3::error::S3Error;
use ringfort_s3::event::Dialect;
use ringfort_s3::notification::{NotificationRule, Notifications};
use ringfort_s3::xml::notification::{read_notifications, write_notifications};
use ringfort_types::extensions::encode;
use ringfort_types::form::ExtensionTag;
use std::collections::BTreeMap;

const SKIP_VALIDATION: &str = "x-amz-skip-destination-validation";

/// Returns the notification rules, or an empty document if there are none.
pub(super) fn get(bucket: &Bucket) -> Response {
    xml(write_notifications(&bucket.notifications))
}

/// Replaces the notification rules. They apply to every change that is acknowledged after this returns.
pub(super) async fn put(
    request: &RequestContext,
    bucket: &Bucket,
    document: &[u8],
) -> Result<Response, OperationError> {
    let notifications = read_notifications(document)?;
    let has_rules = !notifications.rules.is_empty();
    if has_rules {
        check_targets(request, bucket, &notifications).await?;
    }
    let encoded = has_rules.then(|| encode(&notifications));
    let catalog = request.gateway.catalog();
    catalog
        .set_setting(bucket, ExtensionTag::NOTIFICATIONS, encoded)
        .await?;
    let targets = Vec::from_iter(notifications.targets()).join(", ");
    request.audit_change(bucket, if has_rules { &targets } else { "none" });
    Ok(empty(StatusCode::OK))
}

/// Checks the targets (webhooks or brokers) of notification rules. Only new and changed rules are checked, so that a target that
/// is down does not block changes to other rules.
async fn check_targets(
    request: &RequestContext,
    bucket: &Bucket,
    notifications: &Notifications,
) -> Result<(), OperationError> {
    let mut new_rules = BTreeMap::<&str, Vec<&NotificationRule>>::new();
    for rule in &notifications.rules {
        if !bucket.notifications.rules.contains(rule) {
            new_rules.entry(rule.target()).or_default().push(rule);
        }
    }

    let notifier = request.gateway.notifier();
    let mut to_test = Vec::new();
    for (name, rules) in new_rules {
        let arn = rules[0].arn.as_str();
        let client = notifier.client_for(&bucket.owner, name).await;
        let client = client.map_err(|error| refusal(arn, error))?;
        for rule in &rules {
            check_dialect(rule, client.dialect_of(rule))?;
        }
        if rules.iter().any(|rule| client.is_tested_for(rule)) {
            to_test.push((arn, client));
        }
    }

    if skips_validation(request)? {
        return Ok(());
    }
    let event = TestEvent {
        bucket: bucket.name.as_str(),
        request_id: &request.request_id,
        host_id: request.gateway.host_id(),
    };
    let tests = to_test
        .iter()
        .map(|(_, client)| notifier.send_test(client, event).boxed());
    let outcomes = join_all(tests).await;
    for ((arn, _), outcome) in to_test.iter().zip(outcomes) {
        outcome.map_err(|error| refusal(arn, error))?;
    }
    Ok(())
}

/// Refuses a notification rule that works only with MinIO's event format, if the rule's target uses AWS's format. Such a rule
/// would silently match nothing.
fn check_dialect(rule: &NotificationRule, dialect: Dialect) -> Result<(), S3Error> {
    let Some(part) = rule.needs_minio_for().filter(|_| dialect == Dialect::Aws) else {
        return Ok(());
    };
    let why = format!(
        "{part} needs MinIO's dialect, and this rule would get AWS's. An operator can change that with \
         `ringfort target create {} URL --replace --format minio`",
        rule.target()
    );
    Err(S3Error::invalid_argument(why, "Id", &rule.id))
}

fn skips_validation(request: &RequestContext) -> Result<bool, S3Error> {
    let Some(value) = request.parts.headers.get(SKIP_VALIDATION) else {
        return Ok(false);
    };
    let value = String::from_utf8_lossy(value.as_bytes());
    value.to_ascii_lowercase().parse().map_err(|_| {
        S3Error::invalid_argument("The value must be true or false", SKIP_VALIDATION, value)
    })
}

/// Builds the error for an unusable notification target. It is deliberately vague, so that it reveals nothing about other
/// accounts' targets or the operator's network.
fn refusal(arn: &str, error: DefinitionError) -> OperationError {
    let reason = match error {
        DefinitionError::Catalog(error) => return error.into(),
        DefinitionError::NotFound(..) | DefinitionError::NotAllowed(_) => {
            "No target of this name is offered to the bucket's account"
        }
        _ => {
            tracing::warn!(arn, %error, "a bucket's new target failed its test");
            "The target did not acknowledge the test event; an operator can see why with `ringfort target test`"
        }
    };
    let message = format!("Unable to validate the following destination configurations. {reason}");
    S3Error::invalid_argument(message, arn, reason).into()
}
