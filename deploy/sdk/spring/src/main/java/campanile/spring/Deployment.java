package campanile.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonElement;
import java.time.Duration;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.UUID;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.util.DigestUtils;

/** One version of the application's schedules. Stores them, unless a newer version is running. */
final class Deployment {
    /**
     * The response to a claim.
     *
     * @param alone whether no other deployment is running
     * @param generation changes when another deployment may have changed or kept schedules
     */
    record Claim(Boolean current, boolean alone, long generation) {
        Claim {
            Objects.requireNonNull(current);
        }
    }

    record Changes(List<String> created, List<String> changed, List<String> pruned, List<Warning> warnings) {
        Changes {
            List.of(created, changed, pruned, warnings).forEach(Objects::requireNonNull);
        }
    }

    record Warning(String code, String pointer, String message) {}

    private static final Log log = LogFactory.getLog(Deployment.class);

    /** Milliseconds between two requests in which a superseded replica restores its stopped schedules. */
    private static final long RESTORE_INTERVAL = 600_000;
    /** Schedules are stored before the first request for work, and Spring's expressions always have seconds. */
    private static final Set<String> EXPECTED_WARNINGS = Set.of("no_worker", "many_firings");
    /** The start of a JSON pointer into the set, such as {@code /schedules/0/retry}. */
    private static final Pattern POINTER = Pattern.compile("(?<![\\w/])(?:/schedules)?/(\\d{1,4})\\b");

    private final Client client;
    private final Application application;
    private final List<Job> jobs;
    private final List<JsonElement> definitions;
    private final String id;
    private final String process = UUID.randomUUID().toString();
    /** The last claim on which this replica has acted. */
    private Claim last;

    private long restoreAt = Long.MIN_VALUE;
    private volatile boolean hasClaimed;

    Deployment(Client client, Application application, List<Job> jobs) {
        this.client = client;
        this.application = application;
        // Reflection finds methods in no fixed order, but all replicas of a version must get the same id.
        this.jobs = jobs.stream().sorted(Comparator.comparing(Job::selector)).toList();
        this.definitions =
                this.jobs.stream().map(job -> Json.sorted(job.definition())).toList();
        this.id = DigestUtils.md5DigestAsHex(Json.write(definitions).getBytes(UTF_8));
    }

    /** Renews the claim of this process, and stores the schedules if anything has changed since the last call. */
    void reconcile() throws RejectedException, UnavailableException, InterruptedException {
        Request request =
                Request.of("PUT", path()).withJson(Map.of("process", process)).withHeader("Prefer", "ttl=20");
        Claim claim = client.tryEachNode(request, Claim.class).body();
        hasClaimed = true;
        boolean isOutdated = last == null || claim.generation() != last.generation();
        boolean wasSuperseded = last != null && !last.current();
        boolean isCurrent = claim.current();
        if (isCurrent && (isOutdated || wasSuperseded)) {
            isCurrent = applyUnlessSuperseded();
        }
        if (isCurrent || isOutdated) {
            restoreAt = Long.MIN_VALUE;
        }
        if (!isCurrent && !wasSuperseded) {
            // It restores nothing yet, because in a rolling deployment this replica is about to stop.
            log.info("A newer deployment of " + application.name() + " is running, so its schedules apply");
        } else if (!isCurrent && LeaseClock.now() >= restoreAt) {
            apply(applyRequest().withParameter("only", "stopped"));
            restoreAt = LeaseClock.now() + RESTORE_INTERVAL;
        }
        last = new Claim(isCurrent, claim.alone(), claim.generation());
    }

    /** Returns the milliseconds until the next claim. Beside another deployment it is due sooner, to notice its end. */
    long interval() {
        return last != null && last.current() && last.alone() ? 10_000 : 5_000;
    }

    /** Ends the claim, so that a rollback need not wait until it expires. */
    void release() throws InterruptedException {
        if (!hasClaimed) {
            return;
        }
        try {
            client.send(
                    Request.of("DELETE", path()).withParameter("process", process), Void.class, client.shutdownLimit());
        } catch (RejectedException | UnavailableException e) {
            log.debug("Cannot release the claim, so it expires", e);
        }
    }

    private boolean applyUnlessSuperseded() throws RejectedException, UnavailableException, InterruptedException {
        try {
            Changes changes = apply(applyRequest());
            log.info("Stored %d schedules of %s in namespace %s: %d created, %d changed"
                    .formatted(
                            jobs.size(),
                            application.name(),
                            application.namespace(),
                            changes.created().size(),
                            changes.changed().size()));
            return true;
        } catch (RejectedException e) {
            if (e.code().equals("version_conflict")) {
                return false;
            }
            throw new RejectedException(e.code(), withNames(e.getMessage()));
        }
    }

    private Changes apply(Request request) throws RejectedException, UnavailableException, InterruptedException {
        Changes changes = client.tryEachNode(request, Changes.class).body();
        for (Warning warning : changes.warnings()) {
            if (!EXPECTED_WARNINGS.contains(warning.code())) {
                log.warn(withNames(Objects.toString(warning.pointer(), "")) + ": " + warning.message());
            }
        }
        changes.pruned()
                .forEach(name -> log.warn(name + ": deleted, because the application no longer has its method"));
        return changes;
    }

    private Request applyRequest() {
        return Request.of("POST", "/v1/apply")
                .withParameter("deployment", String.join("/", application.namespace(), application.name(), id))
                .withJson(Map.of("schedules", definitions, "prune_label", Map.of("application", application.name())))
                .withHeader("Prefer", "environment=" + application.namespace())
                .withIdempotencyKey()
                .withTimeout(Duration.ofMillis(Client.MAX_TIMEOUT));
    }

    private String path() {
        return "/v1/applications/%s/%s/deployments/%s".formatted(application.namespace(), application.name(), id);
    }

    /** Replaces the index in each pointer with the name of that schedule. */
    private String withNames(String text) {
        return POINTER.matcher(text).replaceAll(match -> {
            int index = Integer.parseInt(match.group(1));
            return Matcher.quoteReplacement(
                    index < jobs.size() ? jobs.get(index).selector() : match.group());
        });
    }
}
