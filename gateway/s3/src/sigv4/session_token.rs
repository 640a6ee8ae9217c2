//! Reads the session token that a request with temporary credentials carries.

use super::query::Query;
use crate::error::{ErrorCode, S3Error};
use http::request::Parts;

pub(super) const HEADER: &str = "x-amz-security-token";

/// Returns a signed request's session token, from its headers or its query. An empty token counts as absent, because some SDKs
/// send the value of their environment variable even if it is empty.
///
/// # Errors
/// `InvalidToken` if the request has two tokens, or the token is not valid text.
pub fn session_token(parts: &Parts) -> Result<Option<String>, S3Error> {
    let query = Query::parse(parts.uri.query().unwrap_or_default())?;
    let headers = parts.headers.get_all(HEADER).iter();
    let sent = headers.map(http::HeaderValue::as_bytes);
    let mut sent = sent
        .chain(query.get_in_any_case(HEADER))
        .filter(|token| !token.is_empty());
    match (sent.next(), sent.next()) {
        (None, _) => Ok(None),
        (Some(token), None) => match std::str::from_utf8(token) {
            Ok(token) => Ok(Some(token.to_owned())),
            Err(_) => Err(ErrorCode::InvalidToken.into()),
        },
        (Some(_), Some(_)) => Err(ErrorCode::InvalidToken.into()),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::super::test_signer::Client;
    use super::*;

    #[test]
    fn a_token_is_in_the_header_or_in_the_query() {
        let read = |parts: &Parts| session_token(parts).map_err(|error| error.code);
        let get = |uri| Client::new("GET", uri);
        let token = Ok(Some("t".to_owned()));
        assert_eq!(read(&get("/b/k").header(HEADER, "t").sign()), token);
        let presigned = get("/b/k?X-Amz-Security-Token=t");
        assert_eq!(read(&presigned.clone().presign()), token);
        assert_eq!(read(&get("/b/k").header(HEADER, "").sign()), Ok(None));
        let both = presigned.header(HEADER, "t").presign();
        assert_eq!(read(&both), Err(ErrorCode::InvalidToken));
    }
}
