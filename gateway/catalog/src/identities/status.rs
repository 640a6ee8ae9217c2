//! Disables users. The mark is an inline policy that denies everything: older releases enforce it too, it covers future keys, and each
//! key keeps its own status.

use super::change::IdentityResult;
use super::error::IdentityError;
use super::record::{Identity, IdentityKind};
use super::rules::DISABLED_POLICY;
use crate::Catalog;
use ringfort_wire::task::boxed;

const DENY_ALL: &str = r#"{"Statement":[{"Action":"*","Effect":"Deny","Resource":"*","Sid":"Disabled"}],"Version":"2012-10-17"}"#;

/// Adds the mark to the inline policies of a user or a group, or removes it.
pub fn mark_disabled(inline: &mut Vec<(String, String)>, is_disabled: bool) {
    inline.retain(|(name, _)| name != DISABLED_POLICY);
    if is_disabled {
        inline.push((DISABLED_POLICY.to_owned(), DENY_ALL.to_owned()));
        inline.sort();
    }
}

impl Identity {
    /// Whether it has the mark.
    pub fn is_disabled(&self) -> bool {
        self.inline.iter().any(|(name, _)| name == DISABLED_POLICY)
    }

    /// Refuses to remove the user of a disabled person, or its mark. Only that record keeps the person from signing in anew.
    ///
    /// # Errors
    /// `DeleteConflict`; or if the person cannot be decoded.
    pub fn require_deletable(&self) -> IdentityResult<()> {
        match self.is_disabled() && self.person()?.is_some() {
            true => Err(IdentityError::DeleteConflict(format!(
                "The user {} is a disabled person, who could sign in anew without it. Keep it, or first readmit them with `ringfort user enable` or `mc admin user enable`",
                self.name
            ))),
            false => Ok(()),
        }
    }
}

impl Catalog {
    /// Disables or enables a user, and returns it once every gateway enforces that. The limit on inline policies does not apply, so
    /// that a user cannot prevent this by filling it.
    ///
    /// # Errors
    /// `NoSuchEntity`; or if the register could not be changed.
    #[boxed]
    pub async fn set_user_disabled(
        &self,
        account: &str,
        name: &str,
        is_disabled: bool,
    ) -> IdentityResult<Identity> {
        let change = |user: &mut Identity| {
            mark_disabled(&mut user.inline, is_disabled);
            Ok(())
        };
        let changed = self.change_identity((account, IdentityKind::User, name), change);
        self.settled(changed.await).await
    }
}
