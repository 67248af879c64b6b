"""States which arguments a command takes, so that the parser refuses all others before the command runs."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.cli.exits import BAD_ARGS, Exit


class Arguments:
    """At least `least` arguments and at most `most`, which is None if there is no limit.

    `complaint` is the error for another number. Without it, the error is cobra's and comes with the usage.
    `surplus` replaces it if there are too many. An error repeats no argument, which may be a secret.
    `choices` restricts each argument. With `then_program`, the words after `--` do not count.
    With `program_at`, the arguments from that position on are a program, even without `--`.
    """

    __slots__ = ("choices", "complaint", "least", "most", "program_at", "surplus", "then_program")

    def __init__(
        self,
        least: int,
        most: int | None,
        complaint: str = "",
        *,
        surplus: str | Callable[[list[str]], str] = "",
        choices: tuple[str, ...] = (),
        then_program: bool = False,
        program_at: int | None = None,
    ) -> None:
        self.least = least
        self.most = most
        self.complaint = complaint
        self.surplus = surplus
        self.choices = choices
        self.then_program = then_program
        self.program_at = program_at

    def usage_error(self, args: list[str]) -> str:
        """Return cobra's error for a wrong number of arguments, or "". Raises Exit with a `complaint`."""
        has_surplus = self.most is not None and len(args) > self.most
        if not has_surplus and len(args) >= self.least:
            return ""
        if has_surplus and self.surplus:
            raise Exit(BAD_ARGS, self.surplus if isinstance(self.surplus, str) else self.surplus(args))
        if self.complaint:
            raise Exit(BAD_ARGS, self.complaint)
        if self.most is None or self.surplus:
            return f"requires at least {self.least} arg(s), only received {len(args)}"
        count = self.least if self.least == self.most else f"between {self.least} and {self.most}"
        return f"accepts {count} arg(s), received {len(args)}"


def exactly(count: int, complaint: str = "") -> Arguments:
    return Arguments(count, count, complaint)


def at_most(count: int, complaint: str) -> Arguments:
    return Arguments(0, count, complaint)


def at_least(count: int, complaint: str = "") -> Arguments:
    return Arguments(count, None, complaint)
