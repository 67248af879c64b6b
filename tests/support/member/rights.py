"""Stands in for `Rights` where proposals are no requests."""

from __future__ import annotations

from pyetcd.member.replication.proposal_queue import Verdict


class AllRights:
    @staticmethod
    def judge(data: bytes) -> Verdict:
        return Verdict.GO

    def end_batch(self) -> None:
        pass
