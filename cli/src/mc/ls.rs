//! `mc ls`, in the columns of the real one, because scripts search them.

use super::{Line, Outcome, alias, bucket_and_prefix};
use ringfort_admin_api::figures::bytes;
use ringfort_s3::time::iso8601;
use ringfort_wire::environment::Environment;

/// Lists the buckets of `ALIAS`, or the objects and folders of `ALIAS/BUCKET/PREFIX`.
pub(super) async fn run(line: &Line<'_>, target: &str) -> Outcome {
    let store = alias::connect(line, target).await?;
    let now_ms = Environment::os().now_ms();
    let Ok((bucket, prefix)) = bucket_and_prefix(target) else {
        if line.has("r") {
            return Err("with --recursive, name a bucket as ALIAS/BUCKET".into());
        }
        for (name, created_ms) in store.bucket_dates().await? {
            print(created_ms.unwrap_or(now_ms), 0, &format!("{name}/"));
        }
        return Ok(());
    };

    // The name of a folder stands for its contents.
    let folder = format!("{prefix}/");
    let may_be_folder = !prefix.is_empty() && !prefix.ends_with('/');
    let is_folder = may_be_folder && !store.list_keys(bucket, &folder, "").await?.0.is_empty();
    let prefix = if is_folder { &folder } else { prefix };
    let parent = &prefix[..prefix.rfind('/').map_or(0, |at| at + 1)];
    let delimiter = if line.has("r") { "" } else { "/" };

    let mut next = Some(String::new());
    while let Some(token) = next {
        let entries;
        (entries, next) = store.list_page(bucket, (prefix, delimiter), &token).await?;
        for (key, object) in entries {
            let name = key
                .strip_prefix(parent)
                .filter(|it| !it.is_empty())
                .unwrap_or("/");
            match object {
                None => print(now_ms, 0, name),
                Some(it) => {
                    let class = it.storage_class.as_deref().unwrap_or("STANDARD");
                    print(it.modified_ms, it.size, &format!("{class} {name}"));
                }
            }
        }
    }
    Ok(())
}

fn print(time_ms: u64, size: u64, rest: &str) {
    let time = iso8601(time_ms).replace('T', " ");
    let time = time.split('.').next().unwrap_or_default();
    outln!("[{time} UTC] {:>6} {rest}", bytes(size).replace(' ', ""));
}
