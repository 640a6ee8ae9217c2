"""One container at a time, from the images of a release, on a machine of its own."""

import shlex
import shutil
from pathlib import Path

import pytest

from .machine import PATH, Machine
from .packages import VERSION

IMAGE, MINIMAL = f"ringfort:{VERSION}", f"ringfort:{VERSION}-minimal"


class Engine(Machine):
    """The container is named `store`. Folders of the host belong under /srv."""

    def __init__(self, release: Path) -> None:
        if shutil.which("crun", path=PATH) is None:
            pytest.skip("crun is missing")
        super().__init__(release)
        self.run("for image in ringfort-*-{image,minimal}-amd64.tar; do docker load -i $image; done")

    def start(self, command: str = "", options: str = "", image: str = IMAGE, **env: str) -> None:
        variables = shlex.join(word for name, value in env.items() for word in ("-e", f"{name}={value}"))
        self.run(f"docker run -d --name store {options} {variables} {image} {command}")

    def wait_until_ready(self) -> None:
        self.wait_for("docker exec store ringfort ready", "a ready container")

    def wait_for_log(self, text: str) -> None:
        self.wait_for(f"grep -qF -- {shlex.quote(text)} /run/store.log", f"`{text}` in the log")

    def server_user(self) -> int:
        """The user of the running server, which must have no capabilities left unless it is root."""
        (pid,) = self.run("ps -o stat=,pid= -C ringfort,minio,docker-entrypoi | grep -v ^Z").split()[1::2]
        status = dict(line.split(":", 1) for line in self.run(f"cat /proc/{pid}/status").splitlines())
        (user,) = set(map(int, status["Uid"].split()))
        assert user == 0 or int(status["CapPrm"], 16) == 0
        return user

    def remove(self) -> None:
        self.run("if [ -e /var/lib/containers/containers/store ]; then docker rm -f store; fi")

    def clear(self) -> None:
        self.remove()
        self.run("rm -rf /srv/* /var/lib/containers/volumes")
