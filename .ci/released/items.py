#!/usr/bin/env python3
"""Lists every public item of a release that can be named without types of one's own, as a Rust program.

In a checkout of the release, for each of its crates:
  cargo +nightly rustdoc -p holdfast-consensus --lib -- -Z unstable-options --output-format json
Then, with the names of all library crates: items.py target/doc consensus disk log ... >COMMIT.rs
"""
import json
import sys


def generic(generics):
    return any({"type", "const"} & p["kind"].keys() for p in generics["params"])


class Crate:
    def __init__(self, folder, crate):
        self.name = f"holdfast_{crate}"
        with open(f"{folder}/{self.name}.json", encoding="utf-8") as file:
            document = json.load(file)
        self.index = document["index"]
        self.uses, self.values, self.seen = set(), set(), set()
        self.walk(document["root"], self.name)

    def item(self, id):
        return self.index.get(str(id))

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
                    self.values.add(f"let _ = {path}::{member['name']};")
        kind = inner.get("kind")
        if isinstance(kind, dict) and "plain" in kind:
            count = len(inner["generics"]["params"])
            lifetimes = "<" + ", ".join(["'_"] * count) + ">" if count else ""
            for field in filter(None, map(self.item, kind["plain"]["fields"])):
                if field["visibility"] == "public":
                    self.values.add(f"let _ = |v: &{path}{lifetimes}| drop(&raw const v.{field['name']});")
        for variant in inner.get("variants", []):
            self.uses.add(f"use {path}::{self.item(variant)['name']} as _;")

    def module(self, path, items):
        for id in items:
            item = self.item(id)
            if not item or item["visibility"] != "public":
                continue
            use = item["inner"].get("use")
            if use is None:
                self.walk(id, f"{path}::{item['name']}")
            elif use["is_glob"]:
                target = self.item(use["id"])
                if target and "module" in target["inner"]:
                    self.module(path, target["inner"]["module"]["items"])
            else:
                self.uses.add(f"use {path}::{use['name']} as _;")
                if self.item(use["id"]):
                    self.walk(use["id"], f"{path}::{use['name']}")

    def walk(self, id, path):
        item = self.item(id)
        if item is None or (id, path) in self.seen:
            return
        self.seen.add((id, path))
        kind, inner = next(iter(item["inner"].items()))
        if path != self.name:
            self.uses.add(f"use {path} as _;")
        if kind == "module":
            self.module(path, inner["items"])
        elif kind == "function" and not generic(inner["generics"]):
            self.values.add(f"let _ = {path};")
        elif kind in ("struct", "enum"):
            self.members(path, inner)


def main(folder, crates):
    print("//! Every public item of the release that can be named without types of one's own, by `items.py`.")
    print("#![allow(warnings)]")
    for crate in crates:
        found = Crate(folder, crate)
        print(f"\nmod {crate} {{")
        print("\n".join(f"    {line}" for line in sorted(found.uses)))
        print("    fn uses() {")
        print("\n".join(f"        {line}" for line in sorted(found.values)))
        print("    }\n}")
    print("\nfn main() {}")


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
