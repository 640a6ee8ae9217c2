//! Applies the store's [rule for leading slashes](ringfort_catalog::LeadingSlash) to the keys that a request names.

use super::RequestContext;
use ringfort_catalog::LeadingSlash;
use ringfort_catalog::failure::refusal;
use ringfort_s3::error::{ErrorCode, S3Error};
use ringfort_s3::names::object_key;
use ringfort_s3::operation::Operation;
use ringfort_types::id::ObjectKey;

impl RequestContext {
    /// Replaces the request's key and copy source with the names under which they are stored. This must happen before
    /// authorization.
    pub(super) async fn resolve_keys(&mut self) -> Result<(), S3Error> {
        if let Some(stored) = self.other_name(self.routed.key.as_ref()).await? {
            // Refuse a replication request instead of changing its key, because the version would end up in the history of
            // another key.
            if matches!(self.routed.operation, Operation::Replica(_)) {
                let why = LeadingSlash::UNREACHABLE;
                return Err(S3Error::with_message(ErrorCode::InvalidArgument, why));
            }
            self.routed.key = Some(stored);
        }
        let source = self.parameters.copy_source.as_ref().map(|it| &it.key);
        let stored = self.other_name(source).await?;
        if let (Some(source), Some(stored)) = (&mut self.parameters.copy_source, stored) {
            source.key = stored;
        }
        Ok(())
    }

    async fn other_name(&self, key: Option<&ObjectKey>) -> Result<Option<ObjectKey>, S3Error> {
        let key = key.map_or("", ObjectKey::as_str);
        let stored = self.gateway.catalog().without_dropped_slash(key).await;
        let stored = stored.map_err(|error| refusal(&error.into()))?;
        stored.map(|it| object_key(it.to_owned())).transpose()
    }
}
