//! The routes that change state, from the product's own tables, and how often a seed draws each.

use super::super::ends::End;
use super::call::{Call, Scene, get_json};
use super::{admin, iam, s3};
use ringfort_access::query_api::Action;
use ringfort_s3::operation::Operation;

/// The routes that no seed draws, after the reason.
#[rustfmt::skip]
pub(super) const NOT_DRAWN: &[(&str, &[&str])] = &[
    ("it changes nothing that is stored", &[
        "DeleteLoginProfile", "POST /backup/objects/{name}", "POST /backup/registers", "POST /buckets/{name}/lifecycle/preview",
        "POST /buckets/{name}/policy/explain", "POST /buckets/{name}/policy/explain-self", "POST /buckets/{name}/search",
        "POST /damage/list", "POST /key-usage", "POST /kms/export", "POST /layout/plan", "POST /policy/validate", "POST /recovery/plan",
        "POST /relocation-preview", "POST /remotes/{name}/test", "POST /replication/{bucket}/unsent/read", "POST /share",
        "POST /targets/{name}/test",
    ]),
    ("it is another way to an operation that is drawn", &[
        "PostObject", "POST /iam", "DELETE /s3/{bucket}", "POST /s3/{bucket}", "PUT /s3/{bucket}",
    ]),
    ("the operator of a pair calls it where the guide or a refusal says so", &[
        "POST /failover/clear", "POST /failover/handover", "POST /failover/promote", "POST /failover/standby",
        "POST /replication/{bucket}", "POST /replication/{bucket}/check", "POST /replication/{bucket}/compare",
        "POST /replication/{bucket}/unsent", "POST /replication/{bucket}/unsent/keep", "DELETE /site", "PUT /site",
        "POST /site/invitation", "DELETE /site/mirror", "PUT /site/mirror", "DELETE /site/schedule", "PUT /site/schedule", "POST /site/sync",
    ]),
    ("each site has its own sessions", &[
        "AssumeRole", "AssumeRoleWithClientGrants", "AssumeRoleWithWebIdentity", "POST /oidc", "DELETE /session", "POST /session",
    ]),
    ("it needs a directory, and the feature People draws it at both sites", &["AssumeRoleWithLDAPIdentity"]),
    ("each site has its own KMS keys, targets, tiers and remotes", &[
        "PutBucketReplication", "RestoreObject", "POST /kms/exported", "POST /kms/import", "POST /kms/keys", "POST /kms/retire",
        "DELETE /remotes/{name}", "PUT /remotes/{name}", "POST /replication/{bucket}/rules", "DELETE /targets/{name}",
        "PUT /targets/{name}", "POST /targets/{name}/skip", "DELETE /tiers/{name}", "POST /tiers/{name}", "PUT /tiers/{name}",
    ]),
    ("it concerns one site's machines and disks", &[
        "DELETE /backup/pin", "POST /backup/pin", "POST /damage/check", "POST /layout/changes", "POST /repair", "POST /scrub",
        "POST /tokens", "POST /tokens/revoked", "POST /verify",
    ]),
    ("it applies only after a site has lost data", &[
        "POST /backup/restore", "POST /backup/restore-tiered", "POST /buckets/{name}/feed/accept-gaps",
        "DELETE /buckets/{name}/snapshot-hold", "POST /damage/accept", "POST /jobs/release", "POST /recovery",
    ]),
    ("its bucket follows only once it is open, as a finished clone does", &[
        "POST /clones/{name}/cancel", "POST /imports/{name}", "PUT /imports/{name}",
    ]),
];

#[derive(Clone)]
pub(super) enum Route {
    S3(Operation),
    /// Of IAM or STS.
    Query(&'static Action),
    /// Its method and its path, without `/admin/v1`.
    Admin(String),
}

impl Route {
    /// Those that may change state.
    pub(super) async fn all(end: &End) -> Result<Vec<Self>, String> {
        let writes = Operation::served().filter(|it| it.is_write());
        let mut routes = Vec::from_iter(writes.map(Self::S3));
        let actions = ringfort_access::iam::ACTIONS
            .iter()
            .chain(ringfort_access::sts::ACTIONS);
        routes.extend(actions.filter(|it| !iam::is_read(it.0)).map(Self::Query));
        let document = get_json(end, "/openapi.json").await?;
        for (path, methods) in document["paths"]
            .as_object()
            .ok_or("the API has no paths")?
        {
            let path = path.trim_start_matches("/admin/v1");
            for method in ["DELETE", "PATCH", "POST", "PUT"] {
                if methods.get(method.to_lowercase()).is_some() {
                    routes.push(Self::Admin(format!("{method} {path}")));
                }
            }
        }
        Ok(routes)
    }

    pub(super) fn name(&self) -> &str {
        match self {
            Self::S3(operation) => operation.name(),
            Self::Query(action) => action.0,
            Self::Admin(line) => line,
        }
    }

    pub(super) fn is_drawn(&self) -> bool {
        let mut listed = NOT_DRAWN.iter().flat_map(|it| it.1);
        listed.all(|it| *it != self.name())
    }

    /// Its requests. There are none if nothing knows how to draw it.
    pub(super) fn draw(&self, scene: &mut Scene) -> Vec<Call> {
        match self {
            Self::S3(operation) => s3::draw(*operation, scene).unwrap_or_default(),
            Self::Query(("DeletePolicy", ..)) => iam::delete_policy(),
            Self::Query(action) => Vec::from_iter(iam::draw(action, scene)),
            Self::Admin(line) => admin::draw(line, scene).unwrap_or_default(),
        }
    }
}

/// What a seed draws most. Faults need several related requests, which an even draw would rarely bring together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Emphasis {
    Locks,
    Buckets,
    Quotas,
    Rights,
    Even,
}

impl Emphasis {
    pub(super) const ALL: [Self; 5] = [
        Self::Locks,
        Self::Buckets,
        Self::Quotas,
        Self::Rights,
        Self::Even,
    ];

    pub(super) fn weight(self, route: &Route) -> u64 {
        match (self, route.name(), route) {
            (Self::Locks | Self::Quotas, "PutObject" | "DeleteObject", _)
            | (Self::Locks, "PutObjectRetention", _) => 100,
            (Self::Locks, "PutObjectLegalHold", _)
            | (Self::Buckets, "CreateBucket", _)
            | (Self::Quotas, "PUT /buckets/{name}/quota", _)
            | (Self::Rights, "PutBucketPolicy", _)
            | (_, "PutObject", _) => 50,
            (Self::Buckets, "DeleteBucket", _) | (_, "DeleteObject", _) => 20,
            (
                Self::Buckets,
                "POST /clones" | "POST /bucket-restore" | "POST /buckets/{name}/snapshots",
                _,
            )
            | (Self::Quotas, "PUT /accounts/{name}/quota", _)
            | (Self::Rights, "POST /identities/{account}" | "PUT /keys/{id}", _) => 10,
            (Self::Rights, _, Route::Query(_))
            | (Self::Even, _, Route::Admin(_) | Route::S3(_)) => 4,
            (_, _, Route::S3(_)) => 2,
            _ => 1,
        }
    }
}
