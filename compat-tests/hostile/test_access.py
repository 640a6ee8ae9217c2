"""Policies, CORS rules, POST forms and IAM, with the input of a careless client."""

import json

import pytest
from harness import forms
from harness.clients import error_of, iam_client
from harness.cluster import Keys
from harness.owed import owed
from harness.raw import request_bytes

FORM = f"multipart/form-data; boundary={forms.BOUNDARY}"


def public(h, pattern="*", **more):
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:*Object", "Resource": f"arn:aws:s3:::{h.bucket}/{pattern}", **more}
    return h.signed("PUT", h.path(None), [("policy", None)], body=json.dumps({"Statement": statement}).encode())


def anonymous(h, method, target, headers=(), body=b""):
    return h.send(request_bytes(method, target, [("Host", h.host), ("Content-Length", len(body)), *headers], body), method)


def fields(h, conditions=(), keys=None, **more):
    return forms.signed(keys or h.keys, more.pop("bucket", h.bucket), [["starts-with", "$key", ""], *conditions], **{"key": "victim", **more})


def post(h, body, content_type=FORM):
    return anonymous(h, "POST", h.path(None), [("Content-Type", content_type)], body)


def test_row_024_an_address_that_a_policy_allows(h):
    owed(public(h, Condition={"IpAddress": {"aws:SourceIp": "192.0.2.7"}}), "2xx")
    for header in (("X-Forwarded-For", "192.0.2.7"), ("X-Real-IP", "192.0.2.7"), ("Forwarded", "for=192.0.2.7")):
        owed(anonymous(h, "GET", h.path(), [header]), "403 AccessDenied")


def test_row_036_signed_chunks_to_a_public_bucket(h):
    owed(public(h), "2xx")
    headers = [("x-amz-content-sha256", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"), ("x-amz-decoded-content-length", 0)]
    owed(anonymous(h, "PUT", h.path(), headers, b"0;chunk-signature=" + b"0" * 64 + b"\r\n\r\n"), "400 InvalidRequest")


def test_row_068_override_for_a_public_object(h):
    owed(public(h), "2xx")
    owed(anonymous(h, "GET", h.path()), 200)
    owed(anonymous(h, "GET", h.path() + "?response-content-type=text/html"), "400 InvalidRequest")


def test_row_149_large_policies_and_many_wildcards(h):
    owed(public(h, "a" * 21_000), "400 MalformedPolicy")
    owed(public(h, "*a" * 400 + "b"), "2xx")
    owed(anonymous(h, "GET", h.path("a" * 1024)), "403 AccessDenied")


def test_row_151_line_breaks_in_cors_rules(h):
    for name in ("ExposeHeaders", "AllowedHeaders"):
        rule = {"AllowedOrigins": ["*"], "AllowedMethods": ["GET"], name: ["a\r\nSet-Cookie: b"]}
        assert error_of(h.s3.put_bucket_cors, Bucket=h.bucket, CORSConfiguration={"CORSRules": [rule]}) == (400, "MalformedXML")


def test_row_155_form_for_any_bucket(h):
    owed(post(h, forms.encode(fields(h, bucket=None))), "403 AccessDenied")


def test_row_156_file_of_the_wrong_size(h):
    for size, answer in ((1, "400 EntityTooSmall"), (6, "400 EntityTooLarge"), (2_000_000, "400 EntityTooLarge")):
        owed(post(h, forms.encode(fields(h, [["content-length-range", 2, 5]]), b"x" * size)), answer)


def test_row_157_form_with_bad_credentials(h):
    owed(post(h, forms.encode(fields(h, policy={"expiration": "2020-01-01T00:00:00Z"}))), "403 AccessDenied")
    owed(post(h, forms.encode(fields(h, secret="wrong"))), "403 SignatureDoesNotMatch")
    owed(post(h, forms.encode(fields(h, keys=Keys("UNKNOWN", "secret")))), "403 InvalidAccessKeyId")


def test_row_159_broken_boundaries(h):
    body = forms.encode(fields(h))
    for content_type in ("multipart/form-data", "multipart/form-data; boundary=x"):
        owed(post(h, body, content_type), "400 MalformedPOSTRequest")
    for length in (200, -len(forms.END), -10):
        owed(post(h, body[:length]), "400 MalformedPOSTRequest")


def test_row_160_too_much_before_the_file(h):
    for more in ({"x-ignore-a": "x" * 2_000_000}, {f"x-ignore-{n}": "" for n in range(10_000)}):
        owed(post(h, forms.encode(fields(h, **more))), "400 MaxPostPreDataLengthExceededError")


def test_row_163_odd_file_names_and_redirects(h):
    for name in ("../victim", "..\\victim"):
        owed(post(h, forms.encode(fields(h, key="up/${filename}"), file_name=name)), 204)
    h.expected["up/victim"] = b"file"
    for name in ("a\r\nSet-Cookie: b", "a\0b"):
        owed(post(h, forms.encode(fields(h, key="up/${filename}"), file_name=name)), 400)
    owed(post(h, forms.encode(fields(h, success_action_redirect="https://other.example/"))), "403 AccessDenied")


def test_row_183_encryption_is_never_pretended(h):
    owed(h.signed("PUT", headers=[("x-amz-server-side-encryption", "aws:kms:dsse")], body=b"secret"), "501 NotImplemented")


def test_row_189_a_user_cannot_raise_its_rights(h, is_external):
    """`boto3/test_sessions.py` covers session policies that allow more than their role."""
    if is_external:
        pytest.skip("needs the IAM API")
    iam, user, other = iam_client(h.cluster.endpoints[0], h.keys), f"{h.bucket}-1", f"{h.bucket}-2"
    for name in (user, other):
        iam.create_user(UserName=name)
    key = iam.create_access_key(UserName=user)["AccessKey"]
    own = iam_client(h.cluster.endpoints[0], Keys(key["AccessKeyId"], key["SecretAccessKey"]))
    assert error_of(own.create_access_key, UserName=other) == (403, "AccessDenied")
    assert error_of(own.attach_user_policy, UserName=user, PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess") == (403, "AccessDenied")
