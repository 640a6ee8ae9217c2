//! `ringfort backup restore`.

use super::file::{self, Section};
use super::{RestoreArgs, tiered};
use crate::commands::output::printable;
use crate::failure::Failure;
use ringfort_admin_api::backup::{Restored, RestoredTiered, SavedRegister};
use ringfort_catalog::DEFINITIONS_PREFIX;
use serde::Serialize;

const RESTORED_KINDS: [&str; 6] = [
    "bucket/",
    "key/",
    "account/",
    "identity/",
    "store/",
    DEFINITIONS_PREFIX,
];

#[derive(Serialize)]
struct Outcome {
    #[serde(flatten)]
    restored: Restored,
    #[serde(skip_serializing_if = "Option::is_none")]
    tiered: Option<RestoredTiered>,
}

pub(super) async fn run(args: &RestoreArgs) -> Result<(), Failure> {
    let (key, mut registers) = (args.seal.key()?, Vec::new());
    // All of it is verified before anything is loaded.
    file::read(&args.file, key.as_ref(), |section| {
        if let Section::Register(register) = section {
            registers.push(SavedRegister {
                name: register.name,
                ballot: register.ballot,
                record: hex::encode(register.record),
            });
        }
        Ok(())
    })?;
    let has_named_keys = registers
        .iter()
        .any(|it| it.name.starts_with("kms/") && it.name != "kms/master");
    let tiers = format!("{DEFINITIONS_PREFIX}tier/");
    let has_tiers = registers.iter().any(|it| it.name.starts_with(&tiers));
    registers.retain(|it| RESTORED_KINDS.iter().any(|kind| it.name.starts_with(kind)));
    let receives_changes = |register: &SavedRegister| {
        register.name.starts_with(DEFINITIONS_PREFIX) && !register.name.starts_with(&tiers)
    };
    let has_receivers = registers.iter().any(receives_changes);
    registers.retain(|it| !(args.trial && receives_changes(it)));
    let client = args.admin.client()?;
    let restored = client.load_backup(&registers).await;
    let mut outcome = Outcome {
        restored: restored?,
        tiered: None,
    };
    // Skip tiered objects if a tier was not restored: their bodies would not be found, and would be taken for lost.
    let lacks_tier = outcome.problems().any(|it| it.starts_with(&tiers));
    if args.tiered_objects && !lacks_tier {
        outcome.tiered = Some(tiered::load(&client, args.file.clone(), key).await?);
    }
    args.admin.print(&outcome, |outcome| {
        outcome.print(has_tiers && !args.tiered_objects, has_named_keys);
        if has_receivers && args.trial {
            outln!(
                "targets and remotes were left out: to add them, repeat this without --trial"
            );
        } else if has_receivers {
            outln!(
                "targets and remotes get this cluster's changes from now on, including those of lifecycle rules; --trial leaves them out"
            );
        }
    })?;
    if outcome.problems().next().is_some() {
        return Err(Failure::failed("not everything could be restored"));
    }
    Ok(())
}

impl Outcome {
    fn problems(&self) -> impl Iterator<Item = &String> {
        let of_objects = self.tiered.iter().flat_map(|it| &it.problems);
        self.restored.problems.iter().chain(of_objects)
    }

    fn print(&self, has_left_tiers: bool, has_named_keys: bool) {
        let restored = &self.restored;
        outln!(
            "buckets: {} created, {} already there; access keys: {} created, {} already there",
            restored.buckets_made,
            restored.buckets_there,
            restored.keys_made,
            restored.keys_there
        );
        for problem in self.problems() {
            outln!("not restored: {}", printable(problem));
        }
        match &self.tiered {
            Some(tiered) => outln!(
                "versions in tiers: {} restored, {} already there, {} no longer in their tier; other objects are not restored",
                tiered.versions_made,
                tiered.versions_skipped,
                tiered.versions_missing
            ),
            None if has_left_tiers => {
                outln!("the buckets are empty: add --tiered-objects for the objects in tiers")
            }
            None if restored.buckets_made == 0 => outln!("objects are not restored"),
            None => outln!("the buckets are empty: objects are not restored"),
        }
        if has_named_keys || self.tiered.is_some() {
            outln!("a backup has no KMS keys: restore built-in ones with `ringfort kms import`");
            outln!(
                "for a key in Vault that was rotated with --force, run `ringfort kms create NAME`"
            );
        }
    }
}
