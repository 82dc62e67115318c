package campanile.spring;

import static org.awaitility.Awaitility.await;

import com.google.gson.JsonObject;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Objects;
import org.springframework.util.function.ThrowingSupplier;

/** A real node on a free port, from the binary that CAMPANILE_BINARY names. */
final class DevNode implements AutoCloseable {
    /** Long enough for a busy machine. */
    static final Duration LIMIT = Duration.ofSeconds(90);

    private final HttpClient http =
            HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private final Path folder;
    private final int port = freePort();
    private Process process;

    /** Does not start the node yet. */
    DevNode(Path folder) {
        this.folder = folder;
    }

    String url() {
        return "http://127.0.0.1:" + port;
    }

    DevNode start(String... settings) throws IOException {
        String binary = Objects.toString(System.getenv("CAMPANILE_BINARY"), "../../../target/debug/campanile");
        var builder = new ProcessBuilder(
                binary, "serve", "--dev", "--listen=127.0.0.1:" + port, "--data-dir=" + folder.resolve("data"));
        builder.environment().keySet().removeIf(name -> name.startsWith("CAMPANILE_"));
        for (int index = 0; index < settings.length; index += 2) {
            builder.environment().put(settings[index], settings[index + 1]);
        }
        process = builder.redirectErrorStream(true)
                .redirectOutput(folder.resolve("node.log").toFile())
                .start();
        await().atMost(LIMIT)
                .ignoreExceptions()
                .until(() -> text("GET", "/readyz?for=clients", "").equals("ok\n"));
        return this;
    }

    JsonObject get(String path) {
        return Json.read(text("GET", path, ""), JsonObject.class);
    }

    /** Returns the body of the response, also that of an error. */
    JsonObject post(String path, Object body) {
        return Json.read(text("POST", path, Json.write(body)), JsonObject.class);
    }

    String text(String method, String path, String body) {
        var request = HttpRequest.newBuilder(URI.create(url() + path))
                .method(method, BodyPublishers.ofString(body))
                .header("Content-Type", "application/json")
                .timeout(LIMIT)
                .build();
        return ThrowingSupplier.of(
                        () -> http.send(request, BodyHandlers.ofString()).body())
                .get();
    }

    @Override
    public void close() {
        kill();
    }

    /** Its data stays, so it can start again. */
    void kill() {
        if (process != null) {
            process.destroyForcibly().onExit().join();
        }
    }

    static int freePort() {
        return ThrowingSupplier.of(() -> {
                    try (var socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
                        return socket.getLocalPort();
                    }
                })
                .get();
    }
}
