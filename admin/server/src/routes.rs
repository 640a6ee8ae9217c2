//! Every route of the admin API, and who may call it.

use crate::auth::rule::Rule::{
    AccountInPath, Bucket, BucketAdmin, Operator, OwnAccount, Public, SignedIn,
};
use crate::auth::{oidc, sign_in};
use crate::route_table::{Limits, RouteTable};
use crate::s3::{proxy, share};
use crate::{
    backup, bucket_restore, buckets, feed, health, identities, import, jobs, keys, kms, layout,
    lifecycle, openapi, policy, policy_validation,
};
use crate::{backup_tiered, replication, tiers};
use crate::{
    quotas, rate_limits, recovery, repair, rewrite, roles, scrub, status, targets, tokens, traffic,
    verify,
};
use ringfort_admin::rights::Right;
use utoipa_axum::routes;

#[rustfmt::skip]
pub(crate) fn table() -> RouteTable {
    RouteTable::default()
        .add(Public, routes!(sign_in::methods))
        .add(Public, routes!(sign_in::create))
        .add(Public, routes!(sign_in::delete))
        .add(Public, routes!(oidc::start))

        .add(SignedIn, routes!(sign_in::show))
        .add(SignedIn, routes!(openapi::show))
        .add(SignedIn, routes!(openapi::operations))
        .add(SignedIn, routes!(policy_validation::validate))
        .add(SignedIn, routes!(policy::explain_self))

        // The gateway applies the caller's policies to these.
        .add(SignedIn, routes!(proxy::list_buckets))
        .add_with(Limits::STREAM, SignedIn, routes!(proxy::bucket))
        .add(SignedIn, routes!(proxy::iam))
        .add(SignedIn, routes!(share::create))

        .add(OwnAccount(Right::ReadAccounts), routes!(quotas::accounts))
        .add(OwnAccount(Right::ReadAccounts), routes!(buckets::list))
        .add(OwnAccount(Right::ReadAccounts), routes!(keys::list))
        .add(OwnAccount(Right::ManageAccounts), routes!(keys::create))
        .add(OwnAccount(Right::ManageAccounts), routes!(keys::set_status))
        .add(OwnAccount(Right::ManageAccounts), routes!(keys::delete))
        .add(AccountInPath(Right::ReadAccounts), routes!(identities::list))
        .add(AccountInPath(Right::ManageAccounts), routes!(identities::change))
        .add(AccountInPath(Right::ReadAccounts), routes!(roles::list))
        .add(AccountInPath(Right::ReadAccounts), routes!(roles::show))
        .add(AccountInPath(Right::ManageAccounts), routes!(roles::create))
        .add(AccountInPath(Right::ManageAccounts), routes!(roles::delete))

        .add(Bucket(Right::ReadAccounts, "s3:ListBucket"), routes!(buckets::info))
        .add(Bucket(Right::ReadAccounts, "s3:GetLifecycleConfiguration"), routes!(lifecycle::rules))
        .add(Bucket(Right::InspectObjects, "s3:ListBucketVersions"), routes!(lifecycle::preview))
        .add(BucketAdmin(Right::ReadAccounts), routes!(feed::show))
        .add(BucketAdmin(Right::InspectObjects), routes!(feed::events))
        .add(BucketAdmin(Right::ReadAccounts), routes!(policy::explain))

        .add(Operator(Right::ManageAccounts), routes!(buckets::create))
        .add(Operator(Right::ReadCluster), routes!(status::status))
        .add(Operator(Right::ReadCluster), routes!(health::doctor))
        .add(Operator(Right::ReadCluster), routes!(jobs::list))
        .add(Operator(Right::ReadCluster), routes!(traffic::show))
        .add(Operator(Right::ReadCluster), routes!(layout::show))
        .add(Operator(Right::ReadCluster), routes!(layout::plan))
        .add(Operator(Right::ChangeLayout), routes!(layout::change))
        .add(Operator(Right::ReadCluster), routes!(kms::list))
        .add(Operator(Right::ManageKms), routes!(kms::create))
        .add(Operator(Right::ManageKms), routes!(kms::rotate))
        .add(Operator(Right::ManageKms), routes!(kms::export))
        .add(Operator(Right::ManageKms), routes!(kms::confirm_export))
        .add(Operator(Right::ManageKms), routes!(kms::import))
        .add(Operator(Right::ReadCluster), routes!(scrub::show))
        .add(Operator(Right::Maintain), routes!(scrub::start))
        .add(Operator(Right::ReadCluster), routes!(repair::show_repair))
        .add(Operator(Right::Maintain), routes!(repair::start_repair))
        .add(Operator(Right::Maintain), routes!(feed::change))
        .add(Operator(Right::InspectObjects), routes!(verify::page))
        .add_with(Limits::BUCKET_RESTORE, Operator(Right::RestoreObjects), routes!(bucket_restore::page))

        .add(Operator(Right::ReadCluster), routes!(rewrite::list))
        .add(Operator(Right::ManageKms), routes!(rewrite::start))
        .add(Operator(Right::ManageKms), routes!(rewrite::cancel))
        .add(Operator(Right::ManageKms), routes!(rewrite::preview_relocation))
        .add(Operator(Right::ManageKms), routes!(rewrite::key_usage))

        .add(Operator(Right::ReadCluster), routes!(import::list))
        .add(Operator(Right::ReadCluster), routes!(import::show))
        .add(Operator(Right::InspectObjects), routes!(import::report))
        .add_with(Limits::RESTORE, Operator(Right::Import), routes!(import::start))
        .add(Operator(Right::Import), routes!(import::change))

        .add(Operator(Right::ReadCluster), routes!(replication::list_remotes))
        .add(Operator(Right::ManageReplication), routes!(replication::add_remote))
        .add(Operator(Right::ManageReplication), routes!(replication::test_remote))
        .add(Operator(Right::ManageReplication), routes!(replication::remove_remote))
        .add(Operator(Right::ReadCluster), routes!(replication::list))
        .add(Operator(Right::ReadCluster), routes!(replication::show))
        .add(Operator(Right::ManageReplication), routes!(replication::add))
        .add(Operator(Right::ManageReplication), routes!(replication::change))
        .add(Operator(Right::InspectObjects), routes!(replication::parked))
        .add(Operator(Right::InspectObjects), routes!(replication::compare))

        .add(Operator(Right::ReadCluster), routes!(tiers::list))
        .add(Operator(Right::ReadCluster), routes!(tiers::show))
        .add(Operator(Right::ManageTiers), routes!(tiers::add))
        .add(Operator(Right::ManageTiers), routes!(tiers::change))
        .add(Operator(Right::ManageTiers), routes!(tiers::remove))

        .add(Operator(Right::ReadCluster), routes!(targets::list))
        .add(Operator(Right::ManageTargets), routes!(targets::add))
        .add(Operator(Right::ManageTargets), routes!(targets::test))
        .add(Operator(Right::ManageTargets), routes!(targets::remove))

        .add(Operator(Right::SetLimits), routes!(quotas::set_of_account))
        .add(Operator(Right::SetLimits), routes!(quotas::set_of_bucket))
        .add(Operator(Right::SetLimits), routes!(rate_limits::set_of_bucket))
        .add(Operator(Right::SetLimits), routes!(rate_limits::set_of_key))

        .add(Operator(Right::ManageJoinTokens), routes!(tokens::create))
        .add(Operator(Right::ManageJoinTokens), routes!(tokens::revoke))

        .add(Operator(Right::Backup), routes!(backup::layout))
        .add(Operator(Right::Backup), routes!(backup::registers))
        .add(Operator(Right::Backup), routes!(backup::objects))
        .add_with(Limits::RESTORE, Operator(Right::Restore), routes!(backup::restore))
        .add_with(Limits::RESTORE, Operator(Right::Restore), routes!(backup_tiered::restore_tiered))

        .add(Operator(Right::ReadCluster), routes!(recovery::history))
        .add(Operator(Right::Recover), routes!(recovery::plan))
        .add(Operator(Right::Recover), routes!(recovery::carry_out))
}
