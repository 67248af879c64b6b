"""Reads the instructions of the Dockerfile."""

from pathlib import Path

CONTAINER = Path(__file__).parents[2] / "packaging" / "container"


def instructions() -> list[tuple[str, str]]:
    text = (CONTAINER / "Dockerfile").read_text()
    lines = "\n".join(line for line in text.splitlines() if not line.startswith("#")).replace("\\\n", " ")
    return [
        (word, rest.strip()) for word, rest in (line.split(" ", 1) for line in lines.splitlines() if line)
    ]


def of_the_image(name: str) -> list[str]:
    """The last stage's."""
    found = instructions()
    last = max(at for at, (word, _) in enumerate(found) if word == "FROM")
    return [rest for word, rest in found[last:] if word == name]
