//! The parameters of MinIO's ListenBucketNotification, which `mc watch` sends.

use crate::error::S3Error;
use crate::event::{EventPattern, event_name};
use crate::notification::passes_wildcards;
use crate::query::{EVENTS, Query};
use ringfort_types::event::KeyEvent;
use std::time::Duration;

const PING_S: u64 = 10;
const PING_S_MAX: u64 = 3_600;

/// The parameters of MinIO's ListenBucketNotification, which streams a bucket's events to a client such as `mc watch`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listen {
    patterns: Vec<EventPattern>,
    prefix: String,
    suffix: String,
    /// How long the response may be idle before the gateway sends `filler`.
    pub ping: Duration,
    /// The text that is sent to keep an idle connection alive. If the request has the `ping` parameter, this is the line
    /// `{"Records":null}`. Other clients would not skip that line, so they get a space.
    pub filler: &'static str,
}

impl Listen {
    /// Parses the query of a ListenBucketNotification request.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn parse(query: &Query) -> Result<Self, S3Error> {
        let texts = query.iter().filter(|(name, _)| *name == EVENTS);
        let patterns = texts.map(|(_, text)| {
            let unknown = "The event is not supported for notifications";
            EventPattern::parse(text)
                .ok_or_else(|| S3Error::invalid_argument(unknown, EVENTS, text))
        });

        let ping_s = match query.get_non_empty("ping") {
            None => PING_S,
            Some(text) => text
                .parse()
                .ok()
                .filter(|it| (1..=PING_S_MAX).contains(it))
                .ok_or_else(|| {
                    S3Error::invalid_argument("The ping must be 1 to 3600 seconds", "ping", text)
                })?,
        };

        Ok(Self {
            patterns: patterns.collect::<Result<_, _>>()?,
            prefix: query.get("prefix").unwrap_or_default().to_owned(),
            suffix: query.get("suffix").unwrap_or_default().to_owned(),
            ping: Duration::from_secs(ping_s),
            filler: match query.get_non_empty("ping") {
                Some(_) => "{\"Records\":null}\n",
                None => " ",
            },
        })
    }

    /// Whether the listener wants this event.
    pub fn selects(&self, KeyEvent { key, event }: &KeyEvent) -> bool {
        // Match the prefix literally. The client was only checked for permission to list this prefix, so a wildcard in it could
        // reveal other keys.
        key.as_str().starts_with(&self.prefix)
            && passes_wildcards("", &self.suffix, key.as_str())
            && self.patterns.iter().any(|it| it.matches(event_name(event)))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn events_may_repeat_and_must_be_known() {
        let parse = |text| Listen::parse(&Query::parse(text).unwrap());
        let listen =
            parse("events=s3:ObjectRemoved:*&events=s3:ObjectAccessed:*&ping=3&prefix=").unwrap();
        assert_eq!((listen.patterns.len(), listen.ping.as_secs()), (2, 3));
        for wrong in ["events=", "events=put", "events=s3:ObjectRemoved:*&ping=0"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
