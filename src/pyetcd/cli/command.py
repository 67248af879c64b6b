"""Parses commands, subcommands and flags as cobra and pflag do.

Scripts depend on these rules:

* Flags may appear anywhere, even before the subcommand. `--` ends them.
* The forms are `--flag value`, `--flag=value`, `-f value` and `-fvalue`.
* A subcommand may be shortened to any unique prefix.
* Errors use cobra's wording.

argparse supports little of this. Unlike cobra, this parser drops no word: it refuses a surplus argument, an
unknown subcommand, `true` or `false` as the word after a switch, and a flag that would become an argument or
another flag's value.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import pairwise

from pyetcd.base import gotext
from pyetcd.cli.arguments import Arguments, exactly
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.cli.flag import Flag
from pyetcd.net.passwords import password_refusal

_DASHES = "-\u2010\u2011\u2012\u2013\u2014\u2015\u2212"  # editors and web pages turn `--` into these
SUGGESTION_DISTANCE = 2


class BadCommandFlag(Exception):
    """A flag that is unknown, lacks its value or has a bad one. The message is pflag's."""


class ArgumentError(BadCommandFlag):
    """The command does not accept these arguments. The message is cobra's."""


class UnknownCommand(Exception):
    """There is no subcommand of this name. The message is cobra's, suggestions included."""


class CommandHelpWanted(Exception):
    """`--help` was among the flags, or the command only groups others."""

    def __init__(self, command: Command) -> None:
        super().__init__()
        self.command = command


class Command:
    """A command with its flags and subcommands. Without `run`, it only groups its subcommands.

    `use` begins with the name. `flags` apply to this command, and `persistent` flags to its subcommands too.
    Suggestions follow the order of `commands`, whereas help sorts them. Without `takes`, it takes no
    arguments. `flags_in_use` adds `[flags]` to the usage line. A command with `whole_name` cannot be
    abbreviated and is never suggested. One that `needs_subcommand` fails without one, where cobra would print
    its help and succeed.
    """

    def __init__(
        self,
        use: str,
        short: str = "",
        run: Callable[[Invocation], None] | None = None,
        *,
        long: str = "",
        group: str = "",
        flags: Sequence[Flag] = (),
        persistent: Sequence[Flag] = (),
        commands: Sequence[Command] = (),
        groups: Sequence[tuple[str, str]] = (),
        hide_help: bool = False,
        takes: Arguments | None = None,
        flags_in_use: bool = True,
        whole_name: bool = False,
        needs_subcommand: bool = False,
    ) -> None:
        self.use = use
        self.name = use.split(" ", 1)[0]
        self.short = short
        self.long = long
        self.run = run
        self.group = group
        self.groups = groups
        self.flags = list(flags)
        self.persistent = list(persistent)
        self.commands = list(commands)
        self.takes = takes
        self.flags_in_use = flags_in_use
        self.whole_name = whole_name
        self.needs_subcommand = needs_subcommand
        self.parent: Command | None = None
        for command in self.commands:
            command.parent = self
        self.flags.append(Flag("help", "bool", False, f"help for {self.name}", "h", hidden=hide_help))

    @property
    def path(self) -> str:
        return f"{self.parent.path} {self.name}" if self.parent else self.name

    @property
    def root(self) -> Command:
        return self.parent.root if self.parent else self

    def inherited_flags(self) -> list[Flag]:
        """Return the persistent flags of all ancestors."""
        flags: list[Flag] = []
        above = self.parent
        while above is not None:
            flags += above.persistent
            above = above.parent
        return flags

    def all_flags(self) -> list[Flag]:
        return [*self.flags, *self.persistent, *self.inherited_flags()]

    def find(self, name: str) -> Command | None:
        """Return the subcommand with this name or unique prefix, or None."""
        for command in self.commands:
            if command.name == name:
                return command
        fitting = [each for each in self.commands if each.name.startswith(name) and not each.whole_name]
        return fitting[0] if len(fitting) == 1 else None


class Invocation:
    """A command as it was called. `dash` is the number of arguments before `--`, or None without one."""

    def __init__(self, command: Command, args: list[str], dash: int | None, argv: list[str]) -> None:
        self.command = command
        self.args = args
        self.dash = dash
        self.argv = argv
        self.flags = {flag.name: flag for flag in reversed(command.all_flags())}

    def text(self, flag: str) -> str:
        value = self.flags[flag].value
        assert isinstance(value, str), f"--{flag} is no text"
        return value

    def number(self, flag: str) -> int:
        value = self.flags[flag].value
        assert isinstance(value, int), f"--{flag} is no number"
        return value

    def on(self, flag: str) -> bool:
        return bool(self.flags[flag].value)

    def items(self, flag: str) -> list[str]:
        value = self.flags[flag].value
        assert isinstance(value, list), f"--{flag} is no list"
        return value

    def switch_before(self, word: str) -> Flag | None:
        """Return the switch that stands directly before `word` on the command line, if there is one."""
        before = {first for first, second in pairwise(self.argv) if second == word}
        for flag in self.flags.values():
            if flag.kind == "bool" and before & flag.spellings:
                return flag
        return None

    def range_end(self, word: str) -> str:
        """Return an argument that ends a range. Raise Exit if it is a flag for ranges without its dashes."""
        if word in ("prefix", "from-key") and self.dash is None:
            remedy = f"write --{word}, or put -- before it if that is meant"
            raise Exit(BAD_ARGS, f"the word {word} would be the end of a range: {remedy}")
        return word

    def refuse_passwords(self, *flags: str) -> None:
        """Raise Exit if a URL in one of these flags has a password."""
        for flag in flags:
            value = self.flags[flag].value
            urls = value if isinstance(value, list) else self.text(flag).split(",")
            if refusal := password_refusal(f"--{flag}", urls):
                raise Exit(ERROR, refusal)


def resolve(root: Command, argv: list[str]) -> tuple[Command, list[str]]:
    """Return the command that `argv` selects, and the remaining words. `argv` lacks the program's name."""
    command, rest = root, argv
    while True:
        words = _without_flags(command, rest)
        found = command.find(words[0][1]) if words else None
        if found is None:
            break
        at = words[0][0]
        rest = rest[:at] + rest[at + 1 :]
        command = found
    if words and command is root:
        raise UnknownCommand(_unknown_command(command, words[0][1]))
    return command, rest


def named_in_full(root: Command, argv: list[str]) -> Command | None:
    """Return the runnable command whose unabbreviated path is in `argv`, or None."""
    try:
        command, _ = resolve(root, argv)
    except UnknownCommand:
        return None
    is_named = all(name in argv for name in command.path.split()[1:])
    return command if command.run and is_named else None


def _without_flags(command: Command, args: list[str]) -> list[tuple[int, str]]:
    """Return the words that are neither flags nor flag values, with their positions.

    As in cobra, an unknown flag is assumed to take a value.
    """
    flags = command.all_flags()
    words: list[tuple[int, str]] = []
    at = 0
    while at < len(args):
        word = args[at]
        at += 1
        if word == "--":
            break
        if word.startswith("--") and "=" not in word:
            takes_value = not any(flag.name == word[2:] and flag.kind == "bool" for flag in flags)
        elif word.startswith("-") and "=" not in word and len(word) == 2:
            takes_value = not any(flag.shorthand == word[1:] and flag.kind == "bool" for flag in flags)
        else:
            takes_value = False
            if word and not word.startswith("-"):
                words.append((at - 1, word))
        if takes_value:
            at += 1
    return words


def _unknown_command(root: Command, name: str) -> str:
    message = f"unknown command {gotext.quote(name)} for {gotext.quote(root.path)}"
    close = [
        command.name
        for command in root.commands
        if command.name != "help" and not command.whole_name and _is_close(name.lower(), command.name.lower())
    ]
    if close:
        message += "\n\nDid you mean this?\n" + "".join(f"\t{suggestion}\n" for suggestion in close)
    return message


def _is_close(name: str, other: str) -> bool:
    return other.startswith(name) or _distance(name, other) <= SUGGESTION_DISTANCE


def _distance(a: str, b: str) -> int:
    """Return the Levenshtein distance."""
    row = list(range(len(b) + 1))
    for i, x in enumerate(a, 1):
        diagonal, row[0] = row[0], i
        for j, y in enumerate(b, 1):
            diagonal, row[j] = row[j], min(row[j] + 1, row[j - 1] + 1, diagonal + (x != y))
    return row[-1]


def parse(command: Command, args: list[str], argv: list[str]) -> Invocation:
    """Set the command's flags from `args`, and keep the rest as its arguments.

    Raises BadCommandFlag, CommandHelpWanted or Exit.
    """
    by_name = {flag.name: flag for flag in reversed(command.all_flags())}
    by_letter = {flag.shorthand: flag for flag in by_name.values() if flag.shorthand}
    rest = list(args)
    plain: list[str] = []
    dash: int | None = None
    while rest:
        word = rest.pop(0)
        if word == "--":
            dash = len(plain)
            plain += rest
            break
        if word.startswith("--"):
            _long_flag(by_name, word, rest)
        elif word.startswith("-") and len(word) > 1:
            _short_flags(by_letter, word, rest)
        else:
            plain.append(word)
    if by_name["help"].value:
        program_at = command.takes.program_at if command.takes else None
        if program_at is not None and plain[program_at:]:
            remedy = f"put -- before the program if the flag is its own, or run '{command.path} --help'"
            raise Exit(BAD_ARGS, f"the program was not run, because -h or --help asks for help: {remedy}")
        raise CommandHelpWanted(command)
    call = Invocation(command, plain, dash, argv)
    _refuse_values_of_switches(call)
    _refuse_mistyped_flags(call)
    _check_arguments(call)
    missing = [f'"{flag.name}"' for flag in command.flags if flag.required and not flag.changed]
    if missing:
        raise BadCommandFlag(f"required flag(s) {', '.join(sorted(missing))} not set")
    return call


def _refuse_values_of_switches(call: Invocation) -> None:
    """Raise Exit for `--switch true`. The word would become an argument, such as the end of a range."""
    for word in call.args[: call.dash]:
        if word.lower() in ("true", "false") and (flag := call.switch_before(word)):
            raise Exit(
                BAD_ARGS,
                f"--{flag.name} takes its value after an equals sign: write --{flag.name}={word.lower()},"
                f" or put the argument {word} before the flag",
            )


def _refuse_mistyped_flags(call: Invocation) -> None:
    """Raise Exit for an argument that is a flag with a typographic dash, or with a blank before it."""
    for word in call.args[: call.dash]:
        written = word.strip().partition("=")[0]
        if (name := written.lstrip(_DASHES)) != written and name in call.flags:
            raise Exit(
                BAD_ARGS,
                f"{gotext.quote(written)} has a typographic dash or follows a stray blank:"
                f" type --{name} anew, or put -- before it if it is an argument",
            )


def _check_arguments(call: Invocation) -> None:
    """Raise ArgumentError or Exit unless the command takes these arguments."""
    command, path = call.command, gotext.quote(call.command.path)
    if command.run is None and call.args:
        raise ArgumentError(_unknown_command(command, call.args[0]))
    if command.needs_subcommand:
        raise ArgumentError(f"{path} needs a subcommand")
    takes = command.takes or exactly(0, f"{command.path.partition(' ')[2]} command accepts no arguments")
    args = call.args[: call.dash] if takes.then_program else call.args
    if error := takes.usage_error(args):
        raise ArgumentError(error)
    for word in args:
        if takes.choices and word not in takes.choices:
            raise ArgumentError(f"invalid argument {gotext.quote(word)} for {path}")


def _long_flag(flags: dict[str, Flag], word: str, rest: list[str]) -> None:
    name, equals, value = word[2:].partition("=")
    if not name or name[0] in "-=":
        raise BadCommandFlag(f"bad flag syntax: {word}")
    flag = flags.get(name)
    if flag is None:
        raise BadCommandFlag(f"unknown flag: --{name}")
    if equals:
        _set(flag, value)
    elif flag.kind == "bool":
        _set(flag, "true")
    elif not rest:
        raise BadCommandFlag(f"flag needs an argument: --{name}")
    elif _is_flag(flags, rest[0]):  # an unset variable leaves no word, as in `--prefix $P --dry-run`
        remedy = f"if the flag after it is meant as its value, write --{name}=VALUE"
        raise BadCommandFlag(f"flag needs an argument: --{name} ({remedy})")
    else:
        _set(flag, rest.pop(0))


def _is_flag(flags: dict[str, Flag], word: str) -> bool:
    return any(word.partition("=")[0] in flag.spellings for flag in flags.values())


def _short_flags(flags: dict[str, Flag], word: str, rest: list[str]) -> None:
    """Parse `-w json`, `-wjson`, `-w=json` or several switches in one word, byte by byte as Go does."""
    letters = word[1:].encode("utf-8", "surrogateescape")
    while letters:
        seen, letter, letters = letters, chr(letters[0]), letters[1:]
        flag = flags.get(letter)
        if flag is None:
            raise BadCommandFlag(f"unknown shorthand flag: {gotext.quote_rune(letter)} in -{_text(seen)}")
        if letters[:1] == b"=" and len(letters) > 1:
            _set(flag, _text(letters[1:]))
            return
        if flag.kind == "bool":
            _set(flag, "true")
        elif letters:
            _set(flag, _text(letters))
            return
        elif rest:
            _set(flag, rest.pop(0))
        else:
            raise BadCommandFlag(f"flag needs an argument: {gotext.quote_rune(letter)} in -{_text(seen)}")


def _text(data: bytes) -> str:
    return data.decode("utf-8", "surrogateescape")


def _set(flag: Flag, text: str) -> None:
    if flag.is_single and flag.changed and text != flag.value:
        raise BadCommandFlag(f"--{flag.name} is given twice, but takes only one value")
    try:
        flag.set(text)
    except gotext.GoValueError as error:
        shown = f"-{flag.shorthand}, --{flag.name}" if flag.shorthand else f"--{flag.name}"
        raise BadCommandFlag(f'invalid argument {gotext.quote(text)} for "{shown}" flag: {error}') from None
