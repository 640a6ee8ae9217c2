//! Reads MinIO's exports and translates its policies and settings.
