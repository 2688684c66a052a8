package latchd;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Spaces out the new connections of a JVM's late renewals. A handshake is so costly in Java that many clients
 * of a stalled cluster would find no time to read their answers.
 */
final class Turns {
    private static final long STEP = 40;
    private static final long LONGEST = 400;
    private static final Map<Set<String>, Turns> CLUSTERS = new ConcurrentHashMap<>();

    /** The new connections since one has won. */
    private long inVain;
    private long takenAt;

    static Turns of(List<String> endpoints) {
        return CLUSTERS.computeIfAbsent(Set.copyOf(endpoints), absent -> new Turns());
    }

    /** Each vain try of another renewal adds a step to the wait. So a lone renewal never waits. */
    synchronized boolean take(int ownTries, long now) {
        if (now < takenAt + Math.min(STEP * (inVain - ownTries), LONGEST)) {
            return false;
        }
        inVain = now > takenAt + 2 * LONGEST ? 1 : inVain + 1;
        takenAt = now;
        return true;
    }

    synchronized void won() {
        inVain = 0;
    }
}
