"""An elected scheduler: start `python elected_worker.py NAME` twice, beside `python queue_worker.py`.

The leader puts a job each second. Its ID is the time, so a change of the leader doubles no job.
"""

import signal
import sys
import time

import pyetcd


def schedule(leadership: pyetcd.Leadership) -> None:
    print(sys.argv[1], "leads", flush=True)
    while not leadership.wait_lost(timeout=1):
        client.queue("jobs").put("tick", leadership.guard, id=f"tick-{time.time():.0f}")


with pyetcd.connect() as client:
    election = client.election("elections/scheduler", sys.argv[1])
    for ending in (signal.SIGINT, signal.SIGTERM):
        signal.signal(ending, lambda *_: election.stop())
    election.run(schedule)
