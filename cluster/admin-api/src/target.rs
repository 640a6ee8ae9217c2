//! The targets of event notifications.

use crate::endpoints;
use crate::feed::StuckEventInfo;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

endpoints! {
    /// Lists targets, with their lag and errors.
    pub GetTargets: GET "/admin/v1/targets",
        response: TargetList;

    /// Sends a test event to a target, and stores its definition if it acknowledges.
    pub PutTarget(name): PUT "/admin/v1/targets/{name}",
        body: AddTarget, response: AddedTarget;

    /// Sends a test event to a target.
    pub PostTargetTest(name): POST "/admin/v1/targets/{name}/test",
        response: TestedTarget;

    /// Gives up the event at which a bucket's delivery to a target is stuck.
    pub PostTargetSkip(name): POST "/admin/v1/targets/{name}/skip",
        body: SkipEvent, response: SkippedEvent;

    /// Removes a target.
    pub DeleteTarget(name): DELETE "/admin/v1/targets/{name}",
        query: RemoveQuery, response: TargetName;
}

/// Where a target is, and how to log in. The cluster stores it in this form. It holds secrets, so it has no `Debug`.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TargetDefinition {
    /// Its scheme is `http`, `https`, `kafka`, `kafka+tls`, `nats`, `nats+tls`, `amqp` or `amqps`.
    pub url: String,
    /// Kafka's topic.
    pub topic: Option<String>,
    /// The subject in NATS.
    pub subject: Option<String>,
    /// AMQP's exchange.
    pub exchange: Option<String>,
    /// AMQP's routing key.
    pub routing_key: Option<String>,
    /// The user to log in as.
    pub user: Option<String>,
    /// That user's password.
    pub password: Option<String>,
    /// How Kafka checks the password; `plain` by default.
    pub sasl_mechanism: Option<SaslMechanism>,
    /// A token for a webhook or for NATS.
    pub token: Option<String>,
    /// The key of a webhook's signatures. Without it, the webhook keeps its key or gets a new one.
    pub signing_secret: Option<String>,
    /// Further certificate authorities to trust, in PEM.
    pub ca_pem: Option<String>,
    /// The dialect of its rules and messages. In a request, absent keeps a target's format, and gives a new one `auto`.
    /// In a stored definition, absent means `aws`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<MessageFormat>,
    /// Never sends it a test event, and stores it without trying to reach it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skip_test: bool,
}

/// Whose names, filters and messages the rules for a target have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum MessageFormat {
    /// MinIO's for a rule with an `arn:minio:` ARN, and AWS's for the others.
    Auto,
    /// AWS's.
    #[default]
    Aws,
    /// MinIO's.
    Minio,
}

impl MessageFormat {
    /// As it is written in JSON and on the command line.
    pub fn as_str(self) -> &'static str {
        self.into_str()
    }
}

/// How a target was checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TargetCheck {
    /// It has acknowledged a test event.
    #[default]
    Event,
    /// It was reached, and got no message.
    Connection,
    /// It was not checked.
    Skipped,
}

/// How Kafka checks a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum SaslMechanism {
    /// `PLAIN`.
    #[serde(rename = "plain")]
    Plain,
    /// `SCRAM-SHA-256`.
    #[serde(rename = "scram-sha-256")]
    ScramSha256,
    /// `SCRAM-SHA-512`.
    #[serde(rename = "scram-sha-512")]
    ScramSha512,
}

/// A target's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum TargetKind {
    /// Signed HTTP requests.
    Webhook,
    /// Kafka.
    Kafka,
    /// NATS JetStream.
    Nats,
    /// AMQP 0-9-1.
    Amqp,
}

/// Defines a target.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AddTarget {
    /// Where it is.
    pub definition: TargetDefinition,
    /// The accounts that may use it. Empty: those that may now, or `root` for a new target.
    pub accounts: Vec<String>,
    /// Offers it to every account instead.
    pub all_accounts: bool,
    /// Replaces a target of the same name.
    pub replace: bool,
}

/// A target that has passed its test and is stored.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct AddedTarget {
    /// How buckets name it.
    pub arn: String,
    /// Where messages go, without secrets.
    pub address: String,
    /// The key of a webhook's signatures, if it was generated. It is never shown again.
    pub signing_secret: Option<String>,
    /// The dialect of its rules and messages.
    #[serde(default)]
    pub format: MessageFormat,
    /// How it was checked.
    #[serde(default)]
    pub check: TargetCheck,
}

/// A target, without its secrets.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TargetInfo {
    /// Its name.
    pub name: String,
    /// How buckets name it.
    pub arn: String,
    /// Its protocol; absent if its definition cannot be opened.
    pub kind: Option<TargetKind>,
    /// Where messages go, likewise. A webhook's path is left out.
    pub address: Option<String>,
    /// The dialect of its rules and messages, likewise.
    #[serde(default)]
    pub format: Option<MessageFormat>,
    /// Whether it has a password or a token, which a replacement must give again.
    #[serde(default)]
    pub has_login: bool,
    /// Whether every account may use it.
    pub all_accounts: bool,
    /// Otherwise, those that may.
    pub accounts: Vec<String>,
    /// When it was defined, in milliseconds since 1970.
    pub defined_ms: u64,
    /// The largest lag among its buckets.
    pub lag_ms: u64,
    /// Why a delivery is failing.
    pub last_error: Option<String>,
    /// The buckets that send events to it.
    pub buckets: Vec<TargetUse>,
}

/// How the delivery of one bucket's events to a target stands.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TargetUse {
    /// The bucket.
    pub bucket: String,
    /// How far delivery is behind.
    pub lag_ms: u64,
    /// How often events have expired before they were delivered, or may have been lost in a recovery.
    pub gaps: u64,
    /// Why delivery is failing.
    pub last_error: Option<String>,
    /// The event at which it fails.
    #[serde(default)]
    pub stuck_event: Option<StuckEventInfo>,
    /// When events were last lost, unless an operator has accepted that.
    #[serde(default)]
    pub last_gap_ms: Option<u64>,
    /// Whether the bucket was removed. It is listed until its events are delivered.
    #[serde(default)]
    pub is_removed: bool,
}

/// All targets.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TargetList {
    /// By name.
    pub targets: Vec<TargetInfo>,
}

/// A target that has passed its test.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TestedTarget {
    /// Its name.
    pub name: String,
    /// How it was checked.
    #[serde(default)]
    pub check: TargetCheck,
}

/// Which event to give up.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SkipEvent {
    /// The id of a `stuck_event` in the list of targets.
    pub id: String,
}

/// An event that its target will not get.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct SkippedEvent {
    /// Its bucket.
    pub bucket: String,
    /// The event.
    pub event: StuckEventInfo,
}

/// A target that was removed.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TargetName {
    /// Its name.
    pub name: String,
}

/// How to remove a target.
#[derive(Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RemoveQuery {
    /// Removes it even if buckets use it.
    pub force: Option<bool>,
}
