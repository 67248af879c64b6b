"""MkDocs hooks that add the generated reference pages and complete the menu.

A page in `docs/` that mkdocs.yml does not list appears under "More", so adding a page needs only one file.
"""

from __future__ import annotations

import sys
from importlib.util import find_spec
from pathlib import Path
from unittest.mock import MagicMock

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files

sys.path[:0] = [str(Path(__file__).parent), str(Path(__file__).parents[1] / "src")]
# The modules that the reference describes import the crate, but no page shows anything of it. So a clone need
# not build it for the site.
if find_spec("pyetcd._native") is None:
    sys.modules["pyetcd._native"] = MagicMock()

from reference import pages  # noqa: E402


def on_config(config: MkDocsConfig) -> MkDocsConfig:
    assert config.nav is not None
    docs = Path(config.docs_dir)
    named = set(_paths(config.nav))
    others = sorted(str(path.relative_to(docs)) for path in docs.rglob("*.md"))
    more = [path for path in others if path not in named]
    if more:
        config.nav.append({"More": more})
    return config


def _paths(nav: object) -> list[str]:
    if isinstance(nav, str):
        return [nav]
    if isinstance(nav, dict):
        nav = list(nav.values())
    return [path for part in nav for path in _paths(part)] if isinstance(nav, list) else []


def on_files(files: Files, config: MkDocsConfig) -> Files:
    for path, text in pages().items():
        files.append(File.generated(config, path, content=text))
    return files
