"""Record batches whose bytes follow from a serial number, so that a consumer can verify them all."""

import random
import struct
from collections.abc import Iterator

import wire
from crc32c import crc32c

# The number of distinct keys in a partition.
KEYS = 251
# The number of distinct fillers.
FILLERS = 4093

# The positions of fields in a batch.
LENGTH, MAGIC, CRC, ATTRIBUTES, COUNT, RECORDS = 8, 16, 17, 21, 57, 61


class Corrupt(Exception):
    """A response has bytes that no producer sent."""


class Batches:
    """Batches of one record and equal size. A value is its serial number and a random filler."""

    def __init__(self, value_bytes: int, seed: int) -> None:
        self.filler_bytes = value_bytes - 4
        self.noise = random.Random(seed).randbytes(self.filler_bytes + FILLERS)
        template = wire.batch([wire.Record(value=bytes(value_bytes), key=b"k")])
        self.size = len(template)
        # The record ends with its key, its value's length, its value and a header count of zero.
        self.serial_at = self.size - 1 - value_bytes
        key_at = self.serial_at - len(wire.varint(value_bytes)) - 1
        self.before_crc = template[:CRC]
        self.before_value = [template[ATTRIBUTES:key_at] + bytes([key]) + template[key_at + 1:self.serial_at] for key in range(KEYS)]

    def encode(self, serial: int) -> bytes:
        start = serial % FILLERS
        body = b"".join((self.before_value[serial % KEYS], serial.to_bytes(4), self.noise[start:start + self.filler_bytes], b"\0"))
        return self.before_crc + crc32c(body).to_bytes(4) + body

    def verify(self, records: bytes) -> Iterator[tuple[int, int | None]]:
        """Yields each batch's offset and serial number, which is None if compaction has emptied it."""
        at = 0
        while at + RECORDS <= len(records):
            offset, length = struct.unpack_from(">qi", records, at)
            size = LENGTH + 4 + length
            if size not in (self.size, RECORDS):
                raise Corrupt(f"the batch at offset {offset} has {size} bytes instead of {self.size}")
            batch = records[at:at + size]
            if len(batch) < size:
                # A response may end inside a batch, which consumers discard.
                return
            at += size
            if size == RECORDS:
                if any(batch[COUNT:]) or crc32c(batch[ATTRIBUTES:]).to_bytes(4) != batch[CRC:ATTRIBUTES]:
                    raise Corrupt(f"the empty batch at offset {offset} is invalid")
                yield offset, None
                continue
            serial = int.from_bytes(batch[self.serial_at:self.serial_at + 4])
            expected = self.encode(serial)
            if batch[MAGIC:] != expected[MAGIC:]:
                changed = [got for got, sent in zip(batch[MAGIC:], expected[MAGIC:]) if got != sent]
                raise Corrupt(f"{len(changed)} bytes of the batch at offset {offset} have changed, {changed.count(0)} of them to zero")
            yield offset, serial
