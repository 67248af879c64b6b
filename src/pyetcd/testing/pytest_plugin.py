"""Another name for the plugin `pytest_pyetcd`, for projects that list this one in `pytest_plugins`."""

from pytest_pyetcd import *  # noqa: F403
