"""A wire that is shut down gives back its file descriptors, so a program can start any number of members."""

import os

from pyetcd._native import Limits, Server, Wake


def test_wires_that_have_ended_keep_no_descriptors() -> None:
    before = len(os.listdir("/proc/self/fd"))
    wires = 50
    for _ in range(wires):
        Server(Wake(), [], Limits(), threads=3).shutdown(0.0)
    assert len(os.listdir("/proc/self/fd")) - before < wires / 2  # other threads may open a few
