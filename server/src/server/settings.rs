//! How the all-in-one server is run.

use super::inheritance::Inheritance;
use super::minio::MinioArgs;
use super::takeover::Task;
use crate::settings::gateway::with_gateway_settings;
use crate::settings::storage::with_storage_settings;
use crate::settings::{listen_at, read_folders, read_listen_at, read_names};
use clap::Args;
use ringfort_catalog::LeadingSlash;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::path::PathBuf;

with_gateway_settings! { with_storage_settings! {
    /// Every flag is also a variable, and a key of the settings file.
    #[derive(Args, Clone, Debug, Default, Serialize, Deserialize)]
    #[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
    struct ServerArgs {
        /// A TOML file with these settings; flags and variables take precedence
        #[arg(long, env = "RINGFORT_CONFIG")]
        #[serde(skip)]
        pub(crate) config: Option<PathBuf>,
        /// Validate the settings and exit
        #[arg(long)]
        #[serde(skip)]
        pub check: bool,
        /// Where S3 is served [default: 127.0.0.1:9000]
        #[arg(long, env = "RINGFORT_LISTEN", value_parser = listen_at)]
        #[serde(deserialize_with = "read_listen_at")]
        pub(crate) listen: Option<SocketAddr>,
        /// Where the admin API, /metrics and /health are served [default: 127.0.0.1:9001]
        #[arg(long, env = "RINGFORT_ADMIN_LISTEN", value_parser = listen_at)]
        #[serde(deserialize_with = "read_listen_at")]
        pub(crate) admin_listen: Option<SocketAddr>,
        /// The data folder (repeatable; each further one is another disk). With one folder at the first start, each object
        /// has one replica; with three or more, it has three on different disks. Two need --replicas 1 [default: ./ringfort-data]
        #[arg(long, env = "RINGFORT_DATA", value_delimiter = ',', num_args = 1..)]
        #[serde(deserialize_with = "read_folders")]
        pub(super) data: Vec<PathBuf>,
        /// Start only with this store, and never create one. `ringfort status --verbose` shows the id as `cluster`
        #[arg(long, env = "RINGFORT_STORE_ID", value_name = "ID")]
        #[serde(skip_serializing_if = "Option::is_none")]
        pub(super) store_id: Option<String>,
        /// The address at which nodes and gateways on other machines can join this server; stored in the data folder
        #[arg(long, env = "RINGFORT_NODE_LISTEN", value_parser = listen_at)]
        #[serde(deserialize_with = "read_listen_at")]
        pub(super) node_listen: Option<SocketAddr>,
        /// The address at which other machines reach --node-listen, HOST:PORT; stored in the data folder [default: --node-listen]
        #[arg(long, env = "RINGFORT_ADVERTISE")]
        pub(super) advertise: Option<String>,
        /// An address to try for nodes that have moved, HOST:PORT (repeatable); needed only if most of them have
        #[arg(long, env = "RINGFORT_PEER", value_delimiter = ',')]
        #[serde(skip_serializing_if = "Vec::is_empty")]
        #[serde(deserialize_with = "crate::settings::read_names")]
        pub(super) peer: Vec<String>,
        /// Confirm that this node has left that address and is no clone, HOST:PORT; needed only if most nodes have moved or are down
        #[arg(long, env = "RINGFORT_MOVED_FROM")]
        #[serde(skip_serializing_if = "Option::is_none")]
        pub(super) moved_from: Option<String>,
        /// Create this many storage nodes in one folder, to try out a cluster; fixed at the first start
        #[arg(long, env = "RINGFORT_NODES")]
        pub(super) nodes: Option<u16>,
        /// Number of replicas at the first start: 1, 3 or 5 [default: 3 with --nodes or three --data folders, 5 with five
        /// folders and a code whose M is at least 2, otherwise 1]
        #[arg(long, env = "RINGFORT_REPLICAS")]
        pub(super) replicas: Option<u8>,
        /// The erasure code at the first start, such as 2+1 or 4+2; it needs K+M --data folders [default: none, only replicas]
        #[arg(long, env = "RINGFORT_CODE", value_name = "K+M")]
        pub(super) code: Option<String>,
        /// Number of partitions; fixed at the first start [default: 256]
        #[arg(long, env = "RINGFORT_PARTITIONS")]
        pub(super) partitions: Option<u32>,
        /// Whether the key /a differs from a (keep), or is the same object, as in MinIO (drop); fixed at the first start
        /// [default: keep, but drop with MinIO's command line]
        #[arg(long, env = "RINGFORT_LEADING_SLASH", value_name = "RULE")]
        #[serde(skip_serializing_if = "Option::is_none")]
        pub(super) leading_slash: Option<LeadingSlash>,
        /// A bucket to create, if it does not exist (repeatable). NAME:download, NAME:upload and NAME:public let everybody
        /// read, write or do both
        #[arg(long, env = "RINGFORT_BUCKET", value_delimiter = ',')]
        #[serde(deserialize_with = "read_names")]
        pub(super) bucket: Vec<String>,
        /// MinIO's folders, to take them over from another volume than the store's (repeatable); stored in the data folder
        #[arg(long, env = "RINGFORT_TAKEOVER_FROM", value_delimiter = ',', value_name = "FOLDER")]
        #[serde(deserialize_with = "read_folders")]
        pub(super) takeover_from: Vec<PathBuf>,
        /// Accept what a takeover, or a start with MinIO's command line, has asked about; its question gives the code (repeatable)
        #[arg(long, env = "RINGFORT_TAKEOVER_CONSENT", value_delimiter = ',', value_name = "CODE")]
        #[serde(deserialize_with = "read_names")]
        pub(super) takeover_consent: Vec<String>,
        /// Have a takeover read policies as MinIO's fork Silo does: deleting a version needs s3:DeleteObjectVersion
        #[arg(long, env = "RINGFORT_TAKEOVER_SILO")]
        #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        pub(super) takeover_silo: Option<bool>,
        /// What the process is for.
        #[arg(skip)]
        #[serde(skip)]
        pub task: Task,
        /// The fingerprint of `MINIO_KMS_SECRET_KEY`, if that is to be a new store's master key.
        #[arg(skip)]
        #[serde(skip)]
        pub(super) minio_key: Option<String>,
        #[command(flatten)]
        #[serde(skip)]
        pub(super) minio: MinioArgs,
        /// Whether a new store is to keep MinIO's open defaults.
        #[arg(skip)]
        #[serde(skip)]
        pub(super) has_minio_defaults: bool,
        /// Whether `MINIO_IDENTITY_*` counts at this start, and so for a new store at every start.
        #[arg(skip)]
        #[serde(skip)]
        pub(super) has_minio_identity: bool,
        /// What a store that has not served yet is to keep of MinIO's settings.
        #[arg(skip)]
        #[serde(skip)]
        pub(super) inheritance: Option<Inheritance>,
        /// The parity that MinIO's settings choose, if this start needs it.
        #[arg(skip)]
        #[serde(skip)]
        pub(super) minio_parity: Option<usize>,
    }
}}
