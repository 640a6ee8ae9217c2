//! Every route of the admin API, and who may call it.

use crate::auth::rule::Rule::{
    AccountInPath, Bucket, BucketAdmin, Operator, OwnAccount, Public, SignedIn,
};
use crate::auth::{oidc, sign_in};
use crate::boxed_handler::route;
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
use ringfort_admin_api::rights::Right;

#[rustfmt::skip]
pub(crate) fn table() -> RouteTable {
    RouteTable::default()
        .add(Public, route!(sign_in::methods))
        .add(Public, route!(sign_in::create))
        .add(Public, route!(sign_in::delete))
        .add(Public, route!(oidc::start))

        .add(SignedIn, route!(sign_in::show))
        .add(SignedIn, route!(openapi::show))
        .add(SignedIn, route!(openapi::operations))
        .add(SignedIn, route!(policy_validation::validate))
        .add(SignedIn, route!(policy::explain_self))

        // The gateway applies the caller's policies to these.
        .add(SignedIn, route!(proxy::list_buckets))
        .add_with(Limits::STREAM, SignedIn, route!(proxy::bucket))
        .add(SignedIn, route!(proxy::iam))
        .add(SignedIn, route!(share::create))

        .add(OwnAccount(Right::ReadAccounts), route!(quotas::accounts))
        .add(OwnAccount(Right::ReadAccounts), route!(buckets::list))
        .add(OwnAccount(Right::ReadAccounts), route!(keys::list))
        .add(OwnAccount(Right::ManageAccounts), route!(keys::create))
        .add(OwnAccount(Right::ManageAccounts), route!(keys::set_status))
        .add(OwnAccount(Right::ManageAccounts), route!(keys::delete))
        .add(AccountInPath(Right::ReadAccounts), route!(identities::list))
        .add(AccountInPath(Right::ManageAccounts), route!(identities::change))
        .add(AccountInPath(Right::ReadAccounts), route!(roles::list))
        .add(AccountInPath(Right::ReadAccounts), route!(roles::show))
        .add(AccountInPath(Right::ManageAccounts), route!(roles::create))
        .add(AccountInPath(Right::ManageAccounts), route!(roles::delete))

        .add(Bucket(Right::ReadAccounts, "s3:ListBucket"), route!(buckets::info))
        .add(Bucket(Right::ReadAccounts, "s3:GetLifecycleConfiguration"), route!(lifecycle::rules))
        .add(Bucket(Right::InspectObjects, "s3:ListBucketVersions"), route!(lifecycle::preview))
        .add(BucketAdmin(Right::ReadAccounts), route!(feed::show))
        .add(BucketAdmin(Right::InspectObjects), route!(feed::events))
        .add(BucketAdmin(Right::ReadAccounts), route!(policy::explain))

        .add(Operator(Right::ManageAccounts), route!(buckets::create))
        .add(Operator(Right::ReadCluster), route!(status::status))
        .add(Operator(Right::ReadCluster), route!(health::doctor))
        .add(Operator(Right::ReadCluster), route!(jobs::list))
        .add(Operator(Right::ReadCluster), route!(traffic::show))
        .add(Operator(Right::ReadCluster), route!(layout::show))
        .add(Operator(Right::ReadCluster), route!(layout::plan))
        .add(Operator(Right::ChangeLayout), route!(layout::change))
        .add(Operator(Right::ReadCluster), route!(kms::list))
        .add(Operator(Right::ManageKms), route!(kms::create))
        .add(Operator(Right::ManageKms), route!(kms::rotate))
        .add(Operator(Right::ManageKms), route!(kms::export))
        .add_with(Limits::KEY_FILE, Operator(Right::ManageKms), route!(kms::confirm_export))
        .add_with(Limits::KEY_FILE, Operator(Right::ManageKms), route!(kms::import))
        .add(Operator(Right::ReadCluster), route!(scrub::show))
        .add(Operator(Right::Maintain), route!(scrub::start))
        .add(Operator(Right::ReadCluster), route!(repair::show_repair))
        .add(Operator(Right::Maintain), route!(repair::start_repair))
        .add(Operator(Right::Maintain), route!(feed::change))
        .add(Operator(Right::InspectObjects), route!(verify::page))
        .add_with(Limits::BUCKET_RESTORE, Operator(Right::RestoreObjects), route!(bucket_restore::page))

        .add(Operator(Right::ReadCluster), route!(rewrite::list))
        .add(Operator(Right::ManageKms), route!(rewrite::start))
        .add(Operator(Right::ManageKms), route!(rewrite::cancel))
        .add(Operator(Right::ManageKms), route!(rewrite::preview_relocation))
        .add(Operator(Right::ManageKms), route!(rewrite::key_usage))

        .add(Operator(Right::ReadCluster), route!(import::list))
        .add(Operator(Right::ReadCluster), route!(import::show))
        .add(Operator(Right::InspectObjects), route!(import::report))
        .add_with(Limits::RESTORE, Operator(Right::Import), route!(import::start))
        .add(Operator(Right::Import), route!(import::change))

        .add(Operator(Right::ReadCluster), route!(replication::list_remotes))
        .add(Operator(Right::ManageReplication), route!(replication::add_remote))
        .add(Operator(Right::ManageReplication), route!(replication::test_remote))
        .add(Operator(Right::ManageReplication), route!(replication::remove_remote))
        .add(Operator(Right::ReadCluster), route!(replication::list))
        .add(Operator(Right::ReadCluster), route!(replication::show))
        .add(Operator(Right::ManageReplication), route!(replication::add))
        .add(Operator(Right::ManageReplication), route!(replication::change))
        .add(Operator(Right::InspectObjects), route!(replication::parked))
        .add(Operator(Right::InspectObjects), route!(replication::compare))

        .add(Operator(Right::ReadCluster), route!(tiers::list))
        .add(Operator(Right::ReadCluster), route!(tiers::show))
        .add(Operator(Right::ManageTiers), route!(tiers::add))
        .add(Operator(Right::ManageTiers), route!(tiers::change))
        .add(Operator(Right::ManageTiers), route!(tiers::remove))

        .add(Operator(Right::ReadCluster), route!(targets::list))
        .add(Operator(Right::ManageTargets), route!(targets::add))
        .add(Operator(Right::ManageTargets), route!(targets::test))
        .add(Operator(Right::ManageTargets), route!(targets::remove))

        .add(Operator(Right::SetLimits), route!(quotas::set_of_account))
        .add(Operator(Right::SetLimits), route!(quotas::set_of_bucket))
        .add(Operator(Right::SetLimits), route!(rate_limits::set_of_bucket))
        .add(Operator(Right::SetLimits), route!(rate_limits::set_of_key))

        .add(Operator(Right::ManageJoinTokens), route!(tokens::create))
        .add(Operator(Right::ManageJoinTokens), route!(tokens::revoke))

        .add(Operator(Right::Backup), route!(backup::layout))
        .add(Operator(Right::Backup), route!(backup::registers))
        .add(Operator(Right::Backup), route!(backup::objects))
        .add_with(Limits::RESTORE, Operator(Right::Restore), route!(backup::restore))
        .add_with(Limits::RESTORE, Operator(Right::Restore), route!(backup_tiered::restore_tiered))

        .add(Operator(Right::ReadCluster), route!(recovery::history))
        .add(Operator(Right::Recover), route!(recovery::plan))
        .add(Operator(Right::Recover), route!(recovery::carry_out))
}
