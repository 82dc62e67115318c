/** Collects the output of a job, and uploads it while the job runs. */

import { setTimeout as sleep } from "node:timers/promises";

import type { Requester } from "./client.js";
import { isLeaseLost, UnavailableError } from "./errors.js";
import type { Logger } from "./job.js";

/** Number of bytes that are kept at the start and at the end of an output. */
const KEPT = 64 * 1024;
/** Maximum number of bytes of an output or an error that the cluster stores with a result. */
const MAX_REPORT = 2 * 1024;
/** Maximum length of the line that replaces bytes in a report. */
const MAX_GAP_LINE = 64;
/** Milliseconds between two uploads while the job runs. */
const UPLOAD_INTERVAL = 500;
/** Maximum milliseconds for uploading the rest after the job has ended. */
const LAST_UPLOAD = 5_000;
/** Maximum number of requests in one upload. Two are usual: one for the start and one for the end of the output. */
const MAX_UPLOADS = 8;
/** Most jobs print nothing, and even an empty buffer is expensive to create. */
const EMPTY = Buffer.alloc(0);

/** The output of a job: the first 64 KiB, and at least the last 64 KiB. */
export class JobOutput {
  /** The first 64 KiB, and then the end. If the buffer is full, the older half of the end is removed. */
  #bytes = EMPTY;
  #length = 0;
  /** Number of bytes that were removed behind the first 64 KiB. */
  #removed = 0;

  write(text: string): void {
    if (this.#bytes.length === 0) this.#bytes = Buffer.allocUnsafe(3 * KEPT);
    for (let rest = Buffer.from(text); rest.length > 0; ) {
      if (this.#length === this.#bytes.length) {
        this.#bytes.copyWithin(KEPT, 2 * KEPT);
        this.#length -= KEPT;
        this.#removed += KEPT;
      }
      const count = rest.copy(this.#bytes, this.#length);
      this.#length += count;
      rest = rest.subarray(count);
    }
  }

  /** Returns a copy of the first kept bytes at or after an offset, and their own offset. */
  next(offset: number): { offset: number; part: Buffer } {
    if (this.#removed > 0 && offset < KEPT) return { offset, part: Buffer.from(this.#bytes.subarray(offset, KEPT)) };
    const start = this.#removed > 0 ? Math.max(offset - this.#removed, KEPT) : offset;
    return { offset: start + this.#removed, part: Buffer.from(this.#bytes.subarray(start, this.#length)) };
  }

  /** Returns all that is kept. */
  text(): string {
    return this.#bytes.toString("utf8", 0, this.#length);
  }

  /** Returns true if a report has the whole output. */
  isShort(): boolean {
    return this.#length <= MAX_REPORT;
  }

  /** Returns all of a short output, or its last whole lines below a line that says how much was left out. */
  report(): string {
    if (this.#length === 0) return "";
    const text = this.#bytes.subarray(0, this.#length);
    if (this.isShort()) return text.toString();
    const end = tail(text, MAX_REPORT - MAX_GAP_LINE);
    const lines = end.subarray(end.indexOf("\n") + 1);
    const kept = lines.length > 0 ? lines : end;
    const leftOut = this.#length + this.#removed - kept.length;
    return `[${leftOut.toLocaleString("en-US")} bytes left out]\n${kept}`;
  }
}

/** Returns the end of an error message that fits into a report. */
export function errorText(text: string): string {
  if (text === "") return "";
  return tail(Buffer.from(text), MAX_REPORT).toString();
}

/** Returns the last bytes of a text, without an incomplete character at the start. */
function tail(text: Buffer, length: number): Buffer {
  let start = Math.max(0, text.length - length);
  while (((text[start] ?? 0) & 0xc0) === 0x80) start += 1;
  return text.subarray(start);
}

/** Uploads the output of a running job every half second. */
export class OutputUpload {
  /** The offset of the next upload. */
  #next = 0;
  readonly #jobEnded = new AbortController();
  readonly #stop = new AbortController();
  /** Set when the uploads have started. Most jobs end before that, and need none. */
  #done: Promise<void> | undefined;
  readonly #start = setTimeout(() => {
    this.#done = this.#run();
  }, UPLOAD_INTERVAL);

  constructor(
    private readonly client: Requester,
    private readonly path: string,
    private readonly output: JobOutput,
    private readonly logger: Logger,
  ) {}

  /**
   * Uploads the rest after the job has ended, unless the report of the result has the whole output. Gives up after
   * `timeout` milliseconds. Never rejects.
   */
  async finish(timeout: number): Promise<void> {
    clearTimeout(this.#start);
    const isReported = this.#next === 0 && this.output.isShort();
    if (isReported && !this.#done) return;
    if (isReported) this.#stop.abort();
    const timer = setTimeout(() => this.#stop.abort(), Math.min(timeout, LAST_UPLOAD));
    this.#jobEnded.abort();
    await (this.#done ?? this.#run());
    clearTimeout(timer);
  }

  async #run(): Promise<void> {
    const { signal } = this.#jobEnded;
    for (;;) {
      const isLast = signal.aborted;
      try {
        await this.#upload();
        if (isLast) return;
      } catch (error) {
        if (this.#stop.signal.aborted || isLeaseLost(error)) return;
        // After the end of the job, `finish` limits the time for retries.
        if (!(error instanceof UnavailableError)) return this.logger.warn(`${this.path}: not uploaded: ${error}`);
      }
      await sleep(UPLOAD_INTERVAL, undefined, { signal }).catch(() => {});
    }
  }

  /** Sends the output that the node does not have yet. */
  async #upload(): Promise<void> {
    for (let count = 0; count < MAX_UPLOADS; count += 1) {
      let { offset, part } = this.output.next(this.#next);
      if (part.length === 0) return;
      const skip = offset > this.#next && count > 0;
      // This may be another node than before, which needs the start. Ask before bytes are left out.
      if (offset > this.#next && !skip) [offset, part] = [this.#next, EMPTY];
      const path = `${this.path}?offset=${offset}&skip=${skip}`;
      const options = { signal: this.#stop.signal, idempotencyKey: null };
      this.#next = (await this.client.request<{ next: number }>("PUT", path, part, options)).next;
    }
  }
}
