//! `ringfort account limit`, `ringfort key limit` and `ringfort bucket limit`: rate limits.

use crate::commands::admin_args::AdminArgs;
use crate::commands::output::{bytes, printable};
use crate::commands::quota::{Limit, account_not_found, count, size};
use crate::failure::Failure;
use clap::Args;
use ringfort_admin_api::message::{GetBucket, GetKeys};
use ringfort_admin_api::quota::GetAccounts;
use ringfort_admin_api::rate_limit::{
    PutAccountRateLimit, PutBucketRateLimit, PutKeyRateLimit, RateLimitInfo,
};

/// Whose limit, and what it becomes.
#[derive(Args)]
pub(crate) struct RateLimitArgs {
    /// The access key id, or the name of the bucket or the account
    name: String,
    /// Requests per second through each gateway, or `none` for no limit [default: unchanged]
    #[arg(long, value_name = "COUNT", value_parser = count)]
    requests: Option<Limit>,
    /// Bytes per second through each gateway, sent and received: 50MB, 50MiB, or `none` for no limit [default: unchanged]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    bytes: Option<Limit>,
    /// Remove both limits
    #[arg(long, conflicts_with_all = ["requests", "bytes"])]
    none: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Runs `ringfort account limit`.
pub(crate) async fn run_of_account(args: &RateLimitArgs) -> Result<(), Failure> {
    let list = args.admin.call(GetAccounts {}).await?;
    let account = list.accounts.iter().find(|it| it.name == args.name);
    let now = account
        .map(|it| it.rate_limit)
        .ok_or_else(|| account_not_found(&args.name))?;
    if let Some(body) = args.wanted(now) {
        let name = args.name.clone();
        args.admin.call(PutAccountRateLimit { name, body }).await?;
    }
    show(args, now)
}

/// Runs `ringfort key limit`.
pub(crate) async fn run_of_key(args: &RateLimitArgs) -> Result<(), Failure> {
    let keys = args.admin.call(GetKeys {}).await?.keys;
    let key = keys.iter().find(|key| key.access_key == args.name);
    let members = keys
        .iter()
        .filter(|key| key.limit_holder.as_ref() == Some(&args.name));
    let members: Vec<_> = members.collect();
    // The id of a deleted key still names those that share its limit.
    let now = key
        .or(members.first().copied())
        .map(|key| key.rate_limit)
        .ok_or_else(|| Failure::failed("there is no such access key: `ringfort key list`"))?;
    if let Some(body) = args.wanted(now) {
        let id = args.name.clone();
        args.admin.call(PutKeyRateLimit { id, body }).await?;
    }
    show(args, now)?;
    if args.admin.json {
        return Ok(());
    }
    if !members.is_empty() {
        outln!("this applies to all keys that share it: {}", members.len());
    }
    if let Some(holder) = key.and_then(|key| key.limit_holder.as_deref()) {
        let holder = printable(holder);
        match args.wanted(now) {
            Some(_) => outln!("it no longer shares the limit of {holder}"),
            None => outln!("it shares the limit of {holder}"),
        }
    }
    Ok(())
}

/// Runs `ringfort bucket limit`.
pub(crate) async fn run_of_bucket(args: &RateLimitArgs) -> Result<(), Failure> {
    let name = args.name.clone();
    let bucket = args.admin.call(GetBucket { name }).await?;
    if let Some(body) = args.wanted(bucket.rate_limit) {
        let name = args.name.clone();
        args.admin.call(PutBucketRateLimit { name, body }).await?;
    }
    show(args, bucket.rate_limit)
}

fn show(args: &RateLimitArgs, before: RateLimitInfo) -> Result<(), Failure> {
    let limit = args.wanted(before).unwrap_or(before);
    args.admin.print(&limit, |limit| {
        let name = printable(&args.name);
        outln!("the limit of {name}: {}", in_words(limit));
    })
}

impl RateLimitArgs {
    /// What the limit becomes; `None`: nothing was said.
    fn wanted(&self, now: RateLimitInfo) -> Option<RateLimitInfo> {
        if self.none {
            return Some(RateLimitInfo::default());
        }
        let is_said = self.requests.is_some() || self.bytes.is_some();
        is_said.then(|| RateLimitInfo {
            requests: self.requests.map_or(now.requests, |limit| limit.0),
            bytes: self.bytes.map_or(now.bytes, |limit| limit.0),
        })
    }
}

/// A rate limit as people read it.
pub(crate) fn in_words(limit: &RateLimitInfo) -> String {
    let requests = limit.requests.map(|limit| format!("{limit} requests/s"));
    let bytes = limit.bytes.map(|limit| format!("{}/s", bytes(limit)));
    let limits: Vec<String> = requests.into_iter().chain(bytes).collect();
    match limits.is_empty() {
        true => "none".to_owned(),
        false => limits.join(", "),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: RateLimitArgs,
    }

    #[test]
    fn what_is_not_named_stays() {
        let now = RateLimitInfo {
            requests: Some(5),
            bytes: Some(1 << 20),
        };
        let wanted = |words: &str| {
            let words = ["limit", "AKID"]
                .into_iter()
                .chain(words.split_whitespace());
            let parsed = Command::try_parse_from(words);
            parsed.map(|command| command.args.wanted(now).map(|limit| in_words(&limit)))
        };
        let becomes = |words| wanted(words).unwrap().unwrap();
        assert!(wanted("").unwrap().is_none());
        assert_eq!(becomes("--requests 100"), "100 requests/s, 1.0 MiB/s");
        assert_eq!(becomes("--bytes 50MiB"), "5 requests/s, 50.0 MiB/s");
        assert_eq!(becomes("--bytes none"), "5 requests/s");
        assert_eq!(becomes("--none"), "none");
        for wrong in ["--none --requests 1", "--requests 1.5", "--bytes fast"] {
            assert!(wanted(wrong).is_err(), "{wrong}");
        }
    }
}
