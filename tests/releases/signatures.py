"""Writes the types and signatures in rustdoc's JSON as Rust.

A type has its name without its module, and a parameter has no name, because callers depend on neither.
"""

from collections.abc import Callable, Iterable
from typing import Any

Json = dict[str, Any]


def angled(parts: Iterable[str]) -> str:
    text = ", ".join(parts)
    return f"<{text}>" if text else ""


class Signatures:
    def __init__(self, name_of: Callable[[Json], str]) -> None:
        self.name_of = name_of

    def type(self, node: Json) -> str:
        match node:
            case {"primitive": name} | {"generic": name} | {"lifetime": name} | {"const": {"expr": name}}:
                return name
            case {"type": inner}:
                return self.type(inner)
            case {"resolved_path": path}:
                return self.path(path)
            case {"borrowed_ref": {"lifetime": lifetime, "is_mutable": is_mutable, "type": inner}}:
                return f"&{f'{lifetime} ' if lifetime else ''}{'mut ' if is_mutable else ''}{self.type(inner)}"
            case {"tuple": types}:
                return f"({', '.join(map(self.type, types))})"
            case {"slice": inner}:
                return f"[{self.type(inner)}]"
            case {"array": {"type": inner, "len": length}}:
                return f"[{self.type(inner)}; {length}]"
            case {"impl_trait": bounds}:
                return f"impl {self.bounds(bounds)}"
            case {"dyn_trait": {"traits": traits, "lifetime": lifetime}}:
                return "dyn " + " + ".join(filter(None, [*(self.path(bound["trait"]) for bound in traits), lifetime]))
            case {"function_pointer": {"sig": signature}}:
                return f"fn{self.signature(signature)}"
            case {"qualified_path": {"self_type": owner, "name": name}}:
                return f"{self.type(owner)}::{name}"
        raise ValueError(f"signatures.py cannot write the type {node}")

    def path(self, path: Json) -> str:
        match path["args"]:
            case {"parenthesized": {"inputs": inputs, "output": output}}:
                return self.name_of(path) + self.call(inputs, output)
            case {"angle_bracketed": {"args": arguments, "constraints": constraints}}:
                return self.name_of(path) + angled([*map(self.type, arguments), *map(self.constraint, constraints)])
        return self.name_of(path)

    def constraint(self, constraint: Json) -> str:
        binding = constraint["binding"]
        if "equality" in binding:
            return f"{constraint['name']} = {self.type(binding['equality'])}"
        return self.bounded(constraint["name"], binding["constraint"])

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(map(self.bound, bounds))

    def bound(self, bound: Json) -> str:
        match bound:
            case {"trait_bound": {"trait": trait, "modifier": modifier}}:
                return ("?" if modifier == "maybe" else "") + self.path(trait)
            case {"use": captures}:
                return f"use<{', '.join(name for capture in captures for name in capture.values())}>"
        return bound["outlives"]

    def bounded(self, name: str, bounds: list[Json]) -> str:
        return f"{name}: {self.bounds(bounds)}" if bounds else name

    def call(self, inputs: Iterable[Json], output: Json | None) -> str:
        return f"({', '.join(map(self.type, inputs))})" + (f" -> {self.type(output)}" if output else "")

    def signature(self, signature: Json) -> str:
        text = self.call((parameter for _, parameter in signature["inputs"]), signature["output"])
        is_method = signature["inputs"] and signature["inputs"][0][0] == "self"
        return text.replace("Self", "self", 1) if is_method else text

    def generics(self, generics: Json) -> str:
        """The parameters, followed by the bounds of a `where` clause."""
        parts = []
        for parameter in generics["params"]:
            details = parameter["kind"].get("type", {})
            default = f" = {self.type(details['default'])}" if details.get("default") else ""
            if not details.get("is_synthetic"):
                parts.append(self.bounded(parameter["name"], details.get("bounds", [])) + default)
        for predicate in generics["where_predicates"]:
            bound = predicate["bound_predicate"]
            parts.append(self.bounded(self.type(bound["type"]), bound["bounds"]))
        return angled(parts)

    def function(self, function: Json) -> str:
        qualifiers = "".join(f", {word}" for word in ("const", "async", "unsafe") if function["header"][f"is_{word}"])
        return self.signature(function["sig"]) + qualifiers + ("" if function["has_body"] else ", required")
