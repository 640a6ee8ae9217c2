"""S3 clients that never retry, as a program that can run in another network namespace.

    writers write ENDPOINT ACCESS_KEY SECRET_KEY        writes and reads back objects until its input ends; prints how many
    writers check ENDPOINT ACCESS_KEY SECRET_KEY COUNT  reads that many objects, and writes the next one

The first failed request ends it with an error.
"""

import itertools
import select
import sys
from concurrent.futures import ThreadPoolExecutor

from .clients import s3_client
from .cluster import Keys
from .made import made_bytes

BUCKET = "written"
CLIENTS = 4
OBJECTS_AT_FIRST = 60


def body(number):
    return made_bytes(number, (100, 4_096, 200_000)[number % 3])


def read(s3, number):
    assert s3.get_object(Bucket=BUCKET, Key=str(number))["Body"].read() == body(number), number


def write(s3, number):
    s3.put_object(Bucket=BUCKET, Key=str(number), Body=body(number))
    read(s3, number)


def write_until_input_ends(s3):
    s3.create_bucket(Bucket=BUCKET)
    for number in range(OBJECTS_AT_FIRST):
        write(s3, number)
    numbers = itertools.count(OBJECTS_AT_FIRST)
    print("writing", flush=True)

    def client(_):
        while not select.select([sys.stdin], [], [], 0)[0]:
            write(s3, next(numbers))

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(client, range(CLIENTS)))
    print(next(numbers))


def main(action, endpoint, access_key, secret_key, count=0):
    s3 = s3_client(endpoint, Keys(access_key, secret_key), retries={"total_max_attempts": 1})
    if action == "write":
        write_until_input_ends(s3)
        return
    for number in range(int(count)):
        read(s3, number)
    write(s3, int(count))


if __name__ == "__main__":
    main(*sys.argv[1:])
