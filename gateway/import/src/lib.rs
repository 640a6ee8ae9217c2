//! Copies buckets, with their history, from another S3 store.
