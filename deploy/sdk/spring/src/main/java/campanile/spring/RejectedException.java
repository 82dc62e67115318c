package campanile.spring;

/** The cluster has rejected a request, and would also reject its repeat. */
final class RejectedException extends Exception {
    private final String code;

    RejectedException(String code, String message) {
        super(message);
        this.code = code;
    }

    /** Returns the error code of the API, such as {@code conflict}. */
    String code() {
        return code;
    }

    boolean isUnauthenticated() {
        return code.equals("unauthenticated");
    }

    boolean isLeaseLost() {
        return code.equals("lease_lost");
    }
}
