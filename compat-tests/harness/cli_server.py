"""The aws CLI with its modules loaded, which is most of what a command costs: each command runs in a fork of this process.

Run by the CLI's own interpreter with the path of a socket to make. A connection is a command: its arguments and environment in JSON
with its stdin, stdout and stderr; the answer is its process id and then its exit code. Ends with its own stdin.
"""

import gc
import json
import os
import select
import socket
import sys

before = dict(os.environ)
import awscli.clidriver  # noqa: E402
import awscli.handlers  # noqa: E402, F401
from botocore.loaders import JSONFileLoader, Loader  # noqa: E402

# Loading the modules says where their data are.
LOADED = {k: v for k, v in os.environ.items() if before.get(k) != v}


def remember(kind, method):
    """All instances of the class share the results of the method."""
    compute, known = getattr(kind, method), {}

    def remembered(self, *args, **named):
        asked = (*args, *named.values())
        if asked not in known:
            known[asked] = compute(self, *args, **named)
        return known[asked]

    setattr(kind, method, remembered)


def load_models():
    """Reads what every command would read. Each fork has its own copy to change."""
    remember(Loader, "list_available_services")
    remember(JSONFileLoader, "load_file")
    loader = awscli.clidriver.create_clidriver().session.get_component("data_loader")
    loader.load_data("endpoints")
    for kind in ("service-2", "endpoint-rule-set-1", "paginators-1", "waiters-2"):
        loader.load_service_model("s3", kind)
    # Or each fork would go through all of it, and copy its pages.
    gc.freeze()


def command(asked):
    """Does not return: the process that is left goes on as `aws` does."""
    message, files, _, _ = socket.recv_fds(asked, 1 << 20, 3)
    while not message.endswith(b"\n"):
        message += asked.recv(1 << 20)
    wanted = json.loads(message)
    process = os.fork()
    if process:
        asked.sendall(b"%d\n" % process)
        _, status = os.waitpid(process, 0)
        asked.sendall(b"%d\n" % os.waitstatus_to_exitcode(status))
        os._exit(0)
    asked.close()
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    os.environ.clear()
    os.environ.update(wanted["env"] | LOADED)
    sys.argv = ["aws", *wanted["args"]]
    sys.exit(awscli.clidriver.main())


def serve(path):
    with socket.socket(socket.AF_UNIX) as listener:
        # Callers connect as soon as the path exists, so it appears only once the socket listens.
        listener.bind(f"{path}.new")
        listener.listen(16)
        os.rename(f"{path}.new", path)
        while True:
            ready, _, _ = select.select([listener, sys.stdin], [], [], 1)
            while has_ended():
                pass
            if sys.stdin in ready:
                return
            if listener in ready:
                asked, _ = listener.accept()
                if os.fork() == 0:
                    listener.close()
                    command(asked)
                asked.close()


def has_ended():
    try:
        return os.waitpid(-1, os.WNOHANG)[0] != 0
    except ChildProcessError:
        return False


if __name__ == "__main__":
    load_models()
    serve(sys.argv[1])
