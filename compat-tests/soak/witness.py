"""An independent client. If its requests fail for 30 s, `doctor` must have a problem."""

import threading
from contextlib import suppress

from botocore.exceptions import BotoCoreError, ClientError
from harness.clients import s3_client

from .deployment import WITNESSED
from .doctor import Doctor

SHOWS_SECONDS = 30


def witness(doctor: Doctor, endpoint: str, stopped: threading.Event) -> None:
    s3 = s3_client(endpoint, doctor.cluster.keys, retries={"total_max_attempts": 1}, read_timeout=5)
    journal = doctor.journal

    def is_served() -> bool:
        with suppress(BotoCoreError, ClientError):
            return bool(s3.put_object(Bucket=WITNESSED, Key=endpoint.rpartition(":")[2], Body=bytes(20_000)))
        return False

    served_at = journal.now()
    while not stopped.wait(2):
        if is_served():
            served_at = journal.now()
        elif journal.now() - served_at >= SHOWS_SECONDS:
            with journal.checking("a false green"):
                asked = next(it for it in doctor.addresses if not doctor.is_hit(it, served_at))
                journal.count("reports while a client fails")
                # The fault may have ended meanwhile.
                assert any(it["is_problem"] for it in doctor.ask(asked)) or is_served(), f"{endpoint} fails, but {asked} sees no problem"
