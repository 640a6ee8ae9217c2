//! `ringfort bucket quota` and `ringfort account quota`.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{bytes, printable};
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::message::GetBucket;
use ringfort_admin_api::quota::{
    GetAccounts, PutAccountQuota, PutBucketQuota, QuotaInfo, UsageInfo,
};
use ringfort_catalog::ROOT_ACCOUNT;

/// Whose quota, and what it becomes.
#[derive(Args)]
pub(crate) struct QuotaArgs {
    /// Its name
    name: String,
    /// The maximum total size: 500GB, 10GiB, or `none` for no limit [default: unchanged]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    bytes: Option<Limit>,
    /// The maximum number of objects, counting each version, or `none` for no limit [default: unchanged]
    #[arg(long, value_name = "COUNT", value_parser = count)]
    objects: Option<Limit>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// A limit, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limit(pub(crate) Option<u64>);

/// Runs `ringfort account quota`.
pub(crate) async fn run_of_account(args: &QuotaArgs) -> Result<(), Failure> {
    let accounts = args.admin.call(GetAccounts {}).await?;
    let mut accounts = accounts.accounts.into_iter();
    let there = accounts.find(|account| account.name == args.name);
    // A cluster without keys does not list its first account yet.
    if there.is_none() && args.name != ROOT_ACCOUNT {
        return Err(account_not_found(&args.name));
    }
    let now = there.map(|account| account.quota).unwrap_or_default();
    if let Some(body) = args.wanted(now) {
        let name = args.name.clone();
        args.admin.call(PutAccountQuota { name, body }).await?;
    }
    show(args, now)
}

/// Runs `ringfort bucket quota`.
pub(crate) async fn run_of_bucket(args: &QuotaArgs) -> Result<(), Failure> {
    let name = args.name.clone();
    let bucket = args.admin.call(GetBucket { name }).await?;
    if let Some(body) = args.wanted(bucket.quota) {
        let name = args.name.clone();
        args.admin.call(PutBucketQuota { name, body }).await?;
    }
    show(args, bucket.quota)
}

fn show(args: &QuotaArgs, before: QuotaInfo) -> Result<(), Failure> {
    let quota = args.wanted(before).unwrap_or(before);
    args.admin.print(&quota, |quota| {
        let name = printable(&args.name);
        outln!("the quota of {name}: {}", in_words(quota));
    })
}

impl QuotaArgs {
    /// What the quota becomes; `None`: nothing was said.
    fn wanted(&self, now: QuotaInfo) -> Option<QuotaInfo> {
        let is_said = self.bytes.is_some() || self.objects.is_some();
        is_said.then(|| QuotaInfo {
            bytes: self.bytes.map_or(now.bytes, |limit| limit.0),
            objects: self.objects.map_or(now.objects, |limit| limit.0),
        })
    }
}

/// Objects and bytes, as tables show them.
pub(crate) fn usage_in_words(usage: Option<UsageInfo>) -> [String; 2] {
    match usage {
        Some(usage) => [usage.objects.to_string(), bytes(usage.bytes)],
        None => ["counting".to_owned(), "counting".to_owned()],
    }
}

/// A quota as people read it.
pub(crate) fn in_words(quota: &QuotaInfo) -> String {
    let objects = quota.objects.map(|limit| format!("{limit} objects"));
    let bytes = quota.bytes.map(bytes);
    let limits: Vec<String> = bytes.into_iter().chain(objects).collect();
    match limits.is_empty() {
        true => "none".to_owned(),
        false => limits.join(", "),
    }
}

/// Reads a number, or `none`.
pub(crate) fn count(text: &str) -> Result<Limit, String> {
    if text == "none" {
        return Ok(Limit(None));
    }
    let count = text.parse().map(|count| Limit(Some(count)));
    count.map_err(|_| "give a whole number, or `none`".to_owned())
}

/// Reads a number of bytes, or `none`.
pub(crate) fn size(text: &str) -> Result<Limit, String> {
    if text == "none" {
        return Ok(Limit(None));
    }
    let size = ringfort_admin_api::figures::parse_bytes(text);
    size.map(|size| Limit(Some(size))).ok_or_else(|| {
        "give a number of bytes, with a unit if you like: 500GB, 10GiB, or `none`".to_owned()
    })
}

/// The failure of a command that changes an account which does not exist.
pub(super) fn account_not_found(name: &str) -> Failure {
    Failure::failed(format!(
        "there is no account {name:?}: check its name, or create it with `ringfort account create`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_taken_as_people_write_them() {
        let of = |text| size(text).map(|limit| limit.0);
        assert_eq!(of("1234"), Ok(Some(1_234)));
        assert_eq!(of("500GB"), Ok(Some(500_000_000_000)));
        assert_eq!(of("10GiB"), Ok(Some(10 << 30)));
        assert_eq!(of("10gib"), Ok(Some(10 << 30)));
        assert_eq!(of("2T"), Ok(Some(2_000_000_000_000)));
        assert_eq!(of("0"), Ok(Some(0)));
        assert_eq!(of("none"), Ok(None));
        for bad in ["", "GB", "-1", "1,5GB", "10XB", "99999999PB", "ä"] {
            assert!(of(bad).is_err(), "{bad}");
        }
        assert!(count("1e3").is_err());
        assert_eq!(count("7"), Ok(Limit(Some(7))));
    }

    #[test]
    fn a_quota_reads_as_limits() {
        let quota = QuotaInfo {
            objects: Some(5),
            bytes: Some(10 << 30),
        };
        assert_eq!(in_words(&quota), "10.0 GiB, 5 objects");
        assert_eq!(in_words(&QuotaInfo::default()), "none");
    }
}
