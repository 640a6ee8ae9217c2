//! An older generation of the master key leaves the key file. The report says so until it is back, or retired.

use super::census::{self, Counted};
use super::periods::{CLEARS_WITHIN, KEY_SHOWS_WITHIN, LOSS_SHOWS_WITHIN};
use super::stage::Stage;
use http::Method;
use parking_lot::Mutex;
use ringfort_admin_api::claim::ClaimKind;
use ringfort_admin_api::kms::{
    MASTER_KEY, PostKmsRetirement, PostKmsRotation, RetireKmsKey, RotateKmsKey,
};
use ringfort_kms::SecretText;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

const ENCRYPTED: &[(&str, &str)] = &[("x-amz-server-side-encryption", "AES256")];
/// Until every gateway has read a changed file, or a changed record.
const SPREADS_WITHIN: Duration = Duration::from_secs(6);

/// The generations that the key file can hold.
pub(in crate::whole) const KEY_FILE_KEYS: [[u8; 32]; 2] = [[1; 32], [2; 32]];

/// The key file of all gateways. Its first line is the first generation of the master key.
pub(super) struct KeyFile(Arc<Mutex<String>>);

impl KeyFile {
    pub(super) fn new() -> Self {
        let file = Self(Arc::default());
        file.set(&[1]);
        file
    }

    pub(super) fn reader(&self) -> SecretText {
        let text = Arc::clone(&self.0);
        SecretText::new(move || Ok(text.lock().clone()))
    }

    fn set(&self, generations: &[usize]) {
        let line =
            |number: &usize| format!("{MASTER_KEY}:{}", hex::encode(KEY_FILE_KEYS[number - 1]));
        *self.0.lock() = Vec::from_iter(generations.iter().map(line)).join("\n");
    }
}

impl Stage<'_> {
    pub(super) async fn lose_key(&mut self) -> Result<(), String> {
        let file = self
            .health
            .key_file
            .as_ref()
            .ok_or("there is no key file")?;
        self.write(ENCRYPTED).await?;
        file.set(&[1, 2]);
        self.rotate().await?;
        self.write(ENCRYPTED).await?;
        let versions = census::versions(self.run).await?;
        let is_lost = |it: &&Counted| {
            (it.key.as_ref()).is_some_and(|key| key.name.is_master() && key.generation == 1)
        };
        let lost = versions.iter().filter(is_lost).map(|it| it.name.clone());
        let lost: BTreeSet<_> = lost.collect();

        self.note("drops the first generation");
        file.set(&[2]);
        if let Some(name) = lost.first().filter(|_| self.random.chance(400)) {
            // A cache may still have the key.
            self.ask(Method::GET, name).await.ok();
        }
        self.await_broken(ClaimKind::Keys, KEY_SHOWS_WITHIN).await?;
        self.checker.await_damage(&lost, LOSS_SHOWS_WITHIN).await?;
        if self.random.chance(500) {
            self.check_restart(ClaimKind::Keys).await?;
        }
        if self.random.chance(500) {
            if !lost.is_empty() && self.retire(false).await.is_ok() {
                return Err(format!("a key was retired although {lost:?} need it"));
            }
            self.retire(true).await?;
            let keys = self
                .checker
                .await_confirmed(ClaimKind::Keys, "", CLEARS_WITHIN);
            keys.await?;
            // The versions stay a problem of their own.
            self.checker.accept_losses().await?;
            self.checker.await_clear(CLEARS_WITHIN).await?;
        }
        self.note("puts the first generation back");
        file.set(&[1, 2]);
        let nothing = BTreeSet::new();
        self.checker.await_damage(&nothing, CLEARS_WITHIN).await
    }

    async fn rotate(&self) -> Result<(), String> {
        let body = RotateKmsKey {
            name: MASTER_KEY.to_owned(),
            source: None,
            force: false,
            // They share the file, but report it only now and then.
            skip_gateway_check: true,
        };
        self.checker.call(PostKmsRotation { body }).await?;
        sleep(SPREADS_WITHIN).await;
        Ok(())
    }

    async fn retire(&self, force: bool) -> Result<(), String> {
        self.note(&format!("retires the first generation, by force: {force}"));
        let mut body = RetireKmsKey {
            name: MASTER_KEY.to_owned(),
            generations: vec!["1".to_owned()],
            force,
            cursor: None,
        };
        loop {
            let retirement = PostKmsRetirement { body: body.clone() };
            let next = self.checker.call(retirement).await?.next;
            body.cursor = next;
            if body.cursor.is_none() {
                return Ok(());
            }
        }
    }
}
