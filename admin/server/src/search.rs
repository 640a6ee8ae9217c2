//! Searches a page of a bucket's keys, within the caller's rights.

use crate::AdminState;
use crate::caller::Caller;
use crate::error::ApiError;
use crate::policy::allows_request;
use ringfort_admin_api::policy::ExplainRequest;
use ringfort_admin_api::rights::Right;
use ringfort_admin_api::search::{PostSearch, SearchPage};
use ringfort_catalog::failure::OperationError;
use ringfort_catalog::{Bucket, CatalogError};
use ringfort_objects::ATTEMPTS_MAX;
use ringfort_types::labels::Tags;

pub(crate) async fn page(
    state: AdminState,
    caller: Caller,
    PostSearch { name, body }: PostSearch,
) -> Result<SearchPage, ApiError> {
    body.check().map_err(ApiError::invalid)?;
    let objects = state.objects();
    for _ in 0..ATTEMPTS_MAX {
        let bucket = state.catalog.require_bucket(&name).await?;
        let rights = SearchRights {
            state: &state,
            caller: &caller,
            bucket: &bucket,
        };
        if !rights.may_list("s3:ListBucket", &body.prefix) {
            return Err(ApiError::access_denied(format!(
                "{} needs s3:ListBucket for this bucket and prefix, or the right {}",
                caller.name(),
                Right::InspectObjects.action()
            )));
        }
        let may_read_tags = |key: &str, tags: &Tags| rights.may_read_tags(key, tags);
        match objects.search_page(&bucket, &body, &may_read_tags).await {
            Ok(page) => return Ok(page),
            Err(OperationError::BucketChanged) => {}
            Err(OperationError::Refused(error)) if error.status() < 500 => {
                return Err(ApiError::invalid(error.message));
            }
            Err(error) => return Err(ApiError::unavailable(error.describe())),
        }
    }
    Err(CatalogError::Busy.into())
}

/// A search shows what ListObjects and GetObjectTagging would.
pub(crate) struct SearchRights<'a> {
    pub(crate) state: &'a AdminState,
    pub(crate) caller: &'a Caller,
    pub(crate) bucket: &'a Bucket,
}

impl SearchRights<'_> {
    pub(crate) fn may_list(&self, action: &str, prefix: &str) -> bool {
        let conditions = vec![("s3:prefix".to_owned(), prefix.to_owned())];
        self.caller.has(Right::InspectObjects) || self.allows(action, None, conditions)
    }

    fn may_read_tags(&self, key: &str, tags: &Tags) -> bool {
        // `InspectObjects` covers only names. Whoever manages the bucket's account could create a key that reads the tags.
        let (caller, right) = (self.caller, Right::ManageAccounts);
        if caller.has(right) && caller.require_for(right, &self.bucket.owner).is_ok() {
            return true;
        }
        let conditions = tags
            .iter()
            .map(|(name, value)| (format!("s3:ExistingObjectTag/{name}"), value.clone()));
        self.allows("s3:GetObjectTagging", Some(key), conditions.collect())
    }

    fn allows(&self, action: &str, key: Option<&str>, conditions: Vec<(String, String)>) -> bool {
        let request = ExplainRequest {
            action: action.to_owned(),
            key: key.map(str::to_owned),
            conditions,
            ..ExplainRequest::default()
        };
        self.caller.key.as_deref().is_some_and(|requester| {
            let facts = self.caller.client.facts(self.state, requester);
            allows_request(&facts, self.bucket, &request)
        })
    }
}
