//! Builds the router from a table in which each route has a rule, limits and a description.

use crate::auth::authenticate;
use crate::auth::rule::Rule;
use crate::caller::{Caller, Client};
use crate::error::{ApiError, BodyLimit};
use crate::handler::{BoundHandler, bind};
use crate::{AdminState, layers, site};
use axum::error_handling::HandleErrorLayer;
use axum::extract::{DefaultBodyLimit, FromRequestParts, State};
use axum::middleware::{from_fn, from_fn_with_state, map_response_with_state};
use axum::{BoxError, Extension, Router};
use ringfort_admin_api::bucket_restore::BUCKET_RESTORE_TIMEOUT;
use ringfort_admin_api::endpoint::Endpoint;
use ringfort_kms::KeyFile;
use serde::Serialize;
use std::time::Duration;
use tower::ServiceBuilder;
use tower::limit::GlobalConcurrencyLimitLayer;

/// How many requests to one operator route run at once; the others wait. Most of these routes call every node.
const CONCURRENT_REQUESTS_MAX: usize = 16;

/// What one request may cost.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// For bodies that are read into memory.
    body_bytes: usize,
    /// Until the response's head.
    timeout: Duration,
}

impl Limits {
    const DEFAULT: Self = Self {
        body_bytes: 256 << 10,
        timeout: Duration::from_mins(5),
    };
    /// A restore or an import sends many buckets and keys at once.
    pub(crate) const RESTORE: Self = Self {
        body_bytes: 64 << 20,
        timeout: Duration::from_hours(1),
    };
    /// The largest export of KMS keys, in JSON, where each line break takes two bytes.
    pub(crate) const KEY_FILE: Self = Self {
        body_bytes: KeyFile::EXPORTED_KEYS_MAX * (KeyFile::LINE_BYTES_MAX + 1)
            + Self::DEFAULT.body_bytes,
        ..Self::DEFAULT
    };
    pub(crate) const BUCKET_RESTORE: Self = Self {
        timeout: BUCKET_RESTORE_TIMEOUT,
        ..Self::DEFAULT
    };
    /// The gateway limits the size of uploads, and ends those that stall.
    pub(crate) const STREAM: Self = Self {
        body_bytes: 0,
        timeout: Duration::from_hours(24),
    };
}

pub(crate) struct Route {
    pub(crate) rule: Rule,
    pub(crate) handler: BoundHandler,
    limits: Limits,
    is_followed: bool,
}

#[derive(Default)]
pub(crate) struct RouteTable(pub(crate) Vec<Route>);

impl RouteTable {
    /// Adds the endpoint that the handler takes as its third argument. See [`bind`].
    pub(crate) fn add<Context, E, Answer>(
        self,
        rule: Rule,
        handler: impl Fn(Context, Caller, E) -> Answer + Copy + Send + Sync + 'static,
    ) -> Self
    where
        Context: FromRequestParts<AdminState> + Send + 'static,
        E: Endpoint<Response: Serialize> + Send + 'static,
        Answer: Future<Output = Result<E::Response, ApiError>> + Send + 'static,
    {
        self.add_plain(rule, bind(handler))
    }

    /// Adds an ordinary handler of axum with `#[utoipa::path]`, for a route that is public, sets cookies or speaks no JSON.
    pub(crate) fn add_plain(mut self, rule: Rule, handler: BoundHandler) -> Self {
        self.0.push(Route {
            rule,
            handler,
            limits: Limits::DEFAULT,
            is_followed: false,
        });
        self
    }

    /// Sets the limits of the route that was added last.
    pub(crate) fn with(mut self, limits: Limits) -> Self {
        if let Some(route) = self.0.last_mut() {
            route.limits = limits;
        }
        self
    }

    /// Says that the route which was added last changes what a paired site follows.
    pub(crate) fn followed(mut self) -> Self {
        if let Some(route) = self.0.last_mut() {
            route.is_followed = true;
        }
        self
    }

    pub(crate) fn into_router(self, state: AdminState) -> Router {
        let mut router = Router::new();
        for Route {
            rule,
            handler: (_, paths, mut methods),
            limits,
            is_followed,
        } in self.0
        {
            if is_followed {
                methods = methods.route_layer(map_response_with_state(state.clone(), site::warn));
            }
            if let Rule::Operator(_) | Rule::Or(_, Rule::Operator(_)) = rule {
                methods =
                    methods.route_layer(GlobalConcurrencyLimitLayer::new(CONCURRENT_REQUESTS_MAX));
            }
            let methods = methods.route_layer(
                ServiceBuilder::new()
                    .layer(from_fn_with_state((state.clone(), rule), layers::authorize))
                    .layer(HandleErrorLayer::new(timed_out))
                    .timeout(limits.timeout)
                    .layer(Extension(BodyLimit(limits.body_bytes)))
                    .layer(DefaultBodyLimit::max(limits.body_bytes)),
            );
            for path in paths.paths.keys() {
                router = router.route(path, methods.clone());
            }
        }
        router
            .method_not_allowed_fallback(method_not_allowed)
            .fallback(no_such_route)
            .layer(from_fn_with_state(state.clone(), layers::audit))
            .layer(from_fn(layers::isolate))
            .with_state(state)
    }
}

async fn timed_out(_: BoxError) -> ApiError {
    ApiError::timed_out()
}

async fn method_not_allowed(
    State(state): State<AdminState>,
    client: Client,
) -> Result<(), ApiError> {
    authenticate(&state, client).await?;
    Err(ApiError::method_not_allowed())
}

async fn no_such_route(State(state): State<AdminState>, client: Client) -> Result<(), ApiError> {
    authenticate(&state, client).await?;
    Err(ApiError::no_such_route())
}
