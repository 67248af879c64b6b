"""Draws on the whole terminal with curses, and restores the terminal afterwards, even after an error.

Only `Screen` imports curses, so everything else works in a Python that lacks it.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Sequence

Line = tuple[str, str]  # style and text

PLAIN, STRONG, TITLE, BAD = "plain", "strong", "title", "bad"


class NoScreen(Exception):
    """There is no terminal that can be drawn on. The message says why."""


class Screen:
    """A context manager that takes over the terminal. Entering it raises NoScreen if that is impossible."""

    _drawn = (0, 0)  # the size at the last draw

    def __enter__(self) -> Screen:
        if not (sys.stdin.isatty() and sys.stdout.isatty()):
            raise NoScreen("standard input and output are not a terminal")
        try:
            import curses

            for name in ("COLUMNS", "LINES"):
                os.environ.pop(name, None)  # curses would use them even after a resize
            curses.setupterm()  # raises an error where initscr would end the program
        except ImportError:
            raise NoScreen("this Python has no curses") from None
        except curses.error as error:
            raise NoScreen(str(error)) from None
        if curses.tigetstr("cup") is None:
            raise NoScreen("the terminal cannot move its cursor")
        self._window = curses.initscr()
        try:
            curses.noecho()
            curses.cbreak()
            self._window.keypad(True)
            self._styles = {PLAIN: 0, STRONG: curses.A_BOLD, TITLE: curses.A_REVERSE, BAD: curses.A_BOLD}
            if curses.has_colors():
                curses.start_color()
                curses.use_default_colors()
                curses.init_pair(1, curses.COLOR_RED, -1)
                self._styles[BAD] |= curses.color_pair(1)
            curses.curs_set(0)
        except curses.error:
            pass  # the terminal cannot hide its cursor or has no colours
        except BaseException:
            curses.endwin()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        import curses

        curses.endwin()

    def size(self) -> tuple[int, int]:
        """Return the number of columns and rows."""
        rows, columns = self._window.getmaxyx()
        return columns, rows

    def draw(self, lines: Sequence[Line]) -> None:
        """Replace the screen's contents with these lines, which must fit."""
        import curses

        encoding = self._window.encoding
        if self.size() == self._drawn:
            self._window.erase()
        else:
            self._window.clear()  # a resized terminal rearranges its contents
        self._drawn = self.size()
        for at, (style, text) in enumerate(lines):
            shown = text.encode(encoding, "replace").decode(encoding)
            try:
                self._window.addstr(at, 0, shown, self._styles[style])
            except curses.error:
                pass  # curses raises this for the last cell, and if the screen has just shrunk
        self._window.refresh()

    def key(self, seconds: float) -> str:
        """Wait up to `seconds` for an ASCII character. Return "" after a timeout or a resize."""
        began = time.monotonic()
        self._window.timeout(max(0, int(seconds * 1000)))
        code = self._window.getch()
        if code < 0:  # a closed terminal returns this at once, so avoid a busy loop
            time.sleep(max(0.0, began + seconds - time.monotonic()))
        return chr(code) if 0 <= code < 0x80 else ""
