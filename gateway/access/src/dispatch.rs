//! Routes a query request to IAM or STS.

use crate::query_api::{self, QueryError, QueryParameters, QueryRequest, Reply};
use crate::{iam, sts};
use ringfort_s3::sigv4::Service;

/// The actions of a service, by AWS's names.
const fn actions(service: Service) -> &'static [query_api::Action] {
    match service {
        Service::Iam => iam::ACTIONS,
        Service::Sts => sts::ACTIONS,
        Service::S3 | Service::MinioAdmin => &[],
    }
}

/// The name of the action that a form asks for, if the service has it.
pub fn action_of(service: Service, form: &QueryParameters) -> Option<&'static str> {
    let asked = form.get("Action")?;
    let mut actions = actions(service).iter().map(|(name, ..)| *name);
    actions.find(|action| *action == asked)
}

/// Passes the call to its service. `action` comes from [`action_of`].
pub async fn dispatch(
    service: Service,
    action: &'static str,
    call: &QueryRequest,
) -> Result<Reply, QueryError> {
    match service {
        Service::Iam => iam::run(action, call).await,
        Service::Sts => sts::run(action, call).await,
        Service::S3 | Service::MinioAdmin => Err(QueryError::no_such_action(&call.form)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;
