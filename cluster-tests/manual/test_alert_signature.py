"""Verifies the signature of an alert by the steps in docs/guides/webhooks.md.

CAMPANILE_BINARY=target/debug/campanile python3 -B cluster-tests/manual/test_alert_signature.py
"""

import base64
import hmac
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[2] / "deploy/tests"))

from lab import Lab, wait_for

KEY = b"0123456789abcdef0123456789abcdef"


def main():
    with Lab() as lab:
        requests = []
        url = lab.start_receiver(lambda headers, body: requests.append((headers, body)))
        lab.start_node(env={"CAMPANILE_TEST_NOTIFY_SPEEDUP": "10"})
        for name, value in [("signing", f"whsec_{base64.b64encode(KEY).decode()}"), ("login", "Bearer a-token")]:
            lab.campanile("secret", "put", name, "-f", "-", input=value)
        flags = ["--webhook-signing-secret", "signing", "--webhook-secret-header", "Authorization=login"]
        lab.campanile("notify", "put", "--webhook", url, *flags)
        lab.campanile("notify", "test")
        lab.campanile("schedule", "create", "monitor", "--every", "2s", "--ping", "1s")
        wait_for("an alert", lambda: len(requests) > 1 or None)
        for headers, body in requests[:2]:
            signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
            assert headers["webhook-signature"] == f"v1,{base64.b64encode(hmac.digest(KEY, signed, 'sha256')).decode()}"
            assert headers["authorization"] == "Bearer a-token"

        others = []
        lab.campanile("notify", "put", "--webhook", lab.start_receiver(lambda headers, _: others.append(headers)))
        lab.campanile("notify", "test")
        assert "authorization" not in others[0], "the next receiver does not get the credentials"
    print("alerts are signed")


if __name__ == "__main__":
    main()
