//! The client for other S3 stores.
