//! Parses the body of CreateBucket (<https://docs.aws.amazon.com/AmazonS3/latest/API/API_CreateBucket.html>).

use super::OTHER_BYTES_MAX;
use super::malformed::unexpected;
use super::read::{ElementEvent, set_once, walk};
use super::tagging::TagList;
use crate::error::{ErrorCode, S3Error};
use crate::operation::not_implemented;
use crate::tags::{TaggedResource, to_set};
use ringfort_types::labels::Tags;

const ROOT: &str = "CreateBucketConfiguration";

/// The settings in the body of CreateBucket. An empty body gives the default value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewBucket {
    /// The requested region.
    pub location: Option<String>,
    /// The bucket's tags.
    pub tags: Tags,
}

/// Parses the body of CreateBucket. Refuses the elements that ask for a directory bucket.
pub fn read_create_bucket(body: &[u8]) -> Result<NewBucket, S3Error> {
    if body.is_empty() {
        return Ok(NewBucket::default());
    }

    let mut location = None;
    let mut list = TagList::default();
    let mut tags = None;
    walk(body, OTHER_BYTES_MAX, ROOT, |step| match step {
        ElementEvent::Open([name @ ("Location" | "Bucket"), ..]) => Err(not_implemented(*name)),
        ElementEvent::Open(_) => Ok(()),
        ElementEvent::Close(["LocationConstraint"], text) => {
            set_once(&mut location, text.trim().to_owned())
        }
        ElementEvent::Close(["Tags"], _) => set_once(&mut tags, ()),
        // minio-java wraps the tags in a `TagSet`, as in PutBucketTagging.
        ElementEvent::Close(["Tags", "TagSet"], _) => Ok(()),
        ElementEvent::Close(["Tags", "TagSet", inside @ ..] | ["Tags", inside @ ..], text) => {
            list.close(inside, text)
        }
        ElementEvent::Close(..) => Err(unexpected()),
    })?;

    Ok(NewBucket {
        location: location.filter(|text| !text.is_empty()),
        tags: to_set(TaggedResource::Bucket, list.tags)?,
    })
}

/// Checks that the location requested for a new bucket is the cluster's region.
///
/// A cluster stores data only in its own region, so a request without a location is accepted. Clients send none for `us-east-1`.
/// `EU` is the old name of `eu-west-1`.
pub fn check_location(location: Option<&str>, region: &str) -> Result<(), S3Error> {
    match location {
        None => Ok(()),
        Some(asked) if asked == region => Ok(()),
        Some("EU") if region == "eu-west-1" => Ok(()),
        Some(asked) if region == "us-east-1" => {
            let refused = S3Error::new(ErrorCode::InvalidLocationConstraint);
            Err(refused.with_extra("LocationConstraint", asked))
        }
        Some(asked) => Err(S3Error::with_message(
            ErrorCode::IllegalLocationConstraintException,
            format!(
                "The {asked} location constraint is incompatible for the region specific endpoint this request was sent to."
            ),
        )),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<Option<String>, ErrorCode> {
        let read = read_create_bucket(body.as_bytes());
        read.map(|new| new.location).map_err(|error| error.code)
    }

    fn body(inner: &str) -> String {
        format!("<CreateBucketConfiguration xmlns='u'>{inner}</CreateBucketConfiguration>")
    }

    #[test]
    fn the_location_is_read() {
        assert_eq!(read(""), Ok(None));
        assert_eq!(read("<CreateBucketConfiguration/>"), Ok(None));
        assert_eq!(
            read(&body("<LocationConstraint>eu-west-1</LocationConstraint>")),
            Ok(Some("eu-west-1".into()))
        );
        assert_eq!(read(&body("<LocationConstraint/>")), Ok(None));
        assert!(check_location(Some("eu-west-1"), "eu-west-1").is_ok());
        assert!(check_location(Some("EU"), "eu-west-1").is_ok());
    }

    #[test]
    fn another_region_is_refused_as_each_region_says_it() {
        let refused = |asked, region| check_location(Some(asked), region).unwrap_err().code;
        assert_eq!(
            refused("EU", "us-east-1"),
            ErrorCode::InvalidLocationConstraint
        );
        assert_eq!(
            refused("mars", "eu-west-1"),
            ErrorCode::IllegalLocationConstraintException
        );
    }

    #[test]
    fn tags_are_read() {
        let tags = |inner: &str| {
            let read = read_create_bucket(body(inner).as_bytes());
            read.map(|new| new.tags).map_err(|error| error.code)
        };
        let tag = |key: &str| format!("<Tag><Key>{key}</Key><Value>1</Value></Tag>");
        assert_eq!(tags("<Tags/>"), Ok(Tags::new()));
        assert_eq!(
            tags(&format!("<Tags>{}{}</Tags>", tag("b"), tag("a"))),
            Ok(vec![("a".into(), "1".into()), ("b".into(), "1".into())])
        );
        for (inner, refused) in [
            ("<Tag/>".to_owned(), ErrorCode::MalformedXML),
            (tag("a") + "<Key>b</Key>", ErrorCode::MalformedXML),
            (tag("a") + &tag("a"), ErrorCode::InvalidTag),
            (tag("aws:a"), ErrorCode::InvalidTag),
        ] {
            assert_eq!(tags(&format!("<Tags>{inner}</Tags>")), Err(refused));
        }
    }

    #[test]
    fn row_143_a_setting_twice_or_unknown_is_refused() {
        let twice =
            "<LocationConstraint>a</LocationConstraint><LocationConstraint>b</LocationConstraint>";
        for refused in [twice, "<Tags/><Tags/>", "<Colour>red</Colour>"] {
            assert_eq!(read(&body(refused)), Err(ErrorCode::MalformedXML));
        }
        assert_eq!(
            read(&body("<Bucket><Type>Directory</Type></Bucket>")),
            Err(ErrorCode::NotImplemented)
        );
        assert_eq!(read("<Other/>"), Err(ErrorCode::MalformedXML));
        assert_eq!(read("garbage"), Err(ErrorCode::MalformedXML));
    }
}
