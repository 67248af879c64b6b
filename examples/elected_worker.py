"""An elected worker: start `python elected_worker.py NAME` twice, then `etcdctl put jobs/1 hello`.

Only the leader takes jobs. Each result is stored once, even if the leader changes in the middle of a job.
"""

import sys
from contextlib import suppress

import pyetcd
from pyetcd.client.txn import delete, mod_revision, put, when


def work(client: pyetcd.Client, election: pyetcd.Election, job: pyetcd.KeyValue) -> None:
    result = job.value.upper()
    still_ours = when(election.guard, mod_revision(job.key) == job.mod_revision)
    with suppress(pyetcd.Unavailable, pyetcd.OutcomeUnknown):  # an unfinished job stays for the next round
        client.txn(still_ours.then(delete(job.key), put(b"done/" + job.key, result)))


def main(name: str) -> None:
    with pyetcd.connect() as client, client.mirror("jobs/", timeout=60) as jobs:
        while True:
            with suppress(pyetcd.LockLost), client.election("elections/worker", name) as election:
                print(name, "leads", flush=True)
                while not election.wait_lost(timeout=0.2):
                    for job in jobs.values():
                        election.check()
                        work(client, election, job)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
