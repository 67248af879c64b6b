"""Recognizes the log lines with which a member reports a bug of its own, and then serves on."""

import re

OWN_FAULT = re.compile(r'(internal error|request handler failed)[^"\n]*')
