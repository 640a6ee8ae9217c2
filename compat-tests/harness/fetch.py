"""One request to a URL as anybody may hold it: without credentials of its own."""

import http.client
import urllib.parse


def fetch(method, url, body=None, headers=None):
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection("127.0.0.1", parts.port, timeout=30)
    target = parts.path + ("?" + parts.query if parts.query else "")
    connection.request(method, target, body=body, headers={"Host": parts.netloc, **(headers or {})})
    answer = connection.getresponse()
    # A stream of events never ends, and has no lines while it is idle.
    data = answer.read(1) if answer.headers["content-type"] == "text/event-stream" else answer.read()
    connection.close()
    return answer.status, data, answer.headers
