/* Late renewals (decision 0022). README.md explains the two abstractions:
 *
 * - The model watches one renewal, and ends before one TTL has passed since its client sent it.
 * - Terms are played one after the other, although they overlap in true time.
 */

/* check.py passes the bounds and the missing rule in the environment, so one program serves all searches. */
hidden byte NODES, FIRST_VOTERS, TERMS, RENEWAL_TERMS, COMMANDS, CHANGES, OTHERS, WITHOUT;
#define READ(name) c_code { name = atoi(getenv(#name)); }

/* The rules. */
#define FORECAST_OF_EXPIRY (WITHOUT != 1)
#define FORECAST_OF_LOSSES (WITHOUT != 2)
#define UNDONE_LOSSES      (WITHOUT != 3)
#define THE_ROUND          (WITHOUT != 4)
#define FOLLOWERS_REMEMBER (WITHOUT != 5)
#define READ_INDEX         (WITHOUT != 6)
#define VOTES_CARRY        (WITHOUT != 7)
#define OWN_POSITION       (WITHOUT != 8)
#define LEADER_CARRIES_ON  (WITHOUT != 9)
#define RESTART_DOUBTS     (WITHOUT != 10)
#define FRESH_MESSAGE      (WITHOUT != 11)
#define LONG_GRACE         (WITHOUT != 12)
#define GRACE_FIRST        (WITHOUT != 13)
#define LAST_COMMAND       (WITHOUT != 14)
#define SHORT_GRACE        (WITHOUT != 15)

/* The flags of the lease. Without COVERED, its deadline may pass at any moment. */
#define COVERED   1  /* It got a whole TTL after the renewal was sent. Deadlines never go back. */
#define EXPIRED   2
#define WITHDRAWN 4  /* Its grant ends at a deadline that was not covered. No grace moves that end. */
#define LOST      (EXPIRED | WITHDRAWN)

/* An entry holds the state that results from it. 0 is no entry. */
#define ENTRY(voters, lease, isCommand) (term << 9 | (voters) << 4 | (lease) << 1 | (isCommand))
#define TERM(entry)       ((entry) >> 9)
#define VOTERS(entry)     ((entry) >> 4 & 31)
#define LEASE(entry)      ((entry) >> 1 & 7)
#define IS_COMMAND(entry) ((entry) & 1)
#define LENGTH 11  /* A longer log fails the search. */

/* Positions compare by term, and then by index. */
#define POSITION(t, index) ((t) * 32 + (index))
#define END_OF(t)          POSITION(t, 31)
#define MAX(a, b)          ((a) > (b) -> (a) : (b))

/* Sets of nodes. */
#define ONLY(n)     (1 << (n))
#define HAS(set, n) ((set) >> (n) & 1)
#define COUNT(set)  (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) + HAS(set, 3) + HAS(set, 4))
#define IS_MAJORITY(set, voters) (2 * COUNT((set) & (voters)) > COUNT(voters))

typedef Node {
    short disk[LENGTH];
    byte stored;          /* the last index on the disk */
    byte storedTerm;
    byte position;        /* in memory: the highest promised position */
    bool doubts           /* It has heard no leader since its restart. */
};
Node node[5];
#define LAST_ENTRY(n)    node[n].disk[node[n].stored]
#define LAST_POSITION(n) POSITION(TERM(LAST_ENTRY(n)), node[n].stored)

/* The leader's memory. */
#define NOBODY 5
mtype:grace = { shortGrace, longGrace };
byte term = 1, leader;
short entries[LENGTH];
byte last, committed;
mtype:grace owed;         /* the grace that it has yet to append */
byte renewal;             /* the index of the watched renewal, until it is confirmed */
byte confirmers;          /* the nodes that have confirmed its round */
#define LEADS    (leader != NOBODY)
#define MEMBERS  VOTERS(entries[last])
#define FLAGS    LEASE(entries[last])
#define IS_READY (TERM(entries[committed]) == term)

/* The client's node. */
bool confirmed;           /* It may answer the renewal. */
byte readIndex;

/* What only the observer knows. */
byte later;               /* the nodes whose next step is certainly after the renewal was sent */
byte openPromise;         /* the newest promised position, until a command from there on commits */
bool openDoubt;           /* A node has voted in doubt, and no command has committed since. */
short commands;
byte changes, others;
#define IS_IN_LOG(p) (TERM(entries[(p) % 32]) == (p) / 32)

byte ballot, crashed;     /* the voters of an election, and those that restart before it */

/* These live within one step. */
hidden byte i, j, copies, highest, seen, believes, twoHolders, needlessGrace;

/* ---- The log ---- */

inline append(voters, lease, isCommand) {
    entries[last + 1] = ENTRY(voters, lease, isCommand);
    last++
}

inline command(lease) {
    commands++;
    append(MEMBERS, lease, true)
}

#define MAY_PROPOSE (LEADS && (!owed || !GRACE_FIRST))
#define MAY_COMMAND (MAY_PROPOSE && commands < COMMANDS)

/* Writes the first entry that the disk lacks, and deletes what conflicts with it. */
#define LACKS(n) (node[n].disk[last] != entries[last])
inline store(n) {
    i = 0;
    do
    :: node[n].disk[i] == entries[i] -> i++
    :: else -> break
    od;
    node[n].disk[i] = entries[i];
    node[n].stored = i;
    for (j : i + 1 .. LENGTH - 1) { node[n].disk[j] = 0 }
    printf("node %d syncs entry %d\n", n, i)
}

inline commit() {
    for (i : committed + 1 .. last) {
        copies = 0;
        for (j : 0 .. NODES - 1) { copies = copies | (node[j].disk[i] == entries[i]) << j }
        if
        :: TERM(entries[i]) == term && IS_MAJORITY(copies, MEMBERS) ->
            printf("entry %d is committed\n", i);
            committed = i;
            openDoubt = openDoubt && !IS_COMMAND(entries[i]);
            openPromise = (IS_COMMAND(entries[i]) && POSITION(term, i) >= openPromise -> 0 : openPromise)
        :: else
        fi
    }
}

#define MAY_CHANGE (LEADS && changes < CHANGES && IS_READY && VOTERS(entries[committed]) == MEMBERS)
inline changeVoter(n) {
    changes++;
    append(MEMBERS ^ ONLY(n), FLAGS, false);
    printf("entry %d: node %d has %d votes\n", last, n, HAS(MEMBERS, n))
}

/* ---- Promises ---- */

inline promise(index) {
    node[leader].position = MAX(node[leader].position, POSITION(term, index));
    openPromise = MAX(openPromise, POSITION(term, index));
    printf("the leader promises entry %d\n", index)
}

/* Rules 1 and 2. A withdrawal counts even if a later entry undoes it, because that may be lost. */
inline forecastAndBeginRound() {
    seen = 0;
    for (i : committed + 1 .. renewal) { seen = seen | LEASE(entries[i]) & ~LEASE(entries[i - 1]) }
    seen = (UNDONE_LOSSES -> seen : seen & LEASE(entries[renewal]));
    if
    :: LEASE(entries[renewal]) & EXPIRED && FORECAST_OF_EXPIRY
    :: seen & WITHDRAWN && FORECAST_OF_LOSSES
    :: else ->
        promise(renewal);
        readIndex = (READ_INDEX -> committed : 0);
        confirmers = ONLY(leader)
    fi
}

/* Rules 2 and 5: a follower gets AppendEntries. Its reply waits for the term, but for no entry. */
inline hear(n) {
    node[n].storedTerm = term;
    highest = MAX((node[n].doubts -> 0 : node[n].position), node[leader].position);
    node[n].position = (FOLLOWERS_REMEMBER -> highest : 0);
    node[n].doubts = false;
    confirmers = (confirmers -> confirmers | ONLY(n) : 0);
    later = later | HAS(later, leader) << n;
    printf("node %d hears the leader\n", n)
}

/* Rule 3. The answer comes from any applied state from the read index on. If that state has the
 * grant, the holder believes in it. No later state may then let the latch pass on. */
inline checkAnswers() {
    believes = false;
    for (i : readIndex .. committed) {
        believes = believes || confirmed && !(LEASE(entries[i]) & LOST);
        twoHolders = believes && LEASE(entries[i]) & LOST;
        assert(!twoHolders)
    }
}

/* The leader counts the replies. The commit or the round confirms the renewal. */
#define ROUND_IS_OVER (confirmers && (IS_MAJORITY(confirmers, MEMBERS) || !THE_ROUND))
inline count() {
    commit();
    if
    :: renewal && committed >= renewal || ROUND_IS_OVER ->
        readIndex = (confirmers -> readIndex : renewal);
        printf("the renewal is confirmed, with the read index %d\n", readIndex);
        confirmed = true;
        renewal = 0;
        confirmers = 0
    :: else
    fi;
    checkAnswers();
    skip  /* A loop must not end a d_step. */
}

/* ---- Crashes and elections ---- */

/* Rule 5. */
inline restart(n) {
    node[n].position = (RESTART_DOUBTS -> END_OF(node[n].storedTerm) : 0);
    node[n].doubts = true;
    printf("node %d restarts\n", n)
}

/* A renewal that is never confirmed is not worth watching. It is one of the OTHERS. */
#define MAY_END_TERM (LEADS && term < TERMS && !renewal && (confirmed || term < RENEWAL_TERMS))
inline endTerm() {
    for (i : 0 .. last) { entries[i] = 0 }
    leader = NOBODY;
    last = 0;
    committed = 0;
    owed = 0
}

/* Rules 4 and 6. */
inline lead(n) {
    term++;
    leader = n;
    highest = 0;
    for (i : 0 .. NODES - 1) {
        if
        :: HAS(ballot, i) ->
            if :: HAS(crashed, i) -> restart(i) :: else fi;
            printf("node %d votes for node %d in term %d\n", i, n, term);
            highest = ((i == n -> OWN_POSITION : VOTES_CARRY)
                -> MAX(highest, node[i].position) : highest);
            node[i].storedTerm = term;
            openDoubt = openDoubt || node[i].doubts;
            later = later | HAS(later, i) << n
        :: else
        fi
    }
    node[n].position = (LEADER_CARRIES_ON -> highest : node[n].position);
    node[n].doubts = false;

    last = node[n].stored;
    for (i : 0 .. last) {
        entries[i] = node[n].disk[i];
        j = (IS_COMMAND(entries[i]) || !LAST_COMMAND -> i : j)
    }
    owed = (POSITION(TERM(entries[j]), j) < highest && LONG_GRACE || !SHORT_GRACE
        -> longGrace : shortGrace);
    needlessGrace = owed == longGrace && !openDoubt && (!openPromise || IS_IN_LOG(openPromise));
    assert(!needlessGrace);
    append(MEMBERS, FLAGS, false);
    printf("entry %d: no-op\n", last)
}

/* The last leader needs no followers. At worst, all its entries commit. */
inline forgetNodes() {
    for (i : 0 .. NODES - 1) {
        for (j : 0 .. node[i].stored) { node[i].disk[j] = 0 }
        node[i].stored = 0;
        node[i].storedTerm = 0;
        node[i].position = 0;
        node[i].doubts = false
    }
    later = HAS(later, leader);
    leader = 0;
    openPromise = 0;
    openDoubt = false;
    commands = COMMANDS - 1  /* It gets one command, whatever the others have used. */
}

/* The candidate n wins as soon as it has a majority. Each of these voters may have restarted. */
#define HAS_WON(n) IS_MAJORITY(ballot, VOTERS(LAST_ENTRY(n)))
#define MAY_VOTE(v, n) (!HAS_WON(n) && v != n && ONLY(v) > (ballot & ~ONLY(n)) && \
    HAS(VOTERS(LAST_ENTRY(n)), v) && LAST_POSITION(v) <= LAST_POSITION(n))
inline vote(v) {
    ballot = ballot | ONLY(v);
    if :: crashed = crashed | ONLY(v) :: true fi
}

inline campaign(n) {
    vote(n);
    do
    :: MAY_VOTE(0, n) -> vote(0)
    :: MAY_VOTE(1, n) -> vote(1)
    :: MAY_VOTE(2, n) -> vote(2)
    :: MAY_VOTE(3, n) -> vote(3)
    :: MAY_VOTE(4, n) -> vote(4)
    :: else -> break
    od;
    if
    :: d_step { HAS_WON(n) -> lead(n); if :: term == TERMS -> forgetNodes() :: else fi }
    :: else
    fi;
    ballot = 0;
    crashed = 0
}

/* ---- The steps ---- */

#define REPLICATES (LEADS && term < TERMS)
#define FOLLOWS(n) (REPLICATES && leader != n)

/* Nobody notices a restart before the node's next message, so the two are one step.
 * Before AppendEntries, it matters only if the node knows more than the leader. */
proctype Server(byte me) {
end:
    do
    :: d_step { FOLLOWS(me) -> hear(me); count() }
    :: d_step { FOLLOWS(me) && LACKS(me) -> hear(me); store(me); count() }
    :: d_step { FOLLOWS(me) && node[me].position > node[leader].position -> restart(me); hear(me); count() }
    :: d_step { FOLLOWS(me) && MAY_CHANGE -> changeVoter(me); count() }
    :: d_step { REPLICATES && leader == me && LACKS(me) -> store(me); count() }
    :: d_step {
        !FRESH_MESSAGE && term == 1 && FOLLOWS(me) -> restart(me);
        node[me].position = 0;
        node[me].doubts = false;
        printf("node %d gets a message from before all promises\n", me)
    }
    :: atomic { !LEADS && HAS(VOTERS(LAST_ENTRY(me)), me) -> campaign(me) }
    od
}

proctype Leader() {
end:
    do
    /* A grace that may be older than the renewal does not cover it. */
    :: d_step {
        owed -> append(MEMBERS, FLAGS | (owed == longGrace && HAS(later, leader) -> COVERED : 0), true);
        printf("entry %d: grace, long: %d\n", last, owed == longGrace);
        owed = 0
    }
    :: d_step {
        REPLICATES && MAY_PROPOSE && !later -> append(MEMBERS, FLAGS | COVERED, true);
        renewal = last;
        later = ONLY(leader);
        printf("entry %d: the watched renewal\n", last)
    }
    :: d_step { MAY_COMMAND && !FLAGS -> command(EXPIRED); printf("entry %d: expiry\n", last) }
    :: d_step { MAY_COMMAND && !FLAGS -> command(WITHDRAWN); printf("entry %d: withdrawal\n", last) }
    :: d_step {
        MAY_COMMAND && FLAGS & WITHDRAWN -> command(FLAGS & ~WITHDRAWN);
        printf("entry %d: a repeated request undoes the withdrawal\n", last)
    }
    :: d_step { renewal && IS_READY && !confirmers -> forecastAndBeginRound(); count() }
    :: d_step {
        REPLICATES && MAY_PROPOSE && others < OTHERS -> others++;
        append(MEMBERS, FLAGS, true);
        printf("entry %d: the renewal of another lease\n", last);
        promise(last)
    }
    :: d_step { term == TERMS -> committed = last; checkAnswers(); committed = 0 }
    /* Before the leader takes part in a later term, it syncs its entries or loses them. */
    :: d_step { MAY_END_TERM && !LACKS(leader) -> endTerm() }
    :: d_step { MAY_END_TERM -> restart(leader); endTerm() }
    od
}

/* Node 0 leads term 1. Entry 0 has granted the latch, and is on all disks. */
init {
    byte n;
    atomic {
        READ(NODES); READ(FIRST_VOTERS); READ(TERMS); READ(RENEWAL_TERMS);
        READ(COMMANDS); READ(CHANGES); READ(OTHERS); READ(WITHOUT);
        entries[0] = ENTRY(ONLY(FIRST_VOTERS) - 1, 0, true);
        for (n : 0 .. NODES - 1) {
            node[n].disk[0] = entries[0];
            node[n].storedTerm = term;
            run Server(n)
        }
        run Leader()
    }
}
