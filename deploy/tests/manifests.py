#!/usr/bin/env python3
"""Validates the Kubernetes manifests with the schema, and checks that the Helm chart has the same objects."""

import re
import subprocess
from pathlib import Path

import kubernetes_validate
import yaml

DEPLOY = Path(__file__).parent.parent
# Options of the chart that change the structure of the objects.
VALUES = [
    "replicas=5",
    "antiAffinity=required",
    "image.pullPolicy=Always",
    "imagePullSecrets[0].name=registry",
    "storage.className=fast",
    "nodeSelector.disk=ssd",
    "tolerations[0].operator=Exists",
    "env[0].name=CAMPANILE_LOG__FORMAT",
    "env[0].value=json",
    "extraVolumes[0].name=mail",
    "extraVolumes[0].secret.secretName=mail",
    "extraVolumeMounts[0].name=mail",
    "extraVolumeMounts[0].mountPath=/etc/mail",
    "tls.issuer.name=internal-ca",
]


def objects(*command):
    text = subprocess.run(command, check=True, capture_output=True, text=True, cwd=DEPLOY).stdout
    # Each restarts the pods after a change of the configuration in its own way.
    text = re.sub(r"name: campanile-[a-z0-9]{10}\n", "name: campanile\n", text)
    text = re.sub(r"(?m)^      annotations:\n.*\n *checksum/config: .*\n", "", text)
    parsed = [item for item in yaml.safe_load_all(text) if item]
    for item in parsed:
        # The schema has no types of other projects.
        if not item["apiVersion"].startswith("cert-manager.io/"):
            kubernetes_validate.validate(item, "1.30", strict=True)
    return {f"{item['kind']} {item['metadata']['name']}": item for item in parsed}


base = objects("kustomize", "build", "kubernetes/base")
chart = objects("helm", "template", "campanile", "helm/campanile")
assert base == chart, "the chart and kubernetes/base differ in " + ", ".join(
    name for name in base.keys() | chart.keys() if base.get(name) != chart.get(name)
)
other = objects("helm", "template", "prod", "helm/campanile", *(f"--set={value}" for value in VALUES))
peers = next(
    variable["value"]
    for variable in other["StatefulSet prod"]["spec"]["template"]["spec"]["containers"][0]["env"]
    if variable["name"] == "CAMPANILE_CLUSTER__PEERS"
)
assert peers.split(",") == [f"prod-{number}.prod-nodes.$(NAMESPACE).svc:7701" for number in range(5)], peers
workers = yaml.safe_load_all((DEPLOY / "kubernetes/worker.yaml").read_text())
for item in workers:
    kubernetes_validate.validate(item, "1.30", strict=True)
print(f"valid: {', '.join(base)}")
