"""The package still has the public API of each release. It needs no node.

    python test_released.py    prints the API of the package that this Python has

released.txt has that output of all releases, and never loses a line. Each line is a fact on which a program may rely.
A removal or a change takes a fact away. A new name, a new optional parameter or a wider annotation only adds facts.
"""
import dataclasses
import importlib
import inspect
import types
import typing
import unittest
from datetime import timedelta
from pathlib import Path
from unittest import mock

import latchd
import latchd.testing

PROTOCOLS = ("__enter__", "__exit__", "__aenter__", "__aexit__", "__iter__", "__next__", "__call__")
# Only the package makes these, so their constructors are private.
RESULTS = ("AsyncGrant", "AsyncLock", "Election", "Grant", "Lock")
PROTOS = ("latch", "cluster")


def public(value):
    return [name for name in dir(value) if not name.startswith("_")]


def name_of(kind):
    """The public name of a type. None for a private class."""
    if not isinstance(kind, type):
        return str(kind)
    if kind.__module__.partition(".")[0] == "latchd":
        return kind.__name__ if getattr(latchd, kind.__name__, None) is kind else None
    return None if kind is typing.Generic else kind.__name__


def alternatives(kind):
    """The types of an annotation, without their arguments."""
    kinds = typing.get_args(kind) if typing.get_origin(kind) in (typing.Union, types.UnionType) else (kind,)
    return [typing.get_origin(one) or one for one in kinds]


def constant(value):
    if dataclasses.is_dataclass(value):
        return f"a {type(value).__name__}"
    return repr(int(value) if isinstance(value, float) and value.is_integer() else value)


def function_facts(function):
    hints = typing.get_type_hints(function)
    parameters = list(inspect.signature(function).parameters.values())[1:]
    named = [one for one in parameters if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)]
    yield f"requires ({', '.join(one.name for one in named if one.default is one.empty)})"
    for position, one in enumerate(named, 1):
        if one.kind != one.KEYWORD_ONLY:
            yield f"takes {one.name} at position {position}"
        if one.kind != one.POSITIONAL_ONLY:
            yield f"takes {one.name}=" + ("" if one.default is one.empty else constant(one.default))
        for kind in alternatives(hints.get(one.name)):
            narrower = [known for known in (list, tuple, str) if isinstance(kind, type) and issubclass(known, kind)]
            yield from (f"accepts {name_of(known)} for {one.name}" for known in (kind, *narrower))
    first, *others = alternatives(hints.get("return"))
    # A subclass may take the place of a result.
    for kind in (first, *getattr(first, "__mro__", ())[1:-1]):
        if name_of(kind):
            yield "returns " + " | ".join(sorted(map(name_of, (kind, *others))))


def member_facts(owner, name):
    member = inspect.getattr_static(owner, name)
    if isinstance(member, property):
        yield "is an attribute"
        # The name of a type variable, such as ~G, is private.
        yield from (fact for fact in function_facts(member.fget) if fact.startswith("returns") and "~" not in fact)
    elif inspect.isfunction(member):
        yield "is a coroutine function" if inspect.iscoroutinefunction(member) else "is a method"
        if name not in PROTOCOLS:
            yield from function_facts(member)
    elif isinstance(member, int | float | str | tuple):
        yield f"is {constant(member)}"


def class_facts(name, kind):
    yield f"{name} is a class"
    yield from (f"{name} is a {name_of(base)}" for base in kind.__mro__[1:-1] if name_of(base))
    members = public(kind) + [one for one in PROTOCOLS if hasattr(kind, one)] + ["__init__"] * (name not in RESULTS)
    for member in members:
        yield from (f"{name}.{member} {fact}" for fact in member_facts(kind, member))
    if issubclass(kind, Exception):
        error = kind("text", "word")
        yield f"{name}('text', 'word') has the text {str(error)!r} and the reason {getattr(error, 'reason', None)!r}"
    if dataclasses.is_dataclass(kind):
        yield from (f"{name} has the field {field.name}" for field in dataclasses.fields(kind))
        yield f"{name} has eq={kind.__dataclass_params__.eq} and frozen={kind.__dataclass_params__.frozen}"


def message_facts(module):
    file = module.DESCRIPTOR
    for name in public(module):
        if isinstance(value := getattr(module, name), int):
            yield f"{name} is {value}"
    yield from (f"{name} is an enum" for name in file.enum_types_by_name if hasattr(module, name))
    for name, message in file.message_types_by_name.items():
        yield f"{name} is the message {getattr(module, name).DESCRIPTOR.full_name}"
        for field in message.fields:
            kind = field.message_type or field.enum_type
            is_list = hasattr(getattr(getattr(module, name)(), field.name), "extend")
            yield (f"{name}.{field.name} is field {field.number}, {kind.name if kind else f'type {field.type}'}"
                   + ", repeated" * is_list + ", with presence" * field.has_presence)


class Channel:
    """Gives a stub the description of each call in the place of the call."""

    def __getattr__(self, kind):
        def describe(path, request_serializer, response_deserializer, **_):
            return f"{kind} {path} -> {type(response_deserializer(b'')).__name__}"

        return describe


def stub_facts(module):
    for name in public(module):
        value = getattr(module, name)
        if inspect.isfunction(value):
            yield f"{name}{inspect.signature(value)}"
        elif name.endswith("Stub"):
            yield from (f"{name}.{method} calls {call}" for method, call in vars(value(Channel())).items())
        elif inspect.isclass(value):
            yield from (f"{name}.{method}{inspect.signature(getattr(value, method))}" for method in public(value))


def facts():
    found = set()
    for name in latchd.__all__:
        if inspect.isclass(kind := getattr(latchd, name, None)):
            found.update(class_facts(name, kind))
    found.update(class_facts("testing.Server", latchd.testing.Server))
    for proto in PROTOS:
        for name, describe in ((f"v1.{proto}_pb2", message_facts), (f"v1.{proto}_pb2_grpc", stub_facts)):
            found.update(f"{name}.{fact}" for fact in describe(importlib.import_module(f"latchd.{name}")))
    if Path(latchd.__file__).with_name("py.typed").exists():
        found.add("py.typed exists")
    return found


def broken():
    released = Path(__file__).with_name("released.txt").read_text().splitlines()
    return sorted(set(released) - facts())


class ReleasedAPI(unittest.TestCase):
    maxDiff = None

    def test_every_released_fact_holds(self):
        self.assertEqual(broken(), [])

    def test_a_change_is_noticed(self):
        def renamed(self, latch: str) -> latchd.LatchState: ...
        def longer(self, name: str, more: int) -> latchd.LatchState: ...
        def narrower(self, name: bytes) -> latchd.LatchState: ...
        def optional(self, name: str) -> latchd.LatchState | None: ...
        async def awaited(self, name: str) -> latchd.LatchState: ...

        wire, stubs = (importlib.import_module(f"latchd.v1.latch_{name}") for name in ("pb2", "pb2_grpc"))
        changes = {
            "Client.get takes name=": mock.patch.object(latchd.Client, "get", renamed),
            "Client.get requires (name)": mock.patch.object(latchd.Client, "get", longer),
            "Client.get accepts str for name": mock.patch.object(latchd.Client, "get", narrower),
            "Client.get returns LatchState": mock.patch.object(latchd.Client, "get", optional),
            "Client.get is a method": mock.patch.object(latchd.Client, "get", awaited),
            "Client.latch takes ttl=10": mock.patch.dict(inspect.unwrap(latchd.Client.latch).__kwdefaults__, ttl=5),
            "Grant.token is an attribute": mock.patch.object(latchd.Grant, "token", None),
            "Grant.__exit__ is a method": mock.patch.object(latchd.Grant, "__exit__", None),
            "Busy is a TimeoutError": mock.patch.object(latchd, "Busy", type("Busy", (latchd.LatchError,), {})),
            "Closed is a LatchError": mock.patch.object(latchd, "__all__", ["Client"]),
            "v1.latch_pb2.CAUSE_EVICTED is 5": mock.patch.object(wire, "CAUSE_EVICTED", 6),
            "v1.latch_pb2_grpc.add_LatchServiceServicer_to_server(servicer, server)":
                mock.patch.object(stubs, "add_LatchServiceServicer_to_server", None),
        }
        for fact, change in changes.items():
            with self.subTest(fact), change:
                self.assertIn(fact, broken())

    def test_an_addition_passes(self):
        def get(self, name: str | bytes, *, timeout: float | timedelta = 1) -> latchd.LatchState: ...

        before = broken()
        with mock.patch.object(latchd.Client, "get", get), mock.patch.object(latchd.Client, "peek", get, create=True):
            self.assertEqual(broken(), before)


if __name__ == "__main__":
    print(*sorted(facts()), sep="\n")
