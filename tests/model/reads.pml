/* A model of a safety rule of docs/internals/safety.md: a leader answers a request for a read index at once if it and the
 * sender are a quorum. The index must cover all that was committed when the read arrived.
 *
 * Four members go through three terms, with logs of up to LENGTH entries. Those in the set VOTERS vote at first, and the
 * others are learners. Member 0 leads term 1. The model abstracts as follows:
 *
 * - An entry is its term and the set of voters that it leaves, so a leader's first entry stands for a write too.
 * - As in etcd, a change takes effect when it is applied, one change is under way at a time, and a candidate has
 *   applied all that it knows to be committed. A member applies an entry when it learns of the commit.
 * - An election is one step of a candidate and its voters. Each term has one leader. Anybody may hear of a later term
 *   through its entries, and until then an old leader goes on.
 * - An append brings the leader's whole log and its commit index. The acknowledgement may be counted at any later time.
 * - There is one read. Its request may arrive at any time, and so each state is checked for the answer it would get.
 * - Terms, logs and commit indexes are durable, so a restart changes nothing.
 *
 * proof_reads.py runs it, also with each of the defects that the conditional lines plant.
 */

#define MEMBERS 4
#ifndef TERMS
#define TERMS 3
#endif
#define LENGTH 3
#ifndef VOTERS
#define VOTERS 7
#endif

/* A log is a prefix of the one that the leader of some term has written. */
typedef Term {
  byte leader;
  byte term_of[LENGTH + 1];
  byte voters_after[LENGTH + 1]
}
Term terms[TERMS + 1];
byte latest_term = 1;
byte term[MEMBERS], source[MEMBERS], length[MEMBERS], commit[MEMBERS];
byte holders[MEMBERS]; /* of a leader's last entry, until it is committed */
byte committed; /* by any leader */
byte reader, request_term, needed; /* `request_term` is 0 until the read arrives */
hidden byte i;

#define bit_of(m) (1 << (m))
#define count(set) (((set) & 1) + ((set) >> 1 & 1) + ((set) >> 2 & 1) + ((set) >> 3 & 1))
#define voters_at(m, index) terms[source[m]].voters_after[index]
#define voters(m) voters_at(m, commit[m])
#define is_quorum(set, m) (2 * count((set) & voters(m)) > count(voters(m)))
#define leads(m) (terms[term[m]].leader == (m))
#define has_committed(m) (terms[source[m]].term_of[commit[m]] == term[m])
#define is_changing(m) (voters_at(m, length[m]) != voters(m))
#define is_as_new(m, other) (source[m] > source[other] || (source[m] == source[other] && length[m] >= length[other]))
#define allows(m, set, voter) (!((set) & bit_of(voter)) || is_as_new(m, voter))
#define may_win(m, set) (((set) & bit_of(m)) && ((set) & voters(m)) == (set) && is_quorum(set, m) && \
  allows(m, set, 0) && allows(m, set, 1) && allows(m, set, 2) && allows(m, set, 3))

#if defined(ANY_TWO_VOTERS)
#define is_proof(m) (voters(m) & bit_of(reader))
#elif defined(LEARNER_COUNTS)
#define is_proof(m) (count(voters(m)) <= 3)
#else
#define is_proof(m) is_quorum(bit_of(m) | bit_of(reader), m)
#endif
#ifdef BEFORE_FIRST_COMMIT
#define is_settled(m) true
#else
#define is_settled(m) (has_committed(m) && !is_changing(m))
#endif
#ifdef ANY_TERM
#define is_bound_to(m) (request_term != 0)
#else
#define is_bound_to(m) (request_term == term[m])
#endif

/* Commit indexes only grow, so any other read gets a good index. Leaving those out saves most states. */
#if defined(ANY_TERM) || defined(CONFIRMS_OTHERS) || defined(NEVER_AFTER_CHANGES)
#define may_be_stale(m) true
#else
#define may_be_stale(m) (commit[terms[term[m]].leader] < committed)
#endif

inline append(m, set) {
  terms[term[m]].voters_after[length[m] + 1] = set;
  length[m]++;
  terms[term[m]].term_of[length[m]] = term[m];
  holders[m] = bit_of(m)
}

inline elect(m, set) {
  d_step {
    latest_term < TERMS && length[m] < LENGTH && may_win(m, set) ->
    latest_term++;
    for (i : 0 .. MEMBERS - 1) {
      term[i] = (set & bit_of(i) -> latest_term : term[i]);
      holders[i] = (set & bit_of(i) -> 0 : holders[i])
    }
    for (i : 0 .. length[m]) {
      terms[latest_term].term_of[i] = terms[source[m]].term_of[i];
      terms[latest_term].voters_after[i] = voters_at(m, i)
    }
    terms[latest_term].leader = m;
    source[m] = latest_term;
    append(m, voters_at(m, length[m]))
  }
}

/* The leader m adds or removes a voter, or sends it entries. */
inline lead(m, other) {
  if
  :: d_step {
       leads(m) && commit[m] == length[m] && length[m] < LENGTH && voters(m) != bit_of(other) ->
       append(m, voters(m) ^ bit_of(other))
     }
  :: d_step {
       leads(m) && other != m && term[other] <= term[m] ->
       term[other] = term[m];
       source[other] = term[m];
       length[other] = length[m];
       commit[other] = (commit[m] > commit[other] -> commit[m] : commit[other]);
       holders[other] = 0;
       holders[m] = (holders[m] -> holders[m] | bit_of(other) : 0)
     }
  fi
}

proctype member(byte m) {
  do
  :: elect(m, 1) :: elect(m, 2) :: elect(m, 3) :: elect(m, 4) :: elect(m, 5) :: elect(m, 6) :: elect(m, 7)
  :: elect(m, 8) :: elect(m, 9) :: elect(m, 10) :: elect(m, 11) :: elect(m, 12) :: elect(m, 13) :: elect(m, 14)
  :: lead(m, 0) :: lead(m, 1) :: lead(m, 2) :: lead(m, 3)
  :: d_step {
       leads(m) && is_quorum(holders[m], m) ->
       holders[m] = 0;
       commit[m] = length[m];
       committed = (commit[m] > committed -> commit[m] : committed)
     }
  :: d_step { !request_term && !leads(m) && may_be_stale(m) -> reader = m; request_term = term[m]; needed = committed }
#ifdef CONFIRMS_OTHERS
  :: d_step { request_term != 0 -> needed = committed } /* a later read elsewhere shares the answer */
#endif
  :: d_step {
       leads(m) && m != reader && is_bound_to(m) && is_settled(m) && is_proof(m) ->
#ifdef NEVER_AFTER_CHANGES
       assert(term[m] == 1 || voters(m) == VOTERS);
#endif
       assert(commit[m] >= needed)
     }
  od
}

init {
  atomic {
    terms[1].term_of[0] = 1;
    terms[1].voters_after[0] = VOTERS;
    d_step { for (i : 0 .. MEMBERS - 1) { term[i] = 1; source[i] = 1 } skip }
    run member(0); run member(1); run member(2); run member(3)
  }
}
