//! AWS's query APIs, IAM and STS, on the S3 listener: `POST /` with the form `Action=…&Version=…`, signed for the service that
//! is meant (<https://docs.aws.amazon.com/IAM/latest/UserGuide/programming.html>).
//!
//! Here are the form, the answers and the errors that both share, and who of them gets a request. [`crate::server`] has read
//! the form and checked its signature before. What an action does, and who may ask for it, is up to its service.

mod error;
mod form;
mod reply;

pub(crate) use error::QueryError;
pub(crate) use form::{FORM_BYTES_MAX, Form};
pub(crate) use reply::{Reply, answer, refusal};

use crate::authorization::Facts;
use crate::catalog::AccessKey;
use crate::iam;
use crate::origin::Origin;
use crate::s3::query::Query;
use crate::s3::sigv4::{Service, Signing};
use crate::state::Gateway;
use crate::sts;
use http::HeaderMap;
use std::sync::Arc;

/// A request whose form is read, and whose signature is right.
pub(crate) struct QueryCall {
    pub(crate) gateway: Arc<Gateway>,
    pub(crate) form: Form,
    /// Whose signature it has; `None`: nobody's, which only STS lets in, for some actions.
    pub(crate) key: Option<Arc<AccessKey>>,
    pub(crate) headers: HeaderMap,
    pub(crate) origin: Origin,
    pub(crate) request_id: String,
}

impl QueryCall {
    pub(crate) fn now_ms(&self) -> u64 {
        self.gateway.coordinator().environment().now_ms()
    }

    /// What policies can ask about it. `requester`: whoever is judged, if it has an access key; `none`: a query without parameters,
    /// for they are in the form.
    pub(crate) fn facts<'a>(
        &'a self,
        requester: Option<&'a AccessKey>,
        none: &'a Query,
    ) -> Facts<'a> {
        Facts {
            requester,
            signing: Signing::default(),
            is_presigned: false,
            is_form: false,
            keeps_tags: false,
            headers: &self.headers,
            query: none,
            address: self.origin.address,
            is_encrypted: self.origin.is_secure,
            now_ms: self.now_ms(),
            region: &self.gateway.config().region,
        }
    }
}

/// The actions of a service, by AWS's names.
const fn actions(service: Service) -> &'static [&'static str] {
    match service {
        Service::Iam => iam::ACTIONS,
        Service::Sts => sts::ACTIONS,
        Service::S3 => &[],
    }
}

/// The name of the action that a form asks for, if the service has it.
pub(crate) fn action_of(service: Service, form: &Form) -> Option<&'static str> {
    let asked = form.get("Action")?;
    let mut actions = actions(service).iter().copied();
    actions.find(|action| *action == asked)
}

/// Does what the form asks; `action` is from [`action_of`].
///
/// # Errors
/// What the client is told.
pub(crate) async fn run(
    service: Service,
    action: &'static str,
    call: &QueryCall,
) -> Result<Reply, QueryError> {
    match service {
        Service::Iam => iam::run(action, call).await,
        Service::Sts => sts::run(action, call).await,
        Service::S3 => Err(QueryError::no_such_action(&call.form)),
    }
}
