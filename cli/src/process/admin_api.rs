//! The admin API, as every kind of process serves it.

use axum::Router;
use ringfort_admin_server::{AdminAccess, JoinTokens, by_the_control_set};
use ringfort_gateway::Gateway;
use std::sync::Arc;

/// Its routes. Only a process that admits members has `join_tokens`.
pub(super) fn router(
    gateway: &Arc<Gateway>,
    access: AdminAccess,
    join_tokens: Option<JoinTokens>,
) -> Router {
    ringfort_admin_server::router(
        gateway.catalog().clone(),
        gateway.config().lifecycle_day,
        access,
        join_tokens,
        Some(by_the_control_set(Arc::clone(gateway.coordinator()))),
    )
}
