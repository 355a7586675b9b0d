"""The event loop: one thread and one poller for the broker's Kafka protocol and admin connections.

An iteration polls, serves the readable connections, accepts, and then runs scheduled calls, timers, scheduled
connections and end-of-iteration calls. Events, scheduled calls and timers are capped, and leftover work makes
the next poll return at once, so neither a busy connection nor 10,000 wakeups stall the others. Polling is
level-triggered, so a bounded read needs no record of what is left.

Once an iteration has taken TURN_MS, further requests go to the backlog (`net/backlog.py`), and so do all that
arrive until it is empty, unless they are known to be cheap. The sockets are then polled between any two long
pieces of work.

Small requests are served in batches: up to 16 are read, then handled, then their responses are sent.
Alternating between the kernel and the interpreter for each request costs a third more CPU (ADR 0013).
"""

import logging
from collections import deque
from collections.abc import Callable
from math import inf
from threading import RLock

from barnabas.base.clock import Clock, SystemClock
from barnabas.base.limits import LOGIN_MEMORY_BYTES_MAX, READ_CHUNK_BYTES, STEP_US, TURN_MS
from barnabas.net.acceptor import Acceptor
from barnabas.net.address_cache import AddressCache
from barnabas.net.backlog import Backlog, lane_of
from barnabas.net.bulk_send import send_spans
from barnabas.net.connection import READ_INTEREST, Connection
from barnabas.net.contracts import ConnectionHandler, Timer, Timers, Transport
from barnabas.net.frame_memory import FrameMemory
from barnabas.net.host_limits import HostLimits
from barnabas.net.idle_connections import IdleConnections
from barnabas.net.listener import Listener
from barnabas.net.listener_config import STAGING_BYTES, UNLIMITED, ConnectionLimits, ListenerConfig
from barnabas.net.log_throttle import LogThrottle
from barnabas.net.memory_limit import MemoryLimit
from barnabas.net.reactor_state import TRANSITIONS, ReactorState, ReactorStatistics
from barnabas.net.request_budget import RequestBudget
from barnabas.net.stalled_readers import CHECK_INTERVAL_MS, close_stalled
from barnabas.system.cold_reads import ColdReads
from barnabas.system.poller import EPOLLIN, EPOLLOUT, Wakeup, make_poller
from barnabas.system.region import FileSlice
from barnabas.system.worker import WorkerPool

log = logging.getLogger(__name__)

EVENTS_PER_TURN_MAX = 256
CALLS_PER_TURN_MAX = 256
TIMERS_PER_TURN_MAX = 256

STAGE_REQUESTS_MAX = 16
"""Requests that are read before the first of them is handled. More would delay that one."""

RECEIVE_BUFFER_BYTES = 4 * READ_CHUNK_BYTES
"""Larger requests are received into memory of their own."""

STOP_DEADLINE_MS = 1000
"""How long requests in flight and unsent responses may delay a shutdown."""


class Reactor:
    """The event loop, a `ConnectionLoop`. Only `call_soon_threadsafe` and `stop` are thread-safe.

    Attributes:
        now_ms: the monotonic clock at the start of this iteration.
        resolvers: threads that look up host names.
        logins: threads for the logins of outbound connections, which must not wait behind slow lookups.
    """

    def __init__(
        self,
        *,
        timers: Timers,
        clock: Clock | None = None,
        limits: ConnectionLimits | None = None,
        on_slice_error: Callable[[FileSlice, OSError], None] | None = None,
    ) -> None:
        """Create a loop. `timers` use monotonic ms; `on_slice_error` gets unreadable file slices (F43)."""
        self._clock = clock or SystemClock()
        self._timers = timers
        self._on_slice_error = on_slice_error
        self.now_ms = self.small_answer_ms = self._clock.monotonic_ms()
        self.throttle = LogThrottle(self._clock.monotonic_ms)
        self.receive_buffer = bytearray(RECEIVE_BUFFER_BYTES)
        self.receive_view = memoryview(self.receive_buffer)[:READ_CHUNK_BYTES]
        self.frame_memory = FrameMemory()
        self.staging = memoryview(bytearray(STAGING_BYTES))
        limits = limits or ConnectionLimits()
        queued_bytes = limits.queued_max_request_bytes
        self._budget = RequestBudget(queued_bytes, self.call_later) if queued_bytes > 0 else None
        self.monotonic_ms = now_ms = self._clock.monotonic_ms
        self.memory = MemoryLimit(
            limits.memory_bytes_max, "connections.max.memory.bytes", now_ms, self.throttle
        )
        self.login_memory = MemoryLimit(
            LOGIN_MEMORY_BYTES_MAX, "the memory for logins", now_ms, self.throttle
        )
        max_idle_ms = limits.connections_max_idle_ms
        self._idle: IdleConnections[Connection] | None = (
            IdleConnections(max(1, max_idle_ms)) if max_idle_ms >= 0 else None
        )
        self._idle_timer: Timer | None = None
        self._stall_timer: Timer | None = None
        self._state = ReactorState.RUNNING
        self.is_stopping = False
        self.cold_reads: ColdReads | None = None
        self.received: list[tuple[Connection, memoryview]] = []
        self.deferred: dict[Callable[[], None], None] = {}
        self.is_gathering = False
        self.gathered: list[Connection] = []
        self._senders = WorkerPool(self.call_soon_threadsafe, name="barnabas-sender")
        self.resolvers = WorkerPool(self.call_soon_threadsafe, name="barnabas-resolver")
        self.logins = WorkerPool(self.call_soon_threadsafe, name="barnabas-login", threads_max=4)
        self.addresses = AddressCache(self.resolvers.run)
        self._sockets: dict[int, Callable[[], None]] = {}
        self._poller = make_poller()
        self._wakeup = Wakeup()
        self._poller.register(self._wakeup.fd, EPOLLIN)
        self._is_woken = False
        self._wake_lock = RLock()  # a signal handler may call while its thread is in `_wake`
        self._connections: dict[int, Connection] = {}
        self._acceptor = Acceptor(
            polled=self._poller,
            clock=self._clock,
            call_later=self.call_later,
            throttle=self.throttle,
            limits=limits,
            opened=self._open,
        )
        self._host_limits = HostLimits(limits, self._acceptor.limit, self.resolvers.run, self.call_later)
        self._advancing: list[Connection] = []
        self._backlog: Backlog[Connection] = Backlog()
        # The last request that was served without queueing, and its start time.
        self._latest: tuple[Connection, memoryview, int] | None = None
        # Whether the last iteration exceeded its time, whether the backlog was skipped when last due, and
        # whether the last iteration postponed its calls and timers.
        self._was_long = self._was_skipped = self._is_overdue = False
        self._calls: deque[Callable[[], object]] = deque()
        self._calls_from_threads: deque[Callable[[], object]] = deque()
        self._turn_end_calls: list[Callable[[], object]] = []
        self._prompt_calls: list[Callable[[], object]] = []
        self._stopping_hooks: list[Callable[[], object]] = []
        self._next_number = self._iterations = self._events = self._closed_idle = 0

    # Listeners

    def listen(self, config: ListenerConfig, handler: ConnectionHandler) -> Listener:
        """Bind a listener. Its connections are accepted once the loop runs.

        Raises:
            ListenError: it cannot be bound.
        """
        return self.add_listener(Listener(config, handler, listens=self._acceptor.admits))

    def add_listener(self, listener: Listener) -> Listener:
        if send_spans is not None:
            listener.traffic.run_sender = self._senders.run
        self._acceptor.add(listener)
        return listener

    @property
    def listeners(self) -> tuple[Listener, ...]:
        """All listeners, including closed ones."""
        return tuple(self._acceptor.listeners)

    def connections(self) -> list[Connection]:
        return list(self._connections.values())

    def connection_ids(self) -> set[str]:
        return {connection.id for connection in self._connections.values()}

    def limit_connections(self, limits: ConnectionLimits) -> None:
        """Change the connection count and rate limits, keeping open connections and the other limits."""
        self._host_limits.change(limits)

    def limit_listener(
        self, listener: Listener, max_connections: int, creation_rate: int = UNLIMITED
    ) -> None:
        self._acceptor.limit_listener(listener, max_connections, creation_rate)

    def admit_connections(self, admits: bool) -> None:
        """While False, turn new connections away, so that clients move on to another broker.

        A listener that is bound meanwhile refuses them, as a starting Kafka broker does. An earlier one can
        only close them, which franz-go takes for a TLS mismatch: it then fails every buffered record.
        """
        self._acceptor.admit(admits)

    def hold_connections(self, is_holding: bool) -> None:
        """While True, leave new connections waiting in the listeners' backlogs."""
        self._acceptor.hold(is_holding)

    # Outbound sockets

    def watch_socket(self, fd: int, interest: int, on_ready: Callable[[], None]) -> None:
        """Call `on_ready` whenever the socket has one of these events or an error."""
        (self._poller.modify if fd in self._sockets else self._poller.register)(fd, interest)
        self._sockets[fd] = on_ready

    def unwatch_socket(self, fd: int) -> None:
        """Stop polling a socket, before it is closed."""
        if self._sockets.pop(fd, None) is not None:
            self._poller.unregister(fd)

    # Calls

    def call_soon(self, callback: Callable[[], object]) -> None:
        """Run `callback` in this iteration or, beyond CALLS_PER_TURN_MAX, a later one. Order is kept."""
        self._calls.append(callback)

    def call_later(self, delay_ms: int, callback: Callable[[], None]) -> Timer:
        """Call after at least `delay_ms`."""
        return self._timers.add(self._clock.monotonic_ms() + delay_ms, callback)

    def call_at_turn_end(self, callback: Callable[[], object]) -> None:
        """Call after this iteration's requests, so that many appends share one flush or wakeup."""
        self._turn_end_calls.append(callback)

    def call_promptly(self, callback: Callable[[], object]) -> None:
        """As `call_at_turn_end`, but neither the backlog nor a long iteration postpones it. It must be short.

        A request that waits for a sync has several steps, and would otherwise queue again for each.
        """
        self._prompt_calls.append(callback)

    def defer(self, callback: Callable[[], None]) -> bool:
        """If several requests arrived together, call once after the last of them and return True.

        The call precedes their responses, and no socket is read before it.
        """
        if self.is_gathering and len(self.received) > 1:
            self.deferred[callback] = None
            return True
        return False

    def call_soon_threadsafe(self, callback: Callable[[], object]) -> None:
        """As `call_soon`, from any thread or signal handler. Does nothing once the loop has stopped."""
        self._calls_from_threads.append(callback)
        if not self._is_woken:
            self._is_woken = True
            self._wake()

    def add_stopping_hook(self, callback: Callable[[], object]) -> None:
        """Call at shutdown, after the listeners have closed, to complete or drop parked requests."""
        self._stopping_hooks.append(callback)

    # Lifecycle

    @property
    def state(self) -> ReactorState:
        return self._state

    def stop(self, deadline_ms: int = STOP_DEADLINE_MS) -> None:
        """Stop accepting, finish the requests in flight, close the connections, and let `run` return.

        Returns at once, on any thread. If it is called again, the earliest deadline applies.

        Args:
            deadline_ms: a delay, after which connections that are still busy are closed.
        """
        self.call_soon_threadsafe(lambda: self._begin_stopping(deadline_ms))

    def run(self) -> None:
        """Run until stopped. May be called once; everything is closed when it returns."""
        try:
            while self._state is not ReactorState.STOPPED:
                self.run_turn()
        finally:
            self._close_all()

    def close(self) -> None:
        """Close a loop that will not run. Does nothing after `run`."""
        if self._wakeup.fd >= 0:
            self._close_all()

    def run_turn(self) -> None:
        connections = self._connections
        events = self._poller.poll(self._wait_s(), EVENTS_PER_TURN_MAX)
        self.now_ms = self._clock.monotonic_ms()
        self._iterations += 1
        self._events += len(events)
        received = self.received
        others = None
        for fd, mask in events:
            connection = connections.get(fd)
            if connection is None:
                # Handled last: an accepted connection could otherwise reuse the descriptor of one that closed
                # in this iteration, and get its events.
                others = [fd] if others is None else [*others, fd]
            else:
                try:
                    if mask == EPOLLIN:
                        connection.receive()
                    else:
                        connection.handle_events(mask)
                except Exception:
                    self._connection_failed(connection)
                if len(received) >= STAGE_REQUESTS_MAX:
                    self.handle_received()
        if received:
            self.handle_received()
        if others is not None:
            self._handle_others(others)
        if self._backlog.waiting:
            self._run_prompt_calls()
            self._offer_turns()
        self._is_overdue = not self._is_overdue and self._is_long()
        if self._is_overdue:
            self._note_latest_cost()
            self._run_prompt_calls()
        else:
            self._run_due()
        self._was_long, self._latest = self._is_long(), None

    def handle_received(self) -> None:
        received = self.received
        self.is_gathering = True
        for connection, frame in received:
            try:
                if connection.requests_in_flight and self.postpone(connection, frame):
                    connection.put_back(frame)
                else:
                    connection.deliver(frame)
            except Exception:
                self._connection_failed(connection)
        received.clear()
        while self.deferred:
            self._run_call(self.deferred.popitem()[0])
        self.is_gathering = False
        self.send_gathered()

    def send_gathered(self) -> None:
        gathered, self.gathered = self.gathered, []
        for connection in gathered:
            try:
                connection.flush()
            except Exception:
                self._connection_failed(connection)

    def statistics(self) -> ReactorStatistics:
        return ReactorStatistics(
            state=self._state,
            turns=self._iterations,
            events=self._events,
            calls_waiting=len(self._calls) + len(self._calls_from_threads),
            connections=self._acceptor.counts.total,
            frame_memory_bytes=self.frame_memory.held_bytes,
            refused_per_ip=self._acceptor.counts.refused_per_ip,
            closed_idle=self._closed_idle,
            accept_failures=self._acceptor.failures,
            listeners=tuple(one.statistics() for one in self._acceptor.listeners if one.original is None),
        )

    # Called by connections

    def postpone(self, connection: Connection, frame: memoryview) -> bool:
        now_ms = self.monotonic_ms()
        is_overloaded = self._backlog.waiting or self._was_long
        if now_ms <= self.now_ms + TURN_MS and (
            not is_overloaded or self._backlog.is_cheap(lane_of(connection.principal, frame))
        ):
            self._latest = connection, frame, now_ms
            return False
        self._note_latest_cost()
        self._backlog.add(connection, lane_of(connection.principal, frame))
        return True

    def watch(self, connection: Connection, interest: int) -> None:
        self._poller.modify(connection.fd, interest)
        if interest & EPOLLOUT and self._stall_timer is None:
            self._stall_timer = self.call_later(CHECK_INTERVAL_MS, self._close_stalled)

    def advance_soon(self, connection: Connection) -> None:
        self._advancing.append(connection)

    def forget(self, connection: Connection) -> None:
        """Unregister a closed connection, before its descriptor is closed."""
        del self._connections[connection.fd]
        self._poller.unregister(connection.fd)
        self._backlog.discard(connection)
        if self._idle is not None:
            self._idle.discard(connection)
        connection.traffic.retire(connection)
        self._acceptor.closed(connection.peer_host)

    def slice_failed(self, failed: FileSlice, cause: OSError) -> None:
        if self._on_slice_error is not None:
            hook = self._on_slice_error
            self._run_call(lambda: hook(failed, cause))

    # The steps of an iteration

    def _wait_s(self) -> float:
        """Return the poll timeout; -1 for none."""
        if self._calls or self._advancing or self._turn_end_calls or self._calls_from_threads:
            return 0
        if self._backlog.waiting or self._is_overdue or self._prompt_calls:
            return 0
        deadline_ms = self._timers.next_deadline_ms()
        if deadline_ms is None:
            return -1
        wait_ms = deadline_ms - self._clock.monotonic_ms()
        return wait_ms / 1000 if wait_ms > 0 else 0

    def _handle_others(self, fds: list[int]) -> None:
        for fd in fds:
            if fd == self._wakeup.fd:
                # Clear the descriptor, then the flag, and only then take the calls: a thread that sees the
                # flag set has already appended its call. The flag must be cleared even if an earlier
                # iteration took the call, or no thread would wake the loop again.
                self._wakeup.clear()
                self._is_woken = False
            elif fd in self._sockets:
                self._run_call(self._sockets[fd])
            else:
                self._acceptor.handle(fd, self._iterations)

    def _is_long(self) -> bool:
        return self.monotonic_ms() > self.now_ms + TURN_MS

    def _note_latest_cost(self) -> None:
        """Report the duration of the request that made this iteration long, since similar ones may follow."""
        if self._latest is not None:
            (connection, frame, began_ms), self._latest = self._latest, None
            took_us = 1000 * (self.monotonic_ms() - began_ms)
            self._backlog.note_cost(lane_of(connection.principal, frame), took_us)

    def _offer_turns(self) -> None:
        """Serve the backlog. A long iteration skips it, but never twice in a row, or it could starve."""
        if self._is_long():
            self._note_latest_cost()
        self._latest = None  # the backlog's time is not its cost
        if self._is_overdue:
            self._serve_backlog(STEP_US)
        elif self._is_long() and not self._was_skipped:
            self._was_skipped = True
        else:
            self._was_skipped = False
            self._serve_backlog(inf)

    def _serve_backlog(self, cost_us_max: float) -> None:
        now_us = self._clock.monotonic_us
        began_us = now_us()
        until_us, step_end_us = began_us + 1000 * TURN_MS, began_us + STEP_US
        while began_us < until_us and (taken := self._backlog.take(cost_us_max)):
            connection, lane = taken
            try:
                connection.take_turn()
            except Exception:
                self._connection_failed(connection)
            ended_us = now_us()
            self._backlog.served(lane, ended_us - began_us)
            began_us = ended_us
            if (self._calls_from_threads or self._prompt_calls) and ended_us >= step_end_us:
                return  # an append can need several syncs, one after the other

    def _run_calls(self) -> None:
        until_ms = self.monotonic_ms() + TURN_MS
        for _ in range(min(len(self._calls), CALLS_PER_TURN_MAX)):
            self._run_call(self._calls.popleft())
            if self.monotonic_ms() > until_ms:
                return

    def _run_timers(self) -> None:
        until_ms = self.monotonic_ms() + TURN_MS
        for _ in range(TIMERS_PER_TURN_MAX):
            if not self._timers.advance(self.now_ms, 1) or self.monotonic_ms() > until_ms:
                return

    def _run_due(self) -> None:
        if self._calls_from_threads:
            self._take_calls_from_threads()
        self.is_gathering = True
        if self._calls:
            self._run_calls()
        deadline_ms = self._timers.next_deadline_ms()
        if deadline_ms is not None and deadline_ms <= self.now_ms:
            self._run_call(self._run_timers)
        self.is_gathering = False
        if self.gathered:
            self.send_gathered()
        if self._advancing:
            advancing, self._advancing = self._advancing, []
            for connection in advancing:
                try:
                    connection.advance()
                except Exception:
                    self._connection_failed(connection)
            if self.received:
                self.handle_received()
        if self._prompt_calls:
            self._run_prompt_calls()
        if self._turn_end_calls:
            calls, self._turn_end_calls = self._turn_end_calls, []
            self._run_together(calls)
        if self._state is ReactorState.STOPPING and not self._connections:
            self._become(ReactorState.STOPPED)

    def _run_prompt_calls(self) -> None:
        calls, self._prompt_calls = self._prompt_calls, []
        self._run_together(calls)

    def _run_together(self, calls: list[Callable[[], object]]) -> None:
        self.is_gathering = True
        for call in calls:
            self._run_call(call)
        self.is_gathering = False
        if self.gathered:
            self.send_gathered()

    def _take_calls_from_threads(self) -> None:
        calls = self._calls_from_threads
        for _ in range(len(calls)):
            self._calls.append(calls.popleft())

    def _connection_failed(self, connection: Connection) -> None:
        self.throttle.exception(
            log, "Closing connection %s: unexpected error; please report this", connection.id
        )
        connection.close("unexpected error")

    def _run_call(self, callback: Callable[[], object]) -> None:
        try:
            callback()
        except Exception:
            self.throttle.exception(log, "A call of the event loop failed: %r; please report this", callback)

    def _wake(self) -> None:
        # The lock keeps `run` from closing the descriptor, which another file could then reuse.
        with self._wake_lock:
            self._wakeup.set()

    # Opening

    def _open(
        self, listener: Listener, transport: Transport, local: tuple[str, int], peer: tuple[str, int]
    ) -> None:
        try:
            self._poller.register(transport.fileno(), READ_INTEREST)
        except OSError:
            transport.close()
            raise
        number, self._next_number = self._next_number, self._next_number + 1
        connection = Connection(
            transport=transport,
            loop=self,
            handler=listener.handler,
            traffic=listener.traffic,
            local=local,
            peer=peer,
            number=number,
            budget=self._budget,
        )
        (listener.original or listener).accepted += 1
        listener.traffic.connections.add(connection)
        self._connections[connection.fd] = connection
        if self._idle is not None:
            self._idle.add(connection)
            if self._idle_timer is None:
                self._set_idle_timer()
        log.debug("Accepted connection %s on %s", connection.id, listener.config.name)
        try:
            listener.handler.connection_opened(connection)
        except Exception:
            self.throttle.exception(log, "Closing connection %s: it could not be opened", connection.id)
            connection.close("it could not be opened")
        connection.begin()

    # Idle connections

    def _set_idle_timer(self) -> None:
        assert self._idle is not None
        look_ms = self._idle.next_look_ms()
        self._idle_timer = None if look_ms is None else self._timers.add(look_ms, self._close_idle)

    def _close_idle(self) -> None:
        assert self._idle is not None
        for connection in self._idle.take_idle(self.now_ms):
            if not connection.is_idle_since(self.now_ms - self._idle.max_idle_ms):
                self._idle.add(connection)
                continue
            self._closed_idle += 1
            connection.close(f"idle for {self.now_ms - connection.active_ms} ms (connections.max.idle.ms)")
        self._set_idle_timer()

    def _close_stalled(self) -> None:
        blocked = [connection for connection in self._connections.values() if connection.has_queued_output]
        self._stall_timer = self.call_later(CHECK_INTERVAL_MS, self._close_stalled) if blocked else None
        close_stalled(blocked, self.now_ms, self.throttle)

    # Stopping

    def _become(self, state: ReactorState) -> None:
        assert state in TRANSITIONS[self._state], f"{self._state} -> {state}"
        self._state = state

    def _begin_stopping(self, deadline_ms: int) -> None:
        if self._state is ReactorState.STOPPING:
            self.call_later(deadline_ms, self._cut_connections)  # the earlier deadline fires first
        if self._state is not ReactorState.RUNNING:
            return
        self._become(ReactorState.STOPPING)
        self.is_stopping = True
        self._acceptor.close()
        for hook in self._stopping_hooks:
            self._run_call(hook)
        for connection in list(self._connections.values()):
            connection.begin_stopping()
        self.call_later(deadline_ms, self._cut_connections)

    def _cut_connections(self) -> None:
        left = list(self._connections.values())
        if left:
            log.info("Closing %d connections that are still busy at the shutdown deadline", len(left))
        for connection in left:
            connection.close("the shutdown deadline has passed")

    def _close_all(self) -> None:
        for connection in list(self._connections.values()):
            connection.close("the event loop has ended")
        self._acceptor.close()
        self._senders.close()
        self.resolvers.close()
        self.logins.close()
        self._sockets.clear()
        self._poller.close()
        with self._wake_lock:
            self._wakeup.close()
