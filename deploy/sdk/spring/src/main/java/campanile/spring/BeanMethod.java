package campanile.spring;

import java.lang.reflect.Method;
import java.util.Optional;
import java.util.concurrent.Future;
import org.springframework.aop.framework.AopProxyUtils;
import org.springframework.aop.support.AopUtils;
import org.springframework.core.KotlinDetector;
import org.springframework.core.ReactiveAdapterRegistry;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.core.annotation.MergedAnnotation;
import org.springframework.core.annotation.MergedAnnotations;
import org.springframework.core.annotation.MergedAnnotations.SearchStrategy;
import org.springframework.scheduling.annotation.Async;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.scheduling.support.ScheduledMethodRunnable;
import org.springframework.util.ClassUtils;

/** A method of a bean class, and what its annotations say. It can be inherited, or be behind a proxy. */
record BeanMethod(Class<?> type, Method method) {
    /** A name, because the application need not have ShedLock. */
    private static final String SCHEDULER_LOCK = "net.javacrumbs.shedlock.spring.annotation.SchedulerLock";

    static BeanMethod of(ScheduledMethodRunnable runnable) {
        Class<?> type = ClassUtils.getUserClass(AopProxyUtils.ultimateTargetClass(runnable.getTarget()));
        return new BeanMethod(type, AopUtils.getMostSpecificMethod(runnable.getMethod(), type));
    }

    /** Returns true if an annotation asks for one run in the cluster. ShedLock can also lock unscheduled methods. */
    boolean isMarked() {
        return oncePerCluster().isPresent() || (lockName().isPresent() && isScheduled());
    }

    Optional<OncePerCluster> oncePerCluster() {
        return annotations().get(OncePerCluster.class).synthesize(MergedAnnotation::isPresent);
    }

    /** Returns the name of its ShedLock lock, which can contain placeholders. */
    Optional<String> lockName() {
        return annotations().get(SCHEDULER_LOCK).getValue("name", String.class);
    }

    /** Returns why the cluster cannot run it, whatever its times are. */
    Optional<String> obstacle() {
        if (!isScheduled()) {
            return Optional.of("it has no @Scheduled; add that, or remove @OncePerCluster");
        }
        if (annotations().isPresent(Async.class) || AnnotatedElementUtils.hasAnnotation(type, Async.class)) {
            return Optional.of("with @Async it returns before its work is done; remove @Async, and for more threads"
                    + " raise spring.task.scheduling.pool.size");
        }
        Class<?> result = method.getReturnType();
        boolean isReactive = ReactiveAdapterRegistry.getSharedInstance().getAdapter(result) != null;
        if (isReactive || Future.class.isAssignableFrom(result) || KotlinDetector.isSuspendingFunction(method)) {
            return Optional.of("it returns before its work is done; let it wait for the result, and return void");
        }
        return Optional.empty();
    }

    /** Returns the text by which Spring describes its task. */
    String taskDescription() {
        return method.getDeclaringClass().getName() + "." + method.getName();
    }

    @Override
    public String toString() {
        return type.getSimpleName() + "." + method.getName();
    }

    private boolean isScheduled() {
        return annotations().isPresent(Scheduled.class);
    }

    private MergedAnnotations annotations() {
        return MergedAnnotations.from(method, SearchStrategy.TYPE_HIERARCHY);
    }
}
