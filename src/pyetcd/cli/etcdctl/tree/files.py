"""`export` and `import`: the commands, their flags and help texts. Go's etcdctl lacks them."""

from __future__ import annotations

from pyetcd.cli.arguments import at_most
from pyetcd.cli.command import Command
from pyetcd.cli.etcdctl.tree.parts import later
from pyetcd.cli.flag import switch, text


def export_command() -> Command:
    return Command(
        "export [options] [prefix] [file]",
        "Write the keys under a prefix to a file",
        later("extensions.key_files", "export_keys"),
        takes=at_most(2, "export command accepts only a prefix and a file"),
        long="""Write the keys under a prefix, as of one revision, to a file that import reads.

Without a file, or with -, they go to standard output. Only the format etcd holds bytes that are not text,
and can be imported at any size. To copy a prefix:

$ export /app/ --strip-prefix | etcdctl import --prefix /staging/
""",
        group="kv",
        whole_name=True,
        flags=[
            text("format", "", "etcd, json, yaml or env (default: by the file's name, or etcd)"),
            switch("strip-prefix", "remove the prefix from each key"),
            switch(
                "skip-leased", "leave out the keys that have a lease (default: unless the format is etcd)"
            ),
            switch("dry-run", "only count the keys, and check that the format holds them"),
        ],
    )


def import_command() -> Command:
    return Command(
        "import [options] [file]",
        "Create and update keys from a file",
        later("extensions.key_files", "import_keys"),
        takes=at_most(1, "import command accepts only one file"),
        long="""Create and update keys from JSON, YAML, KEY=value lines, or an export of etcd or Consul.

Without a file, or with -, it reads standard input. No key is deleted. A key that someone writes meanwhile is
skipped and reported, and so are the keys that had a lease. Look first:

$ import settings.yaml --prefix /app/ --dry-run --diff
""",
        group="kv",
        whole_name=True,
        flags=[
            text("format", "", "etcd, json, yaml or env (default: by the file's name or content)"),
            text("strip-prefix", "", "remove this from the start of each key"),
            text("prefix", "", "put this before each key"),
            text("separator", "/", "what joins the names of nested mappings"),
            switch("skip-leased", "skip the keys that had a lease, which would never expire", on=True),
            switch("allow-kubernetes", "also write Kubernetes objects, bypassing the API server"),
            switch("dry-run", "only show what would change"),
            switch("diff", "show how each value changes"),
        ],
    )
