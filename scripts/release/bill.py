"""Writes the list of components as a bill of materials in CycloneDX's JSON."""

from __future__ import annotations

import uuid

from cyclonedx.contrib.license.factories import LicenseFactory
from cyclonedx.model import component as model
from cyclonedx.model.bom import Bom
from cyclonedx.output.json import JsonV1Dot6
from packageurl import PackageURL

from release import components, tarball
from release.components import OWN, Component
from release.project import DIST

BILL = DIST / f"{tarball.NAME}.cdx.json"


def build() -> None:
    """List the contents of the tarball, which are also those of the Debian package and the image."""
    (runtime,) = tarball.FOLDER.glob("lib/pyetcd/[0-9]*")
    BILL.write_text(cyclonedx(components.of_runtime(runtime)), "utf-8")


def cyclonedx(bundled: list[Component]) -> str:
    """The same components give the same text."""
    bom = Bom(components=[_entry(each) for each in bundled])
    bom.metadata.component = _entry(OWN, kind=model.ComponentType.APPLICATION)
    bom.metadata.timestamp = None
    names = " ".join(f"{each.purl or each.name}@{each.version}" for each in (OWN, *bundled))
    bom.serial_number = uuid.uuid5(uuid.NAMESPACE_URL, f"{BILL.name} {names}")
    bom.register_dependency(bom.metadata.component, bom.components)
    return JsonV1Dot6(bom).output_as_string(indent=1)


def _entry(
    component: Component, within: str = "", kind: model.ComponentType = model.ComponentType.LIBRARY
) -> model.Component:
    reference = within + (component.purl or component.name)
    return model.Component(
        name=component.name,
        version=component.version or None,
        type=kind,
        bom_ref=reference,
        purl=PackageURL.from_string(component.purl) if component.purl else None,
        licenses=[LicenseFactory().make_from_string(component.licence)] if component.licence else [],
        components=[_entry(part, f"{reference} > ") for part in component.parts],
    )
