//! AWS's query APIs, IAM and STS, on the S3 listener: `POST /` with the form `Action=…&Version=…`, signed for the service that
//! is meant (<https://docs.aws.amazon.com/IAM/latest/UserGuide/programming.html>).
//!
//! This module has the form, the replies and the errors that both share. [`crate::server`] reads the form, checks its
//! signature and picks the service. What an action does, and who may ask for it, is up to its service.

mod error;
mod form;
mod reply;

pub(crate) use error::QueryError;
pub(crate) use form::{FORM_BYTES_MAX, Form};
pub(crate) use reply::{Reply, answer, refusal};

use crate::authorization::Facts;
use crate::catalog::AccessKey;
use crate::origin::Origin;
use crate::s3::query::Query;
use crate::s3::sigv4::Signing;
use crate::state::Gateway;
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
