/** An `AbortController` that creates its signal at the first use, because a signal costs as much as a short job. */
export class LazyAbort {
  /** The time of the first `abort`, as `performance.now()`. */
  abortedAt = Number.POSITIVE_INFINITY;
  /** Set when the function of a job gets a way to notice the abort. */
  isObserved = false;
  #controller: AbortController | undefined;
  #reason: Error | undefined;

  get aborted(): boolean {
    return this.#reason !== undefined;
  }

  get reason(): Error | undefined {
    return this.#reason;
  }

  get signal(): AbortSignal {
    if (this.#controller) return this.#controller.signal;
    this.#controller = new AbortController();
    if (this.aborted) this.#controller.abort(this.#reason);
    return this.#controller.signal;
  }

  /** Only the first reason counts. */
  abort(reason: Error): void {
    if (!this.aborted) this.abortedAt = performance.now();
    this.#reason ??= reason;
    this.#controller?.abort(this.#reason);
  }
}
