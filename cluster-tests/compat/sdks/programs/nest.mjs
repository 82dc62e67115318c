/** A NestJS application. Its arguments are the names of its scheduled methods. */

import { Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Cron, Interval, ScheduleModule } from "@nestjs/schedule";
import { CampanileModule } from "campanile/nestjs";

class Jobs {}
for (const name of process.argv.slice(2)) {
  Jobs.prototype[name] = () => {};
  const decorate = name === "poll" ? Interval(2_000) : Cron("*/2 * * * * *");
  decorate(Jobs.prototype, name, Object.getOwnPropertyDescriptor(Jobs.prototype, name));
}

class Application {}
const campanile = CampanileModule.forRoot({ name: "nestjs", namespace: "nestjs", ttl: 5_000 });
Module({ imports: [ScheduleModule.forRoot(), campanile], providers: [Jobs] })(Application);
(await NestFactory.createApplicationContext(Application)).enableShutdownHooks();
