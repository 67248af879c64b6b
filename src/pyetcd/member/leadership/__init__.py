"""When the leadership moves, and to whom. `succession` chooses the next leader, and `transfer` hands over.

A leader gives way if its disk stalls (`stalled_leader`), if it answers late (`slow_leader`), if its file is
damaged (`damaged_leader`), or if another member has a higher `priority`. Followers replace one whose process
has ended (`early_election`). Raft's own elections are in `pyetcd.raft`, and `pyetcd.server.autopilot` has two
more occasions for a handover.

Start at `succession`, which lists all occasions. `links` compares whom two members reach, and `round_trips`
how quickly. `pyetcd.member.peer.transport` knows since when a peer has been connected.
"""
