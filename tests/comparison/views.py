"""The form in which bystanders report.

A view has a set of facts for each bystander, such as {"nginx: watch": {"is silent"}}. Facts hold no times,
IDs or counts, so that equal behaviour gives equal views.
"""

from __future__ import annotations

View = dict[str, set[str]]

# Only a client's call or stream reports this. A check that passes does not, because it may hide a warning.
SERVED = "is served"
PATIENCE_SECONDS = (
    17.0  # a member gives a read up after 7 s, and it may have waited as long for the one before
)
