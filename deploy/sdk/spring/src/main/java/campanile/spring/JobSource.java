package campanile.spring;

import java.util.List;
import java.util.function.Supplier;
import org.springframework.scheduling.config.ScheduledTaskRegistrar;

/** Finds the jobs of the application. The conformance suite has its own source, which needs no annotations. */
interface JobSource {
    /**
     * Returns the jobs, and removes their tasks from the registrar, so that Spring does not schedule them too.
     *
     * @param application fails if the application has no valid name, which it needs only if it has jobs
     */
    List<Job> takeOver(ScheduledTaskRegistrar registrar, Supplier<Application> application);
}
