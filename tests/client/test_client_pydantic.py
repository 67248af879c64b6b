"""Typed settings take a pydantic model as well as a dataclass."""

import pydantic

from pyetcd.client.models import Model


class Limits(pydantic.BaseModel):
    size: int = pydantic.Field(1, gt=0, alias="Size")
    hosts: list[str] = []
    note: str = ""


def test_a_pydantic_model_gets_text_or_json_and_names_what_it_refuses():
    model = Model(Limits)
    good = {"size": b"2", "hosts": b'["a"]', "note": b"[1]"}
    assert model.build(good) == Limits(Size=2, hosts=["a"], note="[1]")
    values, reasons = model.settle(good, {"size": b"0", "hosts": b"[1]", "note": b"new"}, ())
    assert (values, set(reasons)) == (good | {"note": b"new"}, {"size", "hosts"})
