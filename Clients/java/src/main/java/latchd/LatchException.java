package latchd;

/** The failure of a call, or the loss of a grant. A bad argument is an {@link IllegalArgumentException} instead. */
public final class LatchException extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** What a program can conclude from a failure. */
    public enum Kind {
        /** The latch was held or paused for the whole wait. */
        BUSY,
        /** A term began less than the minimum interval ago. */
        SKIPPED,
        /** The grant is over. */
        LOST,
        /** No node decided in time, or the cluster is at a limit. A later call may succeed. */
        UNAVAILABLE,
        /** A right is missing, or a certificate is missing or not trusted. */
        DENIED,
        /** The cluster finds the request wrong, as with modes that do not combine. */
        INVALID,
        /** Another final refusal, such as {@code slots-mismatch} or {@code upgrade-needed}. */
        REFUSED,
        /** The endpoints belong to different clusters. */
        MIXED_CLUSTERS,
        /** The client or the election is closed. */
        CLOSED
    }

    /** The milliseconds after which another try may succeed, or -1. */
    final long retryAfter;
    private final Kind kind;
    private final String reason;

    /** Lets a test make the failure that its program must handle. */
    public LatchException(Kind kind, String reason, String message) {
        this(kind, reason, message, -1);
    }

    LatchException(Kind kind, String reason, String message, long retryAfter) {
        super(message);
        this.kind = kind;
        this.reason = reason;
        this.retryAfter = retryAfter;
    }

    public Kind kind() {
        return kind;
    }

    /** A word for programs, such as {@code deadline}, {@code evicted} or {@code limit}. */
    public String reason() {
        return reason;
    }

    boolean is(String word) {
        return reason.equals(word);
    }

    /** A copy with the stack of the calling thread. */
    LatchException here() {
        return new LatchException(kind, reason, getMessage(), retryAfter);
    }

    static LatchException closed(String what) {
        return new LatchException(Kind.CLOSED, "closed", "the " + what + " is closed");
    }

    static LatchException silence(String who) {
        return new LatchException(Kind.UNAVAILABLE, "timeout", who + " did not answer in time", 0);
    }
}
