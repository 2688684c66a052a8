package latchd;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;

/**
 * The right to work under a latch. Close it when the work has ended, also after a loss. Any thread may use it.
 *
 * <p>A JVM can pause between a check and a write. So send {@link #token} with each write, and let the store refuse
 * smaller ones than it has seen.
 */
public final class Grant implements AutoCloseable {
    /** The grant of one latch of a group. */
    public record Part(String name, long token, long term, int slot) { }

    /**
     * Each release writes this and each grant reads it, so a holder sees what earlier ones in this JVM have written.
     */
    private static final AtomicLong RELEASES = new AtomicLong();

    final Place place;
    private final List<Part> parts;

    Grant(Place place, List<Part> parts) {
        this.place = place;
        this.parts = parts;
        RELEASES.get();
    }

    /** The fencing token. It is unsigned, and grows with each grant of the slot. */
    public long token() {
        return parts.get(0).token();
    }

    public int slot() {
        return parts.get(0).slot();
    }

    /** The latch of the call, and then those of {@link Options#also}. */
    public List<Part> parts() {
        return parts;
    }

    /**
     * The time for which only an operator can give the latch to another. It is not positive after an eviction or
     * release.
     */
    public Duration remaining() {
        return Duration.ofMillis(place.validUntil() - Clock.now() - 1);
    }

    /** The end of {@link #remaining} on the wall clock. Each renewal moves it. */
    public Instant deadline() {
        return Instant.now().plus(remaining());
    }

    /** Reads the clock, and needs no network. Once false, it stays false. */
    public boolean isValid() {
        return place.loss() == null;
    }

    /** Throws a {@link LatchException} of the kind LOST, with the reason, unless the grant is valid. */
    public void check() {
        LatchException loss = place.loss();
        if (loss != null) {
            throw loss.here();
        }
    }

    /** Set when the grant is no longer valid: stop the work. Your own release sets it too, but runs no actions. */
    public Signal lost() {
        return place.lost;
    }

    /** Set when somebody asks for the latch: finish the work, and close the grant. It stays valid meanwhile. */
    public Signal draining() {
        return place.draining;
    }

    /** Set while no renewal was confirmed for three fifths of the TTL. */
    public Signal jeopardy() {
        return place.jeopardy;
    }

    /** Shows a text, such as an address, until the latch changes hands. */
    public void publish(String value) throws InterruptedException {
        Json body = new Json().put("latch", place.request.latch(parts.get(0).name())).put("fencingToken", token())
            .put("slot", slot()).put("value", Options.text("value", value));
        Lease lease = place.lease;
        check();
        try {
            lease.client.calls.ask(lease.call("Publish", body), Clock.now() + lease.client.timeout);
        } catch (LatchException failure) {
            lease.note(failure);
            if (failure.is("token-moved") || failure.is("no-such-latch")) {
                place.lose("ended", failure.getMessage());
            }
            check();
            throw failure;
        }
    }

    /** Releases the latch after failed work, so that no expectation counts a success. */
    public void abandon() {
        release(false);
    }

    /**
     * Releases the latch, also in an interrupted thread. That counts as a success if the grant is valid. It never
     * throws: after the client's timeout, the release is repeated in the background.
     *
     * <p>A block should not close its grant, because that success stays even if the block then fails.
     */
    @Override
    public void close() {
        release(true);
    }

    /** Runs a block in this thread, and releases. A block that has seen an interrupt may have returned early. */
    <T, E extends Exception> T enclose(LatchClient.Work<T, E> work) throws E, InterruptedException {
        boolean isWhole = false;
        try {
            Workers workers = new Workers();
            workers.blocks.add(Thread.currentThread());
            place.enclose(workers, false);
            check();
            T result = work.run(this);
            isWhole = !Thread.currentThread().isInterrupted();
            releaseAndReportLoss(isWhole);
            return result;
        } finally {
            abandon();
            if (!isWhole) {
                place.noteFailure();
            }
        }
    }

    void releaseAndReportLoss(boolean succeeded) {
        release(succeeded);
        if (!place.loss().is("released")) {
            check();
        }
    }

    private void release(boolean succeeded) {
        RELEASES.incrementAndGet();
        place.release(succeeded);
        java.lang.ref.Reference.reachabilityFence(this);
    }

    @Override
    public String toString() {
        return place.request + " with the token " + Long.toUnsignedString(token());
    }
}
