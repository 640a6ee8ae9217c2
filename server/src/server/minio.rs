//! MinIO's command line: `server /data --console-address :9001`.
//!
//! It brings MinIO's defaults and variables with it. Ringfort's own command line takes only a new store's first key and buckets
//! from them, because an environment that is shared with a MinIO must not change an existing server.

use super::folders::locate_store;
use super::{DEFAULT_DATA, ServerArgs, manifest};
use crate::failure::Failure;
use crate::folder;
use crate::input::{paths, ranges, text};
use crate::listen::has_dual_stack;
use crate::missing::MissingFolders;
use crate::settings::gateway::GatewayFlags;
use crate::settings::gateway_config::is_origin_pattern;
use crate::settings::minio_variables::MinioVariables;
use crate::settings::{absolute, listen_at, whole_folders};
use crate::startup::Plan;
use clap::Args;
use ringfort_catalog::Protections;
use ringfort_control::file::Secrecy;
use ringfort_minio_volume::SYSTEM_BUCKET;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};

/// Tells commands in a container which folders its server uses instead of `RINGFORT_DATA`.
const REDIRECT_FILE: &str = "server-folders.json";
/// Our image lacks this folder, so it exists only if a volume is mounted there or below.
const BITNAMI_ROOT: &str = "/bitnami";
const BITNAMI_DATA: &str = "/bitnami/minio/data";
const BITNAMI_CERTS: &str = "/certs";
const VOLUMES: &str = "MINIO_VOLUMES";
const BROWSER: &str = "MINIO_BROWSER";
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
    /// MinIO's flag for a folder with public.crt, private.key, and trusted authorities in CAs/ [default: ~/.minio/certs]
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
    /// The files that it reads without a setting of ours: the authorities, and the file of variables.
    pub(super) files: Vec<PathBuf>,
}

/// The defaults of the S3 settings. MinIO's command line has its own, and a store that `is_open` also allows every origin,
/// unless MinIO's `stored` settings named some.
pub(super) fn defaults(is_minio: bool, is_open: bool, mut stored: MinioVariables) -> GatewayFlags {
    let every_origin = Vec::from_iter(is_open.then(|| "*".to_owned()));
    GatewayFlags {
        // Even with a region of its own, MinIO's clients ask for a bucket's location in us-east-1.
        allow_any_region: is_minio.then_some(true),
        allow_signature_v2: is_minio.then_some(true),
        allow_reserved_bucket_names: is_minio.then_some(true),
        cors_origin: take_origins(&mut stored).unwrap_or(every_origin),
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
        mut self,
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
        let has_volumes =
            variables.has(VOLUMES) && args.data.is_empty() && !Path::new(DEFAULT_DATA).exists();
        let is_bitnami =
            self.folders.is_empty() && !has_flags && self.take_bitnami(args, variables)?;
        if !has_flags && !has_volumes && self.folders.is_empty() {
            return Ok(None);
        }

        let mut files = Vec::from_iter(variables.get("MINIO_CONFIG_ENV_FILE").map(PathBuf::from));
        let authorities = self
            .certs_folder()
            .and_then(|it| it.join("CAs").read_dir().ok());
        files.extend(
            authorities
                .into_iter()
                .flatten()
                .flatten()
                .map(|it| it.path()),
        );
        variables.read_env_file()?;
        self.set_folders(args, variables, has_flags)?;
        self.set_certificate(args)?;
        if is_bitnami
            && variables
                .take("MINIO_SCHEME")
                .is_some_and(|it| it == "https")
            && args.tls_cert.is_empty()
        {
            return Err(Failure::usage(format!(
                "MINIO_SCHEME is https: mount public.crt and private.key in {BITNAMI_CERTS}"
            )));
        }
        // Bitnami's console is off by default. There, --admin-listen is only our image's default.
        let is_console_off = (is_bitnami
            || args.admin_listen.is_none() && variables.get(BROWSER).is_some())
            && !variables.take_switch(BROWSER)?;
        let mut is_hostless = self.set_addresses(args, variables)?;
        // The health check and the commands still need the port.
        if let Some(admin) = args
            .admin_listen
            .as_mut()
            .filter(|it| is_console_off && !it.ip().is_loopback())
        {
            tracing::info!(
                "the console is off, so the admin port listens only on 127.0.0.1: {BROWSER}=on opens it"
            );
            admin.set_ip(Ipv4Addr::LOCALHOST.into());
            is_hostless[1] = false;
        }
        set_s3(args, variables)?;
        Ok(Some(MinioMode { is_hostless, files }))
    }

    /// Bitnami's image needs no command, so ours runs its own. If Bitnami's folder is there, this takes the folder, the certificates
    /// and the ports that Bitnami's image would. Returns whether it did.
    fn take_bitnami(
        &mut self,
        args: &mut ServerArgs,
        variables: &mut MinioVariables,
    ) -> Result<bool, Failure> {
        let folder = PathBuf::from(variables.get("MINIO_DATA_DIR").unwrap_or(BITNAMI_DATA));
        let is_mounted = folder.is_absolute() && folder.is_dir()
            || folder.starts_with(BITNAMI_ROOT) && Path::new(BITNAMI_ROOT).is_dir();
        if !is_mounted || preset_folder().is_none_or(|preset| args.data != [preset]) {
            return Ok(false);
        }
        // A store in the preset folder stays there, and gets MinIO's defaults only if it was created with them.
        if let Some(store) = existing_store(&args.data)?
            && !(args.data == [folder.clone()]
                && manifest::find(&store).is_some_and(|it| it.has_minio_defaults))
        {
            return Ok(false);
        }

        variables.take("MINIO_DATA_DIR");
        self.folders = vec![folder.display().to_string()];
        self.certs_dir = Some(PathBuf::from(BITNAMI_CERTS)).filter(|it| it.is_dir());
        for (name, address, default) in [
            ("MINIO_API_PORT_NUMBER", &mut args.listen, S3_PORT),
            (
                "MINIO_CONSOLE_PORT_NUMBER",
                &mut args.admin_listen,
                S3_PORT + 1,
            ),
        ] {
            let address = address.get_or_insert(SocketAddr::from(([0, 0, 0, 0], default)));
            if let Some(port) = variables.take(name) {
                let refusal = |_| Failure::usage(format!("{name} is `{port}`: give a port"));
                address.set_port(port.parse().map_err(refusal)?);
            }
        }
        Ok(true)
    }

    fn set_folders(
        &self,
        args: &mut ServerArgs,
        variables: &mut MinioVariables,
        has_flags: bool,
    ) -> Result<(), Failure> {
        let is_deliberate = has_flags || variables.has("MINIO_");
        let has_own = !args.data.is_empty() && args.data != Vec::from_iter(preset_folder());
        let parse = |written: &[String]| -> Result<Vec<_>, _> {
            written
                .iter()
                .map(|it| data_folder(it, is_deliberate))
                .collect()
        };
        match (self.folders.first(), has_own) {
            (Some(folder), true) => {
                return Err(Failure::usage(format!(
                    "unexpected argument `{folder}`: --data already names the folders"
                )));
            }
            (None, true) => return Ok(()),
            (Some(_), false) => args.data = parse(&self.folders)?,
            (None, false) => {}
        }

        // MinIO prefers the variable to its arguments. But no store moves, and an empty one never replaces MinIO's objects.
        let named = whole_folders(&args.data);
        let listed = variables.clone().take_list(VOLUMES);
        let is_choice = !self.folders.is_empty();
        if listed.is_empty()
            || is_choice && (!args.takeover_from.is_empty() || existing_store(&named)?.is_some())
        {
            return Ok(());
        }
        let preferred = parse(&listed)?;
        let has_minio =
            |folders: &[PathBuf]| folders.iter().any(|it| it.join(SYSTEM_BUCKET).exists());
        if !is_choice || !has_minio(&named) || has_minio(&whole_folders(&preferred)) {
            variables.take(VOLUMES);
            args.data = preferred;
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

    fn certs_folder(&self) -> Option<PathBuf> {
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
        self.certs_dir.clone().or(default)
    }

    fn set_certificate(&self, args: &mut ServerArgs) -> Result<(), Failure> {
        let Some(folder) = self.certs_folder() else {
            return Ok(());
        };
        let has_authorities = crate::settings::minio_authorities::trust(&folder);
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
        } else if self.certs_dir.is_some() && !has_authorities && args.tls_cert != [certificate] {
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

/// The folders of the store that the `named` ones contain, if any. Refuses a store whose disk is not mounted. Blocks.
fn existing_store(named: &[PathBuf]) -> Result<Option<Vec<PathBuf>>, Failure> {
    match locate_store(named) {
        None => MissingFolders::find(named, &named[0]).map(|_| None),
        found => Ok(found),
    }
}

/// Sets the region, unless it is set.
pub(super) fn set_region(args: &mut ServerArgs, variables: &mut MinioVariables) {
    if args.region.is_none() {
        args.region = ["MINIO_SITE_REGION", "MINIO_REGION", "MINIO_REGION_NAME"]
            .iter()
            .find_map(|name| variables.take(name));
    }
}

/// The values of `--cors-origin`, if a variable names origins.
fn take_origins(variables: &mut MinioVariables) -> Option<Vec<String>> {
    variables.get(CORS_ORIGINS)?;
    let origins = variables.take_list(CORS_ORIGINS).into_iter();
    let (usable, others): (Vec<_>, Vec<_>) = origins.partition(|it| is_origin_pattern(it));
    // MinIO has no switch for CORS, so people write a word that no origin equals.
    for other in others {
        tracing::warn!("`{other}` in {CORS_ORIGINS} matches no origin");
    }
    Some(match usable.is_empty() {
        true => vec!["none".to_owned()],
        false => usable,
    })
}

fn set_s3(args: &mut ServerArgs, variables: &mut MinioVariables) -> Result<(), Failure> {
    set_region(args, variables);
    if args.cors_origin.is_empty() {
        args.cors_origin = take_origins(variables).unwrap_or_default();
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
