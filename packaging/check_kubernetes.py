"""Runs the pods of kubernetes.yaml as processes on loopback, and uses them as a Kubernetes cluster would.

Usage: check_kubernetes.py PROGRAM. Each node gets the manifest's command, variables and configuration; only
addresses and paths are replaced. Nothing but loopback is ever called.
"""

import contextlib
import http.server
import ipaddress
import json
import queue
import re
import secrets
import shlex
import socket
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped, unused-ignore]

PACKAGING = Path(__file__).resolve().parent
NAMESPACE = "jobs"
TIMEOUT_SECONDS = 30
# The default ranges of services and pods of common installers.
CLUSTER_RANGES = ["10.96.0.0/12", "10.244.0.0/16", "10.42.0.0/15", "172.20.0.0/16", "192.168.0.0/16", "100.64.0.0/13"]
# Tasks must not reach the pod itself or a cloud's metadata service. These are compared, never called.
FORBIDDEN_RANGES = ["127.0.0.0/8", "169.254.0.0/16", "100.100.100.200/32", "fd00:ec2::254/128"]

Document = dict[str, Any]


def require(condition: object, problem: str) -> None:
    if not condition:
        sys.exit(f"packaging: Kubernetes: {problem}")


def get(url: str, token: str | None = None) -> tuple[int, str]:
    """Returns the status and the body; the status is 0 if there is no response."""
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"} if token else {})
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(request, timeout=TIMEOUT_SECONDS) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


class Deployment:
    """The manifest, and the processes that stand for its pods."""

    def __init__(self, program: Path, work: Path) -> None:
        documents = list(yaml.safe_load_all((PACKAGING / "kubernetes.yaml").read_text()))
        by_kind = {(document["kind"], document["metadata"]["name"]): document for document in documents}
        self.program = program
        self.work = work
        self.configuration: str = by_kind["ConfigMap", "escapement"]["data"]["cluster.toml"]
        self.service: Document = by_kind["Service", "escapement"]
        self.replicas: int = by_kind["StatefulSet", "escapement"]["spec"]["replicas"]
        self.pod: Document = by_kind["StatefulSet", "escapement"]["spec"]["template"]
        self.container: Document = self.pod["spec"]["containers"][0]
        self.settings: Document = tomllib.loads(self.configuration)
        self.urls: list[str] = []

    def service_url(self, namespace: str) -> str:
        return f"http://{self.service['metadata']['name']}.{namespace}.svc:{self.service['spec']['ports'][0]['port']}"

    def variables(self) -> dict[str, str]:
        """The container's variables. As in Kubernetes, $(NAME) refers to an earlier one."""
        found: dict[str, str] = {}
        for entry in self.container.get("env", []):
            if "valueFrom" in entry:
                value = {"metadata.namespace": NAMESPACE}[entry["valueFrom"]["fieldRef"]["fieldPath"]]
            else:
                value = re.sub(r"\$\((\w+)\)", lambda match: found.get(match[1], match[0]), entry["value"])
            found[entry["name"]] = value
        return found

    def write_files(self) -> None:
        text = self.configuration.replace("/var/lib/escapement", str(self.work / "data"))
        ports = free_ports(2 * len(self.settings["node"]))
        for node in self.settings["node"]:
            api, peer = (f"127.0.0.1:{ports.pop()}" for _ in range(2))
            text = text.replace(node["api"], api).replace(node["peer"], peer)
            self.urls.append(f"http://{api}")
        # Loopback stands for the pods' network.
        (self.work / "cluster.toml").write_text(text.replace('"10.0.0.0/8"', '"127.0.0.0/8"'))
        (self.work / "escapement").symlink_to(self.program)
        (self.work / "keys").mkdir()
        for name in ["jwt.key", "master.key"]:
            (self.work / "keys" / name).write_text(secrets.token_hex(32))
            (self.work / "keys" / name).chmod(0o440)
        # The secret escapement-tls, whose files are mounted beside the configuration.
        self.run(["cluster", "certificates", "--config", str(self.work / "cluster.toml")])
        for file in [self.work / "tls/ca.pem", *self.work.glob("tls/node-*")]:
            file.rename(self.work / file.name)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        self.write_files()
        command = [word.replace("/etc/escapement", str(self.work)) for word in self.container["command"]]
        with contextlib.ExitStack() as stack:
            log = stack.enter_context((self.work / "nodes.log").open("w"))
            for ordinal in range(self.replicas):
                variables = self.variables() | {"HOSTNAME": f"escapement-{ordinal}", "PATH": str(self.work)}
                process = stack.enter_context(subprocess.Popen(command, env=variables, stdout=log, stderr=log))
                stack.callback(process.kill)
            self.await_probes()
            yield

    def await_probes(self) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        for probe in ["startupProbe", "readinessProbe", "livenessProbe"]:
            for url in self.urls:
                while get(url + self.container[probe]["httpGet"]["path"])[0] != 200:
                    require(time.monotonic() < deadline, f"{probe} fails:\n{(self.work / 'nodes.log').read_text()}")
                    time.sleep(0.05)

    def run(self, arguments: list[str], token: str = "", standard_input: str = "") -> str:
        variables = {"ESCAPEMENT_ADDRESS": self.urls[0]} | ({"ESCAPEMENT_TOKEN": token} if token else {})
        command = [str(self.program), *arguments]
        done = subprocess.run(command, env=variables, input=standard_input, capture_output=True, text=True)
        require(done.returncode == 0, f"{shlex.join(arguments)}: {done.stderr}")
        return done.stdout.strip()


def check_egress_ranges(deployment: Deployment) -> None:
    allowed: list[Any] = list(map(ipaddress.ip_network, deployment.settings["execution"].get("egress_allow", [])))
    for network in map(ipaddress.ip_network, CLUSTER_RANGES):
        is_allowed = any(one.version == network.version and one.supernet_of(network) for one in allowed)
        require(is_allowed, f"execution.egress_allow refuses in-cluster addresses in {network}")
    for network in map(ipaddress.ip_network, FORBIDDEN_RANGES):
        require(not any(one.overlaps(network) for one in allowed), f"execution.egress_allow includes {network}")


def check_call(deployment: Deployment, admin: str) -> None:
    """A task reaches a target in the cluster, and gives it a callback URL that works from another namespace."""
    callback_urls: queue.Queue[str] = queue.Queue()

    class Target(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            callback_urls.put(self.headers["Escapement-Callback-Url"])
            self.send_response(202)
            self.end_headers()

        def log_message(self, format: str, *arguments: object) -> None:
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Target) as target:
        threading.Thread(target=target.handle_request, daemon=True).start()
        url = f"http://127.0.0.1:{target.server_port}/"
        action = {"type": "http", "method": "GET", "url": url, "completion": "callback"}
        task = {"name": "call", "trigger": {"type": "manual"}, "action": action}
        deployment.run(["task", "create", "--file", "-"], admin, json.dumps(task))
        deployment.run(["task", "run", "call"], admin)
        try:
            callback_url = callback_urls.get(timeout=TIMEOUT_SECONDS)
        except queue.Empty:
            sys.exit(f"packaging: Kubernetes: the target was not called: {deployment.run(['logs', 'call'], admin)}")
    expected = deployment.service_url(NAMESPACE)
    require(callback_url.startswith(f"{expected}/api/"), f"public_url is not {expected}: a callback is {callback_url}")
    # Only one node made the call.
    variables = deployment.variables()
    for node in deployment.settings["node"]:
        public_url = variables.get(f"ESCAPEMENT__NODE__{node['id']}__PUBLIC_URL", node.get("public_url"))
        require(public_url == expected, f"public_url of node {node['id']} is {public_url}")


def check_scraping(deployment: Deployment, admin: str) -> None:
    metadata = deployment.pod["metadata"]
    annotations = metadata.get("annotations", {})
    if annotations.get("prometheus.io/scrape") == "true":
        status, _ = get(deployment.urls[0] + annotations.get("prometheus.io/path", "/metrics"))
        require(status == 200, f"a scrape by annotation has no token, and gets {status}")

    text = (PACKAGING / "prometheus" / "pod-monitor.yaml").read_text()
    monitor = yaml.safe_load(text)["spec"]
    [endpoint] = monitor["podMetricsEndpoints"]
    require(monitor["selector"]["matchLabels"].items() <= metadata["labels"].items(), "the PodMonitor selects no pod")
    require(metadata["labels"].get(monitor["jobLabel"]) == "escapement", "the alert rules expect another job name")
    ports = {port["name"]: port["containerPort"] for port in deployment.container["ports"]}
    api = deployment.settings["node"][0]["api"]
    require(api.endswith(f":{ports.get(endpoint['port'])}"), "the PodMonitor does not scrape the API's port")
    secret = endpoint["authorization"]["credentials"]
    require(f"secret generic {secret['name']} --from-literal={secret['key']}=" in text, "its secret is never created")
    [create_key] = re.findall(r"key=\$\(escapement (.*)\)", text)
    key = deployment.run(shlex.split(create_key), admin)
    deadline = time.monotonic() + TIMEOUT_SECONDS
    for url in deployment.urls:
        # A follower may not have applied the new key yet.
        while (response := get(url + endpoint["path"], key))[0] != 200:
            require(time.monotonic() < deadline, f"the PodMonitor's scrape gets {response}")
            time.sleep(0.05)
        require("escapement_raft_is_leader" in response[1], "the PodMonitor scrapes no metrics")


def check_keda_example(deployment: Deployment, admin: str) -> None:
    manual = (PACKAGING.parent / "docs/guides/workers.md").read_text()
    [example] = re.findall(r"```yaml\n(apiVersion: keda\.sh.*?)```", manual, re.DOTALL)
    trigger = yaml.safe_load(example)["spec"]["triggers"][0]["metadata"]
    # KEDA sends the request from its own namespace.
    service = deployment.service_url("default")
    require(trigger["url"].startswith(f"{service}/"), f"the KEDA example does not call {service}")
    key = deployment.run(["token", "create", "--name", "keda", "--role", "viewer"], admin)
    status, body = get(deployment.urls[0] + urllib.parse.urlsplit(trigger["url"]).path, key)
    require(status == 200 and json.loads(body).get(trigger["valueLocation"]) == 0, f"the KEDA example gets {body}")


def main() -> None:
    with tempfile.TemporaryDirectory() as work:
        deployment = Deployment(Path(sys.argv[1]).resolve(), Path(work))
        check_egress_ranges(deployment)
        tls = deployment.settings["tls"]
        require("peer_ca" in tls and not tls.get("peer_plain"), "the nodes accept peers without a certificate")
        with deployment.running():
            mint = ["token", "mint", "--key-file", f"{work}/keys/jwt.key", "--subject", "me", "--tenant", "acme"]
            admin = deployment.run([*mint, "--role", "admin"])
            check_call(deployment, admin)
            check_scraping(deployment, admin)
            check_keda_example(deployment, admin)
    print("ok: the Kubernetes manifest (its pods as processes: probes, egress, public_url, scraping, KEDA)")


if __name__ == "__main__":
    main()
