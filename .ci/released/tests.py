#!/usr/bin/env python3
"""Builds or runs a release's tests of `holdfast` and the client against this checkout. `.ci/api` calls it:

  tests.py build COMMIT
  tests.py run COMMIT

The tests link the libraries that `cargo test --workspace` has built, and start its node. They are compiled by rustc
directly, because cargo would build every library again for another workspace.
"""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile

ROOT = pathlib.Path(__file__).resolve().parents[2]
# The package and the root of each test binary, in the release.
SUITES = {
    "holdfast": ("net/embed", "tests/all.rs"),
    "holdfast_system": ("net/embed", "tests/system/main.rs"),
    "client": ("net/client", "tests/window.rs"),
    "client_and_node": ("net", "tests/all.rs"),
}
# The modules of the release's `net/tests` that test the client, and those whose helpers they use.
CLIENT_MODULES = ["ages", "binary", "client_transactions", "prefixes", "watch_client"]
HELPER_MODULES = ["common", "endpoints", "logins", "platform"]
# The system tests use the wall clock, and their races cannot be fixed. A broken promise fails every attempt.
RETRIES = 3
DEADLINE_SECONDS = 180
# One seed of the tutorial's simulation exercises the interface. This checkout's long tests search the others.
SEEDS = "0..1"
# Most of the tests wait more than they compute.
TESTS_PER_CORE = 2


def output_of(*command):
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout


def checkout_build():
    """The node's executable, and the file of each library that is a member or a direct dependency of the workspace."""
    metadata = json.loads(output_of("cargo", "metadata", "--format-version=1", "--filter-platform=host-tuple"))
    members = set(metadata["workspace_members"])
    usable = members.union(*(node["dependencies"] for node in metadata["resolve"]["nodes"] if node["id"] in members))
    lines = output_of("cargo", "test", "--quiet", "--workspace", "--no-run", "--message-format=json-render-diagnostics")
    artifacts = [message for message in map(json.loads, lines.splitlines()) if message["reason"] == "compiler-artifact"]
    executables = {}
    libraries = {}
    # Macros and build scripts may have their own copy of a library, with fewer features.
    for artifact in sorted(artifacts, key=lambda artifact: len(artifact["features"])):
        if artifact["package_id"] in usable and not artifact["profile"]["test"]:
            name = artifact["target"]["name"]
            if artifact["executable"]:
                executables[name] = artifact["executable"]
            libraries.update((name, file) for file in artifact["filenames"] if file.endswith(".rlib"))
    return executables["holdfast"], libraries


def keep_client_tests(folder):
    """Reduces the tests of the node to those of the client."""
    (folder / "all.rs").write_text("".join(f"mod {name};\n" for name in CLIENT_MODULES + HELPER_MODULES))
    for file in folder.glob("*.rs"):
        if file.stem in HELPER_MODULES:
            file.write_text(re.sub(r"#\[(tokio::)?test\b.*\]", "#[cfg(false)]", file.read_text()))


def build(commit, work):
    if work.exists():
        shutil.rmtree(work)
    work.mkdir(parents=True)
    subprocess.run(["tar", "-x"], cwd=work, check=True, input=output_of("git", "archive", commit, "net"))
    keep_client_tests(work / "net/tests")
    node, libraries = checkout_build()
    flags = ["--test", "--edition=2024", "--cap-lints=allow", f"-Ldependency={pathlib.Path(node).parent}/deps"]
    flags += [f"--extern={name}={file}" for name, file in libraries.items()]
    for suite, (package, root) in SUITES.items():
        environment = os.environ | {"CARGO_BIN_EXE_holdfast": node, "CARGO_MANIFEST_DIR": str(work / package)}
        subprocess.run(["rustc", *flags, work / package / root, "-o", work / suite], check=True, env=environment)
    print(f"the tests of {commit} are built; .ci/api --run runs them")


def passes(work, suite, name):
    """Runs one test in a process group of its own, and prints its output if it fails."""
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        command = [work / suite, "--exact", name]
        package, _ = SUITES[suite]
        process = subprocess.Popen(command, cwd=work / package, stdout=log, stderr=log, start_new_session=True)
        try:
            if process.wait(DEADLINE_SECONDS) == 0:
                return True
            reason = f"exit status {process.returncode}"
        except subprocess.TimeoutExpired:
            reason = f"no result within {DEADLINE_SECONDS} s"
        # A failed test can leave its nodes running.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        log.seek(0)
        print(f"{suite} {name}: {reason}\n{log.read()}", flush=True)
        return False


def tests_of(work, suite):
    if not (work / suite).exists():
        sys.exit("api: the released tests are not built; run .ci/api first")
    names = re.findall(r"(?m)^(\S+): test$", output_of(work / suite, "--list").decode())
    if not names:
        sys.exit(f"api: {suite} has no tests")
    return [(suite, name) for name in names]


def run(commit, work):
    os.environ["HOLDFAST_SEEDS"] = SEEDS
    tests = [test for suite in SUITES for test in tests_of(work, suite)]
    with concurrent.futures.ThreadPoolExecutor(TESTS_PER_CORE * int(output_of("nproc"))) as pool:
        results = list(pool.map(lambda test: passes(work, *test), tests))
    failed = [test for test, has_passed in zip(tests, results) if not has_passed]
    for suite, name in failed:
        print(f"retrying alone: {suite} {name}", flush=True)
        if not any(passes(work, suite, name) for _ in range(RETRIES)):
            sys.exit(f"api: this checkout fails a test of {commit}: {work / suite} --exact {name}")
    print(f"{len(tests)} tests of {commit} pass against this checkout, {len(failed)} of them after a retry")


if __name__ == "__main__":
    actions = {"build": build, "run": run}
    if len(sys.argv) != 3 or sys.argv[1] not in actions:
        sys.exit(__doc__)
    actions[sys.argv[1]](sys.argv[2], ROOT / "target/released-tests" / sys.argv[2])
