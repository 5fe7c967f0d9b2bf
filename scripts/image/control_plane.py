"""A Kubernetes API server and its Job controller on loopback, without nodes."""

import json
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from processes import LOOPBACK, attempt, certify, free_ports, output, server, wait_until

Json = dict[str, Any]
NAMESPACE = "restricted"


def get(*what: str) -> Json:
    found: Json = json.loads(output("kubectl", "get", *what, "--output=json"))
    return found


def pods_of(job: str) -> list[Json]:
    """They are in the order of their indexes."""
    return list(get("pods", f"--selector=job-name={job}")["items"])


def admitted_pods(job: str) -> list[Json]:
    count = get("job", job)["spec"]["completions"]
    wait_until(f"the pods of {job}", lambda: len(pods_of(job)) == count)
    return pods_of(job)


def set_phase(pod: Json, phase: str) -> None:
    """Reports it as a kubelet would."""
    patch = json.dumps({"status": {"phase": phase}})
    output("kubectl", "patch", "pod", pod["metadata"]["name"], "--subresource=status", "-p", patch)


def configure_kubectl(port: int) -> None:
    """From here on, kubectl knows none of the user's clusters."""
    token = secrets.token_hex()
    Path("tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    cluster = {"server": f"https://{LOOPBACK}:{port}", "certificate-authority": "api.pem"}
    context = {"cluster": "check", "user": "admin", "namespace": NAMESPACE}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "check", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "check", "context": context}],
        "current-context": "check",
    }
    Path("kubeconfig").write_text(json.dumps(config))
    os.environ["KUBECONFIG"] = str(Path("kubeconfig").resolve())
    os.environ["KUBECACHEDIR"] = str(Path("kubectl-cache").resolve())


@contextmanager
def running() -> Iterator[None]:
    """Leaves kubectl in a namespace that enforces the pod security level `restricted`."""
    api_port, *etcd_ports = free_ports(3)
    clients, peers = (f"http://{LOOPBACK}:{port}" for port in etcd_ports)
    certify("api")
    configure_kubectl(api_port)
    etcd = server(
        "etcd",
        f"--listen-client-urls={clients}",
        f"--advertise-client-urls={clients}",
        f"--listen-peer-urls={peers}",
        f"--initial-advertise-peer-urls={peers}",
        f"--initial-cluster=default={peers}",
        # A survey keeps the drive busy.
        "--unsafe-no-fsync",
    )
    api_server = server(
        "kube-apiserver",
        f"--etcd-servers={clients}",
        f"--bind-address={LOOPBACK}",
        f"--advertise-address={LOOPBACK}",
        f"--secure-port={api_port}",
        "--endpoint-reconciler-type=none",
        "--tls-cert-file=api.pem",
        "--tls-private-key-file=api.key",
        "--token-auth-file=tokens.csv",
        "--authorization-mode=RBAC",
        f"--service-account-issuer=https://{LOOPBACK}",
        "--service-account-key-file=api.pem",
        "--service-account-signing-key-file=api.key",
    )
    controllers = server(
        "kube-controller-manager",
        "--kubeconfig=kubeconfig",
        "--controllers=job,serviceaccount,garbagecollector",
        "--leader-elect=false",
        "--secure-port=0",
    )
    with etcd, api_server:
        wait_until("the API", lambda: attempt("kubectl", "get", "--raw=/readyz").returncode == 0)
        output("kubectl", "create", "namespace", NAMESPACE)
        level = "pod-security.kubernetes.io/enforce=restricted"
        output("kubectl", "label", "namespace", NAMESPACE, level)
        with controllers:
            wait_until("the controllers", lambda: get("serviceaccounts")["items"])
            yield
