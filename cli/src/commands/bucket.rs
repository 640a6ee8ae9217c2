//! `ringfort bucket`: all accounts' buckets, as an operator sees them.

use crate::commands::admin_args::AdminArgs;
use crate::commands::bucket_clone::{self, CloneArgs, ClonesCommand};
use crate::commands::bucket_restore::{self, BucketRestoreArgs};
use crate::commands::feed::{self, FeedCommand, WatchArgs};
use crate::commands::lifecycle::{self, LifecycleArgs};
use crate::commands::output::{Column, bytes, moment, print_columns, printable};
use crate::commands::quota::{self, QuotaArgs, usage_in_words};
use crate::commands::rate_limit::{self, RateLimitArgs};
use crate::failure::Failure;
use clap::{Args, Subcommand};
use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::compression::{CompressionSetting, PutBucketCompression};
use ringfort_admin_api::message::{
    BucketInfo, CreateBucket, DeleteBucket, GetBucket, GetBuckets, PostBucket,
};
use ringfort_catalog::Compression;

/// What to do with buckets.
#[derive(Subcommand)]
pub(crate) enum BucketCommand {
    /// Create a bucket, with more shards if it will be very large
    Create(CreateArgs),
    /// List the buckets of all accounts
    List(AdminArgs),
    /// Show one bucket
    Show(InfoArgs),
    /// Delete an empty bucket
    Delete(InfoArgs),
    /// Show a bucket's lifecycle rules, or what they will delete
    Lifecycle(LifecycleArgs),
    /// Show or set the quota of a bucket
    Quota(QuotaArgs),
    /// Show or set a bucket's rate limit: requests and bytes per second
    Limit(RateLimitArgs),
    /// Turn compression on or off for a bucket's new objects
    Compression(CompressionArgs),
    /// Put a versioned bucket back to a point in time or a snapshot, by adding versions
    Restore(BucketRestoreArgs),
    /// Make a new, writable bucket from a snapshot, or resume an incomplete clone
    Clone(CloneArgs),
    /// List, show or cancel clones
    #[command(subcommand)]
    Clones(ClonesCommand),
    /// Enable or disable a bucket's change feed, set its retention, or show it
    #[command(subcommand)]
    Feed(FeedCommand),
    /// Print a bucket's changes as they happen, or from a cursor on
    Watch(WatchArgs),
}

/// The new bucket.
#[derive(Args)]
pub(crate) struct CreateArgs {
    /// The bucket's name
    name: String,
    /// How many shards its keys are divided into, for good: 1 to 256. More hold more keys, and make listings dearer [default: 16]
    #[arg(long)]
    shards: Option<u16>,
    /// The account that owns it [default: root]
    #[arg(long, visible_alias = "account")]
    owner: Option<String>,
    /// Compress its objects: off, on, or encrypted-too to include SSE-S3 and SSE-KMS [default: the store's --default-compression]
    #[arg(long, value_name = "SETTING")]
    compression: Option<Compression>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Which bucket.
#[derive(Args)]
pub(crate) struct InfoArgs {
    /// The bucket's name
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Which bucket, and its new setting.
#[derive(Args)]
pub(crate) struct CompressionArgs {
    #[command(flatten)]
    bucket: InfoArgs,
    /// off, on, or encrypted-too to include objects with SSE-S3 and SSE-KMS
    setting: Compression,
}

/// Runs the command.
pub(crate) async fn run(command: BucketCommand) -> Result<(), Failure> {
    match command {
        BucketCommand::Create(args) => create(args).await,
        BucketCommand::List(admin) => list(&admin).await,
        BucketCommand::Show(args) => info(&args).await,
        BucketCommand::Delete(args) => delete(&args).await,
        BucketCommand::Lifecycle(args) => lifecycle::run(&args).await,
        BucketCommand::Quota(args) => quota::run_of_bucket(&args).await,
        BucketCommand::Restore(args) => bucket_restore::run(&args).await,
        BucketCommand::Clone(args) => bucket_clone::start(args).await,
        BucketCommand::Clones(command) => bucket_clone::run(command).await,
        BucketCommand::Feed(command) => feed::run(command).await,
        BucketCommand::Watch(args) => feed::watch(&args).await,
        BucketCommand::Limit(args) => rate_limit::run_of_bucket(&args).await,
        BucketCommand::Compression(args) => set_compression(args).await,
    }
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let request = CreateBucket {
        name: args.name,
        owner: args.owner,
        shards: args.shards,
        compression: args.compression.map(|it| it.to_string()),
    };
    let bucket = args.admin.call(PostBucket { body: request }).await?;
    args.admin.print(&bucket, |bucket| {
        outln!(
            "Created the bucket {}. Shards: {}.",
            bucket.name,
            bucket.shards
        );
    })
}

async fn set_compression(args: CompressionArgs) -> Result<(), Failure> {
    let (InfoArgs { name, admin }, compression) = (args.bucket, args.setting.to_string());
    let (shown, body) = (
        printable(&name).into_owned(),
        CompressionSetting { compression },
    );
    let set = admin.call(PutBucketCompression { name, body }).await?;
    admin.print(&set, |_| {
        outln!("The compression of {shown} is now {}.", args.setting);
        outln!(
            "To convert its existing objects, run `ringfort rewrite relocate {shown} --recompress`."
        );
    })
}

async fn list(admin: &AdminArgs) -> Result<(), Failure> {
    let list = admin.call(GetBuckets {}).await?;
    admin.print(list, |list| print_list(&list.buckets))
}

pub(super) fn print_list(buckets: &[BucketInfo]) {
    let columns: &[Column<BucketInfo>] = &[
        ("BUCKET", |it| it.name.clone()),
        ("ACCOUNT", |it| it.owner.clone()),
        ("CREATED", |it| moment(it.created_ms)),
        ("OBJECTS", |it| usage_in_words(it.usage)[0].clone()),
        ("SIZE", |it| usage_in_words(it.usage)[1].clone()),
        ("QUOTA", |it| quota::in_words(&it.quota)),
        ("LIMIT", |it| rate_limit::in_words(&it.rate_limit)),
    ];
    print_columns(columns, buckets);
}

async fn delete(args: &InfoArgs) -> Result<(), Failure> {
    let name = args.name.clone();
    let deleted = args.admin.client()?.call(DeleteBucket { name }).await;
    let deleted = deleted.map_err(|error| match &error {
        AdminError::Refused { problem, .. } if problem.code == "BucketNotEmpty" => Failure::failed(format!(
            "{error}: first delete its objects and their versions, in the console or with an S3 client"
        )),
        _ => error.into(),
    })?;
    args.admin.print(&deleted, |deleted| {
        outln!("Deleted the bucket {}.", printable(&deleted.deleted));
    })
}

async fn info(args: &InfoArgs) -> Result<(), Failure> {
    let name = args.name.clone();
    let bucket = args.admin.call(GetBucket { name }).await?;
    args.admin.print(&bucket, |bucket| {
        outln!("bucket      {}", printable(&bucket.name));
        outln!("id          {}", bucket.id);
        outln!("account     {}", printable(&bucket.owner));
        outln!("created     {}", moment(bucket.created_ms));
        outln!("generation  {}", bucket.generation);
        outln!("shards      {}", bucket.shards);
        let [objects, size] = usage_in_words(bucket.usage);
        outln!("objects     {objects}");
        outln!("size        {size}, with old versions and unfinished uploads: see `ringfort du`");
        let compression = printable(bucket.compression.as_deref().unwrap_or("off"));
        outln!("compression {compression}");
        if let Some((saved, usage)) = bucket.saved_bytes.filter(|it| *it > 0).zip(bucket.usage) {
            let (saved, stored) = (bytes(saved), bytes(usage.bytes.saturating_sub(saved)));
            outln!("saved       {saved}, which leaves {stored} before redundancy");
        }
        outln!("quota       {}", quota::in_words(&bucket.quota));
        if let Some(shared) = bucket.account_quota.filter(|it| *it != Default::default()) {
            outln!("            its account: {}", quota::in_words(&shared));
        }
        if let Some(access) = &bucket.public_access {
            outln!("anonymous   {}", printable(&access.summary));
            let sentences = access.rules.iter().map(|it| &it.sentence);
            for line in sentences.chain(&access.blocked_by) {
                outln!("            {}", printable(line));
            }
        }
        let limit = rate_limit::in_words(&bucket.rate_limit);
        outln!("limit       {limit}");
        if !bucket.traits.is_empty() {
            outln!("traits      {}", printable(&bucket.traits.join(", ")));
        }
    })
}
