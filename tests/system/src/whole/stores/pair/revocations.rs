//! Access keys that a leading site revokes. They go before later objects arrive, and never come back.

use super::Pair;
use super::ends::End;
use super::history::SiteId;
use crate::whole::part::Run;
use crate::whole::promise::Promise;
use crate::whole::stores::commands::repeat;
use ringfort_admin_api::message::{CreateKey, DeleteKey, GetKeys, KeyList, KeyRole, PostKey};

/// The acknowledged deletion of a key.
#[derive(Clone, Debug)]
pub(super) struct Revocation {
    key: String,
    site: SiteId,
    at: u64,
}

impl Pair {
    /// Creates a key at the leader, and waits until the follower has it.
    pub(super) async fn grant(leader: &End, follower: &End) -> Result<String, String> {
        let request = || PostKey { body: new_key() };
        let key = leader.admins.insist(request).await?.access_key;
        let has_arrived = async || match has(&follower.admins.call(GetKeys {}).await?, &key) {
            true => Ok(()),
            false => Err(format!("the key {key} does not follow")),
        };
        repeat(has_arrived).await?;
        Ok(key)
    }

    /// Only an acknowledged deletion promises anything. One whose answer is lost may have worked, and cannot be repeated then.
    pub(super) async fn revoke(
        &self,
        run: Run<'_>,
        leader: &End,
        key: String,
    ) -> Result<(), String> {
        let attempt = async || {
            let Err(why) = leader.admins.call(DeleteKey { id: key.clone() }).await else {
                return Ok(true);
            };
            match has(&leader.admins.call(GetKeys {}).await?, &key) {
                true => Err(why),
                false => Ok(false),
            }
        };
        if repeat(attempt).await? {
            let (site, at) = (leader.id, run.clients.stamp());
            let revocation = Revocation { key, site, at };
            Self::note(run, &format!("{revocation:?}"));
            self.revocations.borrow_mut().push(revocation);
        }
        Ok(())
    }

    /// `end` has none of the keys that `site` had revoked before a moment.
    pub(super) async fn check_revoked(&self, end: &End, site: SiteId, before: u64) {
        let mut due = self.revocations.borrow().clone();
        due.retain(|it| it.site == site && it.at < before);
        if !due.is_empty()
            && let Ok(keys) = end.admins.call(GetKeys {}).await
        {
            let alive = due.iter().find(|it| has(&keys, &it.key));
            let gone = alive.map_or(Ok(()), |it| {
                Err(format!("site {} has the key of {it:?}", end.id))
            });
            self.check(Promise::RevocationLasts, gone);
        }
    }
}

pub(super) fn new_key() -> CreateKey {
    CreateKey {
        name: "passing".to_owned(),
        role: KeyRole::ReadOnly,
        buckets: None,
        owner: None,
        new_account: false,
        own_buckets_only: false,
        access_key: None,
        secret_key: None,
        user: None,
        expires_ms: None,
        policy: None,
    }
}

fn has(list: &KeyList, key: &str) -> bool {
    list.keys.iter().any(|it| it.access_key == key)
}
