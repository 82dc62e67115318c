package campanile.spring;

/** A monotonic clock that counts the time in which the machine was suspended, because leases expire in that time. */
final class LeaseClock {
    /** Milliseconds of difference between two clocks that do not count as a suspension. */
    private static final long NOISE = 100;

    private static long suspended;
    /** How far the wall clock was ahead of the monotonic one at the last reading, at most. */
    private static long lastOffset = System.currentTimeMillis() - monotonic();

    private LeaseClock() {}

    /** Returns milliseconds from an arbitrary start. A wall clock that is set forward also counts, which is safe. */
    static synchronized long now() {
        // With a reading on each side, a pause between the readings never looks like a suspension.
        long before = monotonic();
        long wall = System.currentTimeMillis();
        long after = monotonic();
        long jump = wall - after - lastOffset;
        if (jump > NOISE) {
            suspended += jump;
        }
        lastOffset = wall - before;
        return after + suspended;
    }

    private static long monotonic() {
        return System.nanoTime() / 1_000_000;
    }
}
