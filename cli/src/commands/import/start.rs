//! The options of `ringfort import start`.

use crate::commands::quota::{self, Limit};
use crate::failure::Failure;
use crate::input::text;
use crate::secrets;
use clap::Args;
use ringfort_admin_api::import::{EXPORT_BYTES_MAX, StartImport};
use ringfort_control::file;
use std::path::{Path, PathBuf};

#[derive(Args)]
pub(crate) struct SourceArgs {
    /// The source's S3 endpoint as the gateways reach it, such as http://minio:9000
    #[arg(value_parser = text::parse_unquoted)]
    url: String,
    /// A key that may read everything there. With MinIO's root key, identities and quotas come along
    #[arg(long, env = "RINGFORT_SOURCE_ACCESS_KEY")]
    source_access_key: String,
    /// A file with its secret [default: RINGFORT_SOURCE_SECRET_KEY]. A temporary key also needs RINGFORT_SOURCE_SESSION_TOKEN
    #[arg(long)]
    source_secret_key_file: Option<PathBuf>,
    /// The source's region [default: what the source says]
    #[arg(long, env = "RINGFORT_SOURCE_REGION")]
    source_region: Option<String>,
    /// Further certificate authorities to trust for the source, in PEM
    #[arg(long, env = "RINGFORT_SOURCE_CA_FILE")]
    source_ca_file: Option<PathBuf>,
    /// Only these buckets [default: all]
    #[arg(long, value_delimiter = ',')]
    bucket: Vec<String>,
    /// The account that gets the buckets and identities [default: root]
    #[arg(long)]
    account: Option<String>,
    /// The file from `mc admin cluster iam export`, if the key may not ask for it
    #[arg(long)]
    iam_export: Option<PathBuf>,
    /// The file from `mc admin cluster bucket export`, likewise
    #[arg(long)]
    bucket_export: Option<PathBuf>,
    /// Leave out MinIO's users, groups, service accounts and policies
    #[arg(long)]
    no_identities: bool,
    /// Do not check bodies against their ETags, because the source's are not MD5 digests
    #[arg(long)]
    opaque_etags: bool,
    /// How many keys to copy at once, up to 256 [default: 32]
    #[arg(long)]
    parallel: Option<u16>,
    /// The most to read per second, such as 100MiB [default: none]
    #[arg(long, value_parser = quota::size)]
    rate: Option<Limit>,
    /// Only say how much there is, whether it fits, and what cannot be carried over
    #[arg(long)]
    dry_run: bool,
    /// Finish at once, because nobody writes to the source
    #[arg(long)]
    finish: bool,
}

impl SourceArgs {
    pub(super) fn request(&self) -> Result<StartImport, Failure> {
        let variable = |name| secrets::variable(&secrets::environment, name);
        let secret_key = match &self.source_secret_key_file {
            Some(path) => secrets::read_secret(path)?,
            None => variable("RINGFORT_SOURCE_SECRET_KEY")?
                .ok_or_else(|| Failure::usage("give the source's secret key: --source-secret-key-file, or RINGFORT_SOURCE_SECRET_KEY"))?,
        };
        Ok(StartImport {
            source: self.url.clone(),
            region: self.source_region.clone(),
            access_key: self.source_access_key.clone(),
            secret_key,
            session_token: variable("RINGFORT_SOURCE_SESSION_TOKEN")?,
            ca_pem: self
                .source_ca_file
                .as_deref()
                .map(|path| text::read("certificate", path))
                .transpose()?,
            buckets: self.bucket.clone(),
            account: self.account.clone(),
            iam_export: self.iam_export.as_deref().map(read_export).transpose()?,
            bucket_export: self.bucket_export.as_deref().map(read_export).transpose()?,
            no_identities: self.no_identities,
            opaque_etags: self.opaque_etags,
            parallel: self.parallel,
            bytes_per_s: self.rate.and_then(|it| it.0),
            dry_run: self.dry_run,
            finish: self.finish,
        })
    }
}

fn read_export(path: &Path) -> Result<String, Failure> {
    if path
        .metadata()
        .is_ok_and(|it| it.len() > EXPORT_BYTES_MAX as u64)
    {
        let (path, limit) = (path.display(), EXPORT_BYTES_MAX >> 20);
        return Err(Failure::usage(format!(
            "{path} is larger than {limit} MiB: leave it out, and use the source's root key"
        )));
    }
    let zip = file::read(path).map_err(Failure::start)?;
    zip.map(hex::encode)
        .ok_or_else(|| Failure::usage(format!("there is no file {}", path.display())))
}
