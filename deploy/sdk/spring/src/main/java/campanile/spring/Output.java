package campanile.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.Arrays;
import java.util.Locale;

/** The output of a run: its first 64 KiB, and at least its last 64 KiB. */
final class Output {
    /** Bytes of the output, and the offset of the first one in all that was written. */
    @SuppressWarnings("ArrayRecordComponent") // A part is only passed on, and never compared.
    record Part(long offset, byte[] bytes) {}

    private static final int KEPT = 64 * 1024;
    /** The number of bytes that the cluster stores with a report. */
    private static final int MAX_REPORT = 2 * 1024;
    /** Room for the line that says how much a report leaves out. */
    private static final int MAX_GAP_LINE = 64;

    /** The start, and then the end. When it is full, the older half of the end is removed. */
    private byte[] bytes = {};

    private int length;
    private long removed;

    synchronized void write(String text) {
        byte[] added = text.getBytes(UTF_8);
        if (bytes.length == 0) {
            bytes = new byte[3 * KEPT];
        }
        for (int done = 0; done < added.length; ) {
            if (length == bytes.length) {
                System.arraycopy(bytes, 2 * KEPT, bytes, KEPT, KEPT);
                length -= KEPT;
                removed += KEPT;
            }
            int count = Math.min(added.length - done, bytes.length - length);
            System.arraycopy(added, done, bytes, length, count);
            length += count;
            done += count;
        }
    }

    void writeStackTrace(Throwable error) {
        var trace = new StringWriter();
        error.printStackTrace(new PrintWriter(trace));
        write(trace.toString());
    }

    /** Returns the first kept bytes at or after an offset, up to the next gap. */
    synchronized Part from(long offset) {
        if (removed > 0 && offset < KEPT) {
            return new Part(offset, Arrays.copyOfRange(bytes, (int) offset, KEPT));
        }
        int start = (int) Math.min(removed > 0 ? Math.max(offset - removed, KEPT) : offset, length);
        return new Part(start + removed, Arrays.copyOfRange(bytes, start, length));
    }

    synchronized boolean fitsIntoReport() {
        return length <= MAX_REPORT;
    }

    /** Returns all of a short output, or its last whole lines below a line that says how much is left out. */
    synchronized String forReport() {
        if (fitsIntoReport()) {
            return new String(bytes, 0, length, UTF_8);
        }
        int start = length - (MAX_REPORT - MAX_GAP_LINE);
        while (isInsideCharacter(bytes[start])) {
            start++;
        }
        String end = new String(bytes, start, length - start, UTF_8);
        String lines = end.substring(end.indexOf('\n') + 1);
        String kept = lines.isEmpty() ? end : lines;
        long leftOut = length + removed - kept.getBytes(UTF_8).length;
        return String.format(Locale.ROOT, "[%,d bytes left out]\n%s", leftOut, kept);
    }

    private static boolean isInsideCharacter(byte utf8) {
        return (utf8 & 0xc0) == 0x80;
    }
}
