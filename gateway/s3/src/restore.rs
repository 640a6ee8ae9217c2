//! Parses RestoreObject (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_RestoreObject.html>), which asks for a temporary
//! local copy of an object whose body was moved to another store. Also formats the status of that copy for responses.

use crate::error::S3Error;
use crate::operation::not_implemented;
use crate::time::http_date;
use crate::xml::OTHER_BYTES_MAX;
use crate::xml::malformed::{missing, number, unexpected, wrong_value};
use crate::xml::read::{ElementEvent, require_body, set_once, walk};
use http::HeaderMap;

/// The response header of HEAD and GET that reports the status of a RestoreObject request.
pub const RESTORE_HEADER: &str = "x-amz-restore";
const OPTIONAL_ATTRIBUTES: &str = "x-amz-optional-object-attributes";

/// The state of the temporary local copy that RestoreObject makes of an object whose body is in another store (a tier).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStatus {
    /// The object is still being restored.
    Ongoing,
    /// The object has been restored. Its temporary copy is kept until this time, in milliseconds since 1970.
    Until(u64),
}

impl RestoreStatus {
    /// The value of [`RESTORE_HEADER`].
    pub fn header_value(self) -> String {
        match self {
            Self::Ongoing => "ongoing-request=\"true\"".to_owned(),
            Self::Until(time_ms) => {
                let date = http_date(time_ms);
                format!("ongoing-request=\"false\", expiry-date=\"{date}\"")
            }
        }
    }
}

/// Parses the body of RestoreObject, and returns the number of days to keep the restored copy of the object. The retrieval speed
/// (`Tier`) is validated, but has no effect.
///
/// # Errors
/// `MalformedXML`; `InvalidArgument` for less than a day; `NotImplemented` for an S3 Select request.
pub fn read_restore_request(body: &[u8]) -> Result<u32, S3Error> {
    require_body(body)?;
    let mut days = None;
    walk(body, OTHER_BYTES_MAX, "RestoreRequest", |step| match step {
        ElementEvent::Open([name @ ("Type" | "SelectParameters" | "OutputLocation")]) => {
            Err(not_implemented(*name))
        }
        ElementEvent::Close(["Days"], text) => set_once(&mut days, text),
        ElementEvent::Close(["Tier"] | ["GlacierJobParameters", "Tier"], text) => match text.trim()
        {
            "Standard" | "Bulk" | "Expedited" => Ok(()),
            other => Err(wrong_value("Tier", other, "Standard, Bulk or Expedited")),
        },
        ElementEvent::Open(_)
        | ElementEvent::Close(["GlacierJobParameters" | "Description"], _) => Ok(()),
        ElementEvent::Close(..) => Err(unexpected()),
    })?;
    let text = days.ok_or_else(|| missing("Days"))?;
    let days: i32 = number("Days", &text)?;
    let days = u32::try_from(days).ok().filter(|days| *days > 0);
    days.ok_or_else(|| S3Error::invalid_argument("'Days' must be at least 1", "Days", text))
}

/// Whether a listing asks for the `RestoreStatus` of its objects.
///
/// # Errors
/// `InvalidArgument` for any other attribute.
pub fn wants_restore_status(headers: &HeaderMap) -> Result<bool, S3Error> {
    for line in headers.get_all(OPTIONAL_ATTRIBUTES) {
        let line = String::from_utf8_lossy(line.as_bytes());
        if line.split(',').any(|name| name.trim() != "RestoreStatus") {
            let why = "Invalid attribute name specified.";
            return Err(S3Error::invalid_argument(why, OPTIONAL_ATTRIBUTES, line));
        }
    }
    Ok(headers.contains_key(OPTIONAL_ATTRIBUTES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorCode;
    use ErrorCode::{InvalidArgument, MalformedXML, NotImplemented};

    #[test]
    fn a_request_names_at_least_one_day() {
        let job = |tier: &str| {
            format!(
                "<Days>2</Days><GlacierJobParameters><Tier>{tier}</Tier></GlacierJobParameters>"
            )
        };
        for (inner, expected) in [
            ("<Days> 7 </Days><Description>x</Description>", Ok(7)),
            (job("Bulk").as_str(), Ok(2)),
            (job("Fast").as_str(), Err(MalformedXML)),
            ("", Err(MalformedXML)),
            ("<Days>1</Days><Days>2</Days>", Err(MalformedXML)),
            ("<Days>2147483648</Days>", Err(MalformedXML)),
            ("<Days>1</Days><Other/>", Err(MalformedXML)),
            ("<Days>0</Days>", Err(InvalidArgument)),
            ("<Days>-1</Days>", Err(InvalidArgument)),
            ("<Type>SELECT</Type>", Err(NotImplemented)),
        ] {
            let body = format!("<RestoreRequest>{inner}</RestoreRequest>");
            let read = read_restore_request(body.as_bytes()).map_err(|error| error.code);
            assert_eq!(read, expected, "{inner}");
        }
    }

    #[test]
    fn the_header_is_written_as_s3_writes_it() {
        assert_eq!(
            RestoreStatus::Until(1_356_048_000_000).header_value(),
            r#"ongoing-request="false", expiry-date="Fri, 21 Dec 2012 00:00:00 GMT""#
        );
    }
}
