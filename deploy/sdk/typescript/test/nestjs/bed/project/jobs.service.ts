/** Scheduled methods that call another service and write to the database. That service is the test's `Recorder`. */

import { HttpService } from "@nestjs/axios";
import { Injectable } from "@nestjs/common";
import { ConfigService } from "@nestjs/config";
import { Cron } from "@nestjs/schedule";
import { InjectRepository } from "@nestjs/typeorm";
import { currentJob } from "campanile/nestjs";
import { Column, Entity, PrimaryGeneratedColumn, Repository } from "typeorm";

const PERIOD = 2_000;

@Entity()
export class Run {
  @PrimaryGeneratedColumn() id: number;
  @Column() job: string;
}

@Injectable()
export class JobsService {
  constructor(
    @InjectRepository(Run) private readonly runs: Repository<Run>,
    private readonly http: HttpService,
    private readonly config: ConfigService,
  ) {}

  @Cron("*/2 * * * * *", { name: "tick" })
  tick(): Promise<void> {
    return this.work("tick");
  }

  @Cron("*/2 * * * * *", { name: "exclusive", waitForCompletion: true })
  exclusive(): Promise<void> {
    return this.work("exclusive");
  }

  /** Each version has another time, so that a new version is a new deployment. */
  @Cron(`0 ${process.env.VERSION ?? 1} 29 2 *`, { name: "rare" })
  rare(): void {}

  private async work(job: string): Promise<void> {
    const firing = currentJob();
    const time = firing?.scheduledAt.getTime() ?? Math.floor((Date.now() + 10) / PERIOD) * PERIOD;
    const [scheduler, replica] = [this.config.get("SCHEDULER"), Number(this.config.get("REPLICA"))];
    const call = { scheduler, replica, job, time, firing: firing?.idempotencyKey };
    const report = (step: string) => this.http.axiosRef.post(this.config.getOrThrow("RECORDER"), { ...call, step });
    await report("started");
    try {
      await this.runs.insert({ job });
    } catch (error) {
      await report("failed");
      throw error;
    }
    await report("done");
  }
}
