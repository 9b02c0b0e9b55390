"""An mdBook preprocessor. Adds a page for each linked file outside book/src, so that its link works as on a forge."""
import json
import os
import re
import sys
from pathlib import Path

if sys.argv[1:2] == ["supports"]:
    sys.exit()
ROOT = Path(__file__).resolve().parents[1]
SRC = ROOT / "book/src"
added = {}


def relink(text, source, page):
    def replace(match):
        if not match[2]:  # code
            return match[0]
        target = (source.parent / match[2]).resolve()
        target = target if SRC in target.parents else add(target)
        return "](" + Path(os.path.relpath(target, page.parent)).as_posix()
    return re.sub(r"(?s)(`+).*?\1|\]\(([^):#\s]+)(?=[)#])", replace, text)


def add(file):
    name = file.relative_to(ROOT).as_posix()
    path = f"files/{name.removesuffix('.md')}.md"
    if name not in added:
        chapter = added[name] = dict(name=name, path=path, source_path=path, sub_items=[], parent_names=[])
        text = file.read_text(encoding="utf-8")
        listing = f"# `{name}`\n\n````{'rust,ignore' if file.suffix == '.rs' else 'text'}\n{text}````\n"
        chapter["content"] = relink(text, file, SRC / path) if file.suffix == ".md" else listing
    return SRC / path


def visit(item):
    if item.get("source_path"):
        item["content"] = relink(item["content"], SRC / item["source_path"], SRC / item["path"])
    return item


_, book = json.load(sys.stdin.buffer, object_hook=visit)
book["items"] += [{"PartTitle": "Linked files"}] + [{"Chapter": added[name]} for name in sorted(added)]
json.dump(book, sys.stdout)
