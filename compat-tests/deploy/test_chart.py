"""The Helm chart: its manifests are those that helm makes, and its pods form a cluster that survives a power cut.

A pod is a process with a network, an address and a volume of its own, started by the very command and variables of the manifests.
"""

import base64
import json
import os
import re
import shlex
import shutil
import subprocess
import sys

import pytest
from harness.chart import CHART, by_hand, by_helm, has_helm, read_yaml, rendered
from harness.machine import Machine
from harness.page import blocks
from harness.prometheus import for_kubernetes

PODS = {"store-node": 3, "store-gateway": 1}
USUAL = {
    "imageTag": "1.2.3-minimal",
    "userId": 1000680000,
    "service": {"type": "LoadBalancer", "annotations": {"example.net/internal": "true"}, "ipFamilyPolicy": "PreferDualStack"},
    "nodes": {"resources": {"requests": {"memory": "2Gi"}}, "podAnnotations": {"example.net/port": "9011"}},
    "gateways": {"resources": {"limits": {"cpu": "1"}}, "podAnnotations": {"example.net/note": 'a: "b"'}},
}
EXPOSED = {
    "tlsSecret": "inner",
    "ingress": {"hosts": ["s3.example.net", "*.s3.example.net"], "className": "edge", "annotations": {"a": "0"}, "tlsSecret": "outer"},
    "serviceMonitor": {"enabled": True, "labels": {"release": "p"}, "usageSecret": "reader", "tlsConfig": {"serverName": "s3.example.net"}},
}
CLIENT = """
import sys
sys.path.insert(0, sys.argv[1])
from harness.clients import s3_client
from harness.cluster import Keys
s3 = s3_client(sys.argv[2], Keys(*sys.argv[3:5]))
if sys.argv[5] == "put":
    s3.create_bucket(Bucket="my-bucket")
    s3.put_object(Bucket="my-bucket", Key="key", Body=b"kept")
assert s3.get_object(Bucket="my-bucket", Key="key")["Body"].read() == b"kept"
"""
# An address and a name for each pod, as Kubernetes gives them, on a bridge.
NETWORK = """
ip link show pods >/dev/null 2>&1 || { ip link add pods type bridge; ip addr add $BRIDGE dev pods; ip link set pods up; }
ip link delete $POD 2>/dev/null || true
ip netns add $POD
ip link add $POD type veth peer name eth0 netns $POD
ip link set $POD master pods up
ip -n $POD link set lo up
ip -n $POD addr add $ADDRESS dev eth0
ip -n $POD link set eth0 up
"""
START = """
mkdir -p /srv/$POD /data /shell /script /keys
chown $ID:$ID /srv/$POD
setsid nsenter --net=/run/netns/$POD unshare --mount sh -c '
  mount --bind /srv/$POD /data
  exec env -i XDG_STATE_HOME=/dev/null $ENVIRONMENT setpriv --reuid $ID --regid $ID --clear-groups --no-new-privs $COMMAND
' </dev/null >>/run/$POD.log 2>&1 &
echo $! >/run/$POD.pid
"""


def test_manifests_are_those_of_helm():
    if not has_helm():
        pytest.skip("helm is not installed")
    linted = subprocess.run(["helm", "lint", "--strict", CHART], capture_output=True, text=True)
    assert linted.returncode == 0, linted.stdout
    nodes = {"count": 5, "env": [{"name": "RINGFORT_OUT_AFTER", "value": "30m"}], "nodeSelector": {"disks": "ssd"}}
    spread = {"onePerMachine": True, "topologySpreadConstraints": [{"maxSkew": 1}]}
    production = {"secret": "mine", "tlsSecret": "tls", "zoneFrom": "spec.nodeName", "nodes": spread, "gateways": spread}
    production |= {"setup": "buckets: {one: {}}\n", "setupSecret": "users", "serviceAccountAudience": "ringfort"}
    for values in ({"secret": "mine"}, production, {"secret": "mine", "storageClass": "fast", "replicas": 5, "nodes": nodes}):
        assert by_hand("store", values) == by_helm("store", values)
    for values in (USUAL, USUAL | {"userId": "auto", "setup": "buckets: {}"}, USUAL | {"restore": "one", "restoreFlags": ["--json"]}):
        assert by_hand("store", values | {"secret": "mine"}) == by_helm("store", values | {"secret": "mine"})
    for values in (EXPOSED, {"ingress": {"hosts": ["s3"]}, "serviceMonitor": {"enabled": True}}):
        assert by_hand("store", values | {"secret": "mine"}) == by_helm("store", values | {"secret": "mine"})
    assert ("Secret", "store-keys") in by_helm("store", {})


def test_helm_rejects_wrong_values():
    if not has_helm():
        pytest.skip("helm is not installed")
    wrong = [{"replicas": 2}, {"nodes.count": 2}, {"replica": 1}, {"image": "ringfort:0.7.0"}, {"nodes.storage": "100GB"}]
    wrong += [{"userId": 0}, {"userId": "me"}, {"imageTag": "a:b"}, {"service.type": "Public"}, {"nodes.podAnnotations.port": 1}]
    wrong += [{"restore": True}, {"restore": "a/b"}, {"nodes.onePerMachine": "yes"}, {"gateways.onePerMachine": "auto"}]
    wrong += [{"ingress.hosts": ["https://s3.example.net"]}, {"serviceMonitor.enabled": True, "tlsSecret": "inner"}]
    for values in wrong:
        with pytest.raises(AssertionError, match="schema"):
            by_helm("store", values)
    by_helm("store", {"image": "registry.example.net:5000/ringfort", "replicas": 1, "nodes.count": 1})


def test_the_packed_chart_installs(release):
    """Renders what `helm install` would send. test_kubernetes.py installs it in a cluster."""
    install, ask = blocks("Kubernetes")[0].splitlines()
    assert install.startswith("helm install ") and ask.startswith("kubectl get secret store-keys ")
    if not has_helm():
        pytest.skip("helm is not installed")
    rendering = install.replace("helm install", "helm template")
    made = subprocess.run(["bash", "-c", rendering], cwd=release, capture_output=True, text=True)
    assert made.returncode == 0, made.stderr
    assert 'image: "registry.example.net/ringfort:0.7.0"' in made.stdout


def test_the_shell_is_static():
    """It runs in an image without libraries. Of the official images of busybox, the plain ones are dynamic."""
    (values,) = read_yaml((CHART / "values.yaml").read_text())
    assert re.fullmatch(r"busybox:[\d.]+-(musl|uclibc)", values["shellImage"])


def test_prometheus_finds_the_pods():
    ((job, usage),) = [config["scrape_configs"] for config in read_yaml(for_kubernetes())]
    assert (job["job_name"], usage["job_name"]) == ("ringfort", "ringfort-usage")
    assert usage["relabel_configs"] == job["relabel_configs"]
    kept = re.compile(next(rule["regex"] for rule in job["relabel_configs"] if rule.get("action") == "keep"))
    for (kind, name), manifest in rendered("store").items():
        if kind == "StatefulSet":
            pod = manifest["spec"]["template"]
            ports = [port for container in pod["spec"]["containers"] for port in container["ports"]]
            found = [port["containerPort"] for port in ports if kept.fullmatch(f"{pod['metadata']['labels']['app']};{port['name']}")]
            assert found == [9011], name


def test_the_ingress_leads_each_host_to_s3():
    assert not {"Ingress", "ServiceMonitor"} & {kind for kind, _ in rendered("store")}
    made = rendered("store", **EXPOSED)
    ingress, hosts = made["Ingress", "store"]["spec"], EXPOSED["ingress"]["hosts"]
    assert (ingress["ingressClassName"], ingress["tls"]) == ("edge", [{"hosts": hosts, "secretName": "outer"}])
    assert [rule["host"] for rule in ingress["rules"]] == hosts
    for rule in ingress["rules"]:
        (path,) = rule["http"]["paths"]
        service = path["backend"]["service"]
        assert made["Service", service["name"]]["spec"]["ports"] == [service["port"] | {"port": 9000}]


def test_monitors_scrape_each_pod_once_for_each_job():
    made, scraped = rendered("store", **EXPOSED), []
    services = {name: it for (kind, name), it in made.items() if kind == "Service"}
    for monitor in (it["spec"] for (kind, _), it in made.items() if kind == "ServiceMonitor"):
        (name,) = (name for name, it in services.items() if it["metadata"].get("labels") == monitor["selector"]["matchLabels"])
        for it in monitor["endpoints"]:
            assert {"name": it["port"], "port": 9011} in services[name]["spec"]["ports"]
            assert ("tlsConfig" in it) == ("scheme" in it)
            scraped.append((name, it["relabelings"][0]["replacement"], it.get("scheme"), it.get("path"), it.get("authorization")))
    assert sorted(scraped) == [
        ("store-gateway", "ringfort", "https", None, None),
        ("store-gateway", "ringfort-usage", "https", "/admin/v1/metrics", {"credentials": {"name": "reader", "key": "token"}}),
        ("store-node", "ringfort", None, None, None),
    ]


@pytest.mark.parametrize("render", [by_hand, by_helm])
def test_without_a_cluster_only_what_must_be_a_new_store_needs_a_machine_for_each_node(render):
    """test_api_server.py covers installations and upgrades."""
    if render is by_helm and not has_helm():
        pytest.skip("helm is not installed")
    for values, is_required in (
        ({}, True),
        ({"nodes": {"onePerMachine": False}}, False),
        ({"secret": "mine"}, False),
        ({"secret": "mine", "nodes": {"onePerMachine": True}}, True),
    ):
        made = render("store", values | {"restore": "one"})
        for pods in (("StatefulSet", "store-node"), ("Job", "store-restore-1-0")):
            assert ("requiredDuringScheduling" in str(made[pods])) == is_required, values


def test_restore_jobs_spread_as_the_nodes_do():
    spread = [{"maxSkew": 1, "labelSelector": {"matchLabels": {"app": "store-node"}}}]
    made = rendered("store", restore="one", nodes={"onePerMachine": True, "topologySpreadConstraints": spread})
    node, job = (made[it]["spec"]["template"]["spec"] for it in (("StatefulSet", "store-node"), ("Job", "store-restore-1-0")))
    for field in ("affinity", "topologySpreadConstraints"):
        assert str(job[field]) == str(node[field]).replace("store-node", "store-restore")


def test_a_secret_of_ones_own_is_used():
    own = rendered("store", secret="mine")
    assert ("Secret", "store-keys") not in own
    volumes = own["StatefulSet", "store-node"]["spec"]["template"]["spec"]["volumes"]
    assert [volume["secret"]["secretName"] for volume in volumes if "secret" in volume] == ["mine"]


def test_a_setup_reaches_the_gateways_and_restarts_only_them():
    text = "keys:\n  app: {role: admin, secret: 00001234}\n"
    one, other = (rendered("store", setup=it, setupSecret="users") for it in (text, text + "buckets: {new: {}}\n"))
    assert base64.b64decode(one["Secret", "store-setup"]["data"]["setup.yaml"]).decode() == text
    pod = one["StatefulSet", "store-gateway"]["spec"]["template"]["spec"]
    (container,) = pod["containers"]
    secrets = {volume["name"]: volume["secret"]["secretName"] for volume in pod["volumes"] if "secret" in volume}
    mounted = {mount["mountPath"]: secrets.get(mount["name"]) for mount in container["volumeMounts"]}
    assert (mounted["/setup"], mounted["/secrets"]) == ("store-setup", "users")
    assert {"name": "RINGFORT_SETUP", "value": "/setup/setup.yaml"} in container["env"]
    assert [one["StatefulSet", name] == other["StatefulSet", name] for name in PODS] == [True, False]
    assert ("Secret", "store-setup") not in rendered("store")


def test_only_gateways_that_trust_service_accounts_get_a_token():
    for audience in ("", "ringfort"):
        made = rendered("store", serviceAccountAudience=audience)
        node, gateway = (made["StatefulSet", name]["spec"]["template"]["spec"] for name in PODS)
        assert [it["automountServiceAccountToken"] for it in (node, gateway)] == [False, bool(audience)]
        values = [it["value"] for it in gateway["containers"][0]["env"] if it["name"] == "RINGFORT_OIDC_KUBERNETES"]
        assert values == ([audience] if audience else [])


def test_adding_a_node_restarts_no_pod():
    three, four = (rendered("store", nodes={"count": count}) for count in (3, 4))
    for name in PODS:
        assert three["StatefulSet", name]["spec"]["template"] == four["StatefulSet", name]["spec"]["template"]
        assert three["PodDisruptionBudget", name]["spec"]["maxUnavailable"] == 1


def test_probes_use_tls_if_gateways_do():
    for secret, scheme in (("", None), ("certificate", "HTTPS")):
        (container,) = rendered("store", tlsSecret=secret)["StatefulSet", "store-gateway"]["spec"]["template"]["spec"]["containers"]
        assert {container[f"{kind}Probe"]["httpGet"].get("scheme") for kind in ("startup", "liveness", "readiness")} == {scheme}
        assert any(entry["name"] == "RINGFORT_TLS_CERT" for entry in container["env"]) == bool(secret)


def test_the_index_gets_a_volume_of_its_own():
    nodes = rendered("store", nodes={"indexStorage": "10Gi", "indexStorageClass": "ssd"})["StatefulSet", "store-node"]["spec"]
    (_, claim), (container,) = nodes["volumeClaimTemplates"], nodes["template"]["spec"]["containers"]
    assert (claim["spec"]["storageClassName"], claim["spec"]["resources"]) == ("ssd", {"requests": {"storage": "10Gi"}})
    (mount,) = (it for it in container["volumeMounts"] if it["name"] == claim["metadata"]["name"])
    assert {"name": "RINGFORT_INDEX_DIR", "value": mount["mountPath"]} in container["env"]
    assert "index" not in str(rendered("store")["StatefulSet", "store-node"])


def test_the_usual_values_arrive_and_change_nothing_immutable():
    plain, usual = rendered("store"), rendered("store", **USUAL)
    for name, given in zip(PODS, (USUAL["nodes"], USUAL["gateways"]), strict=True):
        before, after = (it["StatefulSet", name]["spec"] for it in (plain, usual))
        assert before | {"template": after["template"]} == after
        assert plain["Service", name] == usual["Service", name]
        assert after["template"]["metadata"]["annotations"] == given["podAnnotations"]
        pod = after["template"]["spec"]
        assert all(it["resources"] == given["resources"] for it in pod["initContainers"] + pod["containers"])
        assert pod["containers"][0]["image"] == "ringfort:1.2.3-minimal"
    service = usual["Service", "store"]
    assert USUAL["service"].items() <= (service["metadata"] | service["spec"]).items()


def test_annotations_keep_the_checksum_of_the_setup():
    pod = rendered("store", setup="buckets: {}", **USUAL)["StatefulSet", "store-gateway"]["spec"]["template"]
    assert set(pod["metadata"]["annotations"]) == {"checksum/setup", "example.net/note"}


@pytest.mark.parametrize(("given", "expected"), [(1000680000, 1000680000), ("auto", None)])
def test_pods_run_as_any_user_but_root(given, expected):
    manifests = rendered("store", userId=given)
    for name in PODS:
        context = manifests["StatefulSet", name]["spec"]["template"]["spec"]["securityContext"]
        assert {context.get(key) for key in ("runAsUser", "runAsGroup", "fsGroup")} == {expected}
        assert context["runAsNonRoot"]


def test_values_that_an_older_chart_lacks_have_defaults_in_the_templates():
    """`helm upgrade --reuse-values` ignores the new values.yaml. A null removes a value."""
    pods = {"podAnnotations": None}
    older = {"imageTag": None, "userId": None, "service": None, "restore": None, "restoreFlags": None, "nodes": pods, "gateways": pods}
    older |= {"ingress": None, "serviceMonitor": None}
    given = {"secret": "mine", "setup": "buckets: {}"}
    assert rendered("store", **given, **older) == rendered("store", **given)


class Pods:
    def __init__(self, machine, manifests, ipv6=False):
        self.machine, self.manifests, self.ipv6, self.starts = machine, manifests, ipv6, 0
        self.counts = PODS | {"store-node": manifests["StatefulSet", "store-node"]["spec"]["replicas"]}
        secret = manifests["Secret", "store-keys"]["data"]
        self.keys = {name: base64.b64decode(value).decode() for name, value in secret.items()}
        for name, value in self.keys.items():
            machine.run(f"mkdir -p /keys; printf %s {shlex.quote(value)} >/keys/{name}")
        script = manifests["ConfigMap", "store-script"]["data"]["start.sh"]
        machine.run('mkdir -p /script /shell; cp /bin/busybox /shell/; printf %s "$SCRIPT" >/script/start.sh', SCRIPT=script)

    def start(self, lost=()):
        """All at once, each with another address than before. Those that have lost their volumes need not become ready."""
        self.starts += 1
        self.addresses = {}
        self.machine.run("echo 127.0.0.1 localhost >/etc/hosts")
        pods = [(of, number) for of, count in self.counts.items() for number in range(count)]
        for of, number in pods:
            self.name(of, number)
        for of, number in pods:
            self.start_one(of, number)
        for pod in self.addresses:
            if pod not in lost:
                self.wait_ready(pod)

    def name(self, of, number):
        pod = f"{of}-{number}"
        self.addresses[pod] = ("fd01::{}:{}" if self.ipv6 else "10.1.{}.{}").format(self.starts, 10 + len(self.addresses))
        self.machine.run(f"echo {self.addresses[pod]} {pod}.{of} {pod} >>/etc/hosts")

    def environment(self, of, pod):
        (container,) = self.manifests["StatefulSet", of]["spec"]["template"]["spec"]["containers"]
        return " ".join(f"{entry['name']}={self.value(entry, pod)}" for entry in container["env"]), " ".join(container["command"])

    def value(self, variable, pod):
        if source := variable.get("valueFrom", {}).get("configMapKeyRef"):
            return self.manifests["ConfigMap", source["name"]]["data"][source["key"]]
        return variable.get("value", pod)

    def start_one(self, of, number):
        pod = f"{of}-{number}"
        environment, command = self.environment(of, pod)
        user = self.manifests["StatefulSet", of]["spec"]["template"]["spec"]["securityContext"]["runAsUser"]
        bridge, suffix = ("fd01::1", "/64 nodad") if self.ipv6 else ("10.1.0.1", "/16")
        network = {"BRIDGE": bridge + suffix, "ADDRESS": self.addresses[pod] + suffix}
        self.machine.run(NETWORK + START, POD=pod, ID=str(user), ENVIRONMENT=environment, COMMAND=command, **network)

    def host(self, pod):
        return f"[{self.addresses[pod]}]" if self.ipv6 else self.addresses[pod]

    def wait_ready(self, pod):
        self.machine.wait_for(f"curl -fs http://{self.host(pod)}:9011/health/ready", f"{pod} ready")

    def kubectl(self, script):
        """Runs a script that calls `kubectl exec POD -- COMMAND` for pods of nodes."""
        environment, _ = self.environment("store-node", "$pod")
        exec_in = f'nsenter --net=/run/netns/$pod env -i {environment} "$@"'
        return f'kubectl() {{ local pod=$2; [ "$1 $3" = "exec --" ]; shift 3; {exec_in}; }}\n{script}'

    def run_job(self, manifests, number):
        """Runs the restore Job of a node on that node's volume, without a network."""
        pod = manifests["Job", f"store-restore-1-{number}"]["spec"]["template"]["spec"]
        (container,), user = pod["containers"], pod["securityContext"]["runAsUser"]
        volume = pod["volumes"][0]["persistentVolumeClaim"]["claimName"].removeprefix("data-")
        words = [*(f"{it['name']}={it['value']}" for it in container["env"]), *container["command"], *container.get("args", [])]
        job = f"mount --bind /srv/{volume} /data; setpriv --reuid {user} --regid {user} --clear-groups env -i {shlex.join(words)}"
        script = manifests["ConfigMap", "store-script"]["data"]["restore.sh"]
        run = 'printf %s "$SCRIPT" >/script/restore.sh; unshare --mount --net sh -ec "$JOB" 2>&1'
        return self.machine.run(run, check=False, SCRIPT=script, JOB=job)

    def cut_power(self):
        """Returns when no process holds a folder any more: one may still wait for its disk."""
        self.machine.run(
            """
            kill -KILL $(cat /run/store-*.pid)
            find /srv -name lock -exec flock {} true ';'
            for pod in $(ip netns list | cut -d' ' -f1); do ip netns delete $pod; done
            """
        )

    def client(self, act):
        keys = [self.keys["access-key"], self.keys["secret-key"]]
        endpoint = f"http://{self.host('store-gateway-0')}:9000"
        done = self.machine.beside([sys.executable, "-c", CLIENT, str(CHART.parents[2] / "compat-tests"), endpoint, *keys, act])
        assert done.returncode == 0, done.stderr + self.machine.logs()


def test_pods_form_a_cluster_and_survive_a_power_cut(release):
    if not os.path.exists("/bin/busybox"):
        pytest.skip("busybox is missing: install busybox-static")
    machine = Machine(release)
    try:
        machine.run("tar -xzf ringfort-*-linux-amd64.tar.gz -C /usr/bin --strip-components 1 --wildcards '*/ringfort'")
        pods = Pods(machine, rendered("store", nodes={"count": 3, "storage": "1Gi", "resources": {}}, partitions=64))
        pods.start()
        pods.client("put")
        pods.cut_power()
        pods.start()
        pods.client("get")

        # The node that has created the cluster does not create another one.
        pods.cut_power()
        machine.run("rm -r /srv/store-node-0/ringfort")
        pods.start(lost=["store-node-0"])
        pods.client("get")
        machine.wait_for("grep 'a node named `store-node-0` is already in the cluster' /run/store-node-0.log", "its refusal")

        machine.run(pods.kubectl(blocks("Replace a Kubernetes volume", "failures.md")[0]))
        machine.run("ip netns delete store-node-0")
        pods.start_one("store-node", 0)
        pods.wait_ready("store-node-0")
        machine.run(pods.kubectl("kubectl exec store-node-1 -- ringfort layout apply --wait"))
        pods.client("get")
    finally:
        machine.stop()


@pytest.mark.skipif(not os.path.exists("/bin/busybox"), reason="busybox is missing: install busybox-static")
@pytest.mark.skipif(not os.path.exists("/proc/net/if_inet6"), reason="the kernel has no IPv6")
def test_pods_with_only_ipv6_and_an_unknown_user_serve_and_scale_down(tmp_path):
    shutil.copy(os.environ["RINGFORT_BIN"], tmp_path / "ringfort")
    machine = Machine(tmp_path)
    try:
        machine.run("install ringfort /usr/bin/")
        pods = Pods(machine, rendered("store", nodes={"count": 4}, partitions=64, userId=USUAL["userId"]), ipv6=True)
        pods.start()
        pods.client("put")
        machine.run(pods.kubectl(blocks("Scale down")[0]))
        pods.cut_power()
        pods.counts["store-node"] = 3
        pods.start()
        pods.client("get")
    finally:
        machine.stop()


@pytest.mark.skipif(not os.path.exists("/bin/busybox"), reason="busybox is missing: install busybox-static")
def test_jobs_restore_the_volumes_once(tmp_path):
    shutil.copy(os.environ["RINGFORT_BIN"], tmp_path / "ringfort")
    machine = Machine(tmp_path)
    try:
        machine.run("install ringfort /usr/bin/")
        pods, restoring = Pods(machine, rendered("store", partitions=16)), rendered("store", restore="one")
        pods.start()
        pods.client("put")
        cluster = json.loads(machine.run(pods.kubectl("kubectl exec store-node-0 -- ringfort status --json || true")))["cluster_id"]
        machine.run(pods.kubectl("kubectl exec store-node-0 -- ringfort backup pin --for 1h"))
        failed = rendered("store", restore="failed")
        assert pods.run_job(failed, 0).returncode != 0, "the node still runs"

        # The volumes are now what snapshots would hold. One is damaged, so its restore exits with 4.
        pods.cut_power()
        machine.run("LC_ALL=C sed -i s/kept/Kept/ /srv/store-node-1/ringfort/disk1/segment-*; rm -r /srv/store-gateway-0/ringfort")
        for number in (0, 1, 2, 1):
            done = pods.run_job(restoring, number)
            assert done.returncode == 0 and ("damaged" in done.stdout) == (number == 1), done.stdout
        pods.start(lost=list(pods.addresses))
        for number in range(3):
            machine.wait_for(f"curl -s http://store-node-{number}:9011/admin/v1/status -w '%{{http_code}}' | grep 401$", "the admin API")
        merge, doctor = blocks("With Helm", "restore-services.md")[2].splitlines()
        machine.run(pods.kubectl(f"{merge.replace(' -it', '')} --confirm {cluster}"))
        for pod in pods.addresses:
            pods.wait_ready(pod)
        pods.client("get")
        assert "jobs release" in machine.run(pods.kubectl(f"{doctor} || true"))

        pods.cut_power()
        for revision in (restoring, failed):
            again = pods.run_job(revision, 0)
            assert again.returncode == 1 and "Nothing was changed" in again.stdout
    finally:
        machine.stop()
