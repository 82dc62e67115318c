#!/usr/bin/env python3
"""Runs the pods of kubernetes/base in Docker, because the API server of api_server.py has no kubelet. Called by test.sh.

The secrets come from the commands in kubernetes/README.md, with a small replacement of kubectl. Each container gets the
files, variables, user and DNS name that Kubernetes would give it. The test does not cover scheduling, disks and probes.
"""

import os
import re
import shutil
import subprocess
import tempfile
from pathlib import Path

import yaml

DEPLOY = Path(__file__).parent.parent
NAMESPACE = "campanile"
NETWORK = f"campanile-pods-{os.getpid()}"

# Stores each file of `create secret generic NAME --from-file=KEY=PATH` as secrets/NAME/KEY.
KUBECTL = """
set -euo pipefail
campanile() { docker run --rm --user 0 --volume "$PWD:/files" --workdir /files campanile "$@"; }
kubectl() {
  test "$*" != "create namespace campanile" || return 0
  test "$1 $2 $3 $4 $5" = "-n campanile create secret generic"
  mkdir -p "secrets/$6"
  for file in "${@:7}"; do
    file=${file#--from-file=}
    cp "${file#*=}" "secrets/$6/$(basename "${file%%=*}")"
  done
}
"""


def run(*command, **options):
    return subprocess.run(command, check=True, text=True, **options)


def projected(volume, objects, folder):
    """Writes the files of a projected volume."""
    for source in volume["projected"]["sources"]:
        if "configMap" in source:
            for name, text in objects["ConfigMap", source["configMap"]["name"]]["data"].items():
                (folder / name).write_text(text)
        else:
            for item in source["secret"]["items"]:
                shutil.copy(folder.parent / "secrets" / source["secret"]["name"] / item["key"], folder / item["path"])
    run("chown", "-R", "0:65532", folder)
    run("chmod", "-R", "u=rwX,g=rX,o=", folder)


def main(folder):
    readme = (DEPLOY / "kubernetes/README.md").read_text()
    blocks = re.findall(r"^   ```sh\n(.*?)^   ```$", readme, re.MULTILINE | re.DOTALL)
    commands = next(block for block in blocks if "create secret" in block)
    run("bash", "-c", KUBECTL + commands, cwd=folder)

    built = run("kustomize", "build", DEPLOY / "kubernetes/base", stdout=subprocess.PIPE).stdout
    objects = {(item["kind"], item["metadata"]["name"]): item for item in yaml.safe_load_all(built)}
    stateful_set = objects["StatefulSet", "campanile"]["spec"]
    pod = stateful_set["template"]["spec"]
    container = pod["containers"][0]
    files = folder / "files"
    files.mkdir()
    projected(pod["volumes"][0], objects, files)

    run("docker", "network", "create", "--internal", NETWORK, stdout=subprocess.DEVNULL)
    for number in range(stateful_set["replicas"]):
        name = f"campanile-{number}"
        options = [f"--name={NETWORK}-{number}", f"--hostname={name}", f"--network={NETWORK}", "--read-only"]
        options += [f"--user={pod['securityContext']['runAsUser']}:{pod['securityContext']['runAsGroup']}"]
        options += ["--cap-drop=ALL", "--security-opt=no-new-privileges", f"--volume={files}:/etc/campanile:ro"]
        options += [f"--network-alias={name}.{stateful_set['serviceName']}.{NAMESPACE}.svc"]
        options += [f"--network-alias=campanile.{NAMESPACE}.svc"]
        for variable in container["env"]:
            value = {"NAME": name, "NAMESPACE": NAMESPACE}.get(variable["name"]) or variable["value"]
            value = value.replace("$(NAMESPACE)", NAMESPACE).replace("$(NAME)", name)
            options.append(f"--env={variable['name']}={value}")
        run("docker", "run", "--detach", *options, "campanile", stdout=subprocess.DEVNULL)
    # As `kubectl exec`, and as a client in the cluster.
    run("docker", "exec", f"{NETWORK}-0", "/campanile", "health", "--wait", "60s")
    service = f"--endpoint=https://campanile.{NAMESPACE}.svc:7700"
    run("docker", "exec", f"{NETWORK}-1", "/campanile", "cluster", "status", service)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        try:
            main(Path(folder))
        except BaseException:
            for number in range(3):
                subprocess.run(["docker", "logs", "--tail=20", f"{NETWORK}-{number}"])
            raise
        finally:
            containers = [f"{NETWORK}-{number}" for number in range(3)]
            subprocess.run(["docker", "rm", "--force", "--volumes", *containers], stdout=subprocess.DEVNULL)
            subprocess.run(["docker", "network", "rm", NETWORK], stdout=subprocess.DEVNULL)
