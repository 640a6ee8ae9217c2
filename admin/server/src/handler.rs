//! Binds a handler to its [`Endpoint`]: reads the request, calls the handler and writes the response.
//!
//! For the sake of build time, axum sees only [`BoxedHandler`]. Its own `Handler` requires a `Send` future, and the compiler proves
//! that again at each use of the trait. For the deeply nested futures of our handlers, that doubles the time for this crate.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::{ApiError, BodyLimit};
use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::{JsonRejection, MissingJsonContentType};
use axum::extract::{FromRequest as _, FromRequestParts, Query, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, on};
use futures_util::future::BoxFuture;
use mime::Mime;
use ringfort_admin_api::endpoint::{Description, Endpoint, Method, RequestReader};
use ringfort_wire::blocking::spawn_blocking;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::convert::Infallible;
use std::sync::Arc;
use utoipa::openapi::{HttpMethod, Paths};
use utoipa_axum::PathItemExt as _;
use utoipa_axum::router::UtoipaMethodRouter;

/// A handler with its path, its method and its description.
pub(crate) type BoundHandler = UtoipaMethodRouter<AdminState>;

type Outcome = Result<Response, ApiError>;
type Started = Result<BoxFuture<'static, Outcome>, ApiError>;
type Start<Context> = Arc<dyn Fn(Context, Caller, &Received) -> Started + Send + Sync>;
type BoxedHandler = Arc<dyn Fn(AdminState, Request) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// Binds an `async fn(AdminState, Caller, E) -> Result<E::Response, ApiError>` to the endpoint `E`.
///
/// Any of axum's extractors can take the place of [`AdminState`]. It runs before the body is read.
pub(crate) fn bind<Context, E, Answer>(
    handler: impl Fn(Context, Caller, E) -> Answer + Copy + Send + Sync + 'static,
) -> BoundHandler
where
    Context: FromRequestParts<AdminState> + Send + 'static,
    E: Endpoint<Response: Serialize> + Send + 'static,
    Answer: Future<Output = Result<E::Response, ApiError>> + Send + 'static,
{
    // Only this closure is compiled for each endpoint.
    let start = move |context: Context, caller: Caller, received: &Received| -> Started {
        let endpoint = E::decode(received)?;
        Ok(Box::pin(async move {
            let response = handler(context, caller, endpoint).await?;
            respond(E::STATUS, serde_json::to_vec(&response))
        }))
    };
    let boxed = with_request::<Context>(E::HAS_BODY, Arc::new(start));
    describe_and_route(E::METHOD, E::PATH, E::describe(), boxed)
}

fn with_request<Context>(has_body: bool, start: Start<Context>) -> BoxedHandler
where
    Context: FromRequestParts<AdminState> + Send + 'static,
{
    Arc::new(move |state, request| {
        let start = Arc::clone(&start);
        Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            let context = match Context::from_request_parts(&mut parts, &state).await {
                Ok(context) => context,
                Err(rejection) => return Ok(rejection.into_response()),
            };
            let (caller, received) = receive(Request::from_parts(parts, body), has_body).await?;
            let answer = start(context, caller, &received)?;
            // A body can be large, and the handler can run for long.
            drop(received);
            answer.await
        })
    })
}

fn respond(status: StatusCode, json: serde_json::Result<Vec<u8>>) -> Outcome {
    let json = json.map_err(|why| ApiError::failed(why.to_string()))?;
    Ok((status, [(header::CONTENT_TYPE, "application/json")], json).into_response())
}

fn describe_and_route(
    method: Method,
    path: &str,
    description: Description,
    handler: BoxedHandler,
) -> BoundHandler {
    let method = match method {
        Method::GET => HttpMethod::Get,
        Method::PUT => HttpMethod::Put,
        Method::POST => HttpMethod::Post,
        Method::DELETE => HttpMethod::Delete,
    };
    let router: MethodRouter<AdminState> = on(
        method.to_method_filter(),
        move |State(state), request: Request| handler(state, request),
    );
    let mut paths = Paths::new();
    paths.add_path_operation(path, vec![method], description.operation);
    (description.schemas, paths, router)
}

impl FromRequestParts<Self> for AdminState {
    type Rejection = Infallible;

    /// If the request names the limit that it replaces, the handler's catalog overwrites no other.
    async fn from_request_parts(parts: &mut Parts, state: &Self) -> Result<Self, Infallible> {
        let seen = parts.headers.get("x-ringfort-replaces");
        let seen = seen.map(|it| String::from_utf8_lossy(it.as_bytes()));
        let mut state = state.clone();
        state.catalog = state.catalog.replacing(seen.as_deref());
        Ok(state)
    }
}

/// A request whose body is in memory.
struct Received {
    parameters: RawPathParams,
    uri: Uri,
    body: Bytes,
}

async fn receive(request: Request, has_body: bool) -> Result<(Caller, Received), ApiError> {
    let (mut parts, body) = request.into_parts();
    let caller = Caller::from_request_parts(&mut parts, &()).await?;
    let parameters = RawPathParams::from_request_parts(&mut parts, &()).await;
    let received = Received {
        parameters: parameters.map_err(|why| ApiError::invalid(why.body_text()))?,
        uri: parts.uri.clone(),
        body: match has_body {
            true => read_json(Request::from_parts(parts, body)).await?,
            false => Bytes::new(),
        },
    };
    Ok((caller, received))
}

/// Does what axum's `Json` does before it parses.
async fn read_json(request: Request) -> Result<Bytes, ApiError> {
    if !is_json(request.headers()) {
        return Err(malformed(MissingJsonContentType::default().into()));
    }
    let limit: Option<BodyLimit> = request.extensions().get().copied();
    let body = Bytes::from_request(request, &()).await;
    body.map_err(|why| ApiError::bad_body(why.status(), why.body_text(), limit))
}

fn is_json(headers: &HeaderMap) -> bool {
    let value = headers.get(header::CONTENT_TYPE);
    let parsed = value.and_then(|value| value.to_str().ok()?.parse::<Mime>().ok());
    parsed.is_some_and(|it| {
        it.type_() == mime::APPLICATION
            && (it.subtype() == mime::JSON || it.suffix() == Some(mime::JSON))
    })
}

fn malformed(why: JsonRejection) -> ApiError {
    ApiError::bad_body(why.status(), why.body_text(), None)
}

impl RequestReader for Received {
    type Error = ApiError;

    fn parameter(&self, name: &str) -> Result<String, ApiError> {
        let found = self.parameters.iter().find(|(it, _)| *it == name);
        let (_, value) = found.ok_or_else(ApiError::no_such_route)?;
        Ok(value.to_owned())
    }

    fn query<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        let query = Query::try_from_uri(&self.uri);
        Ok(query.map_err(|why| ApiError::invalid(why.body_text()))?.0)
    }

    fn body<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        Ok(Json::from_bytes(&self.body).map_err(malformed)?.0)
    }
}

/// Runs `think` off the threads that serve requests: a large layout takes a second to compute.
pub(crate) async fn off_thread<T: Send + 'static>(
    think: impl FnOnce() -> T + Send + 'static,
) -> Result<T, ApiError> {
    let answer = spawn_blocking(think).await;
    answer.map_err(|error| ApiError::failed(format!("cannot compute the layout: {error}")))
}
