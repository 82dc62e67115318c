package campanile.spring;

import java.time.Duration;

/**
 * The application, as the cluster knows it.
 *
 * @param name also the name of its queue
 * @param namespace the namespace of its schedules, which separates its environments
 * @param lease the length of a new lease
 */
record Application(String name, String namespace, Duration lease) {
    Application {
        checkName("campanile.application, or else spring.application.name,", name);
        checkName("campanile.namespace", namespace);
        if (lease.compareTo(Duration.ofSeconds(1)) < 0 || lease.compareTo(Duration.ofHours(1)) > 0) {
            throw new IllegalArgumentException("campanile.lease must be between 1s and 1h, such as 10s");
        }
    }

    /** Fails unless the cluster accepts the name. */
    static void checkName(String what, String name) {
        if (name == null || !name.matches("[\\w.-]{1,200}") || name.matches("\\.+")) {
            throw new IllegalArgumentException("%s must have 1 to 200 letters, digits, '.', '_' or '-', but is %s"
                    .formatted(what, name == null ? "not set" : '"' + name + '"'));
        }
    }

    String queuePath() {
        return "/v1/queues/" + name;
    }
}
