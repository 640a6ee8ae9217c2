//! The settings of gateways, which `ringfort gateway` and `ringfort server` share.

/// Adds the shared settings to a subcommand's own, then passes the struct to the inner macro: `with_storage_settings!` or
/// `with_nothing_else!`. serde's `flatten` cannot do this, because it does not reject unknown keys.
///
/// A gateway stores these fields in `settings.json`, and older releases reject keys that they do not know. So a new field needs
/// `skip_serializing_if`.
macro_rules! with_gateway_settings {
    ($inner:ident! { $(#[$of_struct:meta])* struct $name:ident { $($own:tt)* } }) => {
        $inner! {
            $(#[$of_struct])*
            struct $name {
                /// A TOML file with these settings; flags and variables take precedence
                #[arg(long, env = "RINGFORT_CONFIG")]
                #[serde(skip)]
                pub(crate) config: Option<std::path::PathBuf>,
                /// Validate the settings and exit
                #[arg(long)]
                #[serde(skip)]
                pub(crate) check: bool,
                /// Where S3 is served [default: 127.0.0.1:9000]
                #[arg(long, env = "RINGFORT_LISTEN", value_parser = $crate::settings::listen_at)]
                #[serde(deserialize_with = "crate::settings::read_listen_at")]
                pub(crate) listen: Option<std::net::SocketAddr>,
                /// Where the admin API, /metrics and /health are served [default: 127.0.0.1:9001]
                #[arg(long, env = "RINGFORT_ADMIN_LISTEN", value_parser = $crate::settings::listen_at)]
                #[serde(deserialize_with = "crate::settings::read_listen_at")]
                pub(crate) admin_listen: Option<std::net::SocketAddr>,
                $($own)*
                /// A PEM file with the TLS certificate for the S3 and admin ports, and the intermediate certificates (repeatable:
                /// clients get the certificate for the host name that they request)
                #[arg(long, env = "RINGFORT_TLS_CERT", value_delimiter = ',')]
                #[serde(skip_serializing_if = "Vec::is_empty")]
                pub(crate) tls_cert: Vec<std::path::PathBuf>,
                /// The private key of each --tls-cert [default: in the same file]
                #[arg(long, env = "RINGFORT_TLS_KEY", value_delimiter = ',')]
                #[serde(skip_serializing_if = "Vec::is_empty")]
                pub(crate) tls_key: Vec<std::path::PathBuf>,
                /// Serve TLS with a certificate that is generated in --data, for trying it out
                #[arg(long, env = "RINGFORT_TLS_SELF_SIGNED")]
                #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
                #[serde(skip_serializing_if = "Option::is_none")]
                pub(crate) tls_self_signed: Option<bool>,
                /// A proxy from which X-Forwarded-For, X-Forwarded-Proto and Forwarded are accepted: an address, or a network
                /// such as 10.0.0.0/8 (repeatable)
                #[arg(long, env = "RINGFORT_TRUSTED_PROXY", value_delimiter = ',')]
                #[serde(skip_serializing_if = "Vec::is_empty")]
                pub(crate) trusted_proxy: Vec<String>,
                /// The region in the signatures of clients [default: us-east-1]
                #[arg(long, env = "RINGFORT_REGION", value_parser = clap::builder::NonEmptyStringValueParser::new())]
                pub(crate) region: Option<String>,
                /// A domain for virtual-host-style requests, to `<bucket>.<domain>` (repeatable)
                #[arg(long, env = "RINGFORT_BASE_DOMAIN", value_delimiter = ',')]
                pub(crate) base_domain: Vec<String>,
                /// Also accept Signature Version 2, which is less secure
                #[arg(long, env = "RINGFORT_ALLOW_SIGNATURE_V2")]
                #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
                #[serde(skip_serializing_if = "Option::is_none")]
                pub(crate) allow_signature_v2: Option<bool>,
                /// Where static websites are served; the port must differ from the S3 port
                #[arg(long, env = "RINGFORT_WEBSITE_LISTEN", value_parser = $crate::settings::listen_at)]
                #[serde(deserialize_with = "crate::settings::read_listen_at", skip_serializing_if = "Option::is_none")]
                pub(crate) website_listen: Option<std::net::SocketAddr>,
                /// A domain under which `<bucket>.<domain>` is the bucket's website (repeatable)
                #[arg(long, env = "RINGFORT_WEBSITE_DOMAIN", value_delimiter = ',')]
                #[serde(skip_serializing_if = "Vec::is_empty")]
                pub(crate) website_domain: Vec<String>,
                /// The object ownership of new buckets: BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter. The last two
                /// enable access control lists [default: BucketOwnerEnforced]
                #[arg(long, env = "RINGFORT_DEFAULT_OBJECT_OWNERSHIP")]
                #[serde(skip_serializing_if = "Option::is_none")]
                pub(crate) default_object_ownership: Option<String>,
                /// The issuer URL of an OpenID Connect provider; its users can get temporary credentials (repeatable)
                #[arg(long, env = "RINGFORT_OIDC_ISSUER", value_delimiter = ',')]
                #[serde(skip_serializing_if = "Vec::is_empty")]
                pub(crate) oidc_issuer: Vec<String>,
                /// This cluster's client id at the OpenID Connect provider; tokens must be issued for it (repeatable)
                #[arg(long, env = "RINGFORT_OIDC_AUDIENCE", value_delimiter = ',')]
                #[serde(skip_serializing_if = "Vec::is_empty")]
                pub(crate) oidc_audience: Vec<String>,
                /// How long a client may stop reading a response before it is disconnected [default: 5m]
                #[arg(long, env = "RINGFORT_DOWNLOAD_STALL_TIMEOUT")]
                pub(crate) download_stall_timeout: Option<$crate::settings::Span>,
                /// For tests: the length of a day for lifecycle rules; must be the same on every gateway [default: 24h]
                #[arg(long, env = "RINGFORT_LIFECYCLE_DAY")]
                pub(crate) lifecycle_day: Option<$crate::settings::Span>,
            }
        }
    };
}
pub(crate) use with_gateway_settings;

/// Defines the struct without adding more settings.
macro_rules! with_nothing_else {
    ($(#[$of_struct:meta])* struct $name:ident { $($fields:tt)* }) => {
        $(#[$of_struct])*
        pub(crate) struct $name { $($fields)* }
    };
}
pub(crate) use with_nothing_else;

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use crate::gateway::GatewayArgs;
    use crate::server::ServerArgs;
    use crate::settings::parse;

    #[test]
    fn each_command_accepts_shared_keys_and_rejects_those_of_the_other() {
        let shared = "listen = ':9000'\ntls-self-signed = true\nlifecycle-day = '3s'";
        assert!(parse::<GatewayArgs>(shared).is_ok());
        assert!(parse::<ServerArgs>(shared).is_ok());
        let refusal = parse::<GatewayArgs>("nodes = 3").unwrap_err();
        assert!(refusal.contains("unknown field `nodes`"), "{refusal}");
        let refusal = parse::<ServerArgs>("join = 'token'").unwrap_err();
        assert!(refusal.contains("unknown field `join`"), "{refusal}");
    }
}
