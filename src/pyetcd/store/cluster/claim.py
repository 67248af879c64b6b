"""What a member without usable data says about itself, and keeps in `seen-cluster` while it is healed."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from pyetcd.net.urls import UrlError, parse_urls
from pyetcd.store.cluster import datadir, side_files
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.cluster.identity import DataOwner
from pyetcd.store.cluster.members import Member
from pyetcd.store.cluster.replacement_ids import descends, is_meant_to_vote
from pyetcd.store.storage.files import Files

_FIELDS: Final = ("name", "peerURLs", "lostID", "clusterID", "token", "hasData", "givenUp", "wasVoter")


class Applicant(NamedTuple):
    """A member without usable data. An ID that it cannot tell is 0."""

    name: str
    peer_urls: tuple[str, ...]
    lost_id: int = 0  # that it ran under
    cluster_id: int = 0  # in which it did so
    token: str = ""
    has_data: bool = False
    given_up: int = 0  # the ID whose removal it has confirmed
    was_voter: bool = False

    def among(self, members: Sequence[Member]) -> Member | None:
        """Return the member that has one of its peer URLs."""
        return next((each for each in members if set(each.peer_urls or ()) & set(self.peer_urls)), None)

    def giving_up(self, listed: Member | None) -> Applicant:
        """Return the applicant once it has agreed to the removal of this member."""
        if listed is None:
            return self
        was_voter = not listed.is_learner or is_meant_to_vote(listed.id)
        return self._replace(lost_id=self.lost_id or listed.id, given_up=listed.id, was_voter=was_voter)

    def fields(self) -> dict[str, object]:
        return dict(zip(_FIELDS, self, strict=True))


def applicant_of(fields: Mapping[str, object]) -> Applicant | None:
    """Read `Applicant.fields`, or return None. Earlier versions wrote only the first three."""
    match {**Applicant("", ()).fields(), **fields}:
        case {
            "name": str(name),
            "peerURLs": [_, *_] as urls,
            "lostID": int(lost_id),
            "clusterID": int(cluster_id),
            "token": str(token),
            "hasData": bool(has_data),
            "givenUp": int(given_up),
            "wasVoter": bool(was_voter),
        } if 0 <= lost_id < 1 << 64 and 0 <= given_up < 1 << 64:
            with suppress(UrlError):
                texts = tuple(url.text for url in parse_urls([str(url) for url in urls]))
                return Applicant(
                    name=name,
                    peer_urls=texts,
                    lost_id=lost_id,
                    cluster_id=cluster_id,
                    token=token,
                    has_data=has_data,
                    given_up=given_up,
                    was_voter=was_voter,
                )
    return None


class ClaimFile:
    """The file `seen-cluster` of the member whose flags give `own`. The methods block, and raise OSError."""

    def __init__(self, files: Files, data_dir: DataDir, own: Applicant) -> None:
        self._files = files
        self._data_dir = data_dir
        self._own = own

    def read(self) -> Applicant | None:
        """Return None if there is no file, or if it was written under another token."""
        if not self._files.exists(self._data_dir.seen_cluster):
            return None
        try:
            noted = applicant_of(json.loads(self._files.read(self._data_dir.seen_cluster))) or self._own
        except ValueError, TypeError:  # earlier versions wrote a sentence
            return self._own
        is_own = noted.token == self._own.token
        return noted._replace(name=self._own.name, peer_urls=self._own.peer_urls) if is_own else None

    def applicant(self, data: DataOwner | None) -> Applicant:
        """Return what the member claims with this data. The file counts only if it is about that data."""
        applicant = self.read() or self._own
        if data is not None and data.member_id and not descends(applicant.given_up, data.member_id):
            applicant = self._own._replace(lost_id=data.member_id, cluster_id=data.cluster_id)
        return applicant._replace(has_data=data is not None)

    def write(self, applicant: Applicant) -> None:
        datadir.note_seen_cluster(self._files, self._data_dir, json.dumps(applicant.fields()))

    def commit(self, applicant: Applicant, why: str) -> None:
        """Prove that the disk works, then record the claim. With a reason `why`, the data is marked unusable.

        Raises DataDirError too.
        """
        files, data_dir = self._files, self._data_dir
        datadir.check_durable(files, data_dir)
        if why and files.exists(data_dir.member):
            side_files.bar(files, data_dir, why)
        self.write(applicant)

    def delete(self) -> None:
        datadir.clear_note(self._files, self._data_dir.seen_cluster)
