//! The body of PutBucketVersioning (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_PutBucketVersioning.html>).

use super::OTHER_BYTES_MAX;
use super::read::{ElementEvent, malformed, set_once, walk};
use crate::error::{ErrorCode, S3Error};
use crate::versioning::Versioning;

/// Reads the body: `Enabled` or `Suspended`.
///
/// # Errors
/// `NotImplemented` for removals that need a second factor: nothing here could ask for it.
pub fn read_versioning(body: &[u8]) -> Result<Versioning, S3Error> {
    if body.is_empty() {
        return Err(ErrorCode::MissingRequestBodyError.into());
    }
    let (mut status, mut mfa_delete) = (None, None);
    walk(
        body,
        OTHER_BYTES_MAX,
        "VersioningConfiguration",
        |step| match step {
            ElementEvent::Open(_) => Ok(()),
            ElementEvent::Close(["Status"], text) => set_once(&mut status, text),
            ElementEvent::Close(["MfaDelete"], text) => set_once(&mut mfa_delete, text),
            ElementEvent::Close(..) => Err(malformed()),
        },
    )?;
    match mfa_delete.as_deref().map(str::trim) {
        None | Some("Disabled") => {}
        Some("Enabled") => return Err(ErrorCode::NotImplemented.into()),
        Some(_) => return Err(malformed()),
    }
    match status.as_deref().map(str::trim) {
        Some("Enabled") => Ok(Versioning::Enabled),
        Some("Suspended") => Ok(Versioning::Suspended),
        Some(_) => Err(malformed()),
        None => Err(S3Error::with_message(
            ErrorCode::IllegalVersioningConfigurationException,
            "The Versioning element must be specified",
        )),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_enabled_or_suspended_and_nothing_else() {
        let read = |inner: &str| {
            let body = format!("<VersioningConfiguration>{inner}</VersioningConfiguration>");
            read_versioning(body.as_bytes()).map_err(|error| error.code)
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
        let none = read_versioning(b"").map_err(|error| error.code);
        assert_eq!(none, Err(ErrorCode::MissingRequestBodyError));
    }
}
