"""Runs the measured calls of a load with the Python client of Campanile or NATS. ../driven.go has the protocol."""

import asyncio
import json
import sys
import threading
import time
from collections import deque
from datetime import UTC, datetime, timedelta

import nats
from campanile import Campanile
from nats.js.api import ConsumerConfig

CALLERS = 64
CONCURRENCY = 800

lines = deque()


def print_lines():
    """Writes in batches, because a system call for each delivery would cost a tenth of the time."""
    while True:
        time.sleep(0.005)
        if lines:
            print("\n".join(lines.popleft() for _ in range(len(lines))), flush=True)


def received(payload, firing):
    lines.append(f"{payload['id']} {firing} {time.time_ns() // 1000}")


class OfCampanile:
    async def connect(self, endpoints):
        self.app = Campanile("q", endpoints, concurrency=CONCURRENCY, ttl=5.0)

        @self.app.task
        def remind(job):
            received(job.payload, job.firing)

        self.task = remind

    async def set(self, number, at, payload):
        await self.task.at_async(at, key=str(number), payload=payload)

    async def consume(self):
        self.app.work()


class OfNats:
    async def connect(self, addresses):
        self.stream = (await nats.connect([f"nats://{address}" for address in addresses])).jetstream()

    async def set(self, number, at, payload):
        headers = {"Nats-Schedule": f"@at {at:%Y-%m-%dT%H:%M:%SZ}", "Nats-Schedule-Target": "due"}
        await self.stream.publish(f"s.{number}", json.dumps(payload).encode(), headers=headers)

    async def consume(self):
        """Uses a push consumer, because `fetch` of this client returns nothing until its batch is full."""

        async def acknowledge(message):
            await message.ack_sync(timeout=10)
            lines.append("settled")

        async with asyncio.TaskGroup() as acknowledgements:

            async def handle(message):
                received(json.loads(message.data), message.metadata.sequence.stream)
                acknowledgements.create_task(acknowledge(message))

            await self.stream.delete_consumer("S", "w")
            config = ConsumerConfig(ack_wait=5, max_ack_pending=CONCURRENCY)
            await self.stream.subscribe("due", durable="push", stream="S", cb=handle, manual_ack=True, config=config)
            await asyncio.Event().wait()


async def set_each(client, numbers):
    for number in numbers:
        payload = {"id": number, "customer": f"cus_{number:012x}", "kind": "trial-reminder", "locale": "en-GB"}
        await client.set(number, datetime.now(UTC) + timedelta(days=30, seconds=number), payload)


async def main(system, *addresses):
    client = {"campanile": OfCampanile, "nats": OfNats}[system]()
    await client.connect(addresses)
    print("ready", flush=True)
    while True:
        command, *arguments = (await asyncio.to_thread(input)).split()
        if command == "consume":
            threading.Thread(target=print_lines, daemon=True).start()
            return await client.consume()
        numbers = iter(range(int(arguments[0]), int(arguments[1]) + 1))
        await asyncio.gather(*(set_each(client, numbers) for _ in range(CALLERS)))
        print("ready", flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
