package barnabastest

import (
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
)

func TestAnObserverIsReadOnlyWhileExploringAndBeforeEarlierCleanups(t *testing.T) {
	var readings atomic.Int32
	read := func() (any, error) { return []int32{min(readings.Add(1), 1)}, nil }
	plain := Start(t)
	plain.Observe(t, "rows", read)
	plain.ObserveSQLite(t, "file", "shop.db")
	plain.Settle(t)
	equal(t, readings.Load(), int32(0))

	server := target{plain.server, Params{}}
	server.must(t, "explore.start", Params{"test": "observes"}, nil)
	defer server.Call(context.Background(), "explore.cancel", nil, nil)
	var atCleanup int32
	t.Run("explored", func(t *testing.T) {
		kafka := Start(t)
		t.Cleanup(func() { atCleanup = readings.Load() })
		kafka.Observe(t, "rows", read)
		equal(t, readings.Load(), int32(1))
	})
	equal(t, atCleanup > 1, true)
	equal(t, readings.Load(), atCleanup)
}

func TestAReadingIsRowsOrAnError(t *testing.T) {
	equal(t, takeReading(func() (any, error) { return []int(nil), nil }), Params{"value": json.RawMessage("[]")})
	equal(t, takeReading(func() (any, error) { return nil, errors.New("down") }), Params{"error": "down"})
	equal(t, takeReading(func() (any, error) { panic("down") }), Params{"error": "panic: down"})
}
