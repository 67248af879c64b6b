"""`auth`, `user`, `role` and `apply`: the commands, their flags and help texts."""

from __future__ import annotations

from pyetcd.cli.arguments import Arguments, at_most, exactly
from pyetcd.cli.command import Command
from pyetcd.cli.etcdctl.tree.parts import later, parent
from pyetcd.cli.flag import Flag, switch, text


def auth_command() -> Command:
    return Command(
        "auth <enable or disable>",
        "Turn authentication on or off; see `etcdctl auth --help`",
        long="Turn authentication on or off",
        group="auth",
        commands=[
            Command(
                "enable",
                "Turn authentication on",
                later("commands.auth", "enable"),
                takes=exactly(0, "auth enable command does not accept any arguments"),
            ),
            Command(
                "disable",
                "Turn authentication off",
                later("commands.auth", "disable"),
                takes=exactly(0, "auth disable command does not accept any arguments"),
            ),
            Command(
                "status",
                "Show whether authentication is on",
                later("commands.auth", "status"),
                takes=exactly(0, "auth status command does not accept any arguments"),
            ),
        ],
    )


def _name_of(kind: str, command: str) -> Arguments:
    return exactly(1, f"{kind} {command} command requires {kind} name as its argument")


def user_command() -> Command:
    interactive = "ask for the password, instead of reading it from standard input"
    return parent(
        "user",
        "List and change users",
        "auth",
        [
            Command(
                "add <user name or user:password> [options]",
                "Add a user",
                later("commands.users", "add"),
                takes=_name_of("user", "add"),
                flags=[
                    switch("interactive", interactive, on=True),
                    text("new-user-password", "", "the password"),
                    switch("no-password", "no password: the user logs in only with a certificate"),
                ],
            ),
            Command(
                "delete <user name>",
                "Delete a user",
                later("commands.users", "delete"),
                takes=_name_of("user", "delete"),
            ),
            Command(
                "get <user name> [options]",
                "Show a user's roles",
                later("commands.users", "get"),
                takes=_name_of("user", "get"),
                flags=[switch("detail", "show the roles' permissions, too")],
            ),
            Command(
                "list",
                "List the users",
                later("commands.users", "list_users"),
                takes=exactly(0, "user list command requires no arguments"),
            ),
            Command(
                "passwd <user name> [options]",
                "Change a user's password",
                later("commands.users", "change_password"),
                takes=_name_of("user", "passwd"),
                flags=[switch("interactive", interactive, on=True)],
            ),
            Command(
                "grant-role <user name> <role name>",
                "Give a user a role",
                later("commands.users", "grant_role"),
                takes=exactly(2, "user grant command requires user name and role name as its argument"),
            ),
            Command(
                "revoke-role <user name> <role name>",
                "Take a role from a user",
                later("commands.users", "revoke_role"),
                takes=exactly(2, "user revoke-role requires user name and role name as its argument"),
            ),
        ],
    )


def role_command() -> Command:
    def spans() -> list[Flag]:
        return [
            switch("prefix", "all keys that begin with <key>"),
            switch("from-key", "all keys from <key> on, in byte order"),
        ]

    return parent(
        "role",
        "List and change roles",
        "auth",
        [
            Command(
                "add <role name>", "Add a role", later("commands.roles", "add"), takes=_name_of("role", "add")
            ),
            Command(
                "delete <role name>",
                "Delete a role",
                later("commands.roles", "delete"),
                takes=_name_of("role", "delete"),
            ),
            Command(
                "get <role name>",
                "Show a role's permissions",
                later("commands.roles", "get"),
                takes=_name_of("role", "get"),
            ),
            Command(
                "list",
                "List the roles",
                later("commands.roles", "list_roles"),
                takes=exactly(0, "role list command requires no arguments"),
            ),
            Command(
                "grant-permission [options] <role name> <permission type> <key> [endkey]",
                "Permit a role to read or write keys",
                later("commands.roles", "grant_permission"),
                takes=Arguments(
                    3,
                    4,
                    "role grant command requires role name, permission type, and key [endkey]"
                    " as its argument",
                ),
                flags=spans(),
            ),
            Command(
                "revoke-permission <role name> <key> [endkey]",
                "Take a permission from a role",
                later("commands.roles", "revoke_permission"),
                takes=Arguments(
                    2, 3, "role revoke-permission command requires role name and key [endkey] as its argument"
                ),
                flags=spans(),
            ),
        ],
    )


def apply_command() -> Command:
    return Command(
        "apply [options] <file>",
        "Make users, roles and limits match a file",
        later("extensions.apply", "apply"),
        takes=at_most(1, "apply command accepts only one file"),
        long="""Make users, roles and limits match a YAML file. With -, it reads standard input.

It shows its plan, grants before it revokes, and removes nothing without --prune. To begin with what a
cluster has, and to see what an edit would change:

$ apply --print > teams.yaml
$ apply teams.yaml --prune --dry-run
""",
        group="auth",
        whole_name=True,
        flags=[
            switch("dry-run", "only show the plan"),
            switch("prune", "also remove what the file's sections lack; its last line must be ..."),
            switch("print", "print the file for the cluster as it is"),
        ],
    )
