use super::{OBJECT, Reply, error, ok, parameter, reply, script};
use crate::{RemoteError, RemoteStore};
use futures_util::stream::{self, StreamExt, TryStreamExt};

fn whole(body: &str) -> Reply {
    reply(200, &[("etag", "\"e\""), ("content-length", "4")], body)
}

fn range(etag: &str, range: &str, body: &str) -> Reply {
    reply(
        206,
        &[
            ("etag", etag),
            ("content-range", &format!("bytes {range}/99")),
        ],
        body,
    )
}

async fn download(store: &RemoteStore, part: Option<u32>) -> Result<Vec<u8>, RemoteError> {
    let (_, body) = store.get_object(OBJECT, part).await?;
    Ok(body.try_collect::<Vec<_>>().await?.concat())
}

#[tokio::test(start_paused = true)]
async fn a_part_resumes_after_a_stall_and_a_cut() {
    let stalled =
        range("e", "10-13", "ab").map(|it| it.map(|body| body.chain(stream::pending()).boxed()));
    let (store, sent) = script(vec![
        stalled,
        error(503, "SlowDown"),
        range("e", "12-13", "c"),
        range("e", "13-13", "d"),
    ]);
    assert_eq!(download(&store, Some(2)).await.unwrap(), b"abcd");
    let sent = sent.lock();
    assert_eq!(sent[3].headers()["range"], "bytes=13-13");
    assert_eq!(
        [
            parameter(&sent[3], "versionId"),
            parameter(&sent[3], "partNumber")
        ],
        ["v1", ""]
    );
}

#[tokio::test(start_paused = true)]
async fn two_objects_are_never_spliced() {
    for rest in [range("other", "2-3", "CD"), error(404, "NoSuchKey")] {
        let (store, _) = script(vec![whole("ab"), rest]);
        assert_eq!(download(&store, None).await, Err(RemoteError::Changed));
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_is_whole_or_an_error() {
    for replies in [
        vec![whole("ab")],
        vec![whole("abcde")],
        vec![whole("ab"), whole("ab")],
        vec![whole("ab"), range("e", "1-2", "bc")],
        vec![reply(200, &[("content-length", "8")], "<Error/>")],
        vec![reply(200, &[("etag", "e")], "ab"), whole("")],
        vec![ok(""), whole("")],
    ] {
        assert!(download(&script(replies).0, None).await.is_err());
    }
}

#[tokio::test(start_paused = true)]
async fn a_range_is_exact_or_an_error() {
    let read = async |replies, wanted| {
        let (body, _) = script(replies)
            .0
            .get_range_and_expiry(OBJECT, wanted)
            .await?;
        Ok::<_, RemoteError>(body.try_collect::<Vec<_>>().await?.concat())
    };
    let cut = vec![range("e", "2-5", "cd"), range("e", "4-5", "ef")];
    assert_eq!(read(cut, 2..6).await.unwrap(), b"cdef");
    assert_eq!(read(vec![whole("abcd")], 0..4).await.unwrap(), b"abcd");
    let short = read(vec![whole("abcd")], 2..6).await;
    assert!(matches!(
        short,
        Err(RemoteError::Refused { status: 416, .. })
    ));
    assert!(read(vec![range("e", "2-3", "cd")], 2..6).await.is_err());
    let missing = read(vec![error(404, "NoSuchKey")], 0..4).await;
    assert!(missing.unwrap_err().is_not_found());
}
