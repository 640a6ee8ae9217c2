//! Validates the gateway settings, and turns them into the configuration of each component.

use crate::drain::DrainOptions;
use crate::failure::Failure;
use crate::listen::s3::check_websites;
use crate::listen::tls::{self, TlsSettings};
use crate::machine::MACHINE;
use crate::settings::gateway::GatewayFlags;
use crate::settings::kms;
use crate::settings::{self, DurationArg};
use ringfort_admin_server::parse_endpoint;
use ringfort_coordinator::CoordinatorOptions;
use ringfort_gateway::config::{GatewayConfig, VerificationPace};
use ringfort_kms::KeyName;
use ringfort_s3::encryption::ManagedEncryption;
use ringfort_s3::host::name_of;
use std::net::SocketAddr;
use std::time::Duration;

impl GatewayFlags {
    /// Validates the settings and fills in the defaults. `Plan::add_providers` does so for the providers of identities.
    pub(crate) fn config(&self, drain: DrainOptions) -> Result<GatewayConfig, Failure> {
        settings::check_region(self.region.as_deref())?;
        settings::check_base_domains(&self.base_domain)?;
        check_websites(self.website_listen, &self.website_domain)?;
        self.default_encryption
            .as_deref()
            .map(check_encryption)
            .transpose()?;
        let defaults = GatewayConfig::default();
        let public_url = self.public_url.as_deref().and_then(parse_endpoint);
        let ownership = self.default_object_ownership.as_deref();
        Ok(GatewayConfig {
            region: self.region.as_ref().unwrap_or(&defaults.region).clone(),
            allow_any_region: self.allow_any_region.unwrap_or_default(),
            allow_reserved_bucket_names: self.allow_reserved_bucket_names.unwrap_or_default(),
            cors_origins: cors_origins(&self.cors_origin)?,
            base_domains: self.base_domain.clone(),
            public_host: public_url.and_then(|(_, host)| name_of(&host)),
            allow_signature_v2: self.allow_signature_v2.unwrap_or_default(),
            allow_sse_c_over_http: self.allow_sse_c_over_http.unwrap_or_default(),
            allow_anonymous_kms: self.allow_anonymous_kms.unwrap_or_default(),
            shutdown_grace: drain.timeout,
            download_stall_timeout: download_stall_timeout(self.download_stall_timeout)?,
            lifecycle_day: lifecycle_day(self.lifecycle_day)?,
            verification: verification(self.verify_interval)?,
            trusted_proxies: settings::trusted_proxies(&self.trusted_proxy)?,
            default_object_ownership: settings::object_ownership(ownership)?,
            kms: kms::config(self)?,
            requests_max: MACHINE.concurrency(defaults.requests_max),
            connections_max: MACHINE.concurrency(defaults.connections_max),
            ..defaults
        })
    }

    /// The coordinator's part of the settings.
    pub(crate) fn coordinator_options(&self) -> Result<CoordinatorOptions, Failure> {
        let mut options = CoordinatorOptions::default();
        match self.body_memory_mib {
            None => options.body_memory_bytes = MACHINE.scale(options.body_memory_bytes),
            Some(..32) => return Err(Failure::usage("--body-memory-mib must be at least 32")),
            Some(mib) => options.body_memory_bytes = (mib as usize).saturating_mul(1 << 20),
        }
        // An upload goes on while a spinning disk syncs its last chunks.
        options.chunks_in_flight *= (options.body_memory_bytes >> 28).clamp(1, 2);
        options.is_pace_fixed = self.background_floor_mib.is_some();
        match self.background_floor_mib {
            None => {}
            // With less, one of many disks could wait so long for its turn that its repair counts as stalled.
            Some(..8) => return Err(Failure::usage("--background-floor-mib must be at least 8")),
            Some(mib) => options.background_floor_bytes_per_s = u64::from(mib) << 20,
        }
        Ok(options)
    }

    /// The TLS settings, with their files checked.
    pub(crate) fn tls(&self) -> Result<TlsSettings, Failure> {
        let tls = TlsSettings::new(&self.tls_cert, &self.tls_key, self.tls_self_signed)?;
        tls.check()?;
        Ok(tls)
    }

    /// The names for a self-signed certificate.
    pub(crate) fn tls_names(&self, listeners: &[SocketAddr]) -> Vec<String> {
        tls::names(
            &[&self.base_domain[..], &self.website_domain].concat(),
            listeners,
        )
    }
}

/// Whether a pattern could match what a browser sends: a scheme, a host and perhaps a port.
pub(crate) fn is_origin_pattern(text: &str) -> bool {
    match text.split_once("://") {
        Some((_, host)) => !host.is_empty() && !host.contains('/'),
        None => text == "null" || text.contains('*'),
    }
}

fn cors_origins(given: &[String]) -> Result<Vec<String>, Failure> {
    if given == ["none"] {
        return Ok(Vec::new());
    }
    match given.iter().find(|it| !is_origin_pattern(it)) {
        Some(wrong) => Err(Failure::usage(format!(
            "--cors-origin {wrong}: give origins without a path, such as https://app.example.com, or `*`, or only `none`"
        ))),
        None => Ok(given.iter().map(|it| it.to_ascii_lowercase()).collect()),
    }
}

fn check_encryption(text: &str) -> Result<(), Failure> {
    let refuse = |why: &str| Failure::usage(format!("--default-encryption {text}: {why}"));
    let encryption: ManagedEncryption = text.parse().map_err(refuse)?;
    if let Some(id) = &encryption.key_id {
        KeyName::from_key_id(id).map_err(|error| refuse(&error.to_string()))?;
    }
    Ok(())
}

/// How long a client may stop reading a response, from settings.
fn download_stall_timeout(given: Option<DurationArg>) -> Result<Duration, Failure> {
    let timeout = given.map_or(GatewayConfig::default().download_stall_timeout, |span| {
        span.0
    });
    if timeout < Duration::from_secs(1) {
        return Err(Failure::usage(
            "--download-stall-timeout must be at least 1s",
        ));
    }
    Ok(timeout)
}

/// How often versions are verified, from settings. A short interval also makes rechecks more frequent.
fn verification(interval: Option<DurationArg>) -> Result<VerificationPace, Failure> {
    let mut pace = VerificationPace::default();
    pace.period = interval.map_or(pace.period, |span| span.0);
    if pace.period >= Duration::from_secs(1) {
        pace.recheck_every = pace.recheck_every.min(pace.period);
    } else if !pace.period.is_zero() {
        return Err(Failure::usage(
            "--verify-interval must be 0, or at least 1s",
        ));
    }
    Ok(pace)
}

/// How long a day of lifecycle rules lasts, from settings.
fn lifecycle_day(given: Option<DurationArg>) -> Result<Duration, Failure> {
    let day = Duration::from_hours(24);
    match given {
        None => Ok(day),
        Some(span) if (Duration::from_secs(1)..=day).contains(&span.0) => Ok(span.0),
        Some(_) => Err(Failure::usage(
            "--lifecycle-day is for tests and must be 1s to 24h; without it, a day has 24 hours",
        )),
    }
}
