//! What each site defines for itself, and the second one may lack.

use super::super::ends::End;
use crate::whole::objects::TIER;
use crate::whole::stores::tiering;
use ringfort_admin_api::kms::{CreateKmsKey, KmsSource, PostKmsKey};
use ringfort_admin_api::target::{AddTarget, PutTarget, TargetDefinition};

/// The store behind the second site's tier.
pub(in super::super) const TIER_HOST: &str = "second-cold.test";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in super::super) enum Provision {
    KmsKey,
    Target,
    Tier,
}

impl Provision {
    /// How settings name it.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::KmsKey => "payroll",
            Self::Target => "orders",
            Self::Tier => TIER,
        }
    }

    pub(in super::super) async fn define(self, end: &End) -> Result<(), String> {
        let name = || self.name().to_owned();
        match self {
            Self::KmsKey => {
                let request = || PostKmsKey {
                    body: CreateKmsKey {
                        name: name(),
                        source: Some(KmsSource::BuiltIn),
                    },
                };
                end.admins.insist(request).await.map(drop)
            }
            Self::Target => {
                let definition = TargetDefinition {
                    url: format!("http://orders.test/{}", end.side),
                    ..TargetDefinition::default()
                };
                let body = AddTarget {
                    definition,
                    replace: true,
                    ..AddTarget::default()
                };
                let request = || PutTarget {
                    name: name(),
                    body: body.clone(),
                };
                end.admins.insist(request).await.map(drop)
            }
            Self::Tier => {
                let request = || {
                    let mut request = tiering::definition();
                    request.body.settings.endpoint = format!("http://{TIER_HOST}");
                    request
                };
                end.admins.insist(request).await.map(drop)
            }
        }
    }
}
