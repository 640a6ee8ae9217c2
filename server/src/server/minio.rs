//! MinIO's command line: `server /data --console-address :9001`.
//!
//! It brings MinIO's defaults and variables with it. Ringfort's own command line takes only a new store's first key and buckets
//! from them, because an environment that is shared with a MinIO must not change an existing server.

use super::{DEFAULT_DATA, ServerArgs};
use crate::failure::Failure;
use crate::folder;
use crate::input::{paths, ranges, text};
use crate::settings::minio_variables::MinioVariables;
use crate::settings::{absolute, listen_at};
use clap::Args;
use ringfort_control::file::Secrecy;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};

/// Tells commands in a container which folders its server uses instead of `RINGFORT_DATA`.
const REDIRECT_FILE: &str = "server-folders.json";
const BITNAMI_DATA: &str = "/bitnami/minio/data";
const S3_PORT: u16 = 9000;

#[derive(Args, Clone, Debug, Default)]
pub(crate) struct MinioArgs {
    /// MinIO's form of --data. It makes `--listen :9000`, --allow-any-region and --allow-signature-v2 the defaults, as do
    /// MinIO's flags
    #[arg(value_name = "FOLDER")]
    folders: Vec<String>,
    /// MinIO's flag for --listen
    #[arg(long)]
    address: Option<String>,
    /// MinIO's flag for --admin-listen
    #[arg(long)]
    console_address: Option<String>,
    /// MinIO's flag for a folder with public.crt and private.key [default: ~/.minio/certs]
    #[arg(long, short = 'S')]
    certs_dir: Option<PathBuf>,
    #[arg(long, hide = true, aliases = ["anonymous", "json", "compat"], action = clap::ArgAction::Count)]
    quiet: u8,
}

impl MinioArgs {
    /// Fills in the settings that MinIO's flags and variables stand for. Returns whether this is MinIO's command line.
    pub(super) fn apply(
        self,
        args: &mut ServerArgs,
        variables: &mut MinioVariables,
    ) -> Result<bool, Failure> {
        if self.quiet > 0 {
            tracing::warn!(
                "ignoring --quiet, --anonymous, --json and --compat: see --log-level and --log-format"
            );
        }
        let has_flags =
            self.address.is_some() || self.console_address.is_some() || self.certs_dir.is_some();
        let has_volumes = variables.has("MINIO_VOLUMES")
            && args.data.is_empty()
            && !Path::new(DEFAULT_DATA).exists();
        let is_minio = has_flags || has_volumes || !self.folders.is_empty();
        if is_minio {
            variables.read_env_file()?;
            self.set_folders(args, variables, has_flags)?;
            self.set_certificate(args)?;
            self.set_addresses(args, variables)?;
            set_s3(args, variables)?;
        } else if variables.has("MINIO_ROOT") {
            check_bitnami(args)?;
        }
        Ok(is_minio)
    }

    fn set_folders(
        &self,
        args: &mut ServerArgs,
        variables: &mut MinioVariables,
        has_flags: bool,
    ) -> Result<(), Failure> {
        let is_deliberate = has_flags || variables.has("MINIO_");
        let has_own = !args.data.is_empty() && args.data != Vec::from_iter(preset_folder());
        let written = match (self.folders.first(), has_own) {
            (Some(folder), true) => {
                return Err(Failure::usage(format!(
                    "unexpected argument `{folder}`: --data already names the folders"
                )));
            }
            (None, true) => return Ok(()),
            (Some(_), false) => self.folders.clone(),
            (None, false) => variables.take_list("MINIO_VOLUMES"),
        };
        if !written.is_empty() {
            args.data = written
                .iter()
                .map(|folder| data_folder(folder, is_deliberate))
                .collect::<Result<_, _>>()?;
        }
        Ok(())
    }

    fn set_addresses(
        self,
        args: &mut ServerArgs,
        variables: &mut MinioVariables,
    ) -> Result<(), Failure> {
        for (written, flag, variable, own) in [
            (self.address, "--address", "MINIO_ADDRESS", &mut args.listen),
            (
                self.console_address,
                "--console-address",
                "MINIO_CONSOLE_ADDRESS",
                &mut args.admin_listen,
            ),
        ] {
            if let Some(written) = written {
                let address = address(flag, &written)?;
                if let Some(other) = own.replace(address).filter(|other| *other != address) {
                    return Err(Failure::usage(format!(
                        "{flag} says {address}, but another setting says {other}: give one of them"
                    )));
                }
            } else if own.is_none() {
                *own = variables
                    .take(variable)
                    .map(|written| address(variable, &written))
                    .transpose()?;
            }
        }
        // Like MinIO's, several servers on one machine need only differ in --address.
        if args
            .listen
            .get_or_insert(SocketAddr::from(([0, 0, 0, 0], S3_PORT)))
            .port()
            != S3_PORT
        {
            args.admin_listen
                .get_or_insert(SocketAddr::from(([127, 0, 0, 1], 0)));
        }
        Ok(())
    }

    fn set_certificate(&self, args: &mut ServerArgs) -> Result<(), Failure> {
        // MinIO's image runs as root, and ours does not.
        let homes = std::env::home_dir()
            .into_iter()
            .chain(preset_folder().map(|_| PathBuf::from("/root")));
        let default = homes
            .map(|home| home.join(".minio/certs"))
            .find(|folder| folder.exists());
        let Some(folder) = self.certs_dir.clone().or(default) else {
            return Ok(());
        };
        let certificate = folder.join("public.crt");
        let exists = match certificate.try_exists() {
            Err(error) if self.certs_dir.is_some() => {
                return Err(Failure::usage(format!(
                    "--certs-dir: cannot read {}: {error}",
                    certificate.display()
                )));
            }
            exists => exists.unwrap_or(false),
        };
        if exists && args.tls_cert.is_empty() && args.tls_self_signed != Some(true) {
            args.tls_cert = vec![certificate];
            args.tls_key = vec![folder.join("private.key")];
        } else if self.certs_dir.is_some() {
            let why = if exists {
                "other TLS settings are given"
            } else {
                "it has no public.crt"
            };
            tracing::warn!("ignoring --certs-dir, because {why}");
        }
        Ok(())
    }
}

fn set_s3(args: &mut ServerArgs, variables: &mut MinioVariables) -> Result<(), Failure> {
    if args.region.is_none() {
        args.region = ["MINIO_SITE_REGION", "MINIO_REGION", "MINIO_REGION_NAME"]
            .iter()
            .find_map(|name| variables.take(name));
    }
    // Even with a region of its own, MinIO's clients ask for a bucket's location in us-east-1.
    args.allow_any_region.get_or_insert(true);
    args.allow_signature_v2.get_or_insert(true);
    if args.base_domain.is_empty() {
        args.base_domain = variables.take_list("MINIO_DOMAIN");
    }
    if args.public_url.is_none() {
        args.public_url = variables.take("MINIO_SERVER_URL");
    }
    if args.default_encryption.is_none() && variables.take_switch("MINIO_KMS_AUTO_ENCRYPTION")? {
        args.default_encryption = Some("AES256".to_owned());
    }
    Ok(())
}

/// MinIO also listens on host names.
fn address(origin: &str, written: &str) -> Result<SocketAddr, Failure> {
    let written = text::unquote(written);
    listen_at(written).or_else(|why| {
        let resolved = written
            .to_socket_addrs()
            .ok()
            .and_then(|mut all| all.next());
        resolved.ok_or_else(|| Failure::usage(format!("{origin}: {why}")))
    })
}

fn data_folder(written: &str, is_deliberate: bool) -> Result<PathBuf, Failure> {
    if written.contains("://") {
        return Err(Failure::usage(format!(
            "{written}: a server takes only its own folders. Start one with --node-listen, and join the other machines with `ringfort node`"
        )));
    }
    let path = PathBuf::from(paths::one(written, &mut Vec::new()).map_err(Failure::usage)?);
    if path.as_os_str().is_empty() {
        return Err(Failure::usage("the name of a data folder is empty"));
    }
    // MINIO_VOLUMES is split at spaces, so each word of a comment would become a disk.
    if written.starts_with('#') && !path.is_dir() {
        return Err(Failure::usage(format!(
            "the data folder `{written}` does not exist, and looks like a comment: put that on a line of its own"
        )));
    }
    // MinIO's image works in `/`, and ours in its preset folder. There, `server export` means the volume at /export.
    let from_root = Path::new("/").join(&path);
    if preset_folder().is_some_and(|preset| std::env::current_dir().is_ok_and(|it| it == preset))
        && path.file_name().is_some()
        && ranges::expand(&from_root).iter().all(|it| it.is_dir())
    {
        return Ok(from_root);
    }
    // A mistaken word, as in `ringfort server stop`, must not start an empty store.
    if !is_deliberate && !written.contains(['/', '{']) && !path.is_dir() {
        return Err(Failure::usage(format!(
            "unexpected argument `{written}`: for a new data folder, write --data {written}"
        )));
    }
    Ok(path)
}

/// Bitnami's image needs no command. Ours would then put a new store outside the volume.
fn check_bitnami(args: &ServerArgs) -> Result<(), Failure> {
    let is_new = preset_folder().is_some_and(|preset| {
        !preset.starts_with(BITNAMI_DATA)
            && !paths::is_in_use(&preset.to_string_lossy())
            && args.data == [preset]
    });
    if is_new && Path::new(BITNAMI_DATA).exists() {
        return Err(Failure::usage(format!(
            "the store would be outside the volume at {BITNAMI_DATA}: mount the volume at /data"
        )));
    }
    Ok(())
}

/// The folder that the container image sets for the server and for commands.
fn preset_folder() -> Option<PathBuf> {
    std::env::var_os("RINGFORT_DATA").map(PathBuf::from)
}

/// Lets commands find a server whose command line has replaced the preset folder. It starts even if that fails.
pub(super) fn record_folders(folders: &[PathBuf]) {
    let Some(preset) =
        preset_folder().filter(|preset| !folders.contains(preset) && preset.is_dir())
    else {
        return;
    };
    let folders: Result<Vec<_>, _> = folders.iter().map(|folder| absolute(folder)).collect();
    if let Err(error) = folders.and_then(|folders| {
        folder::write_json(&preset.join(REDIRECT_FILE), &folders, Secrecy::Plain)
    }) {
        tracing::warn!(%error, "cannot record the data folders: set RINGFORT_DATA to them, for commands and health checks");
    }
}

/// What [`record_folders`] has left in this folder.
pub(super) fn recorded_folders(preset: &Path) -> Vec<PathBuf> {
    let recorded = folder::read_json(&preset.join(REDIRECT_FILE));
    recorded
        .inspect_err(|error| tracing::debug!(%error, "cannot read the server's folders"))
        .ok()
        .flatten()
        .unwrap_or_default()
}
