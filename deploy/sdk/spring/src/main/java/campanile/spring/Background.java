package campanile.spring;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.util.concurrent.CancellationException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeoutException;
import org.apache.commons.logging.LogFactory;

/** A daemon thread that an interrupt ends quietly. */
final class Background extends Thread {
    interface Body {
        void run() throws InterruptedException;
    }

    private final Body body;

    Background(String name, Body body) {
        super("campanile-" + name);
        this.body = body;
        setDaemon(true);
    }

    /** Waits until a future is done, with any result, and returns false if that takes longer than {@code millis}. */
    static boolean await(Future<?> future, long millis) throws InterruptedException {
        try {
            future.get(millis, MILLISECONDS);
            return true;
        } catch (ExecutionException | CancellationException | TimeoutException e) {
            return future.isDone();
        }
    }

    @Override
    public void run() {
        try {
            body.run();
        } catch (InterruptedException e) {
            // Its owner no longer needs it.
        } catch (RuntimeException e) {
            LogFactory.getLog(Background.class).error(getName() + " has ended because of a bug; please report it", e);
        }
    }
}
