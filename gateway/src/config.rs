//! The gateway's settings: plain values, each with its unit and effect.

mod issuer;

pub use issuer::Issuer;

use crate::origin::Network;
use crate::s3::ownership::ObjectOwnership;
use std::time::Duration;

/// How a gateway speaks S3. Components are passed to constructors, never kept here.
#[derive(Clone, Debug)]
pub struct GatewayConfig {
    /// The region that signatures must name, and that buckets are in.
    pub region: String,
    /// Domains under which `<bucket>.<domain>` names a bucket. Empty: only path style.
    pub base_domains: Vec<String>,
    /// Whether it shows websites, and no S3. The domains above are then those of websites.
    pub is_website: bool,
    /// Whether Signature Version 2 is taken as well.
    pub allow_signature_v2: bool,
    /// Proxies whose word on a client's address and scheme counts.
    pub trusted_proxies: Vec<Network>,
    /// Whose the objects of new buckets are, where CreateBucket does not say.
    pub default_object_ownership: ObjectOwnership,
    /// OpenID Connect providers whose tokens can be exchanged for credentials.
    pub oidc_issuers: Vec<Issuer>,
    /// Whom their tokens must be for: one of these.
    pub oidc_audiences: Vec<String>,
    /// Connections served at once. One more takes the place of a stranger's or of an idle one.
    pub connections_max: usize,
    /// Requests handled at once; further ones get 503 SlowDown.
    pub requests_max: usize,
    /// A request's head must be whole so long after its first byte.
    pub head_timeout: Duration,
    /// A connection without a request is closed after so long. Longer than clients keep one (AWS' SDK for Go: 90 s): who
    /// sends a request at the very moment of the end gets no answer.
    pub idle_timeout: Duration,
    /// A body must deliver [`GatewayConfig::body_window_min_bytes`] in each such span of waiting for the client.
    pub body_timeout: Duration,
    /// See [`GatewayConfig::body_timeout`].
    pub body_window_min_bytes: u64,
    /// A client must take some of its answer in each such span, or its connection is cut. Long, for programs work on what
    /// they have read before they read on.
    pub download_stall_timeout: Duration,
    /// The same while more than a sixteenth of [`GatewayConfig::requests_max`] are in hand: an answer that nobody takes
    /// holds its place among them, and up to 12 MiB.
    pub crowded_stall_timeout: Duration,
    /// How long a day of lifecycle rules lasts. Only tests make it shorter than 24 hours; the same on every gateway.
    pub lifecycle_day: Duration,
    /// Once shutdown has begun, `/health/ready` says so for this long before new connections are refused, so that a
    /// load balancer can turn away first.
    pub drain_delay: Duration,
    /// How long open requests may go on once shutdown has begun.
    pub shutdown_grace: Duration,
}

impl Default for GatewayConfig {
    fn default() -> Self {
        Self {
            region: "us-east-1".to_owned(),
            base_domains: Vec::new(),
            is_website: false,
            allow_signature_v2: false,
            trusted_proxies: Vec::new(),
            default_object_ownership: ObjectOwnership::default(),
            oidc_issuers: Vec::new(),
            oidc_audiences: Vec::new(),
            connections_max: 4096,
            requests_max: 1024,
            head_timeout: Duration::from_secs(10),
            idle_timeout: Duration::from_secs(120),
            body_timeout: Duration::from_secs(20),
            body_window_min_bytes: 2 * 1024,
            download_stall_timeout: Duration::from_secs(300),
            crowded_stall_timeout: Duration::from_secs(25),
            lifecycle_day: Duration::from_hours(24),
            drain_delay: Duration::from_secs(1),
            shutdown_grace: Duration::from_secs(30),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A request that meets the end of its connection is lost, and not every one can be sent again.
    #[test]
    fn clients_give_up_idle_connections_before_the_gateway_does() {
        // aws-sdk-go-v2: DefaultHTTPTransportIdleConnTimeout.
        let longest = Duration::from_secs(90);
        assert!(GatewayConfig::default().idle_timeout > longest);
    }
}
