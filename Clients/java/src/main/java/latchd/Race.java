package latchd;

import java.util.HashSet;
import java.util.Set;

/**
 * When a lease is renewed, and when a late renewal gets a further try. The rules have no I/O, and time is an argument.
 * All libraries have them, and play the histories in Tests/System/clients/histories.
 */
final class Race {
    /** A try beside an open one costs one, and each win earns one. A renewal with only one try restores all. */
    private static final int MOST_CREDIT = 32;
    private static final double SHORTEST = 20;

    private final double ttl;
    private final Set<Integer> open = new HashSet<>();
    private int credit = MOST_CREDIT;
    private int tries;
    /** The sending of the newest try, and of the newest confirmed one. */
    private double last;
    private double confirmed;
    private double roundTrip;
    private double lead;

    Race(double ttl, double sentAt) {
        this.ttl = ttl;
        confirmed = sentAt;
    }

    /** A short TTL needs most of its time for an election and a new connection. */
    double period() {
        return ttl < 5000 ? Math.min(ttl / 3, 500) : ttl / 3;
    }

    /** The time of the next try. The tries get denser towards the end of the grants, and rare after it. */
    double due() {
        if (tries == 0) {
            return confirmed + period();
        }
        double longest = between(SHORTEST, ttl / 5, 2000);
        double late = between(between(SHORTEST, ttl / 20, 1000), 2 * roundTrip, longest);
        if (tries == 1) {
            return last + (open.isEmpty() ? 0 : late);
        }
        double left = confirmed + ttl * 19 / 20 - last;
        // The other grants keep half of the credit.
        left -= left > lead && credit > MOST_CREDIT / 2 ? lead : 0;
        double gap = credit > 0 && left > 0 ? between(ttl / 100, left / 5, longest) : longest;
        return last + (open.isEmpty() ? Math.min(gap, late) : gap);
    }

    private static double between(double least, double value, double most) {
        return Math.min(Math.max(least, value), most);
    }

    /** Sets the time by which the first grant ends before the lease. */
    void aim(double milliseconds) {
        lead = milliseconds;
    }

    void sent(int number, double now) {
        if (!open.isEmpty()) {
            credit = Math.max(credit - 1, 0);
        }
        tries++;
        open.add(number);
        last = now;
    }

    void failed(int number) {
        open.remove(number);
    }

    /** A try of an earlier race leaves the running one as it is. */
    void confirmed(int number, double sentAt, double now) {
        confirmed = Math.max(confirmed, sentAt);
        if (open.contains(number)) {
            roundTrip = Math.max(now - sentAt, (roundTrip + now - sentAt) / 2);
            credit = tries == 1 ? MOST_CREDIT : Math.min(credit + 1, MOST_CREDIT);
            end();
        }
    }

    void end() {
        tries = 0;
        open.clear();
    }
}
