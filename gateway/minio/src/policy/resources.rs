//! Translates resource patterns, given without the ARN's prefix.
//!
//! For identities, MinIO matches a request to a bucket as `bucket/`, or literally as `bucket`. So `bucket/*` includes the bucket.

use super::actions::Scope;
use ringfort_policy::matches_wildcards;
use std::collections::BTreeSet;

pub(crate) const ARN: &str = "arn:aws:s3:::";
const WILDCARDS: [char; 2] = ['*', '?'];

/// The patterns of one statement.
pub(super) struct Resources {
    pub(super) patterns: Vec<String>,
    pub(super) is_negated: bool,
    /// Whether a match takes rights away. In doubt, such patterns match more, and others less.
    pub(super) restricts: bool,
    pub(super) is_of_bucket_policy: bool,
}

impl Resources {
    /// Patterns that match the same requests here, for the permissions of one scope.
    pub(super) fn translate(&self, scope: Scope) -> BTreeSet<String> {
        let each = |pattern: &String| match scope {
            Scope::Bucket => self.buckets(pattern),
            Scope::Object => self.objects(pattern),
            Scope::ObjectByBucket => {
                let buckets = self.buckets(pattern).into_iter();
                let usable = buckets.filter(|bucket| self.restricts || is_prefix(bucket));
                usable.map(|bucket| format!("{bucket}/*")).collect()
            }
        };
        self.patterns.iter().flat_map(each).collect()
    }

    /// Whether the patterns match a request without a bucket, such as a sign-in or a call of the admin API. MinIO matches it as `/`.
    pub(super) fn cover_store(&self) -> bool {
        self.patterns.iter().any(|it| matches_wildcards(it, "/")) != self.is_negated
    }

    /// One list for all scopes, if the patterns stand for whole buckets with all their objects.
    pub(super) fn whole_buckets(&self) -> Option<BTreeSet<String>> {
        let (buckets, objects) = (self.translate(Scope::Bucket), self.translate(Scope::Object));
        let has_objects = |it: &String| {
            is_prefix(it) && (objects.contains(it) || objects.contains(&format!("{it}/*")))
        };
        let has_bucket = |it: &String| buckets.contains(it.split('/').next().unwrap_or(it));
        (buckets.iter().all(has_objects) && objects.iter().all(has_bucket))
            .then(|| &buckets | &objects)
    }

    fn buckets(&self, pattern: &str) -> Vec<String> {
        let mut found = Vec::new();
        if self.is_of_bucket_policy || is_literal(pattern) || pattern.ends_with('*') {
            found.push(pattern);
        }
        if !self.is_of_bucket_policy {
            found.extend(pattern.trim_end_matches('*').strip_suffix(['/', '?']));
        }
        found
            .into_iter()
            .filter(|it| !it.is_empty() && !it.contains('/'))
            .map(str::to_owned)
            .collect()
    }

    fn objects(&self, pattern: &str) -> Vec<String> {
        if is_literal(pattern) && !pattern.contains('/') {
            return Vec::new();
        }
        let mut found = vec![pattern.to_owned()];
        // MinIO also compares a key without its final slash.
        if self.restricts && is_literal(pattern) && !pattern.ends_with('/') {
            found.push(format!("{pattern}/"));
        }
        found
    }
}

pub(super) fn is_literal(pattern: &str) -> bool {
    !pattern.contains(WILDCARDS)
}

/// Whether a bucket pattern has wildcards only at its end. Others can match across the slash, into a key of another bucket.
fn is_prefix(pattern: &str) -> bool {
    is_literal(pattern.trim_end_matches('*'))
}
