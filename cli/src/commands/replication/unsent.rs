//! `ringfort replication unsent`: what a deposed site never sent.

use super::failover::{self, Buckets, print_roles};
use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{moment, printable, success_if};
use crate::commands::preview::print_bound_command;
use crate::failure::Failure;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use ringfort_admin_api::client::{AdminClient, AdminError};
use ringfort_admin_api::failover::{
    BucketRoleKind, PostUnsentKept, PostUnsentPage, PostUnsentRead, UnsentChange, UnsentKind,
    UnsentRead, UnsentRequest,
};
use ringfort_admin_api::site::SITE_REMOTE;
use ringfort_ring::consent::PreviewId;
use serde::Serialize;
use serde_json::json;
use std::fs::{DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// How much of a key appears in the name of its file.
const NAME_CHARS_MAX: usize = 80;
/// More than a page has keys, and few enough for one request.
const RECEIPTS_MAX: usize = 4_000;

#[derive(Args)]
pub(crate) struct UnsentArgs {
    #[command(flatten)]
    buckets: Buckets,
    /// At a follower, select the kept copies instead: versions that were erased only at the leader
    #[arg(long, conflicts_with = "keep")]
    erased: bool,
    /// At a follower, select the locks that differ from the leader's instead. --discard then takes the leader's locks
    #[arg(long, conflicts_with_all = ["keep", "fetch"])]
    locks: bool,
    /// Only the locks of this key
    #[arg(long, requires = "locks")]
    key: Option<String>,
    /// Only the lock of this version
    #[arg(long, value_name = "ID", requires = "locks")]
    version_id: Option<String>,
    /// Save the objects in this folder, with a list of all changes in unsent.json. With --all, each bucket gets a subfolder
    #[arg(long, value_name = "FOLDER")]
    fetch: Option<PathBuf>,
    /// Keep the changes here. The next switch back replicates them, below anything newer
    #[arg(long, conflicts_with = "discard")]
    keep: bool,
    /// Delete the objects and delete markers here for good, and take the leader's tags, locks and ACLs
    #[arg(long)]
    discard: bool,
    /// Stop if the loss has grown since the preview that printed this id
    #[arg(long, value_name = "ID", requires = "discard")]
    preview: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

impl UnsentArgs {
    /// Whether `--discard` needs `--fetch`, because it may delete the last copies of writes that the leader has lost.
    const fn must_fetch(&self) -> bool {
        self.erased && !self.locks
    }
}

#[derive(Serialize)]
struct Entry {
    bucket: String,
    #[serde(flatten)]
    change: UnsentChange,
    /// Its name in the folder.
    file: Option<String>,
}

pub(super) async fn run(args: UnsentArgs) -> Result<ExitCode, Failure> {
    let (client, named) = (args.admin.client()?, &args.buckets.bucket);
    let mut buckets = Vec::from_iter(named.clone());
    if named.is_none() {
        buckets = followers(&client, args.erased || args.locks).await?;
    }
    if buckets.is_empty() {
        return Err(Failure::failed("no bucket here follows another site"));
    }
    let mut previewed = Vec::new();
    for bucket in buckets.iter().filter(|_| args.preview.is_some()) {
        previewed.push(list(&args, bucket, None).await?);
    }
    let id = preview_id(previewed.iter().flatten());
    id.check(args.preview.as_deref()).map_err(Failure::failed)?;
    let mut previewed = previewed.into_iter();

    // Nothing of a bucket is given up unless all of it has been saved.
    let is_clean = |entries: &[Entry]| entries.iter().all(|it| it.change.error.is_none());
    let (mut entries, mut roles) = (Vec::new(), Vec::new());
    for bucket in buckets {
        let mut found = match previewed.next() {
            Some(found) => found,
            None => list(&args, &bucket, None).await?,
        };
        if let Some(mut folder) = args.fetch.clone() {
            folder.extend(named.is_none().then_some(&bucket));
            fetch_all(&client, &bucket, &mut found, &folder).await?;
        }
        if args.discard && !found.is_empty() && (args.locks || is_clean(&found)) {
            let discarded = list(&args, &bucket, Some(&found)).await?;
            if args.fetch.is_none() || !is_clean(&discarded) {
                found = discarded;
            }
        }
        if (args.keep || args.discard) && !args.erased && !args.locks && is_clean(&found) {
            let kept = args.admin.call_strict(PostUnsentKept { bucket }).await?;
            roles.extend(kept.roles);
        }
        entries.extend(found);
    }
    let what = match args.erased {
        _ if args.locks && args.discard => "locks that differed from the leader's",
        _ if args.locks => "locks that differ from the leader's",
        true => "versions that were erased only at the leader",
        false => "changes that were never sent",
    };
    let is_handled = args.keep || args.discard || args.fetch.is_some() || entries.is_empty();
    let id = preview_id(entries.iter()).to_string();
    let report = json!({ "changes": entries, "roles": roles, "preview": id });
    args.admin.print(report, |_| {
        for entry in &entries {
            outln!("{}", printable(&describe(entry, named.is_none())));
        }
        outln!("{what}: {}", entries.len());
        print_roles(&roles);
        if !is_handled {
            let fetch = if args.must_fetch() {
                "--fetch FOLDER "
            } else {
                ""
            };
            print_bound_command(&format!("{fetch}--discard"), &id);
        }
    })?;
    Ok(success_if(is_handled && is_clean(&entries)))
}

async fn followers(client: &AdminClient, is_of_pair: bool) -> Result<Vec<String>, Failure> {
    let mut all = failover::roles(client, None).await?;
    all.retain(|it| matches!(it.role, BucketRoleKind::Deposed | BucketRoleKind::Secondary));
    all.retain(|it| !is_of_pair || it.peer == Some(format!("{SITE_REMOTE}/{}", it.bucket)));
    Ok(all.into_iter().map(|it| it.bucket).collect())
}

/// Describes each lock of this site that differs from the leader's, except the compliance retentions that must stay.
pub(crate) async fn differing_locks(admin: &AdminArgs) -> Result<Vec<String>, Failure> {
    let mut lines = Vec::new();
    for bucket in followers(&admin.client()?, true).await? {
        let request = UnsentRequest {
            locks: true,
            ..UnsentRequest::default()
        };
        let mut entries = pages(admin, &bucket, request, None).await?;
        entries.retain(|it| it.change.error.is_none());
        lines.extend(entries.iter().map(|it| describe(it, true)));
    }
    Ok(lines)
}

fn preview_id<'a>(entries: impl Iterator<Item = &'a Entry>) -> PreviewId {
    let names = entries.map(|it| [&it.bucket, &it.change.version_id, &it.change.receipt]);
    PreviewId::new(&Vec::from_iter(names), 0)
}

/// Given an `earlier` listing, it discards. With `--fetch` or `--preview`, the server spares every key that has changed since.
async fn list(
    args: &UnsentArgs,
    name: &str,
    earlier: Option<&[Entry]>,
) -> Result<Vec<Entry>, Failure> {
    // The server takes a receipt as proof that a kept copy is saved.
    let is_bound = args.fetch.is_some() || (args.preview.is_some() && !args.must_fetch());
    let fetched = earlier.filter(|_| is_bound);
    let request = UnsentRequest {
        discard: earlier.is_some(),
        erased: args.erased,
        locks: args.locks,
        key: args.key.clone(),
        version_id: args.version_id.clone(),
        ..UnsentRequest::default()
    };
    pages(&args.admin, name, request, fetched).await
}

/// Repeats `request` for every page, with the receipts of what was `fetched`.
async fn pages(
    admin: &AdminArgs,
    name: &str,
    request: UnsentRequest,
    fetched: Option<&[Entry]>,
) -> Result<Vec<Entry>, Failure> {
    let (mut entries, mut after) = (Vec::new(), None::<String>);
    loop {
        let saved = fetched.map(|all| {
            let start = all.partition_point(|it| Some(&it.change.key) <= after.as_ref());
            let keys = all[start..].chunk_by(|one, next| one.change.receipt == next.change.receipt);
            let receipts = keys.map(|it| it[0].change.receipt.clone());
            Vec::from_iter(receipts.take(RECEIPTS_MAX))
        });
        let body = UnsentRequest {
            after,
            saved,
            ..request.clone()
        };
        let bucket = name.to_owned();
        let page = admin.call_strict(PostUnsentPage { bucket, body }).await?;
        let changes = page.changes.into_iter();
        entries.extend(changes.map(|change| Entry {
            bucket: name.to_owned(),
            change,
            file: None,
        }));
        after = page.next;
        if after.is_none() {
            return Ok(entries);
        }
    }
}

/// An object that cannot be read gets an error, and does not stop the others.
#[allow(
    clippy::disallowed_methods,
    reason = "these files are an operator's and no server's"
)]
async fn fetch_all(
    client: &AdminClient,
    bucket: &str,
    entries: &mut [Entry],
    folder: &Path,
) -> Result<(), Failure> {
    let is_new = |it: &&Path| !Path::new(".").join(it).exists();
    let new_folders = folder.ancestors().take_while(is_new).count();
    let created = DirBuilder::new().recursive(true).mode(0o700).create(folder);
    created.map_err(|error| cannot_write(folder, &error))?;
    for entry in entries
        .iter_mut()
        .filter(|it| it.change.kind == UnsentKind::Object)
    {
        let name = file_name(&entry.change);
        let path = folder.join(&name);
        entry.change.error = fetch(client, bucket, &entry.change, &path).await?;
        entry.file = (entry.change.error.is_none() && path.exists()).then_some(name);
    }
    let index = json!({ "bucket": bucket, "changes": entries });
    // Never overwrite an earlier list: after `--discard`, nothing else says which keys the saved files belong to.
    let (mut path, mut number) = (folder.join("unsent.json"), 1_u32);
    while path.exists() {
        number += 1;
        path = folder.join(format!("unsent-{number}.json"));
    }
    let saved = File::create(&path).and_then(|mut file| {
        writeln!(file, "{index:#}")?;
        file.sync_all()?;
        let mut changed = folder.ancestors().take(new_folders + 1);
        changed.try_for_each(|it| File::open(Path::new(".").join(it))?.sync_all())
    });
    saved.map_err(|error| cannot_write(&path, &error))
}

/// Returns why the object cannot be read, if so. The file gets its name only once it is complete.
#[allow(
    clippy::disallowed_methods,
    reason = "these files are an operator's and no server's"
)]
async fn fetch(
    client: &AdminClient,
    bucket: &str,
    change: &UnsentChange,
    path: &Path,
) -> Result<Option<String>, Failure> {
    let partial = format!(".partial-{}", std::process::id());
    let (partial, mut offset) = (path.with_file_name(partial), 0);
    let failed = |error| cannot_write(path, &error);
    let mut file = File::create(&partial).map_err(failed)?;
    let give_up = |why: Option<String>| {
        std::fs::remove_file(&partial).map_err(failed)?;
        Ok::<_, Failure>(why)
    };
    while offset < change.size {
        let body = UnsentRead {
            key: change.key.clone(),
            version_id: change.version_id.clone(),
            offset,
        };
        let bucket = bucket.to_owned();
        let piece = match client.call(PostUnsentRead { bucket, body }).await {
            Ok(piece) => STANDARD
                .decode(piece.base64)
                .ok()
                .filter(|it| !it.is_empty()),
            Err(error @ AdminError::Refused { status: 400, .. }) => {
                std::fs::remove_file(&partial).map_err(failed)?;
                if path
                    .metadata()
                    .is_ok_and(|it| it.is_file() && it.len() == change.size)
                {
                    let synced = File::open(path).and_then(|it| it.sync_all());
                    return synced.map(|()| None).map_err(failed);
                }
                return Ok(Some(format!(
                    "{error}. If it needs a customer's key (SSE-C), download this version with an S3 client to {}, and repeat the command",
                    path.display()
                )));
            }
            // An operator has accepted the loss of its body.
            Err(AdminError::Refused { status: 410, .. }) => return give_up(None),
            Err(error) => return give_up(Some(error.to_string())),
        };
        let Some(piece) = piece else {
            return give_up(Some("the server's answer has no bytes".to_owned()));
        };
        file.write_all(&piece).map_err(failed)?;
        offset += piece.len() as u64;
    }
    file.sync_all().map_err(failed)?;
    std::fs::rename(&partial, path).map_err(failed)?;
    Ok(None)
}

/// Keys are no safe paths. So a name is a hash of the key and the version, and the harmless characters at the key's end.
fn file_name(change: &UnsentChange) -> String {
    // A later null version must not replace the file of a discarded one.
    let id = match change.version_id.as_str() {
        "null" => change.modified_ms.to_string(),
        id => id.to_owned(),
    };
    let hash = blake3::hash(format!("{id}\n{}", change.key).as_bytes());
    let last = change.key.rsplit('/').next().unwrap_or_default();
    let is_harmless = |it: &char| it.is_ascii_alphanumeric() || ".-_".contains(*it);
    let last: String = last.chars().filter(is_harmless).collect();
    let last = &last[last.len().saturating_sub(NAME_CHARS_MAX)..];
    format!("{}-{last}", &hash.to_hex()[..24])
}

fn cannot_write(path: &Path, error: &std::io::Error) -> Failure {
    Failure::failed(format!("cannot write {}: {error}", path.display()))
}

fn describe(entry: &Entry, names_bucket: bool) -> String {
    let change = &entry.change;
    let what = match change.kind {
        UnsentKind::Object => format!("object of {} bytes", change.size),
        UnsentKind::DeleteMarker => "delete marker".to_owned(),
        UnsentKind::Labels => "tags, lock or ACL of an object".to_owned(),
    };
    let what = change.locks.as_ref().unwrap_or(&what);
    let end = match (&change.error, &entry.file) {
        (Some(error), _) => format!(": FAILED: {error}"),
        (None, Some(file)) => format!(": saved as {file}"),
        (None, None) => String::new(),
    };
    let (key, id, date) = (&change.key, &change.version_id, moment(change.modified_ms));
    let line = format!("{key}: {what}, version {id} of {date}{end}");
    match names_bucket {
        true => format!("{}/{line}", entry.bucket),
        false => line,
    }
}
