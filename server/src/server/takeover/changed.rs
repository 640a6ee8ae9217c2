//! Tells the operator what to do about a volume that has changed since the takeover.

use super::record::{Stage, TakeoverRecord};
use super::survey::Survey;
use std::path::PathBuf;

const PATHS_SHOWN: usize = 10;

pub(super) const AFTER_CLEAN_UP: &str = "MinIO's files have changed since the clean-up began, so nothing more is deleted. Keep \
    `.ringfort`: it has the only copy of your objects, and the server starts as usual. If clients have written to MinIO since, copy \
    those objects over with an S3 client";

/// Offers a new takeover only if MinIO may still have what the store got from it. `spare` is a name for the old store.
pub(super) fn explain(record: &TakeoverRecord, now: &Survey, spare: &str) -> String {
    if record.stage >= Stage::CleaningUp {
        return AFTER_CLEAN_UP.to_owned();
    }
    let then = record.fingerprint;
    let has_old = now.oldest_ns.is_some_and(|it| it <= then.newest_ns);
    let what = if then.newest_ns > 0 && !has_old {
        return "MinIO's files have changed since the takeover: its objects of that time are gone, or cannot be read. Keep \
            `.ringfort`, which may have the only copy".to_owned();
    } else if then.objects == now.fingerprint.objects {
        "only settings or identities differ, and no object"
    } else {
        "objects were written or deleted there, or cannot be read"
    };
    let differences = record.differences(now);
    let shown = Vec::from_iter(differences.iter().take(PATHS_SHOWN));
    let paths = match differences.len() - shown.len() {
        _ if shown.is_empty() => String::new(),
        0 => format!(". These differ: {shown:?}"),
        more => format!(". These differ: {shown:?}, and {more} more"),
    };
    format!(
        "MinIO's files have changed since the takeover: {what}{paths}. MinIO has {} versions now, and none that clients wrote to Ringfort. \
         Only if you have checked that it has all you need, rename `.ringfort` to `{spare}` in each folder, keep that, and start again",
        now.total.versions
    )
}

/// A name that is free beside all `folders`. With any other, `mv` would put one store inside another. Blocks.
pub(super) fn unused_name(folders: &[PathBuf]) -> String {
    let (mut name, mut number) = (".ringfort-old".to_owned(), 1);
    while folders.iter().any(|it| it.with_file_name(&name).exists()) {
        number += 1;
        name = format!(".ringfort-old-{number}");
    }
    name
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_told_to_set_the_only_copy_aside() {
        let (mut record, mut now) = (TakeoverRecord::default(), Survey::default());
        record.fingerprint.newest_ns = 5;
        for (stage, oldest_ns, objects, says) in [
            (Stage::Complete, Some(5), 0, "only settings"),
            (Stage::Complete, Some(5), 1, "objects were written"),
            (Stage::Complete, Some(6), 1, "only copy"),
            (Stage::Complete, None, 1, "only copy"),
            (Stage::CleaningUp, Some(5), 1, "only copy"),
        ] {
            (record.stage, now.oldest_ns, now.fingerprint.objects) = (stage, oldest_ns, objects);
            let text = explain(&record, &now, "spare");
            assert!(text.contains(says), "{text}");
            assert_eq!(text.contains("rename"), says != "only copy", "{text}");
        }
    }

    #[test]
    fn the_name_for_the_old_store_is_free_on_every_drive() {
        let top = tempfile::tempdir().unwrap();
        let folders = ["a/.ringfort", "b/.ringfort"].map(|it| top.path().join(it));
        std::fs::create_dir_all(top.path().join("b/.ringfort-old")).unwrap();
        assert_eq!(unused_name(&folders), ".ringfort-old-2");
    }
}
