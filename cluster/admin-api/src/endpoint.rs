//! Declares a route of the admin API once, for the client, the server and the OpenAPI document.
//!
//! Left out: who may call the route, and how much a request may cost. The server's route table says that.

mod description;
mod encoding;

pub use description::{Description, NamedSchema};
pub use encoding::{EncodedRequest, segment};
pub use http::StatusCode;

use serde::de::DeserializeOwned;
use std::time::Duration;

/// The HTTP methods that endpoints use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Reads. The audit log records only refusals.
    GET,
    /// Defines or replaces.
    PUT,
    /// Creates, acts, or reads with a body.
    POST,
    /// Removes.
    DELETE,
}

/// A request to one route. [`endpoints!`](crate::endpoints) writes the implementations.
pub trait Endpoint: Sized {
    /// The HTTP method.
    const METHOD: Method;
    /// The path, with its parameters in braces.
    const PATH: &'static str;
    /// The status of a success.
    const STATUS: StatusCode = StatusCode::OK;
    /// How long the client waits for the response.
    const TIMEOUT: Duration = Duration::from_secs(30);
    /// Whether the request has a JSON body. The server reads no other body.
    const HAS_BODY: bool;

    /// The JSON body of a success.
    type Response;

    /// The request as the client sends it.
    ///
    /// # Errors
    /// The query or the body has no form in JSON.
    fn encode(&self) -> serde_json::Result<EncodedRequest>;

    /// The request as the handler gets it.
    ///
    /// # Errors
    /// The reader refuses a part of the request.
    fn decode<Reader: RequestReader>(reader: &Reader) -> Result<Self, Reader::Error>;

    /// The route's part of the OpenAPI document.
    fn describe() -> Description;
}

/// The parts of a request that the server has received.
pub trait RequestReader {
    /// The server's refusal.
    type Error;

    /// A parameter of the path, percent-decoded.
    fn parameter(&self, name: &str) -> Result<String, Self::Error>;
    /// The query.
    fn query<T: DeserializeOwned>(&self) -> Result<T, Self::Error>;
    /// The JSON body.
    fn body<T: DeserializeOwned>(&self) -> Result<T, Self::Error>;
}

/// Declares routes. This declaration:
///
/// ```text
/// /// Tests and defines a tier.
/// pub PutTier(name): PUT "/admin/v1/tiers/{name}",
///     body: AddTier, response: TierInfo;
/// ```
///
/// defines `pub struct PutTier { pub name: String, pub body: AddTier }`, and makes it an [`Endpoint`]. A client passes that struct to
/// [`call`](crate::client::AdminClient::call), and the handler gets it as an argument. The comment becomes the summary in OpenAPI.
///
/// Name an endpoint by its method and its resource. After the path come, in this order:
///
/// | Key | Value | Default |
/// |---|---|---|
/// | `query` | a struct that derives `IntoParams`, with strings, numbers and booleans | none |
/// | `body` | a type that derives `ToSchema` | none |
/// | `response` | a type that derives `ToSchema` | required |
/// | `status` | a constant of [`StatusCode`] | `OK` |
/// | `timeout` | how long the client waits | 30 seconds |
#[macro_export]
macro_rules! endpoints {
    ($(
        $(#[doc = $doc:literal])+
        $vis:vis $name:ident $(($($parameter:ident),+))?: $method:ident $path:literal
        $(, query: $query:ty)?
        $(, body: $body:ty)?
        , response: $response:ty
        $(, status: $status:ident)?
        $(, timeout: $timeout:expr)?;
    )+) => {$(
        $(#[doc = $doc])+
        $vis struct $name {
            $($($vis $parameter: String,)+)?
            $($vis query: $query,)?
            $($vis body: $body,)?
        }

        impl $crate::endpoint::Endpoint for $name {
            const METHOD: $crate::endpoint::Method = $crate::endpoint::Method::$method;
            const PATH: &'static str = $path;
            $(const STATUS: $crate::endpoint::StatusCode = $crate::endpoint::StatusCode::$status;)?
            $(const TIMEOUT: std::time::Duration = $timeout;)?
            const HAS_BODY: bool = !stringify!($($body)?).is_empty();

            type Response = $response;

            fn encode(&self) -> serde_json::Result<$crate::endpoint::EncodedRequest> {
                // `format!` makes the compiler check that the parameters are those of the path.
                let path = format!($path $($(, $parameter = $crate::endpoint::segment(&self.$parameter))+)?);
                let request = $crate::endpoint::EncodedRequest::new(Self::METHOD, path)
                    $(.with_query::<$query>(&self.query)?)?
                    $(.with_body::<$body>(&self.body)?)?;
                Ok(request)
            }

            fn decode<Reader: $crate::endpoint::RequestReader>(_reader: &Reader) -> Result<Self, Reader::Error> {
                Ok(Self {
                    $($($parameter: _reader.parameter(stringify!($parameter))?,)+)?
                    $(body: _reader.body::<$body>()?,)?
                    $(query: _reader.query::<$query>()?,)?
                })
            }

            fn describe() -> $crate::endpoint::Description {
                $crate::endpoint::Description::new(&[$($doc),+])
                    $(.with_query::<$query>())?
                    $(.with_body::<$body>())?
                    .with_response::<$response>(Self::STATUS)
            }
        }
    )+};
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{DeleteKey, GetStatus, PostToken};
    use crate::replication::{GetRetryQueue, RetryQueueQuery};
    use crate::role::GetRole;
    use crate::target::{DeleteTarget, RemoveQuery};
    use crate::tier::{ChangeTier, PostTierAction, TierAction};
    use serde_json::json;

    fn sent(endpoint: impl Endpoint) -> String {
        let request = endpoint.encode().unwrap();
        let body = String::from_utf8(request.body).unwrap();
        format!("{} {} {body}", request.method, request.path_and_query)
    }

    #[test]
    fn each_parameter_stays_one_segment_of_the_path() {
        assert_eq!(sent(GetStatus {}), "GET /admin/v1/status ");
        let id = "..".to_owned();
        assert_eq!(sent(DeleteKey { id }), "DELETE /admin/v1/keys/%2E%2E ");
        let role = GetRole {
            account: "a/b".to_owned(),
            name: "c?{name}".to_owned(),
        };
        assert_eq!(sent(role), "GET /admin/v1/roles/a%2Fb/c%3F%7Bname%7D ");
    }

    #[test]
    fn a_query_is_encoded_and_leaves_out_what_is_absent() {
        let page = |after: Option<&str>| {
            sent(GetRetryQueue {
                bucket: "b".to_owned(),
                query: RetryQueueQuery {
                    target: "r/b".to_owned(),
                    after: after.map(str::to_owned),
                },
            })
        };
        assert_eq!(
            page(None),
            "GET /admin/v1/replication/b/parked?target=r%2Fb "
        );
        let next = page(Some("a&b c"));
        assert!(next.contains("after=a%26b%20c"), "{next}");
        assert_eq!(next.matches(['?', '&']).collect::<String>(), "?&");
        for (force, query) in [(None, ""), (Some(true), "?force=true")] {
            let removal = DeleteTarget {
                name: "t".to_owned(),
                query: RemoveQuery { force },
            };
            assert_eq!(sent(removal), format!("DELETE /admin/v1/targets/t{query} "));
        }
    }

    #[test]
    fn a_body_is_json() {
        let test = PostTierAction {
            name: "COLD".to_owned(),
            body: ChangeTier {
                action: TierAction::Test,
            },
        };
        assert_eq!(sent(test), r#"POST /admin/v1/tiers/COLD {"action":"test"}"#);
    }

    #[test]
    fn a_description_has_the_comment_the_types_and_the_status() {
        let description = PostToken::describe();
        let json_of = |name: &str| json!({ "application/json": { "schema": { "$ref": format!("#/components/schemas/{name}") } } });
        let expected = json!({
            "summary": "Creates a join token.",
            "requestBody": { "content": json_of("CreateToken"), "required": true },
            "responses": { "201": { "content": json_of("CreatedToken") } },
        });
        assert_eq!(json!(description.operation), expected);
        for name in ["CreateToken", "CreatedToken", "TokenRole"] {
            assert!(description.schemas.iter().any(|it| it.0 == name), "{name}");
        }
    }
}
