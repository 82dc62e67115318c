package campanile.spring;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;
import org.springframework.boot.ssl.pem.PemContent;
import org.springframework.util.function.ThrowingSupplier;

/** The token and the certificates. The constructor reads their files, so that a wrong path fails the start. */
final class Credentials {
    private static final char[] NO_PASSWORD = {};

    private final Path tokenFile;
    private final SSLContext tls;
    private volatile String token;

    Credentials(CampanileProperties properties) {
        if ((path(properties.certFile()) == null) != (path(properties.keyFile()) == null)) {
            throw new IllegalArgumentException("a client certificate needs both campanile.cert-file and key-file");
        }
        tokenFile = path(properties.tokenFile());
        token = load("campanile.token-file", () -> tokenFile == null ? "" : readToken(tokenFile));
        TrustManager[] trust = load("campanile.ca-file", () -> trustManagers(path(properties.caFile())));
        tls = load("campanile.cert-file and key-file", () -> {
            var context = SSLContext.getInstance("TLS");
            context.init(keyManagers(path(properties.certFile()), path(properties.keyFile())), trust, null);
            return context;
        });
    }

    SSLContext tls() {
        return tls;
    }

    /** Returns an empty text if there is no token. */
    String token() {
        return token;
    }

    /** Reads the token file again, because it may have been rotated, and returns the token. */
    String reloadToken() {
        try {
            token = tokenFile == null ? token : readToken(tokenFile);
        } catch (IOException e) {
            // The file is being replaced. The next rejection reads it again.
        }
        return token;
    }

    private static String readToken(Path file) throws IOException {
        String text = Files.readString(file).replace("\uFEFF", "").strip();
        if (!text.matches("[ -~]+")) {
            throw new IOException(file + " must have one line with the token, as `campanile token create` prints it");
        }
        return text;
    }

    /** Trusts the authorities of the JDK and those in the file. */
    private static TrustManager[] trustManagers(Path caFile) throws GeneralSecurityException, IOException {
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init((KeyStore) null);
        if (caFile == null) {
            return factory.getTrustManagers();
        }
        var authorities = new ArrayList<Certificate>(PemContent.load(caFile).getCertificates());
        authorities.addAll(List.of(((X509TrustManager) factory.getTrustManagers()[0]).getAcceptedIssuers()));
        KeyStore store = emptyStore();
        for (Certificate authority : authorities) {
            store.setCertificateEntry("authority-" + store.size(), authority);
        }
        factory.init(store);
        return factory.getTrustManagers();
    }

    private static KeyManager[] keyManagers(Path certFile, Path keyFile) throws GeneralSecurityException, IOException {
        KeyStore store = emptyStore();
        if (certFile != null) {
            var chain = PemContent.load(certFile).getCertificates().toArray(Certificate[]::new);
            store.setKeyEntry("client", PemContent.load(keyFile).getPrivateKey(), NO_PASSWORD, chain);
        }
        var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        factory.init(store, NO_PASSWORD);
        return factory.getKeyManagers();
    }

    private static KeyStore emptyStore() throws GeneralSecurityException, IOException {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        return store;
    }

    /** An empty value counts as absent, as it does for the command line. */
    private static Path path(String file) {
        return Objects.toString(file, "").isEmpty() ? null : Path.of(file);
    }

    private static <T> T load(String property, ThrowingSupplier<T> reader) {
        try {
            return reader.getWithException();
        } catch (Exception e) {
            throw new IllegalArgumentException("cannot use " + property + "; check the path and the content: " + e, e);
        }
    }
}
