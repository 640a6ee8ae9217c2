//! MinIO's command line: `server /data --console-address :9001`.
//!
//! It brings MinIO's defaults and variables with it. Ringfort's own command line takes only a new store's first key and buckets
//! from them, because an environment that is shared with a MinIO must not change an existing server.

use super::{DEFAULT_DATA, ServerArgs};
use crate::failure::Failure;
use crate::folder;
use crate::input::{paths, ranges, text};
use crate::listen::has_dual_stack;
use crate::settings::gateway::GatewayFlags;
use crate::settings::gateway_config::is_origin_pattern;
use crate::settings::minio_variables::MinioVariables;
use crate::settings::{absolute, listen_at};
use crate::startup::Plan;
use clap::Args;
use ringfort_catalog::Protections;
use ringfort_control::file::Secrecy;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};

/// Tells commands in a container which folders its server uses instead of `RINGFORT_DATA`.
const REDIRECT_FILE: &str = "server-folders.json";
const BITNAMI_DATA: &str = "/bitnami/minio/data";
const CORS_ORIGINS: &str = "MINIO_API_CORS_ALLOW_ORIGIN";
const AUTO_ENCRYPTION: &str = "MINIO_KMS_AUTO_ENCRYPTION";
const S3_PORT: u16 = 9000;

#[derive(Args, Clone, Debug, Default)]
pub(crate) struct MinioArgs {
    /// MinIO's form of --data. It makes `--listen :9000`, --allow-any-region, --allow-reserved-bucket-names and
    /// --allow-signature-v2 the defaults, as do MinIO's flags. A store that is created so also gets `--cors-origin '*'` and IPv6
    #[arg(value_name = "FOLDER")]
    folders: Vec<String>,
    /// MinIO's flag for --listen
    #[arg(long, value_parser = text::parse_unquoted)]
    address: Option<String>,
    /// MinIO's flag for --admin-listen
    #[arg(long, value_parser = text::parse_unquoted)]
    console_address: Option<String>,
    /// MinIO's flag for a folder with public.crt and private.key [default: ~/.minio/certs]
    #[arg(long, short = 'S')]
    certs_dir: Option<PathBuf>,
    /// MinIO's older flag for the folder above --certs-dir
    #[arg(long, short = 'C')]
    config_dir: Option<PathBuf>,
    #[arg(long, hide = true, aliases = ["anonymous", "json", "compat"], action = clap::ArgAction::Count)]
    quiet: u8,
}

/// What MinIO's command line has left to its defaults.
pub(super) struct MinioMode {
    /// Whether the S3 port and the admin port are given without a host.
    is_hostless: [bool; 2],
}

/// The defaults of the S3 settings. MinIO's command line has its own, and a store that `is_open` also allows every origin.
pub(super) fn defaults(is_minio: bool, is_open: bool) -> GatewayFlags {
    GatewayFlags {
        // Even with a region of its own, MinIO's clients ask for a bucket's location in us-east-1.
        allow_any_region: is_minio.then_some(true),
        allow_signature_v2: is_minio.then_some(true),
        allow_reserved_bucket_names: is_minio.then_some(true),
        cors_origin: Vec::from_iter(is_open.then(|| "*".to_owned())),
        ..GatewayFlags::default()
    }
}

impl MinioMode {
    /// Lets the ports without a host take IPv6 too, as MinIO's do.
    pub(super) fn listen_on_both_families(&self, plan: &mut Plan) {
        let s3 = plan.s3_listen.as_mut().map(|(_, address)| address);
        let addresses = [s3, Some(&mut plan.admin_listen)];
        for (address, is_hostless) in addresses.into_iter().zip(self.is_hostless) {
            if let Some(address) = address.filter(|_| is_hostless && has_dual_stack()) {
                address.set_ip(Ipv6Addr::UNSPECIFIED.into());
            }
        }
    }
}

impl MinioArgs {
    /// Fills in the settings that MinIO's flags and variables stand for. `None` if this is not MinIO's command line.
    pub(super) fn apply(
        self,
        args: &mut ServerArgs,
        variables: &mut MinioVariables,
    ) -> Result<Option<MinioMode>, Failure> {
        if self.quiet > 0 {
            tracing::warn!(
                "ignoring --quiet, --anonymous, --json and --compat: see --log-level and --log-format"
            );
        }
        let has_flags = self.address.is_some()
            || self.console_address.is_some()
            || self.certs_dir.is_some()
            || self.config_dir.is_some();
        let has_volumes = variables.has("MINIO_VOLUMES")
            && args.data.is_empty()
            && !Path::new(DEFAULT_DATA).exists();
        let is_minio = has_flags || has_volumes || !self.folders.is_empty();
        if is_minio {
            variables.read_env_file()?;
            self.set_folders(args, variables, has_flags)?;
            self.set_certificate(args)?;
            let is_hostless = self.set_addresses(args, variables)?;
            set_s3(args, variables)?;
            return Ok(Some(MinioMode { is_hostless }));
        }
        if variables.has("MINIO_ROOT") {
            check_bitnami(args)?;
        }
        Ok(None)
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

    /// Returns [`MinioMode::is_hostless`].
    fn set_addresses(
        self,
        args: &mut ServerArgs,
        variables: &mut MinioVariables,
    ) -> Result<[bool; 2], Failure> {
        let (mut is_s3_hostless, mut is_admin_hostless) = (args.listen.is_none(), false);
        let lacks_host = |written: &str| written.starts_with(':');
        for (written, flag, variable, own, is_hostless) in [
            (
                self.address,
                "--address",
                "MINIO_ADDRESS",
                &mut args.listen,
                &mut is_s3_hostless,
            ),
            (
                self.console_address,
                "--console-address",
                "MINIO_CONSOLE_ADDRESS",
                &mut args.admin_listen,
                &mut is_admin_hostless,
            ),
        ] {
            if let Some(written) = written {
                *is_hostless = lacks_host(&written);
                let address = address(flag, &written)?;
                if let Some(other) = own.replace(address).filter(|other| *other != address) {
                    return Err(Failure::usage(format!(
                        "{flag} says {address}, but another setting says {other}: give one of them"
                    )));
                }
            } else if own.is_none()
                && let Some(written) = variables.take(variable)
            {
                *is_hostless = lacks_host(&written);
                *own = Some(address(variable, &written)?);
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
        Ok([is_s3_hostless, is_admin_hostless])
    }

    fn set_certificate(&self, args: &mut ServerArgs) -> Result<(), Failure> {
        // MinIO's set-ups mount them for root, which our image may no longer be.
        let homes = std::env::home_dir()
            .into_iter()
            .chain(preset_folder().map(|_| PathBuf::from("/root")));
        let homes = homes.map(|home| home.join(".minio"));
        let default = self
            .config_dir
            .iter()
            .cloned()
            .chain(homes)
            .map(|config| config.join("certs"))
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
        } else if self.certs_dir.is_some() && args.tls_cert != [certificate] {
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
    if args.cors_origin.is_empty() && variables.has(CORS_ORIGINS) {
        let origins = variables.take_list(CORS_ORIGINS).into_iter();
        let (usable, others): (Vec<_>, Vec<_>) = origins.partition(|it| is_origin_pattern(it));
        // MinIO has no switch for CORS, so people write a word that no origin equals.
        for other in others {
            tracing::warn!("`{other}` in {CORS_ORIGINS} matches no origin");
        }
        args.cors_origin = if usable.is_empty() {
            vec!["none".to_owned()]
        } else {
            usable
        };
    }
    if args.base_domain.is_empty() {
        args.base_domain = variables.take_list("MINIO_DOMAIN");
    }
    if args.public_url.is_none() {
        args.public_url = variables.take("MINIO_SERVER_URL");
    }
    if args.default_encryption.is_none() && variables.has(AUTO_ENCRYPTION) {
        let is_on = variables.take_switch(AUTO_ENCRYPTION)?;
        args.default_encryption = Some(if is_on { "AES256" } else { Protections::OFF }.to_owned());
    }
    Ok(())
}

/// MinIO also listens on host names.
fn address(origin: &str, written: &str) -> Result<SocketAddr, Failure> {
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
    let path = PathBuf::from(paths::one(written).map_err(Failure::usage)?);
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
pub(super) fn preset_folder() -> Option<PathBuf> {
    std::env::var_os("RINGFORT_DATA").map(PathBuf::from)
}

/// Whether this is a container of one of our images. The minimal one shows only by its preset and working folder.
pub(super) fn is_in_image() -> bool {
    let folders = [preset_folder(), std::env::current_dir().ok()];
    crate::run_as::is_set() || folders.iter().all(|it| *it == Some("/data".into()))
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
