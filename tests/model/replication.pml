/* A model of two safety rules of docs/internals/safety.md: a member applies a committed entry without waiting for its own
 * disk, and it proposes a write again only if its first proposal can never commit.
 *
 * Three voters go through three terms, with logs of up to four entries and any number of power cuts. Member 0 leads
 * term 1, in which the member ORIGIN proposes the only write. The model abstracts as follows:
 *
 * - All that a leader has sent stays in `Term`. A member may take any of it at any time, or never. That covers loss,
 *   delay, repetition and reordering.
 * - Acknowledgements, receipts and rejections arrive at once, as if the leader probed all the time.
 * - A sync makes the whole log and the term durable. A write that ends late leaves the same disk as an early sync
 *   and then a hang.
 * - An election is one step, in which a candidate and a voter sync. None fails, and each term has one leader.
 * - A member applies an entry as soon as a message could tell it of the commit. Its disk keeps no commit index.
 * - The write still waits after a power cut, which only adds chances to repeat it.
 * - The database is its applied index. It commits as early as it may, and a power cut may undo commits.
 *
 * It leaves out snapshots, trimming, changes of members, reads, torn writes and liveness.
 * proof_replication.py runs it, also with each of the defects that the conditional lines plant.
 */

#define MEMBERS 3
#define NOBODY MEMBERS
#define TERMS 3  /* `may_take` and `is_on_its_way` spell it out */
#define LENGTH 4 /* two first entries of a term, and the write twice; `agreed` spells it out */
#ifndef ORIGIN
#define ORIGIN 1
#endif

/* The properties. -DONLY=name checks one alone. */
#define ON_A_QUORUM 1    /* an applied entry, and so an answered write, is on the disks of a quorum */
#define SURVIVES 2       /* every later leader has it */
#define SAME_ENTRIES 3   /* members never apply different entries at one index */
#define APPLIED_ONCE 4   /* the write is not applied twice */
#define WITHIN_THE_LOG 5 /* the durable log has each entry of the database, and its term */
#define HEARTBEAT_FITS 6 /* no heartbeat's commit index lies beyond a restarted member's log */
#define NEVER_AHEAD 7    /* false: a follower with an empty disk does answer a repeated write, thanks to receipts */
#ifdef ONLY
#define is_checked(property) (property == ONLY)
#else
#define is_checked(property) (property != NEVER_AHEAD)
#endif
#define check(property, holds) assert(!is_checked(property) || (holds))

/* An entry is its term, and whether it is the write. 0 is no entry. */
#define entry(term, is_write) (2 * (term) + (is_write))
#define term_of(e) ((e) / 2)
#define is_write(e) ((e) % 2)
#define min(a, b) ((a) < (b) -> (a) : (b))
#define max(a, b) ((a) > (b) -> (a) : (b))

typedef Log { byte at[LENGTH + 1]; byte last }

typedef Member {
    Log log; byte term = 1; byte applied;
    byte unsynced = LENGTH + 1; /* the lowest index in a write that has not completed */
    Log disk; byte disk_term = 1; byte database
}

typedef Term {
    byte leader; /* NOBODY once it has been deposed or has lost power */
    Log sent; byte commit; byte match[MEMBERS]; byte received[MEMBERS]
}

Member members[MEMBERS];
Term terms[TERMS + 1];
byte newest = 1;
Log history; /* the entry that was first applied at each index */

mtype = { queued, proposed, answered };
mtype call = proposed;
byte proposed_in = 1;
bool is_on_its_way[TERMS + 1] = { false, true, false, false }; /* the proposal of each term */

hidden Log nothing;
hidden byte i, j, count;

#define me members[_pid]
#define present terms[me.term]
#define i_lead (present.leader == _pid)
#define last_term(m) term_of(members[m].log.at[members[m].log.last])
#define matches(index) (index <= me.log.last && term_of(me.log.at[index]) == term_of(present.sent.at[index]))
#define agreed (matches(4) -> 4 : (matches(3) -> 3 : (matches(2) -> 2 : (matches(1) -> 1 : 0))))

#ifdef HEARTBEAT_TRUSTS_RECEIPTS
#define heartbeat(t) min(max(terms[t].match[_pid], terms[t].received[_pid]), terms[t].commit)
#else
#define heartbeat(t) min(terms[t].match[_pid], terms[t].commit)
#endif

#ifdef PROPOSAL_IS_UNBOUND
#define may_append(t) (is_on_its_way[t] && t <= me.term)
#else
#define may_append(t) (is_on_its_way[t] && t == me.term)
#endif

#if defined(DATABASE_DOES_NOT_WAIT)
#define database_limit LENGTH
#elif defined(DATABASE_WAITS_FOR_THE_INDEX_ONLY)
#define database_limit me.disk.last
#else
#define database_limit (me.unsynced - 1)
#endif

#ifdef RECEIPT_ACKNOWLEDGES
#define may_acknowledge true
#else
#define may_acknowledge (me.unsynced > LENGTH && me.disk_term == me.term)
#endif

inline copy(from, to) {
    for (i : 1 .. LENGTH) { to.at[i] = from.at[i] }
    to.last = from.last
}

inline store(index, new_entry) {
    j = index; /* an inline's arguments are evaluated at each use */
    me.log.at[j] = new_entry;
    for (i : j + 1 .. LENGTH) { me.log.at[i] = 0 }
    me.log.last = j;
    me.unsynced = min(me.unsynced, j)
}

inline sync(who) {
    copy(members[who].log, members[who].disk);
    members[who].disk_term = members[who].term;
    members[who].unsynced = LENGTH + 1
}

inline enter(who, new_term) {
    j = members[who].term;
    terms[j].leader = (terms[j].leader == who -> NOBODY : terms[j].leader);
    terms[j].received[who] = 0;
    members[who].term = new_term
}

inline append_as_leader(is_the_write) {
    store(me.log.last + 1, entry(me.term, is_the_write));
    copy(me.log, present.sent)
}

#define would_vote(v) (last_term(_pid) > last_term(v) || \
                       last_term(_pid) == last_term(v) && me.log.last >= members[v].log.last)
#define may_win_with(v) (newest < TERMS && me.log.last < LENGTH && would_vote(v))

inline win_with(voter) {
    newest++;
    enter(_pid, newest); sync(_pid);
    enter(voter, newest); sync(voter);
    for (i : 1 .. history.last) { check(SURVIVES, me.log.at[i] == history.at[i]) }
    present.leader = _pid;
    append_as_leader(0)
}

/* A leader probes up to its own first entry. From there it sends one entry beyond what is acknowledged or received. */
#define is_sent(index) (index <= present.sent.last && (term_of(present.sent.at[index - 1]) < me.term || \
                        index <= max(present.match[_pid], present.received[_pid]) + 1))

inline respond() {
    present.received[_pid] = (matches(me.log.last) -> me.log.last : 0);
    if
    :: may_acknowledge && present.leader != NOBODY ->
        /* An append below the commit index is answered with that index, whatever its terms. */
        present.match[_pid] = max(present.match[_pid], max(agreed, min(me.applied, present.sent.last)));
        for (i : present.commit + 1 .. present.sent.last) {
            count = (present.match[0] >= i) + (present.match[1] >= i) + (present.match[2] >= i);
            present.commit = (count >= 2 && term_of(present.sent.at[i]) == me.term -> i : present.commit)
        }
    :: else
    fi
}

inline propose() { call = proposed; proposed_in = me.term; is_on_its_way[me.term] = true }

#define is_committed(index) (index <= heartbeat(me.term) || index <= present.commit && matches(index))

inline apply() {
    me.applied++;
    j = me.log.at[me.applied];
    if
    :: me.applied > history.last -> history.last++; history.at[history.last] = j
    :: else -> check(SAME_ENTRIES, history.at[me.applied] == j)
    fi;
    for (i : 1 .. me.applied - 1) { check(APPLIED_ONCE, !(is_write(j) && is_write(me.log.at[i]))) }
    if
    :: _pid == ORIGIN && is_write(j) ->
        check(NEVER_AHEAD, i_lead || me.disk.last > 0 || !is_on_its_way[1]);
        call = answered; proposed_in = 0
    :: _pid == ORIGIN && !is_write(j) && call == proposed && term_of(j) > proposed_in -> call = queued; proposed_in = 0
    :: else
    fi
}

inline lose_power() {
    copy(me.disk, me.log);
    for (i : me.disk_term .. newest) { check(HEARTBEAT_FITS, heartbeat(i) <= me.log.last) }
    enter(_pid, me.disk_term);
    me.unsynced = LENGTH + 1;
    me.applied = me.database
}

#define has_on_disk(m, index) (members[m].disk.at[index] == history.at[index])

/* Clearing what no step can read any more merges equal states. */
inline forget() {
    for (j : 1 .. newest) {
        count = 0;
        for (i : 0 .. MEMBERS - 1) {
            count = count + (members[i].disk_term <= j);
            if
            :: terms[j].leader != NOBODY
            :: else -> terms[j].match[i] = (members[i].disk_term > j -> 0 : min(terms[j].match[i], terms[j].commit))
            fi
        }
        if
        :: count == 0 -> copy(nothing, terms[j].sent); terms[j].commit = 0
        :: else
        fi
    }
}

/* Each step of a member ends with this. */
inline finish_step() {
    respond();
    me.database = max(me.database, min(me.applied, database_limit));
    for (i : 1 .. me.database) {
        check(WITHIN_THE_LOG, has_on_disk(_pid, i) && me.disk_term >= term_of(history.at[i]))
    }
    for (i : 1 .. history.last) { check(ON_A_QUORUM, has_on_disk(0, i) + has_on_disk(1, i) + has_on_disk(2, i) >= 2) }
    forget();
    skip
}

#define left ((_pid + 1) % MEMBERS)
#define right ((_pid + 2) % MEMBERS)
#define may_take(t) (i_lead && me.log.last < LENGTH && may_append(t))

active [MEMBERS] proctype member() {
    do
    :: atomic {
        if
        :: d_step { me.applied < me.log.last && is_committed(me.applied + 1) -> apply() }
        :: timeout -> /* no member has anything to apply */
            if
            :: d_step { _pid == ORIGIN && call == queued -> propose() }
            :: d_step { may_take(1) -> is_on_its_way[1] = false; append_as_leader(1) }
            :: d_step { may_take(2) -> is_on_its_way[2] = false; append_as_leader(1) }
            :: d_step { may_take(3) -> is_on_its_way[3] = false; append_as_leader(1) }
            :: d_step { agreed >= me.applied && is_sent(agreed + 1) -> store(agreed + 1, present.sent.at[agreed + 1]) }
            :: d_step { me.unsynced <= LENGTH || me.disk_term < me.term -> sync(_pid) }
            :: d_step { me.term < newest -> enter(_pid, me.term + 1) } /* any message of a later term */
            :: d_step { may_win_with(left) -> win_with(left) }
            :: d_step { may_win_with(right) -> win_with(right) }
            :: d_step { lose_power() }
            :: d_step { me.database > 0 -> me.database--; lose_power() }
            fi
        fi;
        d_step { finish_step() }
    }
    od
}
