//! Parses the body of PutBucketVersioning (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketVersioning.html>).

use super::OTHER_BYTES_MAX;
use super::malformed::{is_enabled, unexpected, wrong_value};
use super::read::{set_once, walk_body};
use crate::error::{ErrorCode, S3Error};
use crate::operation::not_implemented;
use crate::versioning::Versioning;

const ROOT: &str = "VersioningConfiguration";

/// The parsed body of PutBucketVersioning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VersioningRequest {
    /// The new state.
    pub versioning: Versioning,
    /// Whether the request sets `MfaDelete` to `Disabled`.
    pub disables_mfa_delete: bool,
}

/// Parses the body of PutBucketVersioning for a bucket in the state `current`. `Status` is required unless the bucket is
/// unversioned. GetBucketVersioning returns no status for such a bucket, and a client may write that response back.
///
/// # Errors
/// `NotImplemented` if the request enables MFA delete, because Ringfort cannot check a second factor.
pub fn read_versioning(body: &[u8], current: Versioning) -> Result<VersioningRequest, S3Error> {
    let mut status = None;
    let mut mfa_delete = None;
    walk_body(body, OTHER_BYTES_MAX, ROOT, |path, text| match path {
        ["Status"] => set_once(&mut status, text),
        ["MfaDelete"] => set_once(&mut mfa_delete, text),
        _ => Err(unexpected()),
    })?;

    if mfa_delete.is_some() && is_enabled("MfaDelete", mfa_delete.as_deref())? {
        return Err(not_implemented("MfaDelete"));
    }
    let versioning = match status.as_deref().map(str::trim) {
        Some("Enabled") => Versioning::Enabled,
        Some("Suspended") => Versioning::Suspended,
        Some(other) => return Err(wrong_value("Status", other, "Enabled or Suspended")),
        None if current == Versioning::Unversioned => current,
        None => {
            return Err(S3Error::with_message(
                ErrorCode::IllegalVersioningConfigurationException,
                "The Versioning element must be specified: Status is missing",
            ));
        }
    };

    Ok(VersioningRequest {
        versioning,
        disables_mfa_delete: mfa_delete.is_some(),
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_enabled_or_suspended_and_nothing_else() {
        let read = |inner: &str| {
            let body = format!("<VersioningConfiguration>{inner}</VersioningConfiguration>");
            read_versioning(body.as_bytes(), Versioning::Enabled)
                .map(|it| it.versioning)
                .map_err(|error| error.code)
        };
        assert_eq!(read("<Status>Enabled</Status>"), Ok(Versioning::Enabled));
        assert_eq!(
            read("<MfaDelete>Disabled</MfaDelete><Status>Suspended</Status>"),
            Ok(Versioning::Suspended)
        );

        for (inner, code) in [
            ("", ErrorCode::IllegalVersioningConfigurationException),
            ("<Status>enabled</Status>", ErrorCode::MalformedXML),
            ("<Status/>", ErrorCode::MalformedXML),
            ("<Other/>", ErrorCode::MalformedXML),
            (
                "<Status>Enabled</Status><MfaDelete>Enabled</MfaDelete>",
                ErrorCode::NotImplemented,
            ),
        ] {
            assert_eq!(read(inner), Err(code), "{inner}");
        }
        let none = read_versioning(b"", Versioning::Unversioned).map_err(|error| error.code);
        assert_eq!(none, Err(ErrorCode::MissingRequestBodyError));
    }
}
