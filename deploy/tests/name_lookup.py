#!/usr/bin/env python3
"""Resolves a name with the packaged program in a Debian root whose nsswitch.conf has modules: name_lookup.py DEB ROOT

Run it as root in a network namespace of its own, where it starts a DNS server.
"""

import socket
import sys
import threading
from pathlib import Path

from lab import Lab

package, root = (Path(argument).resolve() for argument in sys.argv[1:])


def answer(server):
    """Answers each question for an IPv4 address with 127.0.0.1, and others with nothing."""
    while True:
        query, client = server.recvfrom(512)
        question = query[12 : query.index(b"\0", 12) + 5]
        record = bytes.fromhex("c00c000100010000003c00047f000001") if question[-4:-2] == b"\0\1" else b""
        server.sendto(query[:2] + bytes([0x81, 0x80, 0, 1, 0, bool(record), 0, 0, 0, 0]) + question + record, client)


with Lab() as lab, socket.socket(type=socket.SOCK_DGRAM) as server:
    lab.run("ip", "link", "set", "lo", "up")
    server.bind(("127.0.0.1", 53))
    threading.Thread(target=answer, args=[server], daemon=True).start()
    lab.run("dpkg-deb", "--extract", package, root)
    (root / "etc/nsswitch.conf").write_text("hosts: files myhostname dns\n")
    (root / "etc/resolv.conf").write_text("nameserver 127.0.0.1\n")
    assert list(root.glob("**/libnss_myhostname.so.2")), "the root lacks the module"
    lab.start_node()
    endpoint = lab.url.replace("127.0.0.1", "node.example.test")
    lab.run("chroot", root, "env", "-i", "/usr/bin/campanile", "health", "--endpoint", endpoint)
    print("a name is resolved on Debian", (root / "etc/debian_version").read_text().strip())
