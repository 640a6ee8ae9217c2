//! `ringfort du`: who uses the most space, and what takes a bucket's. It prints all counts or none.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{Column, bytes, print_columns};
use crate::commands::wait::{Progress, display::ProgressDisplay, retry_outages};
use crate::commands::{account, bucket, find};
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::message::GetBuckets;
use ringfort_admin_api::quota::{GetAccounts, UsageInfo};
use ringfort_admin_api::usage::{GetBucketUsage, PrefixUsage, UsageQuery};
use serde_json::json;
use std::cmp::Reverse;
use std::collections::BTreeMap;

const BUCKETS_SHOWN: usize = 20;

#[derive(Args)]
pub(crate) struct DuArgs {
    /// The bucket, and perhaps a prefix of its keys [default: all accounts, and the 20 largest buckets]
    #[arg(value_name = "BUCKET[/PREFIX]")]
    place: Option<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(DuArgs { place, admin }: DuArgs) -> Result<(), Failure> {
    let Some(place) = place else {
        return rank(&admin).await;
    };
    let (bucket, prefix) = find::split_place(&place)?;
    let (prefixes, total) = count(&admin, bucket, prefix).await?;
    admin.print(json!({ "prefixes": prefixes, "total": total }), |_| {
        let rows = prefixes.iter().map(|(name, usage)| match name == prefix {
            true => ("(in no folder)".to_owned(), *usage),
            false => (name.clone(), *usage),
        });
        let mut rows = Vec::from_iter(rows);
        rows.sort_by_key(|(_, usage)| Reverse(usage.bytes()));
        rows.push(("total".to_owned(), total));
        let columns: &[Column<(String, PrefixUsage)>] = &[
            ("PREFIX", |(name, _)| name.clone()),
            ("SIZE", |(_, it)| bytes(it.bytes())),
            ("CURRENT", |(_, it)| in_words(it.current)),
            ("OLD VERSIONS", |(_, it)| in_words(it.old)),
            ("ONLY IN SNAPSHOTS", |(_, it)| in_words(it.snapshots)),
            ("OPEN UPLOADS", |(_, it)| in_words(it.uploads)),
        ];
        print_columns(columns, &rows);
    })
}

async fn rank(admin: &AdminArgs) -> Result<(), Failure> {
    let mut accounts = admin.call(GetAccounts {}).await?.accounts;
    let mut buckets = admin.call(GetBuckets {}).await?.buckets;
    // What is still being counted comes first, because it may be the largest.
    accounts.sort_by_key(|it| it.usage.map(|usage| Reverse(usage.bytes)));
    buckets.sort_by_key(|it| it.usage.map(|usage| Reverse(usage.bytes)));
    buckets.truncate(BUCKETS_SHOWN);
    admin.print(json!({ "accounts": accounts, "buckets": buckets }), |_| {
        account::print_list(&accounts);
        outln!("");
        bucket::print_list(&buckets);
    })
}

/// Returns the usage of each folder, and their sum.
async fn count(
    admin: &AdminArgs,
    bucket: &str,
    prefix: &str,
) -> Result<(BTreeMap<String, PrefixUsage>, PrefixUsage), Failure> {
    let client = admin.client()?;
    let ask = |after| {
        let (name, prefix) = (bucket.to_owned(), Some(prefix.to_owned()));
        let query = UsageQuery { prefix, after };
        client.call(GetBucketUsage { name, query })
    };
    let mut display = ProgressDisplay::new(admin.json)?;
    let (mut prefixes, mut total) = (BTreeMap::new(), PrefixUsage::default());
    let mut page = ask(None).await?;
    loop {
        for (name, usage) in page.prefixes {
            *prefixes.entry(name).or_default() += usage;
            total += usage;
        }
        if page.next.is_none() {
            return Ok((prefixes, total));
        }
        let summary = format!("counted {} so far", bytes(total.bytes()));
        display.show(&Progress::new(summary), true);
        page = retry_outages(|| ask(page.next.clone())).await?;
    }
}

fn in_words(usage: UsageInfo) -> String {
    match usage.objects {
        0 => "-".to_owned(),
        objects => format!("{} in {objects}", bytes(usage.bytes)),
    }
}
