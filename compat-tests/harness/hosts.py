"""Several hosts inside a `Machine`, on which commands of the manual run as written. Each has a network namespace and its own /srv."""

import re
import time

ADDRESSES = {f"H{number}": f"10.2.0.{number}" for number in range(1, 5)}
BRIDGE = "ip link add hosts type bridge; ip addr add 10.2.0.254/24 dev hosts; ip link set hosts up"
HOST = """
mkdir /srv/$HOST
ip netns add $HOST
ip link add $HOST type veth peer name eth0 netns $HOST
ip link set $HOST master hosts up
ip -n $HOST link set lo up
ip -n $HOST addr add $ADDRESS/24 dev eth0
ip -n $HOST link set eth0 up
"""
ENTER = (
    "XDG_STATE_HOME=/run/state/$HOST nsenter --net=/run/netns/$HOST"
    """ unshare --mount bash -ec 'mount --bind /srv/$HOST /srv; cd /srv; eval "$COMMAND"'"""
)


class Hosts:
    def __init__(self, machine):
        self.machine = machine
        # By role: the join tokens that commands have printed and none has used.
        self.tokens = {"node": [], "gateway": []}
        machine.run(BRIDGE)
        for host, address in ADDRESSES.items():
            machine.run(HOST, HOST=host, ADDRESS=address)

    def run(self, host, command, **env):
        return self.machine.run(ENTER, HOST=host, COMMAND=self.filled_in(command), **env)

    def wait_for(self, host, command):
        self.machine.wait_for(ENTER, f"`{command}` on {host}", HOST=host, COMMAND=self.filled_in(command))

    def start(self, host, command):
        """Starts a server, node or gateway in the background, and returns its process id."""
        script = f"{ENTER} >>/run/$HOST.log 2>&1 & echo $!"
        return int(self.machine.run(script, HOST=host, COMMAND=f"exec {self.filled_in(command)}"))

    def stop(self, pid, signal="TERM"):
        self.machine.run(f"kill -{signal} {pid}")
        # Nothing reaps it. Its files are closed when only its main thread is left, as a zombie.
        self.machine.wait_for(f"[[ $(ps -L -o s= -p {pid}) =~ ^Z?$ ]]", f"the end of process {pid}")

    def follow(self, line):
        """Runs a line that ends in `# on HOST`. If it starts a process, waits until that is ready and returns its id."""
        host, command = parse(line)
        role, began, pid = command.split()[1], time.monotonic(), None
        if role in ("server", "node", "gateway"):
            pid = self.start(host, command)
            self.wait_for(host, f"curl -fs http://127.0.0.1:{9011 if role == 'node' else 9001}/health/ready")
        elif issued := re.search(r"cluster token .*--role (\w+)", command):
            self.tokens[issued[1]].append(self.run(host, command).strip())
        else:
            self.run(host, command)
        print(f"{time.monotonic() - began:5.1f} s  {host}  {command}")
        return pid

    def filled_in(self, command):
        command = re.sub(r"(?<=--join )\S*TOKEN", lambda _: self.tokens[command.split()[1]].pop(), command)
        return re.sub(r"\bH\d\b", lambda host: ADDRESSES[host[0]], command)


def parse(line):
    """The host and the command of a line. Without a comment that names one, the host is H1."""
    command, _, comment = line.partition("#")
    named = re.match(r" on (H\d)", comment)
    return named[1] if named else "H1", command.rstrip(" &")
