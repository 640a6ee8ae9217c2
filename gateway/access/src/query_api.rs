//! AWS's query APIs, IAM and STS, on the S3 listener: the form `Action=…&Version=…` in the body or the URL of a request to `/`,
//! signed for the service that is meant (<https://docs.aws.amazon.com/IAM/latest/UserGuide/programming.html>).
//!
//! This module has the form, the replies and the errors that both share. `ringfort_gateway::server` reads the form, checks its
//! signature and picks the service. What an action does, and who may ask for it, is up to its service.

mod error;
mod form;
mod reply;

pub use error::QueryError;
pub use form::{FORM_BYTES_MAX, QueryParameters};
pub use reply::{Reply, answer, refusal};

use crate::IdentityService;
use crate::authorization::RequestFacts;
use futures_util::future::BoxFuture;
use http::HeaderMap;
use http::header::{REFERER, USER_AGENT};
use ringfort_catalog::AccessKey;
use ringfort_policy::Context;
use ringfort_s3::origin::Origin;
use ringfort_s3::sigv4::SignatureInfo;
use std::sync::Arc;

/// An action: AWS's name for it, the parameters that it takes, and its handler.
pub type Action = (&'static str, &'static [&'static str], Handler);
type Handler = for<'a> fn(&'a QueryRequest) -> BoxFuture<'a, Result<Reply, QueryError>>;

/// A request whose form is read, and whose signature is right.
pub struct QueryRequest {
    pub service: Arc<IdentityService>,
    pub form: QueryParameters,
    /// Whose signature it has; `None`: nobody's, which only STS lets in, for some actions.
    pub key: Option<Arc<AccessKey>>,
    pub headers: HeaderMap,
    pub origin: Origin,
    pub request_id: String,
}

impl QueryRequest {
    /// The handler of the named action, and the call without the parameters and headers that this action does not take. Policies,
    /// the handler and the audit log all get this one result, so none of them can see a value that the others ignore.
    ///
    /// # Errors
    /// `InvalidAction`, or `ValidationError`.
    pub fn select(&self, actions: &[Action], name: &str) -> Result<(Handler, Self), QueryError> {
        let found = actions.iter().find(|(known, ..)| *known == name);
        let (_, parameters, handler) =
            found.ok_or_else(|| QueryError::no_such_action(&self.form))?;
        let mut headers = HeaderMap::new();
        for name in [REFERER, USER_AGENT] {
            for value in self.headers.get_all(&name) {
                if headers
                    .insert(&name, value.clone())
                    .is_some_and(|other| other != value)
                {
                    return Err(QueryError::invalid(format!(
                        "The header {name} was given more than once"
                    )));
                }
            }
        }
        let call = Self {
            service: Arc::clone(&self.service),
            form: self.form.only(parameters)?,
            key: self.key.clone(),
            headers,
            origin: self.origin,
            request_id: self.request_id.clone(),
        };
        Ok((*handler, call))
    }

    /// The condition values for a request to a resource of this account that has these tags.
    pub fn context(
        &self,
        requester: Option<&AccessKey>,
        account: &str,
        tags: &[(String, String)],
    ) -> Context {
        let mut context = self.facts(requester).context_in(account);
        for (name, value) in tags {
            context.add(&format!("aws:ResourceTag/{name}"), value);
            context.add(&format!("iam:ResourceTag/{name}"), value);
        }
        context
    }

    pub fn now_ms(&self) -> u64 {
        self.service.now_ms()
    }

    /// What policies can ask about it. `requester`: whoever is judged, if it has an access key.
    pub fn facts<'a>(&'a self, requester: Option<&'a AccessKey>) -> RequestFacts<'a> {
        RequestFacts {
            requester,
            signing: SignatureInfo::default(),
            is_presigned: false,
            is_form: false,
            headers: &self.headers,
            origin: self.origin,
            now_ms: self.now_ms(),
            region: self.service.catalog().region(),
        }
    }
}
