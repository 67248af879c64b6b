"""Pure functions from `Observed` to findings. docs/operations/doctor.md lists their limits.

| module | subject |
| --- | --- |
| `members` | who takes part: the voters and their quorum, links, learners, versions and lag |
| `replicas` | the members that serve reads and never vote |
| `serving` | what clients get: one cluster behind all endpoints, and no refused or stalled writes |
| `limits` | the limits of prefixes and users |
| `data` | alarms, damage, hashes, size, compaction and the archive |
| `surroundings` | disks, the network, DNS and certificates |
| `roles` | the permissions of users' roles |
| `moving` | the move from Go etcd to pyetcd |
| `wording` | no check, but the phrases and commands that several share |

Start at `members` for an example. `pyetcd.tools.doctor.judging` lists all checks.
"""
