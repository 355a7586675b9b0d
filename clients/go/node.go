package barnabastest

import (
	"context"
	"maps"
	"testing"
)

// A Node is one broker of a cluster.
type Node struct {
	target
	ID int
}

// target is a broker, a node or a rule, with the handles that select it.
type target struct {
	server  *server
	handles Params
}

// Call invokes any method of the test server, and decodes its result into result unless that is nil.
// A failure that the server reports is an [*Error].
func (g target) Call(ctx context.Context, method string, params Params, result any) error {
	all := maps.Clone(g.handles)
	maps.Copy(all, params)
	return g.server.call(ctx, method, all, result)
}

func (g target) must(t testing.TB, method string, params Params, result any) {
	t.Helper()
	if err := g.Call(context.Background(), method, params, result); err != nil {
		t.Fatal(err)
	}
}

// Kill crashes the broker with SIGKILL. In a cluster, it returns after the failover.
func (g target) Kill(t testing.TB) {
	t.Helper()
	g.must(t, "kill", nil, nil)
}

// Stop shuts the broker down cleanly.
func (g target) Stop(t testing.TB) {
	t.Helper()
	g.must(t, "stop", nil, nil)
}

// Restart starts the broker again with the same port and data, after a clean shutdown if it is running.
// A cluster restarts its nodes one at a time.
func (g target) Restart(t testing.TB) {
	t.Helper()
	g.must(t, "restart", nil, nil)
}

// RestartWith is Restart with changes to the settings, which last until Recover or Reset.
func (g target) RestartWith(t testing.TB, config map[string]any) {
	t.Helper()
	var result struct{ Warnings []string }
	g.must(t, "restart", Params{"config": config}, &result)
	for _, warning := range result.Warnings {
		t.Logf("barnabas: warning: %s", warning)
	}
}

// Metrics returns the metrics by series, such as name{topic="a"}. A cluster adds up its running nodes.
func (g target) Metrics(t testing.TB) (values map[string]float64) {
	t.Helper()
	g.must(t, "metrics", nil, &values)
	return values
}

// Metric returns the sum of a metric's series that have these labels, which may be nil.
func (g target) Metric(t testing.TB, name string, labels map[string]string) (value float64) {
	t.Helper()
	g.must(t, "metric", Params{"name": name, "labels": labels}, &value)
	return value
}

// Pause freezes the broker with its connections open.
func (g target) Pause(t testing.TB) {
	t.Helper()
	g.must(t, "pause", nil, nil)
}

// Resume continues after Pause.
func (g target) Resume(t testing.TB) {
	t.Helper()
	g.must(t, "resume", nil, nil)
}

// LogDirs returns the broker's log directories.
func (g target) LogDirs(t testing.TB) (paths []string) {
	t.Helper()
	g.must(t, "log_dirs", nil, &paths)
	return paths
}

// Log returns what the broker has logged, across restarts. A cluster returns the logs of all its nodes.
func (g target) Log(t testing.TB) (log string) {
	t.Helper()
	g.must(t, "log", nil, &log)
	return log
}

// Faults injects faults into this node, or into every running node of a Broker.
func (g target) Faults() Faults { return Faults{g} }
