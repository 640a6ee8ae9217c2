//! Who owns a bucket's objects, and therefore whether access control lists apply
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/about-object-ownership.html>).

use super::error::S3Error;
use http::HeaderMap;
use strum::{EnumString, IntoStaticStr, VariantArray};

/// The header that sets the object ownership in CreateBucket.
pub const OBJECT_OWNERSHIP: &str = "x-amz-object-ownership";

/// Who owns the objects in a bucket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, IntoStaticStr, EnumString, VariantArray)]
#[strum(const_into_str)]
pub enum ObjectOwnership {
    /// The bucket's owner owns everything, and ACLs are disabled.
    #[default]
    BucketOwnerEnforced,
    /// The writer owns an object, unless the request gives the bucket owner full control with a canned ACL.
    BucketOwnerPreferred,
    /// The writer owns an object.
    ObjectWriter,
}

impl ObjectOwnership {
    /// Every ownership setting.
    pub const ALL: &[Self] = Self::VARIANTS;

    /// Returns the setting's name in S3's headers and XML.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }

    /// The value with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        name.parse().ok()
    }

    /// Parses the object ownership that a CreateBucket request chooses, if any.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, S3Error> {
        let Some(value) = headers.get(OBJECT_OWNERSHIP) else {
            return Ok(None);
        };
        let name = value.to_str().unwrap_or("\u{fffd}");
        let refused = || {
            S3Error::invalid_argument(
                "Invalid x-amz-object-ownership header",
                OBJECT_OWNERSHIP,
                name,
            )
        };
        Self::from_name(name).map(Some).ok_or_else(refused)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::error::ErrorCode;

    #[test]
    fn a_bucket_is_made_with_one_of_three() {
        let chosen = |name: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(OBJECT_OWNERSHIP, name.parse().unwrap());
            ObjectOwnership::from_headers(&headers).map_err(|error| error.code)
        };
        assert_eq!(
            ObjectOwnership::from_headers(&HeaderMap::new()).unwrap(),
            None
        );
        for &known in ObjectOwnership::ALL {
            assert_eq!(chosen(known.name()), Ok(Some(known)));
        }
        assert_eq!(chosen("objectwriter"), Err(ErrorCode::InvalidArgument));
    }
}
