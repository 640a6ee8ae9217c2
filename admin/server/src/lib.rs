//! The admin API's handlers: state of the cluster, its layout, access keys, buckets, join tokens.
//!
//! Guarantees: nothing is answered without the bearer token; a refusal is a code and a sentence; an access key's secret appears
//! only when the key is created and in a backup. Not included: the listener, `/metrics` and `/health`, which the process mounts
//! alongside these routes.

mod access;
mod backup;
mod bad_disks;
mod buckets;
mod health;
mod identities;
mod keys;
mod layout;
mod lifecycle;
mod origin;
mod policy;
mod problem;
mod quotas;
mod rate_limits;
mod recovery;
mod repair;
mod roles;
mod scrub;
mod status;
mod tokens;
mod verify;

pub use access::{AdminAccess, hash_token};
pub use layout::{ChangeLayout, by_the_control_set};
pub use origin::AdminPeer;
pub use recovery::{Recover, recovery_router};
pub use tokens::{IssueToken, JoinTokens, RevokeJoinToken};

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::Uri;
use axum::middleware;
use axum::routing::{delete, get, post, put};
use problem::ProblemAnswer;
use ringfort_admin::backup::{
    BACKUP_LAYOUT_PATH, BACKUP_OBJECTS_PATH, BACKUP_REGISTERS_PATH, RESTORE_PATH,
};
use ringfort_admin::change::{LAYOUT_CHANGES_PATH, LAYOUT_PLAN_PATH};
use ringfort_admin::health::{DOCTOR_PATH, REPAIR_PATH};
use ringfort_admin::identity::IDENTITIES_PATH;
use ringfort_admin::layout::LAYOUT_PATH;
use ringfort_admin::lifecycle::{LIFECYCLE_PATH, PREVIEW_PATH};
use ringfort_admin::message::{
    BUCKETS_PATH, KEYS_PATH, SCRUB_PATH, STATUS_PATH, TOKEN_REVOKED_PATH, TOKENS_PATH,
};
use ringfort_admin::policy::EXPLAIN_PATH;
use ringfort_admin::quota::{ACCOUNTS_PATH, QUOTA_PATH};
use ringfort_admin::rate_limit::RATE_LIMIT_PATH;
use ringfort_admin::recovery::RECOVERY_PATH;
use ringfort_admin::role::ROLES_PATH;
use ringfort_admin::verify::VERIFY_PATH;
use ringfort_catalog::Catalog;
use ringfort_coordinator::Coordinator;
use std::sync::Arc;
use std::time::Duration;

/// The largest request is a key with a list of buckets, except for a restore, which sends all buckets and keys at once.
const BODY_MAX_BYTES: usize = 256 << 10;
const RESTORE_MAX_BYTES: usize = 64 << 20;

#[derive(Clone)]
struct Context {
    catalog: Catalog,
    coordinator: Arc<Coordinator>,
    /// What counts as a day for lifecycle rules.
    lifecycle_day: Duration,
    join_tokens: Option<JoinTokens>,
    change_layout: Option<ChangeLayout>,
}

/// The routes of the admin API. `join_tokens` is set only on storage nodes, and `change_layout` only if the process can reach
/// whoever decides the layout. A storage node adds its [`ringfort_wire::foreign::ForeignCalls`] as an extension, for `doctor`.
pub fn router(
    catalog: Catalog,
    lifecycle_day: Duration,
    access: AdminAccess,
    join_tokens: Option<JoinTokens>,
    change_layout: Option<ChangeLayout>,
) -> Router {
    let context = Context {
        coordinator: Arc::clone(catalog.coordinator()),
        catalog,
        lifecycle_day,
        join_tokens,
        change_layout,
    };
    let key_path = format!("{KEYS_PATH}/{{id}}");
    let role_path = format!("{ROLES_PATH}/{{account}}/{{name}}");
    let objects_path = format!("{BACKUP_OBJECTS_PATH}/{{name}}");
    let bucket_path = format!("{BUCKETS_PATH}/{{name}}");
    let lifecycle_path = format!("{bucket_path}/{LIFECYCLE_PATH}");
    let bucket_quota_path = format!("{bucket_path}/{QUOTA_PATH}");
    let account_quota_path = format!("{ACCOUNTS_PATH}/{{name}}/{QUOTA_PATH}");
    let key_limit_path = format!("{key_path}/{RATE_LIMIT_PATH}");
    let bucket_limit_path = format!("{bucket_path}/{RATE_LIMIT_PATH}");
    let preview_path = format!("{bucket_path}/{PREVIEW_PATH}");
    let explain_path = format!("{bucket_path}/{EXPLAIN_PATH}");
    Router::new()
        .route(STATUS_PATH, get(status::status))
        .route(KEYS_PATH, get(keys::list).post(keys::create))
        .route(&key_path, delete(keys::delete).put(keys::set_status))
        .route(&key_limit_path, put(rate_limits::set_of_key))
        .route(
            &format!("{IDENTITIES_PATH}/{{account}}"),
            get(identities::list).post(identities::change),
        )
        .route(
            &format!("{ROLES_PATH}/{{account}}"),
            get(roles::list).post(roles::create),
        )
        .route(&role_path, get(roles::show).delete(roles::delete))
        .route(BUCKETS_PATH, get(buckets::list))
        .route(&bucket_path, get(buckets::info))
        .route(&lifecycle_path, get(lifecycle::rules))
        .route(&preview_path, post(lifecycle::preview))
        .route(&bucket_quota_path, put(quotas::set_of_bucket))
        .route(&bucket_limit_path, put(rate_limits::set_of_bucket))
        .route(ACCOUNTS_PATH, get(quotas::accounts))
        .route(&account_quota_path, put(quotas::set_of_account))
        .route(&explain_path, post(policy::explain))
        .route(SCRUB_PATH, get(scrub::show).post(scrub::start))
        .route(VERIFY_PATH, post(verify::page))
        .route(DOCTOR_PATH, get(health::doctor))
        .route(
            REPAIR_PATH,
            get(repair::show_repair).post(repair::start_repair),
        )
        .route(BACKUP_LAYOUT_PATH, get(backup::layout))
        .route(BACKUP_REGISTERS_PATH, post(backup::registers))
        .route(&objects_path, post(backup::objects))
        .route(
            RESTORE_PATH,
            post(backup::restore).layer(DefaultBodyLimit::max(RESTORE_MAX_BYTES)),
        )
        .route(TOKENS_PATH, post(tokens::create))
        .route(TOKEN_REVOKED_PATH, post(tokens::revoke))
        .route(LAYOUT_PATH, get(layout::show))
        .route(LAYOUT_PLAN_PATH, post(layout::plan))
        .route(LAYOUT_CHANGES_PATH, post(layout::change))
        .method_not_allowed_fallback(async || ProblemAnswer::method_not_allowed())
        .fallback(
            async |uri: Uri| match uri.path().starts_with(RECOVERY_PATH) {
                true => ProblemAnswer::no_part_in_recovery(),
                false => ProblemAnswer::no_such_route(),
            },
        )
        .layer(DefaultBodyLimit::max(BODY_MAX_BYTES))
        // Before all routes, so that a caller without the token cannot even learn which routes exist.
        .layer(middleware::from_fn_with_state(access, access::check_token))
        .layer(middleware::from_fn(origin::audit_request))
        .with_state(context)
}
