#!/usr/bin/env python3
"""Tests the chart and an imported CronJob with a real kube-apiserver, etcd, controller manager and kubectl.

The worker has the service account of worker.yaml, at the path where a pod has it. No container runs: the test takes
the part of the kubelet, sets the status of each pod, and serves its log.
"""

import http.server
import json
import os
import shutil
import ssl
import threading

from lab import BINARY, ROOT, Lab, free_port, wait_for

CRONJOB = """
apiVersion: batch/v1
kind: CronJob
metadata: {name: NAME, namespace: SPACE}
spec:
  schedule: "0 0 31 2 *"
  concurrencyPolicy: POLICY
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        spec:
          restartPolicy: OnFailure
          nodeName: machine
          initContainers: [{name: sidecar, image: none, restartPolicy: Always}]
          containers: [{name: main, image: none}]
"""
# Runs a command as in a pod: the files of the service account are in the folder $1.
IN_POD = """
account=/var/run/secrets/kubernetes.io/serviceaccount
mount -t tmpfs none /var/run && mkdir -p $account && cp "$1"/* $account && shift && exec "$@"
"""


class Kubelet(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"a line of the container\n")

    def log_message(self, *_):
        pass


def start_cluster():
    etcd, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    port = free_port()
    lab.campanile("cert", "init")
    lab.campanile("cert", "node", "127.0.0.1", "--name", "server")
    lab.write("tokens.csv", "admin-token,admin,1,system:masters\n")
    urls = [f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}", f"--listen-peer-urls={peer}"]
    lab.start("etcd", "etcd", "--unsafe-no-fsync", *urls)
    flags = f"""--etcd-servers={etcd} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --secure-port={port}
        --endpoint-reconciler-type=none --tls-cert-file=server.pem --tls-private-key-file=server-key.pem --cert-dir=.
        --token-auth-file=tokens.csv --authorization-mode=RBAC --service-cluster-ip-range=10.0.0.0/24
        --service-account-issuer=test --service-account-key-file=server.pem
        --service-account-signing-key-file=server-key.pem"""
    lab.start("kube-apiserver", "kube-apiserver", *flags.split())
    cluster = {"server": f"https://127.0.0.1:{port}", "certificate-authority": "ca.pem"}
    config = {
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": "admin-token"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}],
        "current-context": "test",
    }
    lab.write("kubeconfig", json.dumps(config))
    wait_for("the API server", lambda: kubectl("get", "--raw=/readyz"), 180)
    flags = "--kubeconfig=kubeconfig --secure-port=0 --leader-elect=false --controllers=job,serviceaccount"
    lab.start("controllers", "kube-controller-manager", *flags.split())
    return port


def start_kubelet():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Kubelet)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(lab.folder / "server.pem", lab.folder / "server-key.pem")
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    status = {
        "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": server.server_port}},
    }
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "machine"}, "status": status}
    kubectl("create", "--filename=-", input=json.dumps(node))


def kubectl(*arguments, **options):
    return lab.run("kubectl", "--kubeconfig=kubeconfig", *arguments, **options)


def in_pod(*command):
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    return ["unshare", *user, "--mount", "sh", "-c", IN_POD, "sh", lab.folder / "account", *command]


def start_worker(port):
    kubectl("apply", "--filename", ROOT / "deploy/kubernetes/worker.yaml")
    lab.write("account/token", kubectl("--namespace=campanile", "create", "token", "campanile-worker").strip())
    lab.write("account/ca.crt", (lab.folder / "ca.pem").read_text())
    lab.write("account/namespace", "campanile")
    shutil.copy(ROOT / "deploy/kubernetes/run-cronjob", lab.folder / "campanile-run-cronjob")
    (lab.folder / "campanile-run-cronjob").chmod(0o755)
    env = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(port)}
    env["PATH"] = f"{lab.folder}:{lab.env['PATH']}"
    lab.start("worker", *in_pod(BINARY, "worker", "--queue", "kubernetes"), env=env)
    return env


def trigger(name, namespace="shop", policy="Allow"):
    """Creates a CronJob, imports it from the API server and starts it. Returns the id of the firing."""
    cronjob = CRONJOB.replace("NAME", name).replace("SPACE", namespace).replace("POLICY", policy)
    kubectl("apply", "--filename=-", input=cronjob)
    listed = kubectl("get", "cronjob", name, f"--namespace={namespace}", "--output=yaml")
    lab.campanile("import", "k8s", "-", "--apply", "--strict", "--queue", "kubernetes", input=listed)
    return lab.campanile("schedule", "trigger", f"{namespace}/{name}", "-o", "name").strip()


def of_firing(kind, firing):
    jobs = kubectl("get", "jobs", "-n", "shop", f"--selector=campanile.dev/firing={firing}", "--output=name").split()
    if kind == "jobs" or not jobs:
        return jobs
    return kubectl("get", "pods", "-n", "shop", f"--selector=job-name={jobs[0].split('/')[1]}", "-o", "name").split()


def end_pod(firing, code):
    (pod,) = wait_for("the pod", lambda: of_firing("pods", firing))
    ended = {"exitCode": code, "reason": "Error" if code else "Completed", "finishedAt": "2026-01-01T00:00:00Z"}
    container = {"name": "main", "image": "none", "imageID": "", "ready": False, "restartCount": 0}
    status = {"phase": "Failed" if code else "Succeeded"}
    status["containerStatuses"] = [container | {"state": {"terminated": ended}}]
    stopped = ended | {"exitCode": 143, "reason": "Error"}
    status["initContainerStatuses"] = [container | {"name": "sidecar", "state": {"terminated": stopped}}]
    kubectl("patch", pod, "-n", "shop", "--subresource=status", "--type=merge", "-p", json.dumps({"status": status}))


def output(firing):
    return lab.get(f"/v1/firings/{firing}/output")


def test_results():
    for name, code, state in [("works", 0, "succeeded"), ("fails", 42, "failed")]:
        firing = trigger(name)
        end_pod(firing, code)
        wait_for(state, lambda firing=firing, state=state: lab.get(f"/v1/firings/{firing}")["state"] == state)
        assert "a line of the container" in output(firing), output(firing)
        assert code == 0 or f"exit code {code} (Error)" in output(firing), output(firing)


def test_cancellation():
    firing = trigger("cancelled")
    wait_for("the Job", lambda: of_firing("jobs", firing))
    lab.campanile("firing", "cancel", firing)
    wait_for("the deletion of the Job", lambda: not of_firing("jobs", firing))


def start_attempt(env, name, firing, number):
    variables = env | {"CAMPANILE_FIRING": firing, "CAMPANILE_ATTEMPT": str(number)}
    return lab.start(f"{name}-{number}", *in_pod("campanile-run-cronjob", "shop", name), env=variables)


def test_second_attempt(env):
    """An attempt finds the Job of an earlier one, whose worker has died."""
    first = start_attempt(env, "works", "frg_1", 1)
    jobs = wait_for("the Job", lambda: of_firing("jobs", "frg_1"))
    second = start_attempt(env, "works", "frg_1", 2)
    wait_for("the second attempt", lambda: "labeled" in (lab.folder / "works-2.log").read_text())
    first.terminate()
    assert (first.wait(60), of_firing("jobs", "frg_1")) == (143, jobs), "the old attempt deletes nothing"
    end_pod("frg_1", 0)
    assert second.wait(60) == 0


def test_forbid(env):
    """A run waits for the Job of another firing, which Campanile has given up if its worker has died."""
    firing = trigger("alone", policy="Forbid")
    wait_for("the pod", lambda: of_firing("pods", firing))
    second = start_attempt(env, "alone", "frg_2", 1)
    wait_for("the second run", lambda: "forbids concurrent runs" in (lab.folder / "alone-1.log").read_text())
    assert not of_firing("jobs", "frg_2")
    end_pod(firing, 0)
    end_pod("frg_2", 0)
    assert second.wait(60) == 0


def test_refused_pod():
    kubectl("create", "namespace", "strict")
    kubectl("label", "namespace", "strict", "pod-security.kubernetes.io/enforce=restricted")
    wait_for("the account", lambda: kubectl("get", "serviceaccount", "default", "--namespace=strict"))
    firing = trigger("refused", "strict")
    wait_for("the reason in the output", lambda: "violates PodSecurity" in output(firing))
    lab.campanile("firing", "cancel", firing)
    wait_for("the deletion of the Job", lambda: not kubectl("get", "jobs", "--namespace=strict", "--output=name"))


def test_changed_configuration():
    """A change of the configuration changes the template of the pods, which restarts them."""
    shutil.copytree(ROOT / "deploy/kubernetes/base", lab.folder / "base")
    kubectl("create", "namespace", "chart")
    for generation, allowed in [("1", "a.example"), ("2", "b.example")]:
        config = f'[egress]\nallow = ["{allowed}"]\n'
        values = lab.write("values.json", json.dumps({"config": config}))
        helm = ["helm", "--kubeconfig=kubeconfig", "--namespace=chart", "upgrade", "--install", "campanile"]
        lab.run(*helm, ROOT / "deploy/helm/campanile", "--values", values)
        lab.write("base/campanile.toml", config)
        kubectl("apply", "--namespace=campanile", "--kustomize=base")
        for namespace in ["chart", "campanile"]:
            found = kubectl("get", "statefulset/campanile", "-n", namespace, "-o", "jsonpath={.metadata.generation}")
            assert found == generation, (namespace, found)


with Lab() as lab:
    lab.env["HOME"] = str(lab.folder)
    port = start_cluster()
    start_kubelet()
    lab.start_node()
    kubectl("create", "namespace", "shop")
    wait_for("the account", lambda: kubectl("get", "serviceaccount", "default", "--namespace=shop"))
    env = start_worker(port)
    test_results()
    test_cancellation()
    test_second_attempt(env)
    test_forbid(env)
    test_refused_pod()
    test_changed_configuration()
    print("imported CronJobs run with the shipped role, and a changed configuration restarts the pods")
