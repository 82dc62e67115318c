"""A job reads a Pydantic model back from its payload."""

import json
from dataclasses import dataclass, make_dataclass
from datetime import datetime
from typing import Annotated, Any

import pytest
from pydantic import (
    AfterValidator,
    AliasChoices,
    AliasPath,
    BaseModel,
    ConfigDict,
    Field,
    Json,
    RootModel,
    SecretStr,
    TypeAdapter,
    computed_field,
    create_model,
    model_validator,
)
from pydantic.alias_generators import to_camel
from pydantic.dataclasses import dataclass as pydantic_dataclass

from campanile.payload import dumps

CAMEL = ConfigDict(alias_generator=to_camel)


def model(config: Any = None, **fields: Any) -> Any:
    return create_model("Model", __config__=config, **fields)


def with_id(config: Any = None, **options: Any) -> Any:
    return model(config, order_id=(int, Field(0, **options)))


def data_class(config: Any = None, **fields: Any) -> Any:
    annotations = {name: kind for name, (kind, _) in fields.items()}
    defaults = {name: default for name, (_, default) in fields.items()}
    return pydantic_dataclass(type("Data", (), {"__annotations__": annotations, **defaults}), config=config)


@dataclass
class Line:
    unit_price: int = 0


class Total(BaseModel):  # type: ignore[misc]
    model_config = ConfigDict(extra="forbid")
    price: int

    @computed_field  # type: ignore[untyped-decorator]
    def doubled(self) -> int:
        return 2 * self.price


class Lenient(Total):
    model_config = ConfigDict(extra="ignore")


class Translating(BaseModel):  # type: ignore[misc]
    order_id: int = Field(alias="id")

    @model_validator(mode="before")  # type: ignore[untyped-decorator]
    @classmethod
    def accept_name(cls, data: Any) -> Any:
        return {"id": data.get("order_id"), **data}


Camel = with_id(CAMEL)
Split = data_class(order_id=(int, Field(0, validation_alias="in", serialization_alias="out")))
Named = with_id({**CAMEL, "populate_by_name": True})


@pytest.mark.parametrize(
    ("kind", "data"),
    [
        (Camel, {"orderId": 7}),
        (model(order_id=(int, Field(alias="id"))), {"id": 7}),
        (with_id(validation_alias="in", serialization_alias="out"), {"in": 7}),
        (with_id({"serialize_by_alias": True}, validation_alias="in", serialization_alias="out"), {"in": 7}),
        (with_id({"serialize_by_alias": True}, serialization_alias="out"), {"order_id": 7}),
        (with_id(validation_alias=AliasChoices("id", "number")), {"id": 7}),
        (with_id(validation_alias=AliasPath("order", "ids", 1)), {"order": {"ids": [None, 7]}}),
        (
            model(all=(dict[str, list[Camel]], ...), one=(Named, ...)),  # type: ignore[valid-type]
            {"all": {"a": [{"orderId": 7}]}, "one": {"order_id": 8}},
        ),
        (RootModel[list[Camel]], [{"orderId": 7}]),  # type: ignore[valid-type]
        (model(CAMEL, line=(Line, ...)), {"line": {"unitPrice": 7}}),
        (model({**CAMEL, "extra": "allow"}, order_id=(int, 0)), {"orderId": 7, "other_key": 8}),
        (Total, {"price": 7}),
        (data_class(CAMEL, order_id=(int, 0)), {"orderId": 7}),
        (data_class(order_id=(int, Field(0, alias="id"))), {"id": 7}),
        (data_class({**CAMEL, "populate_by_name": True}, order_id=(int, 0)), {"order_id": 7}),
        (data_class(order_id=(int, Field(0, validation_alias=AliasPath("ids", 0)))), {"ids": [7]}),
        (Split, {"in": 7}),
        (model(parts=(list[Split], ...)), {"parts": [{"in": 7}]}),  # type: ignore[valid-type]
        (data_class(CAMEL, first_part=(Camel, None)), {"firstPart": {"orderId": 7}}),
        (model(raw=(Json[list[int]], ...)), {"raw": "[7]"}),
        (model(raw=(Json[Camel], ...)), {"raw": '{"orderId":7}'}),
        (model(raw=(Json, Field(validation_alias="in"))), {"in": "[7]"}),
        (data_class(CAMEL, raw_ids=(Json, None)), {"rawIds": "[7]"}),
    ],
)
def test_a_model_is_written_as_it_reads(kind: Any, data: object) -> None:
    assert json.loads(dumps(TypeAdapter(kind).validate_python(data))) == data


@pytest.mark.parametrize("create", [model, data_class])
def test_a_strict_class_reads_its_payload_as_json(create: Any) -> None:
    kind = create({**CAMEL, "strict": True}, due_at=(datetime, None), raw_ids=(Json, None))
    value = kind(dueAt=datetime(2026, 1, 1), rawIds="[7]")
    payload = json.loads(dumps(value))
    assert TypeAdapter(kind).validate_json(json.dumps(payload)) == value


def test_a_json_field_is_readable_although_a_validator_changes_another_field() -> None:
    kind = model(raw=(Json, ...), count=(Annotated[int, AfterValidator(lambda count: count + 1)], ...))
    assert json.loads(dumps(kind(raw="[7]", count=0))) == {"raw": "[7]", "count": 1}


def test_a_standard_dataclass_keeps_the_fields_that_it_adds_to_one_of_pydantic() -> None:
    kind = make_dataclass("Extended", [("note", str, "")], bases=(data_class(order_id=(int, 0)),))
    assert json.loads(dumps(kind(7, "a"))) == {"order_id": 7, "note": "a"}


@pytest.mark.parametrize(
    "value",
    [
        Named(orderId=7),
        Camel(),
        with_id(serialization_alias="out")(order_id=7),
        with_id(validation_alias=AliasChoices("id", "order_id"))(id=7),
        Translating(id=7),
        Lenient(price=7),
    ],
)
def test_a_model_that_reads_its_field_names_keeps_them(value: Any) -> None:
    assert json.loads(dumps(value)) == value.model_dump(mode="json")


def test_a_secret_is_not_stored() -> None:
    assert dumps(model(CAMEL, api_key=(SecretStr, ...))(apiKey="secret")) == '{"apiKey": "**********"}'
