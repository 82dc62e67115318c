/** Errors of requests. */

/** An error in one field of a request. */
export interface FieldError {
  /** JSON pointer to the field, such as `/schedules/0/specs/0/cron`. */
  readonly pointer: string;
  readonly detail: string;
  /** What to write instead. */
  readonly hint?: string | null;
  /** Column in a cron pattern, starting at 1. */
  readonly column?: number | null;
}

/** The cluster rejected the request. A retry would have the same result. */
export class ApiError extends Error {
  override readonly name = "ApiError";

  constructor(
    /** HTTP status. */
    readonly status: number,
    /** Stable code, such as `invalid_schedule`. See the list of error responses in the documentation. */
    readonly code: string,
    readonly detail: string,
    /** Everything that is wrong with the body. */
    readonly errors: readonly FieldError[] = [],
  ) {
    super([`${detail} (${code})`, ...errors.map(fieldText)].join("\n  "));
  }
}

/** No node could process the request in time. It may have been executed. */
export class UnavailableError extends Error {
  override readonly name = "UnavailableError";
  readonly code = "unavailable";

  constructor(readonly detail: string) {
    super(detail);
  }
}

export function hasCode(error: unknown, code: string): error is ApiError {
  return error instanceof ApiError && error.code === code;
}

/** Returns true if the lease has ended or another worker has it. */
export function isLeaseLost(error: unknown): boolean {
  return error instanceof ApiError && ["lease_lost", "not_found"].includes(error.code);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message || error.name : String(error);
}

function fieldText({ pointer, detail, hint }: FieldError): string {
  return `${pointer} ${detail}${hint ? ` (${hint})` : ""}`;
}
