//! `ringfort kms`: the keys of server-side encryption.

use crate::commands::admin_args::AdminArgs;
use crate::commands::key_usage::{self, KeyUsageArgs};
use crate::commands::output::{Column, moment, print_columns, print_warnings, printable};
use crate::commands::wait::retry_outages;
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::backup::GetBackupLayout;
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::kms::{
    CreateKmsKey, GetKmsKeys, KmsExported, KmsKeyFile, KmsKeyStatus, KmsKeyVersion, KmsRotation,
    KmsSource, MASTER_KEY, PostKmsExport, PostKmsExported, PostKmsImport, PostKmsKey,
    PostKmsRetirement, PostKmsRotation, RetireKmsKey, RotateKmsKey,
};
use ringfort_control::file::{self, Secrecy};
use ringfort_kms::KeyFile;
use ringfort_server::restore::kit::Kit;
use ringfort_server::settings::kms::read_keys;
use std::collections::BTreeSet;
use std::path::PathBuf;

/// What to do with keys.
#[derive(Subcommand)]
pub(crate) enum KmsCommand {
    /// List all keys and their generations, and check that they are available
    List(AdminArgs),
    /// Show a key's generations, and check that they are available
    Show {
        /// The key; `master` for SSE-S3 and credentials
        name: String,
        #[command(flatten)]
        admin: AdminArgs,
    },
    /// Create a named key for SSE-KMS
    Create(CreateArgs),
    /// Add a generation for new objects. Older generations stay
    Rotate(RotateArgs),
    /// Count the objects and uploads that still need each generation
    Usage(KeyUsageArgs),
    /// Declare that old generations, or a whole named key, may be gone, so that `doctor` no longer asks for them. Destroys nothing
    Retire(RetireArgs),
    /// Write the SECRETS of all built-in keys to a file
    Export(ExportArgs),
    /// Add the keys of a file to the built-in key store. No key is replaced
    Import(ImportArgs),
}

/// The key to create.
#[derive(Args)]
pub(crate) struct CreateArgs {
    /// The name, which clients send as the key id
    name: String,
    /// Who keeps it: built-in, file or vault [default: the key file if it has the name, else Vault if it is set, else as the
    /// master key]
    #[arg(long, value_parser = source)]
    source: Option<KmsSource>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// The key to rotate.
#[derive(Args)]
pub(crate) struct RotateArgs {
    /// The key; `master` for SSE-S3 and credentials
    name: String,
    /// Who keeps the new generation: built-in, file or vault [default: as the current one]
    #[arg(long, value_parser = source)]
    source: Option<KmsSource>,
    /// Rotate although the current generation is lost. What it has encrypted stays unreadable
    #[arg(long)]
    force: bool,
    /// Rotate although a gateway reports another key file, or no settings for Vault
    #[arg(long)]
    skip_gateway_check: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// What to retire.
#[derive(Args)]
pub(crate) struct RetireArgs {
    /// The key
    name: String,
    /// A generation's number or fingerprint, as `kms list` shows them. Repeat it for more [default: the whole key, which then
    /// encrypts nothing new]
    #[arg(long = "generation", value_name = "GENERATION")]
    generations: Vec<String>,
    /// Retire although versions, uploads, credentials or a bucket's default encryption need it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Where to.
#[derive(Args)]
pub(crate) struct ExportArgs {
    /// The file to create; it must not exist
    #[arg(long, short)]
    output: PathBuf,
    /// Write a recovery kit for `ringfort cluster restore --kit`: add the admin token and the cluster's CA from --data
    #[arg(long)]
    kit: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Where from.
#[derive(Args)]
pub(crate) struct ImportArgs {
    /// A file with lines of NAME:KEY, as `ringfort kms export` writes it
    file: PathBuf,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs the command.
pub(crate) async fn run(command: KmsCommand) -> Result<(), Failure> {
    match command {
        KmsCommand::List(admin) => list(&admin, None).await,
        KmsCommand::Show { name, admin } => list(&admin, Some(&name)).await,
        KmsCommand::Create(args) => create(args).await,
        KmsCommand::Rotate(args) => rotate(args).await,
        KmsCommand::Usage(args) => key_usage::run(args).await,
        KmsCommand::Retire(args) => retire(args).await,
        KmsCommand::Export(args) => export(args).await,
        KmsCommand::Import(args) => import(args).await,
    }
}

fn source(text: &str) -> Result<KmsSource, &'static str> {
    let found = KmsSource::ALL.into_iter().find(|it| it.as_str() == text);
    found.ok_or("choose built-in, file or vault")
}

async fn list(admin: &AdminArgs, only: Option<&str>) -> Result<(), Failure> {
    let mut list = admin.call(GetKmsKeys {}).await?;
    if let Some(name) = only {
        list.keys.retain(|it| it.key.name == name);
        if list.keys.is_empty() {
            let name = printable(name);
            return Err(Failure::failed(format!(
                "there is no key {name}: see `ringfort kms list`"
            )));
        }
    }
    admin.print(&list, |list| {
        let columns: &[Column<KmsKeyStatus>] = &[
            ("NAME", |it| it.key.name.clone()),
            ("GENERATION", |it| it.key.generation.to_string()),
            ("SOURCE", |it| source_of(&it.key)),
            ("FINGERPRINT", |it| it.key.fingerprint.clone()),
            ("CREATED", |it| moment(it.created_ms)),
            ("CREDENTIALS", |it| it.credentials.to_string()),
            ("STATE", state_of),
        ];
        print_columns(columns, &list.keys);
        let needed = list.keys.iter().filter(|it| !it.is_retired);
        let errors: BTreeSet<&String> = needed.flat_map(|it| &it.error).collect();
        for error in errors {
            outln!("unavailable: {}", printable(error));
        }
        if list.unsealed_credentials > 0 {
            outln!(
                "credentials that no gateway has sealed yet: {}",
                list.unsealed_credentials
            );
        }
        if list
            .keys
            .iter()
            .any(|it| it.key.source != KmsSource::BuiltIn)
        {
            outln!(
                "keys from a file or Vault are cached for {} s",
                list.cache_time_s
            );
        }
    })
}

fn state_of(status: &KmsKeyStatus) -> String {
    let mut state = vec![if status.is_current {
        "current"
    } else {
        "older"
    }];
    if status.is_retired {
        state.push("retired");
    }
    if status.error.is_some() {
        state.push("unavailable");
    } else if status.key.source == KmsSource::BuiltIn && !status.is_exported {
        state.push("not exported");
    }
    state.join(", ")
}

fn source_of(key: &KmsKeyVersion) -> String {
    match (key.vault_version, &key.transit_key) {
        (Some(version), Some(name)) if *name != key.name => format!("vault v{version} of {name}"),
        (Some(version), _) => format!("vault v{version}"),
        (None, _) => key.source.as_str().to_owned(),
    }
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let (name, source) = (args.name, args.source);
    let body = CreateKmsKey { name, source };
    let key = args.admin.call(PostKmsKey { body }).await?;
    args.admin.print(&key, print_new)
}

async fn rotate(args: RotateArgs) -> Result<(), Failure> {
    let wanted = RotateKmsKey {
        name: args.name,
        source: args.source,
        force: args.force,
        skip_gateway_check: args.skip_gateway_check,
    };
    let body = wanted.clone();
    let rotation = args.admin.call(PostKmsRotation { body }).await?;
    print_warnings(&rotation.warnings);
    args.admin
        .print(&rotation, |it| print_rotation(it, &wanted))
}

fn print_rotation(rotation: &KmsRotation, wanted: &RotateKmsKey) {
    print_new(&rotation.key);
    outln!(
        "existing objects still need the older generations: `ringfort rewrite rewrap` moves them to the new one"
    );
    for id in &rotation.lost_access_keys {
        outln!(
            "the secret of the access key {id} is lost: delete the key, then restore it from a backup or create another"
        );
    }
    for label in &rotation.lost_destinations {
        outln!(
            "the definition of {label} is lost: restore it from a backup, or add it again with --replace"
        );
    }
    if wanted.force && wanted.name != MASTER_KEY && rotation.key.source == KmsSource::Vault {
        outln!(
            "a cluster that you restore from a backup may not find this key in Vault: run `ringfort kms create {}` there",
            wanted.name
        );
    }
    if wanted.force && wanted.name == MASTER_KEY {
        outln!("restart all gateways: the keys of sessions and listings may have been replaced");
    }
}

async fn retire(args: RetireArgs) -> Result<(), Failure> {
    let client = args.admin.client()?;
    let mut wanted = RetireKmsKey {
        name: args.name,
        generations: args.generations,
        force: args.force,
        cursor: None,
    };
    let ask = |body| client.call(PostKmsRetirement { body });
    let mut answer = ask(wanted.clone()).await?;
    while answer.next.is_some() {
        wanted.cursor = answer.next;
        answer = retry_outages(|| ask(wanted.clone())).await?;
    }
    args.admin.print(&answer, |answer| {
        for key in &answer.retired {
            outln!(
                "generation {} of {} is retired, fingerprint {}",
                key.generation,
                key.name,
                key.fingerprint
            );
        }
        outln!(
            "nothing was destroyed; tiered objects in earlier metadata backups may still need it"
        );
    })
}

fn print_new(key: &KmsKeyVersion) {
    let (name, generation, source) = (&key.name, key.generation, source_of(key));
    outln!(
        "created generation {generation} of {name} ({source}), fingerprint {}",
        key.fingerprint
    );
    if key.source == KmsSource::BuiltIn {
        outln!("save it with `ringfort kms export --output FILE`");
    }
}

async fn export(ExportArgs { output, kit, admin }: ExportArgs) -> Result<(), Failure> {
    // The export is first written to `<output>.new`. Overwrite neither file, because either may hold the last copy of a key.
    for path in [output.clone(), output.with_added_extension("new")] {
        if path.symlink_metadata().is_ok() {
            return Err(Failure::usage(format!(
                "{} already exists: choose another name, or move the file away",
                path.display()
            )));
        }
    }
    let text = match kit {
        true => gather_kit(&admin).await?.to_text()?,
        false => admin.call(PostKmsExport {}).await?.text,
    };
    file::write_durably(&output, text.as_bytes(), Secrecy::Secret).map_err(Failure::failed)?;
    // Only what reads back counts as exported.
    let keys = match kit {
        true => Kit::read(&output)?.keys.0,
        false => read_keys(&output)?.0,
    };
    let saved = KmsExported {
        fingerprints: keys
            .iter()
            .map(|(_, key)| key.fingerprint().to_string())
            .collect(),
    };
    let body = saved.clone();
    admin.call(PostKmsExported { body }).await?;
    admin.print(&saved, |_| {
        outln!("generations exported: {}", keys.len());
        if kit {
            outln!("also saved: the admin token, and the CA if the store has one");
        }
        outln!(
            "{} contains their secrets: protect it, and keep it away from the cluster",
            output.display()
        );
    })
}

async fn gather_kit(admin: &AdminArgs) -> Result<Kit, Failure> {
    let (data, token) = admin.folder_and_token()?;
    let cluster = admin.call(GetBackupLayout {}).await?.cluster_id;
    let mut kit = Kit::gather(&data, cluster, token)?;
    match admin.client()?.call(PostKmsExport {}).await {
        Err(AdminError::Refused { problem, .. }) if problem.code == "NoBuiltInKeys" => {
            errln!("warning: {}", printable(&problem.message));
        }
        exported => kit.keys = KeyFile::parse(&exported?.text).map_err(Failure::failed)?,
    }
    Ok(kit)
}

async fn import(ImportArgs { file, admin }: ImportArgs) -> Result<(), Failure> {
    let keys = read_keys(&file)?;
    if keys.0.len() > KeyFile::EXPORTED_KEYS_MAX {
        return Err(Failure::failed(format!(
            "{} has {} keys, but an import takes at most {}: use it as --kms-key-file instead",
            file.display(),
            keys.0.len(),
            KeyFile::EXPORTED_KEYS_MAX
        )));
    }
    let keys = KmsKeyFile {
        text: keys.to_text(),
    };
    let imported = admin.call(PostKmsImport { body: keys }).await?;
    admin.print(&imported, |imported| {
        let known = imported.total.saturating_sub(imported.added);
        outln!(
            "generations: {} added, {known} already there",
            imported.added
        );
    })
}
