//! Tests that parse whole forms, both in one piece and byte by byte.

use super::super::file::FileReader;
use super::*;

fn field(name: &str, value: &str) -> String {
    format!("--X\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
}

fn file(name: &str, text: &str) -> String {
    format!(
        "--X\r\ncontent-disposition: form-data; name=\"file\"; filename=\"{name}\"\r\nContent-Type: a/b\r\n\r\n{text}\r\n"
    )
}

/// Parses `body` in pieces of `piece` bytes, and returns the form's key and file.
fn read(body: &str, piece: usize) -> Result<(String, String), ErrorCode> {
    let (mut form, mut data) = (None, Vec::new());
    let (mut front, mut behind) = (FormReader::new("X"), FileReader::new("X"));
    for input in body.as_bytes().chunks(piece) {
        let rest = match &form {
            Some(_) => Bytes::copy_from_slice(input),
            None => match front.push(input).map_err(|error| error.code)? {
                None => continue,
                Some((read, rest)) => {
                    form = Some(read);
                    rest
                }
            },
        };
        behind.push(rest, &mut data).map_err(|error| error.code)?;
    }
    let form = form.ok_or_else(|| front.refuse_end().code)?;
    behind.finish().map_err(|error| error.code)?;
    let key = form.get("key").unwrap_or_default().to_owned();
    Ok((key, String::from_utf8(data.concat()).unwrap()))
}

#[track_caller]
fn check(body: &str, owed: Result<(&str, &str), ErrorCode>) {
    let owed = owed.map(|(key, text)| (key.to_owned(), text.to_owned()));
    for piece in [1, 2, 3, 7, 64, usize::MAX] {
        assert_eq!(read(body, piece), owed, "{piece} {body:.200}");
    }
}

#[test]
fn a_form_is_read_however_it_comes() {
    for text in [
        "",
        "x",
        "a\r\n--Y\r\n--",
        "\r\n",
        "\r\n\r\n--",
        "\r\r\n--\r",
        "--X",
        "\n--X",
    ] {
        let body = field("key", "a/${filename}") + &file("C:\\d\\f.txt", text) + "--X--\r\n";
        check(&body, Ok(("a/f.txt", text)));
    }
    let behind = field("key", "k") + &file("f", "text") + &field("submit", "go") + "--X--";
    check(&behind, Ok(("k", "text")));
}

#[test]
fn row_159_what_is_no_whole_form_is_refused() {
    let form = field("key", "k") + &file("f", "text");
    for body in [
        "",
        "x",
        "--Y\r\n",
        "--X",
        "--Xx",
        &form,
        form.strip_suffix("\r\n").unwrap(),
        &(form.clone() + "--X"),
        &(form.clone() + "--X-"),
        &(form.clone() + "--Xx--"),
        "--X\r\n\r\n\r\n--X--",
        "--X\r\nContent-Disposition: form-data\r\n\r\n\r\n--X--",
        "--X\r\nContent-Disposition: form-data; name=\"a\"; name=\"b\"\r\n\r\n\r\n--X--",
        "--X\r\nContent-Disposition: attachment; name=\"file\"\r\n\r\n\r\n--X--",
    ] {
        check(body, Err(ErrorCode::MalformedPOSTRequest));
    }
    let without_file = field("key", "k") + "--X--";
    check(&without_file, Err(ErrorCode::InvalidArgument));
    let twice = field("key", "k") + &field("KEY", "l") + &file("f", "") + "--X--";
    check(&twice, Err(ErrorCode::InvalidArgument));
}

#[test]
fn row_160_little_comes_before_the_file() {
    let refused = Err(ErrorCode::MaxPostPreDataLengthExceededError);
    let end = file("f", "") + "--X--";
    let of = |bytes: usize| field("key", "k") + &field("a", &"x".repeat(bytes)) + &end;
    check(&of(20_000), Ok(("k", "")));
    check(&of(21_000), refused);
    check(&(field("x-ignore-a", "").repeat(10_000) + &end), refused);
    // The size limit for fields does not apply to the file, even if both arrive in the same piece.
    let large = "y".repeat(100_000);
    let body = field("key", "k") + &file("f", &large) + "--X--";
    check(&body, Ok(("k", &large)));
}

#[test]
fn row_161_only_a_form_is_a_form() {
    let of = |value: &str| {
        let mut headers = HeaderMap::new();
        headers.insert(CONTENT_TYPE, value.parse().unwrap());
        boundary(&headers).map_err(|error| error.code)
    };
    let long = format!("multipart/form-data; boundary={}", "x".repeat(71));

    for (value, owed) in [
        ("multipart/form-data; boundary=a", Ok("a".to_owned())),
        (
            "Multipart/Form-Data; charset=u; Boundary=\"a b\"",
            Ok("a b".to_owned()),
        ),
        ("multipart/form-data", Err(ErrorCode::MalformedPOSTRequest)),
        (
            "multipart/form-data; boundary=",
            Err(ErrorCode::MalformedPOSTRequest),
        ),
        (&long, Err(ErrorCode::MalformedPOSTRequest)),
        (
            "application/x-www-form-urlencoded",
            Err(ErrorCode::PreconditionFailed),
        ),
        ("text/plain", Err(ErrorCode::PreconditionFailed)),
    ] {
        assert_eq!(of(value), owed, "{value}");
    }
    assert!(boundary(&HeaderMap::new()).is_err());
}

proptest::proptest! {
    #[test]
    fn any_text_is_a_file(text in "(\r|\n|\r\n|-|--|X|--X|\r\n--|x){0,12}", piece in 1_usize..20) {
        proptest::prop_assume!(!format!("{text}\r\n").contains("\r\n--X"));
        let body = field("key", "k") + &file("f", &text) + "--X--";
        proptest::prop_assert_eq!(read(&body, piece), Ok(("k".to_owned(), text)));
    }
}
