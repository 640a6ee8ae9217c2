//! Every route of the admin API, and who may call it. A handler names its endpoint, and so its method and path, in its arguments.

use crate::auth::rule::Rule::{
    AccountInPath, Bucket, BucketAdmin, Operator, Or, OwnAccount, Prefix, Public, SignedIn,
};
use crate::auth::{oidc, sign_in};
use crate::route_table::{Limits, RouteTable};
use crate::s3::{proxy, share};
use crate::*;
use axum::{Json, Router};
use ringfort_admin_api::rights::Right;
use serde_json::Value;
use std::sync::LazyLock;
use utoipa_axum::routes;

#[rustfmt::skip]
pub(crate) fn table() -> RouteTable {
    RouteTable::default()
        .add_plain(Public, routes!(sign_in::methods))
        .add_plain(Public, routes!(sign_in::create))
        .add_plain(Public, routes!(sign_in::delete))
        .add_plain(Public, routes!(oidc::start))

        .add(SignedIn, sign_in::show)
        .add_plain(SignedIn, routes!(describe))
        .add(SignedIn, openapi::operations)
        .add(SignedIn, policy_validation::validate)
        .add(SignedIn, policy::explain_self)
        .add(SignedIn, permissions::in_bucket)
        .add(SignedIn, permissions::places)

        // The gateway applies the caller's policies to these.
        .add_plain(SignedIn, routes!(proxy::list_buckets))
        .add_plain(SignedIn, routes!(proxy::bucket)).with(Limits::STREAM)
        .add_plain(SignedIn, routes!(proxy::iam))
        .add(SignedIn, share::create)

        // The handler applies the caller's policies, to each key.
        .add(SignedIn, search::page)

        .add(Or(Right::SetLimits, &OwnAccount(Right::ReadAccounts)), quotas::accounts)
        .add(Or(Right::SetLimits, &OwnAccount(Right::ReadAccounts)), buckets::list)
        .add_plain(OwnAccount(Right::ReadAccounts), routes!(usage_metrics::show))
        .add(OwnAccount(Right::ReadAccounts), keys::list)
        .add(OwnAccount(Right::ManageAccounts), keys::create).followed()
        .add(OwnAccount(Right::ManageAccounts), keys::set_status).followed()
        .add(OwnAccount(Right::ManageAccounts), keys::rotate).followed()
        .add(OwnAccount(Right::ManageAccounts), keys::delete).followed()
        .add(AccountInPath(Right::ReadAccounts), identities::list)
        .add(AccountInPath(Right::ManageAccounts), identities::change).followed()
        .add(AccountInPath(Right::ReadAccounts), roles::list)
        .add(AccountInPath(Right::ReadAccounts), roles::show)
        .add(AccountInPath(Right::ManageAccounts), roles::create).followed()
        .add(AccountInPath(Right::ManageAccounts), roles::delete).followed()

        .add(Or(Right::SetLimits, &Bucket(Right::ReadAccounts, "s3:ListBucket")), buckets::info)
        .add(Bucket(Right::ReadAccounts, "s3:GetLifecycleConfiguration"), lifecycle::rules)
        .add(Bucket(Right::InspectObjects, "s3:ListBucketVersions"), lifecycle::preview)
        .add(Prefix(Right::InspectObjects, "s3:ListBucketVersions"), usage::page)
        .add(BucketAdmin(Right::ReadAccounts), feed::show)
        .add(BucketAdmin(Right::InspectObjects), feed::events)
        .add(BucketAdmin(Right::ReadAccounts), policy::explain)

        // No S3 permission takes or deletes a snapshot: it must outlast a stolen key.
        .add(Bucket(Right::ReadAccounts, "s3:ListBucketVersions"), snapshots::list)
        .add(Bucket(Right::ReadAccounts, "s3:ListBucketVersions"), snapshots::show)
        .add(Bucket(Right::InspectObjects, "s3:ListBucketVersions"), bucket_history::space)
        .add(Prefix(Right::InspectObjects, "s3:ListBucketVersions"), bucket_history::diff)
        .add(Prefix(Right::InspectObjects, "s3:ListBucketVersions"), bucket_history::past)
        .add(BucketAdmin(Right::CreateSnapshots), snapshots::create)
        .add(BucketAdmin(Right::ManageSnapshots), snapshots::delete)
        .add(BucketAdmin(Right::ManageSnapshots), snapshots::set_schedule)
        .add(BucketAdmin(Right::ManageSnapshots), snapshots::end_schedule)
        .add(BucketAdmin(Right::ManageSnapshots), snapshots::set_expiry).followed()
        .add(BucketAdmin(Right::ManageSnapshots), snapshots::release_hold)

        .add(Operator(Right::ReadAccounts), sign_in_test::run)
        .add(Operator(Right::ManageAccounts), buckets::create).followed()
        .add(Operator(Right::ManageAccounts), buckets::delete).followed()
        .add(BucketAdmin(Right::ManageAccounts), compression::set_of_bucket).followed()
        .add(Operator(Right::ManageAccounts), compression::set_default).followed()
        .add(Operator(Right::ReadCluster), health::status)
        .add(Operator(Right::ReadCluster), health::doctor)
        .add(Operator(Right::ReadCluster), health::overview)
        .add(Operator(Right::ReadCluster), health::jobs)
        .add(Operator(Right::ReadCluster), traffic::show)
        .add(Operator(Right::InspectAudit), audit::list)
.add(Operator(Right::InspectAudit), trace::read)
        .add(Operator(Right::ReadCluster), layout::show)
        .add(Operator(Right::ReadCluster), layout::plan)
        .add(Operator(Right::ChangeLayout), layout::change)
        .add(Or(Right::ManageKms, &Operator(Right::ReadCluster)), kms::list)
        .add(Operator(Right::ManageKms), kms::create)
        .add(Operator(Right::ManageKms), kms::rotate)
        .add(Operator(Right::ManageKms), crate::kms_retire::retire)
        .add(Operator(Right::ManageKms), kms::export)
        .add(Operator(Right::ManageKms), kms::confirm_export).with(Limits::KEY_FILE)
        .add(Operator(Right::ManageKms), kms::import).with(Limits::KEY_FILE)
        .add(Operator(Right::ReadCluster), scrub::show)
        .add(Operator(Right::Maintain), scrub::start)
        .add(Operator(Right::ReadCluster), repair::show_repair)
        .add(Operator(Right::Maintain), repair::start_repair)
        .add(Operator(Right::Maintain), feed::change).followed()
        .add(Operator(Right::Maintain), feed::accept_gaps)
        .add(Operator(Right::InspectObjects), verify::page)
        .add(Operator(Right::InspectObjects), damage::list)
        .add(Operator(Right::InspectObjects), damage::check)
        .add(Operator(Right::Recover), damage::accept)
        .add(Operator(Right::RestoreObjects), bucket_restore::page).with(Limits::BUCKET_RESTORE)

        .add(Operator(Right::ReadCluster), clones::list)
        .add(Operator(Right::InspectObjects), clones::show)
        .add(Operator(Right::ManageAccounts), clones::start)
        .add(Operator(Right::ManageAccounts), clones::cancel)

        .add(Or(Right::ManageKms, &Operator(Right::ReadCluster)), rewrite::list)
        .add(Operator(Right::ManageKms), rewrite::start)
        .add(Operator(Right::ManageKms), rewrite::cancel)
        .add(Operator(Right::ManageKms), rewrite::preview_relocation)
        .add(Operator(Right::ManageKms), rewrite::key_usage)

        .add(Operator(Right::ReadCluster), import::list)
        .add(Operator(Right::ReadCluster), import::show)
        .add(Operator(Right::InspectObjects), import::report)
        .add(Operator(Right::Import), import::start).with(Limits::RESTORE)
        .add(Operator(Right::Import), import::change)

        .add(Operator(Right::ReadCluster), replication::list_remotes)
        .add(Operator(Right::ManageReplication), replication::add_remote)
        .add(Operator(Right::ManageReplication), replication::test_remote)
        .add(Operator(Right::ManageReplication), replication::remove_remote)
        .add(Operator(Right::ReadCluster), replication::list)
        .add(Operator(Right::ReadCluster), replication::show)
        .add(Operator(Right::ReadCluster), replication::check)
        .add(Operator(Right::ManageReplication), replication::add)
        .add(Operator(Right::ManageReplication), replication::change)
        .add(Operator(Right::InspectObjects), replication::parked)
        .add(Operator(Right::InspectObjects), replication::compare)

        .add(Operator(Right::ReadCluster), failover::list)
        .add(Operator(Right::ManageReplication), failover::stand_by)
        .add(Operator(Right::ManageReplication), failover::hand_over)
        .add(Operator(Right::ManageReplication), failover::promote)
        .add(Operator(Right::ManageReplication), failover::clear)
        .add(Operator(Right::InspectObjects), failover::unsent)
        .add(Operator(Right::ManageReplication), failover::read)
        .add(Operator(Right::ManageReplication), failover::keep)

        .add(Operator(Right::ReadCluster), site::show)
        .add(Operator(Right::ManageReplication), site::invite)
        .add(Operator(Right::ManageReplication), site::add)
        .add(Operator(Right::ManageReplication), site::sync)
        .add(Operator(Right::ManageReplication), site::remove)
        .add(Operator(Right::ManageSnapshots), site::set_schedule)
        .add(Operator(Right::ManageSnapshots), site::end_schedule)
        .add(Operator(Right::ManageReplication), site::start_mirror)
        .add(Operator(Right::ManageReplication), site::end_mirror)

        .add(Operator(Right::ReadCluster), tiers::list)
        .add(Operator(Right::ReadCluster), tiers::show)
        .add(Operator(Right::ManageTiers), tiers::add)
        .add(Operator(Right::ManageTiers), tiers::change)
        .add(Operator(Right::ManageTiers), tiers::remove)

        .add(Operator(Right::ReadCluster), targets::list)
        .add(Operator(Right::ManageTargets), targets::add)
        .add(Operator(Right::ManageTargets), targets::test)
        .add(Operator(Right::ManageTargets), targets::skip)
        .add(Operator(Right::ManageTargets), targets::remove)

        .add(Operator(Right::SetLimits), quotas::set_of_account).followed()
        .add(Operator(Right::SetLimits), quotas::set_of_bucket).followed()
        .add(Operator(Right::SetLimits), rate_limits::set_of_account).followed()
        .add(Operator(Right::SetLimits), rate_limits::set_of_bucket).followed()
        .add(Operator(Right::SetLimits), rate_limits::set_of_key).followed()

        .add(Operator(Right::ManageJoinTokens), tokens::create)
        .add(Operator(Right::ManageJoinTokens), tokens::revoke)

        .add(Operator(Right::ReadAccounts), setup::export).with(Limits::RESTORE)
        .add(Operator(Right::ReadAccounts), setup::apply).followed().with(Limits::RESTORE)

        .add(Operator(Right::Backup), backup::save::layout)
        .add(Operator(Right::Backup), backup::save::registers)
        .add(Operator(Right::Backup), backup::save::objects)
        .add(Operator(Right::Maintain), backup::pin::take)
        .add(Operator(Right::Maintain), backup::pin::release)
        .add(Operator(Right::Restore), backup::load::restore).with(Limits::RESTORE)
        .add(Operator(Right::Restore), backup::load_tiered::restore_tiered).with(Limits::RESTORE)

        .add(Operator(Right::ReadCluster), recovery::history)
        .add(Operator(Right::Recover), recovery::plan)
        .add(Operator(Right::Recover), recovery::carry_out)
        .add(Operator(Right::Recover), hold::release)
}

/// The admin API and the console. The listener adds a [`ringfort_s3::origin::Peer`] to each request's extensions. A storage node
/// also adds its [`ringfort_wire::foreign::ForeignCalls`], for `doctor`.
pub fn router(state: AdminState) -> Router {
    table().into_router(state).merge(console::router())
}

pub(crate) static DOCUMENT: LazyLock<Value> = LazyLock::new(|| openapi::document(table()));

/// Describes the admin API in OpenAPI 3.1.
#[utoipa::path(get, path = "/admin/v1/openapi.json", responses((status = 200, body = Object)))]
async fn describe() -> Json<&'static Value> {
    Json(&DOCUMENT)
}
