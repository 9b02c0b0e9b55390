#!/usr/bin/env python3
"""Adds a release's public items to `items.rs`: every item that can be named without types of one's own.

In a checkout of the release, for each library crate, internal ones included:
  cargo +nightly rustdoc -p holdfast-consensus --lib --all-features -- -Z unstable-options --output-format json
Then, with the names of the public crates only: items.py target/doc holdfast consensus disk log ...

An item of an internal crate is listed under the path by which a public crate re-exports it. Nothing is ever removed.
"""
import functools
import json
import pathlib
import sys

LIST = pathlib.Path(__file__).with_name("items.rs")


def generic(generics):
    return any({"type", "const"} & p["kind"].keys() for p in generics["params"])


@functools.cache
def document(folder, name):
    return json.loads(pathlib.Path(folder, f"{name}.json").read_text(encoding="utf-8"))


class Crate:
    """Walks one crate's documentation, and adds a line for each item to `lines`."""

    def __init__(self, folder, name, public, lines):
        self.folder, self.public, self.lines, self.seen = folder, public, lines, set()
        self.document = document(folder, name)

    def item(self, id):
        return self.document["index"].get(str(id))

    def origin(self, id):
        """The crate that defines a re-exported item, and its id there. Public crates list their own items."""
        if self.item(id):
            return self, id
        wanted = self.document["paths"].get(str(id))
        if not wanted or not wanted["path"][0].startswith("holdfast_") or wanted["path"][0] in self.public:
            return self, None
        crate = Crate(self.folder, wanted["path"][0], self.public, self.lines)
        is_same = lambda it: (it["path"], it["kind"]) == (wanted["path"], wanted["kind"])
        return crate, next((id for id, it in crate.document["paths"].items() if is_same(it)), None)

    def members(self, path, inner):
        """Inherent methods and constants, fields and variants of a type without parameters."""
        if generic(inner["generics"]):
            return
        blocks = [self.item(id)["inner"]["impl"] for id in inner["impls"] if self.item(id)]
        for block in blocks:
            if block["trait"] is not None or generic(block["generics"]):
                continue
            for member in filter(None, map(self.item, block["items"])):
                function = member["inner"].get("function")
                named = "assoc_const" in member["inner"] or function and not generic(function["generics"])
                if member["visibility"] == "public" and named:
                    self.lines.add(f"let _ = {path}::{member['name']};")
        kind = inner.get("kind")
        if isinstance(kind, dict) and "plain" in kind:
            count = len(inner["generics"]["params"])
            lifetimes = "<" + ", ".join(["'_"] * count) + ">" if count else ""
            for field in filter(None, map(self.item, kind["plain"]["fields"])):
                if field["visibility"] == "public":
                    self.lines.add(f"let _ = |v: &{path}{lifetimes}| drop(&raw const v.{field['name']});")
        for variant in inner.get("variants", []):
            self.lines.add(f"use {path}::{self.item(variant)['name']} as _;")

    def module(self, path, items):
        for id in items:
            item = self.item(id)
            if not item or item["visibility"] != "public" or item["name"] == "doctests":
                continue
            use = item["inner"].get("use")
            if use is None:
                self.walk(id, f"{path}::{item['name']}")
            elif use["is_glob"]:
                crate, origin = self.origin(use["id"])
                target = crate.item(origin)
                if target and "module" in target["inner"]:
                    crate.module(path, target["inner"]["module"]["items"])
            else:
                self.lines.add(f"use {path}::{use['name']} as _;")
                crate, origin = self.origin(use["id"])
                crate.walk(origin, f"{path}::{use['name']}")

    def walk(self, id, path):
        item = self.item(id)
        if item is None or (id, path) in self.seen:
            return
        self.seen.add((id, path))
        kind, inner = next(iter(item["inner"].items()))
        self.lines.add(f"use {path} as _;")
        if kind == "module":
            self.module(path, inner["items"])
        elif kind == "function" and not generic(inner["generics"]):
            self.lines.add(f"let _ = {path};")
        elif kind in ("struct", "enum"):
            self.members(path, inner)


def listed():
    """The lines of each crate in the present list."""
    crates = {}
    for line in map(str.strip, LIST.read_text(encoding="utf-8").splitlines()):
        if line.startswith("mod "):
            lines = crates.setdefault(line.split()[1], set())
        elif line.startswith(("use ", "let ")):
            lines.add(line)
    return crates


def main(folder, names):
    crates, public = listed(), [name if name == "holdfast" else f"holdfast_{name}" for name in names]
    for name, library in zip(names, public):
        crate = Crate(folder, library, public, crates.setdefault(name, set()))
        crate.module(library, crate.item(crate.document["root"])["inner"]["module"]["items"])
    text = ["//! Every public item of every release that can be named without types of one's own, by `items.py`."]
    text.append("#![allow(warnings)]")
    for name, lines in crates.items():
        text += [f"\nmod {name} {{", *(f"    {line}" for line in sorted(lines) if line.startswith("use "))]
        text += ["    fn uses() {", *(f"        {line}" for line in sorted(lines) if line.startswith("let ")), "    }\n}"]
    LIST.write_text("\n".join(text) + "\n\nfn main() {}\n", encoding="utf-8")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
