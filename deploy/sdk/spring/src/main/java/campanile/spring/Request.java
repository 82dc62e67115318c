package campanile.spring;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URI;
import java.net.URLEncoder;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublisher;
import java.net.http.HttpRequest.BodyPublishers;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;

/**
 * A request that can be sent to any node, and more than once.
 *
 * @param timeout how long one node can take to respond
 */
record Request(String method, String path, Map<String, String> headers, BodyPublisher body, Duration timeout) {
    /** The time in which a node responds to a write, including the way to the leader. */
    static final Duration USUAL_TIMEOUT = Duration.ofSeconds(10);

    private static final String USER_AGENT =
            "campanile-spring/" + Objects.toString(Request.class.getPackage().getImplementationVersion(), "dev");

    static Request of(String method, String path) {
        return new Request(method, path, Map.of("User-Agent", USER_AGENT), BodyPublishers.noBody(), USUAL_TIMEOUT);
    }

    /** Escapes a name for a path or a query. */
    static String escape(String name) {
        return URLEncoder.encode(name, UTF_8).replace("+", "%20");
    }

    Request withJson(Object value) {
        return withBody("application/json", Json.write(value).getBytes(UTF_8));
    }

    Request withBody(String type, byte[] content) {
        return new Request(method, path, headers, BodyPublishers.ofByteArray(content), timeout)
                .withHeader("Content-Type", type);
    }

    Request withHeader(String name, String value) {
        var all = new HashMap<>(headers);
        all.put(name, value);
        return new Request(method, path, all, body, timeout);
    }

    /** Makes the cluster execute the request only once, however often it is sent. */
    Request withIdempotencyKey() {
        return withHeader("Idempotency-Key", UUID.randomUUID().toString());
    }

    Request withParameter(String name, String value) {
        String separator = path.contains("?") ? "&" : "?";
        return new Request(method, path + separator + name + "=" + escape(value), headers, body, timeout);
    }

    Request withTimeout(Duration limit) {
        return new Request(method, path, headers, body, limit);
    }

    HttpRequest toHttp(String endpoint) {
        var builder = HttpRequest.newBuilder(URI.create(endpoint + path)).method(method, body);
        headers.forEach(builder::header);
        return builder.build();
    }
}
