//! Bucket and object settings that Ringfort does not have, and what S3 returns when they are unset.
//!
//! Terraform, rclone and `mc` read all these settings before they do anything else. Ringfort truthfully reports each as unset.
//! Removing a setting, or setting the value that it already has, works as it does on S3. Setting any other value fails with 501.

use super::error::{ErrorCode, S3Error};
use super::operation::not_implemented;
use super::query::Query;
use super::switched_off::SwitchedOff;
use super::xml::read_setting::is_same_setting;
use super::xml::write::Document;

/// The query parameter for S3's transfer acceleration setting. Unlike the other unsupported settings, it can be off in two ways:
/// never set, or set to `Suspended`.
const ACCELERATE: &str = "accelerate";
const SUSPENDED: &str = "<Status>Suspended</Status>";

/// An S3 setting that Ringfort does not support, and how to report it as unset.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Configuration {
    /// The query parameter that selects the setting, such as `logging`.
    pub sub_resource: &'static str,
    /// The name of the S3 operation that reads the setting.
    pub operation: &'static str,
    /// The name of the S3 operation that deletes the setting, if there is one.
    pub delete: Option<&'static str>,
    /// The error that S3 returns for deleting the setting while it is unset, or `None` if that succeeds.
    pub delete_refusal: Option<ErrorCode>,
    /// The name of the S3 operation that writes the setting. `None` if Ringfort refuses all writes, because any valid value would
    /// enable the unsupported feature.
    pub put: Option<&'static str>,
    /// Whether the setting belongs to a bucket or to an object.
    pub of: SettingScope,
    absence: UnsetResponse,
}

/// What a setting belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SettingScope {
    /// A bucket.
    Bucket,
    /// An object.
    Object,
}

#[derive(Debug, PartialEq, Eq, Hash)]
enum UnsetResponse {
    /// Respond with 200 and an XML document. The fields are its root element and its content.
    Document(&'static str, &'static str),
    /// Respond with an empty list. If the request asks for one entry of the list, fail with `code` instead. `name` is the query
    /// parameter that selects an entry.
    List {
        root: &'static str,
        inner: &'static str,
        name: &'static str,
        code: ErrorCode,
    },
}

impl Configuration {
    /// Returns all unsupported settings that can be read.
    pub fn all() -> &'static [Self] {
        TABLE
    }

    /// Looks up an unsupported setting by its query parameter, such as `logging`. Only settings that clients can read are found.
    pub fn find(of: SettingScope, sub_resource: &str) -> Option<&'static Self> {
        TABLE
            .iter()
            .find(|row| row.of == of && row.sub_resource == sub_resource)
    }

    /// Returns the XML response to a read of this unsupported setting. The response reports the setting as unset or disabled.
    ///
    /// # Errors
    /// S3's "not found" error if the query asks for a specific entry of a list.
    pub fn absent(&self, query: &Query, off: SwitchedOff) -> Result<String, S3Error> {
        let written = |root, inner| {
            let mut document = Document::new(root);
            document.literal(inner);
            document.finish()
        };
        match self.absence {
            UnsetResponse::Document(root, _)
                if self.sub_resource == ACCELERATE && off.acceleration =>
            {
                Ok(written(root, SUSPENDED))
            }
            UnsetResponse::Document(root, inner) => Ok(written(root, inner)),
            UnsetResponse::List {
                root,
                inner,
                name,
                code,
            } => match query.get(name) {
                None | Some("") => Ok(written(root, inner)),
                Some(_) => Err(code.into()),
            },
        }
    }

    /// Checks a PUT of an S3 setting that Ringfort does not implement. The PUT is accepted only if its XML body, `document`, asks
    /// for the behaviour that already applies.
    ///
    /// Returns whether the caller has to store anything. That is so in only one case: the document sets transfer acceleration to
    /// `Suspended`. Acceleration stays off, but later GETs must report `Suspended` instead of no status.
    ///
    /// # Errors
    /// `NotImplemented` if the document sets any other value. `MalformedXML` if it is invalid.
    pub fn check_same(&self, document: &[u8]) -> Result<bool, S3Error> {
        match self.absence {
            UnsetResponse::Document(root, inner) if is_same_setting(document, root, inner)? => {
                Ok(false)
            }
            UnsetResponse::Document(root, _)
                if self.sub_resource == ACCELERATE
                    && is_same_setting(document, root, SUSPENDED)? =>
            {
                Ok(true)
            }
            _ => Err(not_implemented(self.sub_resource)),
        }
    }

    const fn deleted_by(mut self, operation: &'static str) -> Self {
        self.delete = Some(operation);
        self
    }

    const fn refused_with(mut self, code: ErrorCode) -> Self {
        self.delete_refusal = Some(code);
        self
    }

    const fn put_by(mut self, operation: &'static str) -> Self {
        self.put = Some(operation);
        self
    }
}

const fn row(
    sub_resource: &'static str,
    operation: &'static str,
    of: SettingScope,
    absence: UnsetResponse,
) -> Configuration {
    Configuration {
        sub_resource,
        operation,
        delete: None,
        delete_refusal: None,
        put: None,
        of,
        absence,
    }
}

const fn document(
    sub_resource: &'static str,
    operation: &'static str,
    root: &'static str,
    inner: &'static str,
) -> Configuration {
    let absence = UnsetResponse::Document(root, inner);
    row(sub_resource, operation, SettingScope::Bucket, absence)
}

/// Builds the `Configuration` for an unsupported setting that consists of a list of entries, each with an id.
const fn list(
    sub_resource: &'static str,
    operation: &'static str,
    root: &'static str,
) -> Configuration {
    let absence = UnsetResponse::List {
        root,
        inner: "<IsTruncated>false</IsTruncated>",
        name: "id",
        code: ErrorCode::NoSuchConfiguration,
    };
    row(sub_resource, operation, SettingScope::Bucket, absence)
        .refused_with(ErrorCode::NoSuchConfiguration)
}

/// The unsupported settings. AWS documents each at `https://docs.aws.amazon.com/AmazonS3/latest/API/API_<operation>.html`.
#[rustfmt::skip]
static TABLE: &[Configuration] = &[
    document("abac", "GetBucketAbac", "AbacStatus", "<Status>Disabled</Status>").put_by("PutBucketAbac"),
    document(ACCELERATE, "GetBucketAccelerateConfiguration", "AccelerateConfiguration", "")
        .put_by("PutBucketAccelerateConfiguration"),
    list("analytics", "ListBucketAnalyticsConfigurations", "ListBucketAnalyticsConfigurationResult")
        .deleted_by("DeleteBucketAnalyticsConfiguration"),
    document(
        "default-storage-class", "GetBucketDefaultStorageClass", "DefaultStorageClassConfiguration",
        "<DefaultStorageClass>STANDARD</DefaultStorageClass>",
    ).put_by("PutBucketDefaultStorageClass"),
    list(
        "intelligent-tiering", "ListBucketIntelligentTieringConfigurations",
        "ListBucketIntelligentTieringConfigurationsOutput",
    ).deleted_by("DeleteBucketIntelligentTieringConfiguration"),
    list("inventory", "ListBucketInventoryConfigurations", "ListInventoryConfigurationsResult")
        .deleted_by("DeleteBucketInventoryConfiguration"),
    document("logging", "GetBucketLogging", "BucketLoggingStatus", "").put_by("PutBucketLogging"),
    list("metrics", "ListBucketMetricsConfigurations", "ListMetricsConfigurationsResult")
        .deleted_by("DeleteBucketMetricsConfiguration"),
    document("requestPayment", "GetBucketRequestPayment", "RequestPaymentConfiguration", "<Payer>BucketOwner</Payer>")
        .put_by("PutBucketRequestPayment"),
    row("annotation", "ListObjectAnnotations", SettingScope::Object, UnsetResponse::List {
        root: "ListObjectAnnotationsOutput",
        inner: "<Annotations></Annotations><AnnotationCount>0</AnnotationCount>",
        name: "annotationName",
        code: ErrorCode::NoSuchAnnotation,
    }).deleted_by("DeleteObjectAnnotation"),
];

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::xml::write::tests::leaves;
    use super::*;

    fn bucket(name: &str) -> Result<String, ErrorCode> {
        Configuration::find(SettingScope::Bucket, name)
            .unwrap()
            .absent(&Query::default(), SwitchedOff::default())
            .map_err(|error| error.code)
    }

    #[test]
    fn a_setting_that_s3_shows_as_a_document_is_one_of_its_own_root() {
        assert_eq!(
            leaves(&bucket("requestPayment").unwrap()),
            ["Payer=BucketOwner"]
        );
        for (name, root) in [
            ("accelerate", "AccelerateConfiguration"),
            ("logging", "BucketLoggingStatus"),
        ] {
            let xml = bucket(name).unwrap();
            assert!(leaves(&xml).is_empty(), "{xml}");
            assert!(xml.contains(&format!("<{root} xmlns=")), "{xml}");
        }
    }

    #[test]
    fn a_list_is_empty_and_nothing_in_it_can_be_named() {
        let query = |raw: &str| Query::parse(raw).unwrap();

        for (of, name, id, code) in [
            (
                SettingScope::Bucket,
                "metrics",
                "metrics&id=a",
                ErrorCode::NoSuchConfiguration,
            ),
            (
                SettingScope::Object,
                "annotation",
                "annotation&annotationName=a",
                ErrorCode::NoSuchAnnotation,
            ),
        ] {
            let row = Configuration::find(of, name).unwrap();
            assert!(row.absent(&query(name), SwitchedOff::default()).is_ok());
            assert_eq!(
                row.absent(&query(id), SwitchedOff::default())
                    .unwrap_err()
                    .code,
                code
            );
        }
    }

    #[test]
    fn what_a_read_shows_may_be_set_and_nothing_else() {
        let set = |of, name: &str, document: &str| {
            let row = Configuration::find(of, name).unwrap();
            assert!(row.put.is_some(), "{name}");
            row.check_same(document.as_bytes())
                .map_err(|error| error.code)
        };

        for (of, name, same, other) in [
            (
                SettingScope::Bucket,
                "logging",
                "<BucketLoggingStatus/>",
                "<BucketLoggingStatus><LoggingEnabled/></BucketLoggingStatus>",
            ),
            (
                SettingScope::Bucket,
                "requestPayment",
                "<RequestPaymentConfiguration><Payer>BucketOwner</Payer></RequestPaymentConfiguration>",
                "<RequestPaymentConfiguration><Payer>Requester</Payer></RequestPaymentConfiguration>",
            ),
        ] {
            assert_eq!(set(of, name, same), Ok(false), "{name}");
            assert_eq!(
                set(of, name, other),
                Err(ErrorCode::NotImplemented),
                "{name}"
            );
            assert_eq!(set(of, name, "<X/>"), Err(ErrorCode::MalformedXML));
        }
    }

    #[test]
    fn a_name_is_a_buckets_or_an_objects() {
        assert!(Configuration::find(SettingScope::Object, "logging").is_none());
        assert!(Configuration::find(SettingScope::Bucket, "retention").is_none());
        assert!(Configuration::find(SettingScope::Bucket, "torrent").is_none());
    }
}
