//! The credential scope: `access-key-id/day/region/service/aws4_request`.

/// The service that a request is signed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// Buckets and objects.
    S3,
    /// Users, groups, policies.
    Iam,
    /// Temporary credentials.
    Sts,
    /// MinIO's admin API. Its clients put the service name `s3` into their signatures, and most leave the region empty.
    MinioAdmin,
}

impl Service {
    /// Returns the service's name in a credential scope.
    pub const fn name(self) -> &'static str {
        match self {
            Self::S3 | Self::MinioAdmin => "s3",
            Self::Iam => "iam",
            Self::Sts => "sts",
        }
    }
}

/// The parsed `Credential` field of a signature: `access-key-id/day/region/service/aws4_request`. Parsing guarantees that the
/// service is the expected one, and that the day has eight digits. Only the region may be empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Credential {
    pub(super) access_key_id: String,
    pub(super) day: String,
    pub(super) region: String,
    pub(super) service: Service,
}

/// The maximum length of an access key id. No real id is longer, and accepting longer ones would let clients flood the logs.
const ACCESS_KEY_ID_CHARS_MAX: usize = 128;

impl Credential {
    /// Parses a credential for S3. On failure, returns S3's error message.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        Self::parse_for(Service::S3, text)
    }

    /// Reads a credential for the expected service.
    pub(super) fn parse_for(expected: Service, text: &str) -> Result<Self, &'static str> {
        const FORM: &str = "the Credential is mal-formed; expecting \"<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request\".";
        let mut fields = text.rsplitn(5, '/');
        let (Some(terminator), Some(service), Some(region), Some(day), Some(access_key_id)) = (
            fields.next(),
            fields.next(),
            fields.next(),
            fields.next(),
            fields.next(),
        ) else {
            return Err(FORM);
        };

        let is_plain = |s: &str| !s.is_empty() && s.bytes().all(|b| b.is_ascii_graphic());
        if !is_plain(access_key_id)
            || access_key_id.len() > ACCESS_KEY_ID_CHARS_MAX
            || !(is_plain(region) || region.is_empty())
        {
            return Err(FORM);
        }
        if terminator != "aws4_request" {
            return Err("incorrect terminal. This endpoint belongs to \"aws4_request\".");
        }
        if service != expected.name() {
            return Err("incorrect service. This endpoint belongs to \"s3\".");
        }
        if day.len() != 8 || !day.bytes().all(|b| b.is_ascii_digit()) {
            return Err(
                "incorrect date format. This date in the credential must be in the format \"yyyyMMdd\".",
            );
        }

        Ok(Self {
            access_key_id: access_key_id.to_owned(),
            day: day.to_owned(),
            region: region.to_owned(),
            service: expected,
        })
    }

    /// Returns the credential scope, `day/region/service/aws4_request`, which is part of the signed text.
    pub(super) fn scope(&self) -> String {
        let day = self.day.as_str();
        let region = self.region.as_str();
        [day, region, self.service.name(), "aws4_request"].join("/")
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn an_access_key_id_may_hold_slashes() {
        let credential = Credential::parse("a/b/20130524/us-east-1/s3/aws4_request").unwrap();
        assert_eq!(credential.access_key_id, "a/b");
        assert_eq!(credential.scope(), "20130524/us-east-1/s3/aws4_request");
    }

    #[test]
    fn other_forms_are_refused() {
        let long = format!("{}/20130524/r/s3/aws4_request", "a".repeat(129));
        for bad in [
            "",
            "a",
            "20130524/r/s3/aws4_request",
            "/20130524/r/s3/aws4_request",
            "a/2013052x/r/s3/aws4_request",
            "a/20130524/r/ec2/aws4_request",
            "a/20130524/r/s3/aws4",
            "a b/20130524/r/s3/aws4_request",
            &long,
        ] {
            assert!(Credential::parse(bad).is_err(), "{bad}");
        }
    }
}
