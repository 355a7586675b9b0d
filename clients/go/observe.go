package barnabastest

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"
)

// Observe tells an exploration how to read what the service leaves behind. The result of read is encoded
// as JSON: a slice of rows, or a map or struct in which each slice is a table. With the name of a proxy, it
// is that proxy's outcome. The same name again replaces the function.
//
// Only an exploration calls read, from another goroutine and with a limit of 10 seconds. The last call
// precedes the cleanups that the test has registered so far. With defer, see [Broker.Settle].
func (b *Broker) Observe(t testing.TB, name string, read func() (any, error)) {
	t.Helper()
	if read == nil {
		t.Fatal("barnabas: Observe needs a function")
	}
	var opened *struct{ Observer int }
	b.must(t, "observer.open", Params{"name": name}, &opened)
	if opened == nil {
		return
	}
	observer := target{b.server, Params{"broker": b.started.Broker, "observer": opened.Observer}}
	go serveReadings(observer, read)
	observer.must(t, "observer.start", nil, nil)
	b.settleAtCleanup(t)
}

// ObserveSQLite is Observe for the tables of a SQLite file.
func (b *Broker) ObserveSQLite(t testing.TB, name, path string) {
	t.Helper()
	absolute, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	b.must(t, "observe", Params{"name": name, "source": absolute}, nil)
	b.settleAtCleanup(t)
}

// Settle ends the test's body: an exploration waits for the service and reads its outcome. Close implies
// it. Defer it after a deferred call that closes what the service or an observer needs.
func (b *Broker) Settle(t testing.TB) {
	t.Helper()
	b.must(t, "settle", nil, nil)
}

func (b *Broker) settleAtCleanup(t testing.TB) {
	// It fails if the test has closed the broker, which has then settled.
	t.Cleanup(func() { _ = b.Call(context.Background(), "settle", nil, nil) })
}

// serveReadings returns when the observer is replaced or its broker closes.
func serveReadings(observer target, read func() (any, error)) {
	var reading Params
	for {
		var isDue bool
		if observer.Call(context.Background(), "observer.next", reading, &isDue) != nil || !isDue {
			return
		}
		reading = takeReading(read)
	}
}

func takeReading(read func() (any, error)) (reading Params) {
	defer func() {
		if cause := recover(); cause != nil {
			reading = Params{"error": fmt.Sprint("panic: ", cause)}
		}
	}()
	value, err := read()
	if err != nil {
		return Params{"error": err.Error()}
	}
	encoded, err := json.Marshal(value)
	if err != nil {
		return Params{"error": err.Error()}
	}
	if string(encoded) == "null" { // a nil slice or map
		encoded = []byte("[]")
	}
	return Params{"value": json.RawMessage(encoded)}
}
