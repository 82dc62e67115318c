package campanile.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Makes a {@code @Scheduled} method run once in the cluster, and not in every replica. A method with ShedLock's {@code
 * SchedulerLock} needs this annotation only to set one of its attributes.
 *
 * <pre>
 * &#64;Scheduled(cron = "0 0 6 * * MON-FRI", zone = "Europe/Berlin")
 * &#64;OncePerCluster(name = "invoices", policies = {"retry.max-attempts=5", "deadline=2h"})
 * public void sendInvoices() { ... }
 * </pre>
 *
 * <p>All attributes can contain placeholders.
 */
@Documented
@Retention(RetentionPolicy.RUNTIME)
@Target({ElementType.METHOD, ElementType.ANNOTATION_TYPE})
public @interface OncePerCluster {
    /** The name of the schedule. The default is that of the method's ShedLock lock, or else {@code Class.method}. */
    String name() default "";

    /** Up to 8 earlier names. The schedule keeps their history, and does not run under two names during a rollout. */
    String[] formerly() default {};

    /** {@link Policies} as {@code key=value}. Those under {@code campanile.schedules.NAME} take precedence. */
    String[] policies() default {};
}
