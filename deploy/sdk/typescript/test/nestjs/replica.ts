/** One replica of the application in `failover.ts`. Appends each call to the file that its argument names. */

import { appendFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Cron, Interval, ScheduleModule } from "@nestjs/schedule";

import { CampanileModule, currentJob } from "../../src/nestjs/index.js";

export interface Call {
  readonly name: string;
  readonly time: number;
  readonly id: string;
  readonly attempt: number;
  readonly pid: number;
  readonly hasEnded: boolean;
}

async function record(): Promise<void> {
  const job = currentJob();
  // A call by a timer of NestJS has no job, and fails the test.
  const call = { name: job?.name, time: job?.scheduledAt.getTime(), id: job?.idempotencyKey, attempt: job?.attempt };
  const write = (hasEnded: boolean) =>
    appendFileSync(process.argv[2] ?? "", `${JSON.stringify({ ...call, pid: process.pid, hasEnded })}\n`);
  write(false);
  // Long enough for a kill to interrupt it.
  await sleep(700);
  write(true);
}

class Jobs {
  @Cron("* * * * * *")
  cron(): Promise<void> {
    return record();
  }

  @Interval(2_000)
  interval(): Promise<void> {
    return record();
  }
}

@Module({
  imports: [ScheduleModule.forRoot(), CampanileModule.forRoot({ name: "shop", ttl: 8_000, delivery: "at_least_once" })],
  providers: [Jobs],
})
class Application {}

(await NestFactory.createApplicationContext(Application, { logger: ["error"] })).enableShutdownHooks();
