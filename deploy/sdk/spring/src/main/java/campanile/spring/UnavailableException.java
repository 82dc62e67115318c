package campanile.spring;

/** No node has confirmed a request. It may still have taken effect, and a repeat can succeed. */
final class UnavailableException extends Exception {
    UnavailableException(String message) {
        super(message);
    }
}
