//! A user whom operators disable, enable and give new keys, at whichever site leads.

use super::super::ends::End;
use super::Mirror;
use crate::clients::cluster::AccessKey;
use ringfort_admin_api::identity::{
    GetIdentities, IdentityChange, IdentityInfo, IdentityList, PostIdentityChange,
};
use ringfort_admin_api::message::{CreateKey, DeleteKey, GetKeys, KeyRole, PostKey};

const ACCOUNT: &str = "root";
const USER: &str = "ann";
/// How `site show` names the user.
pub(super) const USER_ITEM: &str = "identity/root/user/ann";

impl Mirror<'_> {
    pub(super) async fn create_user(&mut self) -> Result<(), String> {
        const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*"}]}"#;
        change(
            self.leader(),
            IdentityChange::CreateUser {
                name: USER.to_owned(),
            },
        )
        .await?;
        let policy = IdentityChange::SetUserPolicy {
            user: USER.to_owned(),
            name: "all".to_owned(),
            document: POLICY.to_owned(),
        };
        change(self.leader(), policy).await?;
        self.rotate_key().await
    }

    pub(super) async fn toggle_user(&self) -> Result<(), String> {
        let name = USER.to_owned();
        let toggle = match user(self.leader()).await?.is_disabled {
            true => IdentityChange::EnableUser { name },
            false => IdentityChange::DisableUser { name },
        };
        change(self.leader(), toggle).await
    }

    /// The user keeps one older key.
    pub(super) async fn rotate_key(&mut self) -> Result<(), String> {
        let leader = self.leader();
        let keys = leader.admins.insist(|| GetKeys {}).await?.keys;
        let own = keys
            .into_iter()
            .filter(|it| it.user.as_deref() == Some(USER));
        for id in own.skip(1).map(|it| it.access_key) {
            leader
                .admins
                .insist(|| DeleteKey { id: id.clone() })
                .await?;
        }
        let request = || PostKey {
            body: CreateKey {
                role: KeyRole::ByPolicy,
                user: Some(USER.to_owned()),
                ..super::super::revocations::new_key()
            },
        };
        let key = leader.admins.insist(request).await?;
        self.keys.push(AccessKey {
            id: key.access_key,
            secret: key.secret_key,
        });
        Ok(())
    }
}

pub(super) async fn list(end: &End) -> Result<IdentityList, String> {
    end.admins
        .insist(|| GetIdentities {
            account: ACCOUNT.to_owned(),
        })
        .await
}

pub(super) async fn user(end: &End) -> Result<IdentityInfo, String> {
    let found = list(end)
        .await?
        .users
        .into_iter()
        .find(|it| it.name == USER);
    found.ok_or_else(|| format!("site {} lacks the user", end.id))
}

async fn change(end: &End, body: IdentityChange) -> Result<(), String> {
    let request = || PostIdentityChange {
        account: ACCOUNT.to_owned(),
        body: body.clone(),
    };
    end.admins.insist(request).await.map(drop)
}
