//! What becomes of each of MinIO's variables and stored settings. Pure.
//!
//! The stored setting `api root_access` is the variable `MINIO_API_ROOT_ACCESS`, so one table covers both.

use Class::{Harmless, Honoured, Inherited, Protective, Variable};

/// How Ringfort treats a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Ringfort follows the variable. If MinIO can store it too, it matters only along with another setting.
    Honoured,
    /// Ringfort follows the variable, and a takeover keeps the stored value unless it is this default. It is never a secret.
    Inherited(&'static str),
    /// Ringfort follows the variable, but the stored value is lost, because it comes with secrets.
    Variable,
    /// Without it, nobody gains or loses a right, and no data is less safe.
    Harmless,
    /// Any value but this default guards something or admits somebody, and Ringfort cannot follow it.
    Protective(&'static str),
    /// It is not in the table, so it may be protective.
    Unknown,
}

const PLUGIN: &str = "Ringfort asks no plugin, so the stored policies alone decide";
const PROVIDER: &str = "the people and programs of this provider cannot sign in";
const AUDIT: &str = "set up Ringfort's audit log instead";

/// Names without `MINIO_`, their class, and what their loss means or what to use instead. The first match counts. A name may begin
/// or end with `*`.
#[rustfmt::skip]
const TABLE: &[(&str, Class, &str)] = &[
    ("API_ROOT_ACCESS", Protective("on"), "the root key will work, and so will its service accounts"),
    ("POLICY_PLUGIN_URL* POLICY_OPA_URL*", Protective(""), PLUGIN),
    ("IDENTITY_PLUGIN_URL* IDENTITY_TLS_ENABLE", Protective("off"), PROVIDER),
    ("IDENTITY_OPENID_ROLE_POLICY*", Protective(""), "that provider's people need --oidc-issuer and `ringfort role create`"),
    ("IDENTITY_OPENID_VENDOR*", Protective(""), "Keycloak is not asked who has left, so keys work until --oidc-keys-last"),
    ("IDENTITY_OPENID_REDIRECT_URI*", Protective("off"),
        "people can sign in to the console only once the provider also accepts the console's address, which ends in /console/"),
    ("STS_DURATION BROWSER_SESSION_DURATION", Protective(""), "sessions have Ringfort's own durations"),
    ("KMS_KES_ENDPOINT KMS_SERVER KMS_VAULT_ENDPOINT KMS_MASTER_KEY", Protective(""),
        "that KMS does not protect new objects: see --vault-address and --kms-key-file"),
    ("AUDIT_KAFKA_BROKERS*", Protective(""), AUDIT),
    ("PROMETHEUS_AUTH_TYPE", Protective("public"), "whoever reaches the admin port can read /metrics"),
    ("WORM", Protective("off"), "objects can be overwritten and deleted, unless their bucket has object lock"),
    ("API_OBJECT_MAX_VERSIONS", Protective("9223372036854775807"), "a key can have any number of versions"),
    ("ETCD_ENDPOINTS", Protective(""), "the identities that MinIO keeps in etcd are missing"),
    ("LAMBDA_WEBHOOK_ENDPOINT*", Protective(""), "Ringfort does not transform objects"),
    ("ARGS ENDPOINTS CONFIG DISTRIBUTED_MODE_ENABLED", Protective("off"),
        "the store has only the folders of the command line or MINIO_VOLUMES, on this machine"),

    ("API_CORS_ALLOW_ORIGIN", Inherited("*"), "see --cors-origin"),
    ("SITE_REGION REGION REGION_NAME", Inherited(""), "see --region"),
    ("STORAGE_CLASS_STANDARD", Inherited(""), "see `ringfort layout`"),
    ("API_STALE_UPLOADS_EXPIRY", Inherited("24h"), "give the buckets a lifecycle rule that aborts uploads"),
    ("API_STALE_UPLOADS_CLEANUP_INTERVAL", Inherited("6h"), ""),
    ("COMPRESSION_ENABLE COMPRESSION_ALLOW_ENCRYPTION COMPRESS COMPRESS_ENABLE COMPRESS_ALLOW_ENCRYPTION", Inherited("off"),
        "see --default-compression"),
    ("IDENTITY_LDAP_SERVER_ADDR IDENTITY_OPENID_CONFIG_URL*", Variable, PROVIDER),
    ("AUDIT_WEBHOOK_ENDPOINT*", Variable, AUDIT),
    ("IDENTITY_LDAP_*", Honoured, "see --ldap-url"),
    ("IDENTITY_OPENID_*", Honoured, "see --oidc-issuer"),
    ("AUDIT_WEBHOOK_*", Honoured, "see --audit-target"),
    ("KMS_SECRET_KEY* KMS_AUTO_ENCRYPTION", Honoured, "see --kms-key-file and --default-encryption"),
    ("DOMAIN", Honoured, "see --base-domain"),
    ("ROOT_USER* ROOT_PASSWORD* ACCESS_KEY* SECRET_KEY* ADDRESS CONSOLE_ADDRESS BROWSER SERVER_URL VOLUMES CONFIG_ENV_FILE", Honoured, ""),
    // Of Bitnami's image.
    ("DEFAULT_BUCKETS DATA_DIR API_PORT_NUMBER CONSOLE_PORT_NUMBER SCHEME", Honoured, ""),

    // These only complete a protective setting.
    ("POLICY_PLUGIN_* POLICY_OPA_* IDENTITY_PLUGIN_* IDENTITY_TLS_* KMS_KES_* KMS_VAULT_* KMS_ENCLAVE KMS_API_KEY KMS_SSE_KEY \
      AUDIT_KAFKA_* ETCD_* LAMBDA_WEBHOOK_* DISTRIBUTED_NODES", Harmless, ""),
    ("PROMETHEUS_*", Harmless, "metrics are at /metrics on the admin port"),
    ("COMPRESS*", Harmless, "Ringfort decides by an object's bytes, not by its name or type"),
    ("NOTIFY_*", Harmless, "see `ringfort target`"),
    // These tune MinIO, its console or its image.
    ("API_REQUESTS_* API_CLUSTER_* API_READY_* API_REMOTE_* API_LIST_* API_EXTEND_* API_REPLICATION_* API_TRANSITION_* API_DELETE_* \
      API_ODIRECT API_DISABLE_ODIRECT API_GZIP_OBJECTS API_SYNC_EVENTS API_SELECT_* API_SECURE_CIPHERS API_CORS_* BATCH_* BROWSER_* \
      CACHE* CALLHOME_* CERT_PASSWD CI_CD CONSOLE_* CRAWLER_* CREDENTIALS_* DRIVE_* ERASURE_SET_DRIVE_COUNT HEAL_* \
      HTTP_TRACE ILM_* LICENSE LOG* MEMLIMIT OPTS PUBLIC_IPS REGION_COMMENT ROOTDISK_* ROOTDRIVE_* SCANNER_* SITE_NAME STORAGE_CLASS_* \
      SUBNET_* UPDATE* *_COMMENT UID GID USERNAME GROUPNAME SKIP_CLIENT FORCE_NEW_KEYS STARTUP_TIMEOUT APACHE_*", Harmless, ""),
    // MinIO reads none of these. Applications that share its environment do, or Kubernetes sets them for each service.
    ("BUCKET BUCKETS BUCKET_NAME* *_BUCKET ENDPOINT *_ENDPOINT_URL URL PUBLIC_* EXTERNAL_* INTERNAL_* HOST *_HOST HOSTNAME PORT PORT_* \
      *_PORT *_PORT_* USER PASSWORD SECRET_ACCESS_KEY SECURE SSL USE_SSL *USE_HTTPS POLICY_NAME VERSION IMAGE* TAG", Harmless, ""),
];

/// Returns the class of a variable with this value, and what its loss means or what to use instead. A switch is `on` or `off`.
/// A protective setting that has its default is harmless.
pub fn classify(variable: &str, value: &str) -> (Class, &'static str) {
    let name = variable.strip_prefix("MINIO_").unwrap_or(variable);
    let is_match = |pattern: &str| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(_), Some(_)) => name.contains(pattern.trim_matches('*')),
        (Some(end), None) => name.ends_with(end),
        (None, Some(beginning)) => name.starts_with(beginning),
        (None, None) => name == pattern,
    };
    match TABLE.iter().find(|row| row.0.split(' ').any(is_match)) {
        Some((_, Protective(default), _)) if value == *default => (Harmless, ""),
        Some((_, class, text)) => (*class, text),
        None => (
            Class::Unknown,
            "Ringfort does not know it, and it may restrict something",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_name_or_a_default_is_harmless() {
        for (name, value, class) in [
            ("API_ROOT_ACCESS", "off", Protective("on")),
            ("API_ROOT_ACCESS", "on", Harmless),
            ("API_NEW_RESTRICTION", "off", Class::Unknown),
            ("POLICY_PLUGIN_URL", "http://opa", Protective("")),
            ("POLICY_NAME", "of-a-script", Harmless),
            ("KMS_KES_ENDPOINT", "https://kes", Protective("")),
            ("KMS_SECRET_KEY_FILE", "key", Honoured),
            ("CONFIG_ENV_FILE", "variables", Honoured),
            ("IDENTITY_OPENID_CONFIG_URL_STAFF", "https://a", Variable),
            ("CONSOLE_SERVICE_HOST", "10.0.0.1", Harmless),
            ("HL_PORT_9000_TCP_ADDR", "10.0.0.1", Harmless),
        ] {
            assert_eq!(classify(&format!("MINIO_{name}"), value).0, class, "{name}");
        }
    }
}
