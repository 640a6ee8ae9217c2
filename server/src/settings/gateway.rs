//! The settings for serving S3, which `ringfort gateway`, `ringfort node` and `ringfort server` share.

use crate::failure::Failure;
use clap::Args;
use serde::{Deserialize, Serialize};

/// The beginnings of the settings that also have an effect on a node that serves no S3.
const ADMIN_PORT_SETTINGS: &[&str] = &[
    "tls-",
    "audit-",
    "kms-",
    "vault-",
    "default-encryption",
    "default-compression",
    "allow-sse-c-over-http",
    "lifecycle-day",
    "background-floor-",
    "verify-interval",
    "oidc-",
    "ldap-",
    "people-account",
    "minio-identity",
    "public-url",
    "region",
    "trusted-proxy",
    "default-object-ownership",
];

/// Adds the shared settings to a subcommand's own, then passes the struct to the inner macro: `with_storage_settings!` or
/// `with_nothing_else!`. serde's `flatten` cannot do this, because it does not reject unknown keys.
macro_rules! with_gateway_settings {
    ($inner:ident! { $(#[$of_struct:meta])* struct $name:ident { $($own:tt)* } }) => {
        with_gateway_settings! {
            @ $inner $(#[$of_struct])* struct $name { $($own)* }
            /// A PEM file with the TLS certificate for the S3 and admin ports, and the intermediate certificates (repeatable:
            /// clients get the certificate for the host name that they request). Remembered; `none` turns TLS off
            #[arg(long, env = "RINGFORT_TLS_CERT", value_delimiter = ',')]
            #[serde(deserialize_with = "crate::settings::read_names")]
            tls_cert: Vec<std::path::PathBuf>,
            /// The private key of each --tls-cert [default: in the same file]
            #[arg(long, env = "RINGFORT_TLS_KEY", value_delimiter = ',')]
            #[serde(deserialize_with = "crate::settings::read_names")]
            tls_key: Vec<std::path::PathBuf>,
            /// Serve TLS with a certificate that is generated in --data, for trying it out. Remembered; `=false` turns it off
            #[arg(long, env = "RINGFORT_TLS_SELF_SIGNED")]
            #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
            tls_self_signed: Option<bool>,
            /// A proxy from which X-Forwarded-For, X-Forwarded-Proto and Forwarded are accepted: an address, or a network
            /// such as 10.0.0.0/8 (repeatable)
            #[arg(long, env = "RINGFORT_TRUSTED_PROXY", value_delimiter = ',')]
            #[serde(deserialize_with = "crate::settings::read_names")]
            trusted_proxy: Vec<String>,
            /// The region in the signatures of clients; the store records it [default: as recorded, or else us-east-1]
            #[arg(long, env = "RINGFORT_REGION", value_parser = clap::builder::NonEmptyStringValueParser::new())]
            region: Option<String>,
            /// Also accept signatures and new buckets that name another region
            #[arg(long, env = "RINGFORT_ALLOW_ANY_REGION")]
            #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
            allow_any_region: Option<bool>,
            /// Let clients create buckets with names that AWS keeps for its own features, such as NAME--table-s3
            #[arg(long, env = "RINGFORT_ALLOW_RESERVED_BUCKET_NAMES")]
            #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
            allow_reserved_bucket_names: Option<bool>,
            /// An origin whose web pages may use the buckets that have no CORS rules; `*` stands for any text (repeatable)
            /// [default: none]
            #[arg(long, env = "RINGFORT_CORS_ORIGIN", value_delimiter = ',')]
            #[serde(deserialize_with = "crate::settings::read_names")]
            cors_origin: Vec<String>,
            /// A domain for virtual-host-style requests, to `<bucket>.<domain>` (repeatable). Remembered; `none` removes them
            #[arg(long, env = "RINGFORT_BASE_DOMAIN", value_delimiter = ',')]
            #[serde(deserialize_with = "crate::settings::read_names")]
            base_domain: Vec<String>,
            /// Also accept Signature Version 2, which is less secure
            #[arg(long, env = "RINGFORT_ALLOW_SIGNATURE_V2")]
            #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
            allow_signature_v2: Option<bool>,
            /// Accept customer-provided encryption keys (SSE-C) from clients without TLS
            #[arg(long, env = "RINGFORT_ALLOW_SSE_C_OVER_HTTP")]
            #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
            allow_sse_c_over_http: Option<bool>,
            /// Let anonymous clients read public SSE-KMS objects, as MinIO does. `=false` is remembered [default: only after a takeover]
            #[arg(long, env = "RINGFORT_ALLOW_ANONYMOUS_KMS")]
            #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
            allow_anonymous_kms: Option<bool>,
            /// Encrypt new objects in buckets without a default of their own: `AES256`, `aws:kms:NAME` or `none`. The store records
            /// it for all gateways [default: as recorded]
            #[arg(long, env = "RINGFORT_DEFAULT_ENCRYPTION")]
            default_encryption: Option<String>,
            /// The compression of new buckets: `off`, `on`, or `encrypted-too` to include SSE-S3 and SSE-KMS. The store records it
            /// for all gateways [default: as recorded, or else off]
            #[arg(long, env = "RINGFORT_DEFAULT_COMPRESSION", value_name = "SETTING")]
            default_compression: Option<String>,
            /// Where static websites are served; the port must differ from the S3 port
            #[arg(long, env = "RINGFORT_WEBSITE_LISTEN", value_parser = $crate::settings::listen_at)]
            #[serde(deserialize_with = "crate::settings::read_listen_at")]
            website_listen: Option<std::net::SocketAddr>,
            /// A domain under which `<bucket>.<domain>` is the bucket's website (repeatable)
            #[arg(long, env = "RINGFORT_WEBSITE_DOMAIN", value_delimiter = ',')]
            #[serde(deserialize_with = "crate::settings::read_names")]
            website_domain: Vec<String>,
            /// The object ownership of new buckets: BucketOwnerEnforced, BucketOwnerPreferred or ObjectWriter. The last two
            /// enable access control lists [default: BucketOwnerEnforced]
            #[arg(long, env = "RINGFORT_DEFAULT_OBJECT_OWNERSHIP")]
            default_object_ownership: Option<String>,
            /// A file with buckets, users and other things to create or update at every start, as with `ringfort apply`
            #[arg(long, env = "RINGFORT_SETUP")]
            setup: Option<std::path::PathBuf>,
            /// The key that opens the sealed secrets in --setup
            #[arg(long, env = "RINGFORT_SETUP_KEY_FILE")]
            setup_key_file: Option<std::path::PathBuf>,
            /// The issuer URL of an OpenID Connect provider; its users can get temporary credentials (repeatable)
            #[arg(long, env = "RINGFORT_OIDC_ISSUER", value_delimiter = ',')]
            #[serde(deserialize_with = "crate::settings::read_names")]
            oidc_issuer: Vec<String>,
            /// This cluster's client id at the OpenID Connect provider; tokens must be issued for it (repeatable)
            #[arg(long, env = "RINGFORT_OIDC_AUDIENCE", value_delimiter = ',')]
            #[serde(deserialize_with = "crate::settings::read_names")]
            oidc_audience: Vec<String>,
            /// Let OpenID Connect providers on other machines use plain HTTP. Whoever can change that traffic can sign in as anybody
            #[arg(long, env = "RINGFORT_OIDC_ALLOW_HTTP")]
            #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
            oidc_allow_http: Option<bool>,
            /// A file with the console's client secret at the first --oidc-issuer; a public client needs none
            #[arg(long, env = "RINGFORT_OIDC_CLIENT_SECRET_FILE")]
            oidc_client_secret_file: Option<std::path::PathBuf>,
            /// Make users of the provider's people, whose groups are in this claim of their tokens
            #[arg(long, env = "RINGFORT_OIDC_GROUPS_CLAIM", value_name = "CLAIM")]
            oidc_groups_claim: Option<String>,
            /// Make users of the provider's people, whose policies are named in this claim of their tokens
            #[arg(long, env = "RINGFORT_OIDC_POLICY_CLAIM", value_name = "CLAIM")]
            oidc_policy_claim: Option<String>,
            /// Further scopes that the console asks for, separated by commas. A list with `openid` replaces the usual ones
            #[arg(long, env = "RINGFORT_OIDC_SCOPES", value_name = "SCOPES")]
            oidc_scopes: Option<String>,
            /// The --oidc-issuer whose people become users, if there are several. Their tokens must be issued to the first
            /// --oidc-audience. The store records it; `none` removes the provider
            #[arg(long, env = "RINGFORT_OIDC_PEOPLE_ISSUER", value_name = "URL")]
            oidc_people_issuer: Option<String>,
            /// How long a person's keys work after their last sign-in at the provider [default: 30d]
            #[arg(long, env = "RINGFORT_OIDC_KEYS_LAST")]
            oidc_keys_last: Option<$crate::settings::DurationArg>,
            /// Let the service accounts of this pod's Kubernetes cluster assume roles, with tokens for this audience
            #[arg(long, env = "RINGFORT_OIDC_KUBERNETES", value_name = "AUDIENCE")]
            oidc_kubernetes: Option<String>,
            /// The folder with the pod's own `token` and `ca.crt` [default: /var/run/secrets/kubernetes.io/serviceaccount]
            #[arg(long, env = "RINGFORT_OIDC_KUBERNETES_FOLDER", value_name = "FOLDER")]
            oidc_kubernetes_folder: Option<std::path::PathBuf>,
            /// The LDAP server or Active Directory whose people become users: ldaps://HOST, or ldap://HOST for StartTLS. The
            /// store records it; `none` removes the directory
            #[arg(long, env = "RINGFORT_LDAP_URL")]
            ldap_url: Option<String>,
            /// `verify` checks the directory's certificate, `skip-verify` accepts any, and `off` sends passwords in the clear
            /// [default: verify]
            #[arg(long, env = "RINGFORT_LDAP_TLS")]
            ldap_tls: Option<String>,
            /// A PEM file with the authority of the directory's certificate [default: the machine's authorities]
            #[arg(long, env = "RINGFORT_LDAP_CA_FILE")]
            ldap_ca_file: Option<std::path::PathBuf>,
            /// The account that searches the directory; it only needs to read [default: none, searches are anonymous]
            #[arg(long, env = "RINGFORT_LDAP_BIND_DN")]
            ldap_bind_dn: Option<String>,
            /// A file with the password of --ldap-bind-dn; it can be replaced at any time
            #[arg(long, env = "RINGFORT_LDAP_BIND_PASSWORD_FILE")]
            ldap_bind_password_file: Option<std::path::PathBuf>,
            /// A DN below which people are found (repeatable, or separated by `;`)
            #[arg(long, env = "RINGFORT_LDAP_USER_BASE", value_name = "DN")]
            #[serde(deserialize_with = "crate::settings::read_names")]
            ldap_user_base: Vec<String>,
            /// The filter that finds a person by their name %s, such as `(uid=%s)` or `(sAMAccountName=%s)`
            #[arg(long, env = "RINGFORT_LDAP_USER_FILTER", value_name = "FILTER")]
            ldap_user_filter: Option<String>,
            /// The attribute with a person's permanent id, which nobody else ever gets. The store records it [default: the first of
            /// entryUUID, objectGUID, nsUniqueId and ipaUniqueID that the first person shows]
            #[arg(long, env = "RINGFORT_LDAP_ID_ATTRIBUTE", value_name = "NAME")]
            ldap_id_attribute: Option<String>,
            /// A filter for further accounts that count as disabled, such as `(employeeType=former)`
            #[arg(long, env = "RINGFORT_LDAP_DISABLED_FILTER", value_name = "FILTER")]
            ldap_disabled_filter: Option<String>,
            /// A DN below which groups are found (repeatable, or separated by `;`)
            #[arg(long, env = "RINGFORT_LDAP_GROUP_BASE", value_name = "DN")]
            #[serde(deserialize_with = "crate::settings::read_names")]
            ldap_group_base: Vec<String>,
            /// The filter that finds a person's groups by their DN %d or their name %s, such as `(member=%d)` or `(memberUid=%s)`
            #[arg(long, env = "RINGFORT_LDAP_GROUP_FILTER", value_name = "FILTER")]
            ldap_group_filter: Option<String>,
            /// Also count the groups of which a person's groups are members
            #[arg(long, env = "RINGFORT_LDAP_NESTED_GROUPS")]
            #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
            ldap_nested_groups: Option<bool>,
            /// How often the directory is asked about all known people [default: 5m]
            #[arg(long, env = "RINGFORT_LDAP_CHECK_INTERVAL")]
            ldap_check_interval: Option<$crate::settings::DurationArg>,
            /// How long people's keys work after the last complete check of the directory [default: 24h]
            #[arg(long, env = "RINGFORT_LDAP_KEYS_LAST")]
            ldap_keys_last: Option<$crate::settings::DurationArg>,
            /// The account in which people from the directory or the provider become users [default: root]
            #[arg(long, env = "RINGFORT_PEOPLE_ACCOUNT", value_name = "ACCOUNT")]
            people_account: Option<String>,
            /// Use the variables MINIO_IDENTITY_LDAP_* and MINIO_IDENTITY_OPENID_* [default: only if MinIO's command line has
            /// created the store with them]
            #[arg(long, env = "RINGFORT_MINIO_IDENTITY")]
            #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
            minio_identity: Option<bool>,
            /// The URL at which clients reach S3. The console's share links use it, and its host is never taken for a bucket.
            /// Remembered; `none` turns it off [default: the console's host and the S3 port]
            #[arg(long, env = "RINGFORT_PUBLIC_URL")]
            public_url: Option<String>,
            /// A file with encryption keys, one NAME:KEY per line; `master` is the key for SSE-S3 and credentials
            #[arg(long, env = "RINGFORT_KMS_KEY_FILE")]
            kms_key_file: Option<std::path::PathBuf>,
            /// How long a key from a file or Vault is used for objects before it is fetched again [default: 5m]
            #[arg(long, env = "RINGFORT_KMS_CACHE_TIME")]
            kms_cache_time: Option<$crate::settings::DurationArg>,
            /// The URL of Vault or OpenBao, whose transit engine then protects the encryption keys
            #[arg(long, env = "RINGFORT_VAULT_ADDRESS")]
            vault_address: Option<String>,
            /// A file with the Vault token; it can be replaced at any time [default: the variable VAULT_TOKEN]
            #[arg(long, env = "RINGFORT_VAULT_TOKEN_FILE")]
            vault_token_file: Option<std::path::PathBuf>,
            /// A PEM file with the authority of Vault's certificate [default: the machine's authorities]
            #[arg(long, env = "RINGFORT_VAULT_CA_FILE")]
            vault_ca_file: Option<std::path::PathBuf>,
            /// The path of the transit engine [default: transit]
            #[arg(long, env = "RINGFORT_VAULT_MOUNT")]
            vault_mount: Option<String>,
            /// The Vault namespace
            #[arg(long, env = "RINGFORT_VAULT_NAMESPACE")]
            vault_namespace: Option<String>,
            /// The transit key for new generations of the master key [default: ringfort]
            #[arg(long, env = "RINGFORT_VAULT_MASTER_KEY")]
            vault_master_key: Option<String>,
            /// How long a client may stop reading a response before it is disconnected [default: 5m]
            #[arg(long, env = "RINGFORT_DOWNLOAD_STALL_TIMEOUT")]
            download_stall_timeout: Option<$crate::settings::DurationArg>,
            /// The memory for the bodies of all uploads and downloads, in MiB; at least 32 [default: 32 to 1024, by the machine's memory]
            #[arg(long, env = "RINGFORT_BODY_MEMORY_MIB")]
            body_memory_mib: Option<u32>,
            /// The speed to which background work slows down while clients are active, in MiB per second; at least 8. Rebuilds get
            /// twice as much [default: 32, but rebuilds and moves also take the capacity that clients leave]
            #[arg(long, env = "RINGFORT_BACKGROUND_FLOOR_MIB")]
            background_floor_mib: Option<u32>,
            /// How often every version's chunks and key are verified; 0: never. Use the same in every process [default: 7d]
            #[arg(long, env = "RINGFORT_VERIFY_INTERVAL")]
            verify_interval: Option<$crate::settings::DurationArg>,
            /// Also send this process's audit log to this event target (see `ringfort target`). Remembered; `none` stops it
            #[arg(long, env = "RINGFORT_AUDIT_TARGET")]
            audit_target: Option<String>,
            /// For tests: the length of a day for lifecycle rules; must be the same on every gateway [default: 24h]
            #[arg(long, env = "RINGFORT_LIFECYCLE_DAY")]
            lifecycle_day: Option<$crate::settings::DurationArg>,
        }
    };
    (
        @ $inner:ident $(#[$of_struct:meta])* struct $name:ident { $($own:tt)* }
        $($(#[$($of_field:tt)*])* $field:ident: $container:ident<$value:ty>,)*
    ) => {
        $inner! {
            $(#[$of_struct])*
            struct $name {
                $($own)*
                $(
                    $(#[$($of_field)*])*
                    #[serde(skip_serializing_if = "crate::settings::gateway::is_unset")]
                    pub $field: $container<$value>,
                )*
            }
        }

        impl From<&$name> for $crate::settings::gateway::GatewayFlags {
            fn from(all: &$name) -> Self {
                Self { $($field: Clone::clone(&all.$field),)* }
            }
        }
    };
}
pub(crate) use with_gateway_settings;

/// An absent setting leaves no key in `settings.json`, because older releases reject the keys that they do not know.
pub(crate) fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Defines the struct without adding more settings.
macro_rules! with_nothing_else {
    ($(#[$of_struct:meta])* struct $name:ident { $($fields:tt)* }) => {
        $(#[$of_struct])*
        pub struct $name { $($fields)* }
    };
}
pub(crate) use with_nothing_else;

with_gateway_settings! { with_nothing_else! {
    /// Only the shared settings, as given.
    #[derive(Args, Clone, Debug, Default, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case", default)]
    struct GatewayFlags {}
}}

impl GatewayFlags {
    /// Refuses any flag with one of these beginnings, because it has no effect without the one that it `needs`.
    pub(crate) fn refuse_any(&self, beginnings: &[&str], needs: &str) -> Result<(), Failure> {
        let given = serde_json::to_value(self).map_err(Failure::failed)?;
        // A switch that is off counts as not given.
        let mut given = given
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(_, value)| **value != false);
        match given.find(|(key, _)| beginnings.iter().any(|it| key.starts_with(it))) {
            Some((key, _)) => Err(Failure::usage(format!("--{key} needs {needs}"))),
            None => Ok(()),
        }
    }

    /// Refuses the settings that have no effect on a node without `--s3-listen`. Variables are dropped with a warning instead,
    /// because nodes and gateways often share an environment file.
    pub(crate) fn without_s3(&self, is_set: impl Fn(&str) -> bool) -> Result<Self, Failure> {
        let given = serde_json::to_value(self).map_err(Failure::failed)?;
        let mut kept = serde_json::Map::new();
        for (key, value) in given.as_object().into_iter().flatten() {
            let variable = format!("RINGFORT_{}", key.to_uppercase().replace('-', "_"));
            if ADMIN_PORT_SETTINGS.iter().any(|it| key.starts_with(it)) {
                kept.insert(key.clone(), value.clone());
            } else if is_set(&variable) {
                tracing::warn!("ignoring {variable}, because this node has no --s3-listen");
            } else {
                return Err(Failure::usage(format!(
                    "--{key} needs --s3-listen, the address where this node serves S3"
                )));
            }
        }
        serde_json::from_value(kept.into()).map_err(Failure::failed)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::GatewayFlags;
    use crate::gateway::GatewayArgs;
    use crate::node::NodeArgs;
    use crate::server::ServerArgs;
    use crate::settings::parse;

    #[test]
    fn a_node_without_s3_takes_no_setting_that_would_have_no_effect() {
        let flags = |text| GatewayFlags::from(&parse::<NodeArgs>(text).unwrap());
        let both = flags("tls-self-signed = true\nwebsite-listen = ':80'");
        let refusal = both.without_s3(|_| false).unwrap_err().message;
        assert!(refusal.starts_with("--website-listen needs --s3-listen"));
        let kept = both
            .without_s3(|name| name == "RINGFORT_WEBSITE_LISTEN")
            .unwrap();
        assert_eq!(
            (kept.tls_self_signed, kept.website_listen),
            (Some(true), None)
        );
    }

    #[test]
    fn an_absent_setting_leaves_no_key_that_an_older_release_would_reject() {
        assert_eq!(
            serde_json::to_string(&GatewayFlags::default()).unwrap(),
            "{}"
        );
    }

    #[test]
    fn every_list_also_takes_one_value() {
        fn check<T: clap::Args + serde::de::DeserializeOwned>() {
            let command = T::augment_args(clap::Command::new("test"));
            for flag in command.get_arguments() {
                let is_list = matches!(flag.get_action(), clap::ArgAction::Append);
                if let Some(key) = flag.get_long().filter(|_| is_list) {
                    assert_eq!(parse::<T>(&format!("{key} = 'a'")).err(), None);
                }
            }
        }
        check::<ServerArgs>();
        check::<NodeArgs>();
        check::<GatewayArgs>();
    }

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
