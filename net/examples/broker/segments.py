"""The records of one partition: segments, an index for each, and retention.

A record is a line. The segment `00000000000000000020.log` starts at offset 20, and its `.index` has the position of
each record. Segment boundaries depend only on offsets, so two copies of the same records have the same segment files.
"""

import os
import re
import struct
from pathlib import Path

SEGMENT_RECORDS = 10
POSITION = struct.Struct(">Q")


def sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


class Log:
    """The records from offset `start` up to `end`. It never creates its directory, which the node may remove."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.declaration = directory / "holdfast-ignore"
        declared = self.declaration.read_text() if self.declaration.exists() else ""
        self.start = max(map(int, re.findall(r"^before (\d+)\.log$", declared, re.MULTILINE)), default=0)
        self.end = self.start
        self._remove_before(self.start)
        for segment in sorted(directory.glob("*.log")):
            self._recover(segment)
        sync(directory)

    def _segment(self, offset: int) -> Path:
        return self.directory / f"{offset - offset % SEGMENT_RECORDS:020}.log"

    def _recover(self, segment: Path) -> None:
        """Removes a torn last record, which was never acknowledged, and rebuilds the index."""
        if int(segment.stem) != self.end:
            raise OSError(f"{self.directory} lacks the record at offset {self.end}")
        index = bytearray()
        position = 0
        for record in segment.read_bytes().split(b"\n")[:-1]:
            index += POSITION.pack(position)
            position += len(record) + 1
            self.end += 1
        os.truncate(segment, position)
        sync(segment)
        segment.with_suffix(".index").write_bytes(index)

    def append(self, record: str) -> None:
        """Stores a record durably. After an error, open the log again."""
        segment = self._segment(self.end)
        with segment.open("ab") as file:
            position = file.tell()
            file.write(f"{record}\n".encode())
            file.flush()
            os.fsync(file.fileno())
        if position == 0:
            sync(self.directory)
        with segment.with_suffix(".index").open("ab") as index:
            index.write(POSITION.pack(position))
        self.end += 1

    def read(self, first: int) -> list[str]:
        """Returns the records from `first` to the end of its segment."""
        if first == self.end:
            return []
        segment = self._segment(first)
        index = segment.with_suffix(".index").read_bytes()
        (position,) = POSITION.unpack_from(index, first % SEGMENT_RECORDS * POSITION.size)
        return segment.read_bytes()[position:].decode().split("\n")[:-1]

    def retain_from(self, offset: int) -> None:
        """Removes the segments that end before `offset`."""
        start = offset - offset % SEGMENT_RECORDS
        if start > self.start:
            self._remove_before(start)

    def _remove_before(self, start: int) -> None:
        """Declares the removal durably first. Otherwise the nodes would take it for a loss of records."""
        temporary = self.declaration.with_suffix(".tmp")
        temporary.write_text(f"*.index\n*.tmp\nbefore {self._segment(start).name}\n")
        sync(temporary)
        temporary.replace(self.declaration)
        sync(self.directory)
        self.start = start
        self.end = max(self.end, start)
        for path in [*self.directory.glob("*.log"), *self.directory.glob("*.index")]:
            if int(path.stem) < start:
                path.unlink()
