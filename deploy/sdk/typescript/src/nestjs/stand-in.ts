/**
 * Keeps a method that the cluster runs in the `SchedulerRegistry`, where applications look it up, stop it and start it.
 *
 * NestJS mounts its usual timer, whose ticks call nothing. As long as that timer runs, this replica takes the firings.
 */

import type { Logger } from "../job.js";
import type { CronJob, Method, TimerRegistry } from "./methods.js";

export class StandIn {
  #registry: TimerRegistry | undefined;
  #job: CronJob | undefined;
  #interval: NodeJS.Timeout | undefined;
  /** The time of the job at the start. `setTime` replaces it. */
  #cronTime: unknown;
  #lastTick: unknown;
  #hasWarned = false;

  constructor(
    readonly method: Method,
    private readonly call: () => unknown,
    private readonly logger: Logger,
  ) {}

  /** Finds the timer that NestJS has mounted under the name of the method. */
  attach(registry: TimerRegistry): void {
    this.#registry = registry;
    if ("cron" in this.method) this.#job = registry.getCronJob(this.method.name);
    else this.#interval = registry.getInterval(this.method.name);
    this.#cronTime = this.#job?.cronTime;
    this.#lastTick = this.#job?.lastDate();
    if (!this.isDisabled) this.#keepTicking();
  }

  /** The callback of the timer. Calls the method only for what the cluster does not know. */
  readonly tick = (): unknown => {
    const job = this.#job;
    if (!job) return undefined;
    // The timer sets a new date before each tick, so this is a call of `fireOnTick`.
    if (job.lastDate() === this.#lastTick) return this.call();
    this.#lastTick = job.lastDate();
    if (!this.isDisabled && job.cronTime === this.#cronTime) return this.#keepTicking();
    if (!this.#hasWarned) {
      const what = "was started or given another time through SchedulerRegistry, so it runs in every replica";
      this.logger.warn(`${this.method.name} ${what}; list it in "local", or use Campanile.schedules`);
    }
    this.#hasWarned = true;
    return this.call();
  };

  /** Returns true if this replica takes the firings of the method. */
  takesFirings(hasOtherDeployments: boolean): boolean {
    // Its schedule is paused, so a firing is the wish of a user, unless another deployment keeps the schedule active.
    if (this.isDisabled) return !hasOtherDeployments;
    const job = this.#job;
    if (job) return Boolean(job.isActive ?? job.running) && job.cronTime === this.#cronTime;
    const { name } = this.method;
    const isMounted =
      this.#registry?.doesExist("interval", name) && this.#registry.getInterval(name) === this.#interval;
    // `clearInterval` leaves no public mark.
    return Boolean(isMounted) && !(this.#interval as { _destroyed?: boolean })._destroyed;
  }

  /** True if the application has given the job another time, or has started a disabled one, so that its ticks call it. */
  get runsLocally(): boolean {
    const job = this.#job;
    if (!job) return false;
    return job.cronTime !== this.#cronTime || (this.isDisabled && Boolean(job.isActive ?? job.running));
  }

  /** Version 3 of `cron` stops a job whose next time passes while it is computed, which would look like a user's stop. */
  #keepTicking(): void {
    for (let tries = 0; tries < 3 && this.#job?.running === false; tries += 1) this.#job.start();
  }

  get isDisabled(): boolean {
    return "cron" in this.method && Boolean(this.method.cron.disabled);
  }
}
