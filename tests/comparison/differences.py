"""The list of all that may differ from Go etcd, apart from a success in place of a failure.

docs/reference/failures.md shows it, and states the rule that a row must keep. The reason of a row that
breaks the rule begins with "**A fault.**".
"""

from __future__ import annotations

from tests.comparison.verdict import Row

GATES_OFF = "ApplyAheadOfDisk=false,FastFollowerReads=false,SeamlessFailover=false,TurnAwayWhenStranded=false"

ROWS = [
    Row(
        what="If Go's client has several members, but only one without a leader responds, a write that "
        "requires a leader runs into its deadline. In etcd, those that reach that member get `no leader`.",
        reason="The member [turns the write away](#calls), because it cannot know that the client "
        "reaches no other. Watches do get `no leader`.",
        remains_without_gates=False,
        faults="follower-host-cut|leader-peers-silent",
        bystanders="Go, (all endpoints|nginx): put that requires a leader",
        only_go="fails: etcdserver: no leader",
    ),
    Row(
        what="While the database hangs, `/livez` and `/health?serializable=true` pass. "
        "In etcd, they get no answer.",
        reason="A failed liveness probe restarts the member, which does not mend a disk.",
        remains_without_gates=True,
        faults=".*-database",
        bystanders=r"check: (/livez|/health\?serializable=true)",
        only_go="fails",
        only_ours="200( true)?",
    ),
    Row(
        what="While the database hangs, Status succeeds, and lists no error. In etcd, it gets no answer.",
        reason="The member still logs and applies writes. Some tools would replace the machine for an error. "
        "`/readyz`, `/health` and `endpoint health` fail in both.",
        remains_without_gates=True,
        faults=".*-database",
        bystanders="check: Status",
        only_go="fails",
        only_ours="names a leader|(header.revision|raftIndex|raftAppliedIndex) rises",
    ),
    Row(
        what="While the database hangs, `/readyz` and a linearizable read fail at the request timeout. In "
        "etcd, they wait for as long as their caller does.",
        reason="They fail as they do in both programs when the log hangs, because a member treats "
        "[both stalls](../operations/failures.md#a-slow-or-hanging-disk) alike.",
        remains_without_gates=True,
        faults=".*-database",
        bystanders="check: /readyz|unknown client: get",
        only_go="fails|is silent",
        only_ours="503 linearizable_read|ends with status 14: etcdserver: request timed out",
    ),
]
