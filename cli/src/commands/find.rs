//! `ringfort find`: prints the objects that meet some conditions, as the server finds them.

use crate::commands::admin_args::AdminArgs;
use crate::commands::bucket_restore::parse_time;
use crate::commands::output::{moment, printable, stream_line};
use crate::commands::quota;
use crate::failure::Failure;
use crate::settings::DurationArg;
use clap::Args;
use ringfort_admin_api::search::{FoundObject, PostSearch, SearchRequest, WantedTag};
use ringfort_wire::environment::Environment;

#[derive(Args)]
pub(crate) struct FindArgs {
    /// The bucket, and perhaps a prefix of its keys
    #[arg(value_name = "BUCKET[/PREFIX]")]
    place: String,
    /// A pattern for the part of the key after its last slash; `*` stands for any text, and `?` for one character
    #[arg(long, value_name = "PATTERN")]
    name: Option<String>,
    /// A pattern for the whole key
    #[arg(long, value_name = "PATTERN")]
    path: Option<String>,
    /// A tag that the object has (repeatable)
    #[arg(long, value_name = "KEY[=PATTERN]")]
    tag: Vec<String>,
    /// Only objects above this size, such as 500MB or 1GiB
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    larger: Option<u64>,
    /// Only objects below this size
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    smaller: Option<u64>,
    /// Only objects written since then: an age (12h, 30d), a day in UTC (2026-03-01) or a time (2026-03-01T09:30:00Z)
    #[arg(long, value_name = "WHEN", value_parser = parse_moment)]
    newer_than: Option<u64>,
    /// Only objects written before then
    #[arg(long, value_name = "WHEN", value_parser = parse_moment)]
    older_than: Option<u64>,
    /// Also print each object's date and its size in bytes
    #[arg(long)]
    long: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Splits `BUCKET[/PREFIX]`.
pub(super) fn split_place(place: &str) -> Result<(&str, &str), Failure> {
    let place = place.strip_prefix("s3://").unwrap_or(place);
    let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
    if bucket.is_empty() {
        return Err(Failure::usage(
            "name a bucket, such as photos or photos/2026/",
        ));
    }
    Ok((bucket, prefix))
}

pub(crate) async fn run(args: FindArgs) -> Result<(), Failure> {
    let (bucket, prefix) = split_place(&args.place)?;
    let mut request = SearchRequest {
        prefix: prefix.to_owned(),
        name: args.name,
        path: args.path,
        tags: args.tag.iter().map(|tag| wanted_tag(tag)).collect(),
        larger_than_bytes: args.larger,
        smaller_than_bytes: args.smaller,
        modified_since_ms: args.newer_than,
        modified_before_ms: args.older_than,
        ..SearchRequest::default()
    };
    request.check().map_err(Failure::usage)?;
    let mut withheld = 0;
    loop {
        let (name, body) = (bucket.to_owned(), request.clone());
        let page = args.admin.call(PostSearch { name, body }).await?;
        for object in &page.objects {
            let line = line(object, args.admin.json, args.long)?;
            if !stream_line(&line)? {
                return Ok(());
            }
        }
        withheld += page.withheld;
        request.after = page.next;
        if request.after.is_none() {
            break;
        }
    }
    match withheld {
        0 => Ok(()),
        _ => Err(Failure::failed(format!(
            "the result may be incomplete: you lack s3:GetObjectTagging for {withheld} of the objects"
        ))),
    }
}

fn line(object: &FoundObject, is_json: bool, is_long: bool) -> Result<String, Failure> {
    let key = printable(&object.key);
    if is_json {
        serde_json::to_string(object).map_err(Failure::failed)
    } else if is_long {
        let modified = moment(object.modified_ms);
        Ok(format!("{modified}  {:>13}  {key}", object.bytes))
    } else {
        Ok(key.into_owned())
    }
}

fn wanted_tag(text: &str) -> WantedTag {
    let (key, value) = text.split_once('=').unwrap_or((text, "*"));
    WantedTag {
        key: key.to_owned(),
        value: value.to_owned(),
    }
}

fn parse_size(text: &str) -> Result<u64, &'static str> {
    let size = quota::size(text).ok().and_then(|limit| limit.0);
    size.ok_or("give a number of bytes, with a unit if you like: 500MB, 1GiB")
}

/// A number without a unit is refused: it could be days, seconds or a year.
fn parse_moment(text: &str) -> Result<u64, &'static str> {
    let age = text.parse::<DurationArg>().ok();
    let age = age.filter(|_| text.ends_with(char::is_alphabetic));
    let age_ms = age.and_then(|age| u64::try_from(age.0.as_millis()).ok());
    age_ms
        .map(|age_ms| Environment::os().now_ms().saturating_sub(age_ms))
        .or_else(|| parse_time(text).ok())
        .or_else(|| parse_time(&format!("{text}T00:00:00Z")).ok())
        .ok_or("give an age of up to 366d (12h, 30d), a day (2026-03-01), or a time with its zone (2026-03-01T09:30:00Z)")
}
