package campanile.spring;

import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.DefaultValue;
import org.springframework.boot.convert.DurationUnit;

/**
 * The settings of the starter. An unknown one fails the start, because a misspelt policy would silently not apply.
 *
 * @param enabled Whether the cluster schedules the methods. If false, Spring and ShedLock work as they do without
 *     Campanile.
 * @param endpoint Addresses of the nodes, such as https://node1:7700.
 * @param tokenFile File with the token. It is read again whenever the cluster rejects the token.
 * @param caFile PEM file with certificate authorities to trust in addition to those of the JDK.
 * @param certFile PEM file with the client certificate, if the cluster requires one.
 * @param keyFile PEM file with the key of the client certificate.
 * @param application Name of the application and of its queue. The default is spring.application.name.
 * @param namespace Namespace of the schedules. Give each environment its own.
 * @param lease Time for which the next run waits if a replica dies in a method. For a method that has already run for
 *     longer, the lease grows with its age, up to a minute.
 * @param keepShedlock Whether runs also take their real ShedLock lock. Set it while some replicas lack Campanile.
 * @param local Methods that Spring keeps scheduling despite their annotation, as Class.method.
 * @param schedules Policies by the name of the schedule.
 */
@ConfigurationProperties(prefix = "campanile", ignoreUnknownFields = false)
public record CampanileProperties(
        @DefaultValue("true") boolean enabled,
        @DefaultValue List<String> endpoint,
        String tokenFile,
        String caFile,
        String certFile,
        String keyFile,
        String application,
        @DefaultValue("default") String namespace,

        @DefaultValue("5s") @DurationUnit(ChronoUnit.SECONDS)
        Duration lease,

        @DefaultValue("false") boolean keepShedlock,
        @DefaultValue Set<String> local,
        @DefaultValue Map<String, Policies> schedules) {}
