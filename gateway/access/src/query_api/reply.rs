//! Answers as query APIs write them: `<ActionResponse><ActionResult>…`, or `<ErrorResponse>`.

use super::error::QueryError;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use http::{Response, StatusCode};
use ringfort_s3::sigv4::Service;
use ringfort_s3::time::iso8601;
use ringfort_s3::xml::escape::push_text;

/// The XML inside an action's result element. It is empty for most actions that change something.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reply(String);

impl Reply {
    /// An element holding text.
    pub fn text(&mut self, name: &str, text: &str) -> &mut Self {
        self.0.push_str(&format!("<{name}>"));
        push_text(&mut self.0, text);
        self.0.push_str(&format!("</{name}>"));
        self
    }

    /// Text inside an element that is open: a list of names has them so.
    pub fn inside(&mut self, text: &str) {
        push_text(&mut self.0, text);
    }

    /// An element that is there only with a value.
    pub(crate) fn optional(&mut self, name: &str, text: Option<&str>) -> &mut Self {
        match text {
            Some(text) => self.text(name, text),
            None => self,
        }
    }

    /// A moment, given in milliseconds since 1970.
    pub fn time(&mut self, name: &str, time_ms: u64) -> &mut Self {
        self.text(name, &iso8601(time_ms - time_ms % 1_000))
    }

    /// An element with others in it.
    pub fn within(&mut self, name: &str, write: impl FnOnce(&mut Self)) -> &mut Self {
        self.0.push_str(&format!("<{name}>"));
        write(self);
        self.0.push_str(&format!("</{name}>"));
        self
    }

    /// A list: a `member` for each item.
    pub fn list<T>(
        &mut self,
        name: &str,
        items: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T),
    ) -> &mut Self {
        self.within(name, |reply| {
            for item in items {
                reply.within("member", |reply| write(reply, item));
            }
        })
    }
}

const fn namespace(service: Service) -> &'static str {
    match service {
        Service::Sts => "https://sts.amazonaws.com/doc/2011-06-15/",
        Service::Iam | Service::S3 | Service::MinioAdmin => {
            "https://iam.amazonaws.com/doc/2010-05-08/"
        }
    }
}

/// Actions whose result is there with nothing in it. Clients look for it.
const EMPTY_RESULTS: [&str; 1] = ["UpdateRole"];

/// The answer to an action that was done.
pub fn answer(service: Service, action: &str, reply: &Reply, request_id: &str) -> Response<String> {
    let mut document = Reply::default();
    if !reply.0.is_empty() || EMPTY_RESULTS.contains(&action) {
        document.within(&format!("{action}Result"), |inner| {
            inner.0.push_str(&reply.0)
        });
    }
    document.within("ResponseMetadata", |inner| {
        inner.text("RequestId", request_id);
    });
    let root = format!("{action}Response");
    written(service, &root, &document, StatusCode::OK)
}

/// The answer to one that was not.
pub fn refusal(service: Service, error: &QueryError, request_id: &str) -> Response<String> {
    let kind = if error.status < 500 {
        "Sender"
    } else {
        "Receiver"
    };
    let mut document = Reply::default();
    document.within("Error", |inner| {
        inner.text("Type", kind).text("Code", error.code);
        inner.text("Message", &error.message);
    });
    document.text("RequestId", request_id);
    let status = StatusCode::from_u16(error.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    written(service, "ErrorResponse", &document, status)
}

fn written(service: Service, root: &str, inside: &Reply, status: StatusCode) -> Response<String> {
    let namespace = namespace(service);
    let document = format!("<{root} xmlns=\"{namespace}\">{}</{root}>", inside.0);
    let mut answer = Response::new(document);
    *answer.status_mut() = status;
    let xml = HeaderValue::from_static("text/xml");
    answer.headers_mut().insert(CONTENT_TYPE, xml);
    // The answer to a GET can hold credentials.
    answer
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(answer: Response<String>) -> String {
        answer.into_body()
    }

    #[test]
    fn an_answer_is_the_document_that_iam_writes() {
        let mut reply = Reply::default();
        reply.list("Users", ["a", "<b>"], |reply, name| {
            reply.text("UserName", name);
        });
        let written = text(answer(Service::Iam, "ListUsers", &reply, "R1"));
        assert_eq!(
            written,
            "<ListUsersResponse xmlns=\"https://iam.amazonaws.com/doc/2010-05-08/\"><ListUsersResult><Users><member>\
             <UserName>a</UserName></member><member><UserName>&lt;b&gt;</UserName></member></Users></ListUsersResult>\
             <ResponseMetadata><RequestId>R1</RequestId></ResponseMetadata></ListUsersResponse>"
        );
        let updated = text(answer(Service::Iam, "UpdateRole", &Reply::default(), "R1"));
        assert!(updated.contains("<UpdateRoleResult></UpdateRoleResult>"));
        let empty = text(answer(Service::Sts, "X", &Reply::default(), "R1"));
        assert!(!empty.contains("XResult") && empty.contains("sts.amazonaws.com"));
    }

    #[test]
    fn an_error_says_whose_fault_it_is() {
        let error = QueryError::invalid("a & b");
        let answer = refusal(Service::Iam, &error, "R1");
        assert_eq!(answer.status(), 400);
        assert!(text(answer).contains(
            "<Error><Type>Sender</Type><Code>ValidationError</Code><Message>a &amp; b</Message></Error>"
        ));
        let down = refusal(Service::Iam, &QueryError::new(503, "X", ""), "R1");
        assert!(text(down).contains("<Type>Receiver</Type>"));
    }
}
