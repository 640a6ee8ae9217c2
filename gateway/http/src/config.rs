//! The gateway's settings: plain values, each with its unit and effect.

use ringfort_access::oidc::{Issuer, Kubernetes};
use ringfort_access::people::PeopleConfig;
use ringfort_catalog::Protections;
use ringfort_import::SourceClient;
use ringfort_kms::KmsConfig;
pub use ringfort_lifecycle::StaleUploads;
pub use ringfort_notify::AuditTarget;
use ringfort_notify::WebhookClient;
pub use ringfort_objects::damage::VerificationPace;
use ringfort_s3::origin::Network;
use ringfort_s3::ownership::ObjectOwnership;
use ringfort_tls::Served;
use ringfort_wire::message::ProcessReport;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The settings of a gateway's S3 listener. The gateway's components are passed to its constructors, and do not belong in this
/// struct.
#[derive(Clone, Debug)]
pub struct GatewayConfig {
    /// The region that signatures must name, and that buckets are in, if neither `protections` nor the store names one.
    pub region: String,
    /// Whether signatures and new buckets may name any other region, too.
    pub allow_any_region: bool,
    /// Whether clients may create buckets with names that AWS keeps for its own features.
    pub allow_reserved_bucket_names: bool,
    /// Patterns for the web origins that may send any cross-origin request. A bucket's own CORS rules take precedence.
    pub cors_origins: Vec<String>,
    /// Domains under which `<bucket>.<domain>` names a bucket. If empty, only path-style requests work.
    pub base_domains: Vec<String>,
    /// The host name at which the operator says that clients reach S3, in lower case.
    pub public_host: Option<String>,
    /// The certificates that the gateway presents. Their names are its own.
    pub certificates: Option<Arc<Served>>,
    /// Whether the gateway serves websites instead of S3. `base_domains` are then website domains.
    pub is_website: bool,
    /// The address of this process's web console. Browsers that open the S3 port are directed there.
    pub console_address: Option<SocketAddr>,
    /// Whether Signature Version 2 is accepted as well.
    pub allow_signature_v2: bool,
    /// Whether SSE-C keys are accepted from clients without TLS.
    pub allow_sse_c_over_http: bool,
    /// Whether anonymous clients may read public SSE-KMS objects, as on MinIO.
    pub allow_anonymous_kms: bool,
    /// Whether a new object or bucket may ask for any ACL while ACLs are disabled, as on MinIO. That ACL is never stored.
    pub ignore_disabled_acls: bool,
    /// Whether the first policy that one of MinIO's clients gives a bucket, and that of every session without a role, means what it
    /// would on MinIO.
    pub translates_policies: bool,
    /// The store's protections, as far as this process's settings state them.
    pub protections: Protections,
    /// The flags that the process was given and that clients can see, with their values. A switch of sites compares them.
    pub visible_flags: BTreeMap<String, String>,
    /// Proxies that are trusted to report a client's address and scheme.
    pub trusted_proxies: Vec<Network>,
    /// The object ownership of new buckets, unless CreateBucket sets it.
    pub default_object_ownership: ObjectOwnership,
    /// OpenID Connect providers whose tokens can be exchanged for credentials.
    pub oidc_issuers: Vec<Issuer>,
    /// An OpenID Connect token must name one of these audiences.
    pub oidc_audiences: Vec<String>,
    /// The Kubernetes cluster whose service accounts can assume roles.
    pub oidc_kubernetes: Option<Kubernetes>,
    /// The providers whose people become users.
    pub people: PeopleConfig,
    /// Where encryption keys come from.
    pub kms: KmsConfig,
    /// The HTTP client with which imports and replication reach other stores.
    pub source_client: SourceClient,
    /// The HTTP client that delivers events to webhooks.
    pub webhook_client: WebhookClient,
    /// The most connections served at once. At the limit, a new connection evicts an unauthenticated or idle one.
    pub connections_max: usize,
    /// Requests handled at once; further ones get 503 SlowDown.
    pub requests_max: usize,
    /// How long a client may take to send the request line and headers, counted from their first byte.
    pub head_timeout: Duration,
    /// How long an idle connection stays open. This should be longer than clients keep theirs (90 s in the AWS SDK for Go),
    /// because a request that is sent just as the gateway closes the connection gets no response.
    pub idle_timeout: Duration,
    /// The window for detecting slow uploads. For every such period that the gateway spends waiting, the client must send at
    /// least [`GatewayConfig::body_window_min_bytes`].
    pub body_timeout: Duration,
    /// See [`GatewayConfig::body_timeout`].
    pub body_window_min_bytes: u64,
    /// How long a client may go without reading any of its response before the connection is closed. The default is long, because
    /// programs process what they have read before they read on.
    pub download_stall_timeout: Duration,
    /// Replaces `download_stall_timeout` while more than a sixteenth of [`GatewayConfig::requests_max`] requests are in flight. A
    /// stalled download then hurts others, because it counts towards that limit and holds up to 12 MiB of memory.
    pub crowded_stall_timeout: Duration,
    /// The length of the "day" in which lifecycle rules count. It must be the same on every gateway. Only tests make it shorter
    /// than 24 hours.
    pub lifecycle_day: Duration,
    /// When uploads are aborted without a lifecycle rule; `None`: never.
    pub stale_uploads: Option<StaleUploads>,
    /// How often the destination of each replicated bucket is checked. Only tests change it.
    pub replication_check_every: Duration,
    /// How often all versions are verified, and damaged ones checked again.
    pub verification: VerificationPace,
    /// The minimum size of every part of an upload but the last. Only tests make it smaller than S3's.
    pub part_bytes_min: u64,
    /// How long `/health/ready` reports a shutdown before new connections are refused, so that load balancers have time to react.
    pub drain_delay: Duration,
    /// How long open requests may go on once shutdown has begun.
    pub shutdown_grace: Duration,
}

impl GatewayConfig {
    /// Adds what clients can see of these settings to the process's report.
    pub(crate) fn report(&self, region: &str, report: &mut ProcessReport) {
        let flags = self.visible_flags.iter().map(|it| (&**it.0, &**it.1));
        let stated = self.protections.in_force().chain(flags);
        for (name, value) in stated.chain([(Protections::REGION, region)]) {
            report.add_setting(&format!("--{name}"), value);
        }

        // These have defaults that depend on how the store began, or only their presence counts.
        let is_minio = self.ignore_disabled_acls || self.translates_policies;
        let has_minio_names = (self.people.openid.as_ref()).is_some_and(|it| it.has_minio_names);
        let upload_expiry = self.stale_uploads.map(|it| it.expiry);
        let effective: [(&str, &dyn Debug); _] = [
            ("--allow-any-region", &self.allow_any_region),
            ("--allow-anonymous-kms", &self.allow_anonymous_kms),
            (
                "--allow-reserved-bucket-names",
                &self.allow_reserved_bucket_names,
            ),
            ("--allow-signature-v2", &self.allow_signature_v2),
            ("--allow-sse-c-over-http", &self.allow_sse_c_over_http),
            ("--base-domain", &BTreeSet::from_iter(&self.base_domains)),
            ("--cors-origin", &BTreeSet::from_iter(&self.cors_origins)),
            ("--default-object-ownership", &self.default_object_ownership),
            ("--ldap-url", &self.people.ldap.is_some()),
            ("--minio-identity", &has_minio_names),
            ("--trusted-proxy", &!self.trusted_proxies.is_empty()),
            ("MinIO's command line", &is_minio),
            ("MINIO_API_STALE_UPLOADS_EXPIRY", &upload_expiry),
        ];
        for (name, value) in effective {
            report.add_setting(name, &format!("{value:?}"));
        }
    }
}

impl Default for GatewayConfig {
    fn default() -> Self {
        Self {
            region: "us-east-1".to_owned(),
            allow_any_region: false,
            allow_reserved_bucket_names: false,
            cors_origins: Vec::new(),
            base_domains: Vec::new(),
            public_host: None,
            certificates: None,
            is_website: false,
            console_address: None,
            allow_signature_v2: false,
            allow_sse_c_over_http: false,
            allow_anonymous_kms: false,
            ignore_disabled_acls: false,
            translates_policies: false,
            protections: Protections::default(),
            visible_flags: BTreeMap::new(),
            trusted_proxies: Vec::new(),
            default_object_ownership: ObjectOwnership::default(),
            oidc_issuers: Vec::new(),
            oidc_audiences: Vec::new(),
            oidc_kubernetes: None,
            people: PeopleConfig::default(),
            kms: KmsConfig::default(),
            source_client: SourceClient::default(),
            webhook_client: WebhookClient::default(),
            connections_max: 4096,
            requests_max: 1024,
            head_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(120),
            body_timeout: Duration::from_secs(20),
            body_window_min_bytes: 2 * 1024,
            download_stall_timeout: Duration::from_secs(300),
            crowded_stall_timeout: Duration::from_secs(25),
            lifecycle_day: Duration::from_hours(24),
            stale_uploads: None,
            replication_check_every: ringfort_replication::CHECK_EVERY,
            part_bytes_min: ringfort_objects::limits::PART_BYTES_MIN,
            verification: VerificationPace::default(),
            drain_delay: Duration::from_secs(1),
            shutdown_grace: Duration::from_secs(30),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients must close idle connections before the gateway does. A request that is sent just as the gateway closes the
    /// connection is lost, and not every request can be retried.
    #[test]
    fn clients_give_up_idle_connections_before_the_gateway_does() {
        // aws-sdk-go-v2: DefaultHTTPTransportIdleConnTimeout.
        let longest = Duration::from_secs(90);
        assert!(GatewayConfig::default().idle_timeout > longest);
    }
}
