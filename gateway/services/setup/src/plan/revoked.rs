//! Keeps the plan of a start from bringing back a secret that was replaced, disabled or deleted.

use super::{Change, Draft, Plan};
use crate::item::{Fields, Kind};
use ringfort_catalog::OfferedSecret;
use serde_json::Value;
use std::collections::BTreeSet;

impl Draft<'_> {
    /// The secrets that the set-up gives to access keys.
    pub(super) fn offered_secrets(&self) -> Vec<OfferedSecret> {
        let keys = self
            .declared
            .iter()
            .filter(|(item, _)| item.kind == Kind::Key);
        let offers = keys.filter_map(|(item, declared)| {
            let secret = secret_in(declared)?;
            Some(OfferedSecret {
                key_id: item.name.clone(),
                secret: secret.to_owned(),
                is_current: self.before.get(item).and_then(secret_in) == Some(secret),
                enables: false,
            })
        });
        offers.collect()
    }
}

impl Plan {
    /// Takes the `refused` secrets out of the changes, and leaves a disabled key so unless it gets a new secret. Returns all that
    /// it has withheld.
    pub(crate) fn withhold_revoked(
        &mut self,
        mut refused: Vec<OfferedSecret>,
    ) -> Vec<OfferedSecret> {
        let ids = BTreeSet::from_iter(refused.iter().map(|it| it.key_id.clone()));
        self.changes.retain_mut(|change| match change.item.kind {
            Kind::Key if ids.contains(&change.item.name) => change.keep_old_secret(),
            Kind::Key => {
                refused.extend(change.keep_disabled());
                !change.fields.is_empty()
            }
            _ => true,
        });
        refused
    }
}

impl Change {
    /// Takes it out of a key's change if that enables the secret which the key has. Returns what it has taken out.
    fn keep_disabled(&mut self) -> Option<OfferedSecret> {
        let was_disabled = self.before.get("active") == Some(&Value::Bool(false));
        if !was_disabled || !self.touches("active") || self.touches("secret") {
            return None;
        }
        self.goal.insert("active".to_owned(), false.into());
        self.fields.retain(|it| it.name != "active");
        Some(OfferedSecret {
            key_id: self.item.name.clone(),
            secret: secret_in(&self.before).unwrap_or_default().to_owned(),
            is_current: true,
            enables: true,
        })
    }
}

fn secret_in(fields: &Fields) -> Option<&str> {
    fields.get("secret")?.as_str()
}
