"""Queues and sends a response that is large or that the socket could not take at once.

Consecutive heap parts are sent with one sendmsg. A large slice is sent with sendfile, after a header with
MSG_MORE; from THREAD_BYTES_MIN, such slices go to a sender thread (`bulk_send`). A small slice is copied
through the loop's staging buffer. What the socket does not accept of it is read again later, which is cheaper
than a buffer per connection. Under TLS all slices are copied, from the same size on a sender thread too
(`copied_send`).

Only verified bytes are sent (F48). A fetch has made sure of that, but the check can expire and pages can
leave the page cache while a response is sent. `ColdReads` then loads and verifies the next piece, while the
loop continues (F44). A response that has begun cannot report an error, so a corrupt batch closes the
connection, and the next fetch finds it.

Every slice is released exactly once: when it is sent or copied, or by `discard`.
"""

import errno
from collections import deque
from collections.abc import Callable, Sequence
from enum import Enum, auto
from itertools import islice, takewhile

from barnabas.net.bulk_send import BulkSend
from barnabas.net.contracts import Part, ThreadedSend, Transport
from barnabas.net.copied_send import CopiedSend
from barnabas.net.output_counters import OutputCounters
from barnabas.net.slice_copy import SliceError, copy_head, cut_error
from barnabas.system.cold_reads import ColdReads
from barnabas.system.disk import Buffer
from barnabas.system.region import GUARD_PIECE_BYTES, FileSlice, LeasedFile
from barnabas.system.worker import RunBlocking

SHARED_TURN_BYTES = 256 * 1024
"""What one connection may send per loop iteration while there are small responses too: 0.1 to 0.2 ms. With 1
MiB, a bulk reader doubled the p99 of a small fetch.
"""

BULK_TURN_BYTES = 1024 * 1024
"""Replaces SHARED_TURN_BYTES when there are no small responses. Longer sends cost a fifth less per byte."""

THREAD_BYTES_MIN = 512 * 1024
"""Below this much, waking a sender thread costs about as much as sending."""

THREAD_TURN_BYTES = 4 * 1024 * 1024
"""What a sender thread sends for one connection before it serves the next."""

JOIN_BYTES_MAX = 64 * 1024
"""Up to this size parts are joined and sent by one call; joining 128 KiB costs four times a sendmsg."""

COLD_PIECE_BYTES = 1024 * 1024
"""How much of a cold slice is read at once: one disk wait for several iterations of sending."""

COPY_ALL = 2**62
"""A zero-copy threshold that no slice reaches."""

_GATHER_PARTS_MAX = 64
"""Parts of one sendmsg. More would not send faster, and the kernel refuses more than 1024."""

_SOCKET_ERRNOS = frozenset(
    (
        errno.EPIPE,
        errno.ECONNRESET,
        errno.ECONNABORTED,
        errno.ENOTCONN,
        errno.ESHUTDOWN,
        errno.ETIMEDOUT,
        errno.EHOSTUNREACH,
        errno.ENETUNREACH,
        errno.ENETDOWN,
        errno.ENOBUFS,
    )
)


class Progress(Enum):
    """Why sending stopped."""

    DONE = auto()
    """Everything was sent."""
    BLOCKED = auto()
    """The socket is full; continue when it is writable."""
    YIELDED = auto()
    """This iteration's byte limit is reached."""
    READING = auto()
    """The next bytes are being read from disk; `resume` follows (F44)."""
    SENDING = auto()
    """A sender thread is writing to the socket; `resume` follows."""


class OutputQueue:
    """The unsent parts of one connection, in order.

    Attributes:
        heap_bytes: the size of the parts in memory; a partly sent one counts in full.
        is_sending: whether a sender thread is writing to the socket.
        unreported_bytes: all that the socket has accepted since the owner reset this, also in a failed send.
    """

    __slots__ = (
        "_bulk",
        "_cold_reads",
        "_corked",
        "_counters",
        "_offset",
        "_parts",
        "_read_error",
        "_reading",
        "_refills",
        "_resume",
        "_run_sender",
        "_staging",
        "_transport",
        "_warm_end",
        "_zero_copy_min_bytes",
        "heap_bytes",
        "is_sending",
        "unreported_bytes",
    )

    def __init__(
        self,
        transport: Transport,
        *,
        staging: memoryview,
        zero_copy_min_bytes: int,
        counters: OutputCounters,
        cold_reads: ColdReads | None,
        resume: Callable[[], None] | None,
        run_sender: RunBlocking | None,
        has_small_buffer: bool = False,
    ) -> None:
        """Create an empty queue.

        Args:
            staging: the buffer for copied slices.
            zero_copy_min_bytes: the smallest slice that uses sendfile; COPY_ALL for none.
            cold_reads: with None, sending waits for the disk.
            resume: called when a send that ended with READING or SENDING can continue.
            run_sender: runs work on a sender thread; with None, the caller's thread sends everything.
            has_small_buffer: the socket's send buffer has a fixed size that a sender thread fills at once.
        """
        self._transport = transport
        self._staging = staging
        self._zero_copy_min_bytes = zero_copy_min_bytes
        self._counters = counters
        self._parts: deque[Part] = deque()
        self.heap_bytes = self.unreported_bytes = 0
        self._offset = 0  # bytes of the first part that were sent
        self._corked = False  # the socket delays its last partial packet
        self._cold_reads = cold_reads
        self._resume = resume
        self._run_sender = run_sender
        self._refills = has_small_buffer
        self._bulk: ThreadedSend | None = None  # given to a sender thread, and not yet counted
        self.is_sending = False
        self._reading: FileSlice | None = None  # being read from disk
        self._read_error: OSError | None = None
        self._warm_end = 0  # the first part, a slice, is known to be verified and cached up to here

    def __len__(self) -> int:
        return len(self._parts)

    @property
    def is_reading(self) -> bool:
        """Whether sending waits for the disk."""
        return self._reading is not None

    @property
    def waiting_bytes(self) -> int:
        """Unsent bytes, including slices."""
        return sum(map(len, self._parts)) - self._offset

    def leased_files(self) -> list[LeasedFile]:
        return [part.leased for part in self._parts if isinstance(part, FileSlice)]

    def extend(self, parts: Sequence[Part]) -> None:
        """Append parts, except empty ones. An empty slice is released."""
        for part in parts:
            if part.__class__ is FileSlice:
                if part.length:
                    self._parts.append(part)
                    if self._cold_reads is not None:
                        self._cold_reads.read_ahead(part)
                else:
                    part.release()
            elif part:
                self._parts.append(part)
                self.heap_bytes += len(part)

    def discard(self) -> None:
        """Drop all parts and release the slices."""
        self.end_bulk()
        parts = self._parts
        while parts:
            part = parts.popleft()
            if isinstance(part, FileSlice):
                part.release()
        self._offset = self.heap_bytes = 0
        self._reading = self._resume = None

    def forget_cached(self) -> None:
        """Make the next send check the page cache again, since the slice may have been evicted."""
        self._warm_end = 0

    def send(self, share_bytes: int) -> Progress:
        """Send queued parts, add them to `unreported_bytes`, and return why sending stopped.

        The calling thread stops once about `share_bytes` are unreported.

        Raises:
            OSError: the peer is gone.
            SliceError, SliceCutError: a slice could not be read. The connection must close, because part of
                the response was sent.
        """
        if self._reading is not None:
            return Progress.READING
        if self.is_sending or (self._bulk is None and self._start_bulk(share_bytes < BULK_TURN_BYTES)):
            return Progress.SENDING
        if (bulk := self._bulk) is not None:
            if bulk.error is not None:
                raise bulk.error
            self.end_bulk()
            if bulk.is_blocked:
                self._counters.partial_sends += 1
                if bulk.sent_bytes < THREAD_BYTES_MIN:
                    self._run_sender = None  # threads gain nothing for a slow or far peer
                return Progress.BLOCKED
        if self._transport.zero_copy:
            return self._send_from_loop(share_bytes)
        if not self._parts:
            return Progress.DONE
        if self.unreported_bytes >= THREAD_BYTES_MIN and self._start_bulk(share_bytes < BULK_TURN_BYTES):
            return Progress.SENDING
        self._transport.cork(True)  # TLS writes record by record, and each would be sent on its own
        try:
            return self._send_from_loop(share_bytes)
        finally:
            self._transport.cork(False)

    def _send_from_loop(self, share_bytes: int) -> Progress:
        parts = self._parts
        while parts:
            if self.unreported_bytes >= share_bytes:
                return Progress.YIELDED
            if len(parts) > 1 and not (self._offset or self._warm_end or self._read_error):
                self._join_head()
            part = parts[0]
            try:
                if part.__class__ is not FileSlice:
                    wanted, sent = self._send_heap(share_bytes)
                elif part.length >= self._zero_copy_min_bytes:
                    wanted, sent = self._send_file(part, share_bytes)
                else:
                    wanted, sent = self._send_staged(part)
            except BlockingIOError:
                return Progress.BLOCKED
            if wanted == 0:
                return Progress.READING
            if sent < wanted:
                self._advance(sent)
                self._counters.partial_sends += 1
                return Progress.BLOCKED
            self._advance(wanted)
            if sent > wanted:  # TLS has finished a longer write of a sender thread
                self._count_and_advance(sent - wanted, is_copied=True)
        if self._corked:
            self._corked = False
            self._transport.cork(False)
        return Progress.DONE

    def _start_bulk(self, is_shared: bool) -> bool:
        """Give the first parts to a sender thread if their large slices justify it. Return whether it did."""
        if self._run_sender is None:
            return False
        if self._read_error is not None or self._warm_end > self._offset:
            return False  # the outcome of a cold read comes first
        parts = list(takewhile(self._is_verified, islice(self._parts, _GATHER_PARTS_MAX)))
        minimum = self._zero_copy_min_bytes if self._transport.zero_copy else 0
        large = [
            part.length
            for part in parts
            if part.__class__ is FileSlice and part.length >= minimum and part.guard is None
        ]
        if sum(large) - self._offset < THREAD_BYTES_MIN:
            return False
        if self._transport.zero_copy:
            self._bulk = BulkSend(
                self._transport.fileno(),
                parts,
                self._offset,
                THREAD_TURN_BYTES,
                is_shared,
                refills=self._refills,
            )
        else:
            self._bulk = CopiedSend(
                self._transport, parts, self._offset, THREAD_TURN_BYTES, len(self._staging), yields=is_shared
            )
        self.is_sending = True
        self._run_sender(self._bulk.run, self._bulk_done)
        return True

    def _bulk_done(self, _: OSError | None) -> None:
        self.is_sending = False
        if self._resume is not None:
            self._resume()

    def end_bulk(self) -> int:
        """Wait for or cancel a sender thread's send; dequeue the bytes it sent and return their count."""
        bulk, self._bulk = self._bulk, None
        if bulk is None:
            return 0
        bulk.cancel()
        self._count_and_advance(bulk.sent_bytes, is_copied=bulk.is_copied)
        return bulk.sent_bytes

    def _count_and_advance(self, sent: int, *, is_copied: bool) -> None:
        counters, offset, left = self._counters, self._offset, sent
        for part in self._parts:
            if left <= 0:
                break
            if part.__class__ is FileSlice:
                length = min(part.length - offset, left)
                if is_copied:
                    counters.staged_bytes += length
                else:
                    counters.send_files += 1
                    counters.zero_copy_bytes += length
                if self._cold_reads is not None:
                    self._cold_reads.hits += 1
            else:
                length = len(part) - offset
                counters.sends += 1
            offset, left = 0, left - length
        self._advance(sent)

    def _join_head(self) -> None:
        """Replace the leading small slices, and the parts between them, with one copy in memory."""
        pieces, slices, staged_bytes = copy_head(
            self._parts, self._staging, self._zero_copy_min_bytes, self._cold_reads
        )
        if slices:
            for _ in pieces:
                self._parts.popleft()
            self._parts.appendleft(b"".join(pieces))
            self.heap_bytes += staged_bytes
            self._counters.staged_bytes += staged_bytes
            for part in slices:
                part.release()

    def _send_heap(self, share_bytes: int) -> tuple[int, int]:
        """Send the leading in-memory parts. Return the bytes offered and accepted."""
        gathered: list[Buffer] = []
        wanted = 0
        more = False
        for part in self._parts:
            if isinstance(part, FileSlice):
                more = True
                break
            if len(gathered) == _GATHER_PARTS_MAX or wanted >= share_bytes:
                break
            piece = part if gathered or not self._offset else memoryview(part)[self._offset :]
            gathered.append(piece)
            wanted += len(piece)
        self._counters.sends += 1
        if wanted <= JOIN_BYTES_MAX and len(gathered) > 1:
            gathered = [b"".join(gathered)]
        return wanted, self._transport.send_parts(gathered, more)

    def _send_file(self, part: FileSlice, share_bytes: int) -> tuple[int, int]:
        """Send a slice with sendfile. Return the bytes offered (0 if not cached) and accepted."""
        offset = self._offset
        wanted = min(part.length - offset, share_bytes)
        if self._warm_end <= offset and not self._make_ready(part, offset, is_missing=False):
            return 0, 0
        wanted = min(wanted, self._warm_end - offset)
        if not self._corked and len(self._parts) > 1:
            # sendfile has no MSG_MORE: without the cork, what follows the slice costs a packet of its own.
            self._corked = True
            self._transport.cork(True)
        self._counters.send_files += 1
        try:
            sent = self._transport.send_file(part.fileno(), part.position + offset, wanted)
        except BlockingIOError:
            raise
        except OSError as error:
            if error.errno in _SOCKET_ERRNOS:
                raise
            raise SliceError(part, error) from error
        if sent == 0:
            raise cut_error(part, offset)
        self._counters.zero_copy_bytes += sent
        return wanted, sent

    def _send_staged(self, part: FileSlice) -> tuple[int, int]:
        """Copy a slice to memory and send it. Return the bytes offered (0 if not cached) and accepted."""
        staging = self._staging
        wanted = min(part.length - self._offset, len(staging))
        if part.guard is not None:
            # Checksums cover whole pieces, so a read across a boundary would read one twice.
            wanted = min(wanted, GUARD_PIECE_BYTES - self._offset % GUARD_PIECE_BYTES)
        offset = self._offset
        try:
            self._raise_read_error()
            got = None if self._warm_end > offset else part.try_read_into(offset, staging[:wanted])
            if got is None:
                if self._warm_end <= offset and not self._make_ready(part, offset, is_missing=True):
                    return 0, 0
                wanted = min(wanted, self._warm_end - offset)
                got = part.read_loaded_into(offset, staging[:wanted])
            elif self._cold_reads is not None:
                self._cold_reads.hits += 1
        except OSError as error:
            raise SliceError(part, error) from error
        if got < wanted:
            raise cut_error(part, self._offset + got)
        last = len(self._parts) == 1 and self._offset + wanted == part.length
        self._counters.sends += 1
        sent = self._transport.send_parts([staging[:wanted]], not last)
        self._counters.staged_bytes += min(sent, wanted)
        return wanted, sent

    def _make_ready(self, part: FileSlice, offset: int, *, is_missing: bool) -> bool:
        """Return whether the next piece of a slice may be sent now. If not, a worker thread loads it."""
        length, cold_reads = min(part.length - offset, COLD_PIECE_BYTES), self._cold_reads
        try:
            self._raise_read_error()
            is_ready = not is_missing and part.is_ready(offset, length)
            self._warm_end = offset + length
            if cold_reads is None:
                if not is_ready:
                    part.load(offset, length).run_now()
                return True
            if is_ready:
                cold_reads.hits += 1
            else:
                self._reading = part
                cold_reads.read(part.load(offset, length), self._on_slice_loaded)
        except OSError as error:
            raise SliceError(part, error) from error
        return is_ready

    def _is_verified(self, part: Part) -> bool:
        if part.__class__ is not FileSlice:
            return True
        offset = self._offset if part is self._parts[0] else 0
        return part.is_verified(offset, part.length - offset)

    def _on_slice_loaded(self, error: OSError | None) -> None:
        if self._reading is None:
            return
        self._reading = None
        if error is not None:
            self._read_error = error
            self._warm_end = 0
        if self._resume is not None:
            self._resume()

    def _raise_read_error(self) -> None:
        error, self._read_error = self._read_error, None
        if error is not None:
            raise error

    def _advance(self, sent: int) -> None:
        """Remove `sent` bytes from the head, releasing the slices that are fully sent."""
        parts = self._parts
        offset = self._offset + sent
        self.unreported_bytes += sent
        while parts:
            part = parts[0]
            length = part.length if part.__class__ is FileSlice else len(part)
            if offset < length:
                break
            parts.popleft()
            offset -= length
            if part.__class__ is FileSlice:
                part.release()
                self._warm_end = 0
            else:
                self.heap_bytes -= length
        self._offset = offset
