//! Hides the type of a handler's future from axum, for the sake of build time.
//!
//! axum's `Handler` requires a `Send` future, and the compiler proves that again at each use of the trait. For the deeply nested
//! futures of our handlers, that takes as long as the rest of this crate.

use crate::AdminState;
use axum::extract::{FromRequest, Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use futures_util::future::BoxFuture;
use std::sync::Arc;
use utoipa::openapi::HttpMethod;
use utoipa_axum::PathItemExt as _;

/// Like `utoipa_axum::routes!`, for one handler.
macro_rules! route {
    ($handler:path) => {{
        let mut schemas = Vec::new();
        let (path, operation, methods) = utoipa_axum::routes!(@resolve_types $handler : schemas);
        let router = $crate::boxed_handler::BoxedHandler::new($handler).on(&methods);
        let mut paths = utoipa::openapi::Paths::new();
        paths.add_path_operation(&path, methods, operation);
        (schemas, paths, router)
    }};
}
pub(crate) use route;

/// A function whose arguments come as a tuple.
pub(crate) trait TupleFn<Arguments> {
    type Output;

    fn apply(self, arguments: Arguments) -> Self::Output;
}

macro_rules! tuple_fns {
    ($(($($name:ident: $type:ident),*))*) => {$(
        impl<Function: FnOnce($($type),*) -> Output, Output, $($type),*> TupleFn<($($type,)*)> for Function {
            type Output = Output;

            fn apply(self, ($($name,)*): ($($type,)*)) -> Output {
                self($($name),*)
            }
        }
    )*};
}
tuple_fns! {
    ()
    (a: A)
    (a: A, b: B)
    (a: A, b: B, c: C)
    (a: A, b: B, c: C, d: D)
    (a: A, b: B, c: C, d: D, e: E)
    (a: A, b: B, c: C, d: D, e: E, f: F)
}

#[derive(Clone)]
pub(crate) struct BoxedHandler(
    Arc<dyn Fn(AdminState, Request) -> BoxFuture<'static, Response> + Send + Sync>,
);

impl BoxedHandler {
    pub(crate) fn new<Handler, Extractors, Marker>(handler: Handler) -> Self
    where
        Handler: TupleFn<Extractors> + Copy + Send + Sync + 'static,
        Handler::Output: Future<Output: IntoResponse> + Send,
        Extractors: FromRequest<AdminState, Marker> + Send,
    {
        Self(Arc::new(move |state, request| {
            Box::pin(async move {
                let extracted = match Extractors::from_request(request, &state).await {
                    Ok(extracted) => extracted,
                    Err(rejection) => return rejection.into_response(),
                };
                handler.apply(extracted).await.into_response()
            })
        }))
    }

    pub(crate) fn on(self, methods: &[HttpMethod]) -> MethodRouter<AdminState> {
        let handler = move |State(state), request: Request| self.0(state, request);
        methods.iter().fold(MethodRouter::new(), |router, method| {
            router.on(method.to_method_filter(), handler.clone())
        })
    }
}
