"""A worker: start `python queue_worker.py` any number of times. Each job's result is stored once."""

import signal

import pyetcd


def work(job: pyetcd.Job) -> None:
    job.finish(pyetcd.put(f"done/{job.id}", job.text.upper()))


with pyetcd.connect() as client:
    queue = client.queue("jobs")
    for ending in (signal.SIGINT, signal.SIGTERM):
        signal.signal(ending, lambda *_: queue.stop())
    queue.run(work)
