package campanile.spring;

/** How an attempt has ended. {@code error} is null for a success. */
record Result(Outcome outcome, String error) {
    enum Outcome {
        SUCCEEDED,
        /** The attempt has failed, and the policies of the schedule decide whether another one follows. */
        RETRY,
        CANCELLED,
        TIMED_OUT
    }

    static final Result SUCCESS = new Result(Outcome.SUCCEEDED, null);
    static final Result REPLACED = new Result(Outcome.CANCELLED, "a newer run replaces this one");
    static final Result LEASE_LOST = new Result(Outcome.CANCELLED, "the run was cancelled, or its lease is lost");
    static final Result EXPIRED = new Result(Outcome.TIMED_OUT, "no heartbeat succeeded before the lease ended");
    static final Result DEADLINE = new Result(Outcome.TIMED_OUT, "the deadline is about to pass");
    static final Result SHUTDOWN = new Result(Outcome.RETRY, "the application stopped before the method ended");
    static final Result INTERRUPTED = new Result(Outcome.RETRY, "the method was interrupted");
    static final Result UNPRINTABLE = new Result(Outcome.RETRY, "the method threw an error that cannot be printed");

    /** The cluster would keep the end of a long message, but its start says more. */
    private static final int MAX_ERROR = 600;

    static Result of(Throwable error) {
        String text = error.toString();
        return new Result(Outcome.RETRY, text.substring(0, Math.min(text.length(), MAX_ERROR)));
    }
}
