//! Describes an endpoint in OpenAPI. The server adds what follows from the path and the access rule.

use http::StatusCode;
use utoipa::openapi::path::{Operation, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::{Content, Ref, RefOr, Required, ResponseBuilder, Schema};
use utoipa::{IntoParams, ToSchema};

const JSON: &str = "application/json";

/// A schema, and the name by which others refer to it.
pub type NamedSchema = (String, RefOr<Schema>);

/// An operation, and every schema that it refers to.
pub struct Description {
    /// The operation.
    pub operation: Operation,
    /// The schemas. One may appear several times.
    pub schemas: Vec<NamedSchema>,
}

impl Description {
    /// Takes the lines of a doc comment. The first paragraph is the summary.
    pub fn new(comment: &[&str]) -> Self {
        let lines: Vec<&str> = comment.iter().map(|line| line.trim()).collect();
        let comment = lines.join("\n");
        let mut paragraphs = comment.splitn(2, "\n\n").map(str::to_owned);
        let mut operation = Operation::new();
        operation.summary = paragraphs.next();
        operation.description = paragraphs.next();
        Self {
            operation,
            schemas: Vec::new(),
        }
    }

    /// Adds the parameters of the query.
    #[must_use]
    pub fn with_query<T: IntoParams>(mut self) -> Self {
        let parameters = T::into_params(|| Some(ParameterIn::Query));
        self.operation.parameters = Some(parameters.into_iter().map(RefOr::T).collect());
        self
    }

    /// Adds the request's body.
    #[must_use]
    pub fn with_body<T: ToSchema>(mut self) -> Self {
        let content = self.content(&T::name(), T::schema(), T::schemas);
        self.set_body(content);
        self
    }

    fn set_body(&mut self, content: Content) {
        let body = RequestBodyBuilder::new()
            .content(JSON, content)
            .required(Some(Required::True));
        self.operation.request_body = Some(RefOr::T(body.build()));
    }

    /// Adds the response to a request that succeeds.
    #[must_use]
    pub fn with_response<T: ToSchema>(mut self, status: StatusCode) -> Self {
        let content = self.content(&T::name(), T::schema(), T::schemas);
        self.set_response(status, content);
        self
    }

    fn set_response(&mut self, status: StatusCode, content: Content) {
        let response = ResponseBuilder::new().content(JSON, content);
        let responses = &mut self.operation.responses.responses;
        responses.insert(status.as_str().to_owned(), response.into());
    }

    /// Collects the schemas of a type, and refers to it.
    fn content(
        &mut self,
        name: &str,
        schema: RefOr<Schema>,
        add_parts: fn(&mut Vec<NamedSchema>),
    ) -> Content {
        self.schemas.push((name.to_owned(), schema));
        add_parts(&mut self.schemas);
        Content::new(Some(Ref::from_schema_name(name)))
    }
}
