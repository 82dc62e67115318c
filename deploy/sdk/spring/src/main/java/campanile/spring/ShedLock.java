package campanile.spring;

import campanile.spring.Result.Outcome;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Supplier;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.LockConfigurationExtractor;
import net.javacrumbs.shedlock.core.LockProvider;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.scheduling.support.ScheduledMethodRunnable;

/**
 * Calls a method that has a ShedLock lock, which would otherwise skip it silently whenever the lock is held.
 *
 * <p>The locks of ShedLock are reentrant. So the lock is taken here, before the call, and ShedLock's own interceptor
 * lets the call pass. No bean is replaced, {@code LockAssert} works, and all other locks stay real.
 */
final class ShedLock {
    /** A lock that is always free, because the lease already keeps other replicas out. */
    private static final class GrantedLock implements SimpleLock {
        @Override
        public void unlock() {}

        @Override
        public Optional<SimpleLock> extend(Duration lockAtMostFor, Duration lockAtLeastFor) {
            return Optional.of(this);
        }
    }

    /** A name, because older versions of ShedLock lack the annotation. */
    private static final String PROVIDER_TO_USE = "net.javacrumbs.shedlock.spring.annotation.LockProviderToUse";

    private ShedLock() {}

    /** Returns the call of {@code task}, under the real lock of its method if {@code isKept}. */
    static Supplier<Result> around(Runnable task, ScheduledMethodRunnable method, boolean isKept, BeanFactory beans) {
        var extractor = beans.getBeanProvider(LockConfigurationExtractor.class).getIfAvailable();
        // Without @EnableSchedulerLock, the annotation has no effect.
        if (extractor == null || extractor.getLockConfiguration(method).isEmpty()) {
            return Job.plainCall(task);
        }
        LockProvider provider = isKept ? realProvider(method, beans) : lock -> Optional.of(new GrantedLock());
        return () -> {
            // A configuration counts from the time of its creation.
            LockConfiguration lock = extractor.getLockConfiguration(method).orElseThrow();
            var isCalled = new AtomicBoolean();
            Runnable call = () -> {
                isCalled.set(true);
                task.run();
            };
            new DefaultLockingTaskExecutor(provider).executeWithLock(call, lock);
            String reason = "the method was not called, because the ShedLock lock " + lock.getName() + " is held";
            return isCalled.get() ? Result.SUCCESS : new Result(Outcome.CANCELLED, reason);
        };
    }

    /** Chooses among several providers as ShedLock does. */
    private static LockProvider realProvider(ScheduledMethodRunnable runnable, BeanFactory beans) {
        BeanMethod method = BeanMethod.of(runnable);
        return Stream.of(
                        method.method(),
                        method.type(),
                        method.method().getDeclaringClass().getPackage())
                .map(element -> MergedAnnotations.from(element, SearchStrategy.TYPE_HIERARCHY)
                        .get(PROVIDER_TO_USE))
                .flatMap(annotation -> annotation.getValue("value", String.class).stream())
                .findFirst()
                .map(name -> beans.getBean(name, LockProvider.class))
                .orElseGet(() -> beans.getBean(LockProvider.class));
    }
}
