"""Declares the `completion` command, which prints a shell completion script."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.cli.arguments import Arguments
from pyetcd.cli.command import Command, Invocation

SHELLS = ("bash", "zsh", "fish", "powershell")


def completion_command(program: str, run: Callable[[Invocation], None], group: str = "") -> Command:
    return Command(
        f"completion [{'|'.join(SHELLS)}]",
        "Print a completion script for a shell",
        run,
        long="""Print a script with which a shell completes this program's commands and flags.

bash, for this session:        $ source <(PROGRAM completion bash)
bash, for all sessions:        $ PROGRAM completion bash > /etc/bash_completion.d/PROGRAM
zsh, where compinit is on:     $ PROGRAM completion zsh > "${fpath[1]}/_PROGRAM"
fish:                          $ PROGRAM completion fish > ~/.config/fish/completions/PROGRAM.fish
PowerShell, for this session:  PS> PROGRAM completion powershell | Out-String | Invoke-Expression
""".replace("PROGRAM", program),
        group=group,
        takes=Arguments(1, 1, choices=SHELLS),
        flags_in_use=False,
    )
