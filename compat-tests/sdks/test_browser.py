"""A page in a real browser uploads to another origin, with a POST form and with a presigned PUT. Needs Chromium."""

import http.server
import json
import os
import queue
import shutil
import threading

import pytest
from harness.process import PATIENCE, ManagedProcess

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")
pytestmark = pytest.mark.skipif(not CHROMIUM, reason="Chromium is not installed")

PAGE = """<!doctype html><meta charset="utf-8"><script type="module">
const results = {};
for (const [name, {url, fields, size}] of Object.entries(UPLOADS)) {
  const file = new File(["x".repeat(size)], "résumé 1.txt", {type: "text/plain"});
  const form = new FormData();
  for (const field in fields) form.append(field, fields[field]);
  form.append("file", file);
  try {
    const answer = await fetch(url, fields ? {method: "POST", body: form} : {method: "PUT", body: file});
    results[name] = [answer.status, answer.headers.get("ETag") ?? (await answer.text()).match(/<Code>(.*?)</)?.[1]];
  } catch {
    results[name] = "blocked";
  }
}
await fetch("/", {method: "POST", body: JSON.stringify(results)});
</script>"""


class Site(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(self.server.page.encode())

    def do_POST(self):
        self.server.results.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))

    def log_message(self, *_):
        pass


@pytest.fixture
def site():
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Site) as server:
        server.results, server.origin = queue.Queue(), f"http://127.0.0.1:{server.server_port}"
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def upload_in_browser(site, uploads, folder):
    site.page = PAGE.replace("UPLOADS", json.dumps(uploads))
    argv = [
        CHROMIUM, "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
        "--disable-component-update", "--disable-sync", "--no-proxy-server", f"--user-data-dir={folder / 'profile'}",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", *(["--no-sandbox"] if os.geteuid() == 0 else []), site.origin,
    ]  # fmt: skip
    browser = ManagedProcess("chromium", argv, folder / "chromium.log")
    browser.start()
    try:
        return site.results.get(timeout=120 * PATIENCE)
    except queue.Empty:
        pytest.fail(f"the page reported nothing: {browser.log_tail()}")
    finally:
        browser.terminate()


def test_a_page_uploads_from_another_origin(s3, make_bucket, site, tmp_path):
    shared, closed, size = make_bucket(), make_bucket(), 300_000
    for bucket, origin in ((shared, site.origin), (closed, "https://other.example")):
        rule = {"AllowedOrigins": [origin], "AllowedMethods": ["PUT", "POST"], "AllowedHeaders": ["*"], "ExposeHeaders": ["ETag"]}
        s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})

    def put(bucket, content_type="text/plain"):
        return {"url": s3.generate_presigned_url("put_object", {"Bucket": bucket, "Key": "put", "ContentType": content_type}), "size": size}

    form = s3.generate_presigned_post(shared, "up/${filename}", Conditions=[["content-length-range", 1, size]])
    uploads = {
        "POST": {**form, "size": size},
        "PUT": put(shared),
        "too large": {**form, "size": size + 1},
        "wrong type": put(shared, "image/png"),
        "wrong origin": put(closed),
    }
    results = upload_in_browser(site, uploads, tmp_path)

    stored = [s3.get_object(Bucket=shared, Key=key) for key in ("up/résumé 1.txt", "put")]
    assert [it["Body"].read() for it in stored] == [b"x" * size] * 2
    assert results == {
        "POST": [204, stored[0]["ETag"]],
        "PUT": [200, stored[1]["ETag"]],
        "too large": [400, "EntityTooLarge"],
        "wrong type": [403, "SignatureDoesNotMatch"],
        "wrong origin": "blocked",
    }
    assert s3.list_objects_v2(Bucket=closed)["KeyCount"] == 0
