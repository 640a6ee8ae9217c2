//! `ringfort backup`: a cluster's metadata in one file, without object data.

mod check;
mod file;
mod pin;
mod restore;
mod tiered;

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{bytes, moment, print_json};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use file::{BackupHeader, BackupWriter, BucketHead, Object, Register, Section};
use ringfort_admin_api::backup::{
    GetBackupLayout, PageRequest, PostBackupObjects, PostBackupRegisters,
};
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::message::GetBuckets;
use ringfort_catalog::{BackupEntry, DEFINITIONS_PREFIX};
use ringfort_kms::SecretKey;
use ringfort_ring::layout::Layout;
use ringfort_s3::names::VersionId;
use ringfort_s3::object_lock::mode_name;
use ringfort_s3::versioning::id_text;
use ringfort_server::settings::kms::read_keys;
use ringfort_types::id::ObjectKey;
use ringfort_types::manifest::KeyState;
use ringfort_types::{labels, locks};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;

/// What to do with backups.
#[derive(Subcommand)]
pub(crate) enum BackupCommand {
    /// Write the layout, buckets, access keys and the index of all objects to a file, without the objects' data. It
    /// needs --key-file or --unsealed
    Create(MetadataArgs),
    /// Verify a backup and show its contents
    Show(ShowArgs),
    /// Restore buckets and access keys into a new cluster. The buckets have new ids. The layout, open uploads and all objects
    /// outside tiers are NOT restored
    Restore(RestoreArgs),
    /// Make the running store safe to copy with restic, borg or rsync. Its disks free no space until the pin ends
    Pin(pin::PinArgs),
    /// End the pin after the copy. Exits with 1 if it has not held on every disk
    Unpin(AdminArgs),
    /// Read a copy of the folders without changing it, and say what `cluster restore` would bring back. Exits with 4 if
    /// something is missing or damaged
    Check(check::CheckArgs),
}

/// The key of a sealed backup.
#[derive(Args)]
struct SealArgs {
    /// A file with the key that seals the backup, as from `openssl rand -base64 32`
    #[arg(long, env = "RINGFORT_BACKUP_KEY_FILE")]
    key_file: Option<PathBuf>,
}

impl SealArgs {
    fn key(&self) -> Result<Option<SecretKey>, Failure> {
        let Some(path) = &self.key_file else {
            return Ok(None);
        };
        match read_keys(path)?.0.as_slice() {
            [(_, key)] => Ok(Some(key.clone())),
            _ => Err(Failure::usage(
                "--key-file contains several keys: keep only the backup's",
            )),
        }
    }
}

/// Where to.
#[derive(Args)]
pub(crate) struct MetadataArgs {
    /// The file to create; it must not exist
    #[arg(long, short)]
    output: PathBuf,
    #[command(flatten)]
    seal: SealArgs,
    /// Write the SECRETS of all access keys, targets, remotes and tiers in the clear
    #[arg(long, conflicts_with = "key_file")]
    unsealed: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Which backup.
#[derive(Args)]
pub(crate) struct ShowArgs {
    /// The backup file
    file: PathBuf,
    #[command(flatten)]
    seal: SealArgs,
    /// Also list every object: bucket, key, size, ETag, ballot, chunks
    #[arg(long)]
    objects: bool,
    /// List every version and delete marker with its tags and lock instead, as one line of JSON each
    #[arg(long, conflicts_with = "objects")]
    versions: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Which backup, and what of it.
#[derive(Args)]
pub(crate) struct RestoreArgs {
    /// The backup file
    file: PathBuf,
    #[command(flatten)]
    seal: SealArgs,
    /// Restore the buckets (without objects), access keys, users, groups, roles, managed policies, targets, remotes and tiers
    #[arg(long, required = true)]
    buckets_and_keys: bool,
    /// Also restore the versions whose bodies are in tiers
    #[arg(long)]
    tiered_objects: bool,
    /// Leave out the targets and remotes, so that no later change in this cluster reaches those of a cluster that still runs
    #[arg(long)]
    trial: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// What is in a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
struct BackupSummary {
    cluster_id: String,
    release: String,
    begun_ms: u64,
    era: u32,
    layout_version: u64,
    nodes: u64,
    disks: u64,
    partitions: u64,
    buckets: u64,
    access_keys: u64,
    other_registers: u64,
    objects: u64,
    /// Of buckets with versions.
    delete_markers: u64,
    object_bytes: u64,
    /// Those objects whose bodies are in tiers.
    tiered_objects: u64,
    chunks: u64,
    /// Objects whose list of chunks is in chunks itself, and so not in the file.
    listed_elsewhere: u64,
}

/// Runs the command.
pub(crate) async fn run(command: BackupCommand) -> Result<ExitCode, Failure> {
    match command {
        BackupCommand::Create(args) => metadata(&args).await?,
        BackupCommand::Show(args) => show(&args)?,
        BackupCommand::Restore(args) => restore::run(&args).await?,
        BackupCommand::Check(args) => return check::run(&args).await,
        BackupCommand::Pin(args) => return pin::pin(&args).await,
        BackupCommand::Unpin(admin) => return pin::unpin(&admin).await,
    }
    Ok(ExitCode::SUCCESS)
}

async fn metadata(args: &MetadataArgs) -> Result<(), Failure> {
    let key = args.seal.key()?;
    if key.is_none() && !args.unsealed {
        return Err(Failure::usage(
            "a backup holds the secrets of all access keys: seal it with --key-file FILE (`openssl rand -base64 32` makes a \
             key), or add --unsealed to write them in the clear",
        ));
    }
    let client = args.admin.client()?;
    let about = client.call(GetBackupLayout {}).await?;
    let mut writer = BackupWriter::begin(&args.output, key.clone())?;
    writer.section(&Section::About(BackupHeader {
        cluster_id: about.cluster_id,
        release: about.release,
        begun_ms: about.at_ms,
        era: about.era,
        layout_version: about.version,
    }))?;
    writer.section(&Section::Layout(of_hex(&about.layout)?))?;
    let mut after = None;
    loop {
        let body = PageRequest { after };
        let page = client.call(PostBackupRegisters { body }).await?;
        for register in page.registers {
            let record = of_hex(&register.record)?;
            if (register.name.starts_with("key/") || register.name.starts_with(DEFINITIONS_PREFIX))
                && let Err(why) = BackupEntry::read(&register.name, &record)
            {
                errln!(
                    "warning: this backup cannot restore {}: {why}",
                    register.name
                );
            }
            writer.section(&Section::Register(Register {
                record,
                name: register.name,
                ballot: register.ballot,
            }))?;
        }
        match page.next {
            Some(next) => after = Some(next),
            None => break,
        }
    }
    let list = client.call(GetBuckets {}).await?;
    for bucket in list.buckets {
        writer.section(&Section::Bucket(BucketHead {
            name: bucket.name.clone(),
            id: bucket.id,
        }))?;
        let mut after = None;
        loop {
            let name = bucket.name.clone();
            let body = PageRequest { after };
            let page = match client.call(PostBackupObjects { name, body }).await {
                // It was deleted after the listing, so it has no objects left to save.
                Err(AdminError::Refused { problem, .. }) if problem.code == "NoSuchBucket" => break,
                page => page?,
            };
            let mut objects = Vec::new();
            for object in page.objects {
                objects.push(Object {
                    state: of_hex(&object.state)?,
                    key: object.key,
                    ballot: object.ballot,
                });
            }
            if !objects.is_empty() {
                writer.section(&Section::Objects(objects))?;
            }
            match page.next {
                Some(next) => after = Some(next),
                None => break,
            }
        }
    }
    writer.finish()?;
    let contents = contents_of(&args.output, key.as_ref(), |_, _| {})?;
    args.admin.print(&contents, |contents| {
        print_contents(contents);
        let advice = if key.is_some() {
            "is sealed: it cannot be read without its key"
        } else {
            "contains the secrets of all access keys, targets, remotes and tiers: protect it"
        };
        outln!("\n{} {advice}", args.output.display());
    })
}

fn of_hex(text: &str) -> Result<Vec<u8>, Failure> {
    hex::decode(text).map_err(|_| Failure::failed("the server's answer is malformed"))
}

fn show(args: &ShowArgs) -> Result<(), Failure> {
    let contents = contents_of(&args.file, args.seal.key()?.as_ref(), |bucket, object| {
        if args.objects {
            print_object(bucket, object);
        } else if args.versions {
            print_version(bucket, object);
        }
    })?;
    if args.versions {
        return Ok(());
    }
    if args.json {
        return print_json(&contents);
    }
    print_contents(&contents);
    Ok(())
}

fn print_object(bucket: &str, object: &Object) {
    let Ok(state) = KeyState::decode(&object.state) else {
        return;
    };
    let Some(head) = &state.head else { return };
    let chunks: Vec<String> = head
        .body
        .named_chunks()
        .map(|chunk| hex::encode(chunk.id.0))
        .collect();
    let row = ObjectKey::parse_row(&object.key);
    let name = match row.as_ref().map(ObjectKey::split) {
        Some((key, Some(id))) => format!(
            "{key}?versionId={}",
            state.original_id().unwrap_or(&id_text(id))
        ),
        _ => object.key.clone(),
    };
    outln!(
        "{bucket}/{name}\t{}\t{}\t{}\t{}",
        head.size,
        head.etag,
        object.ballot,
        chunks.join(",")
    );
}

fn print_version(bucket: &str, object: &Object) {
    // `count_object` has already refused a state that cannot be decoded.
    let state = KeyState::decode(&object.state).unwrap_or_default();
    let Some((row, version)) = ObjectKey::parse_row(&object.key).zip(state.versions().newest)
    else {
        return;
    };
    let (key, older) = row.split();
    let head = state.head.as_deref();
    let lock = head
        .map(|head| locks::lock(&head.extensions))
        .unwrap_or_default();
    let tags = head
        .map(|head| labels::tags(&head.extensions))
        .unwrap_or_default();
    let line = serde_json::json!({
        "bucket": bucket,
        "key": key,
        "version_id": VersionId::of(version, state.original_id()).as_str(),
        "is_latest": older.is_none(),
        "is_delete_marker": head.is_none(),
        "modified_ms": version.made_ms,
        "size": head.map(|head| head.size),
        "etag": head.map(|head| &head.etag),
        "tags": BTreeMap::from_iter(tags),
        "retention_mode": lock.retention.map(|it| mode_name(it.mode)),
        "retain_until_ms": lock.retention.map(|it| it.until_ms),
        "legal_hold": lock.legal_hold == Some(true),
    });
    outln!("{line}");
}

/// Reads all of a backup, and counts.
fn contents_of(
    path: &std::path::Path,
    key: Option<&SecretKey>,
    mut each: impl FnMut(&str, &Object),
) -> Result<BackupSummary, Failure> {
    let mut contents = BackupSummary::default();
    let mut bucket = String::new();
    file::read(path, key, |section| {
        match section {
            Section::About(about) => {
                contents.cluster_id = about.cluster_id;
                contents.release = about.release;
                contents.begun_ms = about.begun_ms;
                contents.era = about.era;
                contents.layout_version = about.layout_version;
            }
            Section::Layout(layout) => {
                let layout: Layout = postcard::from_bytes(&layout).map_err(|error| {
                    Failure::failed(format!("the layout is malformed: {error:?}"))
                })?;
                contents.nodes = layout.nodes.len() as u64;
                contents.disks = layout.disks.len() as u64;
                contents.partitions = layout.standard_partitions().into();
            }
            Section::Register(register) => {
                let count = match register.name.split_once('/') {
                    Some(("bucket", _)) => &mut contents.buckets,
                    Some(("key", _)) => &mut contents.access_keys,
                    _ => &mut contents.other_registers,
                };
                *count += 1;
            }
            Section::Bucket(head) => bucket = head.name,
            Section::Objects(objects) => {
                for object in &objects {
                    count_object(&mut contents, object)?;
                    each(&bucket, object);
                }
            }
        }
        Ok(())
    })?;
    Ok(contents)
}

fn count_object(contents: &mut BackupSummary, object: &Object) -> Result<(), Failure> {
    let state = KeyState::decode(&object.state)
        .map_err(|error| Failure::failed(format!("{}: {error}", object.key)))?;
    if state.is_marked() {
        contents.delete_markers += 1;
        return Ok(());
    }
    contents.tiered_objects += u64::from(tiered::is_tiered(&state));
    let head = state
        .head
        .ok_or_else(|| Failure::failed(format!("{}: not an object", object.key)))?;
    contents.objects += 1;
    contents.object_bytes += head.size;
    contents.chunks += head.body.named_chunks().len() as u64;
    contents.listed_elsewhere += u64::from(head.body.has_external_list());
    Ok(())
}

fn print_contents(contents: &BackupSummary) {
    outln!("cluster      {}", contents.cluster_id);
    outln!(
        "created      {}  by release {}",
        moment(contents.begun_ms),
        contents.release
    );
    outln!(
        "layout       era {}, version {}: {} nodes, {} disks, {} partitions",
        contents.era,
        contents.layout_version,
        contents.nodes,
        contents.disks,
        contents.partitions
    );
    outln!("buckets      {}", contents.buckets);
    outln!("access keys  {}", contents.access_keys);
    outln!(
        "objects      {} with {}, in {} chunks listed here",
        contents.objects,
        bytes(contents.object_bytes),
        contents.chunks
    );
    if contents.tiered_objects > 0 {
        let count = contents.tiered_objects;
        outln!("             {count} of them are in tiers, and can be restored from this file");
    }
    if contents.listed_elsewhere > 0 {
        outln!(
            "             {} of them are so large that their lists of chunks are not in this file",
            contents.listed_elsewhere
        );
    }
    outln!("all checksums match");
}
