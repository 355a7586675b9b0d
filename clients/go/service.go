package barnabastest

import (
	"path/filepath"
	"testing"
)

// Proxy forwards to a database or another server, so that calls to it can get faults. The address is
// HOST:PORT or a URL, and the result is the same text with the proxy's host and port. Give the result
// to the service, and use the real address for the test's own calls.
func (b *Broker) Proxy(t testing.TB, address string) (proxied string) {
	t.Helper()
	b.must(t, "proxy", Params{"address": address}, &proxied)
	return proxied
}

// NamedProxy is Proxy with a name for reports and for [ForTarget].
func (b *Broker) NamedProxy(t testing.TB, address, name string) (proxied string) {
	t.Helper()
	b.must(t, "proxy", Params{"address": address, "name": name}, &proxied)
	return proxied
}

// ServiceOptions describe the process of a service.
type ServiceOptions struct {
	// Command is the program and its arguments.
	Command []string
	// Env adds to the environment that the tests had when their first broker started.
	Env map[string]string
	// Dir is the working directory, by default the test's.
	Dir string
}

// A Service is the program under test, in its own process.
type Service struct{ target target }

// Service starts a process that finds the broker in KAFKA_BOOTSTRAP_SERVERS. It stops when the broker
// closes, and the broker's report includes its output.
func (b *Broker) Service(t testing.TB, options ServiceOptions) Service {
	t.Helper()
	dir, err := filepath.Abs(options.Dir)
	if err != nil {
		t.Fatal(err)
	}
	var started struct{ Service int }
	b.must(t, "service", Params{"command": options.Command, "env": options.Env, "cwd": dir}, &started)
	return Service{target{b.server, Params{"broker": b.started.Broker, "service": started.Service}}}
}

// Output returns what the service has printed, across restarts.
func (s Service) Output(t testing.TB) (output string) {
	t.Helper()
	s.target.must(t, "service.output", nil, &output)
	return output
}

// IsRunning reports whether the process is alive.
func (s Service) IsRunning(t testing.TB) (isRunning bool) {
	t.Helper()
	s.target.must(t, "service.is_running", nil, &isRunning)
	return isRunning
}

// Stop sends SIGTERM and waits for the exit.
func (s Service) Stop(t testing.TB) {
	t.Helper()
	s.target.must(t, "service.stop", nil, nil)
}

// Kill crashes the service with SIGKILL.
func (s Service) Kill(t testing.TB) {
	t.Helper()
	s.target.must(t, "service.kill", nil, nil)
}

// Restart starts the service again, after stopping it if it is running.
func (s Service) Restart(t testing.TB) {
	t.Helper()
	s.target.must(t, "service.restart", nil, nil)
}
