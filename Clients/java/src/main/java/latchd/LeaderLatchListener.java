package latchd;

/** Hears of each term of an election. Each call has a thread of its own. */
public interface LeaderLatchListener {
    /**
     * Starts the work, or does it while {@link LeaderLatch#hasLeadership} is true. If it throws, the leader steps down.
     */
    void isLeader();

    /**
     * Stops the work, and returns when it has ended. The release waits for that, but only one TTL after a loss in the
     * cluster. If {@code isLeader} still runs, this is called beside it, and once more after it.
     */
    void notLeader();
}
