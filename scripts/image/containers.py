"""Runs containers, and takes a kubelet's place for the pods that the API server has admitted."""

import base64
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from control_plane import Json, get
from processes import attempt, output

INDEX = "batch.kubernetes.io/job-completion-index"


@dataclass(frozen=True)
class Container:
    tool: str
    id: str

    def log(self) -> str:
        done = attempt(self.tool, "logs", self.id)
        return done.stderr + done.stdout

    def wait(self) -> int:
        """Returns its exit status."""
        return int(output(self.tool, "wait", self.id))

    def stop(self) -> int:
        output(self.tool, "stop", self.id)
        return self.wait()


@contextmanager
def started(tool: str, network: str, arguments: list[str]) -> Iterator[Container]:
    flags = ["--detach", "--pull=never", f"--network={network}"]
    if "podman" in output(tool, "--version"):
        # Neither Docker nor Kubernetes mounts a writable /tmp.
        flags.append("--read-only-tmpfs=false")
    container = Container(tool, output(tool, "run", *flags, *arguments).strip())
    try:
        yield container
    finally:
        attempt(tool, "kill", container.id)
        output(tool, "rm", "--force", container.id)


def shared_folder(name: str) -> Path:
    """A folder that a container's user can write to."""
    folder = Path(name).resolve()
    folder.mkdir(exist_ok=True)
    folder.chmod(0o777)
    return folder


def folder_of(volume: Json) -> Path:
    if claim := volume.get("persistentVolumeClaim"):
        return shared_folder(get("pvc", claim["claimName"])["metadata"]["name"])
    secret = volume["secret"]["secretName"]
    if not Path(secret).exists():
        for name, content in get("secret", secret)["data"].items():
            (shared_folder(secret) / name).write_bytes(base64.b64decode(content))
    return shared_folder(secret)


def arguments_of(pod: Json) -> list[str]:
    """What follows `docker run` for this pod's container."""
    spec = pod["spec"]
    (container,) = spec["containers"]
    security = spec["securityContext"] | container["securityContext"]
    flags = [
        f"--user={security['runAsUser']}:{security['runAsGroup']}",
        f"--workdir={container.get('workingDir', '/')}",
        f"--stop-timeout={spec['terminationGracePeriodSeconds']}",
        *(f"--cap-drop={it}" for it in security["capabilities"]["drop"]),
    ]
    if security.get("readOnlyRootFilesystem"):
        flags.append("--read-only")
    if not security["allowPrivilegeEscalation"]:
        flags.append("--security-opt=no-new-privileges")
    folders = {volume["name"]: folder_of(volume) for volume in spec["volumes"]}
    for mount in container["volumeMounts"]:
        access = "ro" if mount.get("readOnly") else "rw"
        flags.append(f"--volume={folders[mount['name']]}:{mount['mountPath']}:{access}")
    # The only variable is the index, which the Job controller adds as a reference to a label.
    index = pod["metadata"].get("labels", {}).get(INDEX, "")
    variables = {it["name"]: index for it in container.get("env", []) if INDEX in str(it)}
    command = [
        re.sub(r"\$\((\w+)\)", lambda name: variables[name[1]], word)
        for word in container["command"]
    ]
    return [*flags, container["image"], *command]
