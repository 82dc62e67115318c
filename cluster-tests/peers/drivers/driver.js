/** Runs the measured calls of a load with the TypeScript client of Campanile or NATS. ../driven.go has the protocol. */

import { createInterface } from "node:readline";

import { jetstream } from "@nats-io/jetstream";
import { connect, headers } from "@nats-io/transport-node";

import { Campanile } from "../../../deploy/sdk/typescript/dist/src/index.js";

const CALLERS = 64;
const CONCURRENCY = 800;

const lines = [];

/** Writes in batches, because a system call for each delivery would cost a tenth of the time. */
function print(line) {
  if (lines.push(line) === 1) setTimeout(() => console.log(lines.splice(0).join("\n")), 5);
}

function received(payload, firing) {
  print(`${payload.id} ${firing} ${Date.now() * 1000}`);
}

async function ofCampanile(endpoints) {
  const app = new Campanile("q", { endpoints, logger: { info() {}, warn: console.warn, error: console.error } });
  const task = app.task("remind", {}, (job) => received(job.payload, job.firing));
  return {
    set: (id, at, payload) => task.at(at, { key: `${id}`, payload }),
    consume: () => app.work({ concurrency: CONCURRENCY, ttl: 5000 }),
  };
}

async function ofNats(servers) {
  const stream = jetstream(await connect({ servers }));
  return {
    set(id, at, payload) {
      const schedule = headers();
      schedule.set("Nats-Schedule", `@at ${at.toISOString().slice(0, 19)}Z`);
      schedule.set("Nats-Schedule-Target", "due");
      return stream.publish(`s.${id}`, JSON.stringify(payload), { headers: schedule });
    },
    async consume() {
      const consumer = await stream.consumers.get("S", "w");
      const callback = (message) => {
        received(message.json(), message.seq);
        message.ackAck().then(() => print("settled"));
      };
      await consumer.consume({ max_messages: CONCURRENCY, callback });
    },
  };
}

async function setEach(client, first, last) {
  let next = first;
  const call = async () => {
    for (let id = next++; id <= last; id = next++) {
      const customer = `cus_${id.toString(16).padStart(12, "0")}`;
      const at = new Date(Date.now() + (30 * 86_400 + id) * 1000);
      await client.set(id, at, { id, customer, kind: "trial-reminder", locale: "en-GB" });
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, call));
}

const [system, ...addresses] = process.argv.slice(2);
const client = await { campanile: ofCampanile, nats: ofNats }[system](addresses);
print("ready");
for await (const line of createInterface({ input: process.stdin })) {
  const [command, first, last] = line.split(" ");
  if (command === "consume") await client.consume();
  else await setEach(client, Number(first), Number(last)).then(() => print("ready"));
}
