package campanile.spring;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.TimeUnit.MILLISECONDS;

import java.io.ByteArrayOutputStream;
import java.net.ConnectException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpHeaders;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodySubscriber;
import java.net.http.HttpResponse.BodySubscribers;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;

/** One endpoint of the cluster. Tells the responses of a node from those of a proxy in front of it. */
final class Node {
    /**
     * A successful response.
     *
     * @param sentAt the time of {@link LeaseClock} just before the request went to the node that has responded
     */
    record Response<T>(T body, HttpHeaders headers, long sentAt) {
        boolean hasHeader(String name, String value) {
            return headers.allValues(name).contains(value);
        }
    }

    /** The body of an error, as in RFC 9457. {@code lasting} marks a limit that waiting does not lift. */
    private record Problem(String code, String detail, List<FieldError> errors, boolean lasting) {
        String message() {
            var message = new StringBuilder(Objects.toString(detail, code));
            for (FieldError error : Objects.requireNonNullElse(errors, List.<FieldError>of())) {
                message.append("; ").append(error.pointer()).append(": ").append(error.detail());
                message.append(error.hint() == null ? "" : " (" + error.hint() + ")");
            }
            return message.toString();
        }
    }

    private record FieldError(String pointer, String detail, String hint) {}

    private record Pending(CompletableFuture<?> response, long sentAt) {}

    private static final int MAX_BODY = 16 << 20;
    private static final Set<String> TEMPORARY_CODES =
            Set.of("no_quorum", "not_ready", "unknown_outcome", "rate_limited", "upgrade_required");
    /** The statuses with which a proxy refuses a body, a URL or headers that are too long. */
    private static final Set<Integer> SIZE_LIMITS = Set.of(413, 414, 431);

    private final String url;
    private final HttpClient http;
    private final Set<Pending> pending = ConcurrentHashMap.newKeySet();
    /** Whether a response had the header of a node. A proxy can remove it, so only then does its absence count. */
    private volatile boolean hasIdentified;

    /** Accepts {@code node1:7700} for {@code http://node1:7700}, as the command line does. */
    Node(String endpoint, HttpClient http) {
        this.url = (endpoint.contains("://") ? endpoint : "http://" + endpoint).replaceAll("/+$", "");
        this.http = http;
        if (url.contains("@")) {
            throw new IllegalArgumentException("campanile.endpoint has a user name; set campanile.token-file instead");
        }
        if (!url.matches("https?://[\\w.:/~\\[\\]-]+") || URI.create(url).getHost() == null) {
            throw new IllegalArgumentException(
                    "campanile.endpoint has \"" + endpoint + "\"; write an address such as https://node1:7700");
        }
    }

    /** Sends a request, and reads the response as {@code type}, which is {@link Void} if the body does not matter. */
    <T> Response<T> send(Request request, Class<T> type)
            throws RejectedException, UnavailableException, InterruptedException {
        long sentAt = LeaseClock.now();
        var response = start(request);
        var entry = new Pending(response, sentAt);
        pending.add(entry);
        try {
            // The timeout of HttpClient itself would not cover the body.
            var received = response.get(request.timeout().toMillis(), MILLISECONDS);
            return new Response<>(read(received, type), received.headers(), sentAt);
        } catch (TimeoutException e) {
            throw unavailable("no response within " + request.timeout().toMillis() + " ms");
        } catch (CancellationException e) {
            throw unavailable("it failed a health check");
        } catch (ExecutionException e) {
            throw unavailable(e.getCause() instanceof ConnectException ? "cannot connect" : e.getMessage());
        } finally {
            pending.remove(entry);
            response.cancel(true);
        }
    }

    /** Asks whether the node can serve clients. The caller must cancel the result, which closes a silent connection. */
    CompletableFuture<Boolean> probe() {
        return start(Request.of("GET", "/readyz?for=clients"))
                .handle((response, error) -> error == null && response.body().equals("ok\n"));
    }

    boolean hasRequestSince(long time) {
        return pending.stream().anyMatch(entry -> entry.sentAt() <= time);
    }

    /** Fails all pending requests, so that they move to another node. */
    void abandonRequests() {
        pending.forEach(entry -> entry.response().cancel(true));
    }

    private CompletableFuture<HttpResponse<String>> start(Request request) {
        return http.sendAsync(request.toHttp(url), head -> limitedText());
    }

    private static BodySubscriber<String> limitedText() {
        var body = new ByteArrayOutputStream();
        var parts = BodySubscribers.ofByteArrayConsumer(part -> {
            if (body.size() > MAX_BODY) {
                throw new IllegalStateException("the response is larger than 16 MiB");
            }
            part.ifPresent(body::writeBytes);
        });
        return BodySubscribers.mapping(parts, end -> body.toString(UTF_8));
    }

    private <T> T read(HttpResponse<String> response, Class<T> type) throws RejectedException, UnavailableException {
        int status = response.statusCode();
        boolean isIdentified =
                response.headers().firstValue("Campanile-Applied-Index").isPresent();
        if (isIdentified) {
            hasIdentified = true;
        }
        if (status / 100 == 2 && (isIdentified || !hasIdentified)) {
            T body = parse(response.body(), type);
            // HTTP does not show that a body is cut off if a proxy ends it by closing the connection.
            if (body == null && type != Void.class) {
                throw unavailable("the response is incomplete, or not from a Campanile node");
            }
            return body;
        }
        Problem problem = status >= 400 ? parse(response.body(), Problem.class) : null;
        // API gateways have codes too, such as NotFound or 404.
        if (problem == null || problem.code() == null || !problem.code().matches("[a-z_]+")) {
            if (SIZE_LIMITS.contains(status)) {
                String message = "the request exceeds a size limit of a proxy at %s (HTTP %d); raise that limit";
                throw new RejectedException("unexpected_response", message.formatted(url, status));
            }
            throw unavailable("HTTP " + status + ", which is not from a Campanile node");
        }
        boolean isTemporary = status >= 500 || status == 429 || TEMPORARY_CODES.contains(problem.code());
        if (isTemporary && !problem.lasting()) {
            throw unavailable(problem.message());
        }
        throw new RejectedException(problem.code(), problem.message());
    }

    private static <T> T parse(String text, Class<T> type) {
        try {
            return Json.read(text, type);
        } catch (RuntimeException e) {
            return null;
        }
    }

    private UnavailableException unavailable(String reason) {
        return new UnavailableException(url + ": " + reason);
    }
}
