#!/usr/bin/env python3
"""Checks the description of the API that a node serves: openapi.py URL

It must be valid OpenAPI, and true: every operation is called as its examples say, and what comes back must
have the status and the schema that the description gives. Needs openapi-spec-validator from PyPI.
"""
import json
import sys
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

from jsonschema import Draft202012Validator
from openapi_spec_validator import OpenAPIV31SpecValidator

# What is made first can be read; what is deleted last could be read before.
ORDER = ["put", "post", "patch", "get", "delete"]
# Nobody can say what became of the incarnation in the example.
UNSURE = ["/v1/confirm"]
# They answer nobody before there is an administrator: here their errors are checked.
GUARDED = ("/v1/users", "/v1/roles", "/v1/tokens", "/v1/access")
# Only members may call them, so they must reject this script.
MEMBERS_ONLY = ("/v1/repair/compare", "/v1/repair/uncovered")
# They change a partition that has an owner, or moves, and need others that take it: here their errors are checked.
PLACED = ("/v1/partitions/", "/v1/nodes/")
# It gives up all streams, and needs the number of their group: here its error is checked.
ABANDON = ("/v1/streams", "delete")
# The topics that the examples of links take for granted.
LINKED = ["payments", "retries"]
# Numbers that an example has from an earlier answer.
HANDED_OUT = {"fence": None, "attachment": None}


def call(method, url, body):
    try:
        with urlopen(Request(url, data=body, method=method.upper()), timeout=10) as answer:
            kind = answer.headers.get_content_type()
            # A stream of events has no end.
            return answer.status, kind, b"" if kind == "text/event-stream" else answer.read()
    except HTTPError as error:
        return error.code, error.headers.get_content_type(), error.read()


def wrong(base, document, path, method):
    """Calls an operation; why its answer is not the one that is described, if it is not."""
    operation = document["paths"][path][method]
    for parameter in operation["parameters"]:
        if parameter["in"] == "path":
            path = path.replace("{%s}" % parameter["name"], quote(parameter["example"]))
    if (path, method) == ("/v1/kv", "delete"):
        path += "?prefix=drafts/"
    body = None
    for kind, media in operation.get("requestBody", {}).get("content", {}).items():
        example = media["example"]
        if isinstance(example, dict):
            example = {field: HANDED_OUT.get(field, value) for field, value in example.items()}
        body = (json.dumps(example) if kind == "application/json" else example).encode()
    status, kind, answer = call(method, base + path, body)
    print(f"{status} {method.upper()} {path}")
    if path in MEMBERS_ONLY and status != 403:
        return "it does not reject a caller that is no member"
    refused = path in MEMBERS_ONLY or status == 401 and path.startswith(GUARDED)
    refused = refused or status in (400, 404, 409) and path.startswith(PLACED)
    refused = refused or status == 400 and (path, method) == ABANDON
    if status >= 400 and path not in UNSURE and not refused:
        return f"the example fails: {answer.decode()}"
    described = operation["responses"].get(str(status), operation["responses"]["default"])
    media = described.get("content", {}).get(kind)
    if media is None:
        return f"{kind} is not described"
    if kind != "application/json":
        return None
    if status == 201:
        HANDED_OUT.update((field, value) for field, value in json.loads(answer).items() if field in HANDED_OUT)
    schema = {**media["schema"], "components": document["components"]}
    errors = Draft202012Validator(schema).iter_errors(json.loads(answer))
    return "; ".join(f"{error.json_path}: {error.message}" for error in errors) or None


def main(base):
    with urlopen(base + "/v1/openapi.json", timeout=10) as answer:
        document = json.load(answer)
    OpenAPIV31SpecValidator(document).validate()
    operations = [(path, method) for path, methods in document["paths"].items() for method in methods]
    operations.sort(key=lambda operation: ORDER.index(operation[1]))
    # A remote stays as long as it is fed, and a stream takes its consumers along.
    last = [("/v1/remotes/{name}", "delete"), ("/v1/streams/{name}", "delete")]
    operations.sort(key=lambda operation: operation in last)
    for name in LINKED:
        call("post", base + "/v1/topics", json.dumps({"name": name, "partitions": 1}).encode())
    faults = 0
    for path, method in operations:
        why = wrong(base, document, path, method)
        if why:
            faults += 1
            print(f"  {why}")
    print(f"{len(operations)} operations are described, and {faults} answer something else")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
