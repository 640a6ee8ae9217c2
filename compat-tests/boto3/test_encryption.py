"""Server-side encryption with boto3's transfers, presigned URLs and forms."""

import base64
import hashlib
import io

import pytest
from harness.clients import error_of
from harness.fetch import fetch
from harness.forms import send
from harness.made import varied_bytes

KEY = b"k" * 32
CUSTOMER = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": KEY}
CUSTOMER_HEADERS = {
    "x-amz-server-side-encryption-customer-algorithm": "AES256",
    "x-amz-server-side-encryption-customer-key": base64.b64encode(KEY).decode(),
    "x-amz-server-side-encryption-customer-key-md5": base64.b64encode(hashlib.md5(KEY).digest()).decode(),
}


@pytest.fixture
def lenient(s3_other, is_external):
    if is_external:
        pytest.skip("needs a gateway with --allow-sse-c-over-http")
    return s3_other


def test_transfers_in_parts_from_a_customers_key_to_the_buckets_default(s3, lenient, bucket):
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "aws:kms"}, "BucketKeyEnabled": True}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    assert lenient.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]["Rules"] == [rule]
    body = varied_bytes("encrypted", 9 << 20)
    lenient.upload_fileobj(io.BytesIO(body), bucket, "k", ExtraArgs=CUSTOMER)
    source_key = {f"CopySource{name}": value for name, value in CUSTOMER.items()}
    lenient.copy({"Bucket": bucket, "Key": "k"}, bucket, "copy", ExtraArgs=source_key)
    read = s3.get_object(Bucket=bucket, Key="copy", ChecksumMode="ENABLED")
    assert (read["ServerSideEncryption"], read["SSEKMSKeyId"], read["BucketKeyEnabled"]) == ("aws:kms", "master", True)
    assert read["Body"].read() == body


def test_a_form_and_a_presigned_url_carry_a_customers_key(s3, lenient, bucket):
    conditions = [{name: value} for name, value in CUSTOMER_HEADERS.items()]
    form = lenient.generate_presigned_post(bucket, "k", Fields=dict(CUSTOMER_HEADERS), Conditions=conditions)
    assert send(form["url"], form["fields"], b"secret")[0] == 204
    named = {"Bucket": bucket, "Key": "k"}
    url = lenient.generate_presigned_url("get_object", {**named, **CUSTOMER})
    assert fetch("GET", url, headers=CUSTOMER_HEADERS)[:2] == (200, b"secret")
    assert error_of(lenient.get_object, **named) == (400, "InvalidRequest")
    assert error_of(s3.get_object, **named, **CUSTOMER) == (400, "InvalidArgument")


def test_the_holder_of_a_url_brings_the_key_if_the_url_signs_the_algorithm(lenient, bucket):
    named = {"Bucket": bucket, "Key": "k"}
    put, get = (lenient.generate_presigned_url(it, {**named, "SSECustomerAlgorithm": "AES256"}) for it in ("put_object", "get_object"))
    assert fetch("PUT", put, body=b"secret", headers=CUSTOMER_HEADERS)[0] == 200
    plain = lenient.generate_presigned_url("put_object", named)
    assert fetch("PUT", plain, body=b"other", headers=CUSTOMER_HEADERS)[0] == 403
    key_alone = {name: value for name, value in CUSTOMER_HEADERS.items() if not name.endswith("algorithm")}
    assert fetch("PUT", plain, body=b"other", headers=key_alone)[0] == 400
    assert fetch("GET", get, headers=CUSTOMER_HEADERS)[:2] == (200, b"secret")
